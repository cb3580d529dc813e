//! The configuration while it is being read.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use crate::model::error::ConfigError;
use crate::model::notice::{Notice, NoticeKind, Place};
use crate::model::observing::Audit;
use crate::model::server::Config;
use crate::model::words::FourLetterWords;
use crate::table::tls_draft::TlsDraft;

/// A configuration that is still being built. It also stores values that cannot be interpreted until all lines are
/// read.
pub(crate) struct Draft {
    pub(crate) config: Config,
    pub(crate) notices: Vec<Notice>,
    pub(crate) client_port: Option<u16>,
    pub(crate) client_host: Option<String>,
    pub(crate) secure_port: Option<u16>,
    pub(crate) secure_host: Option<String>,
    /// Whether a port without an address listens on loopback, and not on all addresses.
    pub(crate) keeps_to_loopback: bool,
    pub(crate) min_session_timeout_ms: Option<u32>,
    pub(crate) max_session_timeout_ms: Option<u32>,
    pub(crate) jute_extra_bytes: Option<u32>,
    pub(crate) max_write_queue_poll_time_ms: Option<u64>,
    pub(crate) enforce_auth: bool,
    pub(crate) enforced_schemes: Vec<String>,
    /// Value of `sessionRequireClientSASLAuth`. It overrides `enforce_auth` and `enforced_schemes`.
    pub(crate) requires_client_sasl: bool,
    /// Value of `ensembleAuthName`. It is ignored unless `has_ensemble_scheme` is set.
    pub(crate) ensemble_names: Vec<String>,
    pub(crate) has_ensemble_scheme: bool,
    /// `ssl.X`
    pub(crate) client_tls: TlsDraft,
    /// `ssl.quorum.X`
    pub(crate) quorum_tls: TlsDraft,
    /// `metricsProvider.X`
    pub(crate) metrics: MetricsDraft,
    /// `fips-mode`
    pub(crate) fips_mode: Option<bool>,
    /// Line number of each key in the dynamic configuration file.
    pub(crate) dynamic_lines: BTreeMap<String, u32>,
    /// Path of the `.dynamic.kept` file in the data directory, if the member list was loaded from it. The server saves
    /// the list there after a membership change if it cannot write next to `zoo.cfg`.
    pub(crate) kept_list: Option<PathBuf>,
    pub(crate) observing: ObservingDraft,
    /// Unknown items in the list of allowed four-letter commands.
    pub(crate) strange_words: Vec<String>,
}

impl Draft {
    pub(crate) fn new(config: Config, notices: Vec<Notice>) -> Self {
        Self {
            notices,
            client_port: config.client.map(|listen| listen.port),
            client_host: None,
            secure_port: None,
            secure_host: None,
            keeps_to_loopback: false,
            min_session_timeout_ms: None,
            max_session_timeout_ms: None,
            jute_extra_bytes: None,
            max_write_queue_poll_time_ms: None,
            enforce_auth: false,
            enforced_schemes: Vec::new(),
            requires_client_sasl: false,
            ensemble_names: Vec::new(),
            has_ensemble_scheme: false,
            client_tls: TlsDraft::default(),
            quorum_tls: TlsDraft::default(),
            metrics: MetricsDraft::default(),
            fips_mode: None,
            dynamic_lines: BTreeMap::new(),
            kept_list: None,
            observing: ObservingDraft::default(),
            strange_words: Vec::new(),
            config,
        }
    }

    /// Sorts the notices. Notices about `zoo.cfg` come last, in line order.
    pub(crate) fn sort_notices(&mut self) {
        let file = self.config.file.as_ref();
        self.notices.sort_by_key(|notice| match &notice.place {
            Place::File { path, line } if Some(path) == file => *line,
            Place::File { .. } | Place::Variable(_) | Place::Argument | Place::Default => 0,
        });
    }

    pub(crate) fn set_four_letter_words(&mut self, list: &str) {
        (self.config.four_letter_words, self.strange_words) = FourLetterWords::from_list(list);
    }

    /// Returns an error for a missing key. If the file contains an unknown key with a similar name, the error points it
    /// out as a likely typo.
    pub(crate) fn missing(&self, key: &'static str, why: &'static str) -> ConfigError {
        let misspelt = self.notices.iter().find_map(|notice| match &notice.kind {
            NoticeKind::Unknown {
                key: written,
                nearest: Some(nearest),
            }
            | NoticeKind::Misplaced {
                key: written,
                working: nearest,
            } if nearest == key => Some((notice.place.clone(), written.clone())),
            _ => None,
        });
        match misspelt {
            Some((place, written)) => ConfigError::Misspelt {
                place,
                written,
                key,
                why,
            },
            None => ConfigError::Missing {
                path: self.config.file.clone().unwrap_or_default(),
                key,
                why,
            },
        }
    }
}

/// The `metricsProvider.*` settings read so far.
#[derive(Default)]
pub(crate) struct MetricsDraft {
    pub(crate) host: Option<String>,
    pub(crate) http_port: Option<u16>,
    pub(crate) https_port: Option<u16>,
    pub(crate) tls: TlsDraft,
    /// Whether metrics clients must present a certificate (`ssl.need.client.auth`), and whether they are asked for one
    /// (`ssl.want.client.auth`).
    pub(crate) needs_certificate: Option<bool>,
    pub(crate) wants_certificate: Option<bool>,
}

/// Holds `log.dir` while the configuration is being loaded. The setting is needed only to resolve the audit log's path,
/// so it is not part of the final configuration.
#[derive(Default)]
pub(crate) struct ObservingDraft {
    /// `log.dir`
    pub(crate) log_dir: Option<PathBuf>,
}

impl ObservingDraft {
    /// Prepends `log.dir` to the audit log path if the path is relative.
    pub(crate) fn finish(&self, audit: &mut Audit) {
        if let Some(file) = &mut audit.file {
            let dir = self.log_dir.as_deref().unwrap_or(Path::new("."));
            *file = dir.join(&file);
        }
    }
}
