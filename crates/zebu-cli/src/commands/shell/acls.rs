//! `setAcl` for a subtree, and for single entries.

use std::collections::HashMap;
use std::num::NonZeroUsize;

use serde_json::json;
use zebu_client::Client;
use zebu_client::subtree::{Reads, Walk, set_acls};
use zebu_proto::{Acl, AclList};

use super::command::acls::AclEdit;
use super::error::{On as _, ShellError, Target};
use super::outcome::Outcome;
use super::subtree::{self, Denied, Visit};
use crate::common::path::{Chroot, NodePath};

/// How many changed ACLs are sent at once.
const TOGETHER: NonZeroUsize = NonZeroUsize::new(128).unwrap();

/// Gives a node and all nodes below it the same ACL.
pub(super) fn set_below(
    client: &Client,
    chroot: &Chroot,
    path: &NodePath,
    acl: &[Acl],
    version: i32,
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
    // Like zkCli, change nothing after the first failure.
    write(client, chroot, &paths, NonZeroUsize::MIN, |_| {
        Some((acl.clone(), version))
    })
    .map(drop)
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
    let changed = write(client, chroot, &paths, TOGETHER, |path| writes.remove(path))?;
    Ok(Outcome::Report {
        text: format!("ACLs: {changed} changed, {same} needed no change"),
        json: json!({ "changed": changed, "same": same }),
    })
}

/// Returns the number of changed ACLs. `wanted` returns a node's new ACL, and the version that its present one must have.
fn write(
    client: &Client,
    chroot: &Chroot,
    paths: &[String],
    together: NonZeroUsize,
    mut wanted: impl FnMut(&str) -> Option<(AclList, i32)>,
) -> Result<usize, ShellError> {
    let failed = |full: &str, error| ShellError::on(error, Target::Write(chroot.strip(full).to_owned()));
    let mut changed = 0;
    let outcome = set_acls(client, paths, together, |path| Ok(wanted(path)), &failed, &mut changed);
    outcome
        .map(|()| changed)
        .map_err(|error| error.after("changed", changed, paths.len()))
}
