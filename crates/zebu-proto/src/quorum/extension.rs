//! All that zebu adds to ZooKeeper's protocols between servers. `zebu-member` and `zebu-zab` have the rules for its use.
//!
//! | Where | What |
//! |---|---|
//! | a learner's id and protocol version | [`BACKUP_SIDS`]; [`Capability`], [`LearnerInfo::record_limit`], [`LearnerInfo::patience_ms`] |
//! | a PING with a negative zxid, which no transaction has | [`Signal`], [`TreeReport`], [`Eviction`] |
//! | after the last field of FOLLOWERINFO or OBSERVERINFO, LEADERINFO, REVALIDATE | [`Introduction`], [`Testimony`], [`Resumption`] |
//! | after the last field of a REVALIDATE that nobody has asked for | [`LeaderMessage::Ending`](super::LeaderMessage::Ending) |
//! | the body of a forwarded closeSession | [`CloseUnlessMoved`] |
//! | after the last field of a notification | [`ElectionMessage::change`](super::ElectionMessage::change), [`EnsembleIdentity`], [`Inventory`] |
//! | a notification with a negative round | [`ASKING_ROUND`], [`Doubt`] |

use core::fmt;
use core::ops::Range;

use super::{LearnerInfo, Notification, PeerState, QuorumPacket, Vote};
use crate::jute::{DecodeError, DecodeErrorKind, Reader, Write};
use crate::{Epoch, Millis, SessionId, Sid, Zxid};

/// The ids with which backups introduce themselves to a leader. A leader has one connection for each id, so each connection
/// picks one at random, far from the ids of servers.
pub const BACKUP_SIDS: Range<i64> = 1 << 62..(1 << 62) + (1 << 48);

/// A bit in a learner's protocol version. Leaders that do not know a bit ignore it: Java only checks that the version is
/// at least 0x10000 (`LearnerHandler.run`). Never reuse 0x0400, which unreleased builds have used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Capability {
    /// The learner holds clients, which a new tree would cost their connections.
    HoldsClients = 0x0010,
    /// The learner's log has every record of a move that the learner has ever received.
    HasAllMoves = 0x0020,
    /// The learner follows zebu's rules for sessions: [`Signal::CurrentRules`], [`Eviction`].
    FollowsCurrentRules = 0x0040,
    /// The learner offers to ask before it is drained: [`Signal::Drain`].
    AsksToDrain = 0x0080,
    /// The learner has left a silent leader before a Java server would have: [`LearnerInfo::patience_ms`].
    LeftEarly = 0x0100,
    /// It offers to compare trees: [`Signal::Tree`].
    ComparesTrees = 0x0200,
    /// It offers to take [`Signal::Terms`] and a [`Resumption`].
    TakesTerms = 0x0800,
    /// It offers to take part in handovers: [`Signal::Pause`], [`Signal::Successor`].
    JoinsHandovers = 0x1000,
    /// It offers to exchange [`Signal::Beat`].
    ExchangesBeats = 0x2000,
    /// It offers to exchange [`Signal::Room`].
    ReportsRoom = 0x4000,
    /// It has ClickHouse Keeper's extensions: it takes [`Signal::KeeperWrites`], and can make the replies to such writes.
    ForwardsKeeperWrites = 0x8000,
}

/// The bits of the protocol version that state the longest record. 1 stands for the common limit, and each step doubles it.
const LIMIT_BITS: i32 = 0xf;
/// The bits of the protocol version that state a learner's patience, in steps of [`PATIENCE_STEP_MS`]. 0 states nothing.
const PATIENCE_BITS: i32 = 0x3fff << PATIENCE_SHIFT;
const PATIENCE_SHIFT: u32 = 17;
const PATIENCE_STEP_MS: u64 = 100;

impl LearnerInfo {
    /// Returns whether the learner shows that it is a zebu server. Java offers nothing.
    pub fn is_from_zebu(&self) -> bool {
        self.has(Capability::ReportsRoom)
    }

    /// States that the learner has left a silent leader early, and that a Java server would wait for `ms` more. Rounds up.
    pub fn state_patience(&mut self, ms: u64) {
        self.offer(Capability::LeftEarly);
        let steps = i32::try_from(ms / PATIENCE_STEP_MS + 1).ok();
        let steps = steps.filter(|steps| *steps <= PATIENCE_BITS >> PATIENCE_SHIFT);
        self.protocol_version |= steps.unwrap_or(0) << PATIENCE_SHIFT;
    }

    /// Returns for how long a Java server would still wait for the leader that this learner has left early, or `None` if it
    /// has not. A time that was too long to be stated gives `u64::MAX`.
    pub fn patience_ms(&self) -> Option<u64> {
        let steps = (self.protocol_version & PATIENCE_BITS).cast_unsigned() >> PATIENCE_SHIFT;
        self.has(Capability::LeftEarly).then_some(match steps {
            0 => u64::MAX,
            steps => u64::from(steps) * PATIENCE_STEP_MS,
        })
    }

    /// States the longest record that a learner with this `jute.maxbuffer` accepts. Rounds down. The result still covers
    /// the transactions of a leader with the same setting, which have at most half of the limit.
    pub fn state_record_limit(&mut self, frame_bytes_max: usize) {
        let times = QuorumPacket::record_bytes_max(frame_bytes_max) / QuorumPacket::RECORD_BYTES_COMMON;
        self.protocol_version |= (times.ilog2().cast_signed() + 1).min(LIMIT_BITS);
    }

    /// Returns the length in bytes of the longest record that the learner accepts, if it has stated one.
    pub fn record_limit(&self) -> Option<usize> {
        let bits = self.protocol_version & LIMIT_BITS;
        (bits > 0).then(|| QuorumPacket::RECORD_BYTES_COMMON.saturating_mul(1 << (bits - 1)))
    }
}

/// A message in the zxid of a PING. It goes only to a learner that has offered the [`Capability`], and only to a leader
/// that has shown that it knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signal {
    /// From a learner, its own room. From a leader, the shortage of the ensemble.
    Room(RoomReport),
    /// From a leader: a step in the comparison of trees.
    Tree(TreeSignal),
    /// From a leader, before NEWLEADER and after each change. A leader that sends none promises nothing.
    Terms(Terms),
    /// From a leader, before NEWLEADER: it carries out ClickHouse Keeper's writes.
    KeeperWrites,
    /// From a leader, before its terms: it follows zebu's rules for sessions.
    CurrentRules,
    /// From an observer master: its next report of active sessions lacks those of an observer that it does not hear.
    PartialReport,
    /// From a leader, the request to stop forwarding. From a learner, the confirmation.
    Pause,
    /// A step in the decision whether a follower may be drained.
    Drain(DrainSignal),
    /// From a leader: the server that is to lead next.
    Successor(Sid),
    /// In both directions: a sign of life.
    Beat(Beat),
}

// The zxids of each kind of signal.
const ROOM: Range<i64> = zxids(0, 16);
const EVICTION: Range<i64> = zxids(1 << 52, 1);
const CURRENT_RULES: Range<i64> = zxids(1 << 53, 1);
const PARTIAL_REPORT: Range<i64> = zxids(1 << 54, 1);
const KEEPER_WRITES: Range<i64> = zxids(1 << 55, 1);
const TREE: Range<i64> = zxids(1 << 57, 4);
const TERMS: Range<i64> = zxids(1 << 58, 1 << 32);
// Never reuse the zxids from 1 << 59, which unreleased builds have used.
const PAUSE: Range<i64> = zxids(1 << 60, 1);
const DRAIN: Range<i64> = zxids((1 << 60) + (0x80 << 32), 7);
const SUCCESSOR: Range<i64> = zxids(1 << 61, 1 << 61);
const BEAT: Range<i64> = zxids(1 << 62, 1 << 61);

const fn zxids(offset: i64, count: i64) -> Range<i64> {
    i64::MIN + offset..i64::MIN + offset + count
}

/// The bits of a time in beats and doubts. Enough for 34 years of running time.
const TIME_BITS: u32 = 40;
const TIME_MAX: u64 = (1 << TIME_BITS) - 1;
/// Stands for a beat without a time.
const NO_TIME: u64 = TIME_MAX;
/// The largest limit that a beat can carry, about 35 minutes.
const LIMIT_MS_MAX: u64 = (1 << 21) - 1;

impl Signal {
    /// Returns the signal in the zxid of a ping, or `None` for an ordinary ping and for an unknown signal.
    pub fn decode(zxid: Zxid) -> Option<Self> {
        let number = |range: Range<i64>| range.contains(&zxid.0).then(|| zxid.0 - range.start);
        let index = |range| usize::try_from(number(range)?).ok();
        if let Some(bits) = number(BEAT).map(i64::cast_unsigned) {
            let limit_ms = bits >> TIME_BITS;
            let time = Some(Millis(bits & TIME_MAX)).filter(|time| time.0 != NO_TIME);
            Some(Self::Beat(Beat { limit_ms, time }))
        } else if let Some(bits) = index(ROOM) {
            Some(Self::Room(RoomReport {
                shortage: *Shortage::ALL.get(bits / 4)?,
                lacks_memory: bits & 1 != 0,
                wants_txn: bits & 2 != 0,
            }))
        } else if let Some(epoch) = number(TERMS) {
            let moves_since = (epoch > 0).then_some(Epoch(u32::try_from(epoch).ok()?));
            Some(Self::Terms(Terms { moves_since }))
        } else if let Some(index) = index(TREE) {
            TreeSignal::ALL.get(index).copied().map(Self::Tree)
        } else if let Some(index) = index(DRAIN) {
            DrainSignal::ALL.get(index).copied().map(Self::Drain)
        } else if number(KEEPER_WRITES).is_some() {
            Some(Self::KeeperWrites)
        } else if number(CURRENT_RULES).is_some() {
            Some(Self::CurrentRules)
        } else if number(PARTIAL_REPORT).is_some() {
            Some(Self::PartialReport)
        } else if let Some(sid) = number(SUCCESSOR) {
            Some(Self::Successor(Sid(sid)))
        } else {
            number(PAUSE).map(|_| Self::Pause)
        }
    }

    /// Returns whether a zxid can hold the signal. Only a negative or huge server id does not fit.
    pub fn fits(self) -> bool {
        self.zxid().is_some()
    }

    /// Returns the zxid of the ping.
    ///
    /// # Panics
    /// If the signal does not [fit](Self::fits). It would be taken for another one.
    pub fn encode(self) -> Zxid {
        self.zxid().expect("the sender has checked the server id")
    }

    fn zxid(self) -> Option<Zxid> {
        let (range, number) = match self {
            Self::Room(room) => {
                let flags = 2 * i64::from(room.wants_txn) + i64::from(room.lacks_memory);
                (ROOM, 4 * room.shortage as i64 + flags)
            }
            Self::Tree(signal) => (TREE, signal as i64),
            Self::Terms(terms) => (TERMS, terms.moves_since.map_or(0, |epoch| epoch.0.into())),
            Self::KeeperWrites => (KEEPER_WRITES, 0),
            Self::CurrentRules => (CURRENT_RULES, 0),
            Self::PartialReport => (PARTIAL_REPORT, 0),
            Self::Pause => (PAUSE, 0),
            Self::Drain(signal) => (DRAIN, signal as i64),
            Self::Successor(sid) => (SUCCESSOR, sid.0),
            Self::Beat(Beat { limit_ms, time }) => {
                let time = time.map_or(NO_TIME, |time| time.0.min(NO_TIME - 1));
                (BEAT, (limit_ms.min(LIMIT_MS_MAX) << TIME_BITS | time).cast_signed())
            }
        };
        let zxid = range.start.checked_add(number)?;
        range.contains(&zxid).then_some(Zxid(zxid))
    }
}

/// The content of a message about room.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RoomReport {
    /// What the server or the ensemble lacks.
    pub shortage: Shortage,
    /// Needed besides `shortage`, in which a full disk hides a lack of memory.
    pub lacks_memory: bool,
    /// Whether the learner's next snapshot waits for a transaction.
    pub wants_txn: bool,
}

/// What a server or an ensemble lacks. Each level refuses everything that the levels before it refuse. Reads are served
/// at all levels, and existing sessions continue and end as usual.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Shortage {
    /// There is enough room.
    #[default]
    None,
    /// Memory is nearly used up. Writes that make the tree larger are refused.
    Memory,
    /// Only the reserve of the disk is left. All writes except deletes are refused.
    Disk,
    /// The reserve is used up too. A client that deletes a node or opens a session loses its connection, and so tries
    /// again later.
    Exhausted,
}

impl Shortage {
    /// All levels, in ascending order.
    pub const ALL: [Self; 4] = [Self::None, Self::Memory, Self::Disk, Self::Exhausted];
}

/// What a leader says about trees.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TreeSignal {
    /// The question for a learner's [`TreeReport`].
    Question,
    /// A quorum has the learner's tree.
    Agreed,
    /// A quorum has the learner's tree, and the leader has another one.
    AgreedAgainstLeader,
    /// A quorum has the leader's tree, and the learner has another one.
    Outvoted,
}

impl TreeSignal {
    const ALL: [Self; 4] = [Self::Question, Self::Agreed, Self::AgreedAgainstLeader, Self::Outvoted];
}

/// What a learner says about its tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TreeReport {
    /// The last transaction in the tree.
    pub zxid: Zxid,
    /// The tree's digest; 0 if there is none to compare.
    pub digest: u64,
    /// The first transaction whose digest this tree did not have, unless a comparison has cleared the tree since.
    pub first_mismatch: Option<Zxid>,
}

impl TreeReport {
    /// The zxid of a learner's ping that has a report in place of sessions: that of the question.
    pub(super) const ZXID: Zxid = Zxid(TREE.start);

    pub(super) fn decode(mut reader: Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            zxid: Zxid(reader.long("zxid of the tree")?),
            digest: reader.long("digest of the tree")?.cast_unsigned(),
            first_mismatch: Some(Zxid(reader.long("first mismatch")?)).filter(|zxid| zxid.0 != -1),
        })
    }

    pub(super) fn encode(self) -> [[u8; 8]; 3] {
        let mismatch = self.first_mismatch.map_or(-1, |zxid| zxid.0);
        [self.zxid.0, self.digest.cast_signed(), mismatch].map(i64::to_be_bytes)
    }
}

/// A message about ending a session for an operator. Both servers must follow zebu's rules for sessions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Eviction {
    /// The session.
    pub session: SessionId,
    /// What is said about it.
    pub step: EvictionStep,
}

/// The content of an [`Eviction`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EvictionStep {
    /// From a learner: an operator wants the session ended.
    Request,
    /// From the leader: a server that takes no orders may have the client.
    Refused,
    /// From the leader: close the session's connection.
    Order,
    /// From a learner: neither it nor any of its observers serves the session any longer.
    Done,
    /// From an observer master: an observer that takes no orders has the client, with this timeout in milliseconds.
    OutOfReach(i32),
}

impl Eviction {
    /// The zxid of a ping that has an eviction as its data.
    pub(super) const ZXID: Zxid = Zxid(EVICTION.start);

    pub(super) fn decode(mut reader: Reader<'_>) -> Result<Self, DecodeError> {
        let session = SessionId(reader.long("session of the eviction")?);
        let timeout_ms = reader.int("timeout of the eviction")?;
        let step = match reader.clone().int("step of the eviction")? {
            0 => EvictionStep::Request,
            1 => EvictionStep::Refused,
            2 => EvictionStep::Order,
            3 => EvictionStep::Done,
            4 => EvictionStep::OutOfReach(timeout_ms),
            _ => return Err(reader.error("step of the eviction", DecodeErrorKind::Inconsistent)),
        };
        Ok(Self { session, step })
    }

    pub(super) fn encode(self) -> [u8; 16] {
        let numbers = match self.step {
            EvictionStep::Request => [0, 0],
            EvictionStep::Refused => [0, 1],
            EvictionStep::Order => [0, 2],
            EvictionStep::Done => [0, 3],
            EvictionStep::OutOfReach(timeout_ms) => [timeout_ms, 4],
        };
        let mut bytes = [0; 16];
        bytes[..8].copy_from_slice(&self.session.0.to_be_bytes());
        bytes[8..].copy_from_slice(numbers.map(i32::to_be_bytes).as_flattened());
        bytes
    }
}

/// A leader's promise about sessions that move to new connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Terms {
    /// The history shows every move of this epoch and the later ones. `None` while the present leader records none.
    pub moves_since: Option<Epoch>,
}

/// What a leader and a follower say about drains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DrainSignal {
    /// From the leader: the follower may report and ask.
    Invitation,
    /// From the leader: the ensemble can do without the follower.
    Granted,
    /// From the leader: it cannot.
    Refused,
    /// From the leader: nobody knows.
    Unchecked,
    /// From a follower: it is not draining.
    Serves,
    /// From a follower: it is draining.
    Drains,
    /// From a follower: it asks for the permission to drain.
    Question,
}

impl DrainSignal {
    const ALL: [Self; 7] = {
        use DrainSignal::*;
        [Invitation, Granted, Refused, Unchecked, Serves, Drains, Question]
    };
}

/// The content of a ping between servers that have agreed to exchange beats.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Beat {
    /// The sender's limit for silence; 0 if it has none, or none at the moment.
    pub limit_ms: u64,
    /// A time on the learner's clock. The learner sends the time up to which it has reported the activity of its
    /// sessions, and gets back the time up to which that is confirmed.
    ///
    /// A beat without a time is only a sign of life, for example of a busy server. It is not one of ZooKeeper's pings.
    pub time: Option<Millis>,
}

/// The place in the history at which a leader has given a session to a new connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Resumption {
    /// The session's transactions up to this one belong to its earlier connections.
    pub since: Zxid,
    /// The last write of the earlier connections that the leader has not applied yet, or [`Zxid::ZERO`].
    pub last_write: Zxid,
    /// Whether the history up to `since` shows that the session has moved.
    pub is_recorded: bool,
}

impl Resumption {
    /// Returns `None` unless the record is complete.
    pub(super) fn decode(reader: &mut Reader<'_>) -> Option<Self> {
        Some(Self {
            since: Zxid(reader.long("zxid").ok()?),
            last_write: Zxid(reader.long("last write").ok()?),
            is_recorded: reader.bool("record").ok()?,
        })
    }

    pub(super) fn encode(self) -> [u8; 17] {
        let mut bytes = [u8::from(self.is_recorded); 17];
        bytes[..16].copy_from_slice([self.since.0, self.last_write.0].map(i64::to_be_bytes).as_flattened());
        bytes
    }
}

/// The body of a forwarded closeSession request from a connection that has outlived its leader. The body of a client's own
/// request is empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CloseUnlessMoved {
    /// Where the connection began in the history. The leader refuses the request if the session has moved later.
    pub since: Zxid,
}

impl CloseUnlessMoved {
    /// Returns `None` for any other body.
    pub fn decode(body: &[u8]) -> Option<Self> {
        let since = Zxid(i64::from_be_bytes(body.try_into().ok()?));
        Some(Self { since })
    }

    /// Returns the body.
    pub const fn encode(self) -> [u8; 8] {
        self.since.0.to_be_bytes()
    }
}

/// The round in the notifications of a server that withholds its candidacy. The round is earlier than any real one, so
/// every server replies and none counts the vote. An empty vote would make Java servers with hierarchical quorums throw
/// an exception.
pub const ASKING_ROUND: i64 = -1;

/// The round of doubts. Never reuse round -2, which unreleased builds have used.
const DOUBTING_ROUND: i64 = -3;
/// The bits of a doubt's zxid that neither the time nor the sign takes hold the end of the epoch.
const EPOCH_MASK: u32 = (1 << (63 - TIME_BITS)) - 1;

/// A message by which a learner tells the voters that its leader is silent, without leaving that leader.
///
/// A doubt is a notification with a round that is earlier than any real one. Every server replies with its state, and none
/// counts the vote, so its fields are free. Its epoch is negative, because an election waits for the sender of a better vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Doubt {
    leader: Sid,
    epoch_bits: u32,
}

impl Doubt {
    /// Returns a doubt about the leader of `epoch`.
    pub const fn new(leader: Sid, epoch: Epoch) -> Self {
        Self {
            leader,
            epoch_bits: epoch.0 & EPOCH_MASK,
        }
    }

    /// Returns whether the doubt is about this leadership.
    pub fn is_about(self, leader: Sid, epoch: Epoch) -> bool {
        (self.leader, self.epoch_bits) == (leader, epoch.0 & EPOCH_MASK)
    }

    /// Returns the notification that carries the doubt.
    pub fn encode(self) -> Notification {
        let bits = u64::from(self.epoch_bits) << TIME_BITS;
        Notification {
            state: PeerState::Looking,
            vote: Vote {
                leader: self.leader,
                zxid: Zxid(bits.cast_signed()),
                peer_epoch: -1,
            },
            round: DOUBTING_ROUND,
            version: Notification::VERSION,
        }
    }

    /// Returns the doubt in a notification, or `None` for a real vote.
    pub fn decode(notification: &Notification) -> Option<Self> {
        let Notification { state, vote, round, .. } = *notification;
        if state != PeerState::Looking || round != DOUBTING_ROUND {
            return None;
        }
        let bits = u64::try_from(vote.zxid.0).ok()?;
        Some(Self {
            leader: vote.leader,
            epoch_bits: u32::try_from(bits >> TIME_BITS).ok()?,
        })
    }
}

/// Begins each record about the ensemble and its history. Such a record follows the last field that Java reads. A future
/// Java release may put other data there, so the record counts as absent unless it has this tag and is complete.
const TAG: i32 = i32::from_be_bytes(*b"zEn1");

/// The random number that a leader has drawn for its ensemble. Formatted as 16 hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EnsembleId(pub u64);

impl fmt::Display for EnsembleId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// How much an [`EnsembleId`] proves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Firmness {
    /// Nothing: other servers with the same history may have another id.
    Tentative = 0,
    /// All voters have held the id at the same time, under one leader.
    Agreed = 1,
    /// The first transaction of the whole history was committed under the id.
    Founded = 2,
}

/// The ensemble to which a server's history belongs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EnsembleIdentity {
    /// The id.
    pub id: EnsembleId,
    /// How much the id proves.
    pub firmness: Firmness,
}

impl EnsembleIdentity {
    /// Returns an identity that proves nothing yet.
    #[must_use]
    pub const fn tentative(id: EnsembleId) -> Self {
        let firmness = Firmness::Tentative;
        Self { id, firmness }
    }

    /// Returns whether the identity is more than tentative.
    #[must_use]
    pub fn is_firm(self) -> bool {
        self.firmness > Firmness::Tentative
    }

    pub(super) fn decode(reader: &mut Reader<'_>) -> Option<Self> {
        reader.int("tag").ok().filter(|tag| *tag == TAG)?;
        let id = EnsembleId(reader.long("id").ok()?.cast_unsigned());
        let firmness = match reader.int("firmness").ok()? {
            0 => Firmness::Tentative,
            1 => Firmness::Agreed,
            2 => Firmness::Founded,
            _ => return None,
        };
        Some(Self { id, firmness })
    }

    pub(super) fn encode(self, out: &mut impl Write) {
        out.int(TAG);
        out.long(self.id.0.cast_signed());
        out.int(self.firmness as i32);
    }
}

/// What the sender of a notification has on its disk. A vote does not show that: it may name another server, or nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Inventory {
    /// The end of the history that it could read when its last election began.
    pub last_zxid: Zxid,
    /// The epoch of that history.
    pub current_epoch: Epoch,
    /// The highest epoch that its files show.
    pub accepted_epoch: Epoch,
    /// Whether it has no role.
    pub is_looking: bool,
    /// Whether it vouches for its history.
    pub can_vote: bool,
    /// Whether its files were a fresh copy when its last election began.
    pub is_copy: bool,
    /// Whether the loss of everything after `last_zxid` is accepted for that election.
    pub has_accepted_loss: bool,
    /// Whether it knows that some transaction of its history is committed.
    pub has_commit: bool,
    /// Whether a standalone server has written the end of its history, and it has not served as a member since its start.
    pub has_run_standalone: bool,
    /// Whether its history has transactions, and leaves a tree like a fresh one.
    pub is_blank: bool,
    /// Whether it has refused a leader or the winner of an election since it last served.
    pub has_refused: bool,
    /// The ensemble of the last one that it has refused with a proof.
    pub refused: Option<EnsembleId>,
    /// The last transaction that it shares with its ensemble, if it has changed znodes as a standalone server since.
    pub survivor_after: Option<Zxid>,
}

impl Inventory {
    pub(super) fn decode(reader: &mut Reader<'_>) -> Option<Self> {
        reader.int("tag").ok().filter(|tag| *tag == TAG)?;
        let last_zxid = Zxid(reader.long("last zxid").ok().filter(|zxid| *zxid >= 0)?);
        // No leader could follow the last epoch.
        let mut epoch = |name| reader.int(name).ok().filter(|epoch| (0..i32::MAX).contains(epoch));
        let (current, accepted) = (epoch("current epoch")?, epoch("accepted epoch")?);
        let flags = reader.int("flags").ok()?;
        let mut if_flagged = |flag: i32, name| (flags & flag != 0).then(|| reader.long(name)).transpose().ok();
        let (refused, survivor_after) = (
            if_flagged(256, "refused ensemble")?,
            if_flagged(512, "end of the common history")?,
        );
        Some(Self {
            last_zxid,
            current_epoch: Epoch(current.cast_unsigned()),
            accepted_epoch: Epoch(accepted.cast_unsigned()),
            is_looking: flags & 1 != 0,
            can_vote: flags & 2 != 0,
            is_copy: flags & 4 != 0,
            has_accepted_loss: flags & 8 != 0,
            has_commit: flags & 16 != 0,
            has_run_standalone: flags & 32 != 0,
            is_blank: flags & 64 != 0,
            has_refused: flags & 128 != 0,
            refused: refused.map(|id| EnsembleId(id.cast_unsigned())),
            survivor_after: survivor_after.map(Zxid),
        })
    }

    pub(super) fn encode(self, out: &mut impl Write) {
        out.int(TAG);
        out.long(self.last_zxid.0);
        out.int(self.current_epoch.0.cast_signed());
        out.int(self.accepted_epoch.0.cast_signed());
        let flags = [
            self.survivor_after.is_some(),
            self.refused.is_some(),
            self.has_refused,
            self.is_blank,
            self.has_run_standalone,
            self.has_commit,
            self.has_accepted_loss,
            self.is_copy,
            self.can_vote,
            self.is_looking,
        ];
        out.int(flags.into_iter().fold(0, |bits, flag| bits << 1 | i32::from(flag)));
        let flagged = [
            self.refused.map(|id| id.0.cast_signed()),
            self.survivor_after.map(|zxid| zxid.0),
        ];
        flagged.into_iter().flatten().for_each(|number| out.long(number));
    }
}

/// A transaction that is known to be committed, together with all before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CommitMark {
    /// The transaction.
    pub zxid: Zxid,
    /// The epoch of the leader who said so. Leaders of earlier epochs may lack the transaction.
    pub epoch: Epoch,
}

/// What a server keeps on disk about its ensemble.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IdentityRecord {
    /// The ensemble.
    pub identity: EnsembleIdentity,
    /// The history is committed at least up to here. Present only if the identity is firm.
    pub committed: Option<CommitMark>,
}

/// What a learner adds to FOLLOWERINFO or OBSERVERINFO.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Introduction {
    /// The end of the learner's history.
    pub last_zxid: Zxid,
    /// The learner's ensemble, if it knows one.
    pub identity: Option<EnsembleIdentity>,
}

impl Introduction {
    pub(super) fn decode(reader: &mut Reader<'_>) -> Option<Self> {
        reader.int("tag").ok().filter(|tag| *tag == TAG)?;
        Some(Self {
            last_zxid: Zxid(reader.long("last zxid").ok()?),
            identity: EnsembleIdentity::decode(reader),
        })
    }

    pub(super) fn encode(self, out: &mut impl Write) {
        out.int(TAG);
        out.long(self.last_zxid.0);
        if let Some(identity) = self.identity {
            identity.encode(out);
        }
    }
}

/// What a leader or an observer master adds to LEADERINFO, in reply to an [`Introduction`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Testimony {
    /// The sender's ensemble.
    pub identity: EnsembleIdentity,
    /// Whether a quorum follows the leader already.
    pub is_established: bool,
    /// The sender has everything that was committed in the epochs before this one.
    pub complete_before: Epoch,
    /// The last zxid in the sender's history that is not after the learner's last one. `None` if the sender would have
    /// to read its log to find it.
    pub nearest: Option<Zxid>,
    /// A checksum of the header of the transaction `nearest`, if the sender has that transaction in memory.
    pub checksum: Option<u32>,
    /// The digest of the tree after that transaction, if the sender knows it.
    pub digest: Option<u64>,
}

impl Testimony {
    pub(super) fn decode(reader: &mut Reader<'_>) -> Option<Self> {
        Some(Self {
            identity: EnsembleIdentity::decode(reader)?,
            is_established: reader.int("is established").ok()? != 0,
            complete_before: Epoch(reader.int("complete before").ok()?.cast_unsigned()),
            nearest: Some(Zxid(reader.long("nearest").ok()?)).filter(|zxid| zxid.0 >= 0),
            checksum: u32::try_from(reader.long("checksum").ok()?).ok(),
            digest: reader.long("digest").ok().map(i64::cast_unsigned),
        })
    }

    pub(super) fn encode(self, out: &mut impl Write) {
        self.identity.encode(out);
        out.int(self.is_established.into());
        out.int(self.complete_before.0.cast_signed());
        out.long(self.nearest.map_or(-1, |zxid| zxid.0));
        out.long(self.checksum.map_or(-1, i64::from));
        if let Some(digest) = self.digest {
            out.long(digest.cast_signed());
        }
    }
}

#[cfg(test)]
mod tests;
