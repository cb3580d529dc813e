//! `zebu top`: the busiest paths and clients of an ensemble.

use std::io::{self, IsTerminal as _};
use std::thread;
use std::time::Duration;

use zebu_client::Servers;

use super::load::Meter;
use super::screen::{self, Order};
use super::{Ensemble, Options, TOP_CODES, print};
use crate::common::exit_codes::{self, Failure};
use crate::common::json::escaped;
use crate::common::options::duration;

/// Keeps a mistyped interval from loading the servers.
const INTERVAL_MIN: Duration = Duration::from_millis(100);
/// Time between the first two readings of servers that have only counters.
const FIRST_INTERVAL: Duration = Duration::from_secs(1);

const HELP: &str = "Examples:
  zebu top -s zk1:2181                      # live; q ends it, and a, r, w and t change the order
  zebu top -s zk1:2181 --sort writes --once
  zebu top -s zk1:2181 --json | jq '.paths[0]'

Rates are estimates for the last five to ten seconds. A row such as /app/* adds up the znodes below /app that have no
row of their own. You see a path only if the ACLs allow it. A server can also hide paths with its setting console.nodes.
Java servers report their clients, but do not report paths.";

/// Show the busiest paths and clients of an ensemble, live.
///
/// With --json, or if the output is not a terminal, the command prints one report and exits.
#[derive(clap::Args)]
#[command(after_help = exit_codes::help(HELP, TOP_CODES))]
pub(crate) struct Top {
    /// The column by which paths and clients are sorted.
    #[arg(long, value_enum, default_value = "requests")]
    sort: Order,
    /// Time between reports, such as 500ms or 5s.
    #[arg(long, value_name = "TIME", default_value = "2s", value_parser = duration)]
    interval: Duration,
    /// Print this many reports and exit; 0 means no limit. With --json, each report is one line.
    #[arg(short = 'n', long, value_name = "N")]
    count: Option<u64>,
    /// Print one report and exit, even on a terminal.
    #[arg(long, conflicts_with = "count")]
    once: bool,
    /// Show at most this many paths and this many clients.
    #[arg(long, value_name = "N", default_value_t = 20)]
    limit: usize,
    #[command(flatten)]
    options: Options,
}

impl Top {
    pub(super) fn run(&self) -> Result<(), Failure> {
        let servers = self
            .options
            .server
            .or_local(&self.options.protection)
            .without_chroot()?;
        let chroot = String::new();
        let ensemble = Ensemble::find(&self.options, Servers { servers, chroot })?;
        let interval = self.interval.max(INTERVAL_MIN);
        let mut meter = Meter::new(ensemble);
        let mut report = meter.measure();
        if report.servers.iter().all(|server| server.role.is_none()) {
            return Err(Failure::of_server(format!(
                "{}; name a running server with -s",
                report.notes.join("; ")
            )));
        }
        if meter.uses_counters() {
            thread::sleep(interval.min(FIRST_INTERVAL));
            report = meter.measure();
        }
        if self.is_live() {
            return screen::show(meter, report, interval, self.sort, self.limit)
                .map_err(|error| Failure::of_server(format!("cannot use the terminal: {error}; try --count 0")));
        }
        for number in 1.. {
            let shown = self.sort.busiest(&report, self.limit);
            let text = match self.options.json {
                true => escaped(serde_json::json!(shown)),
                false => screen::text(&shown, usize::MAX),
            };
            if !print(&text)? || number == self.count.unwrap_or(1) {
                break;
            }
            thread::sleep(interval);
            report = meter.measure();
        }
        match report.servers.iter().find(|server| server.role.is_none()) {
            Some(silent) => Err(Failure::of_server(format!(
                "the report is incomplete, because {} has not answered",
                silent.address
            ))),
            None => Ok(()),
        }
    }

    fn is_live(&self) -> bool {
        let has_screen = io::stdin().is_terminal()
            && io::stdout().is_terminal()
            && std::env::var_os("TERM").is_none_or(|name| name != "dumb");
        has_screen && !self.options.json && !self.once && self.count.is_none()
    }
}
