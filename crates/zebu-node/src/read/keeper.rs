//! Tells clients which of ClickHouse Keeper's extensions this server has. The nodes for that are never in the tree: a Java
//! server would serve them too.

use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::sync::atomic::{AtomicU8, Ordering};

use zebu_proto::client::keeper::{self, Feature, Features};
use zebu_proto::jute::Write;
use zebu_proto::{OpCode, Stat};

use super::Replica;
use crate::connection::{Connection, KeeperOffer};
use crate::output::Rope;

/// The features that need nothing of the leader.
const READS: [Feature; 7] = [
    Feature::FilteredList,
    Feature::MultiRead,
    Feature::MultiWatches,
    Feature::PersistentWatches,
    Feature::ListWithStatAndData,
    Feature::GetChildrenRecursive,
    Feature::MaxRequestSize,
];
const WRITES: [Feature; 5] = [
    Feature::CheckNotExists,
    Feature::CreateIfNotExists,
    Feature::RemoveRecursive,
    Feature::CheckStat,
    Feature::TryRemove,
];

// The states of the hint that the extensions are off.
const UNASKED: u8 = 0;
const DUE: u8 = 1;
const GIVEN: u8 = 2;

/// The state of the extensions on this server.
pub(super) struct Keeper {
    offer: KeeperOffer,
    zone: String,
    /// The longest multiRead request, if the host accepts longer ones than other requests.
    request_bytes_max: Option<usize>,
    hint: AtomicU8,
}

impl Keeper {
    pub(super) const fn off() -> Self {
        Self {
            offer: KeeperOffer::Nothing,
            zone: String::new(),
            request_bytes_max: None,
            hint: AtomicU8::new(UNASKED),
        }
    }
}

impl Replica {
    /// Turns ClickHouse Keeper's extensions on. Call this before the [`Node`](crate::Node) is created.
    pub fn enable_keeper(&mut self, availability_zone: &str) {
        self.keeper.offer = KeeperOffer::Writes;
        self.keeper.zone = availability_zone.into();
    }

    /// Sets the value of `/keeper/max_request_size`.
    pub const fn announce_request_limit(&mut self, bytes: usize) {
        self.keeper.request_bytes_max = Some(bytes);
    }

    /// Notes a getData that is answered from the tree.
    #[inline]
    pub(super) fn note_get(&self, conn: &impl Connection, path: &str) {
        if path == keeper::FEATURE_FLAGS {
            conn.note_keeper_client();
            self.keeper.hint.fetch_max(DUE, Ordering::Relaxed);
        }
    }

    /// Returns whether the tree has a node in the place of the flags.
    #[must_use]
    pub fn has_stored_flags(&self) -> bool {
        self.tree.node(keeper::FEATURE_FLAGS).is_some()
    }

    /// Sets whether Keeper's writes can be carried out in the role that begins. Has no effect while the extensions are off.
    pub fn allow_keeper_writes(&mut self, is_possible: bool) {
        if self.has_keeper() {
            self.keeper.offer = if is_possible {
                KeeperOffer::Writes
            } else {
                KeeperOffer::Reads
            };
        }
    }

    /// Returns whether Keeper's extensions are on.
    #[inline]
    #[must_use]
    pub fn has_keeper(&self) -> bool {
        self.keeper.offer != KeeperOffer::Nothing
    }

    /// Returns whether Keeper's writes can be carried out.
    #[inline]
    #[must_use]
    pub fn has_keeper_writes(&self) -> bool {
        self.keeper.offer == KeeperOffer::Writes
    }

    /// Returns the features that a client is offered now.
    #[must_use]
    pub fn keeper_features(&self) -> Features {
        match self.keeper.offer {
            KeeperOffer::Nothing => Features::default(),
            KeeperOffer::Reads => Features::default().with(&READS),
            KeeperOffer::Writes => Features::default().with(&READS).with(&WRITES),
        }
    }

    /// Returns `true` once, after a client has asked for the features while the extensions are off, or while the
    /// tree [has such a node](Self::has_stored_flags).
    #[inline]
    pub fn take_keeper_hint(&self) -> bool {
        let hint = &self.keeper.hint;
        hint.load(Ordering::Relaxed) == DUE && hint.swap(GIVEN, Ordering::Relaxed) == DUE
    }

    /// Returns whether clients may send this operation to this server.
    #[inline]
    pub(super) fn knows(&self, op: OpCode) -> bool {
        op.is_client_request() && (!op.is_keeper() || self.has_keeper())
    }

    /// Returns whether getData and exists are answered for `path` without the tree. A node that was stored earlier wins,
    /// as it does in lists, except for the flags: wrong ones would make clients send what nobody carries out.
    #[inline]
    pub(super) fn announces(&self, path: &str) -> bool {
        self.has_keeper()
            && keeper::is_announcement(path)
            && (path == keeper::FEATURE_FLAGS || self.tree.node(path).is_none())
    }

    /// Appends the result of a getData or an exists for a path that this server [announces](Self::announces).
    #[cold]
    pub(super) fn announce(&self, conn: &impl Connection, op: OpCode, path: &str, out: &mut Rope) {
        let data: Vec<u8> = match path {
            keeper::FEATURE_FLAGS => self.keeper_features().to_bytes().into(),
            keeper::API_VERSION => keeper::API_VERSION_TEXT.into(),
            keeper::MAX_REQUEST_SIZE => {
                let usual = self.tree.settings().txn_bytes_max;
                self.keeper.request_bytes_max.unwrap_or(usual).to_string().into()
            }
            _ => self.keeper.zone.as_bytes().into(),
        };
        if op == OpCode::GetData {
            if path == keeper::FEATURE_FLAGS {
                conn.note_keeper_client();
                conn.note_keeper_offer(self.keeper.offer);
                if self.has_stored_flags() {
                    self.keeper.hint.fetch_max(DUE, Ordering::Relaxed);
                }
            }
            out.buffer(Some(&data));
        }
        let data_length = i32::try_from(data.len()).unwrap_or(i32::MAX);
        Stat {
            data_length,
            ..Stat::default()
        }
        .encode(out);
    }
}
