//! Reports metrics under the names that JMX exporters give to Java ZooKeeper's beans. Kafka and Grafana Cloud
//! dashboards expect these names.
//!
//! Source: `ZooKeeperServerMXBean`, `DataTreeMXBean`, `QuorumMXBean`, with the rules of the JMX exporter for
//! Prometheus.

use super::page::{Kind, Label, Page};
use super::table::{Number, Source, rows};
use super::view::View;
use crate::state::shared::ServerRole;

/// Labels attached to a metric when the server is an ensemble member.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Labels {
    Nothing,
    /// The server's id and role.
    Server,
}

/// The metrics exported under JMX names. Each entry holds the exported name, the name of the zebu metric that supplies
/// its value, and its labels.
const NAMES: [(&str, &str, Labels); 11] = [
    ("zookeeper_quorumsize", "quorum_size", Labels::Nothing),
    ("zookeeper_numaliveconnections", "num_alive_connections", Labels::Server),
    ("zookeeper_outstandingrequests", "outstanding_requests", Labels::Server),
    ("zookeeper_avgrequestlatency", "avg_latency", Labels::Server),
    ("zookeeper_minrequestlatency", "min_latency", Labels::Server),
    ("zookeeper_maxrequestlatency", "max_latency", Labels::Server),
    ("zookeeper_leaderuptime", "leader_uptime", Labels::Server),
    ("zookeeper_packetsreceived", "packets_received", Labels::Server),
    ("zookeeper_packetssent", "packets_sent", Labels::Server),
    ("zookeeper_inmemorydatatree_nodecount", "znode_count", Labels::Server),
    ("zookeeper_inmemorydatatree_watchcount", "watch_count", Labels::Server),
];

/// Adds all JMX bean metrics to the Prometheus page.
pub(super) fn add(view: &View<'_>, page: &mut Page<'_>) {
    let sid = view.shared.config.server_id.map_or(0, |sid| sid.0).to_string();
    let member_type = match view.role {
        ServerRole::Leader => "Leader",
        ServerRole::Follower => "Follower",
        ServerRole::Observer => "Observer",
        ServerRole::Standalone | ServerRole::Looking | ServerRole::ReadOnly => "",
    };
    let of_server: &[Label<'_>] = match member_type {
        "" => &[],
        member_type => &[("replicaId", &sid), ("memberType", member_type)],
    };
    for (name, same_as, labels) in NAMES {
        let Some(number) = value(view, same_as) else { continue };
        let labels = if labels == Labels::Server { of_server } else { &[] };
        let help = format!("The same as {same_as}");
        page.add(name, Kind::Gauge, &help, |samples| samples.put("", labels, number));
    }
    let tick_time_ms = view.shared.config.tick_time_ms;
    page.add(
        "zookeeper_ticktime",
        Kind::Gauge,
        "tickTime, in milliseconds",
        |samples| {
            samples.put("", of_server, tick_time_ms);
        },
    );
}

/// Returns the value of a gauge, if this server reports it.
fn value(view: &View<'_>, name: &str) -> Option<Number> {
    let row = rows().find(|row| row.name == name && row.servers.include(view))?;
    match row.source {
        Source::Gauge(read) => read(view),
        _ => None,
    }
}
