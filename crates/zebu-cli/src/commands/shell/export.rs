//! The format of `export` and `import`: one JSON document on each line.
//!
//! ```text
//! {"zebuExport":2}
//! {"path":"/app","data":"text","acl":[{"scheme":"world","id":"anyone","perms":"cdrwa"}],"version":3,"counter":8}
//! {"path":"/app/item-0000000007","dataBase64":"/w==","acl":[...],"sequential":true}
//! {"end":true}
//! ```
//!
//! Format 1 lacks `version` and `counter`. Programs that know only that format refuse format 2 by its first line.
//!
//! The last line shows that the export is complete, because a pipe does not report that its writer has failed.

use std::io::{self, Write};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde::{Deserialize, Serialize};
use serde_json::{Deserializer, Value};
use zebu_client::subtree::{Node, Numbers, relative};
use zebu_proto::{Acl, Owner, path, text};

use crate::common::acl;

pub(super) const HEAD: &str = r#"{"zebuExport":2}"#;
pub(super) const HEAD_WITHOUT_NUMBERS: &str = r#"{"zebuExport":1}"#;
pub(super) const END: &str = r#"{"end":true}"#;

/// One node. Without `data` and `dataBase64`, its data is null.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Record {
    path: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    data: Option<String>,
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
pub(super) fn write(node: Node, out: &mut dyn Write) -> io::Result<()> {
    let is_plain = |text: &str| text.chars().all(|c| !c.is_control() || c.is_ascii_whitespace());
    let text = node.data.as_deref().and_then(|data| str::from_utf8(data).ok());
    let data = text.filter(|text| is_plain(text)).map(str::to_owned);
    let grant = |Acl { perms, id }| Grant {
        scheme: id.scheme,
        id: id.id,
        perms: acl::letters(perms),
    };
    let record = Record {
        path: node.path,
        data_base64: node.data.filter(|_| data.is_none()).map(|data| BASE64.encode(data)),
        data,
        acl: node.acl.into_iter().map(grant).collect(),
        sequential: node.is_sequential,
        version: node.numbers.version.cast_signed(),
        counter: node.numbers.counter.cast_signed(),
    };
    writeln!(out, "{}", serde_json::to_string(&record)?)
}

/// Parses a whole export, in any encoding and with any line breaks. All nodes are in the subtree of the first one.
///
/// # Errors
/// Says what is wrong, and where.
pub(super) fn parse(bytes: Vec<u8>) -> Result<Vec<Node>, String> {
    let text = match String::from_utf8(bytes) {
        Ok(text) if text.starts_with(HEAD) || text.starts_with(HEAD_WITHOUT_NUMBERS) => text,
        Ok(text) => text::decode(text.as_bytes()),
        Err(error) => text::decode(error.as_bytes()),
    };
    let mut values = Deserializer::from_str(&text).into_iter::<Value>();
    match &values.next().ok_or("it is empty")?.unwrap_or_default()["zebuExport"] {
        Value::Null => return Err(format!("it is not an export, which starts with {HEAD}")),
        version if version != 1 && version != 2 => {
            return Err(format!("it has format {version}, which needs a newer zebu"));
        }
        _ => {}
    }
    let mut nodes: Vec<Node> = Vec::new();
    loop {
        let value = match values.next() {
            Some(Ok(value)) => value,
            Some(Err(error)) if !error.is_eof() => return Err(error.to_string()),
            _ => return Err(format!("it is incomplete: the last line, {END}, is missing")),
        };
        let end = values.byte_offset();
        let here = |reason| format!("line {}: {reason}", text[..end].lines().count());
        if value["end"] == true {
            return values
                .next()
                .map_or(Ok(nodes), |_| Err(here("more text follows the end".into())));
        }
        let node = node(value).map_err(here)?;
        if let Some(root) = nodes.first().filter(|root| relative(&node.path, &root.path).is_none()) {
            return Err(here(format!("{} is not below {}", node.path, root.path)));
        }
        nodes.push(node);
    }
}

fn node(value: Value) -> Result<Node, String> {
    let record = Record::deserialize(value).map_err(|error| error.to_string())?;
    if !path::is_valid(&record.path) {
        return Err(format!("{:?} is not a valid path", record.path));
    }
    if record.acl.is_empty() {
        return Err("the ACL is empty".into());
    }
    let acl = record
        .acl
        .iter()
        .map(|Grant { scheme, id, perms }| acl::parse_entry(&format!("{scheme}:{id}:{perms}")));
    Ok(Node {
        acl: acl.collect::<Result<_, _>>().map_err(|error| error.to_string())?,
        data: match (record.data, record.data_base64) {
            (text, None) => text.map(String::into_bytes),
            (None, Some(text)) => Some(BASE64.decode(text).map_err(|error| format!("dataBase64: {error}"))?),
            (Some(_), Some(_)) => return Err("data and dataBase64 exclude each other".into()),
        },
        path: record.path,
        owner: Owner::None,
        numbers: Numbers {
            counter: record.counter.try_into().map_err(|_| "the counter is negative")?,
            version: record.version.cast_unsigned(),
        },
        is_sequential: record.sequential,
    })
}
