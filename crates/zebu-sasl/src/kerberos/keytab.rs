//! Keytabs: files that hold service keys, in MIT's format.
//!
//! A keytab can have several entries per principal: after a key change, it keeps the old key alongside the new one,
//! because tickets encrypted with the old key are still in use.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::SystemTime;

use super::bytes::Reader;
use super::error::KerberosError;
use super::key::Key;
use super::principal::Principal;

/// Maximum size of a keytab. A thousand principals with four keys each need about half a megabyte.
const MAX_BYTES: u64 = 16 << 20;

/// One of a principal's keys.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) principal: Principal,
    /// Key version number. Increases each time the principal's key changes.
    pub(crate) version: u32,
    /// The numeric encryption type.
    pub(crate) encryption: i32,
    /// The key; `None` if zebu does not support the encryption type.
    pub(crate) key: Option<Key>,
}

impl Entry {
    /// Returns whether this is a key of `principal`. Like Java, ignores letter case: Active Directory does so too, and
    /// its keytabs often spell a name differently than the JAAS file.
    pub(crate) fn is_of(&self, principal: &Principal) -> bool {
        let Principal { parts, realm } = &self.principal;
        realm.eq_ignore_ascii_case(&principal.realm)
            && parts.len() == principal.parts.len()
            && parts
                .iter()
                .zip(&principal.parts)
                .all(|(own, other)| own.eq_ignore_ascii_case(other))
    }
}

/// Returns a keytab's entries in file order, skipping deleted ones.
///
/// The file begins with `05 02`. Each entry consists of:
///
/// - the signed entry length; a negative value marks a gap of that size
/// - the number of name components, then the realm and the components, each length-prefixed
/// - the name type and a timestamp
/// - a one-byte key version
/// - the encryption type and the length-prefixed key
/// - in newer files, a four-byte key version
pub(crate) fn parse(bytes: &[u8]) -> Result<Vec<Entry>, &'static str> {
    let mut reader = Reader::new(bytes);
    match reader.take(2) {
        Some([5, 2]) => {}
        Some([5, 1]) => {
            return Err("version 1 of the format, which depends on the machine; write the file again with ktutil");
        }
        _ => return Err("not a keytab"),
    }
    let mut entries = Vec::new();
    while !reader.is_empty() {
        let length = reader.i32().ok_or("the file ends within an entry")?;
        // Some files are padded with zeros at the end.
        if length == 0 {
            break;
        }
        let size = usize::try_from(length.unsigned_abs()).unwrap_or(usize::MAX);
        let entry = reader.take(size).ok_or("the file ends within an entry")?;
        if length > 0 {
            entries.push(parse_entry(&mut Reader::new(entry)).ok_or("an entry is shorter than its fields")?);
        }
    }
    Ok(entries)
}

fn parse_entry(reader: &mut Reader<'_>) -> Option<Entry> {
    let parts = reader.u16()?;
    let realm = reader.short_text()?;
    let parts = (0..parts).map(|_| reader.short_text()).collect::<Option<_>>()?;
    let (_name_type, _time) = (reader.i32()?, reader.i32()?);
    let short_version = u32::from(reader.u8()?);
    let encryption = i32::from(reader.u16()?);
    let length = reader.u16()?;
    let key = reader.take(usize::from(length))?;
    let version = reader.i32().map(i32::cast_unsigned).filter(|version| *version != 0);
    Some(Entry {
        principal: Principal { parts, realm },
        version: version.unwrap_or(short_version),
        encryption,
        key: Key::new(encryption, key),
    })
}

/// A file's modification time, size and inode, used to detect changes.
type Stamp = (Option<SystemTime>, u64, u64);

/// A keytab that may be replaced at any time.
#[derive(Debug)]
pub(crate) struct Keytab {
    path: PathBuf,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    /// The version of the file that `entries` comes from.
    loaded: Stamp,
    /// The last version that could not be read. Each version's error is logged only once.
    failed: Option<Stamp>,
    entries: Arc<Vec<Entry>>,
}

impl Keytab {
    /// Reads the keytab at `path`.
    pub(crate) fn open(path: &Path) -> Result<Self, KerberosError> {
        let stamp = stamp(path)?;
        Ok(Self {
            path: path.to_owned(),
            state: Mutex::new(State {
                loaded: stamp,
                failed: None,
                entries: Arc::new(load(path)?),
            }),
        })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the current entries. Reloads the file if its modification time, size or inode has changed. Keeps the old
    /// entries if the file cannot be read, and tries again in the next call: a new keytab often gets its owner and
    /// permissions a moment after its contents.
    pub(crate) fn entries(&self) -> Arc<Vec<Entry>> {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let Ok(stamp) = stamp(&self.path) else {
            return state.entries.clone();
        };
        if stamp != state.loaded {
            match load(&self.path) {
                Ok(entries) => {
                    tracing::info!(keytab = %self.path.display(), entries = entries.len(), "read the changed keytab");
                    state.loaded = stamp;
                    state.entries = Arc::new(entries);
                }
                Err(error) => {
                    if state.failed.replace(stamp) != Some(stamp) {
                        tracing::error!(%error, "the changed keytab is invalid; the old keys stay in use");
                    }
                }
            }
        }
        state.entries.clone()
    }
}

fn stamp(path: &Path) -> Result<Stamp, KerberosError> {
    use std::os::unix::fs::MetadataExt as _;

    let metadata = fs::metadata(path).map_err(|error| KerberosError::file(path, error))?;
    Ok((metadata.modified().ok(), metadata.len(), metadata.ino()))
}

fn load(path: &Path) -> Result<Vec<Entry>, KerberosError> {
    let bytes = super::bytes::read_file(path, MAX_BYTES)?;
    parse(&bytes).map_err(|problem| KerberosError::InvalidFile {
        path: path.to_owned(),
        problem: problem.to_owned(),
    })
}
