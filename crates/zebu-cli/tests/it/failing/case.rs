//! One seed: its command, the other client, and a user who follows the advice.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::process::{Command, Stdio};

use rustix::process::Signal;
use tempfile::TempDir;
use zebu_testkit::client::Op;
use zebu_testkit::random::Random;
use zebu_testkit::server::Product;
use zebu_testkit::superuser;

use super::judge::{Run, Verdict, require};
use super::relay::{self, Fault, Strike};
use super::world::{QUOTAS, Tree, USER, World, Znode, everybody, is_within, parent, within};

/// The words of each piece of advice, and the option that it adds to the command.
pub(super) const ADVICE: [(&str, Option<&str>); 9] = [
    ("the same command with -overwrite does the rest", Some("-overwrite")),
    ("the same command with -keep does the rest", Some("-keep")),
    ("the same command does the rest", None),
    ("run the same command again", None),
    ("-overwrite replaces data and ACLs", Some("-overwrite")),
    ("Restore them too with --overwrite", Some("--overwrite")),
    ("run the command again with --overwrite", Some("--overwrite")),
    ("give the wrong one the data of the other", None),
    ("-force deletes", Some("-force")),
];

/// The words of a move that leaves the choice about possible containers to the user.
pub(super) const SPARED_ADVICE: &str = "would lose counters for good";
pub(super) const LOAN_ADVICE: &str = "Only setAcl removes the entry";

/// What a command is meant to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Aim {
    Move,
    Copy,
    /// Deletes the source.
    Delete,
    /// Deletes the persistent znodes whose data begins with `old`.
    Prune,
    /// Gives the znode in the last argument but one the data `mine`.
    Put,
    /// Takes the right to write from everybody.
    Protect,
    SetQuota,
    DeleteQuota,
}

/// The commands, with their weights.
const COMMANDS: [(usize, Aim, &str); 27] = [
    (16, Aim::Move, "shell mv FROM TO"),
    (4, Aim::Move, "shell mv -overwrite FROM TO"),
    (1, Aim::Move, "shell mv -keep FROM TO"),
    (3, Aim::Copy, "shell cp FROM TO"),
    (2, Aim::Copy, "shell cp -keep FROM TO"),
    (2, Aim::Copy, "shell cp -overwrite FROM TO"),
    (2, Aim::Copy, "shell import TO export"),
    (1, Aim::Copy, "shell import -keep TO export"),
    (1, Aim::Copy, "shell import -overwrite TO export"),
    (2, Aim::Copy, "restore --from=data --path TO"),
    (2, Aim::Copy, "restore --from=data --keep --path TO"),
    (2, Aim::Copy, "restore --from=data --overwrite --path TO"),
    (8, Aim::Prune, "shell find FROM -data ^old -delete"),
    (2, Aim::Delete, "shell deleteall -b 2 FROM"),
    (1, Aim::Delete, "shell deleteall FROM"),
    (1, Aim::Delete, "shell delete FROM"),
    (2, Aim::Delete, "rm -r FROM"),
    (2, Aim::Delete, "rm -rf FROM"),
    (1, Aim::Delete, "rm FROM"),
    (1, Aim::Put, "put FROM mine"),
    (1, Aim::Put, "put TO/a/b mine"),
    (1, Aim::Put, "shell set FROM mine"),
    (1, Aim::Put, "shell create FROM/a mine"),
    (2, Aim::Protect, "shell setAcl -R FROM world:anyone:cdra"),
    (1, Aim::Protect, "shell setAcl FROM world:anyone:cdra"),
    (2, Aim::SetQuota, "shell setquota -N 77 FROM"),
    (2, Aim::DeleteQuota, "shell delquota FROM"),
];

pub(super) struct Case {
    random: Random,
    server: SocketAddr,
    dir: TempDir,
    pub(super) world: World,
    pub(super) aim: Aim,
    pub(super) words: Vec<String>,
    pub(super) from: String,
    pub(super) to: String,
    /// The tree as it was last read.
    pub(super) now: Tree,
    /// What a move or copy must bring to the target, by the paths there.
    pub(super) wanted: Tree,
    /// The target's paths of the znodes that the other client has deleted during a move.
    pub(super) consumed: BTreeSet<String>,
    /// What the other client has left in the target of a copy that had begun. `None` if it has deleted the znode.
    pub(super) theirs: BTreeMap<String, Option<Znode>>,
    /// Whether the first command meets a leader without conditions for deletes.
    pub(super) is_like_java: bool,
    /// Whether all commands do.
    is_java: bool,
    /// The znode whose quota may stop the command, until the user removes it.
    limited: Option<String>,
    /// The paths that existed before the command.
    pub(super) preexisting: BTreeSet<String>,
    /// The znodes that are no containers in the source of a restore.
    pub(super) known_plain: BTreeSet<String>,
    pub(super) was_killed: bool,
    /// Whether any command has changed the tree.
    has_written: bool,
    /// All commands with their output, and what the other client did.
    pub(super) story: String,
    followed: Vec<&'static str>,
}

impl Case {
    pub(super) fn draw(seed: u64, server: SocketAddr, product: Product) -> Self {
        let mut random = Random::new(seed);
        let commands = COMMANDS
            .iter()
            .flat_map(|(weight, aim, line)| vec![(*aim, *line); *weight]);
        let (aim, line) = *random.pick(&Vec::from_iter(commands));
        let (from, to) = (format!("/s{seed}/here/top"), format!("/s{seed}/there/top"));
        let words = line
            .split(' ')
            .map(|word| word.replace("FROM", &from).replace("TO", &to))
            .collect();
        let mut case = Self {
            world: World::new(server, &format!("/s{seed}")),
            dir: tempfile::tempdir().unwrap(),
            now: Tree::new(),
            wanted: Tree::new(),
            consumed: BTreeSet::new(),
            theirs: BTreeMap::new(),
            is_like_java: random.once_in(4) || product != Product::Zebu,
            is_java: product != Product::Zebu,
            limited: None,
            preexisting: BTreeSet::new(),
            known_plain: BTreeSet::new(),
            was_killed: false,
            has_written: false,
            story: String::new(),
            followed: Vec::new(),
            random,
            server,
            aim,
            words,
            from,
            to,
        };
        case.plant_source();
        case.plant_obstacles();
        case.now = case.world.read();
        case.preexisting = case.now.keys().cloned().collect();
        case
    }

    fn plant_source(&mut self) {
        let is_large = matches!(self.aim, Aim::Move | Aim::Copy) && self.random.once_in(2);
        let source = if self.has("restore") {
            let archive = super::start(Product::Zebu, self.dir.path());
            let mut past = World::new(archive.address(), &self.world.root);
            past.plant(&self.to, is_large, &mut self.random);
            let tree = past.read();
            let plain = tree.iter().filter(|(_, node)| !past.is_container(node));
            self.known_plain = plain.map(|(path, _)| path.clone()).collect();
            tree
        } else {
            self.world.plant(&self.from, is_large, &mut self.random);
            self.world.read()
        };
        let copies = source.into_iter().map(|(path, node)| (self.target_of(&path), node));
        self.wanted = copies
            .filter(|(path, node)| is_within(path, &self.to) && !node.is_ephemeral())
            .collect();
        if self.has("import") {
            let export = self
                .zebu(superuser::LOGIN)
                .args(["shell", "export", &self.from, "export"])
                .output();
            assert!(export.unwrap().status.success());
        }
    }

    fn plant_obstacles(&mut self) {
        if self.overwrites() || self.keeps() || self.random.once_in(if self.has("restore") { 2 } else { 10 }) {
            self.world.plant(&self.to, false, &mut self.random);
        }
        let Self { world, random, .. } = self;
        if self.aim == Aim::DeleteQuota || random.once_in(4) {
            world.set_quota(&self.from, *random.pick(&[[1, -1], [100, -1], [-1, 10]]), random);
        } else if self.aim == Aim::Move && random.once_in(10) {
            let tree = world.read();
            let paths = Vec::from_iter(within(&tree, &self.from).map(|(path, _)| path));
            let path = *random.pick(&paths);
            world.set_quota(path, [100, -1], random);
        } else if random.once_in(4) {
            let is_shared = self.aim != Aim::SetQuota && random.once_in(3);
            let path = if is_shared {
                world.root.clone()
            } else {
                parent(&self.to).to_owned()
            };
            let nodes_max = i64::try_from(1 + random.below(if is_shared { 24 } else { 6 })).unwrap();
            let limits = *random.pick(&[[nodes_max, -1], [nodes_max, -1], [-1, 60], [-1, 200_000]]);
            world.set_quota(&path, limits, random);
            self.limited = Some(path);
        }
        if random.once_in(8) {
            let path = parent(if random.once_in(2) { &self.from } else { &self.to }).to_owned();
            assert!(world.attempt(&Op::SetAcl {
                path,
                acl: everybody(1),
                version: -1
            }));
        }
    }

    pub(super) fn has(&self, word: &str) -> bool {
        self.words.iter().any(|own| own == word)
    }

    pub(super) fn overwrites(&self) -> bool {
        self.has("-overwrite") || self.has("--overwrite")
    }

    pub(super) fn keeps(&self) -> bool {
        self.has("-keep") || self.has("--keep")
    }

    pub(super) fn target_of(&self, path: &str) -> String {
        path.replacen(&self.from, &self.to, 1)
    }

    pub(super) fn source_of(&self, path: &str) -> String {
        path.replacen(&self.to, &self.from, 1)
    }

    fn zebu(&self, login: &str) -> Command {
        let mut command = Command::new(super::program());
        command.current_dir(&self.dir).stdin(Stdio::null()).env_clear();
        command
            .env("ZEBU_AUTH", login)
            .env("ZEBU_SERVER", self.server.to_string());
        command
    }

    fn draw_strike(&mut self) -> Strike {
        let random = &mut self.random;
        let fault = match random.below(12) {
            0 => Fault::None,
            1 => Fault::ReadOnly,
            2..6 => Fault::Loss {
                is_delivered: !random.once_in(3),
                expires: random.once_in(2),
                meets_writer: random.once_in(3),
            },
            6 => Fault::Signal(Signal::TERM),
            7 => Fault::Signal(Signal::KILL),
            _ => Fault::Writer,
        };
        let is_large = self.wanted.values().any(|node| node.stat.data_length > 1000);
        let (counts_reads, writes) = (random.once_in(4), if is_large { 9 } else { 1 + random.below(4) });
        // Such a leader first refuses a transaction with conditions.
        let writes = writes + u64::from(self.is_like_java);
        let at = random.below(if counts_reads { 15 * writes } else { writes });
        Strike {
            fault,
            at,
            counts_reads,
            is_like_java: self.is_like_java,
        }
    }

    pub(super) fn play(&mut self) -> Verdict {
        let strike = self.draw_strike();
        self.story = format!("  {strike:?}\n");
        let mut run = self.run(USER, Some(strike))?;
        // A copy that has printed its summary before a signal ended it is complete, and nothing advises a repetition. The
        // repetition below then only checks that summary.
        let is_complete = self.aim == Aim::Copy && run.code.is_none() && run.said.contains("Nodes: ");
        if run.code != Some(0) && self.random.once_in(2) && !is_complete {
            self.interfere();
        }
        if self.aim == Aim::Copy && run.said.contains("partly written") {
            (0..3).for_each(|_| self.interfere());
        }
        // The first round only follows the advice. Later rounds also remove the causes of a refusal.
        for login in [USER].into_iter().chain([superuser::LOGIN; 12]) {
            if !self.take_advice(&run) {
                break;
            }
            if let Some(limited) = self.limited.take_if(|_| login != USER) {
                self.world.clear(&self.now, &format!("{QUOTAS}{limited}"));
                self.now = self.world.read();
            }
            run = self.run(login, None)?;
        }
        require!(!self.take_advice(&run), "the advice leads nowhere");
        self.end_loans()?;
        self.take_quota_along()
    }

    /// Follows the advice about ACL entries that a move could not remove.
    fn end_loans(&mut self) -> Verdict {
        let lists = self
            .story
            .lines()
            .filter_map(|line| line.split_once(LOAN_ADVICE)?.1.split_once(" from "));
        for path in lists.flat_map(|(_, list)| list.split([',', ' '])) {
            let Some(wanted) = self.wanted.get(path).filter(|_| self.now.contains_key(path)) else {
                continue;
            };
            let entries = wanted.acl.iter().map(|acl| {
                let letters = "rwcda".char_indices().filter(|(bit, _)| acl.perms >> bit & 1 == 1);
                format!(
                    "{}:{}:{}",
                    acl.scheme,
                    acl.id,
                    String::from_iter(letters.map(|(_, letter)| letter))
                )
            });
            let text = Vec::from_iter(entries).join(",");
            // The entry itself permits this. If it is gone already, the server may refuse.
            self.zebu(USER).args(["shell", "setAcl", path, &text]).output().unwrap();
            require!(self.world.read()[path].acl == wanted.acl, "the entry stays: {path}");
            self.followed.push(LOAN_ADVICE);
        }
        Ok(())
    }

    /// Changes the command as the message says. Returns whether to run it again.
    fn take_advice(&mut self, run: &Run) -> bool {
        if let Some((_, rest)) = run.said.split_once("differs from the one in the source: ") {
            // The other client writes only to the source.
            let path = rest.split_whitespace().next().unwrap().to_owned();
            if let Some(Znode { data, acl, .. }) = self.now.get(&self.source_of(&path)).cloned() {
                let version = -1;
                let extra = self.now.get(&path).and_then(|copy| copy.acl.strip_prefix(&acl[..]));
                if !extra.is_some_and(|extra| extra.iter().all(|entry| entry.perms == 30)) {
                    let path = path.clone();
                    self.world.attempt(&Op::SetAcl { path, acl, version });
                }
                self.world.attempt(&Op::Set { path, data, version });
                self.now = self.world.read();
            }
        }
        if let Some((_, rest)) = run.said.split_once("name this moment with --zxid ") {
            let zxid = rest.split(|c: char| !c.is_ascii_alphanumeric()).next().unwrap();
            self.words.push(format!("--zxid={zxid}"));
        }
        if run.said.contains(SPARED_ADVICE) {
            self.words.splice(2..2, ["-counters", "try"].map(str::to_owned));
            return true;
        }
        let option = match ADVICE.iter().find(|(words, _)| run.said.contains(words)) {
            Some((words, option)) => {
                self.followed.push(words);
                *option
            }
            // A command that was killed says nothing. This is what the manual advises.
            None if run.code.is_none() && matches!(self.aim, Aim::Move | Aim::Copy) => {
                (self.has("shell") && !self.overwrites()).then_some("-keep")
            }
            None if run.code != Some(0) && run.login == USER => None,
            None => return false,
        };
        if let Some(option) = option.filter(|option| !self.has(option)) {
            self.words.retain(|word| word != "--keep");
            self.words.insert(2, option.to_owned());
        }
        true
    }

    /// After a move, follows the advice about the source's quota.
    fn take_quota_along(&mut self) -> Verdict {
        let top = format!("{QUOTAS}{}", self.from);
        let Some((old, limits)) = within(&self.now, &top).find(|(path, _)| path.ends_with("/zookeeper_limits")) else {
            return Ok(());
        };
        let new = self.target_of(old);
        let is_moved = self.aim == Aim::Move && !self.now.contains_key(&self.from);
        // A quota needs its znode, which a consumer may have deleted.
        if !is_moved || self.was_killed || !self.now.contains_key(parent(&new[QUOTAS.len()..])) {
            return Ok(());
        }
        let (_, advice) = self
            .story
            .rsplit_once("run after the move: ")
            .ok_or("a quota is left behind in silence")?;
        for line in advice.lines().next().unwrap().split(", then ") {
            let output = self
                .zebu(superuser::LOGIN)
                .arg("shell")
                .args(line.split(' '))
                .output()
                .unwrap();
            require!(output.status.success(), "{line}: {output:?}");
        }
        self.followed.push("run after the move");
        let after = self.world.read();
        require!(
            !after.contains_key(old) && after[&new].data == limits.data,
            "the quota has not moved"
        );
        Ok(())
    }

    fn run(&mut self, login: &'static str, strike: Option<Strike>) -> Result<Run, String> {
        let mut command = self.zebu(login);
        command.args(&self.words);
        self.story += &format!("  {login}$ zebu {}\n", self.words.join(" "));
        let mut spans = Vec::new();
        let output = match strike {
            None => command.output().unwrap(),
            Some(strike) => relay::run(&mut command, self.server, strike, &mut || {
                spans.push(self.advance());
                self.interfere();
            }),
        };
        let fault = strike.map_or(Fault::None, |strike| strike.fault);
        if self.is_like_java && matches!(fault, Fault::Signal(Signal::KILL) | Fault::Loss { expires: true, .. }) {
            // The server would do this when the session expires.
            self.world.read();
            let mut pins = self.world.pins.clone();
            pins.retain(|_, node| node.is_ephemeral());
            self.world.clear(&pins, "");
        }
        spans.push(self.advance());
        let [listed, errors] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
        let run = Run {
            login,
            is_like_java: self.is_like_java && (strike.is_some() || self.is_java),
            is_disturbed: !matches!(fault, Fault::None | Fault::Signal(Signal::TERM)),
            has_lost_reply: matches!(fault, Fault::Loss { .. }),
            code: output.status.code(),
            said: format!("{listed}{errors}"),
            spans,
        };
        self.was_killed |=
            strike.is_some_and(|strike| strike.fault == Fault::Signal(Signal::KILL)) && run.code.is_none();
        self.story.extend(run.said.lines().map(|line| format!("    {line}\n")));
        self.judge(&run).map(|()| run)
    }

    /// Reads the tree again. Returns it as it was, and as it is.
    fn advance(&mut self) -> [Tree; 2] {
        let now = self.world.read();
        self.has_written |= now != self.now;
        [std::mem::replace(&mut self.now, now.clone()), now]
    }

    /// Lets another client change one znode.
    fn interfere(&mut self) {
        let is_in_target = self.aim == Aim::Copy || (self.aim == Aim::Move && self.random.once_in(5));
        let top = if is_in_target { &self.to } else { &self.from };
        let mut paths = Vec::from_iter(
            within(&self.now, top)
                .filter(|(_, node)| !node.is_ephemeral())
                .map(|(path, _)| path),
        );
        paths.extend(self.wanted.keys().filter(|_| self.aim == Aim::Copy));
        if paths.is_empty() {
            return;
        }
        let path = (*self.random.pick(&paths)).clone();
        // Otherwise the user has asked for whatever the command does to the znode.
        let has_begun = self.story.contains("partly written");
        let (data, copy) = (format!("theirs {}", self.random.next_u64()), self.target_of(&path));
        let is_leaf = within(&self.wanted, &copy).count() == 1 && !self.preexisting.contains(&copy);
        let (op, deed, path) = match self.random.below(7) {
            _ if !self.now.contains_key(&path) => (Op::create(&path, data), "creates", path),
            0 | 1 if is_leaf => (Op::delete(&path, -1), "deletes", path),
            _ if is_in_target && self.aim == Aim::Move => return,
            2 if is_leaf && self.can_prove(&path) => (
                Op::Multi(vec![Op::delete(&path, -1), Op::create(&path, data)]),
                "replaces",
                path,
            ),
            3 => (
                Op::create(format!("{path}/new"), data),
                "creates",
                format!("{path}/new"),
            ),
            4 if self.aim == Aim::Move && !self.is_like_java => {
                let (acl, version) = (everybody(31 - 2), -1);
                (
                    Op::SetAcl {
                        path: path.clone(),
                        acl,
                        version,
                    },
                    "protects",
                    path,
                )
            }
            5 if self.aim == Aim::Move && !self.is_like_java => {
                let child = format!("{path}/brief");
                (
                    Op::Multi(vec![Op::create(&child, ""), Op::delete(&child, -1)]),
                    "counts in",
                    path,
                )
            }
            _ => (Op::set(&path, data, -1), "sets", path),
        };
        if !self.world.attempt(&op) {
            return;
        }
        self.story += &format!("  another client {deed} {path}\n");
        self.now = self.world.read();
        let copy = self.target_of(&path);
        match self.now.get(&path) {
            Some(node) if self.aim == Aim::Move => {
                self.consumed.remove(&copy);
                self.wanted.insert(copy, node.clone());
            }
            None if self.aim == Aim::Move => {
                self.wanted.remove(&copy);
                self.consumed.insert(copy);
            }
            // Before its first write, a copy has no znode that it could bring back.
            node if self.aim == Aim::Copy && (has_begun || (node.is_none() && self.has_written)) => {
                drop(self.theirs.insert(path, node.cloned()))
            }
            _ => {}
        }
    }

    /// Returns whether the command can notice a replacement of the znode at any time. Under a leader like Java's, the manual
    /// promises that for `mv` only where ACL and quota allow a sibling or a child: the protocol offers nothing else.
    fn can_prove(&self, path: &str) -> bool {
        let limits = self.now.get(&format!("{QUOTAS}{}/zookeeper_limits", self.from));
        let is_full = limits.is_some_and(|limits| limits.data.as_ref().unwrap().ends_with(b"=1"));
        let is_over_bytes = limits.is_some_and(|limits| limits.data.as_ref().unwrap().ends_with(b"=-1"));
        let is_full = is_full || is_over_bytes || self.limited.as_ref() == Some(&self.world.root);
        match self.aim {
            Aim::Move if self.is_like_java => {
                !is_full && (self.now[parent(path)].acl[0].perms & 4 != 0 || self.now[path].acl[0].perms & 12 == 12)
            }
            aim => aim != Aim::Copy,
        }
    }

    /// Frees the server's memory, and returns the advice that was followed.
    pub(super) fn finish(mut self) -> Vec<&'static str> {
        self.now.append(&mut self.world.pins);
        self.world.clear(&self.now, "");
        self.world.session.close().unwrap();
        self.followed
    }
}
