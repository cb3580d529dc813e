//! `zebu backup save`.

use std::io;
use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use indicatif::ProgressBar;
use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::flag;
use tracing::level_filters::LevelFilter;
use zebu_backup::archive::Part;
use zebu_backup::save::{Metrics, Save};
use zebu_server::StartError;
use zebu_server::config::{Config, Listen, LogFormat};

use super::{failed, help, moment, moment_json, print, target};
use crate::common::exit_codes::Failure;
use crate::common::json::escaped;
use crate::common::log::Log;
use crate::common::options::{Defines, unbounded_duration, unless_json};
use crate::common::size::size;
use crate::common::store::StoreWriting;

/// Take a consistent copy of an ensemble or a standalone server.
///
/// To copy an ensemble, the command connects to the members as an observer, on the ports that the members use to
/// replicate data (the quorum ports). You can therefore run the command on any machine that reaches those ports. To
/// copy a standalone server, the command reads that server's data directory.
#[derive(clap::Args)]
#[command(after_help = help("zebu backup save --config zoo.cfg --to /backup/zk
  zebu backup save --config zoo.cfg --to s3://backups/zk --follow --keep 30d --metrics 127.0.0.1:7001"))]
pub(crate) struct Options {
    /// The zoo.cfg of a server.
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// Where to store the backup: a folder or s3://bucket/prefix. The target must be empty, or hold a backup of the
    /// same ensemble.
    #[arg(long, value_name = "TARGET")]
    to: String,
    /// Keep running after the first copy, and add every new transaction to the backup. Stop the command with SIGTERM or
    /// Ctrl-C.
    #[arg(long)]
    follow: bool,
    /// How far into the past you want to be able to restore. All older backups in the target are deleted [default:
    /// single backups stay forever, and --follow deletes its own data after 7d].
    #[arg(long, value_name = "DURATION", value_parser = period)]
    keep: Option<Duration>,
    /// How often to store a new snapshot while the data changes.
    #[arg(long, value_name = "DURATION", value_parser = period, default_value = "1h", requires = "follow")]
    snapshot_every: Duration,
    /// Confirm that the servers are the ones from the existing backup, although they have new addresses or a new data
    /// directory. Without this option, the command may mistake them for another ensemble, and refuse to continue the
    /// backup.
    #[arg(long)]
    moved: bool,
    /// Serve /metrics for Prometheus at this address.
    #[arg(long, value_name = "HOST:PORT")]
    metrics: Option<String>,
    /// Print the result as JSON.
    #[arg(long)]
    json: bool,
    #[arg(short, long, hide = true, value_name = "HOST:PORT", value_parser = refuse_server)]
    server: Option<String>,
    #[command(flatten)]
    defines: Defines,
    #[command(flatten)]
    store: StoreWriting,
}

impl Options {
    pub(super) fn save(self) -> Result<(), Failure> {
        let config = Config::load_for_backup(&self.config, &self.defines.properties());
        let mut config = config.map_err(|error| Failure::of_arguments(error.to_string()))?;
        if !self.follow && std::env::var_os("RUST_LOG").is_none() {
            config.log.level = Some(LevelFilter::WARN);
        }
        if self.json {
            config.log.format = LogFormat::Json;
        }
        let (file, properties) = (self.config.clone(), self.defines.properties());
        let save = Save {
            config: Arc::new(config),
            // A pipe gives its text only once.
            read_config: Arc::new(move || {
                file.is_file()
                    .then(|| Config::load_for_backup(&file, &properties).ok())?
            }),
            target: target(&self.to, self.store.options())?,
            follows: self.follow,
            keep: self.keep,
            snapshot_every: self.snapshot_every,
            has_moved: self.moved,
            stop: Arc::default(),
            metrics: Arc::default(),
        };
        let log = Log::start().map_err(failed)?;
        log.configure(&save.config.log);
        let part = self.run(&save);
        log.finish();
        let part = part?;
        let saved = moment(part.until_ms, part.last.zxid);
        if self.json {
            let mut result = moment_json(part.until_ms, part.last.zxid);
            result["bytes"] = part.bytes().into();
            result["part"] = part.name.into();
            print(escaped(result))
        } else if self.follow {
            print(format_args!("the backup in {} ends at {saved}", save.target))
        } else {
            print(format_args!(
                "saved {} znodes ({}) as of {saved} to {}",
                part.nodes,
                size(part.bytes()),
                save.target
            ))
        }
    }

    fn run(&self, save: &Save) -> Result<Part, Failure> {
        let serve = |address: &String| {
            let served = listen(address).and_then(|listener| save.metrics.clone().serve(listener));
            served.map_err(|error| failed(format!("cannot listen on {address} (--metrics HOST:PORT): {error}")))
        };
        let _http = self.metrics.as_ref().map(serve).transpose()?;
        // A second signal ends the process at once, and so does the first for a single copy. The target stays sound.
        for signal in [SIGTERM, SIGINT].into_iter().filter(|_| self.follow) {
            flag::register_conditional_shutdown(signal, 1, save.stop.clone()).map_err(failed)?;
            flag::register(signal, save.stop.clone()).map_err(failed)?;
        }
        std::thread::scope(|scope| {
            let (_running, ended) = mpsc::channel();
            scope.spawn(move || show_progress(&save.metrics, &ended));
            save.run().map_err(failed)
        })
    }
}

/// Shows the transfers of whole trees on a terminal, until the channel is closed.
fn show_progress(metrics: &Metrics, ended: &mpsc::Receiver<()>) {
    let (mut bar, mut shown) = (None, (0, 0));
    while ended.recv_timeout(Duration::from_millis(250)) == Err(mpsc::RecvTimeoutError::Timeout) {
        let (read, written) = metrics.progress();
        if std::mem::replace(&mut shown, (read, written)) == (read, written) {
            bar = None;
        } else {
            bar.get_or_insert_with(|| unless_json(ProgressBar::new_spinner()))
                .set_message(format!("read {}, stored {}", size(read), size(written)));
        }
    }
}

/// Refuses `-s`. A backup needs the TLS and SASL settings of the quorum ports, or the data directory of a standalone
/// server. Only the `zoo.cfg` has these.
fn refuse_server(_: &str) -> Result<String, &'static str> {
    Err(
        "a backup does not use the client port; name the zoo.cfg of a server with --config FILE, or copy znodes with zebu shell -s HOST:PORT export PATH",
    )
}

/// Parses a duration that may have days. The unit is required: `--keep 7` must not remove all but seven seconds.
fn period(text: &str) -> Result<Duration, &'static str> {
    let duration = unbounded_duration(text).filter(|duration| duration.as_secs() > 0);
    duration.ok_or("expected a duration such as 90s, 15m, 12h, 7d or 4w")
}

/// Opens the port for metrics. As for a server, `0.0.0.0` also covers the machine's IPv6 addresses.
fn listen(address: &str) -> io::Result<TcpListener> {
    let Some(any) = address
        .parse()
        .ok()
        .filter(|any: &SocketAddr| any.ip().is_unspecified())
    else {
        return TcpListener::bind(address);
    };
    let everywhere = Listen {
        host: None,
        port: any.port(),
    };
    zebu_server::open_port(everywhere, None).map_err(|error| match error {
        StartError::Bind { source, .. } => source,
        other => io::Error::other(other),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcard_for_metrics_covers_ipv6_where_the_machine_has_it() {
        let has_ipv6 = TcpListener::bind("[::]:0").is_ok();
        assert_eq!(listen("0.0.0.0:0").unwrap().local_addr().unwrap().is_ipv6(), has_ipv6);
        assert!(listen("127.0.0.1:0").unwrap().local_addr().unwrap().ip().is_loopback());
    }
}
