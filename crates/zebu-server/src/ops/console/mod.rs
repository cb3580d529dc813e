//! The console: a web page that shows the ensemble, its load, its clients and this server's tree.
//!
//! The console page consists of static files ([`files`]). Its scripts fetch small JSON documents from under
//! `/console/data`:
//!
//! | Document | Contents | Module |
//! |---|---|---|
//! | `status`, `history` | members, the leader, current and recent counters | [`status`], [`members`], [`history`] |
//! | `node`, `children` | one node; a page of its children | [`nodes`], [`children`] |
//! | `value` | the data of a node as a file | [`value`] |
//! | `versions` | the earlier values of a node | [`versions`] |
//! | `subtree`, `export` | the size of a subtree; the subtree as a file | [`subtrees`] |
//! | `ephemerals` | the ephemeral nodes of a session | [`sessions`] |
//! | `search` | nodes by a part of their name or value | [`search`], [`needle`] |
//! | `largest`, `watches` | cached results of slow scans of the tree and the watches | [`largest`], [`clients`] |
//! | `clients` | connections | [`clients`] |
//! | `activity`, `session` | of all members: the busiest paths and clients; the connections of sessions | [`everywhere`], [`traffic`] |
//! | `user` | whether the caller's password is accepted | [`caller`] |
//!
//! Documents with paths or data need a [`Caller`], which exists only for visitors that [`crate::state::gate`] admits.
//! A caller can read only what the ACLs permit for the caller's identities.
//!
//! | Change | Effect | Module |
//! |---|---|---|
//! | `POST`, `PUT`, `DELETE` `node` | creates, changes, deletes a node | [`changes`] |
//! | `PUT acl`, `PUT subtree` | sets the ACL of a node, of a subtree | [`acls`], [`subtree_acl`] |
//! | `POST`, `DELETE` `subtree` | imports, deletes a subtree | [`upload`], [`subtrees`] |
//! | `POST copy`, `POST move` | copies, moves a subtree | [`mod@transfer`] |
//! | `DELETE session` | ends a session | [`sessions`] |
//!
//! Nodes are changed through a client connection ([`own_client`]), so all the usual client rules apply. Imports,
//! copies and moves share [`plans`], and their previews [`acl_changes`]. Deletes and moves share [`previewed`].

use std::sync::{Arc, OnceLock};

use serde_json::Value;
use tokio::sync::Semaphore;
use zebu_http::{HeaderValue, Method, Request, Response, StatusCode, header};

use crate::state::shared::Shared;

mod acl_changes;
mod acls;
mod body;
mod caller;
mod changes;
mod children;
mod clients;
mod everywhere;
mod files;
mod history;
mod kept;
mod largest;
mod members;
mod needle;
mod nodes;
mod own_client;
mod place;
mod plans;
mod previewed;
mod refusal;
mod search;
mod sessions;
mod status;
mod subtree_acl;
mod subtrees;
#[cfg(test)]
mod tests;
pub(crate) mod traffic;
mod transfer;
mod upload;
mod value;
mod versions;
mod walk;

use self::caller::Caller;
use self::kept::Kept;
pub(crate) use self::own_client::Entrance;
use self::refusal::Refusal;
use self::transfer::{Kind, transfer};

/// Maximum number of JSON documents built concurrently.
const TURNS: usize = 2;
/// Maximum number of documents for which the other members are asked concurrently.
const QUESTIONS: usize = 4;
/// Maximum number of changes that are made concurrently. Each takes two threads.
const CHANGES: usize = 4;

const RESOURCE_POLICY: header::HeaderName = header::HeaderName::from_static("cross-origin-resource-policy");

/// State that the console keeps between requests.
pub(crate) struct Console {
    history: history::History,
    members: members::Members,
    largest: Kept<Vec<largest::Large>>,
    watched: Kept<Vec<clients::Watched>>,
    searches: Arc<versions::Searches>,
    turns: Arc<Semaphore>,
    changes: Arc<Semaphore>,
    /// Held while a whole subtree is read or changed.
    subtree_turn: Arc<Semaphore>,
    /// Held while a large ACL is in its parsed form, which takes many times the memory of its text.
    large_acl: Arc<Semaphore>,
    /// Limits the connections that visitors make this server open to other members.
    questions: Semaphore,
    /// Handle to the threads that serve clients. Set once those threads have started.
    entrance: OnceLock<Arc<Entrance>>,
}

impl Default for Console {
    fn default() -> Self {
        Self {
            history: history::History::default(),
            members: members::Members::default(),
            largest: Kept::default(),
            watched: Kept::default(),
            searches: Arc::default(),
            turns: Arc::new(Semaphore::new(TURNS)),
            changes: Arc::new(Semaphore::new(CHANGES)),
            subtree_turn: Arc::new(Semaphore::new(1)),
            large_acl: Arc::new(Semaphore::new(1)),
            questions: Semaphore::new(QUESTIONS),
            entrance: OnceLock::new(),
        }
    }
}

impl Console {
    /// Connects the console to the threads that serve clients, so that the console can modify nodes as an ordinary
    /// client.
    pub(crate) fn set_entrance(&self, entrance: Entrance) {
        // Ignore the result. Setting the cell can fail only if it is already set, and this function is called only
        // once.
        let _ = self.entrance.set(Arc::new(entrance));
    }

    /// Adds the current counters to the history. Call this about twice a second.
    pub(crate) fn record(&self, shared: &Shared) {
        self.history.record(shared);
    }
}

/// Response to a data request: a JSON document or an error.
type Answer = Result<Value, Refusal>;

/// Returns whether a path belongs to the console.
pub(crate) fn is_path(path: &str) -> bool {
    path.strip_prefix("/console")
        .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Answers a request for a console path.
pub(crate) async fn answer(shared: &Arc<Shared>, console: &Arc<Console>, request: Request) -> Response {
    let path = request.path.strip_prefix("/console").unwrap_or_default().to_owned();
    if let Some(document) = path.strip_prefix("/data/") {
        let is_from_page = request.headers.contains_key(place::PAGE);
        let admitted = place::check_name(shared, &request).and_then(|()| place::check_site(&request));
        let answer = match (admitted, &request.method) {
            (Err(refusal), _) => Err(refusal),
            (Ok(()), &Method::GET | &Method::HEAD) => read(shared, console, document, &request).await,
            (Ok(()), _) => change(shared, console, document, request).await,
        };
        let refuse = |refusal: Refusal| match refusal.status {
            // This status would make the browser forget its login at a proxy.
            StatusCode::UNAUTHORIZED if is_from_page => json_response(StatusCode::FORBIDDEN, &refusal.document()),
            status => json_response(status, &refusal.document()),
        };
        return answer
            .unwrap_or_else(refuse)
            .with(header::CACHE_CONTROL, HeaderValue::from_static("no-store"))
            // Over plain HTTP, browsers do not say which site asks for an image or a script.
            .with(RESOURCE_POLICY, HeaderValue::from_static("same-origin"));
    }
    if let Err(refusal) = place::check_name(shared, &request) {
        return Response::text(
            refusal.status,
            "text/plain; charset=utf-8",
            format!("{}\n", refusal.text),
        );
    }
    match (&request.method, path.as_str()) {
        (&Method::GET | &Method::HEAD, "") => {
            // The console page loads its files through relative URLs, so its own URL must end with a slash. The
            // redirect is also relative, so that the console works under a path prefix.
            Response::empty(StatusCode::FOUND).with(header::LOCATION, HeaderValue::from_static("console/"))
        }
        (&Method::GET | &Method::HEAD, path) => files::answer(path),
        _ => Response::empty(StatusCode::METHOD_NOT_ALLOWED).with(header::ALLOW, HeaderValue::from_static("GET, HEAD")),
    }
}

async fn read(
    shared: &Arc<Shared>,
    console: &Arc<Console>,
    name: &str,
    request: &Request,
) -> Result<Response, Refusal> {
    let caller = || Caller::admit(shared, request);
    let admit_to_clients = || Caller::admit_to_clients(shared, request);
    let document = match name {
        "status" => Ok(status::status(shared, console, request)),
        "history" => Ok(console.history.read(shared)),
        "user" => caller().await?.describe(shared),
        "node" => nodes::node(shared, &caller().await?, request),
        "children" => children::page(shared, console, caller().await?, request).await,
        "versions" => versions::versions(shared, console, &caller().await?, request).await,
        "subtree" => subtrees::preview(shared, console, caller().await?, request).await,
        "export" => return subtrees::download(shared, console, caller().await?, request).await,
        "value" => return value::download(shared, console, caller().await?, request).await,
        "search" => search::search(shared, console, caller().await?, request).await,
        "largest" => largest::largest(shared, console, &caller().await?),
        "clients" => clients::clients(shared, console, request, admit_to_clients().await?.is_ok()).await,
        "activity" => everywhere::activity(shared, console, admit_to_clients().await?).await,
        "session" => everywhere::session(shared, console, request, admit_to_clients().await?.is_ok()).await,
        "ephemerals" => sessions::ephemerals(shared, console, caller().await?, request).await,
        "watches" => clients::watches(shared, console, &caller().await?),
        _ => Err(Refusal::new(
            StatusCode::NOT_FOUND,
            "",
            "The console has no such document.",
        )),
    };
    Ok(json_response(StatusCode::OK, &document?))
}

async fn change(shared: &Arc<Shared>, console: &Console, name: &str, request: Request) -> Result<Response, Refusal> {
    let caller = || Caller::admit_to_changes(shared, &request);
    let outcome = match (name, &request.method) {
        ("node", _) => changes::change(shared, console, caller().await?, request).await,
        ("acl", &Method::PUT) => acls::set(shared, console, caller().await?, request).await,
        ("subtree", &Method::POST) => upload::upload(shared, console, caller().await?, request).await,
        ("subtree", &Method::PUT) => subtree_acl::set(shared, console, caller().await?, request).await,
        ("copy", &Method::POST) => transfer(shared, console, caller().await?, &request, Kind::Copy).await,
        ("move", &Method::POST) => transfer(shared, console, caller().await?, &request, Kind::Move).await,
        ("subtree", &Method::DELETE) => subtrees::delete(shared, console, caller().await?, &request).await,
        ("session", &Method::DELETE) => sessions::end(shared, caller().await?, &request).await,
        _ => Err(Refusal::method()),
    };
    Ok(json_response(StatusCode::OK, &outcome?))
}

fn json_response(status: StatusCode, document: &Value) -> Response {
    Response::text(status, "application/json", document.to_string())
}

/// Builds a JSON document on another thread, so that other requests do not have to wait.
async fn aside(
    shared: &Arc<Shared>,
    console: &Console,
    gather: impl FnOnce(&Shared) -> Answer + Send + 'static,
) -> Answer {
    // Waiting for a permit cannot fail, because the semaphore is never closed.
    let turn = console.turns.clone().acquire_owned().await;
    while_holding(turn, shared, gather).await
}

/// Does `work` on another thread. `turn` is held until the work ends, even if the visitor has left by then.
async fn while_holding<T: Send + 'static>(
    turn: impl Send + 'static,
    shared: &Arc<Shared>,
    work: impl FnOnce(&Shared) -> Result<T, Refusal> + Send + 'static,
) -> Result<T, Refusal> {
    let shared = shared.clone();
    let working = tokio::task::spawn_blocking(move || {
        let _turn = turn;
        work(&shared)
    });
    working.await.unwrap_or_else(|_| Err(Refusal::stopping()))
}
