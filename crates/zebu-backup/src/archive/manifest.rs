//! `manifest.json`: what a backup contains. Files that it does not cover are not part of the backup.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use zebu_proto::Zxid;
use zebu_proto::quorum::{EnsembleId, EnsembleIdentity, Firmness};

use super::{ArchiveError, Target};

pub(super) const MANIFEST: &str = "manifest.json";
/// Format 1 lacks the fields that have a default here.
const FORMAT: u64 = 2;
/// Clocks that differ by no more than this are taken to agree.
pub(crate) const SKEW_MS_MAX: i64 = 5000;
/// Most entries in [`Part::leaps`].
const LEAPS_MAX: usize = 16;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Manifest {
    /// The random id of the process that wrote this manifest.
    pub(super) writer: u32,
    pub(super) origin: Origin,
    pub(super) last_txn: Option<LastTxn>,
    /// Whether a backup has followed the servers. A single copy then leaves no gap either.
    #[serde(default)]
    pub(super) is_followed: bool,
    pub(super) parts: Vec<Part>,
    /// The parts that have expired, and whose folders may still be there.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) expired: Vec<String>,
    /// The highest number of a folder that a writer has found and this manifest does not list. New parts get higher ones.
    #[serde(default)]
    pub(super) unlisted_number: u32,
}

impl Manifest {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut backup = json!(self);
        // The format is repeated under the checksum, so that a damaged number is not taken for a newer format.
        backup["format"] = FORMAT.into();
        let file = json!({ "format": FORMAT, "crc32": crc32(&backup), "backup": backup });
        format!("{file}\n").into_bytes()
    }

    pub(super) fn decode(bytes: &[u8], target: &Target) -> Result<Self, ArchiveError> {
        let damaged = |why: &dyn std::fmt::Display| target.damaged(MANIFEST, format!("{why}; save to a new target"));
        let file: Value = serde_json::from_slice(bytes).map_err(|error| damaged(&error))?;
        let is_whole = file["crc32"] == crc32(&file["backup"]);
        match file["format"].as_u64() {
            Some(1..=FORMAT) if is_whole => {}
            Some(format) if is_whole && file["backup"]["format"] != format => {
                return Err(damaged(&format!(
                    "it claims format {format}, but no newer zebu has written it"
                )));
            }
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

    pub(super) fn next_number(&self) -> u32 {
        let newest = self.parts.last().and_then(|part| Part::number_of(&part.name));
        newest.unwrap_or(0).max(self.unlisted_number).saturating_add(1)
    }

    /// Returns those of the `names` at the top that are folders of parts, and neither listed nor expired.
    pub(super) fn unlisted(&self, names: &[String]) -> BTreeSet<String> {
        let is_known = |name: &String| self.expired.contains(name) || self.parts.iter().any(|part| part.name == *name);
        let unlisted = names
            .iter()
            .filter(|name| Part::number_of(name).is_some() && !is_known(name));
        unlisted.cloned().collect()
    }

    /// Checks that this is not an older copy of the manifest. `names` were at the top before the manifest was read.
    pub(super) fn check_is_newest(&self, names: &[String], target: &Target) -> Result<(), ArchiveError> {
        // A killed writer can leave one part that the manifest lacks. A higher number shows that the manifest is old.
        match names
            .iter()
            .find(|name| Part::number_of(name) > Some(self.next_number()))
        {
            Some(name) => Err(target.damaged(MANIFEST, format!("it is older than {name}; put the newest one back"))),
            None => Ok(()),
        }
    }
}

fn crc32(value: &Value) -> u32 {
    let mut value = value.clone();
    value.sort_all_objects();
    crc32fast::hash(value.to_string().as_bytes())
}

/// A state, and the committed transactions that follow it without a gap.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Part {
    /// The folder, `part-<number>-<writer>`. With its snapshot, it is a data directory.
    pub name: String,
    /// The state in the snapshot, which is never fuzzy.
    pub first: Mark,
    /// The state after the last transaction.
    pub last: Mark,
    /// Time until which `last` is known to have been the current state.
    pub until_ms: i64,
    /// Whether `first` is the last state of the part before. If not, a gap lies between the two.
    pub continues: bool,
    /// Whether a continuous backup wrote the part. Earlier releases have not recorded that.
    #[serde(default)]
    pub(super) is_continuous: bool,
    /// Number of nodes in the snapshot.
    pub nodes: u64,
    /// `None` after the snapshot was thinned out. The parts before then lead to `first`.
    pub(super) snapshot: Option<Checksum>,
    #[serde(default)]
    pub(super) is_compressed: bool,
    /// Covers all log files, one after the other.
    pub(super) log: Checksum,
    /// Where the leader's clock and the backup's have disagreed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) leaps: Vec<Leap>,
}

/// Transactions in a row whose times were ahead of the backup's clock by the same amount, which may be negative.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Leap {
    #[serde(with = "hex")]
    first: Zxid,
    #[serde(with = "hex")]
    last: Zxid,
    ahead_ms: i64,
}

impl Part {
    /// Returns the size of the snapshot and the logs.
    pub const fn bytes(&self) -> u64 {
        self.snapshot_bytes().saturating_add(self.log.bytes)
    }

    /// Returns whether the part can be loaded without those before it.
    pub const fn has_snapshot(&self) -> bool {
        self.snapshot.is_some()
    }

    pub(crate) const fn snapshot_bytes(&self) -> u64 {
        match self.snapshot {
            Some(snapshot) => snapshot.bytes,
            None => 0,
        }
    }

    pub(crate) const fn log_bytes(&self) -> u64 {
        self.log.bytes
    }

    /// Returns by how much the time of a transaction was ahead of the backup's clock, if that was noticeable.
    pub(crate) fn ahead_ms(&self, zxid: Zxid) -> i64 {
        let leap = self.leaps.iter().find(|leap| (leap.first..=leap.last).contains(&zxid));
        leap.map_or(0, |leap| leap.ahead_ms)
    }

    /// Notes that the time of the last transaction is `ahead_ms` after the backup's clock.
    pub(super) fn note_leap(&mut self, ahead_ms: i64) {
        let (zxid, has_room) = (self.last.zxid, self.leaps.len() < LEAPS_MAX);
        match self.leaps.last_mut() {
            Some(leap) if leap.last.next() == zxid && leap.ahead_ms.abs_diff(ahead_ms) < 1000 => leap.last = zxid,
            _ if has_room => self.leaps.push(Leap {
                first: zxid,
                last: zxid,
                ahead_ms,
            }),
            _ => {}
        }
    }

    pub(super) fn name_for(number: u32, writer: u32) -> String {
        format!("part-{number:08}-{writer:08x}")
    }

    /// Returns the number in a part's name, or `None` for any other name.
    pub(crate) fn number_of(name: &str) -> Option<u32> {
        let (number, writer) = name.strip_prefix("part-")?.split_once('-')?;
        let number = number.parse().ok()?;
        (name == Self::name_for(number, u32::from_str_radix(writer, 16).ok()?)).then_some(number)
    }

    /// Returns whether the name of a part is one that this writer gives.
    pub(super) fn is_by(name: &str, writer: u32) -> bool {
        Self::number_of(name).is_some_and(|number| name == Self::name_for(number, writer))
    }

    pub(super) fn folder_of(name: &str) -> String {
        format!("{name}/version-2")
    }

    pub(super) fn snapshot_name(&self) -> String {
        let suffix = if self.is_compressed { ".snappy" } else { "" };
        format!("snapshot.{:x}{suffix}", self.first.zxid.0)
    }

    pub(super) fn snapshot_key(&self) -> String {
        format!("{}/{}", Self::folder_of(&self.name), self.snapshot_name())
    }

    pub(super) fn log_key(&self, first: Zxid) -> String {
        format!("{}/log.{:x}", Self::folder_of(&self.name), first.0)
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
    /// The machine of a standalone server.
    #[serde(default)]
    pub(crate) host: Option<String>,
    /// What a zebu leader has last said about its ensemble.
    #[serde(default)]
    pub(crate) ensemble: Option<Identity>,
    /// Some children of the root in the newest state.
    pub(crate) witnesses: Vec<Witness>,
}

/// An [`EnsembleIdentity`] in the manifest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Identity {
    id: u64,
    pub(crate) is_firm: bool,
    pub(crate) is_founded: bool,
}

impl Identity {
    pub(crate) const fn id(self) -> EnsembleId {
        EnsembleId(self.id)
    }
}

impl From<EnsembleIdentity> for Identity {
    fn from(identity: EnsembleIdentity) -> Self {
        Self {
            id: identity.id.0,
            is_firm: identity.is_firm(),
            is_founded: identity.firmness == Firmness::Founded,
        }
    }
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
