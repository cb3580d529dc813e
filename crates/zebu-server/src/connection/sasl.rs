//! Reads the JAAS file, which contains the users who can authenticate with SASL.

use zebu_config::{Config, Sasl, jaas};
use zebu_sasl::{NameRules, ServerLogin, Service};

use crate::base::start_error::StartError;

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
    let file = jaas::read(&config.sasl, path).map_err(failed)?;
    let Some(section) = file.section(name) else {
        // A JAAS file that is meant only for connections between servers needs no section for clients.
        if config.ensemble.sasl.enabled {
            return Ok(None);
        }
        tracing::warn!(target: LOG_TARGET, file = %path.display(), section = %name, "clients cannot use SASL: the JAAS file has no such section (sasl.serverconfig)");
        return Ok(None);
    };
    let settings = jaas::kerberos_settings(kerberos);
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

fn failed(error: impl std::fmt::Display) -> StartError {
    StartError::Sasl(error.to_string())
}
