//! Finds the store and the credentials in the variables and files of the AWS tools. Nothing is asked over the network.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rusty_s3::{Bucket, Credentials, UrlStyle};
use ureq::tls::{Certificate, TlsConfig};
use url::Url;

use crate::archive::ArchiveError;
use crate::archive::folder::unless_missing;

pub(in crate::archive) type Variables = BTreeMap<OsString, OsString>;

pub(super) struct Settings<'v> {
    variables: &'v Variables,
    /// The keys of the chosen profile, from both files.
    profile: BTreeMap<String, String>,
}

impl<'v> Settings<'v> {
    pub(super) fn read(variables: &'v Variables) -> Result<Self, ArchiveError> {
        let mut settings = Self {
            variables,
            profile: BTreeMap::new(),
        };
        let mut profile = BTreeMap::new();
        for (variable, name) in [
            ("AWS_CONFIG_FILE", ".aws/config"),
            ("AWS_SHARED_CREDENTIALS_FILE", ".aws/credentials"),
        ] {
            let bytes = match settings.variable(variable).map(PathBuf::from) {
                Some(path) => unless_missing(std::fs::read(&path)).map_err(|error| {
                    ArchiveError::Settings(format!("cannot read {} ({variable}): {error}", path.display()))
                })?,
                // The home directory of a service is often closed to it.
                None => settings
                    .variable("HOME")
                    .and_then(|home| std::fs::read(Path::new(home).join(name)).ok()),
            };
            profile.extend(section(
                &zebu_proto::text::decode(&bytes.unwrap_or_default()),
                settings.profile_name(),
            ));
        }
        settings.profile = profile;
        Ok(settings)
    }

    fn variable(&self, name: &str) -> Option<&str> {
        let value = self.variables.get(OsStr::new(name))?.to_str()?.trim();
        (!value.is_empty()).then_some(value)
    }

    fn value(&self, variables: &[&str], key: &str) -> Option<&str> {
        variables
            .iter()
            .find_map(|name| self.variable(name))
            .or_else(|| self.profile.get(key).map(String::as_str))
    }

    fn profile_name(&self) -> &str {
        self.variable("AWS_PROFILE").unwrap_or("default")
    }

    pub(super) fn credentials(&self) -> Result<Credentials, ArchiveError> {
        let names = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"];
        let values = match names.map(|name| self.variable(name)) {
            [None, None, _] => names.map(|name| self.value(&[], &name.to_lowercase())),
            values => values,
        };
        match values {
            [Some(key), Some(secret), None] => Ok(Credentials::new(key, secret)),
            [Some(key), Some(secret), Some(token)] => Ok(Credentials::new_with_token(key, secret, token)),
            _ => Err(ArchiveError::Settings(format!(
                "no credentials for S3: set both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or put the keys into the profile {:?} of ~/.aws/credentials (AWS_SHARED_CREDENTIALS_FILE); roles and metadata services are not used",
                self.profile_name()
            ))),
        }
    }

    pub(super) fn bucket(&self, name: &str) -> Result<Bucket, ArchiveError> {
        let region = self
            .value(&["AWS_REGION", "AWS_DEFAULT_REGION"], "region")
            .unwrap_or("us-east-1");
        if !region.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c)) {
            return Err(ArchiveError::Settings(format!(
                "{region:?} is not the name of a region (AWS_REGION)"
            )));
        }
        let endpoint = self.value(&["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"], "endpoint_url");
        let style = match self.value(&["AWS_S3_ADDRESSING_STYLE"], "addressing_style") {
            Some("virtual") => UrlStyle::VirtualHost,
            // Amazon's certificates do not cover names with further dots.
            None | Some("auto") if endpoint.is_none() && !name.contains('.') => UrlStyle::VirtualHost,
            _ => UrlStyle::Path,
        };
        let country = if region.starts_with("cn-") { ".cn" } else { "" };
        let amazon = format!("https://s3.{region}.amazonaws.com{country}");
        Url::parse(&format!("{}/", endpoint.unwrap_or(&amazon).trim_end_matches('/')))
            .ok()
            .filter(|url| !url.authority().contains('@') && url.query().is_none())
            .and_then(|url| Bucket::new(url, style, name.to_owned(), region.to_owned()).ok())
            .ok_or_else(|| {
                ArchiveError::Settings("AWS_ENDPOINT_URL must be like https://host:port, without a password".to_owned())
            })
    }

    pub(super) fn tls(&self) -> Result<TlsConfig, ArchiveError> {
        let bundle = self.value(&["AWS_CA_BUNDLE"], "ca_bundle");
        let found = match bundle {
            Some(file) => rustls_native_certs::load_certs_from_paths(Some(Path::new(file)), None),
            None => rustls_native_certs::load_native_certs(),
        };
        if found.certs.is_empty() {
            return Err(ArchiveError::Settings(format!(
                "no CA certificates in {}: set AWS_CA_BUNDLE to a readable PEM file",
                bundle.unwrap_or("this system")
            )));
        }
        Ok(TlsConfig::builder()
            .root_certs(
                found
                    .certs
                    .iter()
                    .map(|der| Certificate::from_der(der).to_owned())
                    .into(),
            )
            .unversioned_rustls_crypto_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
            .build())
    }
}

/// Returns the keys in `[name]` or `[profile name]`. The indented keys below `s3 =` count as the profile's own.
fn section(text: &str, name: &str) -> BTreeMap<String, String> {
    let (mut keys, mut is_inside) = (BTreeMap::new(), false);
    for line in text.lines() {
        let words: Vec<_> = line
            .split_whitespace()
            .take_while(|word| !word.starts_with(['#', ';']))
            .collect();
        let line = words.join(" ");
        if let Some(header) = line.strip_prefix('[') {
            let header = header.split(']').next().unwrap_or_default().trim();
            is_inside = header.strip_prefix("profile ").unwrap_or(header).trim_matches('"') == name;
        } else if let Some((key, value)) = line.split_once('=').filter(|(_, value)| is_inside && !value.is_empty()) {
            keys.insert(
                key.trim().to_lowercase(),
                value.trim().trim_matches(['"', '\'']).to_owned(),
            );
        }
    }
    keys
}
