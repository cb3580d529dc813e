//! Checks the security settings: TLS and SASL for client and server-to-server connections, and mandatory
//! authentication.
//!
//! A server that ignored a security setting would be less secure than its operator believes. zebu therefore refuses to
//! start if an enabled feature lacks a file that it needs. Settings that only configure a feature, such as a key's
//! path, produce a notice if the feature is disabled.

use zebu_tls::ClientAuth;

use crate::model::error::ConfigError;
use crate::model::notice::{Notice, NoticeKind, Place};
use crate::model::sections::Listen;
use crate::sources::settings::{Settings, beside};
use crate::table::Meaning;
use crate::table::draft::Draft;
use crate::table::needs::{self, uses_client_tls};

impl Draft {
    /// Fills in missing TLS and SASL settings, and checks that all of them are consistent.
    pub(crate) fn finish_protection(&mut self, settings: &Settings) -> Result<(), ConfigError> {
        let client_tls = std::mem::take(&mut self.client_tls);
        let names = client_tls.names_of_clients();
        let tls = &mut self.config.client_tls.settings;
        *tls = client_tls.finish(tls, names);
        let quorum_tls = std::mem::take(&mut self.quorum_tls);
        let names = quorum_tls.names_of_members(self.fips_mode);
        let tls = &mut self.config.ensemble.tls.settings;
        *tls = quorum_tls.finish(tls, names);
        // Disable DIGEST-MD5 only if `fips-mode=true` is set explicitly. Java ZooKeeper enables FIPS mode by default,
        // but up to 3.9.5 it accepts DIGEST-MD5 anyway, so existing clients may depend on that mechanism.
        self.config.sasl.digest_md5 = self.fips_mode != Some(true);
        if self.has_ensemble_scheme {
            self.config.auth.ensemble_names = Some(std::mem::take(&mut self.ensemble_names));
        }
        if self.config.auth.checks_passwords && !self.config.auth.digest_enabled {
            let allowed = "false, or true with DigestAuthenticationProvider.enabled=true";
            return Err(beside(settings, "digest.checkPasswords", allowed.to_owned()));
        }
        self.finish_enforced_schemes(settings)?;
        self.check_quorum_sasl(settings)
    }

    /// Determines which authentication schemes clients must use, and checks that these schemes are available. Source:
    /// `AuthenticationHelper`.
    fn finish_enforced_schemes(&mut self, settings: &Settings) -> Result<(), ConfigError> {
        let mut schemes = std::mem::take(&mut self.enforced_schemes);
        let mut key = "enforce.auth.schemes";
        if self.requires_client_sasl {
            schemes = vec!["sasl".to_owned()];
            key = "sessionRequireClientSASLAuth";
        } else if !self.enforce_auth {
            return Ok(());
        }
        if schemes.is_empty() {
            return Err(beside(
                settings,
                "enforce.auth.enabled",
                "false, or true with a list of schemes in enforce.auth.schemes".to_owned(),
            ));
        }
        for scheme in &schemes {
            let missing = match scheme.as_str() {
                "digest" if !self.config.auth.digest_enabled => "DigestAuthenticationProvider.enabled=true",
                "sasl" if !self.config.sasl.acl_scheme => {
                    "a line authProvider.sasl=org.apache.zookeeper.server.auth.SASLAuthenticationProvider"
                }
                "x509" if !self.config.auth.x509_scheme && !uses_client_tls(&self.config) => "a secureClientPort",
                "digest" | "sasl" | "x509" | "ip" => continue,
                _ => return Err(beside(settings, key, "digest, ip, sasl, x509".to_owned())),
            };
            let allowed = if self.requires_client_sasl {
                format!("false, or true with {missing}")
            } else {
                format!("{scheme} only with {missing}")
            };
            return Err(beside(settings, key, allowed));
        }
        self.config.auth.enforced_schemes = Some(schemes);
        Ok(())
    }

    /// Checks that the server-to-server SASL settings are consistent. Source: the end of
    /// `QuorumPeerConfig.parseProperties`.
    fn check_quorum_sasl(&self, settings: &Settings) -> Result<(), ConfigError> {
        let sasl = &self.config.ensemble.sasl;
        let needs = |key, needed: &str| Err(beside(settings, key, format!("false, or true with {needed}=true")));
        if sasl.server_requires && !sasl.enabled {
            return needs("quorum.auth.serverRequireSasl", "quorum.auth.enableSasl");
        }
        if sasl.learner_requires && !sasl.enabled {
            return needs("quorum.auth.learnerRequireSasl", "quorum.auth.enableSasl");
        }
        if sasl.server_requires && !sasl.learner_requires {
            return needs("quorum.auth.serverRequireSasl", "quorum.auth.learnerRequireSasl");
        }
        Ok(())
    }

    /// Returns an error if an enabled security feature needs a file that is not configured, or if the two client ports
    /// conflict. Adds notices for settings that have no effect.
    pub(crate) fn check_protection(&mut self, settings: &Settings) -> Result<(), ConfigError> {
        self.check_client_ports(settings)?;
        self.close_port_without_key(settings);
        self.check_files(settings)?;
        self.report_needs(settings);
        self.report_super_digest(settings);
        Ok(())
    }

    /// A malformed digest is only a warning, because Java ZooKeeper starts with it.
    fn report_super_digest(&mut self, settings: &Settings) {
        let auth = &self.config.auth;
        let setting = settings.get("DigestAuthenticationProvider.superDigest");
        if let Some((setting, digest)) = setting.zip(auth.super_digest.as_ref())
            && !digest.is_well_formed(auth.digest_algorithm)
        {
            let key = setting.spelled.clone();
            let why = "no password has this digest; write super:DIGEST, where DIGEST is the Base64-encoded hash of the text \
                       super:PASSWORD, made with SHA1 unless DigestAuthenticationProvider.digestAlg is set";
            self.notices
                .push(Notice::new(&setting.place, NoticeKind::Unmet { key, why }));
        }
    }

    /// Leaves `secureClientPort` closed if there is no key store and clients can use the plain port. Charts and roles
    /// set this port even with TLS turned off, and Java ZooKeeper then serves the plain port.
    fn close_port_without_key(&mut self, settings: &Settings) {
        let config = &mut self.config;
        let needs_tls =
            config.client.is_none() || config.auth.enforced_schemes.as_deref() == Some(&["x509".to_owned()]);
        if needs_tls || config.client_tls.settings.key_store.is_some() {
            return;
        }
        let Some(closed) = config.secure_client.take() else {
            return;
        };
        // ACLs may still have the scheme, as on Java members with the same file.
        config.auth.x509_scheme = true;
        let key = "secureClientPort";
        let kind = NoticeKind::Corrected {
            key,
            value: closed.port.to_string(),
            used: "only clientPort".to_owned(),
            why: "the port for TLS stays closed without a key store; set ssl.keyStore.location to open it",
        };
        let place = self.place_of_protection(settings, key);
        self.notices.push(Notice::new(&place, kind));
    }

    /// Checks that the two client ports are different.
    fn check_client_ports(&self, settings: &Settings) -> Result<(), ConfigError> {
        let (Some(plain), Some(secure)) = (self.config.client, self.config.secure_client) else {
            return Ok(());
        };
        // Returns whether `any` is a wildcard address that covers `other`. `0.0.0.0` covers only IPv4, whereas `::` or
        // an unset address covers both IPv4 and IPv6.
        let includes = |any: Listen, other: Listen| {
            any.host.is_none_or(|host| {
                host.is_unspecified() && (host.is_ipv6() || other.host.is_none_or(|other| other.is_ipv4()))
            })
        };
        let is_same_host = plain.host == secure.host || includes(plain, secure) || includes(secure, plain);
        if plain.port == 0 || plain.port != secure.port || !is_same_host {
            return Ok(());
        }
        let key = "secureClientPort";
        Err(ConfigError::Incomplete {
            place: self.place_of_protection(settings, key),
            key,
            needed: "a port other than clientPort, which accepts both with client.portUnification=true",
        })
    }

    /// Returns where `key` was set, for use in an error message. If `secureClientPort` is not set explicitly, the TLS
    /// port came from this server's `server.N` line, so that line is returned.
    fn place_of_protection(&self, settings: &Settings, key: &str) -> Place {
        match settings.get(key) {
            Some(setting) => setting.place.clone(),
            None if key == "secureClientPort" => {
                let sid = self.config.server_id.unwrap_or_default();
                self.listed_place(settings, &format!("server.{sid}"))
            }
            None => Place::Default,
        }
    }

    /// Checks that the configuration names all key stores and other files that the enabled security features need.
    /// Without these files, Java ZooKeeper starts, but refuses all connections.
    pub(crate) fn check_files(&self, settings: &Settings) -> Result<(), ConfigError> {
        let config = &self.config;
        let clients = &config.client_tls.settings;
        let quorum = &config.ensemble.tls.settings;
        let uses_tls = uses_client_tls(config);
        let uses_quorum_tls = config.is_distributed() && config.ensemble.tls.enabled;
        let port = match config.secure_client {
            Some(_) => "secureClientPort",
            None => "client.portUnification",
        };
        let only_sasl = config.auth.enforced_schemes.as_deref() == Some(&["sasl".to_owned()]);
        let enforces_sasl = match self.requires_client_sasl {
            true => "sessionRequireClientSASLAuth",
            false => "enforce.auth.schemes",
        };
        let has_users = config.sasl.jaas_file.is_some();
        let files = [
            (
                uses_tls && clients.key_store.is_none(),
                port,
                "ssl.keyStore.location, the file with the key of this server",
            ),
            (
                uses_tls && clients.client_auth == ClientAuth::Need && clients.trust_store_for_accepting().is_none(),
                port,
                "ssl.trustStore.location, the file with the authorities of the clients' certificates, or ssl.clientAuth=none",
            ),
            (
                uses_quorum_tls && quorum.key_store.is_none(),
                "sslQuorum",
                "ssl.quorum.keyStore.location, the file with the key of this server",
            ),
            (
                uses_quorum_tls && quorum.trust_store.is_none(),
                "sslQuorum",
                "ssl.quorum.trustStore.location, the file with the authorities of the other servers' certificates",
            ),
            (
                config.is_distributed() && config.ensemble.sasl.enabled && !has_users,
                "quorum.auth.enableSasl",
                "java.security.auth.login.config, the JAAS file with users and passwords",
            ),
            (
                config.auth.checks_passwords && !has_users,
                "digest.checkPasswords",
                "java.security.auth.login.config, the JAAS file with users and passwords",
            ),
            (
                only_sasl && !has_users,
                enforces_sasl,
                "java.security.auth.login.config, the JAAS file with users and passwords",
            ),
        ];
        match files.into_iter().find(|(is_missing, ..)| *is_missing) {
            Some((_, key, needed)) => Err(ConfigError::Incomplete {
                place: self.place_of_protection(settings, key),
                key,
                needed,
            }),
            None => Ok(()),
        }
    }

    /// Adds a notice for each setting that belongs to a feature that is off.
    fn report_needs(&mut self, settings: &Settings) {
        for (key, setting) in settings.in_order() {
            let is_off = setting.value.is_empty() || setting.value.eq_ignore_ascii_case("false");
            let is_used = !is_off && matches!(setting.row.meaning, Meaning::Used(_));
            let Some(need) = needs::unmet(key, &self.config).filter(|_| is_used) else {
                continue;
            };
            let (key, why) = (setting.spelled.clone(), need.why);
            let kind = match need.switch.is_some_and(|switch| settings.get(switch).is_none()) {
                true => NoticeKind::Unmet { key, why },
                false => NoticeKind::WithoutMeaning { key, why },
            };
            self.notices.push(Notice::new(&setting.place, kind));
        }
    }
}
