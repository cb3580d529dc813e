//! Parses `~/.aws/config` and `~/.aws/credentials`.

use std::collections::BTreeMap;

/// The keys of a section in lower case, with their text as it was written. A key that is nested below `s3 =` is
/// named `s3.KEY`.
pub(super) type Section = BTreeMap<String, String>;

/// The sections of a file, by kind and name: `[profile a]` is `("profile", "a")`, and `[a]` is `("", "a")`.
#[derive(Default)]
pub(super) struct Ini(BTreeMap<(&'static str, String), Section>);

impl Ini {
    /// Lines that are neither a header nor a key are skipped, because they may be meant for another tool.
    pub(super) fn parse(bytes: &[u8]) -> Self {
        let mut sections = BTreeMap::<_, Section>::new();
        let mut header = None;
        // The last key without a value, and its indentation.
        let mut parent = None::<(String, usize)>;
        for whole in zebu_proto::text::decode(bytes).lines() {
            let line = whole.trim();
            if line.starts_with(['#', ';']) {
                continue;
            }
            if let Some(rest) = line.strip_prefix('[') {
                let named = kind_and_name(rest.split(']').next().unwrap_or_default().trim());
                sections.entry(named.clone()).or_default();
                (header, parent) = (Some(named), None);
            } else if let (Some(header), Some((key, text))) = (&header, line.split_once(['=', ':'])) {
                let key = key.trim().to_lowercase();
                let indentation = whole.chars().take_while(|c| c.is_whitespace()).count();
                let is_empty = plain(text).is_empty();
                // A `services` section has only nested values, also after a paste has lost the indentation.
                parent.take_if(|(_, outer)| indentation <= *outer && (is_empty || header.0 != "services"));
                let key = match &parent {
                    // An empty value that is followed by a stray space begins no nested keys.
                    Some((service, _)) if !service.starts_with("aws_") => format!("{service}.{key}"),
                    _ => key,
                };
                if !is_empty {
                    sections.entry(header.clone()).or_default().insert(key, text.to_owned());
                } else if parent.is_none() {
                    parent = Some((key, indentation));
                }
            }
        }
        Self(sections)
    }

    pub(super) fn section(&self, kind: &'static str, name: &str) -> Option<&Section> {
        self.0.get(&(kind, name.to_owned()))
    }

    /// Returns the keys of a profile. People mix up which of the files wants the word `profile`, so both forms count.
    pub(super) fn profile(&self, name: &str) -> Option<Section> {
        let forms = ["", "profile"].into_iter().filter_map(|kind| self.section(kind, name));
        forms.cloned().reduce(|mut keys, later| {
            keys.extend(later);
            keys
        })
    }
}

fn kind_and_name(header: &str) -> (&'static str, String) {
    let (first, rest) = header.split_once(char::is_whitespace).unwrap_or_default();
    let kind = ["profile", "services"].into_iter().find(|kind| *kind == first);
    let name = if kind.is_some() { rest } else { header };
    (kind.unwrap_or_default(), unquoted(name).to_owned())
}

/// Returns a value without quotes, and without a comment at its end.
pub(super) fn plain(text: &str) -> &str {
    let mut marks = text.match_indices(['#', ';']).map(|(at, _)| at);
    let comment = marks.find(|at| text[..*at].ends_with(char::is_whitespace));
    unquoted(&text[..comment.unwrap_or(text.len())])
}

fn unquoted(text: &str) -> &str {
    text.trim().trim_matches(['"', '\''])
}
