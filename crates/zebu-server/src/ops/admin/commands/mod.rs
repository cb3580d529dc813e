//! Java ZooKeeper's admin commands, with the same names, fields and status codes.
//!
//! The values come from the functions that answer the four-letter words. Commands that list connections, watches or
//! nodes run on another thread, one at a time, and copy the data in small batches.
//!
//! Source: `org.apache.zookeeper.server.admin.Commands`, `JettyAdminServer.CommandServlet`.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use zebu_http::{HeaderValue, Method, Request, Response, StatusCode, header};
use zebu_proto::Id;
use zebu_tree::access;

use self::clients::Form;
use super::Admin;
use super::credentials::{self, Refusal};
use super::json::{Fields, Json, fields};
use super::maintenance::{self, Arguments, Maintenance};
use crate::base::java_text::Host;
use crate::ops::foreign::{has_foreign_host, is_foreign};
use crate::ops::metrics;
use crate::ops::words::listing::{Order, Subject};
use crate::ops::words::{dump::Sessions, on_another_thread, wait_for_turn};
use crate::state::shared::Shared;
use crate::state::{gate, logins};
use crate::telemetry::audit::{CommandStage, Operation};

mod clients;
mod ensemble;
mod parts;
mod restore;
mod server;
mod shed;
mod snapshot;

pub(super) use self::snapshot::RateLimit;

const LOG_TARGET: &str = "zebu_server::admin::commands";

const JSON: &str = "application/json";
const NOT_KNOWN: &str = "This server admits only known users: send the header Authorization: digest USER:PASSWORD, as the superuser, or with digest.checkPasswords as a user of the JAAS file";

/// A command.
struct Command {
    /// The primary name, then the aliases.
    names: &'static [&'static str],
    /// Whether the command requires the server to be in service, and so fails during a leader election. As in Java, a
    /// leader counts as in service even if it accepts no clients (`leaderServes=no`).
    needs_service: bool,
    access: Access,
    work: Work,
}

/// Who may use a command.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Access {
    /// Anyone, because the command is read-only.
    Everybody,
    /// The command lists paths or sessions, so a server that requires logins asks for one.
    Users,
    /// The command changes the server's state. A server that keeps strangers out asks for a login, and requests made by web pages on other sites are refused too.
    Operators,
    /// Callers with all permissions on `/`.
    Administrators,
}

/// How a command is carried out.
#[derive(Clone, Copy)]
enum Work {
    /// The command reads only a few values, so it finishes quickly.
    Quick(fn(&Shared) -> Fields),
    /// Reads files.
    Files(fn(&Shared) -> Fields),
    /// Visits all connections.
    Walk(fn(&Shared) -> Fields),
    /// Lists the connections, after these fields.
    Connections(fn(&Shared) -> Fields, Form),
    Dump,
    Monitor,
    Watches(Order),
    InitialConfiguration,
    SetTraceMask,
    Snapshot,
    Restore,
    ShedConnections,
    /// A command that only zebu has.
    Maintenance(Maintenance),
}

/// All commands, sorted by their primary names.
static COMMANDS: &[Command] = &[
    command(&["configuration", "conf", "config"], Work::Quick(server::configuration)),
    command(
        &["connection_stat_reset", "crst"],
        Work::Walk(clients::reset_connections),
    )
    .only(Access::Operators),
    command(&["connections", "cons"], Work::Connections(|_| Vec::new(), Form::Full)).only(Access::Users),
    command(&["dirs"], Work::Files(server::directory_sizes)),
    command(&["drain"], Work::Maintenance(Maintenance::Drain))
        .always()
        .only(Access::Administrators),
    command(&["dump"], Work::Dump).only(Access::Users),
    command(&["environment", "env", "envi"], Work::Files(server::environment)).always(),
    command(&["get_trace_mask", "gtmk"], Work::Quick(server::trace_mask)).always(),
    command(&["hash"], Work::Quick(server::digests)),
    command(&["initial_configuration", "icfg"], Work::InitialConfiguration),
    command(&["is_read_only", "isro"], Work::Quick(server::is_read_only)),
    command(&["last_snapshot", "lsnp"], Work::Files(server::last_snapshot)),
    command(&["leader", "lead"], Work::Quick(ensemble::leader)),
    command(&["monitor", "mntr"], Work::Monitor),
    command(&["move_leader"], Work::Maintenance(Maintenance::MoveLeader))
        .always()
        .only(Access::Administrators),
    command(
        &["observer_connection_stat_reset", "orst"],
        Work::Quick(ensemble::reset_observers),
    )
    .only(Access::Operators),
    command(&["observers", "obsr"], Work::Quick(ensemble::observers)),
    command(&["restore", "rest"], Work::Restore).only(Access::Administrators),
    command(&["ruok"], Work::Quick(|_| Vec::new())),
    command(&["server_stats", "srvr"], Work::Files(server::statistics)),
    command(&["set_trace_mask", "stmk"], Work::SetTraceMask)
        .always()
        .only(Access::Operators),
    command(&["shed_connections", "shed"], Work::ShedConnections).only(Access::Administrators),
    command(&["snapshot", "snap"], Work::Snapshot).only(Access::Administrators),
    command(&["stat_reset", "srst"], Work::Quick(server::reset)).only(Access::Operators),
    command(&["stats", "stat"], Work::Connections(server::statistics, Form::Brief)),
    command(&["system_properties", "sysp"], Work::Files(server::system_properties)).always(),
    command(&["voting_view"], Work::Quick(ensemble::voting_view)),
    command(&["watch_summary", "wchs"], Work::Quick(clients::watch_summary)),
    command(&["watches", "wchc"], Work::Watches(Order::BySession)).only(Access::Users),
    command(&["watches_by_path", "wchp"], Work::Watches(Order::ByPath)).only(Access::Users),
    command(&["zabstate"], Work::Quick(ensemble::zab_state)).always(),
];

const fn command(names: &'static [&'static str], work: Work) -> Command {
    Command {
        names,
        needs_service: true,
        access: Access::Everybody,
        work,
    }
}

impl Command {
    /// Makes the command available even while the server is looking for a leader.
    const fn always(mut self) -> Self {
        self.needs_service = false;
        self
    }

    const fn only(mut self, access: Access) -> Self {
        self.access = access;
        self
    }

    fn is_available(&self, shared: &Shared) -> bool {
        !self.needs_service || shared.role().is_serving()
    }

    /// Returns whether the command uses POST. All other commands use GET.
    const fn takes_post(&self) -> bool {
        matches!(self.work, Work::Restore | Work::ShedConnections | Work::Maintenance(_))
    }
}

/// The result of an admin command: named values to send as JSON, an error, or a ready-made HTTP response.
enum Answer {
    Fields(Fields),
    Failure(StatusCode, String),
    Response(Response),
}

impl Answer {
    fn failure(status: StatusCode, error: impl Into<String>) -> Self {
        Self::Failure(status, error.into())
    }
}

/// Handles a request for the command `name`, or for the list of commands if `name` is empty.
pub(super) async fn answer(admin: &Admin, name: &str, request: Request) -> Response {
    const METHODS: HeaderValue = HeaderValue::from_static("GET, HEAD, POST, TRACE, OPTIONS");
    match request.method {
        Method::GET | Method::HEAD | Method::POST => {}
        Method::OPTIONS => return Response::empty(StatusCode::OK).with(header::ALLOW, METHODS),
        Method::PUT | Method::DELETE => {
            return Response::empty(StatusCode::METHOD_NOT_ALLOWED).with(header::ALLOW, METHODS);
        }
        _ => return Response::empty(StatusCode::NOT_IMPLEMENTED),
    }
    if name.is_empty() {
        return list(&admin.config.command_url);
    }
    let Some(command) = COMMANDS.iter().find(|command| command.names.contains(&name)) else {
        return failure(StatusCode::OK, name, format!("Unknown command: {name}"));
    };
    let server = admin.server.get();
    let Some(shared) = server.filter(|shared| command.is_available(shared)) else {
        let error = "This ZooKeeper instance is not currently serving requests";
        // Java answers every command with 200. A download must not replace the last good snapshot with this text, and
        // work that was not done must not look done.
        let status = match command.access {
            Access::Administrators => StatusCode::SERVICE_UNAVAILABLE,
            Access::Everybody | Access::Users | Access::Operators => StatusCode::OK,
        };
        return failure(status, name, error.to_owned());
    };
    let needs_ids = match command.access {
        Access::Administrators => true,
        Access::Operators => gate::keeps_strangers_out(&shared.config),
        Access::Everybody if !matches!(command.work, Work::Monitor | Work::Connections(..)) => false,
        Access::Everybody | Access::Users => gate::guards_lists(&shared.config),
    };
    let ids = match needs_ids {
        true => credentials::identities(shared, &request).await,
        false => Ok(Vec::new()),
    };
    let ids = ids.as_deref().map_err(|refusal| *refusal);
    let audit = auditor(shared, command, &request, ids.unwrap_or_default());
    if let Err((status, error)) = check_access(admin, shared, command, &request, ids) {
        audit(CommandStage::Failed);
        log_refusal(shared, command, request.peer, error);
        let seen = ids.ok().filter(|ids| !ids.is_empty());
        let seen = seen.map(|ids| format!("; {}", credentials::seen(shared, ids)));
        return failure(status, name, error.to_owned() + &seen.unwrap_or_default());
    }
    if command.takes_post() != (request.method == Method::POST) {
        let (allowed, error) = match command.takes_post() {
            true => ("POST", "This command needs the method POST"),
            false => ("GET, HEAD", "This command needs the method GET"),
        };
        return failure(StatusCode::METHOD_NOT_ALLOWED, name, error.to_owned())
            .with(header::ALLOW, HeaderValue::from_static(allowed));
    }
    audit(CommandStage::Invoked);
    let answer = run(admin, shared, command, request, ids.unwrap_or_default()).await;
    audit(match answer {
        Some(Answer::Fields(_)) => CommandStage::Succeeded,
        _ => CommandStage::Failed,
    });
    match answer {
        Some(Answer::Fields(fields)) => reply(StatusCode::OK, fields, command.names[0], Json::Null),
        Some(Answer::Failure(status, error)) => failure(status, command.names[0], error),
        Some(Answer::Response(response)) => response,
        None => failure(
            StatusCode::INTERNAL_SERVER_ERROR,
            command.names[0],
            "The server is stopping or has failed; see its log".to_owned(),
        ),
    }
}

/// Returns a function that adds a line to the audit log if the command is `restore`, `drain` or `move_leader`.
fn auditor(shared: &Shared, command: &Command, request: &Request, ids: &[Id]) -> impl Fn(CommandStage) + use<> {
    let log = shared.audit.clone().zip(match command.work {
        Work::Restore => Some(Operation::Restore),
        Work::Maintenance(work) => Some(work.operation()),
        _ => None,
    });
    let address = credentials::address(shared, request).unwrap_or(request.peer.ip());
    let mut ids = ids.to_vec();
    ids.push(Id::new(access::IP, &Host(address).to_string()));
    ids.dedup();
    move |stage| {
        if let Some((log, operation)) = &log {
            log.command(&ids, *operation, stage);
        }
    }
}

/// Logs the address of a caller whose command was refused, so that operators can notice attempts with a wrong password.
fn log_refusal(shared: &Shared, command: &Command, peer: SocketAddr, error: &'static str) {
    let command = command.names[0];
    if shared.clients.faults.remember(peer.ip(), error, Instant::now()) {
        tracing::warn!(target: LOG_TARGET, %peer, command, error, "admin command refused; repetitions are logged at level debug");
    } else {
        tracing::debug!(target: LOG_TARGET, %peer, command, error, "admin command refused");
    }
}

/// Checks whether the caller may use a command. The order of the checks and the errors for missing and invalid
/// credentials match Java ZooKeeper.
fn check_access(
    admin: &Admin,
    shared: &Arc<Shared>,
    command: &Command,
    request: &Request,
    ids: Result<&[Id], Refusal>,
) -> Result<(), (StatusCode, &'static str)> {
    let headers = &request.headers;
    let is_protected = match command.access {
        Access::Everybody => return Ok(()),
        // A browser presents its address and its certificate for any page.
        Access::Users => gate::guards_lists(&shared.config) && ids.is_ok() && !credentials::has_password(headers),
        Access::Operators => true,
        // A request with a password needs no protection against cross-site request forgery, because a malicious web
        // page would not know the password.
        Access::Administrators => !credentials::has_password(headers),
    };
    if is_protected && is_foreign(headers) {
        let error = "The request was made by a web page of another site";
        return Err((StatusCode::FORBIDDEN, error));
    }
    if is_protected
        && [admin.address, request.peer]
            .iter()
            .any(|own| has_foreign_host(headers, *own))
    {
        let error = "The name in the URL is not known to belong to this machine, so a web page of another site may have made the request: use localhost, an IP address or the machine's own name";
        return Err((StatusCode::FORBIDDEN, error));
    }
    let ids = ids.map_err(|refusal| match refusal {
        Refusal::Missing if command.access != Access::Administrators => (StatusCode::UNAUTHORIZED, NOT_KNOWN),
        Refusal::Missing => (StatusCode::UNAUTHORIZED, "Auth info is missing for the command"),
        Refusal::Invalid(cause) => {
            shared
                .clients
                .faults
                .refused(request.peer, &format!("admin port: {cause}"));
            (StatusCode::UNAUTHORIZED, "Not authenticated")
        }
    })?;
    if gate::is_kept_out(shared, ids) || command.access == Access::Users && gate::hides_lists(shared, ids) {
        logins::note_refused(shared, ids, request.peer);
        return Err((StatusCode::FORBIDDEN, NOT_KNOWN));
    }
    match command.access != Access::Administrators || credentials::may_administer(shared, ids) {
        true => Ok(()),
        false => Err((
            StatusCode::FORBIDDEN,
            "Not authorized: this command needs the superuser (digest super:PASSWORD), or an ACL of / that gives all permissions to this user or address; permissions for world:anyone do not count",
        )),
    }
}

/// Runs a command. Returns `None` if the server is stopping.
async fn run(admin: &Admin, shared: &Arc<Shared>, command: &Command, request: Request, ids: &[Id]) -> Option<Answer> {
    let desk = &shared.clients.words;
    // Commands that return long lists collect and format them on a separate thread, so that the HTTP thread stays free
    // to answer health probes.
    let name = command.names[0];
    let fields = match command.work {
        Work::Quick(read) => read(shared),
        Work::Files(read) => on_another_thread(wait_for_turn(&desk.files).await?, shared, read).await?,
        Work::Monitor => {
            let mut fields = on_another_thread(wait_for_turn(&desk.files).await?, shared, server::monitor).await?;
            // Monitoring needs no login, but these keys contain the names of top-level znodes.
            if gate::hides_lists(shared, ids) {
                fields.retain(|(key, _)| !metrics::names_znode(key));
            }
            fields
        }
        Work::Walk(visit) => on_another_thread(wait_for_turn(&desk.listings).await?, shared, visit).await?,
        // The numbers of `stats` need no login.
        Work::Connections(before, _) if gate::hides_lists(shared, ids) => {
            clients::with_empty_lists(on_another_thread(wait_for_turn(&desk.files).await?, shared, before).await?)
        }
        Work::Connections(before, form) => {
            let write = move |shared: &Shared| clients::list(before(shared), form, name).write_part(shared);
            let first = on_another_thread(wait_for_turn(&desk.listings).await?, shared, write).await?;
            return Some(Answer::Response(parts::response(shared, first)));
        }
        Work::Dump => {
            let turn = wait_for_turn(&desk.listings).await?;
            let sessions = Sessions::gather(shared).await?;
            let write = move |shared: &Shared| {
                parts::listing(Subject::ephemerals(shared), clients::dump(shared, &sessions), name).write_part(shared)
            };
            let first = on_another_thread(turn, shared, write).await?;
            return Some(Answer::Response(parts::response(shared, first)));
        }
        Work::Watches(order) => {
            let listing = parts::listing(Subject::Watches(order, None), clients::watches(order), name);
            return Some(Answer::Response(parts::response(
                shared,
                listing.next_part(shared).await?,
            )));
        }
        Work::InitialConfiguration => {
            let text = admin.file_text.clone().map_or(Json::Null, Json::Text);
            fields([("initial_configuration", text)])
        }
        Work::SetTraceMask => server::set_trace_mask(shared, request.parameter("traceMask")),
        Work::Snapshot => return Some(snapshot::snapshot(admin, shared, &request).await),
        Work::Restore => return Some(restore::answer(admin, shared, request).await),
        Work::ShedConnections => return shed::shed(shared, request).await,
        Work::Maintenance(work) => match maintain(shared, work, request).await {
            Ok(fields) => fields,
            Err((status, error)) => return Some(Answer::Failure(status, error)),
        },
    };
    Some(Answer::Fields(fields))
}

async fn maintain(
    shared: &Arc<Shared>,
    work: Maintenance,
    mut request: Request,
) -> Result<Fields, maintenance::Refusal> {
    if !request.query.is_empty() {
        return Err(maintenance::invalid(
            "the arguments belong in the body, as JSON".to_owned(),
        ));
    }
    let body = request.body.read(maintenance::REQUEST_BYTES_MAX).await;
    let body = body.map_err(|error| maintenance::invalid(error.to_string()))?;
    work.begin(shared, Arguments::parse(&body)?).await
}

/// Returns an HTML page with links to all commands. Unlike Java ZooKeeper, zebu sets a content type, so that browsers
/// do not have to guess.
fn list(command_url: &str) -> Response {
    let link = |command: &Command| {
        let name = command.names[0];
        format!("<a href=\"{command_url}/{name}\">{name}</a>\n<br/>\n")
    };
    let page: String = COMMANDS.iter().map(link).collect();
    Response::text(StatusCode::OK, "text/html; charset=utf-8", page)
}

fn failure(status: StatusCode, name: &str, error: String) -> Response {
    reply(status, Vec::new(), name, error.into())
}

fn reply(status: StatusCode, fields: Fields, name: &str, error: Json) -> Response {
    Response::text(status, JSON, text_of(fields, name, error))
}

/// Writes a command's answer: `fields`, followed by the `command` and `error` fields. The `error` argument is ignored
/// if `fields` already has an `error` field.
fn text_of(mut fields: Fields, name: &str, error: Json) -> String {
    fields.push(("command".to_owned(), name.into()));
    if fields.iter().all(|(name, _)| name != "error") {
        fields.push(("error".to_owned(), error));
    }
    Json::Object(fields).to_string()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use zebu_testkit::client::Session;
    use zebu_testkit::{http, superuser};

    use super::*;
    use crate::state::shared::ServerRole;
    use crate::{Config, Server};

    #[test]
    fn leader_without_clients_answers_all_commands() {
        let dir = tempfile::tempdir().unwrap();
        let mut config = Config::for_test(dir.path());
        config.ensemble.leader_serves = false;
        let server = Server::start(config).unwrap();
        let shared = &server.shared;
        shared.set_role(ServerRole::Leader);
        assert!(!shared.serves_clients());
        assert!(COMMANDS.iter().all(|command| command.is_available(shared)));
        shared.set_role(ServerRole::Looking);
        let command = |name| COMMANDS.iter().find(|command| command.names[0] == name).unwrap();
        assert!(!command("monitor").is_available(shared));
        assert!(command("zabstate").is_available(shared));
    }

    #[test]
    fn no_route_lists_clients_without_a_login_where_logins_are_required() {
        for (scheme, checks_passwords) in [("digest", true), ("digest", false), ("sasl", false), ("x509", false)] {
            let dir = tempfile::tempdir().unwrap();
            let mut config = Config::for_test(dir.path());
            let users = r#"Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_a="b"; };"#;
            std::fs::write(config.sasl.jaas_file.insert(dir.path().join("jaas.conf")), users).unwrap();
            (config.admin.enabled, config.admin.address, config.admin.port) = (true, "127.0.0.1".to_owned(), 0);
            config.auth.super_digest = Some(superuser::DIGEST.into());
            config.auth.enforced_schemes = Some(vec![scheme.to_owned()]);
            config.auth.checks_passwords = checks_passwords;
            let server = Server::start(config).unwrap();
            let (admin, client) = (
                server.admin_address().unwrap(),
                Session::new(server.client_address(), 30_000),
            );
            let session = format!("{:#x}", client.id());
            let marks = [
                client.socket().local_addr().unwrap().to_string(),
                session.clone(),
                client.id().to_string(),
            ];
            let names = COMMANDS.iter().flat_map(|command| command.names);
            let documents = ["status", "history", "clients", "activity", "watches", "session"];
            let documents = documents.map(|name| format!("/console/data/{name}?id={session}"));
            for route in names.map(|name| format!("/commands/{name}")).chain(documents) {
                let response = http::get(admin, &route);
                let text = response.text();
                assert!(
                    !marks.iter().any(|mark| text.contains(mark)),
                    "{scheme}, {route}: {text}"
                );
            }
            assert!(http::get(admin, "/commands/stats").json()["node_count"].is_number());
            for name in ["stats", "connections"] {
                let request = http::Request::new(admin, &format!("GET /commands/{name}")).by_superuser();
                assert!(request.send().text().contains(&marks[0]), "{scheme}, {name}");
            }
        }
    }

    #[test]
    fn server_without_a_quorum_sends_no_snapshot_with_a_status_of_success() {
        let dir = tempfile::tempdir().unwrap();
        let mut config = Config::for_test(dir.path());
        (config.admin.enabled, config.admin.address, config.admin.port) = (true, "127.0.0.1".to_owned(), 0);
        let server = Server::start(config).unwrap();
        server.shared.set_role(ServerRole::Looking);
        for (line, expected) in [
            ("GET /commands/snapshot", 503),
            ("POST /commands/restore", 503),
            ("GET /commands/ruok", 200),
        ] {
            let response = http::Request::new(server.admin_address().unwrap(), line)
                .by_superuser()
                .send();
            assert_eq!(response.status, expected, "{line}");
        }
    }

    #[test]
    fn commands_are_sorted_and_have_different_names() {
        assert!(COMMANDS.is_sorted_by_key(|command| command.names[0]));
        let names: Vec<_> = COMMANDS.iter().flat_map(|command| command.names).collect();
        assert_eq!(names.iter().collect::<BTreeSet<_>>().len(), names.len());
    }
}
