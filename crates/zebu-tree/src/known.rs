//! Results of a transaction's preparation that save work when the same server applies the transaction.

use zebu_proto::Zxid;

use crate::Tree;
use crate::node::Slot;

/// Where a node was found. A node keeps its slot for as long as it exists.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Place {
    pub(crate) slot: Slot,
    /// Tells the node from later nodes in the same slot.
    pub(crate) czxid: Zxid,
}

/// What is known about one operation. The default is nothing, as for a transaction from a leader or from the log.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Known {
    /// The node or, for a create or a delete, its parent.
    pub(crate) place: Option<Place>,
    /// The checksum of the path and the new data. If a create has one, its node is known not to exist.
    pub(crate) prefix: Option<u32>,
}

impl Tree {
    /// Like [`Tree::find`], without a search if the node is still at `place`.
    #[inline]
    pub(crate) fn find_again(&self, path: &str, place: Option<Place>) -> Option<Slot> {
        match place.filter(|place| self.nodes.czxid(place.slot) == Some(place.czxid)) {
            Some(place) => {
                debug_assert_eq!(self.find(path), Some(place.slot), "{path}");
                Some(place.slot)
            }
            None => self.find(path),
        }
    }
}
