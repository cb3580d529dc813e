//! Tests the Prometheus metrics page.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, TcpListener};

use zebu_server::config::{ConsoleNodes, Listen, MetricNames};
use zebu_server::{Config, Server};
use zebu_testkit::certificates::Authority;
use zebu_testkit::client::{Acl, Op, Session};
use zebu_testkit::http::{self, Request};
use zebu_testkit::socket::word;
use zebu_testkit::wait::until;
use zebu_tls::TlsSettings;

use crate::tls::Tunnel;
use crate::{Running, start};

fn listen(port: u16) -> Option<Listen> {
    Some(Listen {
        host: Some(Ipv4Addr::LOCALHOST.into()),
        port,
    })
}

fn exporter(configure: impl FnOnce(&mut Config)) -> Running {
    start(|config| {
        config.metrics.is_enabled = true;
        config.metrics.http = listen(0);
        configure(config);
    })
}

impl Running {
    fn metrics(&self, target: &str) -> String {
        http::page(self.server.metrics_address().unwrap(), target).unwrap()
    }
}

/// Checks that each sample comes after its metric's description, and that no metric is described twice.
fn check_form(page: &str) {
    let mut described = BTreeSet::new();
    let mut name = "";
    for line in page.lines() {
        if let Some(help) = line.strip_prefix("# HELP ") {
            name = help.split(' ').next().unwrap();
            assert!(described.insert(name), "{name} is described twice");
        } else if let Some(kind) = line.strip_prefix("# TYPE ") {
            assert!(kind.starts_with(&format!("{name} ")), "{line}");
        } else {
            let (sample, value) = line.rsplit_once(' ').unwrap();
            let sample = sample.split('{').next().unwrap();
            let part = sample
                .strip_prefix(name)
                .unwrap_or_else(|| panic!("{line} after {name}"));
            assert!(["", "_sum", "_count", "_bucket"].contains(&part), "{line}");
            assert!(value == "NaN" || value.parse::<f64>().is_ok(), "{line}");
        }
    }
    assert!(described.len() > 150);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "Linux: reads /proc")]
fn page_has_the_names_of_java_and_escaped_labels() {
    let running = exporter(|_| {});
    let mut client = Session::new(running.address, 30_000);
    client.create("/a\"b\\c", b"12345");
    client.ask(&Op::GetAndWatch("/a\"b\\c".into()));
    let page = running.metrics("/metrics");
    check_form(&page);
    for sample in [
        "num_alive_connections 1",
        "znode_count 6",
        "watch_count 1",
        "zookeeper_numaliveconnections 1",
        "updatelatency_count 2",
        "election_time{quantile=\"0.5\"} NaN",
        "zebu_write_latency_seconds_bucket{le=\"+Inf\"} 2",
        "write_per_namespace_count{key=\"a\\\"b\\\\c\"} 1",
        "write_per_namespace_sum{key=\"a\\\"b\\\\c\"} 11",
        "read_per_namespace_count{key=\"a\\\"b\\\\c\"} 1",
    ] {
        assert!(page.contains(&format!("\n{sample}\n")), "{sample} is not in\n{page}");
    }
    assert!(page.contains("\njvm_memory_bytes_used{area=\"heap\"} "));
    let only = running.metrics("/metrics?name[]=fsynctime_count&name[]=leader_uptime&name%5B%5D=znode_count");
    let samples: Vec<&str> = only.lines().filter(|line| !line.starts_with('#')).collect();
    assert_eq!(samples, ["znode_count 6", "fsynctime_count 2"]);
}

#[test]
fn writes_beyond_a_hard_quota_are_counted_by_top_level_node() {
    let running = exporter(|config| config.znodes.enforce_quota = true);
    let mut client = Session::new(running.address, 30_000);
    client.create("/app", b"");
    client.create("/zookeeper/quota/app", b"");
    client.create(
        "/zookeeper/quota/app/zookeeper_limits",
        b"count=-1,bytes=-1=;byteHardLimit=-1;countHardLimit=2",
    );
    client.create("/zookeeper/quota/app/zookeeper_stats", b"count=0,bytes=0");
    for (node, error) in [("/app/a", 0), ("/app/b", -125), ("/app/c", -125), ("/other", 0)] {
        let reply = client.ask(&Op::create(node, b""));
        assert_eq!(reply.err, error, "{node}");
    }
    let page = running.metrics("/metrics");
    let samples: Vec<&str> = page
        .lines()
        .filter(|line| line.starts_with("quota_exceeded_error_per_namespace"))
        .collect();
    assert_eq!(samples, ["quota_exceeded_error_per_namespace{key=\"app\"} 2"]);
    let mntr = running.word("mntr");
    assert!(
        mntr.contains("\nzk_app_quota_exceeded_error_per_namespace\t2\n"),
        "{mntr}"
    );
}

#[test]
fn counters_have_the_names_of_release_3_10_if_wanted() {
    let running = exporter(|config| {
        config.metrics.names = MetricNames::Release310;
        config.metrics.process = false;
    });
    let page = running.metrics("/metrics");
    check_form(&page);
    assert!(page.contains("\n# TYPE looking_count_total counter\nlooking_count_total 0\n"));
    assert!(page.contains("\nop_count_total 0\n"));
    assert!(!page.contains("\nprocess_"));
    let address = running.server.metrics_address().unwrap();
    let wanted = "application/openmetrics-text;version=1.0.0,text/plain;q=0.5";
    let response = Request::new(address, "GET /metrics").header("accept", wanted).send();
    let (kind, page) = (response.header("content-type").unwrap(), response.text());
    assert!(
        kind.starts_with("application/openmetrics-text; version=1.0.0"),
        "{kind}"
    );
    assert!(page.contains("\n# TYPE looking_count counter\nlooking_count_total 0\n"));
    assert!(page.ends_with("# EOF\n"));
}

#[test]
fn port_with_tls_answers_collectors_that_have_a_certificate() {
    let authority = Authority::new();
    let running = exporter(|config| {
        config.metrics.http = None;
        config.metrics.https = listen(0);
        authority.issue("zoo1").apply(&mut config.metrics.tls);
    });
    let address = running.server.metrics_address().unwrap();
    let mut settings = TlsSettings::default();
    authority.issue("collector").apply(&mut settings);
    let tunnel = Tunnel::new(address, settings.clone());
    let page = http::page(tunnel.address, "/metrics").unwrap();
    check_form(&page);
    assert!(page.contains("\ncertificate_seconds_left "));
    settings.key_store = None;
    let tunnel = Tunnel::new(address, settings);
    Request::new(tunnel.address, "GET /metrics").try_send().unwrap_err();
}

#[test]
fn other_requests_are_refused() {
    let running = exporter(|_| {});
    let address = running.server.metrics_address().unwrap();
    for (request, status) in [
        ("GET /", 404),
        ("GET /metrics/", 404),
        ("PUT /metrics", 405),
        ("TRACE /metrics", 403),
        ("HEAD /metrics", 200),
    ] {
        assert_eq!(Request::new(address, request).send().status, status, "{request}");
    }
}

#[test]
fn server_runs_without_metrics_if_the_port_is_in_use() {
    let taken = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let address = taken.local_addr().unwrap();
    let dir = tempfile::tempdir().unwrap();
    let mut config = Config::for_test(dir.path());
    config.metrics.is_enabled = true;
    config.metrics.http = listen(address.port());
    let server = Server::start(config).unwrap();
    assert_eq!(server.metrics_address(), None);
    assert_eq!(word(server.client_address(), b"ruok"), "imok");
}

#[test]
fn nodes_near_a_limit_have_their_path_as_a_label_if_strangers_may_see_it() {
    for (nodes, open_path) in [(ConsoleNodes::All, "/open"), (ConsoleNodes::Off, "")] {
        let running = exporter(|config| {
            config.limits.jute_max_buffer_bytes = 1000;
            config.admin.console_nodes = Some(nodes);
        });
        let mut client = Session::new(running.address, 30_000);
        client.create("/open", &[0; 812]);
        client.create("/secret", &[0; 712]);
        let closed = [Acl::new(31, "digest", "somebody:else")];
        client.must(&Op::set_acl("/secret", closed)).unwrap();
        client.ask(&Op::create("/secret/new", [0; 2000]));
        until("the scan", || {
            running.metrics("/metrics").contains("\nzebu_near_limits 3\n")
        });
        let page = running.metrics("/metrics?name[]=zebu_near_limit_ratio");
        assert!(
            page.contains(&format!("{{kind=\"data\",path=\"{open_path}\"}} 0.9\n")),
            "{page}"
        );
        assert!(
            page.contains("{kind=\"request\",path=\"\"} 2.0") && !page.contains("secret"),
            "{page}"
        );
    }
}
