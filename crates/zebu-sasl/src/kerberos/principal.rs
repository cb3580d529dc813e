//! User and service names.

use std::fmt;

use super::error::KerberosError;

/// A principal, such as `zookeeper/host.example.com@EXAMPLE.COM`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Principal {
    /// The parts before the `@`. For a service, these are its name and its host.
    pub(crate) parts: Vec<String>,
    /// The realm, or an empty string if none is given.
    pub(crate) realm: String,
}

impl Principal {
    /// Parses a principal. A backslash makes the next `/` or `@` literal. If the text contains no realm, the realm is
    /// empty.
    ///
    /// # Errors
    /// If the name or any of its parts is empty, or if no realm follows the `@`.
    pub(crate) fn parse(text: &str) -> Result<Self, KerberosError> {
        let mut fields = vec![String::new()];
        let mut is_realm = false;
        let mut characters = text.chars();
        while let Some(character) = characters.next() {
            match character {
                '@' if !is_realm => {
                    is_realm = true;
                    fields.push(String::new());
                }
                '/' if !is_realm => fields.push(String::new()),
                '\\' => fields
                    .last_mut()
                    .into_iter()
                    .for_each(|field| field.extend(characters.next())),
                _ => fields.last_mut().into_iter().for_each(|field| field.push(character)),
            }
        }
        if fields.iter().any(String::is_empty) {
            return Err(KerberosError::InvalidPrincipal(text.to_owned()));
        }
        let realm = if is_realm { fields.pop() } else { None };
        Ok(Self {
            parts: fields,
            realm: realm.unwrap_or_default(),
        })
    }

    /// Returns a service's host, which is the second part of its name.
    #[must_use]
    pub(crate) fn host(&self) -> Option<&str> {
        self.parts.get(1).map(String::as_str)
    }

    /// Returns whether this is a KDC's ticket-granting service.
    pub(crate) fn is_ticket_granting(&self) -> bool {
        self.parts.first().is_some_and(|name| name == "krbtgt")
    }

    /// Returns the principal `krbtgt/<realm>@<home>`. A ticket for this principal is issued by the KDC of `home`, and
    /// lets a client request tickets from the KDC of `realm`.
    pub(crate) fn ticket_granting(realm: &str, home: &str) -> Self {
        Self {
            parts: vec!["krbtgt".to_owned(), realm.to_owned()],
            realm: home.to_owned(),
        }
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, part) in self.parts.iter().enumerate() {
            if index > 0 {
                f.write_str("/")?;
            }
            escape(part, f)?;
        }
        if self.realm.is_empty() {
            return Ok(());
        }
        f.write_str("@")?;
        escape(&self.realm, f)
    }
}

/// Writes one part of a name with backslash escapes. Unescaped, a slash would look like the separator between name and
/// host, and a line feed would start a new log line.
fn escape(part: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    for character in part.chars() {
        match character {
            '/' | '@' | '\\' => write!(f, "\\{character}")?,
            _ if character.is_control() => write!(f, "{}", character.escape_default())?,
            _ => write!(f, "{character}")?,
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn principal_has_parts_and_realm() {
        let principal = Principal::parse("zookeeper/host.example.com@EXAMPLE.COM").unwrap();
        assert_eq!(principal.parts, ["zookeeper", "host.example.com"]);
        assert_eq!(
            (principal.realm.as_str(), principal.host()),
            ("EXAMPLE.COM", Some("host.example.com"))
        );
        assert_eq!(principal.to_string(), "zookeeper/host.example.com@EXAMPLE.COM");
        assert_eq!(Principal::parse("bob").unwrap().realm, "");
    }

    #[test]
    fn escaped_separators_belong_to_the_name() {
        let principal = Principal::parse(r"bob\@work\/home@HOME").unwrap();
        assert_eq!(principal.parts, ["bob@work/home"]);
        assert_eq!(principal.to_string(), r"bob\@work\/home@HOME");
    }

    #[test]
    fn name_stays_on_one_line() {
        let principal = Principal {
            parts: vec!["bob\nroot".to_owned()],
            realm: "HOME\r".to_owned(),
        };
        assert_eq!(principal.to_string(), r"bob\nroot@HOME\r");
    }

    #[test]
    fn principal_with_an_empty_part_is_refused() {
        for text in ["", "@HOME", "zk/@HOME", "/host@HOME", "bob@"] {
            assert!(Principal::parse(text).is_err(), "{text:?}");
        }
    }
}
