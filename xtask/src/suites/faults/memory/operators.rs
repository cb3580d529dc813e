//! Four-letter words, admin commands, documents of the console and control requests, each sent twice at once.

use std::io::{self, Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::time::Instant;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use zebu_testkit::http::{Request, Response};
use zebu_testkit::superuser;

use super::shapes::{FILL, LARGEST, LONGEST};
use super::site::{PATIENCE, Site, at_once};
use super::tables::{ADMIN_COMMANDS, CONSOLE_DOCUMENTS, CONTROL_REQUESTS, KEEPER_WORDS, Table, WORDS};
use super::{Entry, events};

/// The status for work that does not fit into the memory.
const NO_ROOM: u16 = 507;
/// The status for a subtree that is beyond the stated limits of the console.
const TOO_LARGE: u16 = 413;
const CONFLICT: u16 = 409;

type Ask = fn(&mut Site, &str) -> Result<()>;

pub(super) fn entries(root: &Path) -> Result<Vec<Entry>> {
    let kinds: [(&str, Table, Ask); 5] = [
        ("word", WORDS, word),
        ("word", KEEPER_WORDS, word),
        ("console", CONSOLE_DOCUMENTS, console),
        ("admin", ADMIN_COMMANDS, admin),
        ("control", CONTROL_REQUESTS, control),
    ];
    let mut entries = Vec::new();
    for (kind, table, ask) in kinds {
        let entry = |name: String| Entry::new(format!("{kind} {name}"), move |site| ask(site, &name));
        entries.extend(table.read(root)?.into_iter().map(entry));
    }
    Ok(entries)
}

/// Sends `request` to the leader's client port, and returns the beginning of the answer.
fn on_client_port(site: &Site, request: &[u8]) -> Result<String> {
    let mut socket = TcpStream::connect(site.address(site.leader))?;
    socket.set_read_timeout(Some(PATIENCE))?;
    socket.write_all(request)?;
    let mut beginning = Vec::new();
    (&socket).take(500).read_to_end(&mut beginning)?;
    io::copy(&mut socket, &mut io::sink())?;
    Ok(String::from_utf8_lossy(&beginning).into_owned())
}

fn word(site: &mut Site, name: &str) -> Result<()> {
    let argument: &[u8] = if name == "stmk" { &[0; 8] } else { &[] };
    let answers = at_once(0..2, |_| on_client_port(site, &[name.as_bytes(), argument].concat()))?;
    let is_answered = |text: &String| !text.is_empty() && !text.contains("whitelist");
    ensure!(answers.iter().all(is_answered), "the answers are {answers:?}");
    Ok(())
}

pub(super) fn http(site: &Site, line: &str, body: &[u8]) -> Result<Response> {
    Request::new(site.admin(), line).by_superuser().body(body).try_send()
}

fn get_twice(site: &Site, target: &str) -> Result<Vec<Response>> {
    at_once(0..2, |_| http(site, &format!("GET {target}"), &[])?.success())
}

fn console(site: &mut Site, name: &str) -> Result<()> {
    // Each document takes the parameters that it knows.
    let path = if ["node", "value"].contains(&name) {
        LARGEST
    } else {
        FILL
    };
    let target = format!("/console/data/{name}?path={path}&bytes={LONGEST}&count=100000&from=1000&name=9&id=0x1");
    if name == "node" {
        let line = format!("PUT {target}&version=-1");
        at_once(0..2, |_| http(site, &line, &vec![1; LONGEST])?.success())?;
    }
    match name {
        "versions" => return versions(site),
        "value" => return get_twice(site, &target).map(drop),
        "search" => search_values(site)?,
        "subtree" | "export" => return subtree(site, name),
        _ => {}
    }
    // These two are empty until a search in the background has ended.
    let is_complete = |document: Value| {
        ["subtrees", "most"]
            .iter()
            .all(|key| document.get(key) != Some(&Value::Null))
    };
    site.until("the document is complete", || {
        ensure!(get_twice(site, &target)?.iter().map(Response::json).all(is_complete));
        Ok(())
    })
}

/// Ten visitors search the logs at once. The superuser's page of the largest znode is full of the largest values.
fn versions(site: &Site) -> Result<()> {
    let search = |visitor: usize| {
        let path = if visitor < 5 { LARGEST } else { "/" };
        let line = format!("GET /console/data/versions?path={path}");
        let mut page = http(site, &line, &[])?.success()?.json();
        let line = format!("{line}&before={}", page["before"].as_str().unwrap_or_default());
        let began = Instant::now();
        while page["end"].is_null() {
            ensure!(began.elapsed() < 10 * PATIENCE, "the search does not end");
            page = http(site, &line, &[])?.success()?.json();
        }
        Ok(())
    };
    at_once(0..10, search).map(drop)
}

/// Four visitors search all values at once, for a text that none has.
fn search_values(site: &Site) -> Result<()> {
    let search = |_| {
        let mut next = Some(0);
        while let Some(from) = next {
            let line = format!("GET /console/data/search?name=nowhere&values=true&encoded=/w==&from={from}");
            next = http(site, &line, &[])?.success()?.json()["next"].as_u64();
        }
        Ok(())
    };
    at_once(0..4, search).map(drop)
}

/// Copies the subtree `/upload`, moves the copy, sets its ACL twice, and empties it. Two previews run at once.
fn transfers(site: &Site) -> Result<()> {
    let acl = |scheme, id| json!([{ "scheme": scheme, "id": id, "perms": "cdrwa" }]).to_string();
    for (route, rest, body) in [
        ("POST /console/data/copy", "path=/upload&to=/copy", String::new()),
        ("POST /console/data/move", "path=/copy&to=/moved", String::new()),
        ("PUT /console/data/subtree", "path=/moved", acl("auth", "")),
        ("PUT /console/data/subtree", "path=/moved", acl("world", "anyone")),
    ] {
        let send = |parameters: &str| http(site, &format!("{route}?{parameters}"), body.as_bytes());
        let beyond = send(&format!("path={FILL}&to=/beyond&dryRun=true"))?;
        // A move refuses ephemeral nodes.
        ensure!([200, CONFLICT, TOO_LARGE].contains(&beyond.status), "{beyond:?}");
        at_once(0..2, |_| send(&format!("{rest}&dryRun=true"))?.success())?;
        send(rest)?.success()?;
    }
    for only_below in [true, false] {
        let line = format!("DELETE /console/data/subtree?path=/moved&version=-1&onlyBelow={only_below}");
        http(site, &line, &[])?.success()?;
    }
    Ok(())
}

/// Uploads, reads and deletes subtrees at the console's stated limits. The filled tree may be beyond them, and is then refused.
fn subtree(site: &Site, name: &str) -> Result<()> {
    let beyond = at_once(0..2, |_| {
        http(site, &format!("GET /console/data/{name}?path={FILL}"), &[])
    })?;
    let is_usual = |response: &Response| [200, TOO_LARGE].contains(&response.status);
    ensure!(beyond.iter().all(is_usual), "{beyond:?}");
    let limits = http(site, "GET /console/data/status", &[])?.json()["subtreeLimits"].clone();
    let [nodes, bytes] = ["nodes", "bytes"].map(|key| limits[key].as_u64().unwrap_or_default());
    let data = "x".repeat(usize::try_from(bytes / nodes)? - 120);
    let node = |path: String| json!({ "path": path, "data": data, "acl": [{ "scheme": "world", "id": "anyone", "perms": "cdrwa" }] });
    let paths = std::iter::once("/upload".to_owned()).chain((1..nodes).map(|number| format!("/upload/{number}")));
    let lines = String::from_iter(paths.map(|path| format!("{}\n", node(path))));
    let file = format!("{{\"zebuExport\":2}}\n{lines}{{\"end\":true}}\n");
    let upload = |_| http(site, "POST /console/data/subtree?overwrite=true", file.as_bytes())?.success();
    at_once(0..2, upload)?;
    get_twice(site, &format!("/console/data/{name}?path=/upload"))?;
    if name == "subtree" {
        transfers(site)?;
    }
    http(site, "DELETE /console/data/subtree?path=/upload&version=-1", &[])?.success()?;
    Ok(())
}

fn admin(site: &mut Site, name: &str) -> Result<()> {
    let post = |site: &Site, body: &[u8]| http(site, &format!("POST /commands/{name}"), body);
    match name {
        "drain" | "move_leader" => maintain(site, name, |site, arguments| {
            post(site, arguments.to_string().as_bytes())?.success().map(drop)
        }),
        "shed_connections" => {
            site.excuse_disconnects();
            post(site, b"{\"percentage\": 100}")?.success().map(drop)
        }
        "snapshot" => snapshot(site).map(drop),
        "restore" => {
            site.excuse_disconnects();
            let response = post(site, &snapshot(site)?)?;
            ensure!([200, NO_ROOM].contains(&response.status), "{response:?}");
            Ok(())
        }
        _ => get_twice(site, &format!("/commands/{name}?traceMask=0")).map(drop),
    }
}

pub(super) fn snapshot(site: &Site) -> Result<Vec<u8>> {
    Ok(http(site, "GET /commands/snapshot", &[])?.success()?.body)
}

fn control(site: &mut Site, name: &str) -> Result<()> {
    let ask = |site: &Site, mut request: Value| {
        (request["command"], request["auth"]) = (name.into(), superuser::LOGIN.into());
        let answer = on_client_port(site, format!("zebu{request}\n").as_bytes())?;
        ensure!(answer.starts_with('{') && !answer.starts_with("{\"error\""), "{answer}");
        Ok(())
    };
    let owners = Vec::from_iter(site.content.owners.iter().rev().take(20).map(|owner| owner.id()));
    let arguments = match name {
        "drain" | "move_leader" => return maintain(site, name, ask),
        "end_session" => {
            // The owner stays in the list, because an election may come before its end.
            let session = owners.first().copied().unwrap_or(1);
            ask(site, json!({ "session": session }))?;
            return events::until_quiet(site);
        }
        "connections" => json!({ "sessions": Vec::from_iter(owners.iter().map(|id| format!("{id:#x}"))) }),
        _ => json!({}),
    };
    at_once(0..2, |_| ask(site, arguments.clone())).map(drop)
}

/// Drains the leader and ends the drain, or moves the leadership.
fn maintain(site: &mut Site, name: &str, ask: impl Fn(&Site, Value) -> Result<()>) -> Result<()> {
    if name == "drain" {
        site.excuse_disconnects();
        ask(site, json!({ "over_ms": 100, "force": true }))?;
        site.until("the clients have left", || {
            // The connection that asks counts too.
            ensure!(site.metric("num_alive_connections")? <= 1);
            Ok(())
        })?;
        return ask(site, json!({ "undo": true }));
    }
    if site.count() > 1 {
        ask(site, json!({}))?;
        site.until("another server leads", || {
            ensure!(site.ensemble.leader().is_some_and(|leader| leader != site.leader));
            Ok(())
        })?;
    }
    site.start_all()
}
