//! Puts files into the trees that are packed.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};
use tempfile::TempDir;

use super::VERSION;
use crate::harness::context::Context;

/// Returns a temporary folder on the file system of the target folder.
pub(crate) fn scratch(context: &Context) -> Result<TempDir> {
    Ok(TempDir::with_prefix_in("tmp-dist-", context.workspace().target())?)
}

/// Copies a file, or the contents of a folder with their links. A relative `from` is in the checkout.
pub(crate) fn copy(context: &Context, from: impl AsRef<Path>, to: &Path) -> Result<()> {
    make_parent(to)?;
    context
        .run(Command::new("cp").arg("-RHT").args([from.as_ref(), to]))
        .map(drop)
}

pub(crate) fn write(path: &Path, text: &str) -> Result<()> {
    make_parent(path)?;
    fs::write(path, text).with_context(|| format!("cannot write {}", path.display()))
}

fn make_parent(path: &Path) -> Result<()> {
    let parent = path.parent().unwrap_or(path);
    fs::create_dir_all(parent).with_context(|| format!("cannot make {}", parent.display()))
}

/// Reads a file of the checkout, and replaces `@VERSION@` and each `@NAME@` of `values`.
pub(crate) fn template(context: &Context, path: &str, values: &[(&str, String)]) -> Result<String> {
    let text =
        fs::read_to_string(context.workspace().root().join(path)).with_context(|| format!("cannot read {path}"))?;
    let text = values
        .iter()
        .fold(text, |text, (name, value)| text.replace(&format!("@{name}@"), value));
    Ok(text.replace("@VERSION@", VERSION))
}

/// Returns the sorted paths of all regular files below `folder`, relative to it.
pub(crate) fn list(folder: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).with_context(|| format!("cannot list {}", folder.display()))? {
        let entry = entry?;
        let (name, kind) = (PathBuf::from(entry.file_name()), entry.file_type()?);
        if kind.is_dir() {
            files.extend(list(&entry.path())?.iter().map(|below| name.join(below)));
        } else if kind.is_file() {
            files.push(name);
        }
    }
    files.sort();
    Ok(files)
}

/// Writes `SHA256SUMS` for all other files below `folder`.
pub(crate) fn write_checksums(context: &Context, folder: &Path) -> Result<()> {
    let others = list(folder)?.into_iter().filter(|name| name != Path::new("SHA256SUMS"));
    let sums = context.run(Command::new("sha256sum").arg("--").args(others).current_dir(folder))?;
    write(&folder.join("SHA256SUMS"), &sums)
}

/// Makes the permissions independent of the builder's umask.
pub(crate) fn set_modes(context: &Context, folder: &Path) -> Result<()> {
    context
        .run(Command::new("chmod").args(["-R", "u=rwX,go=rX,a-s"]).arg(folder))
        .map(drop)
}
