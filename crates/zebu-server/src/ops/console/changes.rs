//! Creates, changes and deletes nodes on behalf of a user who is logged in to the web console.

use std::sync::Arc;
use std::time::Duration;

use serde_json::json;
use tokio::time::timeout;
use zebu_http::{Method, Request, StatusCode};
use zebu_proto::client::{CreateRequest, Request as ClientRequest, response};
use zebu_proto::{Acl, AclList, ErrorCode, OpCode, Perms, RequestedAcl, path};
use zebu_tree::access;

use super::caller::Caller;
use super::own_client::OwnClient;
use super::{Answer, Console, Refusal, nodes};
use crate::state::shared::Shared;

/// Time limit for a change, including the time that an ensemble needs to open a session.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(8);
/// Create modes.
const PERSISTENT: i32 = 0;
const SEQUENTIAL: i32 = 2;
const CONTAINER: i32 = 4;

/// Handles `POST`, `PUT` and `DELETE` requests to the `node` endpoint. The request body is the node's new data. All
/// methods take the `path` parameter. `PUT` and `DELETE` also take `version`, and `POST` takes `kind` and `access`.
pub(super) async fn change(shared: &Arc<Shared>, console: &Console, caller: &Caller, mut request: Request) -> Answer {
    let Some(login) = &caller.login else {
        return Err(Refusal::new(
            StatusCode::UNAUTHORIZED,
            "NoAuth",
            "Log in to change nodes.",
        ));
    };
    let path = request.parameter("path").unwrap_or_default().to_owned();
    let change = Change::parse(&request, &path)?;
    check_trust(shared, caller, &change, &path)?;
    let data = request.body.read(shared.clients.frame_bytes_max).await;
    let data = data.map_err(|error| Refusal::new(StatusCode::BAD_REQUEST, "BadArguments", format!("{error}.")))?;
    let perform = async {
        let mut client = OwnClient::connect(shared, console, caller.peer).await?;
        let auth = ClientRequest::Auth {
            scheme: access::DIGEST.into(),
            auth: Some(login.reveal().as_bytes()),
        };
        client.call(&auth).await?;
        let result = client.call(&change.request(&path, &data)).await;
        // Ignore errors when closing the session: the change is complete, and the session will expire anyway.
        let _ = client.call(&ClientRequest::CloseSession).await;
        result
    };
    let reply = timeout(CHANGE_TIMEOUT, perform)
        .await
        .map_err(|_late| Refusal::unknown_outcome())??;
    let made = match change {
        Change::Create { .. } => response::path(&reply).ok(),
        Change::SetData { .. } | Change::Delete { .. } => None,
    };
    Ok(json!({ "path": made.unwrap_or(path) }))
}

/// A change to the node at the requested path.
enum Change {
    Create { op: OpCode, flags: i32, acl: AclList },
    SetData { version: i32 },
    Delete { version: i32 },
}

impl Change {
    fn parse(request: &Request, path: &str) -> Result<Self, Refusal> {
        let version = || {
            let version = request.parameter("version").map(str::parse);
            version
                .and_then(Result::ok)
                .ok_or_else(|| Refusal::bad_parameter("The version is missing."))
        };
        let change = match request.method {
            Method::PUT => Self::SetData { version: version()? },
            Method::DELETE => Self::Delete { version: version()? },
            Method::POST => {
                let (op, flags) = match request.parameter("kind") {
                    None | Some("persistent") => (OpCode::Create, PERSISTENT),
                    Some("sequential") => (OpCode::Create, SEQUENTIAL),
                    Some("container") => (OpCode::CreateContainer, CONTAINER),
                    Some(_) => return Err(Refusal::bad_parameter("The console does not create this kind of node.")),
                };
                let own = || Acl::new(Perms::ALL, "auth", "");
                let acl = match request.parameter("access") {
                    Some("open") => AclList::OPEN,
                    Some("readable") => AclList::new(vec![own(), Acl::new(Perms::READ, "world", "anyone")]),
                    None | Some("own") => AclList::new(vec![own()]),
                    Some(_) => return Err(Refusal::bad_parameter("Unknown access setting.")),
                };
                Self::Create { op, flags, acl }
            }
            _ => return Err(Refusal::method()),
        };
        // Validate a sequential node's path with a digit appended, because the server will append a number. For
        // example, `/a/` is valid for a sequential node.
        let is_sequential =
            matches!(change, Self::Create { flags: SEQUENTIAL, .. }) && path::is_valid(&format!("{path}1"));
        match path::is_valid(path) || is_sequential {
            true => Ok(change),
            false => Err(ErrorCode::BadArguments.into()),
        }
    }

    fn request<'a>(&self, path: &'a str, data: &'a [u8]) -> ClientRequest<'a> {
        let (path, data) = (path.into(), Some(data));
        match *self {
            Self::Create { op, flags, ref acl } => ClientRequest::Create(CreateRequest {
                op,
                path,
                data,
                acl: RequestedAcl::List(acl.clone()),
                flags,
                ttl_ms: -1,
            }),
            Self::SetData { version } => ClientRequest::SetData { path, data, version },
            Self::Delete { version } => ClientRequest::Delete { path, version },
        }
    }
}

/// Checks that the caller is allowed to make this change through the console: see [`Caller::is_trusted_with`]. The
/// usual ACL check still applies later, when the server handles the write request.
fn check_trust(shared: &Shared, caller: &Caller, change: &Change, path: &str) -> Result<(), Refusal> {
    let parent = || path::split(path).map_or("/", |(parent, _)| parent);
    let (of, wanted) = match change {
        Change::Create { .. } => (parent(), Perms::CREATE),
        Change::Delete { .. } => (parent(), Perms::DELETE),
        Change::SetData { .. } => (path, Perms::WRITE),
    };
    let replica = nodes::serving(shared)?;
    let Some(node) = replica.tree().node(of) else {
        return Err(ErrorCode::NoNode.into());
    };
    if caller.is_trusted_with(&node, wanted) {
        return Ok(());
    }
    let text = "From other machines, the console changes only what the ACL permits to your user by name. Log in as such a user or \
                as the superuser, or use a client.";
    Err(Refusal::new(StatusCode::FORBIDDEN, "NoAuth", text))
}
