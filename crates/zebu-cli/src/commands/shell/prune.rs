//! `find -delete`.

use zebu_client::subtree::{self, Entry, Fate, PIN_ADVICE};
use zebu_client::{Client, ClientError};

use super::error::{ShellError, Target};
use super::outcome::Outcome;
use super::sink::Sink;
use crate::common::interrupt::{self, Deferral};
use crate::common::options::progress;
use crate::common::path::Chroot;

/// The nodes that are not listed as deleted, for one reason.
#[derive(Default)]
struct Spared {
    first: Option<String>,
    count: usize,
}

impl Spared {
    fn add(&mut self, path: &str) {
        self.first.get_or_insert_with(|| path.to_owned());
        self.count += 1;
    }

    fn names(self) -> Option<String> {
        let more = (self.count > 1).then(|| format!(" and {} more", self.count - 1));
        Some(self.first? + &more.unwrap_or_default())
    }

    fn describe(self, why: &str) -> Option<String> {
        Some(format!("spared {}: {why}", self.names()?))
    }
}

/// The nodes that `find` has chosen.
#[derive(Default)]
pub(super) struct Chosen {
    nodes: Vec<(String, zebu_proto::Stat)>,
    ephemeral: Spared,
    reserved: Spared,
}

impl Chosen {
    /// Adds a node, whose path is relative to the chroot. An unreadable node is left out.
    pub(super) fn add(&mut self, entry: &Entry, chroot: &Chroot, takes_ephemerals: bool) {
        let Some(stat) = entry.stat else { return };
        let full = format!("{}{}", chroot.as_str(), entry.path);
        if entry.path == "/" || subtree::is_reserved(&full) {
            self.reserved.add(&entry.path);
        } else if stat.ephemeral_owner != 0 && !takes_ephemerals {
            self.ephemeral.add(&entry.path);
        } else {
            self.nodes.push((full, stat));
        }
    }

    /// Deletes the nodes, and lists them afterwards: a reader that closes the output must not stop the work half-way.
    /// `root` is the full path at which the search began.
    pub(super) fn delete(
        self,
        client: &Client,
        chroot: &Chroot,
        root: &str,
        is_forced: bool,
        sink: &mut Sink<'_>,
    ) -> Result<(), ShellError> {
        let _deferral = Deferral::begin();
        let bar = progress("deleting", Some(self.nodes.len() as u64));
        let (mut deleted, mut refused) = (Vec::new(), None);
        let [
            mut changed,
            mut parents,
            mut unproven,
            mut busy,
            mut forbidden,
            mut unknown,
            mut disturbed,
            mut vanished,
        ]: [Spared; 8] = Default::default();
        // Nothing outside of the chroot is touched.
        let top = if chroot.strip(root) == "/" {
            root
        } else {
            zebu_proto::path::event_parent(root)
        };
        let total = self.nodes.len();
        let result = subtree::prune(
            client,
            top,
            self.nodes,
            is_forced,
            &interrupt::is_pending,
            &mut |full, fate| {
                bar.inc(1);
                let path = chroot.strip(full);
                match fate {
                    Fate::Deleted => deleted.push(path.to_owned()),
                    Fate::Vanished => {
                        deleted.push(path.to_owned());
                        vanished.add(path);
                    }
                    Fate::Changed => changed.add(path),
                    Fate::HasChildren => parents.add(path),
                    Fate::Unproven(_) => unproven.add(path),
                    Fate::Busy => busy.add(path),
                    Fate::Refused(_) => forbidden.add(path),
                    Fate::Unknown => unknown.add(path),
                    Fate::Disturbed => disturbed.add(path),
                    Fate::Gone => {}
                }
                if let Fate::Refused(code) | Fate::Unproven(code) = fate {
                    refused.get_or_insert(ShellError::on(ClientError::Refused(code), Target::Write(full.into())));
                }
            },
        );
        drop(bar);
        if let Some(path) = &busy.first {
            refused.get_or_insert(ShellError::Undeleted(path.clone()));
        }
        let is_unfinished = result.is_err() || refused.is_some() || interrupt::is_pending();
        let tally = is_unfinished.then(|| format!("deleted {} of {total} znodes", deleted.len()));
        let listed = deleted.into_iter().try_for_each(|path| sink.put(&Outcome::Path(path)));
        let remarks = [
            self.ephemeral
                .describe("ephemeral; only -type ephemeral deletes such znodes"),
            self.reserved.describe("the root and /zookeeper are never deleted"),
            changed.describe("changed meanwhile"),
            parents.describe("children are left"),
            unproven.describe("the server refuses the create that would show a replacement; -force deletes without it"),
            busy.describe(
                "other clients keep creating siblings, which would hide a replacement; -force deletes there too",
            ),
            forbidden.describe("the server refuses the delete"),
            disturbed
                .names()
                .map(|names| format!("{names} may have had a temporary child. {PIN_ADVICE}")),
            vanished
                .names()
                .map(|names| format!("a reply was lost, so another client may have been the one that deleted {names}")),
            tally,
            unknown
                .names()
                .map(|names| format!("{names} may have been deleted too")),
        ];
        let remarked = remarks.into_iter().flatten().try_for_each(|remark| sink.remark(remark));
        result?;
        // A closed pipe counts as a success, so it must not hide a refusal.
        refused.map_or(Ok(()), Err)?;
        Ok(listed.and(remarked)?)
    }
}
