//! A deliberately simple reference implementation of the tree: a map from paths to nodes, with no caches.
//!
//! It also keeps a second copy of the state, with all transactions in flight applied.

use zebu_proto::client::keeper::{KeeperWrite, KeeperWriteKind};
use zebu_proto::client::{CreateRequest, MultiOp, MultiRequest, Request};
use zebu_proto::txn::{CreateTxn, CreateTxnKind, Txn, TxnHeader};
use zebu_proto::{Acl, AclList, CreateMode, ErrorCode, Id, OpCode, Perms, RequestedAcl, Value, path};
use zebu_tree::{RequestContext, Settings};

use crate::state::{Node, State, pairs, parent_of, text};

/// The reference implementation of a leader. It keeps two copies of the state: one with only the applied transactions,
/// and one that also includes all prepared transactions.
pub(crate) struct Twin {
    pub(crate) applied: State,
    pub(crate) decided: State,
}

impl Twin {
    pub(crate) fn new(settings: Settings) -> Self {
        let state = State::new(settings);
        Self {
            applied: state.clone(),
            decided: state,
        }
    }

    /// Returns the transaction for a request. Later requests see the transaction's effect immediately, even before it
    /// is committed.
    pub(crate) fn prepare(&mut self, context: &RequestContext<'_>, request: &Request<'_>) -> Txn {
        let prepared = match request {
            Request::Create(create) if create.op == OpCode::CreateIfNotExists => {
                return self.multi_of_one(context, MultiOp::Create(create.clone()));
            }
            Request::KeeperWrite(write) => return self.multi_of_one(context, MultiOp::Keeper(write.clone())),
            Request::Create(create) => {
                let ttl = (create.op == OpCode::CreateTtl).then_some(create.ttl_ms);
                self.create(context, create, create.op, ttl)
            }
            Request::Delete { path, version } => self.delete(context, path, *version),
            Request::SetData { path, data, version } => self.set_data(context, path, *data, *version),
            Request::SetAcl { path, acl, version } => self.set_acl(context, path, acl, *version),
            Request::Multi(multi) => return self.multi(context, multi),
            Request::CloseSession => Ok(self.close_session(context)),
            other => panic!("{other:?}"),
        };
        self.decide(context, prepared)
    }

    pub(crate) fn delete_container(&mut self, context: &RequestContext<'_>, path: &str) -> Txn {
        let prepared = self.container(context, path);
        self.decide(context, prepared)
    }

    pub(crate) fn create_session(&mut self, context: &RequestContext<'_>, timeout_ms: i32) -> Txn {
        self.decide(context, Ok(Txn::CreateSession { timeout_ms }))
    }

    fn decide(&mut self, context: &RequestContext<'_>, prepared: Result<Txn, ErrorCode>) -> Txn {
        let txn = prepared.unwrap_or_else(|error| Txn::Error { err: error.code() });
        self.decided.body(&header(context, &txn), &txn, &mut Vec::new());
        txn
    }

    fn settings(&self) -> &Settings {
        &self.applied.settings
    }

    fn create(
        &self,
        context: &RequestContext<'_>,
        create: &CreateRequest<'_>,
        op: OpCode,
        ttl: Option<i64>,
    ) -> Result<Txn, ErrorCode> {
        let mode = CreateMode::from_flags(create.flags).ok_or(ErrorCode::BadArguments)?;
        if mode.is_ttl() {
            if !self.settings().owner_rules.extended_types {
                return Err(ErrorCode::Unimplemented);
            }
            if !matches!(ttl, Some(1..=0xff_ffff_ffff)) {
                return Err(ErrorCode::BadArguments);
            }
        } else if ttl.is_some() && (ttl >= Some(0) || op == OpCode::CreateTtl) {
            return Err(ErrorCode::BadArguments);
        }
        live(context)?;
        let requested = &*create.path;
        if !requested.contains('/') || requested.contains('\0') {
            return Err(ErrorCode::BadArguments);
        }
        let acl = self.fixup(context, &create.acl)?;
        let parent_path = parent_of(requested);
        let parent = self.decided.get(parent_path).ok_or(ErrorCode::NoNode)?;
        self.permit(context, &parent.acl, Perms::CREATE)?;
        let passes_on = match parent_path {
            "" | "/" => false,
            path => self.settings().inherits_acls || format!("{path}/").starts_with("/zookeeper/quota/"),
        };
        let acl = match passes_on && create.acl == RequestedAcl::List(AclList::OPEN) {
            true => AclList::new(parent.acl.clone()),
            false => acl,
        };
        let mut path = requested.to_string();
        if mode.is_sequential() {
            let number = parent.stat.cversion;
            path.push_str(&if number < 0 {
                format!("-{:09}", number.unsigned_abs())
            } else {
                format!("{number:010}")
            });
        }
        if !path::is_valid(&path) || ends_java(&path) {
            return Err(ErrorCode::BadArguments);
        }
        if self.decided.get(&path).is_some() {
            return Err(ErrorCode::NodeExists);
        }
        if self.is_ephemeral(parent) {
            return Err(ErrorCode::NoChildrenForEphemerals);
        }
        // Do not normalize the data of a new `zookeeper_stats` node. Applying the transaction overwrites that data with
        // the current usage.
        let data = match path.ends_with("/zookeeper_stats") {
            true => Value::from_option(create.data),
            false => stored(&path, create.data),
        };
        self.quota(&path, 1, data.len() as i64)?;
        let ephemeral = mode.is_ephemeral();
        Ok(Txn::Create(CreateTxn {
            kind: match op {
                OpCode::Create => CreateTxnKind::Create { ephemeral },
                OpCode::Create2 => CreateTxnKind::Create2 { ephemeral },
                OpCode::CreateContainer => CreateTxnKind::Container,
                OpCode::CreateTtl => CreateTxnKind::Ttl { ttl_ms: ttl.unwrap() },
                other => panic!("{other:?}"),
            },
            path,
            data,
            acl,
            parent_cversion: parent.stat.cversion.wrapping_add(1),
        }))
    }

    fn delete(&self, context: &RequestContext<'_>, path: &str, version: i32) -> Result<Txn, ErrorCode> {
        live(context)?;
        deletable(path)?;
        if ends_java(path) {
            return Err(ErrorCode::BadArguments);
        }
        let parent = self.decided.get(parent_of(path)).ok_or(ErrorCode::NoNode)?;
        self.permit(context, &parent.acl, Perms::DELETE)?;
        let node = self.decided.get(path).ok_or(ErrorCode::NoNode)?;
        expect(version, node.stat.version)?;
        if !self.decided.children(path).is_empty() {
            return Err(ErrorCode::NotEmpty);
        }
        Ok(Txn::Delete { path: path.into() })
    }

    fn container(&self, context: &RequestContext<'_>, path: &str) -> Result<Txn, ErrorCode> {
        deletable(path)?;
        let node = self.decided.get(path).ok_or(ErrorCode::NoNode)?;
        if !self.decided.children(path).is_empty() {
            return Err(ErrorCode::NotEmpty);
        }
        let owner = node.stat.ephemeral_owner;
        let is_over = owner == i64::MIN
            || self
                .decided
                .ttl(owner)
                .is_some_and(|ttl| context.time.0 - node.stat.mtime > ttl);
        if !is_over {
            return Err(ErrorCode::BadVersion);
        }
        Ok(Txn::DeleteContainer { path: path.into() })
    }

    fn set_data(
        &self,
        context: &RequestContext<'_>,
        path: &str,
        data: Option<&[u8]>,
        version: i32,
    ) -> Result<Txn, ErrorCode> {
        live(context)?;
        valid(path)?;
        let node = self.decided.get(path).ok_or(ErrorCode::NoNode)?;
        self.permit(context, &node.acl, Perms::WRITE)?;
        let old = node.data.as_ref().map_or(0, Vec::len);
        let data = stored(path, data);
        self.quota(path, 0, data.len() as i64 - old as i64)?;
        expect(version, node.stat.version)?;
        Ok(Txn::SetData {
            path: path.into(),
            data,
            version: next(node.stat.version),
        })
    }

    fn set_acl(
        &self,
        context: &RequestContext<'_>,
        path: &str,
        acl: &RequestedAcl,
        version: i32,
    ) -> Result<Txn, ErrorCode> {
        live(context)?;
        valid(path)?;
        let acl = self.fixup(context, acl)?;
        let node = self.decided.get(path).ok_or(ErrorCode::NoNode)?;
        self.permit(context, &node.acl, Perms::ADMIN)?;
        expect(version, node.stat.aversion)?;
        Ok(Txn::SetAcl {
            path: path.into(),
            acl,
            version: next(node.stat.aversion),
        })
    }

    fn check(&self, context: &RequestContext<'_>, path: &str, version: i32) -> Result<Txn, ErrorCode> {
        live(context)?;
        valid(path)?;
        let node = self.decided.get(path).ok_or(ErrorCode::NoNode)?;
        self.permit(context, &node.acl, Perms::READ)?;
        expect(version, node.stat.version)?;
        Ok(Txn::Check {
            path: path.into(),
            version: next(node.stat.version),
        })
    }

    /// One of Keeper's writes on its own is logged as a multi, or as one error.
    fn multi_of_one(&mut self, context: &RequestContext<'_>, op: MultiOp<'_>) -> Txn {
        match self.multi(context, &MultiRequest { ops: vec![op] }) {
            Txn::Multi(elements) if matches!(elements[0], Txn::Error { .. }) => elements[0].clone(),
            txn => txn,
        }
    }

    fn create_if_absent(&self, context: &RequestContext<'_>, create: &CreateRequest<'_>) -> Result<Txn, ErrorCode> {
        let op = match CreateMode::from_flags(create.flags) {
            Some(mode) if mode.is_sequential() => return Err(ErrorCode::BadArguments),
            Some(CreateMode::Container) => OpCode::CreateContainer,
            _ => OpCode::Create,
        };
        match self.create(context, create, op, None) {
            Err(ErrorCode::NodeExists) => Ok(unchanged(&create.path)),
            Err(ErrorCode::NoAuth) if path::is_valid(&create.path) && self.decided.get(&create.path).is_some() => {
                Ok(unchanged(&create.path))
            }
            prepared => prepared,
        }
    }

    /// Returns the last element for one of Keeper's checks or deletes. The deletes before it go to `elements`.
    fn keeper(
        &mut self,
        context: &RequestContext<'_>,
        write: &KeeperWrite<'_>,
        elements: &mut Vec<Txn>,
    ) -> Result<Txn, ErrorCode> {
        let path = &*write.path;
        live(context)?;
        valid(path)?;
        match &write.kind {
            KeeperWriteKind::CheckNotExists { version } => match self.check(context, path, *version) {
                Ok(_) => return Err(ErrorCode::NodeExists),
                Err(ErrorCode::NoNode | ErrorCode::BadVersion) => {}
                Err(error) => return Err(error),
            },
            KeeperWriteKind::CheckStat { version, stat } => {
                self.check(context, path, *version)?;
                let node = self.decided.get(path).unwrap();
                let children = self.decided.children(path).len() as i64;
                let owner = self.decided.session(node.stat.ephemeral_owner);
                let pairs = [
                    (stat.czxid.0, node.stat.czxid.0),
                    (stat.mzxid.0, node.stat.mzxid.0),
                    (stat.pzxid.0, node.stat.pzxid.0),
                    (stat.ctime, node.stat.ctime),
                    (stat.mtime, node.stat.mtime),
                    (stat.version.into(), node.stat.version.into()),
                    (stat.cversion.into(), 2 * i64::from(node.stat.cversion) - children),
                    (stat.aversion.into(), node.stat.aversion.into()),
                    (stat.ephemeral_owner, owner.map_or(0, |session| session.0)),
                    (stat.data_length.into(), node.data.as_ref().map_or(0, Vec::len) as i64),
                    (stat.num_children.into(), children),
                ];
                if pairs.iter().any(|(wanted, actual)| *wanted != -1 && wanted != actual) {
                    return Err(ErrorCode::BadVersion);
                }
            }
            KeeperWriteKind::TryRemove { version } => match self.delete(context, path, *version) {
                Err(ErrorCode::NoNode | ErrorCode::BadVersion | ErrorCode::NotEmpty) => {}
                prepared => return prepared,
            },
            KeeperWriteKind::RemoveRecursive { nodes_max } => {
                deletable(path)?;
                let mut doomed = self.subtree(path);
                let bytes: usize = doomed.iter().map(|path| 12 + path.len()).sum();
                assert!(bytes < self.settings().txn_bytes_max);
                if doomed.len() > *nodes_max as usize {
                    return Err(ErrorCode::NotEmpty);
                }
                doomed.sort();
                for path in doomed.iter().rev() {
                    self.permit(context, &self.decided.get(path).unwrap().acl, Perms::DELETE)?;
                    let txn = self.delete(context, path, -1)?;
                    self.decided.body(&header(context, &txn), &txn, &mut Vec::new());
                    elements.push(txn);
                }
            }
        }
        Ok(unchanged(path))
    }

    /// Returns the paths of a node and of all nodes below it, with the transactions in flight.
    fn subtree(&self, path: &str) -> Vec<String> {
        let top = self.decided.get(path).map(|_| path.to_owned());
        let children = self.decided.children(path).into_iter();
        let below = children.flat_map(|name| self.subtree(&format!("{path}/{name}")));
        top.into_iter().chain(below).collect()
    }

    fn multi(&mut self, context: &RequestContext<'_>, multi: &MultiRequest<'_>) -> Txn {
        let before = self.decided.clone();
        let mut elements = Vec::new();
        let mut failed = None;
        for (at, op) in multi.ops.iter().enumerate() {
            if failed.is_some() {
                break;
            }
            let prepared = match op {
                MultiOp::Create(create) if create.op == OpCode::CreateIfNotExists => {
                    self.create_if_absent(context, create)
                }
                MultiOp::Keeper(write) => self.keeper(context, write, &mut elements),
                MultiOp::Create(create) => {
                    let mode = CreateMode::from_flags(create.flags);
                    let is_ttl = mode.is_some_and(CreateMode::is_ttl);
                    let op = match create.op {
                        _ if is_ttl => OpCode::CreateTtl,
                        _ if mode == Some(CreateMode::Container) => OpCode::CreateContainer,
                        OpCode::CreateTtl => OpCode::Create,
                        OpCode::Create2 if !self.settings().create2_txns_in_multi => OpCode::Create,
                        other => other,
                    };
                    self.create(context, create, op, is_ttl.then_some(create.ttl_ms))
                }
                MultiOp::Delete { path, version } => self.delete(context, path, *version),
                MultiOp::SetData { path, data, version } => self.set_data(context, path, *data, *version),
                MultiOp::Check { path, version } => self.check(context, path, *version),
                other => panic!("{other:?}"),
            };
            match prepared {
                Ok(txn) => {
                    self.decided.body(&header(context, &txn), &txn, &mut Vec::new());
                    elements.push(txn);
                }
                Err(error) => failed = Some((at, error)),
            }
        }
        if let Some((failed, error)) = failed {
            self.decided = before;
            elements = (0..multi.ops.len())
                .map(|at| Txn::Error {
                    err: if at < failed {
                        0
                    } else if at == failed {
                        error.code()
                    } else {
                        ErrorCode::RuntimeInconsistency.code()
                    },
                })
                .collect();
        }
        let txn = Txn::Multi(elements);
        self.decided.last_zxid = context.zxid.0;
        txn
    }

    fn close_session(&self, context: &RequestContext<'_>) -> Txn {
        let paths = self.decided.ephemerals(context.session).into_iter().collect();
        Txn::CloseSession {
            paths: self.settings().close_session_txn.then_some(paths),
        }
    }

    fn is_ephemeral(&self, node: &Node) -> bool {
        self.decided.session(node.stat.ephemeral_owner).is_some()
    }

    fn permit(&self, context: &RequestContext<'_>, acl: &[Acl], wanted: Perms) -> Result<(), ErrorCode> {
        let settings = self.settings();
        let granted = settings.skip_acl
            || acl.is_empty()
            || context.ids.iter().any(|id| id.scheme == "super")
            || acl.iter().any(|entry| {
                entry.perms.0 & wanted.0 != 0
                    && (entry.id == Id::new("world", "anyone")
                        || (entry.id.scheme == "ip" && context.ids.contains(&entry.id))
                        || (entry.id.scheme == "digest" && settings.digest_scheme && context.ids.contains(&entry.id)))
            });
        if granted { Ok(()) } else { Err(ErrorCode::NoAuth) }
    }

    fn fixup(&self, context: &RequestContext<'_>, requested: &RequestedAcl) -> Result<AclList, ErrorCode> {
        let RequestedAcl::List(list) = requested else {
            return Err(ErrorCode::InvalidAcl);
        };
        let digest = self.settings().digest_scheme;
        let mut unique: Vec<Acl> = Vec::new();
        for entry in list.to_vec() {
            if !unique.contains(&entry) {
                unique.push(entry);
            }
        }
        let mut fixed = Vec::new();
        for entry in &unique {
            match (&*entry.id.scheme, &*entry.id.id) {
                ("world", "anyone") | ("ip", "10.0.0.1") => fixed.push(entry.clone()),
                ("digest", "bob:h" | "eve:h") if digest => fixed.push(entry.clone()),
                ("auth", _) => {
                    let proved = context.ids.iter().filter(|id| id.scheme == "digest" && digest);
                    let expanded: Vec<Acl> = proved
                        .map(|id| Acl {
                            perms: entry.perms,
                            id: id.clone(),
                        })
                        .collect();
                    if expanded.is_empty() {
                        return Err(ErrorCode::InvalidAcl);
                    }
                    fixed.extend(expanded);
                }
                _ => return Err(ErrorCode::InvalidAcl),
            }
        }
        if fixed.is_empty() {
            return Err(ErrorCode::InvalidAcl);
        }
        Ok(AclList::new(fixed))
    }

    fn quota(&self, path: &str, count: i64, bytes: i64) -> Result<(), ErrorCode> {
        let state = &self.applied;
        if !self.settings().enforce_quota {
            return Ok(());
        }
        let Some(limited) = state.nearest_quota(path) else {
            return Ok(());
        };
        let (Some(limits), Some(usage)) = (
            state.get(&format!("/zookeeper/quota{limited}/zookeeper_limits")),
            state.get(&format!("/zookeeper/quota{limited}/zookeeper_stats")),
        ) else {
            return Ok(());
        };
        let (limits, usage) = (pairs(&limits.data), pairs(&usage.data));
        for (more, hard, used) in [(count, "countHardLimit", "count"), (bytes, "byteHardLimit", "bytes")] {
            let hard = limits.get(hard).copied().unwrap_or(-1);
            let used = usage.get(used).copied().unwrap_or(-1);
            if more != 0 && hard > -1 && used + more > hard {
                return Err(ErrorCode::QuotaExceeded);
            }
        }
        Ok(())
    }
}

fn header(context: &RequestContext<'_>, txn: &Txn) -> TxnHeader {
    TxnHeader {
        session: context.session,
        cxid: context.cxid,
        zxid: context.zxid,
        time: context.time,
        op: txn.op(),
    }
}

fn unchanged(path: &str) -> Txn {
    Txn::Check {
        path: path.into(),
        version: 0,
    }
}

fn live(context: &RequestContext<'_>) -> Result<(), ErrorCode> {
    if context.session_is_live {
        Ok(())
    } else {
        Err(ErrorCode::SessionExpired)
    }
}

fn valid(path: &str) -> Result<(), ErrorCode> {
    if path::is_valid(path) {
        Ok(())
    } else {
        Err(ErrorCode::BadArguments)
    }
}

fn deletable(path: &str) -> Result<(), ErrorCode> {
    let special = ["/", "/zookeeper", "/zookeeper/quota", "/zookeeper/config"].contains(&path);
    if special || !path.contains('/') || path.contains('\0') {
        return Err(ErrorCode::BadArguments);
    }
    Ok(())
}

fn expect(version: i32, actual: i32) -> Result<(), ErrorCode> {
    if version == -1 || version == actual {
        Ok(())
    } else {
        Err(ErrorCode::BadVersion)
    }
}

fn next(version: i32) -> i32 {
    if version == -2 { 0 } else { version.wrapping_add(1) }
}

/// Returns whether creating or deleting this node would crash Java servers. Java assumes that a `zookeeper_limits` node
/// is under `/zookeeper/quota`, strips those 16 characters from the parent's path, and crashes if no slash remains.
fn ends_java(path: &str) -> bool {
    let parent = parent_of(path);
    let is_limits = path.ends_with("/zookeeper_limits") && path.starts_with("/zookeeper");
    is_limits && !parent.is_empty() && (parent.len() < 17 || !parent[16..].contains('/'))
        || is_limits && path.starts_with("/zookeeper/quota/zookeeper_limits")
}

/// Returns the data to store, normalizing it for quota nodes.
fn stored(path: &str, data: Option<&[u8]>) -> Value {
    let is_quota = path.ends_with("/zookeeper_limits") || path.ends_with("/zookeeper_stats");
    if is_quota && path.starts_with("/zookeeper/quota/") {
        let said = text(&pairs(&data.map(<[u8]>::to_vec)));
        return Value::from(&said[..]);
    }
    Value::from_option(data)
}
