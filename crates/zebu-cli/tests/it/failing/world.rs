//! Draws trees, and reads them back as the superuser.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use zebu_testkit::client::{Acl, Answer, Mode, Op, Session, Stat};
use zebu_testkit::random::Random;
use zebu_testkit::superuser;

/// The login of the commands.
pub(super) const USER: &str = "ann:secret";
const USER_DIGEST: &str = "ann:7RJfAeIvrl4zdj6sS2fXrQHDvHM=";
pub(super) const QUOTAS: &str = "/zookeeper/quota";
/// The name of the child that guards a znode whose parent forbids creates.
const PIN: &str = "/.zebu-mv-0x";

#[derive(Clone, PartialEq, Eq)]
pub(super) struct Znode {
    pub(super) data: Option<Vec<u8>>,
    pub(super) acl: Vec<Acl>,
    pub(super) stat: Stat,
    /// What the server says about the kind. `None` on Java.
    pub(super) kind: Option<Vec<u8>>,
}

impl Znode {
    pub(super) const fn counter(&self) -> i32 {
        (self.stat.cversion + self.stat.num_children) / 2
    }

    pub(super) const fn is_ephemeral(&self) -> bool {
        self.stat.ephemeral_owner != 0
    }

    pub(super) fn has_content_of(&self, other: &Self) -> bool {
        self.data == other.data && self.acl == other.acl
    }
}

pub(super) type Tree = BTreeMap<String, Znode>;

pub(super) fn is_within(path: &str, root: &str) -> bool {
    path.strip_prefix(root)
        .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

pub(super) fn within<'a>(tree: &'a Tree, root: &'a str) -> impl Iterator<Item = (&'a String, &'a Znode)> {
    tree.iter().filter(move |(path, _)| is_within(path, root))
}

pub(super) fn parent(path: &str) -> &str {
    path.rsplit_once('/').unwrap().0
}

pub(super) fn everybody(perms: i32) -> Vec<Acl> {
    vec![Acl::new(perms, "world", "anyone")]
}

/// The part of a server that belongs to one seed.
pub(super) struct World {
    pub(super) session: Session,
    pub(super) root: String,
    /// The `czxid` of each container.
    containers: Vec<i64>,
    /// The pins at the last read. The tree lacks them, but the Stat of their parents counts them.
    pub(super) pins: Tree,
}

impl World {
    pub(super) fn new(server: SocketAddr, root: &str) -> Self {
        let mut session = Session::new(server, 600_000);
        assert_eq!(session.ask(&superuser::auth()).err, 0);
        for below in ["", "/here", "/there"] {
            session.create(&format!("{root}{below}"), b"");
        }
        Self {
            session,
            root: root.to_owned(),
            containers: Vec::new(),
            pins: Tree::new(),
        }
    }

    /// Returns whether the server has carried out the request.
    pub(super) fn attempt(&mut self, op: &Op) -> bool {
        let (reply, answer) = self.session.call(op).unwrap();
        reply.err == 0 && answer.multi_failure().is_none()
    }

    /// Plants a tree at `top`. Names repeat between trees, and data does not. A large tree takes several transactions.
    pub(super) fn plant(&mut self, top: &str, is_large: bool, random: &mut Random) {
        let mut acls = vec![Acl::open(); 5];
        acls.extend([vec![Acl::new(31, "digest", USER_DIGEST)], everybody(15)]);
        acls.push(vec![
            Acl::new(1, "world", "anyone"),
            Acl::new(31, "digest", USER_DIGEST),
        ]);
        if random.once_in(3) {
            // No delete, no create, no write, only read, and nothing for this user.
            let locks = [
                everybody(23),
                everybody(27),
                everybody(29),
                everybody(1),
                vec![Acl::new(31, "ip", "192.0.2.1")],
            ];
            acls.extend(vec![random.pick(&locks).clone(); 3]);
        }
        let mut modes = vec![
            Mode::Persistent,
            Mode::Container,
            Mode::Ttl(86_400_000),
            Mode::Sequential,
        ];
        modes.extend(
            random
                .once_in(6)
                .then_some([Mode::Ephemeral, Mode::EphemeralSequential])
                .into_iter()
                .flatten(),
        );
        let mut parents = Vec::<String>::new();
        for number in 0..random.below(8) + if is_large { 6 } else { 1 } {
            let (path, mode) = match number {
                0 => (top.to_owned(), *random.pick(&modes[..3])),
                _ => (format!("{}/n{number}", random.pick(&parents)), *random.pick(&modes)),
            };
            let text = format!("{} {}", random.pick(&["old", "old", "young"]), random.next_u64());
            let is_heavy = is_large && number < 6;
            let bytes = if is_heavy {
                if random.once_in(12) { 600_000 } else { 90_000 }
            } else {
                0
            };
            let data = (is_heavy || !random.once_in(8)).then(|| [text.into_bytes(), vec![b'.'; bytes]].concat());
            let acl = random.pick(&acls).clone();
            let created = self
                .session
                .must(&Op::Create {
                    path,
                    data: data.clone(),
                    acl,
                    mode,
                })
                .unwrap();
            let Answer::Created { path, stat: Some(stat) } = created else {
                panic!("{created:?}")
            };
            if mode == Mode::Container {
                self.containers.push(stat.czxid);
            } else if !mode.is_ephemeral() && random.once_in(4) {
                let child = format!("{path}/gone");
                assert!(self.attempt(&Op::Multi(vec![Op::create(&child, ""), Op::delete(&child, -1)])));
            }
            if random.once_in(4) {
                assert!(self.attempt(&Op::Set {
                    path: path.clone(),
                    data,
                    version: -1
                }));
            }
            parents.extend((!mode.is_ephemeral()).then_some(path));
        }
    }

    /// Sets hard limits, and perhaps a soft one. -1 is no limit.
    pub(super) fn set_quota(&mut self, path: &str, [nodes_max, bytes_max]: [i64; 2], random: &mut Random) {
        let limits = format!("{QUOTAS}{path}/zookeeper_limits");
        for (end, _) in limits.match_indices('/').skip(3) {
            self.attempt(&Op::create(&limits[..end], ""));
        }
        let soft = random.pick(&[-1, -1, 2]);
        let text = format!("count={soft},bytes=-1=;byteHardLimit={bytes_max};countHardLimit={nodes_max}");
        self.session.create(&limits, text.as_bytes());
        self.session
            .create(&format!("{QUOTAS}{path}/zookeeper_stats"), b"count=0,bytes=0");
    }

    /// Reads the znodes of the seed, and those of its quotas.
    pub(super) fn read(&mut self) -> Tree {
        let (mut tree, mut level) = (Tree::new(), vec![self.root.clone(), format!("{QUOTAS}{}", self.root)]);
        while !level.is_empty() {
            let reads = level.iter().flat_map(|path| {
                let kind = Op::Get(format!("zebu:kind:{path}"));
                [Op::Get, Op::GetAcl, Op::Children]
                    .map(|op| op(path.clone()))
                    .into_iter()
                    .chain([kind])
            });
            let mut answers = self.session.call_all(&Vec::from_iter(reads)).unwrap().into_iter();
            for path in std::mem::take(&mut level) {
                if let [
                    Answer::Data(data, stat),
                    Answer::Acl(acl, _),
                    Answer::Children(names, _),
                    kind,
                ] = [(); 4].map(|()| answers.next().unwrap().1)
                {
                    level.extend(names.iter().map(|name| format!("{path}/{name}")));
                    let kind = if let Answer::Data(kind, _) = kind { kind } else { None };
                    tree.insert(path, Znode { data, acl, stat, kind });
                }
            }
        }
        self.pins = tree.extract_if(.., |path, _| path.contains(PIN)).collect();
        tree
    }

    pub(super) fn is_container(&self, node: &Znode) -> bool {
        self.containers.contains(&node.stat.czxid)
    }

    /// Returns whether the server would remove the znode at its next check.
    pub(super) fn is_emptied_container(&self, node: &Znode) -> bool {
        self.is_container(node) && node.stat.num_children == 0 && node.stat.cversion > 0
    }

    /// Deletes the znodes of the tree at and below `top`.
    pub(super) fn clear(&mut self, tree: &Tree, top: &str) {
        let paths = tree.keys().rev().filter(|path| is_within(path, top));
        self.session
            .call_all(&Vec::from_iter(paths.map(|path| Op::delete(path, -1))))
            .unwrap();
    }
}
