//! `manifest.json`: what a backup contains. Files that it does not cover are not part of the backup.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use zebu_proto::Zxid;

use super::{ArchiveError, Target};

pub(super) const MANIFEST: &str = "manifest.json";
const FORMAT: u64 = 1;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Manifest {
    /// The random id of the process that wrote this manifest.
    pub(super) writer: u32,
    pub(super) origin: Origin,
    pub(super) last_txn: Option<LastTxn>,
    pub(super) parts: Vec<Part>,
}

impl Manifest {
    pub(super) fn encode(&self) -> Vec<u8> {
        let backup = json!(self);
        let file = json!({ "format": FORMAT, "crc32": crc32(&backup), "backup": backup });
        format!("{file}\n").into_bytes()
    }

    pub(super) fn decode(bytes: &[u8], target: &Target) -> Result<Self, ArchiveError> {
        let damaged = |why: &dyn std::fmt::Display| {
            target.damaged(MANIFEST, format!("{why}; restore from one of the part-* folders, which are data directories, and save to a new target"))
        };
        let file: Value = serde_json::from_slice(bytes).map_err(|error| damaged(&error))?;
        match file["format"].as_u64() {
            Some(FORMAT) if file["crc32"] == crc32(&file["backup"]) => {}
            Some(format) if format > FORMAT => {
                return Err(ArchiveError::Format {
                    target: target.clone(),
                    format,
                });
            }
            _ => return Err(damaged(&"its checksum is wrong")),
        }
        let manifest = Self::deserialize(&file["backup"]).map_err(|error| damaged(&error))?;
        let parts = manifest.parts.iter();
        let is_sound = parts.clone().all(|part| Part::number_of(&part.name).is_some())
            && parts.flat_map(|part| [part.first.zxid, part.last.zxid]).is_sorted();
        is_sound
            .then_some(manifest)
            .ok_or_else(|| damaged(&"the names or zxids of its parts are invalid"))
    }
}

fn crc32(value: &Value) -> u32 {
    let mut value = value.clone();
    value.sort_all_objects();
    crc32fast::hash(value.to_string().as_bytes())
}

/// A snapshot, and the committed transactions that follow it without a gap.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Part {
    /// The folder, `part-<number>-<writer>`. It is a data directory.
    pub name: String,
    /// The state in the snapshot, which is never fuzzy.
    pub first: Mark,
    /// The state after the last transaction.
    pub last: Mark,
    /// Time until which `last` is known to have been the current state.
    pub until_ms: i64,
    /// Whether `first` is the last state of the part before. If not, a gap lies between the two.
    pub continues: bool,
    /// Number of nodes in the snapshot.
    pub nodes: u64,
    pub(super) snapshot: Checksum,
    /// Covers all log files, one after the other.
    pub(super) log: Checksum,
}

impl Part {
    /// Returns the size of the snapshot and the logs.
    pub const fn bytes(&self) -> u64 {
        self.snapshot.bytes.saturating_add(self.log.bytes)
    }

    pub(super) fn name_for(number: u32, writer: u32) -> String {
        format!("part-{number:08}-{writer:08x}")
    }

    /// Returns the number in a part's name, or `None` for any other name.
    pub(super) fn number_of(name: &str) -> Option<u32> {
        let (number, writer) = name.strip_prefix("part-")?.split_once('-')?;
        let number = number.parse().ok()?;
        (name == Self::name_for(number, u32::from_str_radix(writer, 16).ok()?)).then_some(number)
    }

    pub(super) fn folder(&self) -> String {
        format!("{}/version-2", self.name)
    }

    pub(super) fn snapshot_key(&self) -> String {
        format!("{}/snapshot.{:x}", self.folder(), self.first.zxid.0)
    }

    pub(super) fn log_key(&self, first: Zxid) -> String {
        format!("{}/log.{:x}", self.folder(), first.0)
    }
}

/// A state of the tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark {
    /// The last transaction, or the start of an epoch.
    #[serde(with = "hex")]
    pub zxid: Zxid,
    /// A time at which the tree had this state, in milliseconds since 1970.
    pub time_ms: i64,
    /// The tree's digest.
    pub digest: u64,
}

/// A stretch of history in which every moment can be restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    /// The oldest state.
    pub first: Mark,
    /// The newest state.
    pub last: Mark,
    /// Time until which `last` is known to have been the current state.
    pub until_ms: i64,
}

impl Span {
    /// Joins the parts that continue each other. Some of a backup's parts may be left out.
    pub fn of<'p>(parts: impl IntoIterator<Item = &'p Part>) -> Vec<Self> {
        let mut spans: Vec<Self> = Vec::new();
        for part in parts {
            let before = spans.pop_if(|span| part.continues && span.last.zxid == part.first.zxid);
            spans.push(Self {
                first: before.map_or(part.first, |span| span.first),
                last: part.last,
                until_ms: part.until_ms,
            });
        }
        spans
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Checksum {
    pub(super) bytes: u64,
    crc32: u32,
}

impl Checksum {
    pub(super) fn add(&mut self, more: &[u8]) {
        let mut hasher = crc32fast::Hasher::new_with_initial(self.crc32);
        hasher.update(more);
        self.crc32 = hasher.finalize();
        self.bytes += more.len() as u64;
    }
}

/// What distinguishes the ensemble of a backup from others.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Origin {
    /// The quorum addresses of an ensemble. Empty for a standalone server.
    pub(crate) servers: Vec<String>,
    /// The data directory of a standalone server.
    pub(crate) data_dir: Option<String>,
    /// Some children of the root in the newest state.
    pub(crate) witnesses: Vec<Witness>,
}

/// The creation of a node. No two histories create a node with the same zxid in the same millisecond.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Witness {
    #[serde(with = "hex")]
    pub(crate) czxid: Zxid,
    pub(crate) ctime: i64,
}

/// The newest transaction. A server that has the same one has the same history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LastTxn {
    /// The zxid before the transaction.
    #[serde(with = "hex")]
    pub(crate) after: Zxid,
    /// CRC-32 of the header: session, cxid, zxid, time and type. Java servers may encode the rest anew.
    pub(crate) header_crc32: u32,
}

/// Zxids as text, because many readers of JSON round large numbers.
mod hex {
    use serde::de::Error as _;
    use serde::{Deserialize as _, Deserializer, Serializer};
    use zebu_proto::Zxid;

    pub(super) fn serialize<S: Serializer>(zxid: &Zxid, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(zxid)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Zxid, D::Error> {
        let text = String::deserialize(deserializer)?;
        let number = u64::from_str_radix(text.trim_start_matches("0x"), 16).map_err(D::Error::custom)?;
        Ok(Zxid(number.cast_signed()))
    }
}
