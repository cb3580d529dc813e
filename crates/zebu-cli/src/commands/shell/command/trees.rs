//! Parses the commands that list or copy subtrees.

use std::time::Duration;

use regex_lite::Regex;
use zebu_client::subtree::{Changes, Existing};
use zebu_proto::Acl;

use super::acls::EntryPattern;
use super::{Given, UsageError, choice};
use crate::common::path::NodePath;
use crate::common::rises::Counters;
use crate::common::{acl, options};

/// `tree`, `find` or `du`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Survey {
    pub(crate) path: NodePath,
    /// How many levels below `path` to show.
    pub(crate) depth: Option<usize>,
    pub(crate) view: View,
}

/// What a [`Survey`] shows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum View {
    Tree,
    Find(Box<Filter>),
    Usage { with_units: bool },
}

/// The conditions of `find`. A node must meet all that are given.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Filter {
    pub(crate) name: Option<Pattern>,
    pub(crate) data: Option<Pattern>,
    pub(crate) acl: Option<EntryPattern>,
    pub(crate) is_ephemeral: Option<bool>,
    /// Bounds for the time since the data was last set.
    pub(crate) older: Option<Duration>,
    pub(crate) newer: Option<Duration>,
    pub(crate) is_childless: bool,
    pub(crate) depth_min: usize,
    /// Whether the ACLs of the nodes are shown.
    pub(crate) prints_acl: bool,
    /// Whether the nodes are deleted.
    pub(crate) deletes: bool,
    /// Whether they are also deleted where a replacement cannot be noticed.
    pub(crate) is_forced: bool,
}

/// A regular expression that can be compared.
#[derive(Clone, Debug)]
pub(crate) struct Pattern(pub(crate) Regex);

impl Pattern {
    /// `text` is what the user has written for `regex`.
    fn new(text: &str, regex: &str) -> Result<Self, UsageError> {
        let compiled = Regex::new(regex).map(Self);
        compiled.map_err(|error| UsageError::Pattern(text.into(), error.to_string()))
    }

    pub(super) fn of_glob(glob: &str) -> Result<Self, UsageError> {
        Self::new(glob, &regex_of(glob))
    }
}

impl PartialEq for Pattern {
    fn eq(&self, other: &Self) -> bool {
        self.0.as_str() == other.0.as_str()
    }
}

impl Eq for Pattern {}

/// `cp`, `mv`, `export` or `import`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Transfer {
    pub(crate) route: Route,
    /// The ACL that all nodes get in place of their own.
    pub(crate) acl: Option<Vec<Acl>>,
    /// `None` makes existing nodes an error.
    pub(crate) existing: Option<Existing>,
    /// `None` keeps all sequence counters and versions, and fails if that is impossible or takes long.
    pub(crate) counters: Option<Counters>,
    /// What a copy or an export does about changes of its source.
    pub(crate) changes: Changes,
    /// Whether an import only shows its plan.
    pub(crate) is_dry_run: bool,
}

/// Where the nodes of a [`Transfer`] come from and go. Without a file, the standard streams are used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Route {
    Copy(NodePath, NodePath),
    Move(NodePath, NodePath),
    Export(NodePath, Option<String>),
    Import(Option<NodePath>, Option<String>),
}

impl Given {
    pub(super) fn survey(&mut self, view: View) -> Result<Survey, UsageError> {
        let option = if self.has("d") { "d" } else { "maxdepth" };
        let depth = self.number(option, "depth", 0, i32::MAX.into())?;
        Ok(Survey {
            path: NodePath::parse(self.next_word().as_deref().unwrap_or("/"))?,
            depth: depth.and_then(|depth| depth.try_into().ok()),
            view,
        })
    }

    pub(super) fn filter(&self) -> Result<Filter, UsageError> {
        let age = |option: &'static str| {
            let parse = |text| options::duration_with_unit(text).map_err(|_| UsageError::Duration(option, text.into()));
            self.value(option).map(parse).transpose()
        };
        if self.has("delete") && self.arguments.len() == 0 {
            return Err(UsageError::Combination("-delete needs a path"));
        }
        // This is what an unset variable leaves, and as a regular expression it matches everything.
        if self.has("delete") && [self.value("name"), self.value("data")].contains(&Some("")) {
            return Err(UsageError::Combination(
                "-delete takes no empty pattern; -data '^$' chooses znodes without data",
            ));
        }
        // A delete cannot be made to depend on the ACL, which may change after the search.
        if self.has("delete") && (self.has("acl") || self.has("printacl")) {
            return Err(UsageError::Combination(
                "-delete cannot be combined with -acl or -printacl",
            ));
        }
        let depth_min = self.number("mindepth", "depth", 0, i32::MAX.into())?;
        Ok(Filter {
            older: age("older")?,
            newer: age("newer")?,
            is_childless: self.has("empty"),
            depth_min: depth_min.and_then(|depth| depth.try_into().ok()).unwrap_or(0),
            deletes: self.has("delete"),
            is_forced: self.has("force"),
            name: self.value("name").map(Pattern::of_glob).transpose()?,
            data: self.value("data").map(|regex| Pattern::new(regex, regex)).transpose()?,
            acl: self.value("acl").map(EntryPattern::parse).transpose()?,
            prints_acl: self.has("printacl"),
            is_ephemeral: match self.value("type") {
                None => None,
                Some("e" | "ephemeral") => Some(true),
                Some("p" | "persistent") => Some(false),
                Some(other) => return Err(choice(other, "ephemeral, persistent")),
            },
        })
    }

    pub(super) fn transfer(
        &mut self,
        route: fn(&mut Self) -> Result<Route, UsageError>,
    ) -> Result<Transfer, UsageError> {
        Ok(Transfer {
            route: route(self)?,
            is_dry_run: self.has("dry-run"),
            changes: if self.has("mixed") {
                Changes::Accepted
            } else {
                Changes::Refused
            },
            acl: self.value("acl").map(acl::parse).transpose()?,
            existing: match (self.has("overwrite"), self.has("keep")) {
                (true, true) => return Err(UsageError::Combination("-overwrite and -keep exclude each other")),
                (true, false) => Some(Existing::Overwrite),
                (false, keeps) => keeps.then_some(Existing::Keep),
            },
            counters: match self.value("counters") {
                None => None,
                Some("raise") => Some(Counters::Raise),
                Some("try") => Some(Counters::Try),
                Some("leave") => Some(Counters::Leave),
                Some(other) => return Err(choice(other, "raise, try, leave")),
            },
        })
    }

    pub(super) fn file(&mut self) -> Option<String> {
        self.next_word().filter(|file| file != "-")
    }

    pub(super) fn import(&mut self) -> Result<Route, UsageError> {
        let path = match self.arguments.as_slice() {
            [] => None,
            [file] if !file.text.starts_with('/') => None,
            _ => Some(self.path()?),
        };
        Ok(Route::Import(path, self.file()))
    }
}

/// Translates a pattern with `*`, `?`, `[a-z]`, `[!a-z]`, `[[:alpha:]]` and `\`.
fn regex_of(glob: &str) -> String {
    let literal = |c: char| regex_lite::escape(&c.to_string());
    let (mut regex, mut in_class) = ("^".to_owned(), false);
    let mut chars = glob.chars().peekable();
    while let Some(c) = chars.next() {
        match (c, in_class) {
            ('*', false) => regex.push_str(".*"),
            ('?', false) => regex.push('.'),
            ('[', false) => {
                regex.push(c);
                regex.extend(chars.next_if(|next| matches!(next, '!' | '^')).map(|_| '^'));
                regex.extend(chars.next_if_eq(&']').map(literal));
                in_class = true;
            }
            ('[', true) if chars.peek() == Some(&':') => {
                regex.push(c);
                regex.extend(chars.by_ref().take_while(|next| *next != ']'));
                regex.push(']');
            }
            ('-' | ']', true) => {
                regex.push(c);
                in_class = c == '-';
            }
            ('\\', _) => regex.push_str(&literal(chars.next().unwrap_or(c))),
            _ => regex.push_str(&literal(c)),
        }
    }
    regex + "$"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brackets_mean_what_they_mean_to_a_shell() {
        for (glob, matching, other) in [
            ("[[:alpha:]]*", "a1", "1a"),
            ("[![:digit:]_]", "a", "_"),
            ("[]*]", "]", "a"),
        ] {
            let regex = Regex::new(&regex_of(glob)).unwrap();
            assert!(regex.is_match(matching) && !regex.is_match(other), "{glob}");
        }
        assert!(Regex::new(&regex_of("[[:letter:]]")).is_err());
    }
}
