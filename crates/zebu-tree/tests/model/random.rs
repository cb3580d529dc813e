//! Random requests. They draw on only a few paths and values, so they often conflict.

use zebu_proto::client::keeper::{KeeperWrite, KeeperWriteKind};
use zebu_proto::client::{CreateRequest, MultiOp, MultiRequest, Request};
use zebu_proto::{Acl, AclList, CreateMode, Id, OpCode, OwnerRules, Perms, RequestedAcl, Stat, Zxid};
use zebu_tree::Settings;

/// Runs a test with the seeds that [`zebu_seeds`] chooses.
pub(crate) fn each_seed(full_count: u64, test: impl Fn(&mut Random)) {
    for seed in zebu_seeds::seeds(full_count) {
        test(&mut Random::new(seed));
    }
}

/// Seeded random choices.
pub(crate) struct Random(fastrand::Rng);

impl Random {
    pub(crate) fn new(seed: u64) -> Self {
        Self(fastrand::Rng::with_seed(seed))
    }

    /// Returns a random number below `end`.
    pub(crate) fn below(&mut self, end: usize) -> usize {
        self.0.usize(..end)
    }

    /// Returns `true` with probability 1/`n`.
    pub(crate) fn one_in(&mut self, n: usize) -> bool {
        self.below(n) == 0
    }

    pub(crate) fn pick<T: Clone>(&mut self, from: &[T]) -> T {
        from[self.below(from.len())].clone()
    }
}

pub(crate) fn settings(random: &mut Random) -> Settings {
    let extended_types = random.one_in(2);
    Settings {
        owner_rules: OwnerRules {
            extended_types,
            emulate_353: extended_types && random.one_in(4),
        },
        skip_acl: random.one_in(8),
        inherits_acls: random.one_in(3),
        digest_scheme: !random.one_in(8),
        enforce_quota: random.one_in(2),
        digest: !random.one_in(8),
        close_session_txn: !random.one_in(4),
        create2_txns_in_multi: random.one_in(4),
        hash_seed: random.0.u64(..),
        ..Settings::default()
    }
}

/// How a test uses quota nodes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum QuotaNodes {
    /// Two separate subtrees have quotas from the start. No request removes these quotas.
    Fixed,
    /// Quotas are created and deleted in any order, and clients write to the quota nodes. The usage in
    /// `zookeeper_stats` nodes may therefore be wrong.
    Free,
}

/// Returns requests that create a node at the given path, plus the three nodes that put a quota on it.
pub(crate) fn quota(limited: &str) -> [Request<'static>; 4] {
    let node = |path: String, data| {
        Request::Create(CreateRequest {
            op: OpCode::Create,
            path: path.into(),
            data: Some(data),
            acl: RequestedAcl::List(AclList::OPEN),
            flags: 0,
            ttl_ms: -1,
        })
    };
    [
        node(limited.into(), b"12"),
        node(format!("/zookeeper/quota{limited}"), b""),
        node(
            format!("/zookeeper/quota{limited}/zookeeper_limits"),
            b"count=3,bytes=10=;byteHardLimit=60;countHardLimit=8",
        ),
        node(format!("/zookeeper/quota{limited}/zookeeper_stats"), b""),
    ]
}

/// Data long enough to be stored separately from the node.
const LONG: &[u8] = &[b'l'; 1500];
const NAMES: [&str; 4] = ["a", "b", "c", "d"];
const ODD_PATHS: [&str; 18] = [
    "",
    "/",
    "//",
    "a",
    "/a/",
    "//a",
    "/a//b",
    "/.",
    "/a/..",
    "/\u{1}",
    "/a\0b",
    "/zookeeper",
    "/zookeeper/quota",
    "/zookeeper/config",
    "/zookeeper/quotaX/zookeeper_limits",
    "/zookeeper/quota/zookeeper_limits",
    "/zookeeper/zookeeper_limits",
    "/a/zookeeper_limits",
];

pub(crate) fn path(random: &mut Random, quotas: QuotaNodes) -> String {
    if random.one_in(25) {
        return random.pick(&ODD_PATHS).into();
    }
    let mut path = String::new();
    if random.one_in(12) {
        path.push_str("/zookeeper");
    }
    for _ in 0..=random.below(3) {
        path.push('/');
        if random.one_in(6) {
            // Use enough distinct names that a parent's children can end up in a hash table.
            path.push_str(&random.below(30).to_string());
        } else {
            path.push_str(random.pick(&NAMES));
        }
    }
    if quotas == QuotaNodes::Free && random.one_in(4) {
        // Prefix the path with `/zookeeper/quota`, and sometimes append `zookeeper_limits` or `zookeeper_stats`.
        path.insert_str(0, "/zookeeper/quota");
        match random.below(3) {
            0 => path.push_str("/zookeeper_limits"),
            1 => path.push_str("/zookeeper_stats"),
            _ => {}
        }
    }
    path
}

pub(crate) fn data(random: &mut Random, path: &str) -> Option<&'static [u8]> {
    if path.ends_with("/zookeeper_limits") || path.ends_with("/zookeeper_stats") {
        return Some(random.pick(&[
            b"count=3,bytes=10".as_slice(),
            b"count=-1,bytes=-1=;byteHardLimit=12;countHardLimit=5",
            b"count=2,bytes=-1=;countHardLimit=8",
            b"bytes=;;,count=x",
            b"",
        ]));
    }
    random.pick(&[
        None,
        Some(b"".as_slice()),
        Some(b"x"),
        Some(b"12345"),
        Some(b"0123456789abcdef"),
        Some(LONG),
    ])
}

fn acl(random: &mut Random) -> RequestedAcl {
    let one = |perms: Perms, scheme: &str, id: &str| vec![Acl::new(perms, scheme, id)];
    let entries = match random.below(16) {
        0 => one(Perms::READ, "world", "anyone"),
        1 => one(Perms::ALL, "auth", ""),
        2 => one(Perms::ALL, "digest", "bob:h"),
        3 => [
            one(Perms::READ, "digest", "eve:h"),
            one(Perms(12), "ip", "10.0.0.1"),
            one(Perms(12), "ip", "10.0.0.1"),
        ]
        .concat(),
        4 => [one(Perms(3), "world", "anyone"), one(Perms::CREATE, "auth", "x")].concat(),
        5 => one(Perms(15), "world", "anyone"),
        6 => one(Perms::ALL, "digest", "bob"),
        7 => one(Perms::ALL, "super", ""),
        8 => vec![],
        9 => return RequestedAcl::Invalid,
        _ => AclList::OPEN.to_vec(),
    };
    RequestedAcl::List(AclList::new(entries))
}

/// Returns random client identities.
pub(crate) fn ids(random: &mut Random) -> Vec<Id> {
    let mut ids = vec![Id::new("ip", random.pick(&["10.0.0.1", "10.0.0.2"]))];
    for (scheme, id, chance) in [("digest", "bob:h", 2), ("digest", "eve:h", 3), ("super", "", 8)] {
        if random.one_in(chance) {
            ids.push(Id::new(scheme, id));
        }
    }
    ids
}

fn version(random: &mut Random) -> i32 {
    random.pick(&[-1, -1, -1, -1, 0, 0, 1, 2, -2])
}

fn create(random: &mut Random, quotas: QuotaNodes) -> CreateRequest<'static> {
    let mut path = path(random, quotas);
    let mode = random.pick(&[
        CreateMode::Persistent,
        CreateMode::Persistent,
        CreateMode::Ephemeral,
        CreateMode::Ephemeral,
        CreateMode::PersistentSequential,
        CreateMode::EphemeralSequential,
        CreateMode::Container,
        CreateMode::PersistentWithTtl,
        CreateMode::PersistentSequentialWithTtl,
    ]);
    if mode.is_sequential() && random.one_in(4) {
        path.push('/');
    }
    let fitting = match mode {
        CreateMode::Container => OpCode::CreateContainer,
        mode if mode.is_ttl() => OpCode::CreateTtl,
        _ => random.pick(&[OpCode::Create, OpCode::Create2]),
    };
    let op = if random.one_in(20) {
        random.pick(&[
            OpCode::Create,
            OpCode::Create2,
            OpCode::CreateContainer,
            OpCode::CreateTtl,
        ])
    } else {
        fitting
    };
    let ttl_ms = match op {
        OpCode::CreateTtl => random.pick(&[1, 5, 30, 30, 30, 0, -1, 0xff_ffff_ffff, 0x100_0000_0000]),
        _ => -1,
    };
    CreateRequest {
        op,
        data: data(random, &path),
        path: path.into(),
        acl: acl(random),
        flags: if random.one_in(40) { 7 } else { mode.flags() },
        ttl_ms,
    }
}

pub(crate) fn request(random: &mut Random, quotas: QuotaNodes) -> Request<'static> {
    match random.below(16) {
        0..=6 => Request::Create(create(random, quotas)),
        7..=9 => Request::Delete {
            path: path(random, quotas).into(),
            version: version(random),
        },
        10..=11 => {
            let path = path(random, quotas);
            Request::SetData {
                data: data(random, &path),
                path: path.into(),
                version: version(random),
            }
        }
        12 => Request::SetAcl {
            path: path(random, quotas).into(),
            acl: acl(random),
            version: version(random),
        },
        13 if random.one_in(3) => Request::CloseSession,
        _ => Request::Multi(multi(random, quotas)),
    }
}

/// Returns a request with ClickHouse Keeper's writes, alone or among others in a multi.
pub(crate) fn keeper_request(random: &mut Random, quotas: QuotaNodes) -> Request<'static> {
    if random.one_in(2) {
        return match keeper_op(random, quotas) {
            MultiOp::Create(create) => Request::Create(create),
            MultiOp::Keeper(write) => Request::KeeperWrite(write),
            other => panic!("{other:?}"),
        };
    }
    let mut ops = multi(random, quotas).ops;
    // Most plain operations fail, and would hide the others.
    ops.truncate(random.below(2));
    if random.one_in(3) {
        // A subtree of several levels, which is then often deleted before it is applied.
        let top = random.pick(&NAMES);
        ops.extend(["", "/a", "/b", "/a/a", "/a/b", "/a/a/a"].map(|below| {
            let (op, path) = (OpCode::CreateIfNotExists, format!("/{top}{below}").into());
            let acl = RequestedAcl::List(AclList::OPEN);
            MultiOp::Create(CreateRequest {
                op,
                path,
                data: None,
                acl,
                flags: 0,
                ttl_ms: -1,
            })
        }));
        let (path, kind) = (
            format!("/{top}").into(),
            KeeperWriteKind::RemoveRecursive { nodes_max: 20 },
        );
        ops.extend(random.one_in(2).then_some(MultiOp::Keeper(KeeperWrite { path, kind })));
    }
    for _ in 0..=random.below(5) {
        ops.insert(random.below(ops.len() + 1), keeper_op(random, quotas));
    }
    Request::Multi(MultiRequest { ops })
}

fn keeper_op(random: &mut Random, quotas: QuotaNodes) -> MultiOp<'static> {
    let kind = match random.below(12) {
        0 => KeeperWriteKind::CheckNotExists {
            version: version(random),
        },
        1 => KeeperWriteKind::CheckStat {
            version: version(random),
            stat: expected_stat(random).into(),
        },
        2 => KeeperWriteKind::TryRemove {
            version: version(random),
        },
        3 | 4 => KeeperWriteKind::RemoveRecursive {
            nodes_max: random.pick(&[0, 1, 2, 3, 5, u32::MAX, u32::MAX, u32::MAX]),
        },
        _ => {
            let mut create = CreateRequest {
                op: OpCode::CreateIfNotExists,
                ttl_ms: -1,
                ..create(random, quotas)
            };
            if !random.one_in(4) {
                (create.flags, create.acl) = (0, RequestedAcl::List(AclList::OPEN));
            }
            return MultiOp::Create(create);
        }
    };
    MultiOp::Keeper(KeeperWrite {
        path: path(random, quotas).into(),
        kind,
    })
}

/// Returns a Stat in which most fields are −1, and the others small.
fn expected_stat(random: &mut Random) -> Stat {
    let mut field = || {
        if random.one_in(8) {
            random.pick(&[0, 0, 1, 2])
        } else {
            -1
        }
    };
    Stat {
        czxid: Zxid(field().into()),
        mzxid: Zxid(field().into()),
        ctime: field().into(),
        mtime: field().into(),
        version: field(),
        cversion: field(),
        aversion: field(),
        ephemeral_owner: field().into(),
        data_length: field(),
        num_children: field(),
        pzxid: Zxid(field().into()),
    }
}

fn multi(random: &mut Random, quotas: QuotaNodes) -> MultiRequest<'static> {
    let mut ops = Vec::new();
    for _ in 0..random.below(6) {
        ops.push(match random.below(8) {
            0..=3 => MultiOp::Create(create(random, quotas)),
            4..=5 => MultiOp::Delete {
                path: path(random, quotas).into(),
                version: version(random),
            },
            6 => {
                let path = path(random, quotas);
                MultiOp::SetData {
                    data: data(random, &path),
                    path: path.into(),
                    version: version(random),
                }
            }
            _ => MultiOp::Check {
                path: path(random, quotas).into(),
                version: version(random),
            },
        });
    }
    MultiRequest { ops }
}
