//! The Prometheus metrics page.
//!
//! Names, types and labels match Java ZooKeeper 3.9, which always uses the Prometheus text format. In release 3.10,
//! counter names end in `_total`. The OpenMetrics format requires that suffix, so zebu offers OpenMetrics only with the
//! 3.10 names.
//!
//! Source: `PrometheusMetricsProvider`, releases 3.9 and 3.10.

use zebu_config::MetricNames;

use super::page::{Page, Wanted};
use super::table::rows;
use super::view::View;
use super::{beans, process};
use crate::base::procfs::Process;
use crate::state::shared::Shared;

/// Metrics that appear in `mntr` but not on the Prometheus page, because Prometheus expects times in seconds. The page
/// reports `node_step_time_us` as a histogram instead. Its floating-point values cannot hold a digest or a zxid.
const ONLY_IN_MNTR: [&str; 4] = ["clock_ms", "node_step_time_us", "tree_digest", "tree_zxid"];

/// Renders the Prometheus page.
pub(crate) fn page(shared: &Shared, wanted: &Wanted) -> String {
    let view = View::new(shared);
    let mut page = Page {
        text: String::new(),
        wanted,
    };
    let shown = rows().filter(|row| !ONLY_IN_MNTR.contains(&row.name) && row.servers.include(&view));
    shown.for_each(|row| page.row(row, &view));
    beans::add(&view, &mut page);
    if wanted.with_process {
        let has_new_names = wanted.names == MetricNames::Release310;
        process::add(
            &Process::read(),
            view.shared.memory.limit_bytes(),
            &mut page,
            has_new_names,
        );
    }
    if wanted.is_open {
        page.text.push_str("# EOF\n");
    }
    page.text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::telemetry::stats::fine;
    use crate::{Config, Server};

    #[test]
    fn latency_below_a_millisecond_is_visible_and_whole_numbers_stay_whole() {
        let dir = tempfile::tempdir().unwrap();
        let server = Server::start(Config::for_test(dir.path())).unwrap();
        server.shared.stats.read_latency.add(fine::from_ns(93_750), 1);
        let text = page(&server.shared, &Wanted::default()) + &crate::ops::metrics::mntr(&server.shared);
        for line in [
            "zebu_read_latency_seconds_bucket{le=\"0.0000625\"} 0",
            "zebu_read_latency_seconds_bucket{le=\"0.000125\"} 1",
            "zebu_read_latency_seconds_bucket{le=\"0.001\"} 1",
            "zebu_read_latency_seconds_bucket{le=\"16.384\"} 1",
            "readlatency{quantile=\"0.5\"} 0.09375",
            "zk_min_latency\t0",
            "zk_avg_latency\t0.0938",
            "zk_max_latency\t1",
            "zk_p99_readlatency\t0",
        ] {
            assert!(text.lines().any(|found| found == line), "{line}");
        }
    }

    #[test]
    fn quantiles_forget_old_values_and_sums_do_not() {
        let dir = tempfile::tempdir().unwrap();
        let server = Server::start(Config::for_test(dir.path())).unwrap();
        let stats = &server.shared.stats;
        stats.read_latency.add(fine::from_ms(5), 1);
        let has = |sample: &str| page(&server.shared, &Wanted::default()).contains(&format!("\n{sample}\n"));
        assert!(has("readlatency{quantile=\"0.5\"} 5"));
        for _ in 0..10 {
            stats.keep_copies();
        }
        assert!(has("readlatency{quantile=\"0.5\"} NaN"));
        assert!(has("readlatency_count 1"));
        assert!(has("readlatency_sum 5"));
        assert!(crate::ops::metrics::mntr(&server.shared).contains("\nzk_p50_readlatency\t5\n"));
    }
}
