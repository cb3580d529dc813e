//! What must hold after every run of a command.

use std::sync::LazyLock;

use regex_lite::Regex;
use zebu_testkit::client::Acl;

use super::case::{Aim, Case, SPARED_ADVICE};
use super::world::{QUOTAS, Tree, USER, Znode, everybody, is_within, parent, within};

pub(super) type Verdict = Result<(), String>;

macro_rules! require {
    ($condition:expr, $($fault:tt)*) => {
        $condition.then_some(()).ok_or_else(|| format!($($fault)*))?
    };
}
pub(super) use require;

/// A number of znodes that a message calls moved or deleted, and what qualifies it.
static COUNT: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"(\d+) of \d+ znodes were moved(?:, and (\d+) more)?|deleted (?:at least )?(\d+) of").unwrap()
});
/// The ways in which a message says that something was, or may have been, changed.
static ADMISSION: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(
        r"partly written|were (moved|copied|created|deleted)|(deleted|changed) (at least )?\d+ of|may or may not|^/",
    )
    .unwrap()
});

pub(super) struct Run {
    pub(super) login: &'static str,
    /// Whether the leader has had no conditions for deletes.
    pub(super) is_like_java: bool,
    /// Whether something could strike between the rehearsal of a transaction and the transaction.
    pub(super) is_disturbed: bool,
    /// Whether a write may have had no answer.
    pub(super) has_lost_reply: bool,
    /// `None` after a signal.
    pub(super) code: Option<i32>,
    pub(super) said: String,
    /// The trees before and after each span of time in which only the command was writing.
    pub(super) spans: Vec<[Tree; 2]>,
}

impl Run {
    /// Returns the znodes that the command has changed in any way, as they were and as they became.
    fn touched(&self) -> impl Iterator<Item = (&String, &Znode, Option<&Znode>)> {
        let all = self
            .spans
            .iter()
            .flat_map(|[before, after]| before.iter().map(|(path, node)| (path, node, after.get(path))));
        all.filter(|(_, before, after)| Some(*before) != *after)
    }

    fn deleted(&self) -> impl Iterator<Item = &String> {
        self.touched()
            .filter_map(|(path, _, after)| after.is_none().then_some(path))
    }

    /// Returns whether the znode may show that it had a pin. Under a leader like Java's, nothing else keeps a
    /// replacement from being deleted where the parent forbids creates. A refusal that a rehearsal can foresee is no excuse.
    fn may_have_pinned(&self, path: &str) -> bool {
        let parent = self.spans[0][0].get(parent(path));
        self.is_like_java && self.is_disturbed && parent.is_some_and(|parent| parent.acl == everybody(27))
    }

    fn says(&self, words: &str) -> bool {
        self.said.contains(words)
    }
}

impl Case {
    pub(super) fn judge(&self, run: &Run) -> Verdict {
        require!(matches!(run.code, None | Some(0 | 1)), "exit code {:?}", run.code);
        self.nothing_is_harmed(run)?;
        if self.aim == Aim::Move {
            self.each_znode_is_somewhere(run)?;
        }
        self.message_is_true(run)?;
        self.price_was_named()?;
        // The superuser has no excuse but these. The first three ask for a choice. The last two mean that the work was done before.
        let excuses = [
            SPARED_ADVICE,
            "Restore them too with --overwrite",
            "would expire",
            "is ephemeral",
            "are ephemeral",
            "not empty",
            "has children",
            "Quota has exceeded",
            "QuotaExceeded",
            "does not exist",
            "already exists",
        ];
        let is_excused = run.login == USER || excuses.iter().any(|words| run.says(words));
        require!(run.code == Some(0) || is_excused, "the command cannot be finished");
        if self.aim == Aim::Delete && run.code == Some(0) {
            let [before, after] =
                [&run.spans[0][0], &self.now].map(|tree| tree.get(&self.from).map(|top| top.stat.czxid));
            require!(
                after.is_none() || after != before,
                "exit code 0, and the tree is still there"
            );
        }
        if run.code == Some(0) && (run.spans.len() == 1 || self.aim == Aim::Move) {
            self.aim_is_reached(run)?;
        }
        Ok(())
    }

    fn nothing_is_harmed(&self, run: &Run) -> Verdict {
        let may_be_pinned = |path: &str| matches!(self.aim, Aim::Move | Aim::Prune) && run.may_have_pinned(path);
        for (path, before, after) in run.touched().filter(|(path, ..)| !path.contains("/.zebu")) {
            let is_source = is_within(path, &self.from);
            let Some(after) = after else {
                let may_go = match self.aim {
                    Aim::Move | Aim::Delete => is_source,
                    Aim::Prune => is_source && is_chosen(before),
                    aim => aim == Aim::DeleteQuota && is_within(path, QUOTAS),
                };
                require!(may_go, "lost: {path}");
                continue;
            };
            let is_doomed = before.stat.cversion == 0 && self.world.is_emptied_container(after);
            // An empty znode whose counter stays low gives out old numbers again, after which ClickHouse drops inserts, and
            // clients cannot see whether a znode is a container. A copy therefore warns, and then raises the counter.
            // It may not cost the only copy of data, unless the source of a restore shows that the znode is no container:
            // scripts rely on the counter of a queue that an application has created again.
            let is_warned = !is_source && self.names("that are containers", path);
            let is_copy =
                self.aim == Aim::Copy && self.wanted.get(path).is_some_and(|wanted| wanted.data == after.data);
            let is_only_copy = !is_copy && after.stat.data_length > 0 && !self.known_plain.contains(path);
            require!(
                !is_doomed || (is_warned && !is_only_copy),
                "lost: the server will remove the container {path}"
            );
            let shows_child = path.contains("/here") && after.counter() != before.counter() && self.aim != Aim::Put;
            require!(
                !shows_child || run.is_like_java,
                "a temporary child shows in the counter of {path}"
            );
            // Another client may have changed the source since the command has copied its data, and its ACL with it.
            let original = run.spans[0][0].get(&self.source_of(path));
            let is_copied = self.aim == Aim::Move && original.is_some_and(|original| original.data == after.data);
            // What a client writes to the target meanwhile is not old: the result is as if it had come after the command.
            let is_old = !is_copied && run.spans[0][0].get(path).is_some_and(|first| first.data == after.data);
            let has_old_data = is_old && self.wanted.get(path).is_some_and(|wanted| wanted.data != after.data);
            let may_read = |node: &Znode, who: &Acl| {
                let mut own = node
                    .acl
                    .iter()
                    .filter(|entry| entry.id == who.id || entry.scheme == "world");
                own.any(|entry| entry.perms & 1 == 1)
            };
            let has_new_reader = after
                .acl
                .iter()
                .any(|who| may_read(after, who) && !may_read(before, who));
            require!(
                !(self.overwrites() && has_old_data && after.stat.data_length > 0 && has_new_reader),
                "more clients can read the old data of {path}"
            );
            let may_change = match self.aim {
                Aim::Move | Aim::Copy => self.wanted.get(path).is_some_and(|wanted| {
                    let ends_loan = before.data == after.data && before.acl.starts_with(&wanted.acl);
                    self.overwrites() || ends_loan
                }),
                Aim::Put => self.has(path),
                Aim::Protect => is_source && before.data == after.data,
                aim => aim == Aim::SetQuota && is_within(path, QUOTAS),
            };
            require!(
                may_change || after.has_content_of(before) || path.ends_with("/zookeeper_stats"),
                "overwritten: {path}"
            );
        }
        if matches!(self.aim, Aim::Move | Aim::Copy | Aim::Prune | Aim::Delete) && run.deleted().next().is_none() {
            let touched = run
                .touched()
                .map(|(path, ..)| path)
                .find(|path| path.contains("/here") && !may_be_pinned(path));
            require!(
                touched.is_none(),
                "the source has changed without a delete: {touched:?}"
            );
        }
        let count = |name| self.now.keys().filter(|path| path.contains(name)).count();
        require!(count("/.zebu") == 0, "a temporary znode is left");
        // Deleting the first child that a znode has ever had would doom a container, so such a pin must stay.
        for (path, pin) in &self.world.pins {
            let is_first = !pin.is_ephemeral() && path.ends_with("-kept");
            let is_known = self.was_killed || self.says_anywhere("-kept stays");
            require!(self.is_like_java && is_first && is_known, "a pin is left: {path}");
        }
        require!(
            count("/zookeeper_limits") == count("/zookeeper_stats"),
            "half a quota is left"
        );
        Ok(())
    }

    fn each_znode_is_somewhere(&self, run: &Run) -> Verdict {
        for (path, wanted) in &self.wanted {
            let found = self.now.get(&self.source_of(path)).or(self.now.get(path));
            require!(
                found.is_some_and(|found| found.data == wanted.data && found.acl.starts_with(&wanted.acl)),
                "lost: {path}"
            );
            let is_named = |line: &str| {
                line.split_once("Only setAcl")
                    .is_some_and(|(_, list)| list.contains(path))
            };
            let is_known = self.was_killed || self.story.lines().any(is_named);
            require!(
                found.unwrap().acl == wanted.acl || is_known,
                "an ACL grants more in silence: {path}"
            );
        }
        for path in self.consumed.iter().filter(|_| run.code == Some(0)) {
            require!(!self.now.contains_key(path), "revived: {path}");
        }
        Ok(())
    }

    /// A copy may undo what a client has done to the znodes that it has written only if a message has said so.
    fn price_was_named(&self) -> Verdict {
        for (path, theirs) in &self.theirs {
            let (is_kept, words) = match (theirs, self.now.get(path)) {
                (None, now) => (
                    now.is_none(),
                    ["brings back the znodes that they have deleted", "it is back"],
                ),
                (Some(theirs), now) => (
                    now.is_some_and(|now| now.data == theirs.data),
                    ["replaces what they have written"; 2],
                ),
            };
            let is_named = self.was_killed || words.iter().any(|words| self.says_anywhere(words));
            require!(is_kept || is_named, "revived or overwritten in silence: {path}");
        }
        Ok(())
    }

    fn says_anywhere(&self, words: &str) -> bool {
        self.story.contains(words)
    }

    /// Returns whether a line with these words has named the znode, or has had too many znodes to name all.
    fn names(&self, words: &str, path: &str) -> bool {
        let mut lines = self.story.lines().filter(|line| line.contains(words));
        lines.any(|line| line.ends_with(" more") || line.split([' ', ',']).any(|word| word == path))
    }

    fn message_is_true(&self, run: &Run) -> Verdict {
        let has_written = run.spans.iter().any(|[before, after]| before != after);
        require!(
            !has_written || !run.says("othing was changed"),
            "untrue: something was changed"
        );
        require!(
            has_written || !run.says("is partly written"),
            "untrue: nothing was written"
        );
        let must_tell = match run.code {
            None => matches!(self.aim, Aim::Move | Aim::Copy | Aim::Prune) && !self.was_killed && !run.says("Nodes: "),
            Some(code) => code != 0,
        };
        require!(
            !has_written || !must_tell || ADMISSION.is_match(&run.said),
            "silent about its changes"
        );
        let has_loan = within(&self.now, &self.to).any(|(_, node)| node.acl.iter().any(|entry| entry.perms == 30));
        require!(
            !has_loan || self.was_killed || self.says_anywhere("cdwa"),
            "an ACL grants more in silence"
        );
        if self.aim == Aim::Prune {
            let listed = Vec::from_iter(
                run.said
                    .lines()
                    .filter(|line| line.starts_with('/') && !line.contains(' ')),
            );
            // After a lost reply, nothing shows which of two clients has deleted a znode. The command must say so.
            let is_ours = |path: &&str| {
                let is_replaced = |node: &Znode| run.spans[0][0][*path].stat.czxid != node.stat.czxid;
                run.deleted().any(|own| own == path)
                    || (run.has_lost_reply
                        && run.says("another client may have been the one")
                        && self.now.get(*path).is_none_or(is_replaced))
            };
            require!(listed.iter().all(is_ours), "untrue: a listed znode was not deleted");
            let is_complete = run.deleted().all(|path| listed.contains(&&**path));
            require!(
                is_complete || self.was_killed || run.says("may have been deleted"),
                "a deleted znode is not listed"
            );
        } else if let Some(found) = COUNT.captures(&run.said) {
            let number = |group| found.get(group).map_or(0, |digits| digits.as_str().parse().unwrap());
            let (said, deleted) = (number(1) + number(3), run.deleted().count());
            let is_true = [said, said + number(2)].contains(&deleted) || (run.says("at least") && deleted > said);
            require!(is_true, "untrue: {deleted} znodes have left the source");
        }
        Ok(())
    }

    fn aim_is_reached(&self, run: &Run) -> Verdict {
        let mut source = within(&self.now, &self.from);
        let data = |path: &str| self.now.get(path).and_then(|node| node.data.as_deref());
        let limits = data(&format!("{QUOTAS}{}/zookeeper_limits", self.from));
        let is_reached = match self.aim {
            Aim::Move | Aim::Delete => source.next().is_none(),
            Aim::Copy => true,
            Aim::Prune => source.all(|(_, node)| !is_chosen(node) || node.stat.num_children > 0),
            Aim::Put => data(&self.words[self.words.len() - 2]) == Some(b"mine"),
            Aim::Protect => source.all(|(path, node)| node.acl == everybody(29) || !(self.has("-R") || self.has(path))),
            Aim::SetQuota => limits.is_some_and(|text| text.ends_with(b"=77")),
            Aim::DeleteQuota => limits.is_none(),
        };
        require!(is_reached, "exit code 0, and the work is not done");
        let reads_source = self.has("cp") || self.has("mv");
        require!(
            run.says("kinds of znodes cannot be seen") == (reads_source && run.is_like_java),
            "the summary is wrong about kinds"
        );
        for (path, wanted) in self.wanted.iter().filter(|_| matches!(self.aim, Aim::Move | Aim::Copy)) {
            // A copy leaves the ephemeral znodes of the target alone.
            if self
                .now
                .iter()
                .any(|(above, node)| node.is_ephemeral() && is_within(path, above))
            {
                require!(
                    self.keeps() && run.says("are NOT written"),
                    "left out in silence: {path}"
                );
                continue;
            }
            let found = self.now.get(path).ok_or(format!("not copied: {path}"))?;
            let is_kept = run.spans[0][0].contains_key(path) && self.keeps() && run.says(" and kept");
            // The only way to raise a counter is a child, which would doom a container with the only copy of moved data.
            // No request shows whether a znode that the target already had is one. `-keep` asks first; `-overwrite` cannot,
            // because released scripts rely on it.
            let may_spare = self.overwrites() || self.has("-counters");
            let is_at_risk = self.preexisting.contains(path) && found.counter() == 0 && found.stat.data_length > 0;
            let is_spared = self.aim == Aim::Move && may_spare && is_at_risk && self.names("are not kept", path);
            // The server would remove an empty container once its counter has moved.
            let is_empty_container = wanted.kind.as_deref() == Some(b"container") && found.counter() == 0;
            if !self.is_like_java && !self.preexisting.contains(path) && !self.story.contains("another client") {
                require!(
                    found.kind.is_some() && found.kind == wanted.kind,
                    "another kind: {path}"
                );
            }
            let has_numbers = (is_spared || is_empty_container || found.counter() >= wanted.counter())
                && found.stat.version >= wanted.stat.version;
            require!(
                is_kept || (has_numbers && (self.aim == Aim::Move || found.has_content_of(wanted))),
                "differs: {path}"
            );
        }
        Ok(())
    }
}

fn is_chosen(node: &Znode) -> bool {
    !node.is_ephemeral() && node.data.as_ref().is_some_and(|data| data.starts_with(b"old"))
}
