//! Maps a client's authenticated name to the id used in ACLs.
//!
//! A Kerberos principal is first reduced to a short name by Hadoop-style `auth_to_local` rules. Unlike Hadoop,
//! ZooKeeper then appends the principal's host and realm again, unless it is configured to omit them.
//!
//! Source: `SaslServerCallbackHandler.handleAuthorizeCallback` and `KerberosName` of Java ZooKeeper.

use regex_lite::{Captures, Regex};

use crate::SaslError;

/// Rules that map a Kerberos principal to the id used in ACLs. Names without a realm, such as those of users who log in
/// with a password, are left unchanged.
#[derive(Clone, Debug)]
pub struct NameRules {
    rules: Vec<Rule>,
    default_realm: String,
    removes_host: bool,
    removes_realm: bool,
}

/// An error in a list of rules.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid rule {rule:?}: {problem}")]
pub struct RuleError {
    rule: String,
    problem: String,
}

#[derive(Clone, Debug)]
enum Rule {
    /// The `DEFAULT` rule: for a principal in the default realm, the id is the first part of the name.
    Default,
    Rewrite(Rewrite),
}

/// `RULE:[parts:format](pattern)s/from/to/g`.
#[derive(Clone, Debug)]
struct Rewrite {
    /// Number of name components that a principal must have for this rule to apply. For example, `service/host@REALM`
    /// has two.
    parts: usize,
    /// Template for the string that the rule builds from a principal. `$0` stands for the realm, and `$1` and `$2` for
    /// the first and second name components.
    format: String,
    /// The rule applies only if this pattern matches the entire string built from `format`.
    pattern: Option<Regex>,
    substitution: Option<Substitution>,
}

#[derive(Clone, Debug)]
struct Substitution {
    from: Regex,
    to: String,
    is_global: bool,
}

impl NameRules {
    /// Parses whitespace-separated rules in Hadoop syntax (`security.auth_to_local`). `default_realm` comes from
    /// `krb5.conf`.
    ///
    /// # Errors
    ///
    /// If a rule is invalid.
    pub fn parse(rules: &str, default_realm: &str) -> Result<Self, RuleError> {
        let mut parsed = Vec::new();
        let mut rest = rules.trim();
        while !rest.is_empty() {
            let error = |problem: &str| RuleError {
                rule: rest.to_owned(),
                problem: problem.to_owned(),
            };
            let (rule, after) = match rest.strip_prefix("DEFAULT") {
                Some(after) => (Rule::Default, after),
                None => rewrite(rest).map_err(|problem| error(&problem))?,
            };
            parsed.push(rule);
            rest = after.trim_start();
        }
        Ok(Self {
            rules: parsed,
            default_realm: default_realm.to_owned(),
            removes_host: false,
            removes_realm: false,
        })
    }

    /// Sets whether to remove the host and the realm from ids (`kerberos.removeHostFromPrincipal`,
    /// `kerberos.removeRealmFromPrincipal`).
    #[must_use]
    pub const fn removing(mut self, host: bool, realm: bool) -> Self {
        self.removes_host = host;
        self.removes_realm = realm;
        self
    }

    /// Converts a client's authenticated name into the id that identifies the client in ACLs.
    ///
    /// # Errors
    ///
    /// If the name has a realm but is malformed, for example with more than one `/` before the realm.
    pub(crate) fn id(&self, name: &str) -> Result<String, SaslError> {
        let Some((service_and_host, realm)) = name.split_once('@') else {
            return Ok(name.to_owned());
        };
        let (service, host) = match service_and_host.split_once('/') {
            Some((service, host)) => (service, Some(host)),
            None => (service_and_host, None),
        };
        if host.is_some_and(|host| host.contains('/')) || realm.contains(['/', '@']) {
            return Err(SaslError::Invalid("a principal has at most a name, a host and a realm"));
        }
        let parts = [Some(realm), Some(service), host];
        let mut shorts = self
            .rules
            .iter()
            .filter_map(|rule| rule.apply(&parts, &self.default_realm));
        // Use only the first rule that applies. If the name that it produces still contains a host or realm, use the
        // client's full principal name as the id.
        let Some(mut id) = shorts.next().filter(|short| !short.contains(['/', '@'])) else {
            return Ok(name.to_owned());
        };
        if let Some(host) = host.filter(|_| !self.removes_host) {
            id.extend(["/", host]);
        }
        if !self.removes_realm {
            id.extend(["@", realm]);
        }
        Ok(id)
    }
}

impl Rule {
    /// Applies the rule to a principal, given as realm, name and host. Returns the resulting short user name, or `None`
    /// if the rule does not match.
    fn apply(&self, parts: &[Option<&str>; 3], default_realm: &str) -> Option<String> {
        let rewrite = match self {
            Self::Default => return parts[1].filter(|_| parts[0] == Some(default_realm)).map(str::to_owned),
            Self::Rewrite(rewrite) => rewrite,
        };
        if parts.iter().flatten().count() != rewrite.parts + 1 {
            return None;
        }
        let text = expand(&rewrite.format, |number| parts.get(number).copied().flatten())?;
        if rewrite.pattern.as_ref().is_some_and(|pattern| !pattern.is_match(&text)) {
            return None;
        }
        let Some(Substitution { from, to, is_global }) = &rewrite.substitution else {
            return Some(text);
        };
        let replacement = |found: &Captures<'_>| {
            let group = |number| found.get(number).map_or("", |group| group.as_str());
            fill(to, from.captures_len(), group).unwrap_or_default()
        };
        let limit = if *is_global { 0 } else { 1 };
        Some(from.replacen(&text, limit, replacement).into_owned())
    }
}

/// Replaces each `$N` in a format string with the result of calling `text(N)`. Returns `None` if any call returns
/// `None`.
fn expand<'a>(format: &str, text: impl Fn(usize) -> Option<&'a str>) -> Option<String> {
    let mut pieces = format.split('$');
    let mut expanded = pieces.next()?.to_owned();
    for piece in pieces {
        let digits = piece.bytes().take_while(u8::is_ascii_digit).count();
        expanded.push_str(text(piece[..digits].parse().ok()?)?);
        expanded.push_str(&piece[digits..]);
    }
    Some(expanded)
}

/// Expands the replacement template `to`, like `java.util.regex.Matcher`. `$N` stands for the text of capture group N,
/// where N is the longest run of digits that is a valid group number. A backslash escapes the next character. Returns
/// `None` if a referenced group does not exist.
fn fill<'a>(to: &str, groups: usize, group: impl Fn(usize) -> &'a str) -> Option<String> {
    let mut filled = String::new();
    let mut chars = to.chars().peekable();
    while let Some(char) = chars.next() {
        match char {
            '\\' => filled.push(chars.next()?),
            '$' => {
                let digit = |char: &char| char.to_digit(10).map(|digit| digit as usize);
                let mut number = digit(&chars.next()?).filter(|number| *number < groups)?;
                while let Some(more) = chars.peek().and_then(digit).map(|next| 10 * number + next)
                    && more < groups
                {
                    number = more;
                    chars.next();
                }
                filled.push_str(group(number));
            }
            char => filled.push(char),
        }
    }
    Some(filled)
}

/// Parses the rule at the start of `text`. Returns the rule and the remaining text.
fn rewrite(text: &str) -> Result<(Rule, &str), String> {
    let form = || "expected DEFAULT or RULE:[parts:format](pattern)s/from/to/g".to_owned();
    let (head, after) = text
        .strip_prefix("RULE:[")
        .and_then(|rest| rest.split_once(']'))
        .ok_or_else(form)?;
    let (parts, format) = head.split_once(':').ok_or_else(form)?;
    let parts: usize = parts.parse().map_err(|_| form())?;
    let known = |number| (number <= parts.min(2)).then_some("");
    if expand(format, known).is_none() {
        return Err(format!("its format may contain $0 to ${}", parts.min(2)));
    }
    let (pattern, after) = match after.strip_prefix('(') {
        Some(rest) => {
            let (pattern, after) = rest.split_once(')').ok_or_else(form)?;
            (Some(regex(&format!("^(?:{pattern})$"))?), after)
        }
        None => (None, after),
    };
    let (substitution, after) = match after.strip_prefix("s/") {
        Some(rest) => {
            let (from, rest) = rest.split_once('/').ok_or_else(form)?;
            let (to, rest) = rest.split_once('/').ok_or_else(form)?;
            let from = regex(from)?;
            if fill(to, from.captures_len(), |_| "").is_none() {
                return Err("its replacement names a group that its pattern does not have".to_owned());
            }
            let substitution = Substitution {
                from,
                to: to.to_owned(),
                is_global: rest.starts_with('g'),
            };
            (Some(substitution), rest.strip_prefix('g').unwrap_or(rest))
        }
        None => (None, after),
    };
    let rewrite = Rewrite {
        parts,
        format: format.to_owned(),
        pattern,
        substitution,
    };
    Ok((Rule::Rewrite(rewrite), after))
}

fn regex(pattern: &str) -> Result<Regex, String> {
    Regex::new(pattern).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(rules: &str, host: bool, realm: bool, name: &str) -> String {
        let rules = NameRules::parse(rules, "HOME").unwrap().removing(host, realm);
        rules.id(name).unwrap()
    }

    /// The expected results were produced by Java ZooKeeper 3.9.5 with the default realm HOME.
    #[test]
    fn ids_match_java() {
        let default = "DEFAULT";
        let cases = [
            (default, false, false, "zk/h1@HOME", "zk/h1@HOME"),
            (default, true, false, "zk/h1@HOME", "zk@HOME"),
            (default, true, true, "zk/h1@HOME", "zk"),
            (default, true, true, "zk/h1@OTHER", "zk/h1@OTHER"),
            (default, true, true, "bob@OTHER", "bob@OTHER"),
            (default, true, true, "bob", "bob"),
            (default, true, true, "a/b/c", "a/b/c"),
            (
                "RULE:[2:$1](zk)s/zk/keeper/",
                false,
                false,
                "zk/h1@OTHER",
                "keeper/h1@OTHER",
            ),
            ("RULE:[2:$1](zk)s/zk/keeper/", true, true, "bob@OTHER", "bob@OTHER"),
            (
                "RULE:[1:$1@$0](.*@OTHER)s/@.*// DEFAULT",
                true,
                true,
                "bob@OTHER",
                "bob",
            ),
            ("RULE:[1:$1]s/(b)(o)/$2$1/g", true, true, "bobo@OTHER", "obob"),
            ("RULE:[1:$1@$0] RULE:[1:$1]", true, true, "bob@OTHER", "bob@OTHER"),
            (r"RULE:[1:$1]s/b/\$/", true, true, "bob@OTHER", "$ob"),
            ("RULE:[1:$1]s/(o)/$12[$0]/", true, true, "bob@OTHER", "bo2[o]b"),
            ("RULE:[1:x$1y]", true, true, "bob@OTHER", "xboby"),
            ("RULE:[1:$1](b)", true, true, "bob@OTHER", "bob@OTHER"),
            ("DEFAULTDEFAULT", true, true, "bob@HOME", "bob"),
            ("", true, true, "bob@HOME", "bob@HOME"),
        ];
        for (rules, host, realm, name, expected) in cases {
            assert_eq!(id(rules, host, realm, name), expected, "{rules} {name}");
        }
        let rules = NameRules::parse(default, "HOME").unwrap();
        assert!(rules.id("a/b/c@HOME").is_err());
    }

    #[test]
    fn invalid_rules_are_refused() {
        for rules in [
            "x",
            "RULE:[1:$2]",
            "RULE:[1:$]",
            "RULE:[1:$1](a",
            "RULE:[1:$1]s/[/x/",
            "RULE:[1:$1]s/a/$1/",
            "DEFAULT RULE:[x:$1]",
        ] {
            assert!(NameRules::parse(rules, "").is_err(), "{rules}");
        }
        assert!(NameRules::parse("", "").is_ok());
    }
}
