//! Handles a connection's first frame: a four-letter word, a control request or a session request.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use zebu_node::PendingConnect;
use zebu_proto::client::dialect::Dialect;
use zebu_proto::client::{ConnectRequest, ConnectResponse};
use zebu_proto::{SessionId, Zxid};
use zebu_tls::looks_like_tls;

use crate::clients::requests::{Flow, Handled};
use crate::connection::conn::ConnHandle;
use crate::connection::connection_throttle::Wanted;
use crate::ops::admin::control;
use crate::ops::words::{Word, keeper};
use crate::state::events::NodeEvent;
use crate::state::shared::Shared;

const LOG_TARGET: &str = "zebu_server::handshake";

/// Maximum size of a connection's first frame. The frame is normally 45 bytes long, and no valid client sends a much
/// larger one.
const CONNECT_BYTES_MAX: usize = 8 << 10;

/// Handles the first frame if it is complete. Returns [`Flow::Wait`] if the node thread must check the session request
/// first. If the client asks for a dialect, it is stored in `spoken`: the bytes after the frame are then in that dialect.
pub(crate) fn handle(shared: &Arc<Shared>, conn: &ConnHandle, bytes: &[u8], spoken: &mut Option<Dialect>) -> Handled {
    let Some((first, rest)) = bytes.split_first_chunk::<4>() else {
        return (0, Flow::Read);
    };
    if let Some(word) = Word::from_bytes(*first) {
        return match word.argument_bytes(&shared.current_config().four_letter_words) {
            needed if rest.len() < needed => (0, Flow::Read),
            needed => (bytes.len(), Flow::Word(word.with_argument(&rest[..needed]))),
        };
    }
    if let Some(word) = keeper::Word::from_bytes(*first).filter(|_| shared.config.keeper_enabled) {
        return (bytes.len(), Flow::Word(Word::Keeper(word)));
    }
    if *first == control::MARK {
        return match control::accept(shared, conn, rest) {
            control::Taken::Connection => (bytes.len(), Flow::Wait),
            control::Taken::Line => (bytes.len(), Flow::Read),
            control::Taken::Nothing => (0, Flow::Read),
        };
    }
    if let Some(fault) = other_protocol(bytes) {
        shared.clients.faults.refused(conn.peer, fault);
        return (0, Flow::Closed);
    }
    let len = match usize::try_from(i32::from_be_bytes(*first)) {
        Ok(len) if len <= CONNECT_BYTES_MAX.min(shared.clients.frame_bytes_max) => len,
        _ if looks_like_tls(bytes) != Some(false) => {
            let fault = "the client uses TLS, but this port accepts plain text only";
            shared.clients.faults.refused(conn.peer, fault);
            return (0, Flow::Closed);
        }
        _ => {
            let len = i32::from_be_bytes(*first);
            tracing::debug!(target: LOG_TARGET, peer = %conn.peer, len, "connection closed: the first frame is not a handshake");
            return (0, Flow::Closed);
        }
    };
    let Some(frame) = rest.get(..len) else {
        return (0, Flow::Read);
    };
    let asked = Dialect::of_handshake(frame);
    let option_bytes = asked.map_or(0, Dialect::option_bytes);
    // The options move the other fields back. The version is then misread, but only reported without a dialect.
    let Some(frame) = rest.get(option_bytes..option_bytes + len) else {
        return (0, Flow::Read);
    };
    let Ok(request) = ConnectRequest::decode(frame) else {
        tracing::debug!(target: LOG_TARGET, peer = %conn.peer, "connection closed: invalid handshake");
        return (0, Flow::Closed);
    };
    let dialect = asked.filter(|_| shared.config.keeper_enabled);
    if dialect.is_none() && (asked.is_some() || request.protocol_version != 0) {
        report_version(shared, conn, asked, request.protocol_version);
        if option_bytes > 0 {
            // Java ZooKeeper misreads this handshake, and answers the same. ClickHouse then names the version as the cause.
            let response = ConnectResponse::invalid(request.read_only.map(|_| false));
            conn.outbox.lock().rope.frame(|out| response.encode(out));
            return (0, Flow::Closed);
        }
    }
    if shared.clients.drain.refuses(request.session, shared.clock.mono()) {
        tracing::debug!(target: LOG_TARGET, peer = %conn.peer, "connection closed: the server is draining");
        return (0, Flow::Closed);
    }
    let wanted = match request.session {
        SessionId::NONE if shared.has_local_sessions() => Wanted::NewLocal,
        SessionId::NONE => Wanted::New,
        _ => Wanted::Renewal,
    };
    if !admit(shared, conn, wanted) {
        return (0, Flow::Closed);
    }
    report_if_ahead(shared, conn, request.last_zxid_seen);
    let sessions = &shared.current_config().sessions;
    let timeout_ms = u32::try_from(request.timeout_ms).unwrap_or(0);
    let timeout_ms = timeout_ms.max(sessions.min_timeout_ms).min(sessions.max_timeout_ms);
    conn.await_session(shared.clock.mono(), timeout_ms.into());
    let request = PendingConnect {
        last_zxid_seen: request.last_zxid_seen,
        timeout_ms: i32::try_from(timeout_ms).unwrap_or(i32::MAX),
        session: request.session,
        password: public_password(shared, &request),
        read_only: request.read_only,
    };
    if let Some(dialect) = dialect {
        conn.outbox.speak(dialect);
        conn.mark_as_keeper_client();
    }
    *spoken = dialect;
    conn.outbox.peek().stats.received += 1;
    shared.submit(
        conn,
        NodeEvent::Connect {
            conn: conn.clone(),
            request,
        },
    );
    (4 + option_bytes + len, Flow::Wait)
}

/// Returns Java's password of the session if the client has proved that it owns the session. The node knows no other kind.
fn public_password(shared: &Shared, request: &ConnectRequest<'_>) -> Vec<u8> {
    match shared
        .clients
        .users
        .read()
        .sessions
        .accepts(request.session, request.password)
    {
        true => zebu_proto::session::password(request.session).to_vec(),
        false => Vec::new(),
    }
}

/// Recognizes the clients that are often sent to this port by mistake.
fn other_protocol(bytes: &[u8]) -> Option<&'static str> {
    let methods = ["GET ", "HEAD", "POST", "PUT ", "DELE", "OPTI", "PRI "];
    if methods.iter().any(|method| bytes.starts_with(method.as_bytes())) {
        return Some(
            "the client speaks HTTP, but this is the client port; HTTP is on admin.serverPort and metricsProvider.httpPort",
        );
    }
    // After its length, Kafka's first request has the key Metadata, SaslHandshake or ApiVersions, and a small version.
    // A handshake of ZooKeeper has two zero bytes there.
    matches!(bytes, [0, 0, _, _, 0, 3 | 17 | 18, 0, ..]).then_some(
        "the client speaks Kafka's protocol, but this is ZooKeeper's client port; its bootstrap servers must be Kafka's brokers",
    )
}

/// Logs that a client asks for another version of the protocol than it gets. `asked` is its dialect, if that is known.
fn report_version(shared: &Shared, conn: &ConnHandle, asked: Option<Dialect>, version: i32) {
    const OFF: &str = "a client asks for a handshake of ClickHouse Keeper, which is off; set keeper.enable=true on all servers, or remove the setting from the section <zookeeper> of ClickHouse";
    const UNKNOWN: &str = "a client asks for an unknown version of the protocol, and is answered with version 0; if it cannot connect, turn off its extensions of the protocol";
    let (peer, setting) = (conn.peer, asked.map(Dialect::setting));
    let (text, version) = asked.map_or((UNKNOWN, version), |dialect| (OFF, dialect.version()));
    // The version is not part of the key, because a client can choose it freely.
    if shared
        .clients
        .faults
        .remember(peer.ip(), setting.unwrap_or(UNKNOWN), Instant::now())
    {
        tracing::warn!(target: LOG_TARGET, %peer, version, setting, "{text}; repetitions are logged at level debug");
    } else {
        tracing::debug!(target: LOG_TARGET, %peer, version, setting, "{text}");
    }
}

/// Logs and records that a client has `seen` a higher zxid than this server. The node closes such a connection without
/// a reply, so the client cannot tell its user why.
fn report_if_ahead(shared: &Shared, conn: &ConnHandle, seen: Zxid) {
    const TEXT: &str = "connection refused: the client has seen a higher zxid than this server; if the data was restored from files or emptied, restart the client, which is locked out until then; otherwise it can use a server that is up to date";
    if seen <= Zxid::ZERO || !shared.serves_clients() {
        return;
    }
    let own = shared.replica.read().reported_zxid();
    if seen <= own {
        return;
    }
    let (ahead, now, peer) = (&shared.stats.clients_ahead, shared.clock.mono(), conn.peer);
    ahead.refused(seen, now, own);
    let is_locked_out = !shared.config.is_distributed() || ahead.lasting(own, now).is_some();
    let fault = if is_locked_out { "locked out" } else { "ahead" };
    if !shared.clients.faults.remember(peer.ip(), fault, Instant::now()) {
        tracing::debug!(target: LOG_TARGET, %peer, client_zxid = %seen, server_zxid = %own, "{TEXT}");
    } else if is_locked_out {
        tracing::warn!(target: LOG_TARGET, %peer, client_zxid = %seen, server_zxid = %own, "{TEXT}");
    } else {
        tracing::info!(target: LOG_TARGET, %peer, client_zxid = %seen, server_zxid = %own, "{TEXT}");
    }
}

/// Applies the rate limit for new connections to a client's session request. Returns `false` if the request must be
/// rejected because clients are connecting too fast.
fn admit(shared: &Shared, conn: &ConnHandle, wanted: Wanted) -> bool {
    let stats = &shared.stats;
    stats.received.add(1);
    let now = shared.clock.mono();
    let Some(deficit) = shared.clients.connection_throttle.admit(wanted, now) else {
        stats.connections.rejected.add(1);
        tracing::debug!(target: LOG_TARGET, peer = %conn.peer, "connection closed: too many new connections per second (connection_throttle_tokens)");
        return false;
    };
    stats.connections.requests.add(1);
    stats.connections.token_deficit.add(deficit, 1);
    if wanted == Wanted::Renewal {
        stats.connections.renewals.add(1);
        conn.is_renewal.store(true, Ordering::Relaxed);
    }
    true
}

#[cfg(test)]
mod tests {
    use zebu_testkit::captured_log::CapturedLog;
    use zebu_testkit::client::Handshake;
    use zebu_testkit::socket::connect;
    use zebu_testkit::wait::until;

    use super::*;
    use crate::{Config, Server};

    #[test]
    fn http_and_kafka_are_told_from_a_handshake() {
        for (bytes, name) in [
            (&b"GET / HTTP/1.1"[..], Some("HTTP")),
            (b"\0\0\0\x31\0\x12\0\x03\0\0\0\0", Some("Kafka's")),
            (b"\0\0\0\x2d\0\0\0\0\0\0\0\0", None),
            (b"\0\0\0\x2d\0\0\0\x12\0\0\0\0", None),
        ] {
            let named = other_protocol(bytes).and_then(|text| text.split([' ', ',']).nth(3));
            assert_eq!(named, name);
        }
    }

    #[test]
    fn version_that_is_not_granted_is_named_once_with_the_remedy() {
        let dir = tempfile::tempdir().unwrap();
        let server = Server::start(Config::for_test(dir.path())).unwrap();
        let shared = &server.shared;
        let mut sockets = Vec::new();
        let mut logged = |version: i32, options: &[u8]| {
            sockets.push(connect(server.client_address()));
            let peer = sockets.last().unwrap().local_addr().unwrap();
            let find = || {
                shared
                    .clients
                    .conns
                    .lock()
                    .values()
                    .find(|conn| conn.peer == peer)
                    .cloned()
            };
            until("the connection", || find().is_some());
            let frame = Handshake::new(30_000).frame();
            let bytes = [&frame[..4], &version.to_be_bytes(), options, &frame[8..]].concat();
            let (log, conn) = (CapturedLog::default(), ConnHandle(find().unwrap()));
            tracing::subscriber::with_default(log.clone(), || handle(shared, &conn, &bytes, &mut None));
            log.take()
        };
        assert_eq!(logged(0, &[]), "");
        for (version, options, words) in [
            (10, &[][..], ["keeper.enable=true", "use_compression"]),
            (11, &[1], ["keeper.enable=true", "use_xid_64"]),
            (
                12,
                &[1, 1],
                ["keeper.enable=true", "pass_opentelemetry_tracing_context"],
            ),
            (1313, &[], ["unknown version", "1313"]),
        ] {
            let log = logged(version, options);
            assert!(
                log.starts_with("WARN") && words.iter().all(|word| log.contains(word)),
                "{log}"
            );
            assert_eq!(log.lines().count(), 1, "{log}");
            assert_eq!(logged(version, options), "");
        }
        assert_eq!(logged(1314, &[]), "");
        server.stop();
    }
}
