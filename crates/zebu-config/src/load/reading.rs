//! Reads a configuration: builds it from the individual settings, and checks that they are consistent.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::Path;

use zebu_sasl::JaasFile;
use zebu_tls::{ClientAuth, TlsSettings};

use crate::load::folders;
use crate::model::address::resolve;
use crate::model::error::ConfigError;
use crate::model::metrics::{ANY_CLIENT, Metrics};
use crate::model::notice::{Notice, NoticeKind, Place};
use crate::model::sections::Listen;
use crate::model::server::Config;
use crate::sources::settings::{Settings, beside};
use crate::sources::system::{Property, SystemProperties, Unevaluated};
use crate::sources::text::TextFile;
use crate::table::draft::Draft;
use crate::table::{self, PREFIX};

impl Config {
    /// Loads and checks the configuration from `properties` and, if given, the file `path`.
    ///
    /// Notices are one-line messages for the operator, in file order. The file can be up to 1 MiB long. As in Java, a
    /// host name in `clientPortAddress` is resolved only once, during this call.
    ///
    /// # Errors
    /// If a file cannot be read, a value is invalid, values contradict each other, or the file requires a feature that
    /// zebu lacks and cannot safely ignore. See [`ConfigError`].
    pub fn load(path: Option<&Path>, properties: &SystemProperties) -> Result<(Self, Vec<Notice>), ConfigError> {
        let (mut draft, settings) = read(path, properties)?;
        draft.check_protection(&settings)?;
        draft.sort_notices();
        Ok((draft.config, draft.notices))
    }

    /// Loads what a backup needs from a server's configuration: the directories, the members, and TLS and SASL between
    /// them. The backup may run on a machine that has no `myid` and none of the server's addresses.
    ///
    /// # Errors
    /// If a file cannot be read, or a value is invalid.
    pub fn load_for_backup(path: &Path, properties: &SystemProperties) -> Result<Self, ConfigError> {
        let mut reading = Reading::begin(Some(path), properties)?;
        if let Some(error) = reading.apply().into_iter().next() {
            return Err(error);
        }
        let (draft, settings) = (&mut reading.draft, &reading.settings);
        let directories = draft.finish_directories(settings, reading.file.as_ref());
        draft.finish_derived(settings);
        draft.finish_membership(settings)?;
        if !draft.config.is_distributed() {
            directories?;
        }
        // Where the id is known, the names in certificates are checked as strictly as by that server.
        let _ = draft.finish_server_id(settings);
        draft.finish_protection(settings)?;
        reading.locate_jaas_file();
        Ok(reading.draft.config)
    }
}

/// Reads and validates the configuration, but skips the final security checks in `check_protection`, such as whether
/// the required key stores are configured.
pub(crate) fn read(path: Option<&Path>, properties: &SystemProperties) -> Result<(Draft, Settings), ConfigError> {
    let mut reading = Reading::begin(path, properties)?;
    if let Some(error) = reading.apply().into_iter().next() {
        return Err(error);
    }
    reading.finish()?;
    Ok((reading.draft, reading.settings))
}

/// A partly loaded configuration. It remains available after an error, so that `explain` can report the settings read
/// so far. In contrast, [`read`] returns only the error.
pub(crate) struct Reading {
    pub(crate) draft: Draft,
    pub(crate) settings: Settings,
    file: Option<TextFile>,
    /// Errors from the files with JVM options.
    errors: Vec<ConfigError>,
    /// Effective values, by key.
    pub(crate) in_force: BTreeMap<String, String>,
}

impl Reading {
    /// Reads the configuration file and the system properties, and determines the effective value of each key.
    pub(crate) fn begin(path: Option<&Path>, properties: &SystemProperties) -> Result<Self, ConfigError> {
        let folder = path.map(|path| path.parent().filter(|folder| !folder.as_os_str().is_empty()));
        // Nothing outside of a container reaches its loopback address, not even through a published port.
        let keeps_to_loopback = path.is_none() && !properties.is_of_image();
        let properties = properties.collect(folder.map(|folder| folder.unwrap_or(Path::new("."))));
        let mut notices = properties.notices;
        let file = path.map(|path| TextFile::read(path, &mut notices)).transpose()?;
        let pairs = file.as_ref().map(|file| file.pairs.as_slice());
        let settings = Settings::collect(&properties.list, path.zip(pairs), &mut notices);
        let mut errors = properties.errors;
        errors.extend(refusal(&properties.unevaluated, &settings, path));
        let base = if path.is_some() {
            Config::java_defaults()
        } else {
            Config::default()
        };
        let mut draft = Draft::new(base, notices);
        draft.keeps_to_loopback = keeps_to_loopback;
        draft.config.admin.enabled = true;
        draft.config.spans = properties.spans;
        draft.config.file = path.map(Path::to_owned);
        let named = properties.list.into_iter().map(|it| (it.name, it.value.into()));
        // Java turns each unknown key of `zoo.cfg` into a system property.
        let unknown = pairs
            .into_iter()
            .flatten()
            .filter(|pair| table::by_key(&pair.key).is_none());
        let unknown = unknown.map(|pair| (format!("{PREFIX}{}", pair.key), pair.value.as_str().into()));
        draft.config.sasl.properties = named.chain(unknown).collect();
        Ok(Self {
            draft,
            settings,
            file,
            errors,
            in_force: BTreeMap::new(),
        })
    }

    /// Parses the values of all settings. Returns an error for each invalid value.
    pub(crate) fn apply(&mut self) -> Vec<ConfigError> {
        let mut errors = std::mem::take(&mut self.errors);
        for (key, setting) in self.settings.in_order() {
            let Some(set) = setting.row.meaning.set() else { continue };
            match set.apply(&mut self.draft, setting) {
                Ok(Some(value)) => drop(self.in_force.insert(key.to_owned(), value)),
                Ok(None) => {}
                Err(error) => errors.push(error),
            }
        }
        errors
    }

    /// Checks that the settings are consistent with each other, and reads the member list.
    pub(crate) fn finish(&mut self) -> Result<(), ConfigError> {
        self.draft.finish(&self.settings, self.file.as_ref())?;
        self.draft.sort_notices();
        self.locate_jaas_file();
        Ok(())
    }

    fn locate_jaas_file(&mut self) {
        let sasl = &mut self.draft.config.sasl;
        if let Some(setting) = self.settings.get("java.security.auth.login.config")
            && sasl.jaas_file.is_some()
        {
            sasl.jaas_file = Some(JaasFile::locate(&setting.value, &|name| sasl.property(name)));
        }
        if sasl.jaas_file.is_none() {
            sasl.properties.clear();
        }
    }
}

/// Returns the error for the first protection that needs a shell, unless `zoo.cfg` (at `file`) or `-D` sets it as well.
fn refusal(unevaluated: &[Unevaluated], settings: &Settings, file: Option<&Path>) -> Option<ConfigError> {
    let is_overridden = |key: &str| match settings.place(key) {
        Place::File { path, .. } => Some(path.as_path()) == file,
        Place::Argument => true,
        Place::Variable(_) | Place::Default => false,
    };
    unevaluated.iter().find_map(|part| part.refusal(is_overridden))
}

impl Draft {
    fn finish(&mut self, settings: &Settings, file: Option<&TextFile>) -> Result<(), ConfigError> {
        self.finish_directories(settings, file)?;
        self.finish_timeouts(settings)?;
        for key in ["clientPortAddress", "secureClientPortAddress"] {
            if let Some(setting) = settings.get(key).filter(|setting| setting.value.is_empty()) {
                self.correct(
                    setting,
                    &Ipv4Addr::LOCALHOST,
                    "an empty address means this machine only",
                );
            }
        }
        self.config.client = listen(
            ["clientPort", "clientPortAddress"],
            self.client_port,
            self.client_host.as_deref(),
            settings,
        )?;
        self.config.secure_client = listen(
            ["secureClientPort", "secureClientPortAddress"],
            self.secure_port,
            self.secure_host.as_deref(),
            settings,
        )?;
        self.finish_derived(settings);
        self.observing.finish(&mut self.config.audit);
        self.finish_metrics(settings)?;
        self.finish_membership(settings)?;
        self.finish_server_id(settings)?;
        self.finish_role(settings);
        self.finish_protection(settings)?;
        if self.keeps_to_loopback {
            self.keep_to_loopback(settings);
        }
        self.finish_wildcards();
        self.check_ensemble(settings)
    }

    /// Without a configuration file, a port is open to other machines only if a setting names its address.
    fn keep_to_loopback(&mut self, settings: &Settings) {
        let config = &mut self.config;
        let own = config
            .server_id
            .and_then(|sid| config.ensemble.membership.members.get(&sid));
        let is_listed = own.is_some_and(|own| own.client.is_some());
        for (listen, key) in [
            (config.client.as_mut().filter(|_| !is_listed), "clientPortAddress"),
            (config.secure_client.as_mut(), "secureClientPortAddress"),
            (config.metrics.http.as_mut(), "metricsProvider.httpHost"),
            (config.metrics.https.as_mut(), "metricsProvider.httpHost"),
        ] {
            if let Some(listen) = listen.filter(|_| settings.get(key).is_none()) {
                listen.host.get_or_insert(Ipv4Addr::LOCALHOST.into());
            }
        }
    }

    /// Makes `0.0.0.0` mean all IPv4 and IPv6 addresses, as in a JVM without `java.net.preferIPv4Stack`.
    fn finish_wildcards(&mut self) {
        let config = &mut self.config;
        if config
            .sasl
            .property("java.net.preferIPv4Stack")
            .is_some_and(|value| value.eq_ignore_ascii_case("true"))
        {
            return;
        }
        // Two listeners can share a port number only while one of them is limited to IPv4.
        if config
            .client
            .zip(config.secure_client)
            .is_some_and(|(plain, secure)| plain.port == secure.port && plain.port != 0)
        {
            return;
        }
        for listen in config.client.iter_mut().chain(&mut config.secure_client) {
            listen.host.take_if(|host| *host == Ipv4Addr::UNSPECIFIED);
        }
    }

    /// Sets the data directory and the log directory. The log directory defaults to the data directory.
    ///
    /// Source: `QuorumPeerConfig.parseProperties`, `VerifyingFileFactory`.
    fn finish_directories(&mut self, settings: &Settings, file: Option<&TextFile>) -> Result<(), ConfigError> {
        let mut find = |key| {
            let setting = settings.get(key);
            setting.map(|setting| folders::find(setting, file, &mut self.notices))
        };
        let (data_dir, data_log_dir) = (find("dataDir").transpose()?, find("dataLogDir").transpose()?);
        match data_dir {
            Some(data_dir) => self.config.data_dir = data_dir,
            None if self.config.file.is_some() => {
                return Err(self.missing("dataDir", "it names the directory of the server's data"));
            }
            None => {}
        }
        self.config.data_log_dir = data_log_dir.unwrap_or_else(|| self.config.data_dir.clone());
        folders::unite(&mut self.config);
        Ok(())
    }

    /// Sets the minimum and maximum session timeouts, which default to 2 and 20 ticks.
    fn finish_timeouts(&mut self, settings: &Settings) -> Result<(), ConfigError> {
        let tick_time_ms = self.config.tick_time_ms;
        let min_ms = self.min_session_timeout_ms.unwrap_or(tick_time_ms * 2);
        let max_ms = self.max_session_timeout_ms.unwrap_or(tick_time_ms * 20);
        if min_ms > max_ms {
            let of_ticks = |given: Option<u32>| if given.is_some() { "" } else { ", from tickTime" };
            let (key, allowed) = match self.min_session_timeout_ms {
                Some(_) => {
                    let source = of_ticks(self.max_session_timeout_ms);
                    (
                        "minSessionTimeout",
                        format!("up to {max_ms} (maxSessionTimeout{source})"),
                    )
                }
                None => {
                    let source = of_ticks(None);
                    (
                        "maxSessionTimeout",
                        format!("{min_ms} (minSessionTimeout{source}) or more"),
                    )
                }
            };
            return Err(beside(settings, key, allowed));
        }
        self.config.sessions.min_timeout_ms = min_ms;
        self.config.sessions.max_timeout_ms = max_ms;
        Ok(())
    }

    /// Computes values that depend on several settings, and corrects values in the same way as Java ZooKeeper.
    fn finish_derived(&mut self, settings: &Settings) {
        let limits = &mut self.config.limits;
        // `jute.maxbuffer.extrasize` defaults to the value of `jute.maxbuffer` and is never below 1024. Older Java
        // ZooKeeper releases always used 1024. Source: `BinaryInputArchive`.
        limits.jute_extra_bytes = self.jute_extra_bytes.unwrap_or(limits.jute_max_buffer_bytes).max(1024);
        let storage = &mut self.config.storage;
        let flush_delay_ms = storage.flush_delay_ms.map_or(0, std::num::NonZeroU64::get);
        storage.max_write_queue_poll_time_ms = self.max_write_queue_poll_time_ms.unwrap_or(flush_delay_ms / 3);
        if self.config.read_only_mode {
            self.config.four_letter_words.allow_isro();
        }
        if self.config.linearizable_reads && std::mem::take(&mut self.config.read_only_mode) {
            let key = "readonlymode.enabled";
            let kind = NoticeKind::Corrected {
                key,
                value: true.to_string(),
                used: false.to_string(),
                why: "with linearizableReads, a server without a quorum answers no read",
            };
            self.notices.push(Notice::new(&settings.place(key), kind));
        }
        if self.config.keeper_enabled {
            // Keeper's words exist only then.
            self.strange_words
                .retain(|word| !["apiv", "ftfl", "lgif"].contains(&word.as_str()));
        }
        for word in std::mem::take(&mut self.strange_words) {
            let place = settings.place("4lw.commands.whitelist");
            self.notices.push(Notice::new(&place, NoticeKind::NoSuchWord { word }));
        }
        // Source: BlueThrottle.
        let local = self.config.connection_throttle.local_session_weight;
        for (key, renew) in [
            ("connection_throttle_global_session_weight", false),
            ("connection_throttle_renew_session_weight", true),
        ] {
            let throttle = &mut self.config.connection_throttle;
            let weight = if renew {
                &mut throttle.renew_session_weight
            } else {
                &mut throttle.global_session_weight
            };
            if *weight < local {
                let given = std::mem::replace(weight, local);
                self.notices.push(Notice {
                    place: settings.place(key),
                    kind: NoticeKind::Corrected {
                        key,
                        value: given.to_string(),
                        used: local.to_string(),
                        why: "a local session must not cost more",
                    },
                });
            }
        }
    }

    /// Sets the Prometheus ports.
    ///
    /// Source: `PrometheusMetricsProvider.configure`. Java ZooKeeper 3.9 has no HTTPS port. If two different ports are
    /// set, Java ZooKeeper 3.10 opens only the HTTPS port, but zebu opens both.
    pub(crate) fn finish_metrics(&mut self, settings: &Settings) -> Result<(), ConfigError> {
        let draft = std::mem::take(&mut self.metrics);
        let http_port = match (draft.http_port, draft.https_port) {
            (None, None) => Some(Metrics::HTTP_PORT),
            (port, _) => port,
        };
        let host_key = "metricsProvider.httpHost";
        let is_enabled = self.config.metrics.is_enabled;
        let listen = |port_key, port: Option<u16>| match port {
            None => Ok(None),
            Some(_) => match listen([port_key, host_key], port, draft.host.as_deref(), settings) {
                Err(_) if !is_enabled => Ok(None),
                result => result,
            },
        };
        let metrics = &mut self.config.metrics;
        metrics.http = listen("metricsProvider.httpPort", http_port)?;
        metrics.https = listen("metricsProvider.httpsPort", draft.https_port)?;
        metrics.tls = draft.tls.finish(&metrics.tls, ANY_CLIENT);
        metrics.tls.client_auth = match (draft.needs_certificate, draft.wants_certificate) {
            (None | Some(true), _) => ClientAuth::Need,
            (Some(false), None | Some(true)) => ClientAuth::Want,
            (Some(false), Some(false)) => ClientAuth::None,
        };
        Ok(())
    }
}

/// Converts Java client system properties (`zookeeper.ssl.X`) to TLS settings for connecting to a server. Each property
/// is given as (name, value, origin). Properties with other names are ignored.
///
/// # Errors
/// If a value is invalid.
///
/// Source: `ClientX509Util.createNettySslContextForClient`.
pub fn tls_of_client<'a>(
    properties: impl IntoIterator<Item = (&'a str, &'a str, &'a Place)>,
) -> Result<TlsSettings, ConfigError> {
    let is_used = |name: &str| name.starts_with("zookeeper.ssl.") && !name.starts_with("zookeeper.ssl.quorum.");
    let properties = properties.into_iter().filter(|(name, ..)| is_used(name));
    let properties: Vec<_> = properties
        .map(|(name, value, place)| Property {
            place: place.clone(),
            name: name.to_owned(),
            value: value.to_owned(),
        })
        .collect();
    let mut draft = Draft::new(Config::default(), Vec::new());
    let settings = Settings::collect(&properties, None, &mut draft.notices);
    for (_, setting) in settings.in_order() {
        if let Some(set) = setting.row.meaning.set() {
            set.apply(&mut draft, setting)?;
        }
    }
    let host_names = draft.client_tls.names_of_clients();
    let mut tls = draft.client_tls.finish(&TlsSettings::default(), host_names);
    // A client has one role, so the caller needs to know only one key store.
    tls.key_store = tls.client_key_store.take().or(tls.key_store);
    Ok(tls)
}

/// Builds the listen address from the port and host settings.
///
/// Source: `QuorumPeerConfig.parseProperties`.
pub(crate) fn listen(
    [port_key, host_key]: [&'static str; 2],
    port: Option<u16>,
    host: Option<&str>,
    settings: &Settings,
) -> Result<Option<Listen>, ConfigError> {
    match (port, host) {
        (None, None) => Ok(None),
        (None, Some(_)) => Err(beside(
            settings,
            host_key,
            format!("an address together with {port_key}"),
        )),
        (Some(port), None) => Ok(Some(Listen { host: None, port })),
        (Some(port), Some(host)) => {
            let address = resolve(host).map_err(|source| ConfigError::Address {
                place: settings.place(host_key),
                key: host_key.to_owned(),
                host: host.to_owned(),
                source,
            })?;
            Ok(Some(Listen {
                host: Some(address),
                port,
            }))
        }
    }
}
