//! The options for TLS and logins, shared by all commands that connect to a server.

pub(crate) mod file;
mod java;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use thiserror::Error;
use zebu_client::ensemble::Ask;
use zebu_client::{Login, Protection, ServerPrincipals};
use zebu_proto::{Secret, text};
use zebu_sasl::{ClientLogin, JaasFile, KerberosSettings, LoginError, Service};
use zebu_server::config::{ConfigError, Kerberos, SystemProperties};
use zebu_tls::{Mismatch, Password, Problem, StoreFile, TlsContext, TlsError, TlsSettings, Use};

use self::file::OptionsFile;
pub(crate) use self::java::JavaProperties;

/// Default section of the JAAS file.
const SECTION: &str = "Client";

/// Options for TLS and logins. Passwords are never options, because other users of the machine can read command lines.
#[derive(Args, Debug, Default)]
#[command(next_help_heading = crate::common::help::PROTECTION)]
pub(crate) struct ProtectionOptions {
    /// Read --server and the options for TLS and logins from this file. Write one option per line, as in
    /// trust-store=ca.pem.
    #[arg(long, value_name = "FILE", env = file::VARIABLE, hide_env_values = true, value_parser = file::Reader)]
    options_file: Option<OptionsFile>,
    /// Log in with the USER:PASSWORD in this file. This is the kind of login that ACLs call `digest`. You can also put
    /// USER:PASSWORD into the variable ZEBU_AUTH.
    #[arg(long, value_name = "FILE")]
    auth_file: Option<PathBuf>,
    /// Connect with TLS and trust the certificate authorities in this file (PEM, PKCS12 or JKS).
    #[arg(long, value_name = "FILE")]
    trust_store: Option<PathBuf>,
    /// Read the trust store password from this file. Alternatively, set ZEBU_TRUST_STORE_PASSWORD.
    #[arg(long, value_name = "FILE")]
    trust_store_password_file: Option<PathBuf>,
    /// File containing this client's key and certificate (PEM, PKCS12 or JKS).
    #[arg(long, value_name = "FILE")]
    key_store: Option<PathBuf>,
    /// Read the key store password from this file. Alternatively, set ZEBU_KEY_STORE_PASSWORD.
    #[arg(long, value_name = "FILE")]
    key_store_password_file: Option<PathBuf>,
    /// Accept a server whose certificate is for another host name.
    #[arg(long)]
    no_host_name_check: bool,
    /// Connect with TLS, and take the trusted certificates from the Java client settings (see --client-configuration
    /// and --java-flags). If you give --trust-store, TLS is on without this option.
    #[arg(long)]
    tls: bool,
    /// Log in as this user with a password, through the authentication protocol SASL (mechanism DIGEST-MD5).
    #[arg(long, value_name = "NAME", conflicts_with = "jaas")]
    user: Option<String>,
    /// Read the user's password from this file. Alternatively, set ZEBU_PASSWORD.
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// Read SASL credentials (password or Kerberos) from this JAAS file, which is Java's format for login settings.
    /// This option is equivalent to java.security.auth.login.config in the Java client.
    #[arg(long, value_name = "FILE")]
    jaas: Option<PathBuf>,
    /// Section of the JAAS file that holds the credentials [default: Client].
    #[arg(long, value_name = "NAME")]
    jaas_section: Option<String>,
    /// The name (principal) under which Kerberos knows the servers [default: zookeeper/HOST].
    #[arg(long, value_name = "NAME")]
    server_principal: Option<String>,
    /// Read Java client settings from this file, like `zkCli.sh -client-configuration`.
    #[arg(long, value_name = "FILE")]
    pub(crate) client_configuration: Option<PathBuf>,
    /// Read Java client settings from the variables `CLIENT_JVMFLAGS` and `JVMFLAGS`, as zkCli.sh does.
    #[arg(long)]
    pub(crate) java_flags: bool,
}

/// The reason why TLS or SASL cannot be used with the given options.
#[derive(Debug, Error)]
pub(crate) enum ProtectionError {
    /// A setting of a Java client is invalid.
    #[error(transparent)]
    Java(#[from] ConfigError),
    /// A key store or trust store cannot be used.
    #[error("cannot use TLS: {0}")]
    Tls(#[from] TlsError),
    /// TLS was requested, but no trusted certificate authority is configured.
    #[error(
        "TLS needs the certificates of trusted authorities: --trust-store FILE, or zookeeper.ssl.trustStore.location"
    )]
    NoTrustStore,
    /// An option has no effect without TLS.
    #[error("{0} needs TLS: add --trust-store FILE")]
    WithoutTls(&'static str),
    /// Certificate revocation checking is enabled, but no revocation list (CRL) file is configured. Unlike the server,
    /// the client needs a local file, because it may not run long enough to download a CRL.
    #[error("revoked certificates are only recognized with zookeeper.ssl.crl.location, the file with revocation lists")]
    Revocation,
    /// The credentials cannot be read, or the Kerberos login failed.
    #[error("cannot authenticate: {0}")]
    Login(#[from] LoginError),
    /// The password of a user is missing.
    #[error("the password of {} is missing: --password-file FILE, or the variable ZEBU_PASSWORD", before_password(.0))]
    NoPassword(String),
    /// A password is given for nobody.
    #[error("--password-file needs --user")]
    NoUser,
    /// A section is given without its file.
    #[error("--jaas-section needs --jaas")]
    NoJaasFile,
    /// The file or the variable with `USER:PASSWORD` cannot be used, for this reason.
    #[error("{0}")]
    Digest(String),
    /// A user's password file cannot be read.
    #[error("cannot read the password: {}: {source}", path.display())]
    Password { path: PathBuf, source: std::io::Error },
}

/// Cuts off what follows a colon, because users of curl write `USER:PASSWORD` where a user or a file is due.
fn before_password(text: &str) -> String {
    text.split_once(':')
        .map_or_else(|| text.to_owned(), |(user, _)| format!("{user}:..."))
}

impl ProtectionError {
    /// Returns whether a Kerberos login failed. This is the only `ProtectionError` that is not reported with the exit
    /// code for invalid arguments.
    pub(crate) const fn is_refused_login(&self) -> bool {
        matches!(self, Self::Login(LoginError::Kerberos { .. }))
    }

    /// Returns advice for the user.
    pub(crate) fn hint(&self) -> Option<&'static str> {
        let Self::Tls(TlsError::Store(error)) = self else {
            return None;
        };
        matches!(error.problem, Problem::PasswordMissing | Problem::WrongPassword)
            .then_some("--trust-store-password-file and --key-store-password-file name the files with the passwords")
    }
}

impl ProtectionOptions {
    /// Returns the options of `ZEBU_OPTIONS_FILE`, for a command that takes none itself.
    pub(crate) fn of_variable() -> Result<Self, String> {
        let name = std::env::var(file::VARIABLE).unwrap_or_default();
        let read = OptionsFile::read(&name, clap::parser::ValueSource::EnvVariable);
        Ok(Self {
            options_file: Some(read.map_err(|error| format!("{}: {error}", file::VARIABLE))?),
            ..Self::default()
        })
    }

    /// Returns these options, and where they are silent, those of the options file.
    fn completed(&self) -> Self {
        let file = self.options_file.clone().unwrap_or_default();
        let path = |own: &Option<PathBuf>, name| own.clone().or_else(|| file.file(name));
        let text = |own: &Option<String>, name| own.clone().or_else(|| file.text(name));
        // A login on the command line replaces that of the file, whose password belongs to another user.
        let takes_login = self.user.is_none() && self.jaas.is_none();
        let takes_password = takes_login || (self.user.is_some() && self.user == file.text("user"));
        Self {
            options_file: None,
            auth_file: path(&self.auth_file, "auth-file"),
            trust_store: path(&self.trust_store, "trust-store"),
            trust_store_password_file: path(&self.trust_store_password_file, "trust-store-password-file"),
            key_store: path(&self.key_store, "key-store"),
            key_store_password_file: path(&self.key_store_password_file, "key-store-password-file"),
            no_host_name_check: self.no_host_name_check || file.is_on("no-host-name-check"),
            tls: self.tls || file.is_on("tls"),
            user: self.user.clone().or(file.text("user").filter(|_| takes_login)),
            password_file: (self.password_file.clone()).or(file.file("password-file").filter(|_| takes_password)),
            jaas: self.jaas.clone().or(file.file("jaas").filter(|_| takes_login)),
            jaas_section: text(&self.jaas_section, "jaas-section"),
            server_principal: text(&self.server_principal, "server-principal"),
            client_configuration: path(&self.client_configuration, "client-configuration"),
            java_flags: self.java_flags || file.is_on("java-flags"),
        }
    }

    /// Returns the connect string in the options file, and the name of that file.
    pub(crate) fn servers_in_file(&self) -> Option<(String, String)> {
        let file = self.options_file.as_ref()?;
        Some((file.text("server")?, file.path.display().to_string()))
    }

    /// Returns `USER:PASSWORD` for ACLs of the scheme `digest`, if given.
    pub(crate) fn digest(&self) -> Result<Option<Secret>, ProtectionError> {
        let (origin, bytes) = match (self.completed().auth_file, std::env::var_os("ZEBU_AUTH")) {
            (Some(file), _) => (file.display().to_string(), std::fs::read(file)),
            (None, Some(value)) if !value.is_empty() => ("ZEBU_AUTH".to_owned(), Ok(value.into_encoded_bytes())),
            (None, _) => return Ok(None),
        };
        let has_no_file = self
            .options_file
            .as_ref()
            .is_some_and(|file| file.path.as_os_str().is_empty());
        let may_use_tls =
            self.tls || self.trust_store.is_some() || self.java_flags || self.client_configuration.is_some();
        if has_no_file && !may_use_tls && std::env::var_os(file::VARIABLE).is_some_and(|name| name.is_empty()) {
            return Err(ProtectionError::Digest(format!(
                "{} is empty, so the password would be sent without TLS; name the file, or unset the variable",
                file::VARIABLE
            )));
        }
        let bytes = bytes
            .map_err(|error| ProtectionError::Digest(format!("cannot read {}: {error}", before_password(&origin))))?;
        let text = text::value(&bytes).map_err(|error| ProtectionError::Digest(format!("{origin}: {error}")))?;
        match text.trim_matches('\n') {
            line if line.contains(':') && !line.contains('\n') => Ok(Some(line.into())),
            _ => Err(ProtectionError::Digest(format!(
                "{origin} must contain one line: USER:PASSWORD"
            ))),
        }
    }

    /// Prepares for queries that may need a session. Loads the keys, certificates and passwords, and logs in to
    /// Kerberos if configured. `timeout_ms` is the timeout for each response.
    pub(crate) fn ask(&self, timeout_ms: u32) -> Result<Ask, ProtectionError> {
        let protection = self.protection(&self.java_properties()?)?;
        let within = Duration::from_millis(timeout_ms.into());
        Ok(Ask { protection, within })
    }

    /// Prepares to send four-letter words and HTTP requests. They need no login, so they work even if Kerberos is down.
    pub(crate) fn ask_without_login(&self, timeout_ms: u32) -> Result<Ask, ProtectionError> {
        let protection = self.without_login()?;
        let within = Duration::from_millis(timeout_ms.into());
        Ok(Ask { protection, within })
    }

    /// Reads the Java client settings. With `--java-flags`, reads them from environment variables. With
    /// `--client-configuration`, reads them from the given file. The two options can be combined.
    ///
    /// # Errors
    /// If the file cannot be read or is invalid.
    pub(crate) fn java_properties(&self) -> Result<JavaProperties, ProtectionError> {
        let (options, mut java) = (self.completed(), JavaProperties::default());
        if options.java_flags {
            java.add_environment();
        }
        if let Some(path) = &options.client_configuration {
            java.add_file(path)?;
        }
        Ok(java)
    }

    /// Loads all keys, certificates and passwords. For Kerberos, also logs in to the KDC. Command-line options override
    /// the Java client settings in `java`.
    ///
    /// # Errors
    /// If a file is missing or invalid, a password is wrong, or the login fails.
    pub(crate) fn protection(&self, java: &JavaProperties) -> Result<Protection, ProtectionError> {
        let options = self.completed();
        Ok(Protection {
            tls: options.tls_context(java)?.map(Arc::new),
            login: options.login(java)?,
        })
    }

    /// Reads the TLS keys, certificates and their passwords, but skips the SASL login. This is enough for sending
    /// four-letter words, which need no authentication.
    ///
    /// # Errors
    /// If a file is missing or invalid, or a password is wrong.
    pub(crate) fn without_login(&self) -> Result<Protection, ProtectionError> {
        let java = self.java_properties()?;
        Ok(Protection {
            tls: self.completed().tls_context(&java)?.map(Arc::new),
            login: None,
        })
    }

    /// Returns whether the options specify a user to authenticate as, either directly or through a JAAS file.
    pub(crate) fn names_a_user(&self) -> bool {
        let options = self.completed();
        options.user.is_some() || options.jaas.is_some()
    }

    fn tls_context(&self, java: &JavaProperties) -> Result<Option<TlsContext>, ProtectionError> {
        if !(self.tls || self.trust_store.is_some() || java.switch("zookeeper.client.secure")? == Some(true)) {
            return match (&self.key_store, self.no_host_name_check) {
                (Some(_), _) => Err(ProtectionError::WithoutTls("--key-store")),
                (_, true) => Err(ProtectionError::WithoutTls("--no-host-name-check")),
                _ => Ok(None),
            };
        }
        let mut settings = java.tls()?;
        settings.trust_store = store(
            settings.trust_store,
            self.trust_store.as_deref(),
            self.trust_store_password_file.as_deref(),
            "ZEBU_TRUST_STORE_PASSWORD",
        );
        settings.key_store = store(
            settings.key_store,
            self.key_store.as_deref(),
            self.key_store_password_file.as_deref(),
            "ZEBU_KEY_STORE_PASSWORD",
        );
        if self.no_host_name_check {
            settings.host_names.of_servers = Mismatch::Ignored;
        }
        match settings {
            TlsSettings { trust_store: None, .. } => Err(ProtectionError::NoTrustStore),
            TlsSettings {
                crl: true,
                crl_file: None,
                ..
            } => Err(ProtectionError::Revocation),
            settings => {
                let context = TlsContext::new(settings, Use::Connect)?;
                for unfit in context.unfit_keys() {
                    crate::common::json::note(format!("warning: {unfit}"));
                }
                Ok(Some(context))
            }
        }
    }

    fn login(&self, java: &JavaProperties) -> Result<Option<Login>, ProtectionError> {
        let Some(user) = self.user(java)? else {
            return Ok(None);
        };
        let text = |name| java.get(name).map(str::to_owned);
        let principal = self.server_principal.clone();
        Ok(Some(Login {
            user,
            canonical_host: Kerberos::canonical_host,
            servers: ServerPrincipals {
                common: principal.or_else(|| text("zookeeper.server.principal")),
                service: text("zookeeper.sasl.client.username"),
                realm: text("zookeeper.server.realm"),
                keeps_aliases: java
                    .get("zookeeper.sasl.client.canonicalize.hostname")
                    .is_some_and(|value| !value.eq_ignore_ascii_case("true")),
            },
        }))
    }

    fn user(&self, java: &JavaProperties) -> Result<Option<ClientLogin>, ProtectionError> {
        if let Some(user) = &self.user {
            let password = self.password_of(user)?;
            return Ok(Some(ClientLogin::with_password(Service::Clients, user, password)));
        }
        if self.password_file.is_some() {
            return Err(ProtectionError::NoUser);
        }
        let property = |name: &str| {
            java.get(name)
                .map(str::to_owned)
                .or_else(|| SystemProperties::of_every_jvm(name))
        };
        let named = java.get("java.security.auth.login.config");
        let named = named.map(|value| JaasFile::locate(value, &property));
        let Some(path) = self.jaas.as_deref().or(named.as_deref()) else {
            return self
                .jaas_section
                .as_ref()
                .map_or(Ok(None), |_| Err(ProtectionError::NoJaasFile));
        };
        if self.jaas.is_none() && java.switch("zookeeper.sasl.client")? == Some(false) {
            return Ok(None);
        }
        let file = JaasFile::read(path, &property).map_err(LoginError::from)?;
        let section = self.jaas_section.as_deref();
        let section = section
            .or_else(|| java.get("zookeeper.sasl.clientconfig"))
            .unwrap_or(SECTION);
        // If the JAAS file has no client section, skip the login unless an option asks for it. A file that was found
        // through a Java property may have been written for a server.
        if self.jaas.is_none() && self.jaas_section.is_none() && file.section(section).is_none() {
            return Ok(None);
        }
        let kdcs = java.get("java.security.krb5.kdc").unwrap_or_default();
        let kerberos = KerberosSettings {
            file: java.get("java.security.krb5.conf").map(Into::into),
            default_realm: java.get("java.security.krb5.realm").map(Into::into),
            kdcs: kdcs.split(':').filter(|kdc| !kdc.is_empty()).map(Into::into).collect(),
        };
        let user = ClientLogin::from_section(Service::Clients, file.needed_section(section)?, &kerberos)?;
        Ok(Some(user))
    }

    fn password_of(&self, user: &str) -> Result<Secret, ProtectionError> {
        match &self.password_file {
            Some(path) => {
                let read = std::fs::read(path).and_then(|bytes| text::value(&bytes).map_err(std::io::Error::other));
                let password = read.map_err(|source| ProtectionError::Password {
                    path: path.clone(),
                    source,
                })?;
                Ok(password.as_str().into())
            }
            None => variable("ZEBU_PASSWORD").ok_or_else(|| ProtectionError::NoPassword(user.to_owned())),
        }
    }
}

/// Returns the settings of a key store or trust store. The command-line options `path` and `password_file` override the
/// Java client settings in `from_java`. If neither source provides a password, it is read from `password_variable`.
fn store(
    from_java: Option<StoreFile>,
    path: Option<&Path>,
    password_file: Option<&Path>,
    password_variable: &str,
) -> Option<StoreFile> {
    let from_options = path.map(|path| StoreFile {
        path: path.to_owned(),
        format: None,
        password: Password::None,
    });
    let mut store = from_options.or(from_java)?;
    if let Some(file) = password_file {
        store.password = Password::File(file.to_owned());
    } else if store.password == Password::None {
        store.password = variable(password_variable).map_or(Password::None, Password::Given);
    }
    Some(store)
}

fn variable(name: &str) -> Option<Secret> {
    std::env::var(name).ok().map(Secret::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn password_file_is_read_as_editors_save_it() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let options = ProtectionOptions {
            password_file: Some(file.path().to_owned()),
            ..ProtectionOptions::default()
        };
        for bytes in ["\u{feff}aü\r\n".as_bytes(), b"\xff\xfea\0\xfc\0\r\0\n\0"] {
            std::fs::write(&file, bytes).unwrap();
            assert_eq!(options.password_of("bob").unwrap().reveal(), "aü");
        }
        std::fs::write(&file, b"a\xfc\r").unwrap();
        assert!(
            options
                .password_of("bob")
                .unwrap_err()
                .to_string()
                .contains("not UTF-8")
        );
    }
}
