//! Decides where credentials come from. Nothing is asked over the network.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use object_store::aws::AwsCredential;
use url::Url;

use crate::archive::StoreOptions;
use crate::archive::s3::failure::Failure;
use crate::archive::s3::ini::{Section, plain};
use crate::archive::s3::proxy::is_loopback;
use crate::archive::s3::settings::{Settings, web_url};

/// The agents of ECS and EKS. Only they and loopback may get a container's token without TLS.
const CONTAINER_HOSTS: [&str; 3] = ["169.254.170.2", "169.254.170.23", "[fd00:ec2::23]"];
/// Longest chain of `source_profile`. A longer one is a circle.
const PROFILES_MAX: usize = 8;
/// The keys of a profile, and in capitals the variables. The last is the former name of the session token.
const KEYS: [&str; 4] = [
    "aws_access_key_id",
    "aws_secret_access_key",
    "aws_session_token",
    "aws_security_token",
];

#[derive(PartialEq, Eq)]
pub(in crate::archive::s3) enum Source {
    Keys(Arc<AwsCredential>),
    /// A program and its arguments.
    Process(Vec<String>),
    WebIdentity {
        role: Role,
        token_file: PathBuf,
    },
    Role {
        role: Role,
        base: Box<Self>,
    },
    Container {
        url: Url,
    },
    Instance {
        url: Url,
    },
}

#[derive(PartialEq, Eq)]
pub(in crate::archive::s3) struct Role {
    pub(super) arn: String,
    pub(super) session_name: String,
    pub(super) external_id: Option<String>,
    pub(super) duration_seconds: Option<String>,
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Keys(_) => f.write_str("the keys in the settings"),
            // The arguments may be secret.
            Self::Process(words) => write!(f, "the credential_process {:?}", words[0]),
            Self::WebIdentity { role, .. } => write!(f, "STS for the web identity of {}", role.arn),
            Self::Role { role, .. } => write!(f, "STS for {}", role.arn),
            Self::Container { url } => write!(f, "the container's agent at {}", url.authority()),
            Self::Instance { url } => write!(f, "the instance's metadata service at {}", url.authority()),
        }
    }
}

pub(super) struct Finder<'f> {
    pub(super) settings: &'f Settings<'f>,
    pub(super) options: &'f StoreOptions,
}

impl Finder<'_> {
    /// Returns the first source that the settings name. If that one fails, no later one is tried: it would have other
    /// rights.
    pub(super) fn find(&self) -> Result<Source, Failure> {
        let settings = self.settings;
        if let Some(keys) = self.keys_of_variables()? {
            return Ok(keys);
        }
        let name = settings.profile_name();
        let profile = match name {
            "default" => settings.profile(name).unwrap_or_default(),
            _ => self.profile(name)?,
        };
        if let Some(source) = self.role_or_keys(name, &profile, 0)? {
            return Ok(source);
        }
        if let Some(file) = settings.value(&["AWS_WEB_IDENTITY_TOKEN_FILE"], &["web_identity_token_file"]) {
            let arn = settings.value(&["AWS_ROLE_ARN"], &["role_arn"]);
            let arn = arn.ok_or_else(|| mistake("AWS_WEB_IDENTITY_TOKEN_FILE needs AWS_ROLE_ARN"))?;
            return Ok(Source::WebIdentity {
                role: self.role(arn, &profile),
                token_file: settings.path(file),
            });
        }
        if let Some(source) = self.process(name, &profile)? {
            return Ok(source);
        }
        self.of_machine(name)
    }

    /// Returns the source for a profile that names none.
    fn of_machine(&self, name: &str) -> Result<Source, Failure> {
        match self.container()? {
            Some(source) => Ok(source),
            None if self.options.uses_instance_role => self.instance(),
            None => Err(mistake(format!(
                "no credentials for S3: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or put keys, a role or credential_process into the profile {name:?} of ~/.aws/credentials (AWS_SHARED_CREDENTIALS_FILE); the role of an EC2 instance is used only with --s3-instance-role"
            ))),
        }
    }

    fn keys_of_variables(&self) -> Result<Option<Source>, Failure> {
        keys(KEYS.map(|key| self.settings.variable(&key.to_uppercase())), || {
            "no credentials for S3: set both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY".to_owned()
        })
    }

    fn profile(&self, name: &str) -> Result<Section, Failure> {
        self.settings.profile(name).ok_or_else(|| {
            mistake(format!(
                "no credentials for S3: the profile {name:?} is neither in ~/.aws/credentials (AWS_SHARED_CREDENTIALS_FILE) nor in ~/.aws/config (AWS_CONFIG_FILE), or the files cannot be read"
            ))
        })
    }

    /// `depth` counts the profiles that have led to this one by `source_profile`.
    fn role_or_keys(&self, name: &str, profile: &Section, depth: usize) -> Result<Option<Source>, Failure> {
        let keys = keys(KEYS.map(|key| value(profile, key)), || {
            format!(
                "no credentials for S3: the profile {name:?} needs both aws_access_key_id and aws_secret_access_key"
            )
        })?;
        // A profile with keys may be its own source.
        let Some(arn) = value(profile, "role_arn").filter(|_| depth == 0 || keys.is_none()) else {
            return Ok(keys);
        };
        let role = self.role(arn, profile);
        if let Some(file) = value(profile, "web_identity_token_file") {
            let token_file = self.settings.path(file);
            return Ok(Some(Source::WebIdentity { role, token_file }));
        }
        let base = match (value(profile, "source_profile"), value(profile, "credential_source")) {
            (None, None) => return Ok(keys),
            _ if profile.contains_key("mfa_serial") => return Err(needs_tool(name, "mfa_serial")),
            (Some(_), None) if depth == PROFILES_MAX => {
                return Err(mistake(format!(
                    "source_profile leads from the profile {name:?} in a circle"
                )));
            }
            (Some(other), None) => {
                let profile = self.profile(other)?;
                match self.role_or_keys(other, &profile, depth + 1)? {
                    None => self.process(other, &profile)?,
                    source => source,
                }
            }
            (None, Some(kind)) => self.named(kind)?,
            (Some(_), Some(_)) => None,
        };
        let base = Box::new(base.ok_or_else(|| no_base(name))?);
        Ok(Some(Source::Role { role, base }))
    }

    /// Returns the source that a `credential_source` names.
    fn named(&self, kind: &str) -> Result<Option<Source>, Failure> {
        match kind.to_lowercase().as_str() {
            "environment" => self.keys_of_variables(),
            "ecscontainer" => self.container(),
            "ec2instancemetadata" => self.instance().map(Some),
            _ => Ok(None),
        }
    }

    fn role(&self, arn: &str, profile: &Section) -> Role {
        let session_name = self.settings.variable("AWS_ROLE_SESSION_NAME");
        let session_name = session_name.or_else(|| value(profile, "role_session_name"));
        Role {
            arn: arn.to_owned(),
            session_name: session_name.unwrap_or("zebu").to_owned(),
            external_id: value(profile, "external_id").map(str::to_owned),
            duration_seconds: value(profile, "duration_seconds")
                .filter(|text| text.parse::<i64>().is_ok())
                .map(str::to_owned),
        }
    }

    /// Returns the profile's program. Refuses a profile that asks for credentials in a way that cannot be followed.
    fn process(&self, name: &str, profile: &Section) -> Result<Option<Source>, Failure> {
        let Some(command) = profile.get("credential_process") else {
            let mut logins = ["sso_session", "sso_start_url", "login_session"].into_iter();
            return match logins.find(|key| profile.contains_key(*key)) {
                Some(key) => Err(needs_tool(name, key)),
                None if profile.contains_key("role_arn") => Err(no_base(name)),
                None => Ok(None),
            };
        };
        let mut words = shlex::split(command).filter(|words| !words.is_empty()).ok_or_else(|| {
            mistake(format!(
                "credential_process of the profile {name:?} has a quote that is not closed"
            ))
        })?;
        words[0] = self.settings.path(&words[0]).display().to_string();
        Ok(Some(Source::Process(words)))
    }

    fn container(&self) -> Result<Option<Source>, Failure> {
        let relative = self.settings.variable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI");
        let text = match (relative, self.settings.variable("AWS_CONTAINER_CREDENTIALS_FULL_URI")) {
            (Some(path), _) => format!("http://{}/{}", CONTAINER_HOSTS[0], path.trim_start_matches('/')),
            (None, Some(text)) => text.to_owned(),
            (None, None) => return Ok(None),
        };
        let is_allowed = |url: &Url| match (url.scheme(), url.host_str()) {
            ("https", _) => true,
            ("http", Some(host)) => is_loopback(host) || CONTAINER_HOSTS.contains(&host),
            _ => false,
        };
        match Url::parse(&text) {
            Ok(url) if is_allowed(&url) && !url.authority().contains('@') => Ok(Some(Source::Container { url })),
            _ => Err(mistake(
                "AWS_CONTAINER_CREDENTIALS_FULL_URI must be an https URL, or an http URL on loopback or of the agent of ECS or EKS",
            )),
        }
    }

    fn instance(&self) -> Result<Source, Failure> {
        if !self.options.uses_instance_role {
            return Err(mistake(
                "credential_source = Ec2InstanceMetadata needs the option --s3-instance-role",
            ));
        }
        if self.settings.is_on("ec2_metadata_disabled") {
            return Err(mistake(
                "no credentials for S3: AWS_EC2_METADATA_DISABLED forbids --s3-instance-role",
            ));
        }
        let variable = "AWS_EC2_METADATA_SERVICE_ENDPOINT";
        let mode = self
            .settings
            .value(&[&format!("{variable}_MODE")], &["ec2_metadata_service_endpoint_mode"]);
        let usual = match mode.is_some_and(|mode| mode.eq_ignore_ascii_case("IPv6")) {
            true => "http://[fd00:ec2::254]",
            false => "http://169.254.169.254",
        };
        let text = self.settings.value(&[variable], &["ec2_metadata_service_endpoint"]);
        let url = web_url(text.unwrap_or(usual), variable)?;
        Ok(Source::Instance { url })
    }
}

fn keys(values: [Option<&str>; 4], incomplete: impl Fn() -> String) -> Result<Option<Source>, Failure> {
    match values {
        [None, None, ..] => Ok(None),
        [Some(key_id), Some(secret_key), token, former] => Ok(Some(Source::Keys(Arc::new(AwsCredential {
            key_id: key_id.to_owned(),
            secret_key: secret_key.to_owned(),
            // Stores refuse a token with a long-term key, so one under the former name is only sent with a temporary key.
            token: token
                .or(former.filter(|_| key_id.starts_with("ASIA")))
                .map(str::to_owned),
        })))),
        _ => Err(mistake(incomplete())),
    }
}

fn value<'s>(profile: &'s Section, key: &str) -> Option<&'s str> {
    profile.get(key).map(|text| plain(text))
}

fn no_base(name: &str) -> Failure {
    mistake(format!(
        "role_arn in the profile {name:?} needs exactly one of web_identity_token_file, source_profile and credential_source, and that must have credentials"
    ))
}

fn needs_tool(name: &str, key: &str) -> Failure {
    mistake(format!(
        "the profile {name:?} has {key}, which needs a login; use another profile with `credential_process = aws configure export-credentials --profile {name}`"
    ))
}

fn mistake(why: impl Into<String>) -> Failure {
    Failure::Settings(why.into())
}
