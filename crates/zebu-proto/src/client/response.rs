//! Decodes the record that follows the [`ReplyHeader`](super::ReplyHeader) of a successful reply.
//!
//! A reply does not name its operation, so the client chooses the function by the request that it sent. Each function
//! ignores bytes after the record, and fails if the record ends early, a length is out of range, or a string is null.
//!
//! Source: the `*Response` records in `org.apache.zookeeper.proto`.

use alloc::string::String;
use alloc::vec::Vec;

use super::MultiHeader;
use crate::jute::{DecodeError, DecodeErrorKind, Reader};
use crate::{Acl, AclList, Stat};

/// Decodes the path of a created node.
pub fn path(body: &[u8]) -> Result<String, DecodeError> {
    Ok(Reader::new(body).required_string("path")?.into_owned())
}

/// Decodes a node's Stat, from the reply to exists, setData or setACL.
pub fn stat(body: &[u8]) -> Result<Stat, DecodeError> {
    Stat::decode(&mut Reader::new(body))
}

/// Decodes a node's data and Stat. The data is `None` if it is null.
pub fn data(body: &[u8]) -> Result<(Option<Vec<u8>>, Stat), DecodeError> {
    let mut reader = Reader::new(body);
    let data = reader.buffer("data")?.map(<[u8]>::to_vec);
    Ok((data, Stat::decode(&mut reader)?))
}

/// Decodes a node's ACL and Stat.
pub fn acl(body: &[u8]) -> Result<(Vec<Acl>, Stat), DecodeError> {
    let mut reader = Reader::new(body);
    let acl = AclList::decode(&mut reader)?.map_or_else(Vec::new, |list| list.to_vec());
    Ok((acl, Stat::decode(&mut reader)?))
}

/// Decodes the names of a node's children, and the node's Stat.
pub fn children(body: &[u8]) -> Result<(Vec<String>, Stat), DecodeError> {
    let mut reader = Reader::new(body);
    let children = strings(&mut reader, "children")?;
    Ok((children, Stat::decode(&mut reader)?))
}

/// Decodes the total number of nodes below a node.
pub fn all_children_number(body: &[u8]) -> Result<i32, DecodeError> {
    Reader::new(body).int("totalNumber")
}

/// Decodes the paths of a session's ephemeral nodes.
pub fn ephemerals(body: &[u8]) -> Result<Vec<String>, DecodeError> {
    strings(&mut Reader::new(body), "ephemerals")
}

/// Decodes the list of identities that a connection has authenticated as. Each consists of an authentication scheme and
/// a user name.
pub fn identities(body: &[u8]) -> Result<Vec<(String, String)>, DecodeError> {
    let mut reader = Reader::new(body);
    let count = reader.count("clientInfo")?.unwrap_or(0);
    let mut identities = Vec::with_capacity(reader.capacity(count, 8));
    for _ in 0..count {
        let scheme = reader.required_string("authScheme")?.into_owned();
        let user = reader.required_string("user")?.into_owned();
        identities.push((scheme, user));
    }
    Ok(identities)
}

/// Decodes the reply to a multi request that contains only deletes. Returns the index and error code of the delete that
/// failed, or `None` if all succeeded.
///
/// The failed delete is the first one with a nonzero code: the server reports 0 for the deletes before it, and
/// `RuntimeInconsistency` for those after it.
pub fn deletes(body: &[u8]) -> Result<Option<(usize, i32)>, DecodeError> {
    let mut reader = Reader::new(body);
    let mut failed = None;
    for index in 0.. {
        let header = MultiHeader::decode(&mut reader)?;
        if header.done {
            break;
        }
        match header.kind {
            -1 => {
                let code = reader.int("err")?;
                if code != 0 && failed.is_none() {
                    failed = Some((index, code));
                }
            }
            2 => {}
            other => return Err(reader.error("type", DecodeErrorKind::Unknown(other))),
        }
    }
    Ok(failed)
}

/// Reads a vector of strings. A null vector is treated as empty.
fn strings(reader: &mut Reader<'_>, field: &'static str) -> Result<Vec<String>, DecodeError> {
    let count = reader.count(field)?.unwrap_or(0);
    let mut strings = Vec::with_capacity(reader.capacity(count, 4));
    for _ in 0..count {
        strings.push(reader.required_string(field)?.into_owned());
    }
    Ok(strings)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::jute::Write;

    fn results(elements: &[(i32, i32)]) -> Vec<u8> {
        let mut bytes = Vec::new();
        for &(kind, err) in elements {
            MultiHeader { kind, done: false, err }.encode(&mut bytes);
            if kind == -1 {
                bytes.int(err);
            }
        }
        MultiHeader::END.encode(&mut bytes);
        bytes
    }

    #[test]
    fn first_failed_element_of_a_multi_is_found() {
        assert_eq!(deletes(&results(&[])).unwrap(), None);
        assert_eq!(deletes(&results(&[(2, 0), (2, 0)])).unwrap(), None);
        assert_eq!(
            deletes(&results(&[(-1, 0), (-1, -111), (-1, -2)])).unwrap(),
            Some((1, -111))
        );
        assert!(deletes(&results(&[(7, 0)])).is_err());
    }

    #[test]
    fn truncated_answers_are_errors_and_never_panic() {
        let mut bytes = Vec::new();
        bytes.int(2);
        bytes.string("a");
        bytes.string("b");
        Stat::default().encode(&mut bytes);
        for end in 0..bytes.len() {
            assert!(children(&bytes[..end]).is_err(), "{end}");
        }
        assert_eq!(children(&bytes).unwrap().0, ["a", "b"]);
        // The element count is far too high for a message of this size. The decoder must not allocate memory for that
        // many elements.
        assert!(children(&i32::MAX.to_be_bytes()).is_err());
        assert!(identities(&i32::MAX.to_be_bytes()).is_err());
        assert!(acl(&i32::MAX.to_be_bytes()).is_err());
        assert!(data(&i32::MAX.to_be_bytes()).is_err());
        assert!(deletes(&results(&[(2, 0)])[..10]).is_err());
    }
}
