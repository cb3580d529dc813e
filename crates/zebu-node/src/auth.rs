//! Authenticates clients from the credentials in their authentication packets.
//!
//! Source: `org.apache.zookeeper.server.auth.DigestAuthenticationProvider`, `IPAuthenticationProvider`.

use alloc::string::String;
use alloc::vec::Vec;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use sha1::{Digest, Sha1};
use sha2::{Sha224, Sha256, Sha384, Sha512};
use sha3::{Sha3_224, Sha3_256, Sha3_384, Sha3_512};
use subtle::ConstantTimeEq as _;
pub use zebu_proto::DigestAlgorithm;
use zebu_proto::Id;
use zebu_tree::Settings;
use zebu_tree::access::{DIGEST, IP, SUPER, scheme_in_acls};

/// Authentication settings.
#[derive(Clone, Debug, Default)]
pub struct AuthConfig {
    /// Hash function for the digest scheme.
    pub algorithm: DigestAlgorithm,
    /// Whether the digest authentication scheme is turned off. Corresponds to
    /// `DigestAuthenticationProvider.enabled=false`.
    pub digest_disabled: bool,
    /// `DigestAuthenticationProvider.superDigest`: a client with this digest has all permissions.
    pub super_digest: Option<String>,
}

/// Checks the credentials in an authentication packet, and returns the identities that the client has authenticated as.
/// The caller must add them to the connection. Returns `None` if authentication fails; the caller must then close the
/// connection.
#[must_use]
pub fn authenticate(config: &AuthConfig, scheme: &str, auth: Option<&[u8]>, address: &str) -> Option<Vec<Id>> {
    match scheme {
        DIGEST if !config.digest_disabled => {
            let digest = digest(config.algorithm, &String::from_utf8_lossy(auth?));
            let is_super = (config.super_digest.as_deref()).is_some_and(|known| is_same_digest(known, &digest));
            let mut ids = Vec::with_capacity(2);
            if is_super {
                ids.push(Id::new(SUPER, ""));
            }
            ids.push(Id::new(DIGEST, &digest));
            Some(ids)
        }
        IP => Some(alloc::vec![Id::new(IP, address)]),
        _ => None,
    }
}

/// Converts `user:password` to `user:base64(hash(user:password))`.
#[must_use]
pub fn digest(algorithm: DigestAlgorithm, user_and_password: &str) -> String {
    let user = user_and_password.split(':').next().unwrap_or_default();
    let mut digest = String::from(user);
    digest.push(':');
    STANDARD.encode_string(hash(algorithm, user_and_password.as_bytes()), &mut digest);
    digest
}

/// Compares two results of [`digest`] in a time that does not depend on where they differ.
#[must_use]
pub fn is_same_digest(one: &str, other: &str) -> bool {
    one.as_bytes().ct_eq(other.as_bytes()).into()
}

/// Returns the user name that whoAmI reports for an identity: the part before the colon for the digest scheme,
/// otherwise the whole id. Empty if the scheme cannot be used in ACLs. Source: `AuthUtil.getUser`.
#[must_use]
pub fn user_name<'a>(id: &'a Id, settings: &Settings) -> &'a str {
    match id.id.split_once(':') {
        _ if id.scheme != IP && !settings.has_scheme(scheme_in_acls(id)) => "",
        Some((user, _)) if id.scheme == DIGEST => user,
        _ => &id.id,
    }
}

fn hash(algorithm: DigestAlgorithm, bytes: &[u8]) -> Vec<u8> {
    match algorithm {
        DigestAlgorithm::Md5 => md5::Md5::digest(bytes).to_vec(),
        DigestAlgorithm::Sha1 => Sha1::digest(bytes).to_vec(),
        DigestAlgorithm::Sha224 => Sha224::digest(bytes).to_vec(),
        DigestAlgorithm::Sha256 => Sha256::digest(bytes).to_vec(),
        DigestAlgorithm::Sha384 => Sha384::digest(bytes).to_vec(),
        DigestAlgorithm::Sha512 => Sha512::digest(bytes).to_vec(),
        DigestAlgorithm::Sha3_224 => Sha3_224::digest(bytes).to_vec(),
        DigestAlgorithm::Sha3_256 => Sha3_256::digest(bytes).to_vec(),
        DigestAlgorithm::Sha3_384 => Sha3_384::digest(bytes).to_vec(),
        DigestAlgorithm::Sha3_512 => Sha3_512::digest(bytes).to_vec(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected values were captured from a Java server.
    #[test]
    fn digests_match_java_zookeeper() {
        assert_eq!(
            digest(DigestAlgorithm::Sha1, "bob:pw"),
            "bob:ikIaKsbtGweaHnb/jKn7OHqbunM="
        );
        assert_eq!(
            digest(DigestAlgorithm::Sha3_256, "super:test"),
            "super:cRy/KPYuDpW/dtsepniTMpuiuupnWgdU9txltIfv3hA="
        );
        assert!(digest(DigestAlgorithm::Sha1, "abc").starts_with("abc:"));
    }

    #[test]
    fn the_super_digest_grants_the_super_identity() {
        let config = AuthConfig {
            super_digest: Some(digest(DigestAlgorithm::Sha1, "super:x")),
            ..AuthConfig::default()
        };
        assert_eq!(
            authenticate(&config, "digest", Some(b"super:x"), "").unwrap()[0],
            Id::new("super", "")
        );
        assert_eq!(authenticate(&config, "digest", Some(b"super:y"), "").unwrap().len(), 1);
        assert_eq!(authenticate(&config, "digest", None, ""), None);
        assert_eq!(authenticate(&config, "world", Some(b"anyone"), ""), None);
        assert_eq!(
            authenticate(&config, "ip", None, "1.2.3.4"),
            Some(alloc::vec![Id::new("ip", "1.2.3.4")])
        );
    }
}
