//! Formats events as text or JSON.

use serde_json::{Value, json};
use zebu_client::{End, Event, Removed, SessionState};

use super::sink::Format;
use crate::common::json::escaped;
use crate::common::path::Chroot;

/// Returns the name of a session state, as shown in the prompt.
///
/// Source: `org.apache.zookeeper.ZooKeeper.States`.
pub(crate) const fn state_name(state: SessionState) -> &'static str {
    match state {
        SessionState::Connecting => "CONNECTING",
        SessionState::Connected => "CONNECTED",
        SessionState::ConnectedReadOnly => "CONNECTEDREADONLY",
        SessionState::Ended(End::Closed | End::Expired) => "CLOSED",
        SessionState::Ended(End::AuthFailed) => "AUTH_FAILED",
    }
}

/// Returns an event's state, type and path.
///
/// Source: `org.apache.zookeeper.Watcher.Event`.
fn parts(event: &Event) -> (&'static str, String, Option<&str>) {
    let connected = "SyncConnected";
    match event {
        Event::State(state) => {
            let state = match state {
                SessionState::Connecting => "Disconnected",
                SessionState::Connected => connected,
                SessionState::ConnectedReadOnly => "ConnectedReadOnly",
                SessionState::Ended(End::Closed) => "Closed",
                SessionState::Ended(End::Expired) => "Expired",
                SessionState::Ended(End::AuthFailed) => "AuthFailed",
            };
            (state, "None".into(), None)
        }
        Event::Watch { event, path, .. } => (connected, format!("{event:?}"), Some(path)),
        Event::Removed(kind, path) => {
            let kind = match kind {
                Removed::Data => "DataWatchRemoved",
                Removed::Child => "ChildWatchRemoved",
                Removed::Persistent => "PersistentWatchRemoved",
            };
            (connected, kind.into(), Some(path))
        }
    }
}

/// Formats an event in the given format, without a trailing line feed.
pub(crate) fn shown(event: &Event, chroot: &Chroot, format: Format) -> String {
    match format {
        Format::Text => text(event, chroot),
        Format::ZkCli => {
            let zxid = match event {
                Event::Watch { zxid, .. } => zxid.0,
                Event::State(_) | Event::Removed(..) => -1,
            };
            format!("{} zxid: {zxid}", text(event, chroot))
        }
        Format::Json => escaped(value(event, chroot)),
    }
}

/// Formats an event as zkCli did before release 3.9, which added the zxid.
///
/// Source: `org.apache.zookeeper.WatchedEvent.toString`.
fn text(event: &Event, chroot: &Chroot) -> String {
    let (state, kind, path) = parts(event);
    let path = path.map_or("null", |path| chroot.strip(path));
    format!("\nWATCHER::\n\nWatchedEvent state:{state} type:{kind} path:{path}")
}

/// Converts an event to a JSON document.
fn value(event: &Event, chroot: &Chroot) -> Value {
    let (state, kind, path) = parts(event);
    json!({ "event": { "state": state, "type": kind, "path": path.map(|path| chroot.strip(path)) } })
}

#[cfg(test)]
mod tests {
    use zebu_proto::Zxid;
    use zebu_proto::client::EventType;

    use super::*;

    #[test]
    fn events_are_printed_as_in_zk_cli_with_paths_relative_to_the_chroot() {
        let chroot = Chroot::new("/app".into());
        let event = Event::Watch {
            event: EventType::NodeDataChanged,
            path: "/app/x".into(),
            zxid: Zxid(0x1_0000_0002),
        };
        let line = "\nWATCHER::\n\nWatchedEvent state:SyncConnected type:NodeDataChanged path:/x";
        assert_eq!(shown(&event, &chroot, Format::Text), line);
        assert_eq!(
            shown(&event, &chroot, Format::ZkCli),
            format!("{line} zxid: 4294967298")
        );
        assert_eq!(
            shown(&Event::State(SessionState::Connected), &chroot, Format::ZkCli),
            "\nWATCHER::\n\nWatchedEvent state:SyncConnected type:None path:null zxid: -1"
        );
        assert_eq!(
            value(&event, &chroot).to_string(),
            r#"{"event":{"path":"/x","state":"SyncConnected","type":"NodeDataChanged"}}"#
        );
    }
}
