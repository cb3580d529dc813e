//! Users and their passwords.

use std::collections::BTreeMap;

use zebu_proto::Secret;

/// Prefix of JAAS options that define a user. The user name follows the prefix, and the option's value is the password.
pub(crate) const PREFIX: &str = "user_";

/// The users in a JAAS section.
#[derive(Clone, Debug, Default)]
pub(crate) struct Users(BTreeMap<String, Secret>);

impl Users {
    /// Adds a user if `option` defines one, replacing any earlier password for that user.
    pub(crate) fn add_option(&mut self, option: &str, value: &Secret) {
        if let Some(name) = option.strip_prefix(PREFIX) {
            self.0.insert(name.to_owned(), value.clone());
        }
    }

    /// Replaces a user's password, if the user exists.
    pub(crate) fn replace_password(&mut self, name: &str, password: Secret) {
        if let Some(known) = self.0.get_mut(name) {
            *known = password;
        }
    }

    /// Returns all users with their passwords.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &Secret)> {
        self.0.iter().map(|(name, password)| (&**name, password))
    }

    /// Returns a user's password.
    pub(crate) fn password(&self, name: &str) -> Option<&Secret> {
        self.0.get(name)
    }
}
