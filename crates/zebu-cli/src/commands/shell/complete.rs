//! Completes the word at the cursor. The first word completes to a command, a word starting with a dash to an option,
//! and one starting with a slash to a path.

use zebu_client::child_path;

use super::context::Context;
use super::spec::{COMMANDS, Spec};
use super::words::{self, Unfinished, Word};
use crate::common::path::NodePath;

/// A possible completion of the word at the cursor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Candidate {
    /// Text shown in the list of candidates.
    pub(crate) display: String,
    /// Text that replaces the word, including any quotes.
    pub(crate) replacement: String,
}

/// Returns the completions for the last word of `line`, and the byte offset at which that word starts.
pub(crate) fn complete(context: &Context, line: &str) -> (usize, Vec<Candidate>) {
    let Unfinished { before, last, start } = words::split_unfinished(line);
    let candidates = match before.split_first() {
        None => commands(&last),
        Some((name, rest)) => {
            let spec = Spec::find(&name.text);
            if last.starts_with('-') {
                options(spec, &last)
            } else if last.starts_with('/') {
                paths(context, &last)
            } else {
                words_for(spec, rest, &last)
            }
        }
    };
    (start, candidates)
}

fn commands(prefix: &str) -> Vec<Candidate> {
    COMMANDS
        .iter()
        .filter(|spec| {
            spec.name
                .get(..prefix.len())
                .is_some_and(|start| start.eq_ignore_ascii_case(prefix))
        })
        .map(|spec| word(spec.name, " "))
        .collect()
}

fn options(spec: Option<&Spec>, prefix: &str) -> Vec<Candidate> {
    let options = spec.map_or(&[][..], |spec| spec.options);
    options
        .iter()
        .map(|option| format!("-{}", option.name))
        .filter(|option| option.starts_with(prefix))
        .map(|option| word(&option, " "))
        .collect()
}

/// Returns completions for an argument that does not start with `-` or `/`. If the argument is still empty and the
/// command expects a path, suggests `/`.
fn words_for(spec: Option<&Spec>, before: &[Word], prefix: &str) -> Vec<Candidate> {
    let Some(spec) = spec else { return Vec::new() };
    let due = before.iter().filter(|word| !word.text.starts_with('-')).count();
    match spec.arguments.get(due).map(|argument| argument.name) {
        Some("path" | "target") if prefix.is_empty() => vec![word("/", "")],
        Some("command") => commands(prefix),
        Some("on|off") => ["on", "off"]
            .into_iter()
            .filter(|choice| choice.starts_with(prefix))
            .map(|choice| word(choice, " "))
            .collect(),
        Some(_) | None => Vec::new(),
    }
}

fn word(text: &str, end: &str) -> Candidate {
    Candidate {
        display: text.into(),
        replacement: format!("{text}{end}"),
    }
}

/// Completes a path. Offers nothing while disconnected, because a key press must never block waiting for a connection.
fn paths(context: &Context, prefix: &str) -> Vec<Candidate> {
    let Some((parent, name)) = prefix.rsplit_once('/') else {
        return Vec::new();
    };
    let parent = if parent.is_empty() { "/" } else { parent };
    let Ok(path) = NodePath::parse(parent) else {
        return Vec::new();
    };
    let client = match context.client() {
        Ok(client) if context.is_connected() => client,
        Ok(_) | Err(_) => return Vec::new(),
    };
    // Offer nothing if the parent does not exist, or if the user lacks permission to read its children.
    let Ok((mut children, _)) = client.children(&context.chroot().full(&path), false) else {
        return Vec::new();
    };
    children.retain(|child| child.starts_with(name));
    children.sort_unstable();
    children
        .into_iter()
        .map(|child| Candidate {
            replacement: words::quote(&child_path(parent, &child)),
            display: child,
        })
        .collect()
}
