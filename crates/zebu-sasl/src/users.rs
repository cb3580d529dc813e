//! Users and their passwords.

use std::collections::BTreeMap;

use zebu_proto::Secret;

/// Prefix of JAAS options that define a user. The user name follows the prefix, and the option's value is the password.
pub(crate) const PREFIX: &str = "user_";
/// Prefix of JAAS options with a second password of a user. Java ZooKeeper ignores them.
const PREVIOUS: &str = "previous_";

/// One password of a user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UserPassword {
    /// The user's name, as written in the JAAS file.
    pub user: String,
    /// The password.
    pub password: Secret,
    /// Whether the user is changing from this password to another one.
    pub is_previous: bool,
}

/// The users in a JAAS section.
#[derive(Clone, Debug, Default)]
pub(crate) struct Users {
    current: BTreeMap<String, UserPassword>,
    /// An entry counts only beside a current password, so that removing `user_NAME` always removes the user.
    previous: BTreeMap<String, UserPassword>,
}

impl Users {
    /// Adds a password if `option` defines one, replacing an earlier option of that name.
    pub(crate) fn add_option(&mut self, option: &str, value: &Secret) {
        let (passwords, name, is_previous) = match (option.strip_prefix(PREFIX), option.strip_prefix(PREVIOUS)) {
            (Some(name), _) => (&mut self.current, name, false),
            (_, Some(name)) if !value.is_empty() => (&mut self.previous, name, true),
            _ => return,
        };
        let password = UserPassword {
            user: name.to_owned(),
            password: value.clone(),
            is_previous,
        };
        passwords.insert(name.to_owned(), password);
    }

    /// Replaces a user's current password, if the user exists.
    pub(crate) fn replace_password(&mut self, name: &str, password: Secret) {
        if let Some(known) = self.current.get_mut(name) {
            known.password = password;
        }
    }

    /// Returns the names of all users, in order.
    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.current.keys().map(String::as_str)
    }

    /// Returns the names that have a previous password, and no current one.
    pub(crate) fn strays(&self) -> impl Iterator<Item = &str> {
        let names = self.previous.keys().map(String::as_str);
        names.filter(|name| !self.current.contains_key(*name))
    }

    /// Returns a user's current password, and the previous one if that is another.
    pub(crate) fn passwords(&self, name: &str) -> [Option<&UserPassword>; 2] {
        let current = self.current.get(name);
        let is_other = |previous: &&UserPassword| current.is_some_and(|current| current.password != previous.password);
        [current, self.previous.get(name).filter(is_other)]
    }
}
