//! What a member knows about the servers at the other ends of its links. All of it ends with the role.

pub(crate) mod asked;
pub(crate) mod leader;
pub(crate) mod learners;
mod round_trip;

use self::leader::LeaderLink;
use self::learners::Learners;

/// The records of a role's links.
#[derive(Debug, Default)]
pub(crate) struct Links {
    pub(crate) leader: LeaderLink,
    pub(crate) learners: Learners,
}
