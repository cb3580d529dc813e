//! The keys that sign requests: where they come from, and when they are renewed.
//!
//! If a renewal of temporary credentials fails, the old credentials are used until they expire.

mod process;
mod services;
mod source;

use std::sync::{Arc, Mutex, MutexGuard, Once, PoisonError};

use jiff::{SignedDuration, Timestamp};
use object_store::aws::AwsCredential;
use serde::Deserialize;

use self::source::Finder;
pub(super) use self::source::Source;
use super::failure::Failure;
use super::settings::{Settings, Variables};
use crate::archive::StoreOptions;

/// Keys are renewed this long before they expire, or after half of a shorter life. Instances get new keys five minutes
/// before the old ones expire.
const RENEWAL_LEAD: SignedDuration = SignedDuration::from_mins(4);
/// Pause after a renewal that has failed while the old keys are still valid.
const RENEWAL_PAUSE: SignedDuration = SignedDuration::from_secs(10);

pub(super) struct Credentials {
    variables: Variables,
    options: StoreOptions,
    cache: Mutex<Option<Cached>>,
}

struct Cached {
    source: Source,
    issued: Issued,
    renew_at: Timestamp,
}

/// Keys that a program or a service has given out.
struct Issued {
    keys: Arc<AwsCredential>,
    expires_at: Timestamp,
}

impl Credentials {
    /// Checks that the settings name a source. That source is not asked yet.
    pub(super) fn new(variables: Variables, options: StoreOptions) -> Result<Self, Failure> {
        choose(&Settings::read(&variables)?, &options)?;
        Ok(Self {
            variables,
            options,
            cache: Mutex::default(),
        })
    }

    pub(super) fn current(&self) -> Result<Arc<AwsCredential>, Failure> {
        self.at(Timestamp::now())
    }

    /// Returns keys that are valid at `now`.
    pub(super) fn at(&self, now: Timestamp) -> Result<Arc<AwsCredential>, Failure> {
        // Read the files each time, because temporary keys are replaced while a backup runs.
        let settings = Settings::read(&self.variables)?;
        let source = choose(&settings, &self.options)?;
        if let Some(warning) = doubt(&settings, &source) {
            // A backup has several clients, and each reads the settings for every request.
            static LOGGED: Once = Once::new();
            LOGGED.call_once(|| tracing::warn!("{warning}"));
        }
        if let Source::Keys(keys) = source {
            return Ok(keys);
        }
        let mut cache = self.cache();
        cache.take_if(|cached| cached.source != source || cached.issued.expires_at <= now);
        if let Some(cached) = cache.as_ref().filter(|cached| now < cached.renew_at) {
            return Ok(cached.issued.keys.clone());
        }
        match (fetch(&source, &settings, now), cache.as_mut()) {
            (Ok(issued), _) => {
                let lead = RENEWAL_LEAD.min(issued.expires_at.duration_since(now) / 2);
                let renew_at = issued.expires_at.checked_sub(lead).unwrap_or(now);
                let cached = Cached {
                    source,
                    issued,
                    renew_at,
                };
                Ok(cache.insert(cached).issued.keys.clone())
            }
            (Err(error), Some(cached)) => {
                tracing::warn!(%error, until = %cached.issued.expires_at, "the credentials cannot be renewed; using the old ones");
                cached.renew_at = now.checked_add(RENEWAL_PAUSE).unwrap_or(now);
                Ok(cached.issued.keys.clone())
            }
            (Err(failure), None) => Err(failure),
        }
    }

    /// Drops keys that the store has refused. Returns whether the next request gets new ones.
    pub(super) fn forget(&self) -> bool {
        self.cache().take().is_some()
    }

    fn cache(&self) -> MutexGuard<'_, Option<Cached>> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the first source that the settings name.
pub(super) fn choose(settings: &Settings<'_>, options: &StoreOptions) -> Result<Source, Failure> {
    Finder { settings, options }.find()
}

/// Returns a warning if `source` leaves out a role or a program that the settings name, which may be the intended one.
pub(super) fn doubt(settings: &Settings<'_>, source: &Source) -> Option<String> {
    let is_set = |name: &&str| settings.value(&[name], &[name]).is_some();
    let rivals: &[&str] = match source {
        _ if is_set(&"AWS_ACCESS_KEY_ID") => &[],
        Source::Keys(_) => &["role_arn", "AWS_WEB_IDENTITY_TOKEN_FILE", "credential_process"],
        Source::Process(_) => &["role_arn"],
        Source::WebIdentity { role, .. } if settings.variable("AWS_ROLE_ARN") != Some(&role.arn) => &["AWS_ROLE_ARN"],
        _ => &[],
    };
    let rival = rivals.iter().copied().find(is_set)?;
    Some(format!(
        "for S3, zebu uses {source}, and ignores {rival}; correct the settings, so that they name only one source"
    ))
}

fn fetch(source: &Source, settings: &Settings<'_>, now: Timestamp) -> Result<Issued, Failure> {
    let issued = match source {
        Source::Keys(keys) => Ok(Issued {
            keys: keys.clone(),
            expires_at: Timestamp::MAX,
        }),
        Source::Process(words) => process::run(words),
        Source::WebIdentity { role, token_file } => services::web_identity(settings, role, token_file),
        Source::Role { role, base } => services::assume_role(settings, role, &fetch(base, settings, now)?.keys),
        Source::Container { url } => services::container(settings, url),
        Source::Instance { url } => services::instance(settings, url),
    };
    let (why, is_transient) = match issued {
        Ok(issued) if now < issued.expires_at => return Ok(issued),
        Ok(Issued { expires_at, .. }) => (
            format!("they expired at {expires_at}; check this machine's clock"),
            false,
        ),
        // Without the remedy, which is meant for stores.
        Err(ref failure @ Failure::Refused(ref refusal)) => (refusal.to_string(), failure.is_transient()),
        Err(failure) => (failure.to_string(), failure.is_transient()),
    };
    Err(Failure::Credentials {
        origin: source.to_string(),
        why,
        is_transient,
    })
}

/// Keys as programs and services write them, in JSON or XML.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Grant {
    access_key_id: String,
    secret_access_key: String,
    session_token: Option<String>,
    /// The name of the session token in containers and on instances.
    token: Option<String>,
    expiration: Option<String>,
}

impl Grant {
    fn from_json(text: &str) -> Result<Issued, Failure> {
        Self::issued(serde_json::from_str(text).ok())
    }

    /// The errors of parsers are not shown, because they quote their input.
    fn issued(grant: Option<Self>) -> Result<Issued, Failure> {
        let filled = |text: String| Some(text.trim().to_owned()).filter(|text| !text.is_empty());
        let incomplete = || Failure::Settings("the answer has no valid AccessKeyId and SecretAccessKey".to_owned());
        let grant = grant.ok_or_else(incomplete)?;
        let expires_at = grant
            .expiration
            .and_then(filled)
            .map_or(Ok(Timestamp::MAX), |text| text.parse());
        let keys = AwsCredential {
            key_id: filled(grant.access_key_id).ok_or_else(incomplete)?,
            secret_key: filled(grant.secret_access_key).ok_or_else(incomplete)?,
            token: grant.session_token.or(grant.token).and_then(filled),
        };
        Ok(Issued {
            keys: Arc::new(keys),
            expires_at: expires_at
                .map_err(|_| Failure::Settings("Expiration is not a time like 2026-01-31T12:00:00Z".to_owned()))?,
        })
    }
}

/// Returns what no message may contain.
pub(super) fn secrets(keys: &AwsCredential) -> [&str; 3] {
    [
        &keys.key_id,
        &keys.secret_key,
        keys.token.as_deref().unwrap_or_default(),
    ]
}

/// Describes a failure to put credentials into a request.
pub(super) fn unusable<E>(_: E) -> Failure {
    Failure::Settings("a key or token for S3 has a line break or another character that HTTP forbids".to_owned())
}
