//! What a member knows about the servers at the other ends of its links. All of it ends with the role.

pub(crate) mod leader;
pub(crate) mod learners;
