//! Where a backup is.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use super::folder::Folder;
use super::manifest::{MANIFEST, Part};
use super::objects::Objects;
use super::{ArchiveError, s3};

/// The place of a backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    /// A local or mounted folder.
    Folder(PathBuf),
    /// A prefix in a bucket. The environment names the store.
    S3 {
        /// The bucket's name.
        bucket: String,
        /// Empty, or ends with a slash.
        prefix: String,
        /// What the environment does not say.
        options: Box<StoreOptions>,
    },
}

/// Choices about a bucket for which the AWS tools have no variable.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoreOptions {
    /// Whether the metadata service of an EC2 instance may be asked, if nothing else names credentials.
    pub uses_instance_role: bool,
    /// The id, alias or ARN of the key with which the store encrypts what is written.
    pub kms_key: Option<String>,
}

impl Target {
    /// Parses a path or `s3://bucket/prefix`.
    ///
    /// # Errors
    /// If the text is empty, another kind of URL, or has no valid bucket or prefix.
    pub fn parse(text: &str) -> Result<Self, ArchiveError> {
        let refuse = |why: &str| {
            Err(ArchiveError::Settings(format!(
                "{why}; give a folder or s3://bucket/prefix"
            )))
        };
        let rest = match text.split_once("://").filter(|(scheme, _)| !scheme.contains('/')) {
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("s3") => rest,
            Some(_) => return refuse("this kind of URL is no target (AWS_ENDPOINT_URL names the store)"),
            None if text.is_empty() => return refuse("the target is empty"),
            None if text.starts_with("s3:") => return refuse("two slashes must follow s3:"),
            None => return Ok(Self::Folder(text.into())),
        };
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "-._".contains(c);
        if !bucket.starts_with(char::is_alphanumeric) || !bucket.chars().all(is_plain) {
            return refuse("a bucket's name has only letters, digits, dots and dashes");
        }
        let names = prefix.split('/').filter(|name| !name.is_empty());
        if names
            .clone()
            .any(|name| matches!(name, "." | "..") || name.contains(char::is_control))
        {
            return refuse("a prefix cannot contain `.`, `..` or control characters");
        }
        Ok(Self::S3 {
            bucket: bucket.to_owned(),
            prefix: names.flat_map(|name| [name, "/"]).collect(),
            options: Box::default(),
        })
    }

    /// Sets the options of a bucket.
    ///
    /// # Errors
    /// If they ask for the encryption of a folder.
    pub fn with(mut self, chosen: StoreOptions) -> Result<Self, ArchiveError> {
        match &mut self {
            Self::S3 { options, .. } => **options = chosen,
            Self::Folder(_) if chosen.kms_key.is_some() => {
                return Err(ArchiveError::Settings(format!(
                    "{self} is a folder, which --s3-kms-key (ZEBU_S3_KMS_KEY) cannot encrypt; give s3://bucket/prefix"
                )));
            }
            Self::Folder(_) => {}
        }
        Ok(self)
    }

    /// Returns whether this is meant to be a backup, rather than a data directory or a file.
    pub fn is_backup(&self) -> bool {
        let Self::Folder(root) = self else { return true };
        let names = Folder(root.clone()).top().unwrap_or_default();
        names
            .iter()
            .any(|name| name == MANIFEST || Part::number_of(name).is_some())
    }

    /// Returns a warning if the settings name several sources of credentials. It is also logged at the first request.
    pub fn warning(&self) -> Option<String> {
        let Self::S3 { options, .. } = self else { return None };
        s3::warning(options, &std::env::vars_os().collect())
    }

    pub(super) fn objects(&self) -> Result<Arc<dyn Objects>, ArchiveError> {
        Ok(match self {
            Self::Folder(root) => Arc::new(Folder(root.clone())),
            Self::S3 {
                bucket,
                prefix,
                options,
            } => Arc::new(s3::Client::new(
                bucket,
                prefix,
                options,
                &std::env::vars_os().collect(),
            )?),
        })
    }

    pub(super) fn damaged(&self, key: &str, why: impl Into<String>) -> ArchiveError {
        ArchiveError::Damaged {
            place: format!("{}/{key}", self.to_string().trim_end_matches('/')),
            why: why.into(),
        }
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Folder(root) => root.display().fmt(f),
            Self::S3 { bucket, prefix, .. } => write!(f, "s3://{bucket}/{}", prefix.trim_end_matches('/')),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spare_slashes_name_the_same_prefix() {
        for text in ["s3://b/x/y z", "S3://b//x/y z/"] {
            assert_eq!(Target::parse(text).unwrap().to_string(), "s3://b/x/y z");
        }
    }

    #[test]
    fn folder_refuses_a_key_for_encryption() {
        let options = StoreOptions {
            kms_key: Some("k".to_owned()),
            ..StoreOptions::default()
        };
        assert!(Target::parse("s3://b").unwrap().with(options.clone()).is_ok());
        assert!(Target::parse("folder").unwrap().with(options).is_err());
    }

    #[test]
    fn mistyped_urls_do_not_become_folders() {
        for text in [
            "",
            "s3:/b",
            "s3://",
            "s3://../x",
            "gs://b",
            "s3://b/../c",
            "s3://key:hidden@b/x",
        ] {
            assert!(!Target::parse(text).unwrap_err().to_string().contains("hidden"));
        }
    }
}
