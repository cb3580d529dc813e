//! The passwords with which clients resume their sessions.
//!
//! Java ZooKeeper's password is *public*: anybody can compute it from the session's id. With a key in the JAAS file, the
//! password is an HMAC of the id, which every member can check without any state.

use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;
use subtle::ConstantTimeEq as _;
use zebu_proto::session::{self, PASSWORD_BYTES, Password};
use zebu_proto::{Secret, SessionId};

use crate::{LoginError, Section};

const KEY: &str = "sessionKey";
const STAGE: &str = "sessionPasswords";
/// Every client has a password and its id, and can test guesses of the key against them.
const KEY_BYTES_MIN: usize = 32;

/// A step on the way from public to secret passwords.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    /// There is no key.
    #[default]
    Public,
    /// Both kinds are accepted, and public ones are issued.
    Accept,
    /// Both kinds are accepted, and secret ones are issued.
    Issue,
    /// Only secret ones are accepted.
    Require,
}

/// Which session passwords a server issues and accepts. The default is Java's behaviour.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SessionPasswords {
    stage: Stage,
    /// Empty if and only if the stage is [`Stage::Public`].
    key: Secret,
}

impl SessionPasswords {
    /// Reads the options `sessionKey` and `sessionPasswords`, which Java ZooKeeper ignores.
    ///
    /// # Errors
    ///
    /// If the key is short or missing, or the stage is unknown.
    pub fn of(section: &Section) -> Result<Self, LoginError> {
        let has_option = |name| move |entry: &&crate::Entry| entry.option(name).is_some();
        let Some(entry) = [KEY, STAGE]
            .into_iter()
            .find_map(|name| section.entries().find(has_option(name)))
        else {
            return Ok(Self::default());
        };
        let invalid = |option, allowed| LoginError::InvalidOption {
            place: entry.place(),
            option,
            allowed,
        };
        let key = entry.needed(KEY)?.clone();
        if key.reveal().len() < KEY_BYTES_MIN {
            return Err(invalid(
                KEY,
                "at least 32 random characters, as from openssl rand -hex 32",
            ));
        }
        let stage = section.entries().find_map(|entry| entry.option(STAGE));
        let stage = match stage.map(Secret::reveal) {
            Some("accept") => Stage::Accept,
            Some("issue") => Stage::Issue,
            Some("require") | None => Stage::Require,
            Some(_) => return Err(invalid(STAGE, "accept, issue or require")),
        };
        Ok(Self { stage, key })
    }

    /// Returns the value of `sessionPasswords`, or `None` without a key.
    #[must_use]
    pub const fn stage(&self) -> Option<&'static str> {
        match self.stage {
            Stage::Public => None,
            Stage::Accept => Some("accept"),
            Stage::Issue => Some("issue"),
            Stage::Require => Some("require"),
        }
    }

    /// Returns a number by which members can compare their keys. It is no session's password, because no session has the id 0.
    #[must_use]
    pub fn key_check(&self) -> Option<u32> {
        let [a, b, c, d, ..] = self.secret(SessionId::NONE)?;
        Some(u32::from_be_bytes([a, b, c, d]))
    }

    /// Returns the password for a client of `session`, or `None` if it gets the public one.
    #[must_use]
    pub fn issue(&self, session: SessionId) -> Option<Password> {
        self.issues_secrets().then(|| self.secret(session))?
    }

    /// Returns whether a client may resume `session` with `password`.
    #[must_use]
    pub fn accepts(&self, session: SessionId, password: &[u8]) -> bool {
        let is_secret = self.secret(session).is_some_and(|secret| secret.ct_eq(password).into());
        is_secret || (self.stage != Stage::Require && password == session::password(session))
    }

    /// Returns whether the passwords that `other` issues are accepted.
    #[must_use]
    pub fn accepts_those_of(&self, other: &Self) -> bool {
        match other.issues_secrets() {
            true => self.key == other.key,
            false => self.stage != Stage::Require,
        }
    }

    const fn issues_secrets(&self) -> bool {
        matches!(self.stage, Stage::Issue | Stage::Require)
    }

    fn secret(&self, session: SessionId) -> Option<Password> {
        let key = (self.stage != Stage::Public).then(|| self.key.reveal())?;
        let mac = Hmac::<Sha256>::new_from_slice(key.as_bytes()).ok()?;
        let hash = mac.chain_update(session.0.to_be_bytes()).finalize().into_bytes();
        hash.first_chunk::<PASSWORD_BYTES>().copied()
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::JaasFile;

    const SESSION: SessionId = SessionId(7);

    fn read(options: &str) -> Result<SessionPasswords, String> {
        let options = options.replace("KEY", "sessionKey=\"0123456789abcdef0123456789abcdef\"");
        let text = format!("Server {{ a.B required user_a=b {options}; }};");
        let file = JaasFile::parse(Path::new("jaas.conf"), text.as_bytes(), &|_| None).unwrap();
        SessionPasswords::of(file.section("Server").unwrap()).map_err(|error| error.to_string())
    }

    #[test]
    fn each_stage_accepts_the_passwords_of_its_neighbours() {
        let stages = ["", "KEY sessionPasswords=accept", "KEY sessionPasswords=issue", "KEY"];
        let stages = stages.map(|options| read(options).unwrap());
        let accepted = stages.each_ref().map(|server| {
            stages.each_ref().map(|issuer| {
                let password = issuer.issue(SESSION).unwrap_or_else(|| session::password(SESSION));
                assert!(!server.accepts(SESSION.next(), &password) && !server.accepts(SESSION, &password[..15]));
                assert_eq!(server.accepts(SESSION, &password), server.accepts_those_of(issuer));
                u8::from(server.accepts_those_of(issuer))
            })
        });
        assert_eq!(accepted, [[1, 1, 0, 0], [1, 1, 1, 1], [1, 1, 1, 1], [0, 0, 1, 1]]);
    }

    /// Members of different releases must agree. The value is from `openssl dgst -sha256 -hmac KEY`.
    #[test]
    fn secret_password_is_the_start_of_the_hmac_of_the_id() {
        let password = read("KEY").unwrap().issue(SESSION).unwrap();
        assert_eq!(u128::from_be_bytes(password), 0x2cef_4987_9a2e_1d0a_b517_167d_e08e_904b);
        let other = read("sessionKey=\"1123456789abcdef0123456789abcdef\"").unwrap();
        assert!(!other.accepts(SESSION, &password) && !other.accepts_those_of(&read("KEY").unwrap()));
    }

    #[test]
    fn mistakes_are_refused_without_the_key_in_the_message() {
        for (options, expected) in [
            ("sessionKey=hunter2", "32 random characters"),
            ("sessionPasswords=accept", "sessionKey is missing"),
            ("KEY sessionPasswords=hunter2", "accept, issue or require"),
        ] {
            let error = read(options).unwrap_err();
            assert!(error.contains(expected) && !error.contains("hunter2"), "{error}");
        }
    }
}
