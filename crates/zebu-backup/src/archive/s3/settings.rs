//! Finds the store in the variables and files of the AWS tools. Nothing is asked over the network.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};

use url::{Host, Url};

use super::failure::Failure;
use super::ini::{Ini, Section, plain};
use crate::archive::folder::unless_missing;

pub(in crate::archive) type Variables = BTreeMap<OsString, OsString>;

pub(super) struct Settings<'v> {
    variables: &'v Variables,
    config: Ini,
    credentials: Ini,
    /// The keys of the chosen profile. Empty if there is none.
    profile: Section,
}

impl<'v> Settings<'v> {
    pub(super) fn read(variables: &'v Variables) -> Result<Self, Failure> {
        let mut settings = Self {
            variables,
            config: Ini::default(),
            credentials: Ini::default(),
            profile: Section::new(),
        };
        settings.config = settings.file("AWS_CONFIG_FILE", "~/.aws/config")?;
        settings.credentials = settings.file("AWS_SHARED_CREDENTIALS_FILE", "~/.aws/credentials")?;
        settings.profile = settings.profile(settings.profile_name()).unwrap_or_default();
        for (key, text) in &settings.profile {
            let invalid =
                |error| Failure::Settings(format!("{key} in the profile {:?}: {error}", settings.profile_name()));
            zebu_proto::text::check(plain(text)).map_err(invalid)?;
        }
        Ok(settings)
    }

    fn file(&self, variable: &str, usual: &str) -> Result<Ini, Failure> {
        let bytes = match self.variable(variable).map(|name| self.path(name)) {
            Some(path) => unless_missing(std::fs::read(&path))
                .map_err(|error| Failure::Settings(format!("cannot read {} ({variable}): {error}", path.display())))?,
            // The home directory of a service is often closed to it.
            None => self.variable("HOME").and_then(|_| std::fs::read(self.path(usual)).ok()),
        };
        Ok(Ini::parse(&bytes.unwrap_or_default()))
    }

    /// Expands `~/`, which no shell has done in a file or in the variables of a service.
    pub(super) fn path(&self, text: &str) -> PathBuf {
        match text.strip_prefix("~/").zip(self.variable("HOME")) {
            Some((rest, home)) => Path::new(home).join(rest),
            None => text.into(),
        }
    }

    /// Returns a variable that is not empty.
    pub(super) fn variable(&self, name: &str) -> Option<&str> {
        self.variable_or_empty(name).filter(|value| !value.is_empty())
    }

    pub(super) fn variable_or_empty(&self, name: &str) -> Option<&str> {
        Some(self.variables.get(OsStr::new(name))?.to_str()?.trim())
    }

    /// Returns the first of these variables, or else the first of these keys of the chosen profile.
    pub(super) fn value(&self, variables: &[&str], keys: &[&str]) -> Option<&str> {
        let of_profile = || {
            keys.iter()
                .find_map(|key| self.profile.get(*key))
                .map(|text| plain(text))
        };
        variables
            .iter()
            .find_map(|name| self.variable(name))
            .or_else(of_profile)
    }

    /// Returns whether a key of the profile is `true`. Its variable is `AWS_` and the key in capitals.
    pub(super) fn is_on(&self, key: &str) -> bool {
        let value = self.value(&[&format!("AWS_{}", key.to_uppercase())], &[key, &format!("s3.{key}")]);
        value.is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    pub(super) fn profile_name(&self) -> &str {
        self.value(&["AWS_PROFILE", "AWS_DEFAULT_PROFILE"], &[])
            .unwrap_or("default")
    }

    /// Returns the keys of a profile from both files, or `None` if neither has it.
    pub(super) fn profile(&self, name: &str) -> Option<Section> {
        let (config, credentials) = (self.config.profile(name), self.credentials.profile(name));
        let Some(credentials) = credentials else { return config };
        let mut keys = config.unwrap_or_default();
        // A token is valid only with the keys that it came with.
        if credentials.contains_key("aws_access_key_id") {
            keys.remove("aws_session_token");
            keys.remove("aws_security_token");
        }
        keys.extend(credentials);
        Some(keys)
    }

    pub(super) fn region(&self) -> Result<&str, Failure> {
        let region = self.value(&["AWS_REGION", "AWS_DEFAULT_REGION"], &["s3.region", "region"]);
        let region = region.unwrap_or("us-east-1");
        match region.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c)) {
            true => Ok(region),
            false => Err(Failure::Settings(format!(
                "{region:?} is not the name of a region (AWS_REGION)"
            ))),
        }
    }

    /// Returns the URL to which the keys of a bucket are appended.
    pub(super) fn bucket_url(&self, bucket: &str) -> Result<Url, Failure> {
        let name = self.profile_name();
        if name != "default" && self.profile(name).is_none() {
            return Err(Failure::Settings(format!(
                "the profile {name:?} (AWS_PROFILE) is neither in ~/.aws/credentials (AWS_SHARED_CREDENTIALS_FILE) nor in ~/.aws/config (AWS_CONFIG_FILE), or the files cannot be read"
            )));
        }
        let configured = self.endpoint("s3")?;
        let wants_host = match self.value(
            &["AWS_S3_ADDRESSING_STYLE"],
            &["s3.addressing_style", "addressing_style"],
        ) {
            Some("virtual") => true,
            // Amazon's certificates do not cover names with further dots, and old buckets have names that no host has.
            None | Some("auto") => {
                configured.is_none() && !bucket.contains(|c: char| "._".contains(c) || c.is_ascii_uppercase())
            }
            Some(_) => false,
        };
        let url = configured.map_or_else(|| self.amazon("s3"), Ok)?;
        let path = url.path().trim_end_matches('/');
        let (scheme, authority) = (url.scheme(), url.authority());
        let text = match wants_host && matches!(url.host(), Some(Host::Domain(_))) {
            true => format!("{scheme}://{bucket}.{authority}{path}"),
            false => format!("{scheme}://{authority}{path}/{bucket}"),
        };
        web_url(&text, "the store's address")
    }

    /// Returns the URL of the service that gives out the credentials of roles.
    pub(super) fn sts_url(&self) -> Result<Url, Failure> {
        self.endpoint("sts")?.map_or_else(|| self.amazon("sts"), Ok)
    }

    fn endpoint(&self, service: &str) -> Result<Option<Url>, Failure> {
        if self.is_on("ignore_configured_endpoint_urls") {
            return Ok(None);
        }
        for name in [
            &format!("AWS_ENDPOINT_URL_{}", service.to_uppercase()),
            "AWS_ENDPOINT_URL",
        ] {
            if let Some(text) = self.variable(name) {
                return web_url(text, name).map(Some);
            }
        }
        let key = format!("{service}.endpoint_url");
        let of_services = self.services()?.and_then(|services| services.get(&key));
        // Older instructions of some stores nest the endpoint in the profile itself.
        let of_profile = || self.value(&[], &[&key, &format!("{service}api.endpoint_url"), "endpoint_url"]);
        let text = of_services.map(|text| plain(text)).or_else(of_profile);
        match text {
            Some(text) => web_url(text, "endpoint_url (AWS_CONFIG_FILE)").map(Some),
            None => self.check_amazon_is_meant(service).map(|()| None),
        }
    }

    /// Looks for signs that an endpoint is only missing because of a slip of the pen.
    fn check_amazon_is_meant(&self, service: &str) -> Result<(), Failure> {
        let refuse = |mistake: String| {
            Err(Failure::Settings(format!(
                "{mistake}. Correct that, or name the endpoint with AWS_ENDPOINT_URL_{}; Amazon's is not used instead",
                service.to_uppercase()
            )))
        };
        for variable in ["AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE"] {
            if let Some(path) = self.variable(variable).map(|name| self.path(name))
                && !path.exists()
            {
                return refuse(format!("{} ({variable}) does not exist", path.display()));
            }
        }
        let nested = format!("{service}.");
        // Any unknown service may be a misspelt `s3`.
        let is_stray = |key: &String| key.starts_with(&nested) || service == "s3" && !key.starts_with("sts.");
        if self.services()?.is_some_and(|section| section.keys().any(is_stray)) {
            return refuse(format!(
                "the profile's section [services] has no endpoint_url below a line `{service} =` (AWS_CONFIG_FILE)"
            ));
        }
        let is_misspelt = |key: &&String| {
            let key = key.strip_prefix(&nested).unwrap_or(key);
            key == "service" || key.starts_with("endpoint") && key != "endpoint_discovery_enabled"
        };
        match self.profile.keys().find(is_misspelt) {
            Some(key) => refuse(format!(
                "the profile's key {key:?} is neither endpoint_url nor services"
            )),
            None => Ok(()),
        }
    }

    /// Returns the `services` section of the profile. A mistake in it must not send the backup to Amazon.
    fn services(&self) -> Result<Option<&Section>, Failure> {
        let Some(name) = self.value(&[], &["services"]) else {
            return Ok(None);
        };
        let mut files = [&self.config, &self.credentials].into_iter();
        let mistake = match files.find_map(|file| file.section("services", name)) {
            Some(section) if section.contains_key("endpoint_url") => "needs the line `s3 =` above its endpoint_url",
            Some(section) if !section.is_empty() => return Ok(Some(section)),
            _ => "is missing or empty",
        };
        Err(Failure::Settings(format!(
            "the section [services {name}] of ~/.aws/config (AWS_CONFIG_FILE) {mistake}; the profile {:?} names it",
            self.profile_name()
        )))
    }

    fn amazon(&self, service: &str) -> Result<Url, Failure> {
        let region = self.region()?;
        let domain = match region.split('-').next() {
            Some("cn") => "amazonaws.com.cn",
            Some("eusc") => "amazonaws.eu",
            _ => "amazonaws.com",
        };
        // In GovCloud, STS has no other endpoint than the one for FIPS.
        let has_fips_name = service == "s3" || !region.starts_with("us-gov-");
        let fips = if has_fips_name && self.is_on("use_fips_endpoint") {
            "-fips"
        } else {
            ""
        };
        let is_dual = service == "s3" && self.is_on("use_dualstack_endpoint");
        let stack = if is_dual { ".dualstack" } else { "" };
        web_url(
            &format!("https://{service}{fips}{stack}.{region}.{domain}"),
            "AWS_REGION",
        )
    }
}

/// Parses the URL in a setting. The error does not repeat the text, which may contain a password.
pub(super) fn web_url(text: &str, setting: &str) -> Result<Url, Failure> {
    let is_plain = |url: &Url| !url.authority().contains('@') && url.query().is_none() && url.fragment().is_none();
    Url::parse(text)
        .ok()
        .filter(|url| matches!(url.scheme(), "http" | "https") && is_plain(url))
        .ok_or_else(|| Failure::Settings(format!("{setting} must be like https://host:port, without a password")))
}
