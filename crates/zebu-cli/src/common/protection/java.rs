//! Java client settings: system properties, and the file passed to `zkCli.sh -client-configuration`.
//!
//! Source: `ZKClientConfig`.

use std::collections::BTreeMap;
use std::path::Path;

use zebu_proto::{properties, text};
use zebu_server::config::{ConfigError, Place, SystemProperties, tls_of_client};
use zebu_tls::TlsSettings;

/// Environment variables that hold JVM options, lowest priority first. zkCli.sh passes `CLIENT_JVMFLAGS` and `JVMFLAGS`
/// to the JVM, which reads the other variables itself.
const VARIABLES: [&str; 5] = [
    "JAVA_TOOL_OPTIONS",
    "JDK_JAVA_OPTIONS",
    "CLIENT_JVMFLAGS",
    "JVMFLAGS",
    "_JAVA_OPTIONS",
];

/// Kafka's names in the file of `zookeeper-shell.sh -zk-tls-config-file`, and ZooKeeper's for the same settings.
const KAFKA_NAMES: [(&str, &str); 11] = [
    ("zookeeper.ssl.client.enable", "zookeeper.client.secure"),
    ("zookeeper.ssl.keystore.location", "zookeeper.ssl.keyStore.location"),
    ("zookeeper.ssl.keystore.password", "zookeeper.ssl.keyStore.password"),
    ("zookeeper.ssl.keystore.type", "zookeeper.ssl.keyStore.type"),
    ("zookeeper.ssl.truststore.location", "zookeeper.ssl.trustStore.location"),
    ("zookeeper.ssl.truststore.password", "zookeeper.ssl.trustStore.password"),
    ("zookeeper.ssl.truststore.type", "zookeeper.ssl.trustStore.type"),
    ("zookeeper.ssl.enabled.protocols", "zookeeper.ssl.enabledProtocols"),
    ("zookeeper.ssl.cipher.suites", "zookeeper.ssl.ciphersuites"),
    ("zookeeper.ssl.crl.enable", "zookeeper.ssl.crl"),
    ("zookeeper.ssl.ocsp.enable", "zookeeper.ssl.ocsp"),
];

/// Maximum size of a settings file.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// Java client properties. If a property is set more than once, the last value wins.
#[derive(Debug, Default)]
pub(crate) struct JavaProperties(BTreeMap<String, (String, Place)>);

impl JavaProperties {
    /// Adds system properties from the JVM options in this process's environment.
    pub(crate) fn add_environment(&mut self) {
        self.add_variables(|name| std::env::var_os(name).map(|value| value.to_string_lossy().into_owned()));
    }

    /// Adds system properties from the JVM options in environment variables. `variable` looks up a variable by name.
    fn add_variables(&mut self, variable: impl Fn(&str) -> Option<String>) {
        for name in VARIABLES {
            let options = variable(name).unwrap_or_default();
            for (property, value) in SystemProperties::defined_in(name, &options) {
                self.add(&property, &value, Place::Variable(name));
            }
        }
    }

    /// Adds the properties from a file. They override those from the environment.
    ///
    /// # Errors
    /// If the file cannot be read, or is not a properties file.
    pub(crate) fn add_file(&mut self, path: &Path) -> Result<(), ConfigError> {
        let unreadable = |source| ConfigError::Read {
            path: path.to_owned(),
            source,
        };
        if std::fs::metadata(path).map_err(unreadable)?.len() > FILE_BYTES_MAX {
            return Err(ConfigError::TooLong {
                path: path.to_owned(),
                max_bytes: FILE_BYTES_MAX,
            });
        }
        let text = text::Text::decode(std::fs::read(path).map_err(unreadable)?).whole();
        if text.contains('\0') {
            return Err(unreadable(std::io::Error::other(text::NotText)));
        }
        let place = |line| Place::File {
            path: path.to_owned(),
            line,
        };
        let pairs = properties::parse(&text).map_err(|error| ConfigError::Escape {
            place: place(error.line),
        })?;
        for pair in pairs {
            let (name, value) = from_kafka(&pair.key, &pair.value);
            self.add(name, value, place(pair.line));
        }
        Ok(())
    }

    pub(crate) fn add(&mut self, name: &str, value: &str, place: Place) {
        let value = value.trim().to_owned();
        self.0.insert(name.to_owned(), (value, place));
    }

    /// Returns a property's value, or `None` if it is unset or empty.
    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        let (value, _) = self.0.get(name)?;
        (!value.is_empty()).then_some(value)
    }

    /// Returns the value of a boolean property, or `None` if it is not set.
    ///
    /// # Errors
    /// If the value is neither `true` nor `false`. Java's client treats other values as `false`, so a typo could
    /// silently disable a security feature.
    pub(crate) fn switch(&self, name: &str) -> Result<Option<bool>, ConfigError> {
        match self.0.get(name) {
            None => Ok(None),
            // The default of this one is plain text, which an unset variable must not choose.
            Some((value, _)) if value.is_empty() && name != "zookeeper.client.secure" => Ok(None),
            Some((value, _)) if value.eq_ignore_ascii_case("true") => Ok(Some(true)),
            Some((value, _)) if value.eq_ignore_ascii_case("false") => Ok(Some(false)),
            Some((value, place)) => Err(ConfigError::Value {
                place: place.clone(),
                key: name.to_owned(),
                value: value.clone(),
                allowed: "true or false".to_owned(),
            }),
        }
    }

    /// Returns the TLS settings.
    ///
    /// # Errors
    /// If a value is invalid.
    pub(crate) fn tls(&self) -> Result<TlsSettings, ConfigError> {
        let properties = self.0.iter();
        tls_of_client(properties.map(|(name, (value, place))| (name.as_str(), value.as_str(), place)))
    }
}

/// Translates a setting of Kafka. Returns other settings unchanged.
fn from_kafka<'a>(name: &'a str, value: &'a str) -> (&'a str, &'a str) {
    if name == "zookeeper.ssl.endpoint.identification.algorithm" {
        let checks_name = if value.trim().is_empty() { "false" } else { "true" };
        return ("zookeeper.ssl.hostnameVerification", checks_name);
    }
    let known = KAFKA_NAMES.iter().find(|(kafka, _)| *kafka == name);
    (known.map_or(name, |(_, zookeeper)| zookeeper), value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_file_may_have_the_names_of_kafka() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let text = "zookeeper.ssl.client.enable=true\nzookeeper.ssl.truststore.location=/ca.jks\n\
                    zookeeper.ssl.endpoint.identification.algorithm=\n";
        std::fs::write(&file, text).unwrap();
        let mut java = JavaProperties::default();
        java.add_file(file.path()).unwrap();
        assert_eq!(java.get("zookeeper.client.secure"), Some("true"));
        assert_eq!(java.get("zookeeper.ssl.trustStore.location"), Some("/ca.jks"));
        assert_eq!(java.get("zookeeper.ssl.hostnameVerification"), Some("false"));
    }

    #[test]
    fn empty_value_does_not_choose_plain_text() {
        let mut java = JavaProperties::default();
        java.add("zookeeper.client.secure", " ", Place::Argument);
        assert!(java.switch("zookeeper.client.secure").is_err());
    }

    #[test]
    fn settings_file_may_be_utf16() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let bytes: Vec<u8> = "\u{feff}a=grün\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        std::fs::write(&file, bytes).unwrap();
        let mut java = JavaProperties::default();
        java.add_file(file.path()).unwrap();
        assert_eq!(java.get("a"), Some("grün"));
    }

    #[test]
    fn jvm_variables_apply_as_in_zk_cli() {
        let mut java = JavaProperties::default();
        java.add_variables(|name| match name {
            "JAVA_TOOL_OPTIONS" => Some("-Da=tool -Db=tool -Dc='two words'".to_owned()),
            "JDK_JAVA_OPTIONS" => Some("-Db=jdk -Dd=jdk".to_owned()),
            "CLIENT_JVMFLAGS" => Some("-Dd=client -De=client".to_owned()),
            "JVMFLAGS" => Some("-De=flags -Df=flags".to_owned()),
            "_JAVA_OPTIONS" => Some("-Df=last".to_owned()),
            _ => None,
        });
        let values = ["a", "b", "c", "d", "e", "f"].map(|name| java.get(name).unwrap());
        assert_eq!(values, ["tool", "jdk", "two words", "client", "flags", "last"]);
    }
}
