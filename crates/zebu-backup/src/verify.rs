//! Checks that a part of a backup can be restored.

use zebu_tree::Tree;

use crate::archive::{Archive, ArchiveError, Part};
use crate::past::{Doubt, Moment, PastError, Progress, Source};

/// Why a part cannot be trusted.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages explain the variants and their fields")]
#[non_exhaustive]
pub enum VerifyError {
    #[error(transparent)]
    Archive(#[from] ArchiveError),
    #[error(transparent)]
    Load(#[from] PastError),
    #[error(transparent)]
    Doubt(#[from] Doubt),
    #[error("the tree has the digest {found:x}, but had {expected:x} when it was saved")]
    Digest { found: u64, expected: u64 },
}

/// Loads a part, and compares its files and its tree with all checksums and digests. Returns the last tree and the
/// number of transactions.
///
/// # Errors
/// If anything differs, or cannot be read.
pub fn part(
    archive: &Archive,
    part: &Part,
    progress: impl Fn(Progress) + Send + 'static,
) -> Result<(Tree, u64), VerifyError> {
    let fetched = archive.fetch(part, &|bytes| progress(Progress::Fetched(bytes)))?;
    // Load first, because the error about a broken log names the file, and the last zxid that can be restored.
    let loaded = Source::of_path(fetched.data_dir(), None)?
        .with_progress(progress)
        .load(Moment::Zxid(part.last.zxid));
    if !matches!(loaded, Err(PastError::BrokenLog { .. })) {
        archive.check_content(part, &fetched)?;
    }
    let loaded = loaded?;
    match (loaded.doubt, loaded.tree.digest(), part.last.digest) {
        (Some(doubt), ..) => Err(doubt.into()),
        (None, found, expected) if found != expected => Err(VerifyError::Digest { found, expected }),
        (None, ..) => Ok((loaded.tree, loaded.txns)),
    }
}
