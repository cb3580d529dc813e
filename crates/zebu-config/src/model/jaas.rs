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

/// Splits users or passwords as Bitnami's image does, and at line breaks.
#[must_use]
pub fn list(text: &str) -> Vec<&str> {
    let items = text.split([',', ';', ' ', '\r', '\n']);
    items.filter(|item| !item.is_empty()).collect()
}

/// Returns the text of a section with users and passwords.
///
/// # Errors
/// If a value is empty, or refers to a property, which JAAS has no way to escape.
pub fn password_section<'a>(
    name: &str,
    options: impl IntoIterator<Item = (String, &'a str)>,
) -> Result<String, String> {
    let escape = |text: &str| {
        let text = text.replace('\\', "\\\\").replace('"', "\\\"");
        text.replace('\n', "\\n").replace('\r', "\\r")
    };
    let mut text = format!("{name} {{\n  org.apache.zookeeper.server.auth.DigestLoginModule required");
    for (option, value) in options {
        if value.is_empty() || value.split_once("${").is_some_and(|(_, rest)| rest.contains('}')) {
            return Err(format!("{name}: {option:?} must neither be empty nor contain ${{...}}"));
        }
        text += &format!("\n  \"{}\"=\"{}\"", escape(&option), escape(value));
    }
    Ok(text + ";\n};\n")
}
