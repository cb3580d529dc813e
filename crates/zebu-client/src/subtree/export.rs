//! The format of `export` and `import`: one JSON document on each line.
//!
//! ```text
//! {"zebuExport":2}
//! {"path":"/app","data":"text","acl":[{"scheme":"world","id":"anyone","perms":"cdrwa"}],"version":3,"counter":8}
//! {"path":"/app/item-0000000007","dataBase64":"/w==","acl":[...],"sequential":true}
//! {"end":true}
//! ```
//!
//! Format 1 lacks `version` and `counter`. Format 3 adds `container` and `ttl`, and is used only for exports that need
//! them. A program refuses a format that it does not know by the first line.
//!
//! The last line shows that the export is complete, because a pipe does not report that its writer has failed.

use std::io::{self, Write};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde::{Deserialize, Deserializer, Serialize};
use zebu_proto::{Acl, Owner, path};

use super::{Node, Numbers};
use crate::{acl, json};

/// The first line.
pub const HEAD: &str = r#"{"zebuExport":2}"#;
/// The first line of format 1.
pub const HEAD_WITHOUT_NUMBERS: &str = r#"{"zebuExport":1}"#;
/// The first line of format 3.
pub const HEAD_WITH_KINDS: &str = r#"{"zebuExport":3}"#;
/// The last line.
pub const END: &str = r#"{"end":true}"#;

/// One node. Earlier releases write neither `data` nor `dataBase64` if its data is null.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Record {
    path: String,
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "present")]
    data: Option<TextOrNull>,
    #[serde(skip_serializing_if = "Option::is_none")]
    data_base64: Option<String>,
    acl: Vec<Grant>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    sequential: bool,
    #[serde(default, skip_serializing_if = "is_zero")]
    version: i32,
    /// The number of the next sequential child.
    #[serde(default, skip_serializing_if = "is_zero")]
    counter: i32,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    container: bool,
    /// The time to live, in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    ttl: Option<i64>,
}

#[derive(Serialize, Deserialize)]
struct TextOrNull(Option<String>);

/// Tells a field that is null from one that is missing.
fn present<'de, D: Deserializer<'de>>(field: D) -> Result<Option<TextOrNull>, D::Error> {
    TextOrNull::deserialize(field).map(Some)
}

#[allow(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
const fn is_zero(number: &i32) -> bool {
    *number == 0
}

#[derive(Serialize, Deserialize)]
struct Grant {
    scheme: String,
    id: String,
    perms: String,
}

/// Writes the line of a node.
///
/// # Errors
/// Those of `out`.
pub fn write(node: Node, out: &mut dyn Write) -> io::Result<()> {
    let (data, data_base64) = match node.data.map(String::from_utf8) {
        None => (None, None),
        Some(Ok(text)) if is_plain(&text) => (Some(text), None),
        Some(Ok(text)) => (None, Some(BASE64.encode(text))),
        Some(Err(error)) => (None, Some(BASE64.encode(error.as_bytes()))),
    };
    let grant = |Acl { perms, id }| Grant {
        scheme: id.scheme,
        id: id.id,
        perms: acl::letters(perms),
    };
    let record = Record {
        path: node.path,
        data: data_base64.is_none().then_some(TextOrNull(data)),
        data_base64,
        acl: node.acl.into_iter().map(grant).collect(),
        sequential: node.is_sequential,
        version: node.numbers.version.cast_signed(),
        counter: node.numbers.counter.cast_signed(),
        container: node.owner == Owner::Container,
        ttl: match node.owner {
            Owner::Ttl(ms) => Some(ms),
            Owner::None | Owner::Session(_) | Owner::Container => None,
        },
    };
    writeln!(out, "{}", json::escaped(serde_json::to_string(&record)?))
}

/// Returns whether text has no control characters but white space.
fn is_plain(text: &str) -> bool {
    // Without an early exit, the compiler tests many bytes at once.
    let is_printable_ascii = text.bytes().fold(true, |all, byte| all & (b' '..=b'~').contains(&byte));
    is_printable_ascii || text.chars().all(|c| !c.is_control() || c.is_ascii_whitespace())
}

/// Returns the reason of an error. Its line and column count from the start of a document, not of the file.
pub(super) fn without_place(error: &serde_json::Error) -> String {
    let text = error.to_string();
    text.rsplit_once(" at line ")
        .map_or(&*text, |(reason, _)| reason)
        .to_owned()
}

/// Parses the document of a node. Also returns whether it says what the data is.
pub(super) fn node(text: &str) -> Result<(Node, bool), String> {
    let record: Record = serde_json::from_str(text).map_err(|error| without_place(&error))?;
    path::check(&record.path).map_err(|flaw| format!("{:?} is not a valid path: {flaw}", record.path))?;
    if record.acl.is_empty() {
        return Err("the ACL is empty".into());
    }
    let entries = (1..).zip(&record.acl);
    let acl = entries
        .map(|(number, Grant { scheme, id, perms })| acl::parse_entry(&format!("{scheme}:{id}:{perms}"), number));
    let states_data = record.data.is_some() || record.data_base64.is_some();
    let node = Node {
        acl: acl.collect::<Result<_, _>>().map_err(|error| error.to_string())?,
        data: match (record.data.and_then(|data| data.0), record.data_base64) {
            (text, None) => text.map(String::into_bytes),
            (None, Some(text)) => Some(BASE64.decode(text).map_err(|error| format!("dataBase64: {error}"))?),
            (Some(_), Some(_)) => return Err("data and dataBase64 exclude each other".into()),
        },
        path: record.path,
        owner: match (record.container, record.ttl) {
            (false, None) => Owner::None,
            (true, None) => Owner::Container,
            (false, Some(ms @ 1..=Owner::TTL_MS_MAX)) => Owner::Ttl(ms),
            (false, Some(_)) => return Err(format!("ttl must be from 1 to {} milliseconds", Owner::TTL_MS_MAX)),
            (true, Some(_)) => return Err("container and ttl exclude each other".into()),
        },
        numbers: Numbers {
            counter: record.counter.try_into().map_err(|_| "the counter is negative")?,
            version: record.version.cast_unsigned(),
        },
        is_sequential: record.sequential,
    };
    Ok((node, states_data))
}
