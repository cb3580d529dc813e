//! The console: a web page that shows the ensemble, its load, its clients and this server's tree.
//!
//! The console page consists of static files ([`files`]). Its scripts fetch small JSON documents from under
//! `/console/data`:
//!
//! | Document | Contents | Module |
//! |---|---|---|
//! | `status`, `history` | members, the leader, current and recent counters | [`status`], [`members`], [`history`] |
//! | `node`, `children` | one node; a page of its children | [`nodes`] |
//! | `search` | nodes by a part of their name | [`search`] |
//! | `largest`, `watches` | cached results of slow scans of the tree and the watches | [`largest`], [`clients`] |
//! | `clients` | connections | [`clients`] |
//! | `activity`, `session` | of all members: the busiest paths and clients; the connection of a session | [`everywhere`], [`traffic`] |
//! | `user` | whether the caller's password is accepted | [`caller`] |
//!
//! Documents with paths or data need a [`Caller`], which exists only for visitors that [`crate::state::gate`] admits.
//! A caller can read only what the ACLs permit for the caller's identities. `POST`, `PUT` and `DELETE` requests to
//! `node` create, change and delete a node. These changes go through a client connection ([`own_client`]), so all the
//! usual client rules apply.

use std::sync::{Arc, OnceLock};

use serde_json::{Value, json};
use tokio::sync::Semaphore;
use zebu_http::{HeaderValue, Method, Request, Response, StatusCode, header};

use crate::state::shared::Shared;

mod caller;
mod changes;
mod clients;
mod everywhere;
mod files;
mod history;
mod kept;
mod largest;
mod members;
mod nodes;
mod own_client;
mod refusal;
mod search;
mod status;
#[cfg(test)]
mod tests;
pub(crate) mod traffic;

use self::caller::Caller;
use self::kept::Kept;
pub(crate) use self::own_client::Entrance;
use self::refusal::Refusal;

/// Maximum number of JSON documents built concurrently.
const TURNS: usize = 2;
/// Maximum number of documents for which the other members are asked concurrently.
const QUESTIONS: usize = 4;

/// State that the console keeps between requests.
pub(crate) struct Console {
    history: history::History,
    members: members::Members,
    largest: Kept<Vec<largest::Large>>,
    watched: Kept<Vec<clients::Watched>>,
    turns: Arc<Semaphore>,
    /// Limits the connections that visitors make this server open to other members.
    questions: Semaphore,
    /// Handle to the threads that serve clients. Set once those threads have started.
    entrance: OnceLock<Entrance>,
}

impl Default for Console {
    fn default() -> Self {
        Self {
            history: history::History::default(),
            members: members::Members::default(),
            largest: Kept::default(),
            watched: Kept::default(),
            turns: Arc::new(Semaphore::new(TURNS)),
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
        let _ = self.entrance.set(entrance);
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
        let answer = read_or_change(shared, console, document, request).await;
        return match answer {
            Ok(document) => json_response(StatusCode::OK, &document),
            Err(refusal) => json_response(refusal.status, &json!({ "code": refusal.code, "error": refusal.text })),
        };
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

async fn read_or_change(shared: &Arc<Shared>, console: &Arc<Console>, document: &str, request: Request) -> Answer {
    let caller = || Caller::admit(shared, &request);
    if request.method != Method::GET && request.method != Method::HEAD {
        return match document {
            "node" => {
                let caller = caller().await?;
                changes::change(shared, console, &caller, request).await
            }
            _ => Err(Refusal::method()),
        };
    }
    match document {
        "status" => Ok(status::status(shared, console)),
        "history" => Ok(console.history.read(shared)),
        "user" => caller().await?.describe(),
        "node" => nodes::node(shared, &caller().await?, &request),
        "children" => nodes::children(shared, console, caller().await?, &request).await,
        "search" => search::search(shared, console, caller().await?, &request).await,
        "largest" => largest::largest(shared, console, &caller().await?),
        "clients" => clients::clients(shared, console, &request).await,
        "activity" => everywhere::activity(shared, console, caller().await).await,
        "session" => everywhere::session(shared, console, &request).await,
        "watches" => clients::watches(shared, console, &caller().await?),
        _ => Err(Refusal::new(
            StatusCode::NOT_FOUND,
            "",
            "The console has no such document.",
        )),
    }
}

fn json_response(status: StatusCode, document: &Value) -> Response {
    Response::text(status, "application/json", document.to_string())
        .with(header::CACHE_CONTROL, HeaderValue::from_static("no-store"))
}

/// Builds a JSON document on another thread, so that other requests do not have to wait.
async fn aside(
    shared: &Arc<Shared>,
    console: &Console,
    gather: impl FnOnce(&Shared) -> Answer + Send + 'static,
) -> Answer {
    // Waiting for a permit cannot fail, because the semaphore is never closed.
    let turn = console.turns.clone().acquire_owned().await;
    let shared = shared.clone();
    let gathering = tokio::task::spawn_blocking(move || {
        let _turn = turn;
        gather(&shared)
    });
    gathering.await.unwrap_or_else(|_| Err(Refusal::stopping()))
}
