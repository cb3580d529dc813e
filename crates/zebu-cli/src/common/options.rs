//! Options that several commands have.

use std::path::PathBuf;
use std::time::Duration;
use std::{env, fs};

use clap::Args;
use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use jiff::SignedDuration;
use zebu_client::{ClientConfig, Connector, Servers};
use zebu_proto::{Secret, text};
use zebu_server::config::SystemProperties;

use crate::common::exit_codes::Failure;
use crate::common::protection::ProtectionOptions;

/// Settings that are given on the command line.
#[derive(Args, Clone)]
pub(crate) struct Defines {
    /// A system property of the Java server, or a key of zoo.cfg; may be repeated.
    #[arg(short = 'D', value_name = "NAME=VALUE")]
    pub(crate) define: Vec<String>,
}

impl Defines {
    /// Returns these settings merged with the settings from the environment.
    pub(crate) fn properties(&self) -> SystemProperties {
        let mut properties = SystemProperties::from_process_environment();
        for define in &self.define {
            properties.add_argument(define);
        }
        properties
    }
}

/// Command-line options that control the output and exit code of a diagnostic command.
#[derive(Args)]
pub(crate) struct ReportOptions {
    /// Print only warnings and problems.
    #[arg(short, long)]
    pub(crate) quiet: bool,
    /// End with exit code 3 if there are warnings.
    #[arg(long)]
    pub(crate) strict: bool,
    /// Print one JSON document instead of text.
    #[arg(long)]
    pub(crate) json: bool,
}

/// The result of a diagnostic command. Each variant's value is the exit code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Fine = 0,
    HasProblems = 1,
    HasWarnings = 3,
}

/// The login for ACLs of the scheme `digest`.
#[derive(Args)]
pub(crate) struct AuthOptions {
    /// Read USER:PASSWORD from this file, and log in as `addauth digest` does. Alternatively, set ZEBU_AUTH.
    #[arg(long, value_name = "FILE")]
    auth_file: Option<PathBuf>,
}

impl AuthOptions {
    /// Returns `USER:PASSWORD`, if given.
    pub(crate) fn digest(&self) -> Result<Option<Secret>, Failure> {
        let (origin, bytes) = match (&self.auth_file, env::var_os("ZEBU_AUTH")) {
            (Some(file), _) => (file.display().to_string(), fs::read(file)),
            (None, Some(value)) if !value.is_empty() => ("ZEBU_AUTH".to_owned(), Ok(value.into_encoded_bytes())),
            (None, _) => return Ok(None),
        };
        let bytes = bytes.map_err(|error| Failure::of_arguments(format!("cannot read {origin}: {error}")))?;
        match text::decode(&bytes).trim_matches('\n') {
            line if line.contains(':') && !line.contains('\n') => Ok(Some(line.into())),
            _ => Err(Failure::of_arguments(format!(
                "{origin} must contain one line: USER:PASSWORD"
            ))),
        }
    }
}

/// Options of a command that opens a session. Flatten them last, because they end under the heading for TLS and SASL.
#[derive(Args)]
pub(crate) struct SessionOptions {
    /// Session timeout to request, in milliseconds.
    #[arg(long, value_name = "MS", default_value_t = 30_000, value_parser = clap::value_parser!(u32).range(1..=i64::from(i32::MAX)))]
    timeout: u32,
    #[command(flatten)]
    auth: AuthOptions,
    #[command(flatten)]
    protection: ProtectionOptions,
}

impl SessionOptions {
    /// Reads all keys, certificates and passwords. The caller applies the chroot of `servers`.
    pub(crate) fn connector(&self, servers: &Servers) -> Result<Connector, Failure> {
        let config = ClientConfig {
            servers: servers.servers.clone(),
            timeout: Duration::from_millis(self.timeout.into()),
            read_only: false,
            frame_bytes_max: 64 << 20,
            protection: self.protection.protection(&self.protection.java_properties()?)?,
        };
        let digest = self.auth.digest()?;
        Ok(Connector { config, digest })
    }
}

/// Parses a duration such as `500ms` or `2m`. A number alone means seconds.
pub(crate) fn duration(text: &str) -> Result<Duration, &'static str> {
    let parsed = text.parse::<SignedDuration>().or_else(|_| format!("{text}s").parse());
    let duration = parsed.ok().and_then(|duration| Duration::try_from(duration).ok());
    // The bound keeps sums with the present time from overflowing.
    duration
        .filter(|duration| duration.as_secs() <= u32::MAX.into())
        .ok_or("expected a duration such as 500ms, 30s, 5m or 2h")
}

/// Returns a display of progress on standard error. It appears only on a terminal, and disappears when dropped.
pub(crate) fn progress(what: &'static str, total: Option<u64>) -> ProgressBar {
    let (bar, template) = match total {
        Some(total) => (
            ProgressBar::new(total),
            "{msg} {wide_bar} {human_pos}/{human_len}, {eta} left",
        ),
        None => (ProgressBar::no_length(), "{msg} {human_pos}"),
    };
    let style = ProgressStyle::with_template(template).expect("both templates are valid");
    bar.with_style(style)
        .with_message(what)
        .with_finish(ProgressFinish::AndClear)
}
