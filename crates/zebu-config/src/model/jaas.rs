//! Applies the settings to the JAAS file and to Kerberos, for the logins of clients and of servers alike.

use std::path::Path;

use zebu_sasl::{JaasError, JaasFile, KerberosSettings};

use crate::model::security::{Kerberos, Sasl};

/// Returns the settings that a Kerberos login uses to find realms and KDCs.
pub fn kerberos_settings(kerberos: &Kerberos) -> KerberosSettings {
    KerberosSettings {
        file: kerberos.config_file.clone(),
        default_realm: kerberos.default_realm.clone(),
        kdcs: kerberos.kdcs.clone(),
    }
}

/// Reads the JAAS file. Replaces each `${name}` in its options with the value of the system property `name`.
///
/// # Errors
/// If the file cannot be read, or is not a JAAS file.
pub fn read(sasl: &Sasl, path: &Path) -> Result<JaasFile, JaasError> {
    JaasFile::read(path, &|name| sasl.property(name))
}
