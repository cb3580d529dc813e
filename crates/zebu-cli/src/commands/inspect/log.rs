//! Prints the transactions in a log file.
//!
//! Each transaction is printed on one line, whereas the Java tool inserts a line break after each ACL.
//!
//! Source: `org.apache.zookeeper.server.persistence.TxnLogToolkit`.

use std::fs;
use std::io::Write;
use std::path::Path;
use std::sync::Arc;

use jiff::tz::TimeZone;
use zebu_proto::jute::DecodeError;
use zebu_proto::txn::{CreateTxn, CreateTxnKind, Txn, TxnRecord};
use zebu_proto::{AclList, Value, Zxid};
use zebu_store::records::{Record, Records, RecordsError};
use zebu_store::{LogFile, LogIterator, LogProblem, RealDisk, StoreError};

use super::{InspectError, RECORD_BYTES_MAX, one_line};
use crate::common::date::{self, date};

/// The first line printed for a log file. The database id is hard-coded to 0, the value that Java ZooKeeper writes,
/// because zebu uses that field of the file header for other data.
pub(super) const FIRST_LINE: &str = "ZooKeeper Transactional Log File with dbid 0 txnlog format version 2";

/// Prints all transactions, including those after a damaged one. Then checks whether a server would accept the file.
///
/// # Errors
/// If the file cannot be read, or a server would refuse it.
pub(super) fn print(path: &Path, zone: &TimeZone, out: &mut dyn Write) -> Result<(), InspectError> {
    writeln!(out, "{FIRST_LINE}")?;
    let mut first = None;
    let mut count = 0_u64;
    let printed = Records::open(path, RECORD_BYTES_MAX)
        .map_err(InspectError::from)
        .and_then(|records| {
            print_records(records, zone, out, |record| {
                first = first.or_else(|| record.zxid());
                count += 1;
            })
        });
    let is_whole = match printed {
        Ok(()) => true,
        // An incomplete record is not necessarily an error, because a server may still be writing it. Let `check` below
        // decide whether the file is damaged.
        Err(InspectError::Records(error)) if !matches!(error, RecordsError::Io { .. }) => false,
        Err(error) => return Err(error),
    };
    let checked = check(path, first.unwrap_or_default());
    if is_whole || checked.is_ok() {
        writeln!(out, "EOF reached after {count} txns.")?;
    }
    checked
}

/// Prints the records, calling `printed` for each one.
///
/// # Errors
/// If a record has an impossible length or no end mark, the file cannot be read, or the output cannot be written.
pub(super) fn print_records(
    mut records: Records,
    zone: &TimeZone,
    out: &mut dyn Write,
    mut printed: impl FnMut(&Record),
) -> Result<(), InspectError> {
    while let Some(record) = records.next()? {
        let line = shown(&record, zone);
        // Like Java ZooKeeper, print a transaction twice if its checksum is wrong: first with a `CRC ERROR` prefix,
        // then normally.
        if record.checksum != record.right_checksum() {
            writeln!(out, "CRC ERROR - {line}")?;
        }
        writeln!(out, "{line}")?;
        printed(&record);
    }
    Ok(())
}

/// Checks whether a server would accept a log file. `first` is the zxid of the first transaction, which is needed if
/// the file name does not include it.
fn check(path: &Path, first: Zxid) -> Result<(), InspectError> {
    let file = LogFile::at(&RealDisk, path).or_else(|error| match error {
        StoreError::Name { path } => Ok(LogFile {
            first,
            len: fs::metadata(&path)?.len(),
            path,
        }),
        error => Err(InspectError::from(error)),
    })?;
    let read = || {
        let mut log = LogIterator::open_file(Arc::new(RealDisk), file, RECORD_BYTES_MAX)?;
        while log.next()?.is_some() {}
        Ok(())
    };
    read().map_err(|error| match error {
        StoreError::Log(damage) if damage.problem == LogProblem::Checksum => InspectError::Checksum(damage),
        error => error.into(),
    })
}

/// Returns the output line for a record, even if its transaction cannot be decoded.
pub(super) fn shown(record: &Record, zone: &TimeZone) -> String {
    line(record, zone).unwrap_or_else(|error| {
        let zxid = record.zxid().unwrap_or_default();
        format!("zxid {zxid} at offset {}: {error}", record.offset)
    })
}

/// Returns the output line for the transaction in a record.
///
/// # Errors
/// If the transaction cannot be decoded.
pub(super) fn line(record: &Record, zone: &TimeZone) -> Result<String, DecodeError> {
    let TxnRecord { header, txn, .. } = TxnRecord::decode(&record.body)?;
    Ok(format!(
        "{} session 0x{:x} cxid 0x{:x} zxid 0x{:x} {}",
        date(header.time.0, zone, date::SHORT),
        header.session.0,
        header.cxid.0,
        header.zxid.0,
        text(&txn)
    ))
}

/// Returns the operation's name and fields as text.
fn text(txn: &Txn) -> String {
    match txn {
        Txn::Create(create) => create_text(create),
        Txn::Delete { path } => format!("delete '{}", one_line(path)),
        Txn::DeleteContainer { path } => format!("deleteContainer '{}", one_line(path)),
        Txn::SetData { path, data, version } => format!("setData {},{},{version}", one_line(path), data_text(data)),
        Txn::Reconfig { path, data, version } => format!("reconfig {},{},{version}", one_line(path), data_text(data)),
        Txn::SetAcl { path, acl, version } => format!("setACL '{},{},{version}", one_line(path), acl_text(acl)),
        Txn::Check { path, version } => format!("check '{},{version}", one_line(path)),
        Txn::Multi(elements) => {
            let elements: Vec<String> = elements.iter().map(text).collect();
            format!("multi {}", elements.join(";"))
        }
        Txn::CreateSession { timeout_ms } => format!("createSession {timeout_ms}"),
        Txn::CloseSession { paths } => {
            let paths = paths.iter().flatten().map(|path| format!("'{}", one_line(path)));
            format!("closeSession v{{{}}}", paths.collect::<Vec<_>>().join(","))
        }
        Txn::Error { err } => format!("error {err}"),
    }
}

fn create_text(create: &CreateTxn) -> String {
    let (path, data, acl) = (one_line(&create.path), data_text(&create.data), acl_text(&create.acl));
    let parent = create.parent_cversion;
    match create.kind {
        CreateTxnKind::Create { ephemeral } => format!("create {path},{data},{acl},{ephemeral},{parent}"),
        CreateTxnKind::Create2 { ephemeral } => format!("create2 {path},{data},{acl},{ephemeral},{parent}"),
        CreateTxnKind::Container => format!("createContainer {path},{data},{acl},{parent}"),
        CreateTxnKind::Ttl { ttl_ms } => format!("createTTL {path},{data},{acl},{parent},{ttl_ms}"),
    }
}

fn data_text(data: &Value) -> String {
    one_line(&String::from_utf8_lossy(data.as_bytes()))
}

fn acl_text(acl: &AclList) -> String {
    let entries = acl.to_vec().into_iter().map(|entry| {
        let (scheme, id) = (one_line(&entry.id.scheme), one_line(&entry.id.id));
        format!("{},s{{'{scheme},'{id}}}", entry.perms.0)
    });
    format!("[{}]", entries.collect::<Vec<_>>().join(", "))
}

#[cfg(test)]
mod tests {
    use super::super::testing::{inspected, log_with};
    use super::*;

    /// The expected lines were recorded from ZooKeeper 3.9.5's zkTxnLogToolkit.sh. The `create` line is an exception:
    /// its node data contains control characters, which zebu escapes.
    #[test]
    fn transactions_are_printed_as_in_java_zookeeper() {
        let create = Txn::Create(CreateTxn {
            kind: CreateTxnKind::Create { ephemeral: false },
            path: "/a60".into(),
            data: Value::from_option(Some(b"x\n\x1b")),
            acl: AclList::OPEN,
            parent_cversion: 60,
        });
        let delete = || Txn::Delete { path: "/b".into() };
        let txns = [
            (create, "create /a60,x\\n\\u{1b},[31,s{'world,'anyone}],false,60"),
            (Txn::CreateSession { timeout_ms: 30_000 }, "createSession 30000"),
            (Txn::Multi(vec![delete(), delete()]), "multi delete '/b;delete '/b"),
            (Txn::Error { err: -101 }, "error -101"),
        ];
        let mut expected = format!("{FIRST_LINE}\n");
        let mut written = Vec::new();
        for (number, (txn, line)) in (1..).zip(txns) {
            expected += &format!(
                "{} ms session 0x100 cxid 0x{number:x} zxid 0x{number:x} {line}\n",
                i64::MAX
            );
            written.push(txn);
        }
        let (_dir, log) = log_with(written);
        expected += "EOF reached after 4 txns.\n";
        assert_eq!(inspected(&log, false, false).unwrap(), expected);
    }

    #[test]
    fn transactions_after_a_wrong_checksum_are_printed_and_the_file_is_damaged() {
        let (_dir, log) = log_with((1..=3).map(|err| Txn::Error { err }));
        let mut bytes = fs::read(&log).unwrap();
        // Corrupt the first record's checksum, which comes right after the 16-byte file header.
        bytes[16 + 7] ^= 1;
        fs::write(&log, bytes).unwrap();
        let mut out = Vec::new();
        let error = print(&log, &TimeZone::UTC, &mut out).unwrap_err();
        let text = String::from_utf8(out).unwrap();
        let lines: Vec<_> = text.lines().filter_map(|line| line.rsplit_once(" zxid ")).collect();
        assert!(lines[0].0.starts_with("CRC ERROR - "), "{text}");
        let ends: Vec<_> = lines.iter().map(|(_, end)| *end).collect();
        assert_eq!(ends, ["0x1 error 1", "0x1 error 1", "0x2 error 2", "0x3 error 3"]);
        assert!(text.ends_with("\nEOF reached after 3 txns.\n"), "{text}");
        assert!(error.to_string().contains("zkTxnLogToolkit.sh -r "), "{error}");
    }

    #[test]
    fn copy_of_a_log_may_have_any_name() {
        let (dir, log) = log_with([Txn::Error { err: 1 }]);
        for name in ["log.1.bak", "monday", "snapshot.5"] {
            let copy = dir.path().join(name);
            fs::copy(&log, &copy).unwrap();
            let text = inspected(&copy, false, false).unwrap();
            assert!(text.ends_with("EOF reached after 1 txns.\n"), "{name}: {text}");
        }
    }
}
