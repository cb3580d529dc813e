//! Creates, changes and deletes single nodes on behalf of a visitor.

use std::sync::Arc;

use serde_json::json;
use zebu_client::subtree::cautions::first_few;
use zebu_client::subtree::import::TOO_DEEP;
use zebu_client::subtree::{self, ancestors};
use zebu_client::{Client, ClientError};
use zebu_http::{BodyError, Method, Request};
use zebu_proto::{Acl, AclList, CreateMode, ErrorCode, Perms, Zxid, path};
use zebu_tree::{NodeView, Tree};

use super::body::Missed;
use super::caller::Caller;
use super::own_client::OwnClient;
use super::{Answer, Console, Refusal, body, nodes, subtrees};
use crate::state::shared::Shared;

/// Handles `POST`, `PUT` and `DELETE` requests to `node`. The request body is the node's new data, unless `null=true`. All
/// methods take `path`. `PUT` and `DELETE` also take what is [`Expected`], and `POST` takes `kind`, `access` and `parents`,
/// and what was [`Seen`] of the nearest ancestor.
pub(super) async fn change(shared: &Arc<Shared>, console: &Console, caller: Caller, mut request: Request) -> Answer {
    let path = request.parameter("path").unwrap_or_default().to_owned();
    let change = Change::parse(&request, &path)?;
    // The check comes before the session, whose start is a write too.
    change.check_trust(nodes::serving(shared)?.tree(), &caller, &path)?;
    let data = match body::receive(shared, &mut request, shared.clients.frame_bytes_max).await {
        Err(Missed::Body(BodyError::TooLong(_))) => return Err(too_large(shared).and("Nothing was changed.")),
        arrived => arrived?,
    };
    let is_null = nodes::switch(&request, "null")?;
    let make = move |shared: &Shared, caller: &Caller, client: &Client| {
        // The body may have taken long to arrive.
        change.check_trust(nodes::serving(shared)?.tree(), caller, &path)?;
        let data = (!is_null).then_some(data.bytes());
        match change {
            Change::Create(creation) => return creation.make(shared, caller, client, &path, data),
            Change::SetData(expected) => {
                let written = client.set_data(&path, data, expected.version(shared, &path)?);
                written.map_err(|error| refusal_of_write(shared, &path, error))?;
            }
            Change::Delete(expected) => expected.delete(shared, client, &path)?,
        }
        Ok(json!({ "path": path }))
    };
    let own = OwnClient::new(shared, console, caller)?;
    own.change(shared, console, make).await
}

fn too_large(shared: &Shared) -> Refusal {
    Refusal::bad_parameter(format!(
        "The value is too large: the server's jute.maxbuffer allows {} bytes for a request, with its path and any ACL.",
        shared.clients.frame_bytes_max
    ))
}

/// The path is valid, so outside of `/zookeeper` only the size can be a bad argument.
fn refusal_of_write(shared: &Shared, path: &str, error: ClientError) -> Refusal {
    match error {
        ClientError::Refused(ErrorCode::BadArguments) if subtree::is_reserved(path) => Refusal::bad_parameter(format!(
            "The servers use {path} themselves, and do not take this value."
        )),
        ClientError::Refused(ErrorCode::BadArguments) => too_large(shared),
        error => error.into(),
    }
}

/// The node and the ACL that the visitor has seen: the optional parameters `czxid` and `aversion`.
#[derive(Clone, Copy)]
struct Seen {
    czxid: Option<Zxid>,
    aversion: Option<i32>,
}

impl Seen {
    fn parse(request: &Request) -> Result<Self, Refusal> {
        let aversion = request.parameter("aversion").map(str::parse).transpose();
        Ok(Self {
            czxid: nodes::zxid(request, "czxid")?,
            aversion: aversion.map_err(|_| Refusal::bad_parameter("The aversion is not a number."))?,
        })
    }

    /// No write can be made to depend on these, so another client can still be faster by a round trip.
    fn check(self, path: &str, node: &NodeView<'_>) -> Result<(), Refusal> {
        let stat = node.stat();
        let deed = if self.czxid.is_some_and(|czxid| czxid != stat.czxid) {
            "created"
        } else if self.aversion.is_some_and(|aversion| aversion != stat.aversion) {
            "set the ACL of"
        } else {
            return Ok(());
        };
        Err(Refusal::outdated(format!(
            "Another client has {deed} {path} meanwhile. Nothing was changed."
        )))
    }
}

/// The parameter `version`, and what else the visitor has [`Seen`].
#[derive(Clone, Copy)]
pub(super) struct Expected {
    version: i32,
    seen: Seen,
}

impl Expected {
    pub(super) fn parse(request: &Request) -> Result<Self, Refusal> {
        let version = request.parameter("version").and_then(|text| text.parse().ok());
        Ok(Self {
            version: version.ok_or_else(|| Refusal::bad_parameter("The version is missing."))?,
            seen: Seen::parse(request)?,
        })
    }

    /// Returns the version for the write. A node that was deleted and created again can have the same version, so this
    /// refuses such a node.
    pub(super) fn version(self, shared: &Shared, path: &str) -> Result<i32, Refusal> {
        let replica = nodes::serving(shared)?;
        let node = replica.tree().node(path).ok_or(ErrorCode::NoNode)?;
        self.seen.check(path, &node).map(|()| self.version)
    }

    fn delete(self, shared: &Shared, client: &Client, path: &str) -> Result<(), Refusal> {
        let version = self.version(shared, path)?;
        let deleted = match self.seen.czxid {
            Some(czxid) => subtree::remove_original(client, path, version, czxid),
            None => client.delete(path, version),
        };
        deleted.map_err(|error| match error {
            ClientError::Refused(ErrorCode::BadArguments) => {
                Refusal::bad_parameter(format!("The servers need {path}, so nobody can delete it."))
            }
            ClientError::Refused(ErrorCode::NoAuth) => subtrees::may_not_delete(path::event_parent(path)),
            error => error.into(),
        })
    }
}

/// A change to the node at the requested path.
enum Change {
    Create(Creation),
    SetData(Expected),
    Delete(Expected),
}

impl Change {
    fn parse(request: &Request, path: &str) -> Result<Self, Refusal> {
        let change = match request.method {
            Method::PUT => Self::SetData(Expected::parse(request)?),
            Method::DELETE => Self::Delete(Expected::parse(request)?),
            Method::POST => Self::Create(Creation::parse(request)?),
            _ => return Err(Refusal::method()),
        };
        // Validate a sequential node's path with a digit appended, because the server will append a number. For
        // example, `/a/` is valid for a sequential node.
        let is_sequential = matches!(&change, Self::Create(new) if new.mode == CreateMode::PersistentSequential);
        nodes::check_path(&format!("{path}{}", if is_sequential { "1" } else { "" }))?;
        match matches!(change, Self::Create(_)) && zebu_tree::is_too_deep(path) {
            true => Err(Refusal::bad_parameter(format!("This path {TOO_DEEP}."))),
            false => Ok(change),
        }
    }

    fn check_trust(&self, tree: &Tree, caller: &Caller, path: &str) -> Result<(), Refusal> {
        match self {
            Self::Create(creation) => {
                let first = creation.missing_parents(tree, path).first().copied();
                caller.check_trust(tree, path::event_parent(first.unwrap_or(path)), Perms::CREATE)?;
                first.map_or(Ok(()), |new| {
                    caller.check_trust_in(new, &creation.acl(tree, path)?, Perms::CREATE)
                })
            }
            Self::Delete(_) => caller.check_trust(tree, path::event_parent(path), Perms::DELETE),
            Self::SetData(_) => caller.check_trust(tree, path, Perms::WRITE),
        }
    }
}

struct Creation {
    mode: CreateMode,
    /// `None` stands for the ACL of the nearest ancestor that exists.
    acl: Option<Vec<Acl>>,
    /// Whether missing parents are created too. They get the same ACL, and no data.
    has_parents: bool,
    /// The ancestor whose ACL the visitor expects to get.
    ancestor: Seen,
}

impl Creation {
    fn parse(request: &Request) -> Result<Self, Refusal> {
        let mode = match request.parameter("kind") {
            None | Some("persistent") => CreateMode::Persistent,
            Some("sequential") => CreateMode::PersistentSequential,
            Some("container") => CreateMode::Container,
            Some(_) => {
                return Err(Refusal::bad_parameter(
                    "The console does not create this kind of znode.",
                ));
            }
        };
        let own = || Acl::new(Perms::ALL, "auth", "");
        let acl = match request.parameter("access") {
            Some("parent") => None,
            Some("open") => Some(zebu_client::acl::exactly(&AclList::OPEN.to_vec())),
            Some("readable") => Some(vec![own(), Acl::new(Perms::READ, "world", "anyone")]),
            None | Some("own") => Some(vec![own()]),
            Some(_) => return Err(Refusal::bad_parameter("Unknown access setting.")),
        };
        Ok(Self {
            mode,
            acl,
            has_parents: nodes::switch(request, "parents")?,
            ancestor: Seen::parse(request)?,
        })
    }

    fn acl(&self, tree: &Tree, path: &str) -> Result<Vec<Acl>, Refusal> {
        if let Some(acl) = &self.acl {
            return Ok(acl.clone());
        }
        let first = self.missing_parents(tree, path).first().copied().unwrap_or(path);
        let ancestor = path::event_parent(first);
        let node = tree.node(ancestor).ok_or(ErrorCode::NoNode)?;
        self.ancestor.check(ancestor, &node).map(|()| node.acl().to_vec())
    }

    /// Returns the parents to create, top down.
    fn missing_parents<'p>(&self, tree: &Tree, path: &'p str) -> Vec<&'p str> {
        let parents = ancestors(path).take_while(|_| self.has_parents);
        parents.skip_while(|parent| tree.node(parent).is_some()).collect()
    }

    fn make(&self, shared: &Shared, caller: &Caller, client: &Client, path: &str, data: Option<&[u8]>) -> Answer {
        let (mut made, acl) = (Vec::new(), self.acl(nodes::serving(shared)?.tree(), path)?);
        let mut make_all = || {
            let missing = self.missing_parents(nodes::serving(shared)?.tree(), path);
            for new in missing {
                match client.create(new, Some(&[]), acl.clone(), CreateMode::Persistent, -1) {
                    Ok(_) => made.push(new),
                    // Another client has been faster, and has chosen the ACL.
                    Err(ClientError::Refused(ErrorCode::NodeExists)) => {
                        caller.check_trust(nodes::serving(shared)?.tree(), new, Perms::CREATE)?;
                    }
                    Err(error) => return Err(error.into()),
                }
            }
            let created = client.create(path, data, acl.clone(), self.mode, -1);
            Ok(json!({ "path": created.map_err(|error| refusal_of_write(shared, path, error))? }))
        };
        make_all().map_err(|refusal: Refusal| match made.len() {
            0 => refusal,
            count => {
                let named = first_few(made.iter().map(|path| (*path).to_owned()), count);
                refusal.and(format_args!("These parents were created: {named}."))
            }
        })
    }
}
