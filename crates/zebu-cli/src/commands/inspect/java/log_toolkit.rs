//! `zkTxnLogToolkit.sh`: prints a transaction log, or writes a repaired or truncated copy of it.
//!
//! If the user aborts a checksum repair or `--chop` fails, this tool deletes the incomplete copy. A failed `--chop`
//! also exits with code 2. In contrast, the Java tool leaves the incomplete copy behind and exits with 0, so a script
//! could end up replacing the log with that copy.
//!
//! Source: `org.apache.zookeeper.server.persistence.TxnLogToolkit`, `org.apache.zookeeper.server.util.LogChopper`.

use std::io::{self, BufRead, Read as _, Write};
use std::path::{Path, PathBuf};

use clap::Args;
use jiff::tz::TimeZone;
use zebu_proto::Zxid;
use zebu_store::records::{Record, Records, RecordsError};

use super::INVALID_INVOCATION;
use super::new_file::{NewFile, with_ending};
use crate::commands::inspect::log::{self, FIRST_LINE};
use crate::commands::inspect::{InspectError, RECORD_BYTES_MAX};

/// Print the transactions in a log file, or write a copy of it. The file itself is never changed.
#[derive(Args)]
pub(super) struct LogToolkit {
    /// The log file.
    #[arg(value_name = "FILE")]
    path: PathBuf,
    /// Print all transactions. This is the default.
    #[arg(short = 'd', long = "dump")]
    _dump: bool,
    /// Write a copy with new checksums to FILE.fixed. Asks before it replaces a wrong checksum: the transaction itself may be
    /// damaged.
    #[arg(short, long)]
    recover: bool,
    /// With -r, print all transactions, not only those with a wrong checksum.
    #[arg(short, long)]
    verbose: bool,
    /// With -r, replace all wrong checksums without asking.
    #[arg(short, long)]
    yes: bool,
    /// Copy the log up to and including the transaction given by -z. The copy is named FILE.choppedZXID, with ZXID in
    /// decimal.
    #[arg(short, long, requires = "zxid")]
    chop: bool,
    /// The last transaction for -c, such as 0x100000003 or 4294967299.
    #[arg(short, long, value_parser = number)]
    zxid: Option<Zxid>,
}

/// How a user answers a question.
enum Answer {
    Yes,
    No,
    Abort,
}

impl LogToolkit {
    /// Runs the tool, reading answers to its prompts from `input`.
    pub(super) fn run(&self, input: &mut dyn BufRead, out: &mut dyn Write) -> Result<u8, InspectError> {
        let done = match self.zxid.filter(|_| self.chop) {
            Some(last) => self.chop(last, &mut Unfailing(out)),
            None if self.recover => self.recover(input, &mut Unfailing(out)),
            None => self.dump(out).map(|()| 0),
        };
        match done {
            Err(InspectError::Records(error @ RecordsError::Header(_))) => {
                out.flush()?;
                // Ignore any error from printing the message, because the exit code also reports the failure.
                let _ = writeln!(io::stderr(), "{error}");
                Ok(INVALID_INVOCATION)
            }
            done => done,
        }
    }

    fn dump(&self, out: &mut dyn Write) -> Result<(), InspectError> {
        let records = Records::open(&self.path, RECORD_BYTES_MAX)?;
        writeln!(out, "{FIRST_LINE}")?;
        let mut count = 0_u64;
        log::print_records(records, &TimeZone::system(), out, |_| count += 1)?;
        writeln!(out, "EOF reached after {count} txns.")?;
        Ok(())
    }

    fn recover(&self, input: &mut dyn BufRead, out: &mut dyn Write) -> Result<u8, InspectError> {
        let fixed = with_ending(&self.path, ".fixed");
        if fixed.exists() {
            let error = io::Error::new(io::ErrorKind::AlreadyExists, "Recovery file already exists");
            return Err(at(&fixed)(error));
        }
        let mut records = Records::open(&self.path, RECORD_BYTES_MAX)?;
        let mut copy = Copy::begin(&self.path, ".fixed", &records)?;
        writeln!(out, "{FIRST_LINE}")?;
        match self.copy_all(&mut records, &mut copy, input, out) {
            Ok(Some((count, corrected))) => {
                copy.finish()?;
                writeln!(out, "EOF reached after {count} txns.")?;
                let fixed = fixed.display();
                writeln!(
                    out,
                    "Recovery file {fixed} has been written with {corrected} fixed CRC error(s)"
                )?;
                Ok(0)
            }
            Ok(None) => {
                out.flush()?;
                // Ignore a failure to print this message: there is nothing left to do.
                let _ = writeln!(io::stderr(), "Recovery aborted.");
                Ok(0)
            }
            Err(InspectError::Records(error)) if !matches!(error, RecordsError::Io { .. }) => {
                // The rest of the log is unreadable. Like Java ZooKeeper, keep what was copied so far, because it is
                // still useful.
                copy.finish()?;
                Err(InspectError::EarlyEnd { copy: fixed, error })
            }
            Err(error) => Err(error),
        }
    }

    /// Copies all records. Returns how many records were copied and how many checksums were replaced, or `None` if the
    /// user aborts.
    fn copy_all(
        &self,
        records: &mut Records,
        copy: &mut Copy,
        input: &mut dyn BufRead,
        out: &mut dyn Write,
    ) -> Result<Option<(u64, u64)>, InspectError> {
        let zone = TimeZone::system();
        let (mut count, mut corrected) = (0, 0);
        while let Some(record) = records.next()? {
            let mut checksum = record.checksum;
            if checksum != record.right_checksum() {
                // Stop if the record cannot be decoded as a transaction. A server would reject it even with a correct
                // checksum.
                let line = log::line(&record, &zone).map_err(|error| RecordsError::NoTransaction {
                    offset: record.offset,
                    error,
                })?;
                writeln!(out, "CRC {} - {line}", if self.yes { "FIXED" } else { "ERROR" })?;
                match if self.yes { Answer::Yes } else { ask(input, out)? } {
                    Answer::Yes => {
                        checksum = record.right_checksum();
                        corrected += 1;
                    }
                    Answer::No => {}
                    Answer::Abort => return Ok(None),
                }
            }
            if self.verbose {
                writeln!(out, "{}", log::shown(&record, &zone))?;
            }
            copy.add(&record, checksum)?;
            count += 1;
        }
        Ok(Some((count, corrected)))
    }

    /// Copies the transactions up to `last`.
    fn chop(&self, last: Zxid, out: &mut dyn Write) -> Result<u8, InspectError> {
        let mut records = Records::open(&self.path, RECORD_BYTES_MAX)?;
        let mut copy = Copy::begin(&self.path, &format!(".chopped{}", last.0), &records)?;
        writeln!(out, "{FIRST_LINE}")?;
        let mut count = 0_u64;
        let mut previous = None;
        while let Some(record) = records.next()? {
            let right = record.right_checksum();
            if record.checksum != right {
                writeln!(out, "Got exception: CRC doesn't match {} vs {right}", record.checksum)?;
                return Ok(INVALID_INVOCATION);
            }
            let zxid = record.zxid().unwrap_or_default();
            if let Some(gap) = previous.and_then(|previous| gap(previous, zxid)) {
                writeln!(out, "{gap}")?;
            }
            if zxid > last {
                if previous != Some(last) {
                    writeln!(out, "This log does not contain zxid {:x}", last.0)?;
                    return self.not_chopped(out);
                }
                copy.finish()?;
                writeln!(out, "Chopping at {:x} new log has {count} records", last.0)?;
                return Ok(0);
            }
            copy.add(&record, record.checksum)?;
            previous = Some(zxid);
            count += 1;
        }
        writeln!(out, "EOF reached after {count} txns.")?;
        self.not_chopped(out)
    }

    fn not_chopped(&self, out: &mut dyn Write) -> Result<u8, InspectError> {
        let name = self.path.file_name().unwrap_or_default();
        writeln!(out, "Got exception: Failed to chop {}", name.display())?;
        Ok(INVALID_INVOCATION)
    }
}

/// A writer that ignores errors, so that the log is still copied if the output pipe closes early, as in
/// `zkTxnLogToolkit.sh -r -y log.1 | head`.
struct Unfailing<'a>(&'a mut dyn Write);

impl Write for Unfailing<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let _ = self.0.write_all(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        let _ = self.0.flush();
        Ok(())
    }
}

/// A copy of a log file.
struct Copy {
    /// The name of the copy, for errors.
    path: PathBuf,
    file: NewFile,
}

impl Copy {
    fn begin(original: &Path, ending: &str, records: &Records) -> Result<Self, InspectError> {
        let path = with_ending(original, ending);
        let mut file = NewFile::beside(original, ending).map_err(at(&path))?;
        file.write_all(records.header()).map_err(at(&path))?;
        Ok(Self { path, file })
    }

    fn add(&mut self, record: &Record, checksum: i64) -> Result<(), InspectError> {
        let mut bytes = Vec::new();
        record.encode(checksum, &mut bytes);
        self.file.write_all(&bytes).map_err(at(&self.path))
    }

    fn finish(self) -> Result<(), InspectError> {
        self.file.finish().map_err(at(&self.path))
    }
}

fn at(path: &Path) -> impl FnOnce(io::Error) -> InspectError {
    let path = path.to_owned();
    move |source| InspectError::File { path, source }
}

/// Asks whether to replace a checksum, repeating the prompt until the user answers.
fn ask(input: &mut dyn BufRead, out: &mut dyn Write) -> Result<Answer, InspectError> {
    loop {
        write!(out, "Would you like to fix it (Yes/No/Abort) ? ")?;
        out.flush()?;
        match first_letter(input)? {
            Some(b'Y') => return Ok(Answer::Yes),
            Some(b'N') => return Ok(Answer::No),
            Some(b'A') => return Ok(Answer::Abort),
            Some(_) => {}
            None => return Err(InspectError::NoAnswer),
        }
    }
}

/// Reads one word and returns its first letter in uppercase. Returns `None` at the end of the input.
fn first_letter(input: &mut dyn BufRead) -> io::Result<Option<u8>> {
    let mut first = None;
    for byte in input.bytes() {
        match (byte?, first) {
            (byte, None) if byte.is_ascii_whitespace() => {}
            (byte, Some(_)) if byte.is_ascii_whitespace() => break,
            (byte, None) => first = Some(byte.to_ascii_uppercase()),
            (_, Some(_)) => {}
        }
    }
    Ok(first)
}

/// Returns a message if zxids are missing between two consecutive transactions in the log.
fn gap(previous: Zxid, next: Zxid) -> Option<String> {
    let kind = match previous.0.checked_add(1) == Some(next.0) {
        true => return None,
        false if previous.epoch() == next.epoch() => "intra-epoch",
        false if next.counter() != 1 => "inter-epoch",
        false => return None,
    };
    Some(format!("There is {kind} gap between {:x} and {:x}", previous.0, next.0))
}

/// Parses a number as Java does: in hexadecimal after `0x` or `#`, in octal after `0`, otherwise in decimal.
///
/// Source: `Long.decode`.
fn number(text: &str) -> Result<Zxid, String> {
    let hex = ["0x", "0X", "#"].iter().find_map(|prefix| text.strip_prefix(prefix));
    let octal = text.strip_prefix('0').filter(|digits| !digits.is_empty());
    let (digits, radix) = match (hex, octal) {
        (Some(digits), _) => (digits, 16),
        (None, Some(digits)) => (digits, 8),
        (None, None) => (text, 10),
    };
    let zxid = u64::from_str_radix(digits, radix)
        .ok()
        .and_then(|zxid| zxid.try_into().ok());
    zxid.map(Zxid).ok_or_else(|| "not a zxid".to_owned())
}

#[cfg(test)]
mod tests {
    use std::ffi::OsString;
    use std::fs;

    use zebu_proto::txn::Txn;

    use super::*;
    use crate::commands::inspect::java::run;
    use crate::commands::inspect::testing::{inspected, log_with};

    /// Runs the tool, and returns its exit code and output.
    fn ran(options: &[&str], log: &Path, input: &str) -> (u8, String) {
        let mut words: Vec<OsString> = vec!["TxnLogToolkit".into()];
        words.extend(options.iter().map(OsString::from));
        words.push(log.into());
        let mut out = Vec::new();
        let code = run(&words, &mut input.as_bytes(), &mut out).unwrap();
        (code, String::from_utf8(out).unwrap())
    }

    /// Length of a record in the log built by `damaged`: checksum and length field, transaction header, error code and
    /// end marker.
    const RECORD_BYTES: usize = 12 + 32 + 4 + 1;

    /// A log with four transactions; the second and third have bad checksums.
    fn damaged() -> (tempfile::TempDir, PathBuf) {
        let (dir, log) = log_with((1..=4).map(|err| Txn::Error { err }));
        let mut bytes = fs::read(&log).unwrap();
        for record in [1, 2] {
            bytes[16 + record * RECORD_BYTES + 7] ^= 1;
        }
        fs::write(&log, bytes).unwrap();
        (dir, log)
    }

    #[test]
    fn log_is_dumped_past_wrong_checksums() {
        let (_dir, log) = damaged();
        for options in [&[][..], &["-d"], &["--dump"]] {
            let (code, text) = ran(options, &log, "");
            assert_eq!(code, 0);
            assert_eq!(text.matches("CRC ERROR - ").count(), 2, "{text}");
            assert!(
                text.ends_with(" zxid 0x4 error 4\nEOF reached after 4 txns.\n"),
                "{text}"
            );
        }
    }

    #[test]
    fn recovered_copy_is_a_log_that_a_server_accepts() {
        let (_dir, log) = damaged();
        let before = fs::read(&log).unwrap();
        let (code, text) = ran(&["-ry"], &log, "");
        let fixed = with_ending(&log, ".fixed");
        assert_eq!((code, text.matches("CRC FIXED - ").count()), (0, 2), "{text}");
        let end = format!(
            "EOF reached after 4 txns.\nRecovery file {} has been written with 2 fixed CRC error(s)\n",
            fixed.display()
        );
        assert!(text.ends_with(&end), "{text}");
        assert!(fs::read(&log).unwrap() == before);
        assert!(
            run(
                &["TxnLogToolkit".into(), "-r".into(), log.clone().into()],
                &mut io::empty(),
                &mut Vec::new()
            )
            .is_err()
        );
        fs::rename(&fixed, &log).unwrap();
        assert!(
            inspected(&log, false, false)
                .unwrap()
                .ends_with("EOF reached after 4 txns.\n")
        );
    }

    #[test]
    fn copy_is_written_although_the_output_is_closed() {
        let (_dir, log) = damaged();
        let words = ["TxnLogToolkit".into(), "-ry".into(), log.clone().into()];
        let (reader, mut writer) = io::pipe().unwrap();
        drop(reader);
        assert_eq!(run(&words, &mut io::empty(), &mut writer).unwrap(), 0);
        assert!(
            ran(&[], &with_ending(&log, ".fixed"), "")
                .1
                .ends_with("EOF reached after 4 txns.\n")
        );
    }

    #[test]
    fn copy_ends_before_a_record_that_cannot_be_read() {
        for damage in ["end mark", "operation"] {
            let (_dir, log) = damaged();
            let mut bytes = fs::read(&log).unwrap();
            let end = 16 + 3 * RECORD_BYTES;
            match damage {
                "end mark" => bytes[end - 1] = 0,
                _ => bytes[end - RECORD_BYTES + 12 + 28] = 0x7f,
            }
            fs::write(&log, bytes).unwrap();
            let words = ["TxnLogToolkit".into(), "-ry".into(), log.clone().into()];
            let error = run(&words, &mut io::empty(), &mut Vec::new()).unwrap_err();
            assert!(
                error.to_string().ends_with("log.1.fixed ends before this record"),
                "{error}"
            );
            let text = ran(&[], &with_ending(&log, ".fixed"), "").1;
            assert!(text.ends_with("EOF reached after 2 txns.\n"), "{damage}: {text}");
            assert!(!text.contains("CRC ERROR"), "{damage}: {text}");
        }
    }

    #[test]
    fn user_decides_about_each_checksum() {
        let (dir, log) = damaged();
        let (code, text) = ran(&["-r", "-v"], &log, "what?\n yes no");
        assert_eq!((code, text.matches("(Yes/No/Abort) ? ").count()), (0, 3), "{text}");
        assert!(
            text.contains("\nEOF reached after 4 txns.\n") && text.contains(" with 1 fixed "),
            "{text}"
        );
        assert!(text.contains(" zxid 0x4 error 4\n"), "{text}");
        let fixed = with_ending(&log, ".fixed");
        assert_eq!(ran(&[], &fixed, "").1.matches("CRC ERROR - ").count(), 1);

        fs::remove_file(fixed).unwrap();
        assert_eq!(ran(&["--recover"], &log, "Abort\n").0, 0);
        let names = fs::read_dir(dir.path().join("version-2")).unwrap();
        let names = names.map(|entry| entry.unwrap().file_name().into_string().unwrap());
        let names: Vec<_> = names.filter(|name| !name.starts_with("zebu.")).collect();
        assert_eq!(names, ["log.1"]);
    }

    #[test]
    fn chopped_copy_ends_with_the_given_transaction() {
        let (_dir, log) = log_with((1..=4).map(|err| Txn::Error { err }));
        let (code, text) = ran(&["-c", "-z", "0x2"], &log, "");
        assert_eq!(code, 0);
        assert!(text.ends_with("\nChopping at 2 new log has 2 records\n"), "{text}");
        let chopped = with_ending(&log, ".chopped2");
        assert!(ran(&[], &chopped, "").1.ends_with("EOF reached after 2 txns.\n"));
        for last in ["4", "9"] {
            let (code, text) = ran(&["--chop", "--zxid", last], &log, "");
            assert_eq!(code, INVALID_INVOCATION);
            assert!(text.ends_with("\nGot exception: Failed to chop log.1\n"), "{text}");
            assert!(!with_ending(&log, &format!(".chopped{last}")).exists());
        }
    }

    #[test]
    fn other_files_and_options_are_refused() {
        let (dir, log) = log_with([]);
        let other = dir.path().join("myid");
        fs::write(&other, "1\n").unwrap();
        assert_eq!(ran(&[], &other, "").0, INVALID_INVOCATION);
        assert_eq!(ran(&["--nosuch"], &log, "").0, 1);
        assert_eq!(ran(&["--help"], &log, "").0, 0);
    }

    #[test]
    fn numbers_are_parsed_as_in_java() {
        let numbers = ["0x1f", "0X1F", "#1f", "037", "31"].map(number);
        assert_eq!(numbers, [(); 5].map(|()| Ok(Zxid(31))));
        assert_eq!(number("0"), Ok(Zxid::ZERO));
        for text in ["", "-1", "0x", "1x", "0xffffffffffffffff"] {
            assert!(number(text).is_err(), "{text}");
        }
    }
}
