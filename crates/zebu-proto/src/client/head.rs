//! Finds the path of a request of which only the beginning is known.

use alloc::borrow::Cow;

use super::MultiHeader;
use crate::jute::Reader;
use crate::{OpCode, RequestedAcl, Stat};

/// Returns the path in `head`, the beginning of a request's record. For a multi, this is the path of the longest element
/// that begins in `head`. The path may be invalid, and is cut where `head` ends.
#[must_use]
pub fn path_in_head(op: OpCode, head: &[u8]) -> Option<Cow<'_, str>> {
    let path = match op {
        OpCode::Multi | OpCode::MultiRead => longest_element(head)?,
        OpCode::Auth | OpCode::Sasl | OpCode::SetWatches | OpCode::SetWatches2 => return None,
        // Every other request that has a path begins with it.
        _ => head,
    };
    let (len, rest) = path.split_first_chunk()?;
    let path = &rest[..rest.len().min(u32::from_be_bytes(*len) as usize)];
    path.starts_with(b"/")
        .then(|| alloc::string::String::from_utf8_lossy(path))
}

/// Returns `head` from the record of the first of its longest elements on.
fn longest_element(head: &[u8]) -> Option<&[u8]> {
    let mut reader = Reader::new(head);
    let mut longest = (0, None);
    while let Ok(MultiHeader { kind, done: false, .. }) = MultiHeader::decode(&mut reader) {
        let (record, mut bytes) = (reader.rest(), 0);
        let is_whole = pass_element(kind, &mut reader, &mut bytes).is_some();
        if bytes > longest.0 {
            longest = (bytes, Some(record));
        }
        if !is_whole {
            break;
        }
    }
    longest.1
}

/// Reads the record of an element, and adds the announced lengths of its path and data to `bytes`.
fn pass_element(kind: i32, reader: &mut Reader<'_>, bytes: &mut i64) -> Option<()> {
    let op = OpCode::from_i32(kind)?;
    let has_data = op.is_create() || op == OpCode::SetData;
    for _ in 0..=u8::from(has_data) {
        *bytes += i64::from(reader.clone().int("length").ok()?);
        reader.buffer("path or data").ok()?;
    }
    if op.is_create() {
        RequestedAcl::decode(reader).ok()?;
    }
    if op == OpCode::CreateTtl {
        reader.long("ttl").ok()?;
    }
    match op {
        OpCode::Exists | OpCode::GetData | OpCode::GetChildren | OpCode::GetChildren2 => {
            reader.bool("watch").ok().map(drop)
        }
        OpCode::FilteredList => reader.bool("watch").and_then(|_| reader.byte("filter")).ok().map(drop),
        OpCode::CheckStat => reader.int("version").and_then(|_| Stat::decode(reader)).ok().map(drop),
        _ => reader.int("flags, version, limit or options").ok().map(drop),
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;
    use crate::AclList;
    use crate::client::{CreateRequest, MultiOp, MultiRequest, Request};

    #[test]
    fn multi_is_named_after_its_longest_element_wherever_it_is_cut() {
        let (version, data) = (-1, [0; 1000]);
        let create = CreateRequest {
            op: OpCode::CreateTtl,
            path: "/new".into(),
            data: None,
            acl: RequestedAcl::List(AclList::OPEN),
            flags: 5,
            ttl_ms: 1,
        };
        let ops = vec![
            MultiOp::Check {
                path: "/lock".into(),
                version,
            },
            MultiOp::Create(create),
            MultiOp::SetData {
                path: "/big".into(),
                data: Some(&data),
                version,
            },
        ];
        let body = Request::Multi(MultiRequest { ops }).to_vec();
        let mut paths: vec::Vec<_> = (0..body.len())
            .filter_map(|end| path_in_head(OpCode::Multi, &body[..end]))
            .collect();
        paths.dedup();
        assert_eq!(paths, ["/", "/l", "/lo", "/loc", "/lock", "/big"]);
    }

    #[test]
    fn other_requests_are_named_after_their_path_and_secrets_are_not() {
        let body = b"\0\0\0\x02/adata";
        assert_eq!(path_in_head(OpCode::SetData, body).as_deref(), Some("/a"));
        assert_eq!(path_in_head(OpCode::Sasl, body), None);
        assert_eq!(path_in_head(OpCode::SetData, b"\xff\xff\xff\xffdata"), None);
    }
}
