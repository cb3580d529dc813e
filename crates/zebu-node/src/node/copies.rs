//! Copies of the writes in flight, from which a held connection repeats them under the next leader.

use alloc::sync::Arc;

use bytes::Bytes;
use zebu_proto::Id;

use crate::arena::Arena;

/// What a request has besides its session and its header.
#[derive(Clone)]
pub(super) struct RequestCopy {
    pub(super) ids: Arc<[Id]>,
    pub(super) body: Bytes,
}

/// Makes copies without an allocation for each.
#[derive(Default)]
pub(super) struct Copier {
    bodies: Arena,
    /// The next request usually has the same identities as the last one.
    last_ids: Arc<[Id]>,
}

impl Copier {
    pub(super) fn copy(&mut self, ids: &[Id], body: &[u8]) -> RequestCopy {
        if *self.last_ids != *ids {
            self.last_ids = ids.into();
        }
        RequestCopy {
            ids: self.last_ids.clone(),
            body: self.bodies.copy(body),
        }
    }
}
