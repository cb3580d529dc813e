//! Reads the JAAS file, which contains the users who can authenticate with SASL.

use std::path::Path;

use zebu_sasl::{JaasError, JaasFile, KerberosSettings, NameRules, ServerLogin, Service};

use crate::config::{Config, Kerberos, Sasl};
use crate::start_error::StartError;

const LOG_TARGET: &str = "zebu_server::sasl";

/// Returns the users who may authenticate as clients, or `None` if there is no JAAS file or it has no section for
/// clients.
///
/// Source: `ServerCnxnFactory.configureSaslLogin`.
pub(crate) fn login_of_clients(config: &Config) -> Result<Option<ServerLogin>, StartError> {
    let Sasl {
        jaas_file: Some(path),
        section: name,
        super_password,
        kerberos,
        ..
    } = &config.sasl
    else {
        return Ok(None);
    };
    let file = read(&config.sasl, path).map_err(failed)?;
    let Some(section) = file.section(name) else {
        // A JAAS file that is meant only for connections between servers needs no section for clients.
        if config.ensemble.sasl.enabled {
            return Ok(None);
        }
        tracing::warn!(target: LOG_TARGET, file = %path.display(), section = %name, "clients cannot use SASL: the JAAS file has no such section (sasl.serverconfig)");
        return Ok(None);
    };
    let settings = kerberos_settings(kerberos);
    let login = ServerLogin::from_section(Service::Clients, section, super_password.clone(), &settings);
    let login = login.map_err(failed)?;
    let login = if config.sasl.digest_md5 {
        login
    } else {
        login.without_digest_md5()
    };
    let default_realm = match zebu_sasl::default_realm(&settings) {
        Err(error) if kerberos.requires_config_file => return Err(failed(error)),
        // If no Kerberos configuration file is required, continue without a default realm on error. Password
        // authentication does not need one.
        realm => realm.ok().flatten(),
    };
    let names = NameRules::parse(&kerberos.auth_to_local, &default_realm.unwrap_or_default())
        .map_err(|error| StartError::Config(format!("security.auth_to_local: {error}")))?
        .removing(kerberos.removes_host, kerberos.removes_realm);
    Ok(Some(login.with_names(names)))
}

/// Returns the settings that a Kerberos login uses to find realms and KDCs.
pub(crate) fn kerberos_settings(kerberos: &Kerberos) -> KerberosSettings {
    KerberosSettings {
        file: kerberos.config_file.clone(),
        default_realm: kerberos.default_realm.clone(),
        kdcs: kerberos.kdcs.clone(),
    }
}

/// Reads the JAAS file. Replaces each `${name}` in its options with the value of the system property `name`.
pub(crate) fn read(sasl: &Sasl, path: &Path) -> Result<JaasFile, JaasError> {
    JaasFile::read(path, &|name| sasl.property(name))
}

fn failed(error: impl std::fmt::Display) -> StartError {
    StartError::Sasl(error.to_string())
}
