//! `setAcl` for a subtree, and for single entries.

use std::collections::HashMap;

use serde_json::json;
use zebu_client::Client;
use zebu_client::subtree::{AclFate, AclWrites, Reads, Walk};
use zebu_proto::{Acl, AclList};

use super::command::acls::AclEdit;
use super::error::{On as _, ShellError, Target};
use super::outcome::Outcome;
use super::sink::Format;
use super::subtree::{self, Denied, Visit};
use crate::common::interrupt::{self, Deferral};
use crate::common::json::note;
use crate::common::path::{Chroot, NodePath};
use crate::common::text::one_line;

/// Gives a node and all nodes below it the same ACL.
pub(super) fn set_below(
    client: &Client,
    chroot: &Chroot,
    path: &NodePath,
    acl: &[Acl],
    version: i32,
    format: Format,
) -> Result<(), ShellError> {
    let shown = |full: &str| chroot.strip(full).to_owned();
    // List all nodes before changing any, because the new ACL may revoke our permission to list children.
    let mut paths = Vec::new();
    let denied = subtree::walk(client, &chroot.full(path), false, &mut |full| {
        paths.push(full.to_owned());
        Ok(Visit::Go)
    });
    denied.map_err(|error| error.with_path(shown))?.check(shown)?;
    let acl = AclList::new(acl.to_vec());
    let writes = AclWrites {
        client,
        paths: &paths,
        // zkCli changes nothing after the first failure.
        is_one_by_one: format == Format::ZkCli,
    };
    write(&writes, chroot, "ls -R", |_| Some((acl.clone(), version))).map(drop)
}

/// Adds or removes entries. Changes nothing unless it can read all ACLs, and none would be left empty.
pub(super) fn edit(client: &Client, chroot: &Chroot, edit: &AclEdit) -> Result<Outcome, ShellError> {
    let (root, shown) = (chroot.full(&edit.path), |full: &str| chroot.strip(full).to_owned());
    let (mut paths, mut writes, mut same) = (Vec::new(), HashMap::new(), 0_usize);
    let mut plan = |path: String, old: &[Acl], version| {
        match edit.change.apply(old) {
            new if new == old => same += 1,
            new if new.is_empty() => return Err(ShellError::LastEntry(shown(&path))),
            new => {
                writes.insert(path.clone(), (AclList::new(new), version));
                paths.push(path);
            }
        }
        Ok(())
    };
    if edit.is_recursive {
        let reads = Reads {
            acl: true,
            ..Reads::default()
        };
        let mut denied = Denied::default();
        for entry in Walk::new(client, &root, reads) {
            let entry = entry.map_err(|error| ShellError::from(error).with_path(shown))?;
            denied.note(&entry);
            entry
                .stat
                .map_or(Ok(()), |stat| plan(entry.path, &entry.acl, stat.aversion))?;
        }
        denied.check(shown)?;
    } else {
        let (old, stat) = client.acl(&root).reading(edit.path.as_str())?;
        plan(root, &old, stat.aversion)?;
    }
    let all = AclWrites {
        client,
        paths: &paths,
        is_one_by_one: false,
    };
    let changed = write(&all, chroot, "find", |path| writes.remove(path))?;
    Ok(Outcome::Report {
        text: format!("ACLs: {changed} changed, {same} needed no change"),
        json: json!({ "changed": changed, "same": same }),
    })
}

/// Returns the number of changed ACLs. `wanted` returns a node's new ACL, and the version that its present one must have.
/// `lister` is the command that lists znodes in the order of the writes.
fn write(
    writes: &AclWrites<'_>,
    chroot: &Chroot,
    lister: &str,
    mut wanted: impl FnMut(&str) -> Option<(AclList, i32)>,
) -> Result<usize, ShellError> {
    let _deferral = Deferral::begin();
    let failed = |full: &str, error| ShellError::on(error, Target::Write(chroot.strip(full).to_owned()));
    let unless_stopped = |path: &str| match interrupt::is_pending() {
        true => Err(ShellError::Interrupted),
        false => Ok(wanted(path)),
    };
    let (fates, outcome) = writes.run(unless_stopped, &failed);
    let count = |wanted| fates.iter().filter(|fate| **fate == wanted).count();
    let changed = count(AclFate::Changed);
    if outcome.is_err() && !writes.is_one_by_one && count(AclFate::Untried) + 1 < fates.len() {
        note(format!("in the order of {lister}:"));
        let paths = Vec::from_iter(writes.paths.iter().map(|full| chroot.strip(full)));
        ranges(&paths, &fates).for_each(note);
    }
    outcome
        .map(|()| changed)
        .map_err(|error| error.after("changed", changed, fates.len()))
}

/// Describes each run of paths that have the same fate.
fn ranges<'a>(mut paths: &'a [&str], fates: &'a [AclFate]) -> impl Iterator<Item = String> {
    fates.chunk_by(AclFate::eq).filter_map(move |run| {
        let fate = match run[0] {
            AclFate::Changed => "changed",
            AclFate::LeftOut => "deleted meanwhile",
            AclFate::Refused => "refused",
            AclFate::Unknown => "unknown",
            AclFate::Untried => "not tried",
        };
        Some(match paths.split_off(..run.len())? {
            [first, .., last] => format!(
                "  {fate}: {} to {} ({} znodes)",
                one_line(first),
                one_line(last),
                run.len()
            ),
            only => format!("  {fate}: {}", one_line(only.first()?)),
        })
    })
}
