//! Prints results as JSON, one document per command.
//!
//! Zxids and session ids are hexadecimal strings, as in all ZooKeeper tools, because many JSON parsers cannot represent
//! 64-bit integers. Times are in milliseconds since 1970. A node's data is normally a string in `data`. It is base64 in
//! `dataBase64` instead if it is not valid UTF-8, or with `get -b` or `get -x`.

use serde_json::{Value, json};
use zebu_proto::Acl;

use super::command::DataForm;
use super::error::ShellError;
use super::outcome::Outcome;
use crate::common::acl::letters;
use crate::common::json::{node, stat as stat_value};

/// Converts a result to JSON. The value is a complete document, except for [`Outcome::Path`], [`Outcome::Node`] and
/// [`Outcome::Warning`], which the caller combines with other results.
pub(crate) fn value(outcome: &Outcome) -> Value {
    match outcome {
        Outcome::Done | Outcome::Synced => json!({ "ok": true }),
        Outcome::Children {
            path, children, stat, ..
        } => json!({ "path": path, "children": children, "stat": stat_value(stat) }),
        Outcome::Path(path) => json!(path),
        Outcome::Node { json, .. } | Outcome::Report { json, .. } => json.clone(),
        Outcome::Data {
            path, data, form, stat, ..
        } => node(path, data.as_deref(), stat, *form == DataForm::Plain),
        Outcome::Stat { path, stat, .. } => json!({ "path": path, "stat": stat_value(stat) }),
        Outcome::Created(path) => json!({ "path": path }),
        Outcome::Acl {
            path, acl: list, stat, ..
        } => json!({ "path": path, "acl": acl(list), "stat": stat_value(stat) }),
        Outcome::Count(count) => json!({ "count": count }),
        Outcome::Paths(paths) => json!({ "paths": paths }),
        Outcome::Identities(identities) => {
            let identities: Vec<Value> = identities
                .iter()
                .map(|(scheme, user)| json!({ "scheme": scheme, "user": user }))
                .collect();
            json!({ "identities": identities })
        }
        Outcome::Quota { path, limits, usage } => {
            json!({ "path": path, "limits": limits.entries(), "usage": usage.entries() })
        }
        Outcome::Warning(text) | Outcome::Text(text) => json!({ "text": text }),
        Outcome::Named { name, text } => json!({ (*name): text }),
        Outcome::Connected { servers, session } => json!({ "servers": servers, "session": session.to_string() }),
        Outcome::History(lines) => {
            let lines: Vec<Value> = lines
                .iter()
                .map(|(number, line)| json!({ "number": number, "command": line }))
                .collect();
            json!({ "history": lines })
        }
    }
}

pub(super) fn acl(entries: &[Acl]) -> Value {
    let entry = |Acl { perms, id }: &Acl| json!({ "scheme": id.scheme, "id": id.id, "perms": letters(*perms) });
    entries.iter().map(entry).collect()
}

/// Converts an error to a JSON document.
pub(crate) fn error_value(error: &ShellError) -> Value {
    json!({ "error": {
        "code": error.code().map(|code| format!("{code:?}")),
        "path": error.path(),
        "message": error.to_string(),
        "hint": error.hint(),
    } })
}
