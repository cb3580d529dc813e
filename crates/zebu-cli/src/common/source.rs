//! The options that name a source and a moment.

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use clap::Args;
use clap::builder::{OsStringValueParser, TypedValueParser};
use indicatif::{HumanCount, ProgressBar, ProgressFinish};
use jiff::Timestamp;
use jiff::tz::TimeZone;
use zebu_backup::archive::Target;
use zebu_backup::past::{Doubt, Loaded, Moment, PastError, Progress, Source};
use zebu_client::FrozenTree;
use zebu_proto::{WallMillis, Zxid};

use crate::common::date;
use crate::common::exit_codes::Failure;
use crate::common::json;
use crate::common::locale;
use crate::common::options::unless_json;
use crate::common::size::size;
use crate::common::store::StoreAccess;
use crate::common::text::one_line;

/// How far the clock from which a time was read may be ahead of this machine's.
const CLOCK_AHEAD_MS_MAX: i64 = 60_000;

/// Where past data comes from.
#[derive(Args)]
pub(crate) struct SourceOptions {
    /// The source of the earlier data: a backup (a folder or s3://bucket/prefix), a snapshot file, or the data
    /// directory of a zebu or Java server. You can read a data directory while its server is running.
    #[arg(long, value_name = "SOURCE")]
    pub(crate) from: String,
    /// The directory with the transaction logs that belong to the data directory in --from. You need this option only
    /// if the server keeps its logs in a separate directory (dataLogDir).
    #[arg(long, value_name = "DIR")]
    pub(crate) from_log_dir: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) store: StoreAccess,
}

impl SourceOptions {
    pub(crate) fn open(&self) -> Result<Reading, Failure> {
        Reading::open(&self.from, self.from_log_dir.as_deref(), &self.store)
    }
}

/// A moment in a source.
#[derive(Args)]
pub(crate) struct MomentOptions {
    /// Use the data as it was right after the transaction with this zxid, such as 0x1000000a3. The data comes from the
    /// source in --from [default: the newest data].
    #[arg(long, value_name = "Z", value_parser = parse_zxid, requires = "from", conflicts_with = "time")]
    zxid: Option<Zxid>,
    /// Use the data as it was at this time. The data comes from the source in --from. Give a local time such as
    /// '2026-01-31 14:05', a time in RFC 3339 format, or an age such as '10m ago'.
    #[arg(long, value_name = "T", value_parser = date::parse, requires = "from")]
    time: Option<WallMillis>,
}

impl MomentOptions {
    fn moment(&self) -> Moment {
        self.zxid
            .map(Moment::Zxid)
            .or(self.time.map(Moment::Time))
            .unwrap_or(Moment::Latest)
    }

    /// Returns whether a tree can be restored without asking. A snapshot that no log completes is what a server would
    /// start on, and is good enough unless an exact moment was named.
    pub(crate) fn tolerates(&self, doubt: &Doubt) -> bool {
        self.moment() == Moment::Latest && matches!(doubt, Doubt::Fuzzy { .. })
    }

    /// Returns how a later command gets the same tree, unless these options name it for good. The newest moment of a
    /// source moves on, and so does a time such as `10m ago`.
    pub(crate) fn fixed(&self, loaded: &Loaded) -> Option<String> {
        let replaced = match self.moment() {
            Moment::Zxid(_) => return None,
            Moment::Time(_) => " in place of --time",
            Moment::Latest => "",
        };
        let is_tolerated = loaded.doubt.as_ref().is_some_and(|doubt| self.tolerates(doubt));
        let (zxid, consent) = (loaded.tree.last_zxid(), if is_tolerated { " --inexact" } else { "" });
        Some(format!("name this moment with --zxid {zxid}{consent}{replaced}"))
    }

    /// Says which moment was chosen.
    pub(crate) fn describe(&self, loaded: &Loaded) -> String {
        let changed = loaded
            .time
            .or(loaded.last_written)
            .map(|time| format!(", last changed {}", local(time)));
        format!(
            "zxid {}{}{}",
            loaded.tree.last_zxid(),
            changed.unwrap_or_default(),
            self.asked()
        )
    }

    fn asked(&self) -> String {
        match self.moment() {
            Moment::Time(time) => format!(" (asked for {})", local(time)),
            Moment::Zxid(_) | Moment::Latest => String::new(),
        }
    }
}

/// The shell's options for a tree of the past.
#[derive(Args)]
pub(crate) struct Browse {
    /// Browse a backup, a data directory or a snapshot instead of a server. Nothing can be changed.
    #[arg(long, value_name = "SOURCE", conflicts_with = "servers")]
    from: Option<String>,
    /// The directory with the transaction logs that belong to the data directory in --from. You need this option only
    /// if the server keeps its logs in a separate directory (dataLogDir).
    #[arg(long, value_name = "DIR", requires = "from")]
    from_log_dir: Option<PathBuf>,
    #[command(flatten)]
    moment: MomentOptions,
    #[command(flatten)]
    store: StoreAccess,
}

/// A tree, and its name in the prompt.
type Labelled = (Arc<dyn FrozenTree>, String);

impl Browse {
    /// Loads the tree, and prints its moment on standard error. Returns `None` without `--from`.
    pub(crate) fn open(&self) -> Result<Option<Labelled>, Failure> {
        let Some(from) = &self.from else { return Ok(None) };
        let loaded = Reading::open(from, self.from_log_dir.as_deref(), &self.store)?.load(&self.moment)?;
        if let Some(doubt) = &loaded.doubt {
            note(format_args!("warning: {doubt}"));
        }
        note(format_args!("Moment: {}", self.moment.describe(&loaded)));
        let label = format!("zxid {}", loaded.tree.last_zxid());
        Ok(Some((Arc::new(loaded), label)))
    }
}

/// A source that shows its progress on a terminal.
pub(crate) struct Reading {
    pub(crate) source: Source,
    pub(crate) bar: ProgressBar,
}

impl Reading {
    fn open(from: &str, log_dir: Option<&Path>, store: &StoreAccess) -> Result<Self, Failure> {
        if let Ok(target) = Target::parse(from).and_then(|target| target.with(store.options())) {
            warn_about(&target);
        }
        let source = Source::open(from, log_dir, store.options()).map_err(failed)?;
        Self::of(source)
    }

    pub(crate) fn of(source: Source) -> Result<Self, Failure> {
        source.check_has_log().map_err(failed)?;
        let bar = unless_json(ProgressBar::new_spinner()).with_finish(ProgressFinish::AndClear);
        let (shown, bytes, records) = (bar.clone(), AtomicU64::new(0), AtomicU64::new(0));
        let add = |total: &AtomicU64, more| total.fetch_add(more, Ordering::Relaxed) + more;
        let source = source.with_progress(move |progress| {
            shown.set_message(match progress {
                Progress::Fetched(more) => format!("fetching: {}", size(add(&bytes, more))),
                Progress::Read(more) => format!("reading: {} znodes and transactions", HumanCount(add(&records, more))),
            });
        });
        Ok(Self { source, bar })
    }

    /// Loads a tree, and prints the warnings.
    pub(crate) fn load(&self, options: &MomentOptions) -> Result<Loaded, Failure> {
        self.conclude(self.source.load(options.moment()), options)
    }

    /// Like [`Reading::load`], but after damage takes the last good moment. Also returns the damage.
    pub(crate) fn load_what_is_left(&self, options: &MomentOptions) -> Result<(Loaded, Option<String>), Failure> {
        let loaded = self.source.load(options.moment());
        let damage = loaded
            .as_ref()
            .err()
            .and_then(|error| Some((error.last_good()?, error.to_string())));
        match damage {
            Some((zxid, why)) => Ok((self.conclude(self.source.load(Moment::Zxid(zxid)), options)?, Some(why))),
            None => Ok((self.conclude(loaded, options)?, None)),
        }
    }

    fn conclude(&self, loaded: Result<Loaded, PastError>, options: &MomentOptions) -> Result<Loaded, Failure> {
        let explain = |error: PastError| failed(format_args!("{error}{}", options.asked()));
        self.bar.finish_and_clear();
        let loaded = loaded.map_err(explain)?;
        let now_ms = Timestamp::now().as_millisecond().max(loaded.time.unwrap_or_default().0);
        let is_future = |time: WallMillis| time.0 > now_ms.saturating_add(CLOCK_AHEAD_MS_MAX);
        if options.time.is_some_and(is_future) && !self.source.knows_its_end() {
            return Err(explain(PastError::NotCovered(
                "it is in the future; check the date and the time zone".into(),
            )));
        }
        for warning in &loaded.warnings {
            note(format_args!("warning: {warning}"));
        }
        Ok(loaded)
    }
}

/// Formats a time in this machine's zone.
pub(crate) fn local(time: WallMillis) -> String {
    date::moment(time.0, &TimeZone::system())
}

/// Formats a time for JSON.
pub(crate) fn rfc_3339(time: WallMillis) -> String {
    date::date(time.0, &TimeZone::system(), date::RFC_3339)
}

fn parse_zxid(text: &str) -> Result<Zxid, &'static str> {
    let text = text.trim().to_lowercase();
    let number = text
        .strip_prefix("0x")
        .map_or_else(|| text.parse(), |hex| i64::from_str_radix(hex, 16));
    let zxid = number.ok().filter(|number| *number >= 0).map(Zxid);
    zxid.ok_or("expected a hexadecimal number with 0x, such as 0x1000000a3, or a decimal number")
}

/// Reads the path of a node. A slash at the end is dropped.
pub(crate) fn parse_path(text: &str) -> Result<String, String> {
    let path = text.strip_suffix('/').filter(|path| path.len() > 1).unwrap_or(text);
    match zebu_proto::path::check(path) {
        Ok(()) => Ok(path.to_owned()),
        Err(flaw) => Err(format!(
            "expected the full path of a znode, such as /app/config: {flaw}"
        )),
    }
}

/// Returns [`parse_path`] as a parser for the command line.
pub(crate) fn path_argument() -> impl TypedValueParser<Value = String> {
    OsStringValueParser::new().try_map(|text| parse_path(&locale::typed_text(&text)?))
}

/// Prints what is unusual about the credentials for a bucket.
pub(crate) fn warn_about(target: &Target) {
    if let Some(warning) = target.warning() {
        note(format_args!("warning: {warning}"));
    }
}

/// Prints a line on standard error. See [`json::note`].
pub(crate) fn note(text: impl Display) {
    json::note(one_line(&text.to_string()));
}

pub(crate) fn failed(error: impl Display) -> Failure {
    Failure {
        code: 1,
        text: error.to_string(),
    }
}
