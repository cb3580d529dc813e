//! Crowds and slow visitors on each route of the console that takes a large body.

use std::io::Write as _;
use std::net::TcpStream;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use zebu_testkit::client::extensions::create_if_not_exists;
use zebu_testkit::client::{Mode, Op};
use zebu_testkit::superuser;

use super::Entry;
use super::operators::http;
use super::shapes::{LONGEST, patiently};
use super::site::{Site, at_once};

const VISITED: &str = "/visited";
const CROWD: usize = 20;
const SLOW_VISITORS: usize = 10;

type Body = fn(&Site) -> Result<Vec<u8>>;

const ROUTES: [(&str, Body); 5] = [
    ("PUT node?version=-1", |_| Ok(vec![1; LONGEST])),
    // The znode exists, so the body is read in vain.
    ("POST node?kind=persistent&access=open", |_| Ok(vec![1; LONGEST])),
    ("PUT acl?version=-1", |_| Ok(densest_acl())),
    ("PUT subtree?dryRun=true", |_| Ok(densest_acl())),
    ("POST subtree?dryRun=true", largest_file),
];

pub(super) fn entries() -> Vec<Entry> {
    let entry = |(route, body): (&'static str, Body)| {
        Entry::new(format!("visitors {route}"), move |site| {
            visit(site, route, &body(site)?)
        })
    };
    ROUTES.map(entry).into()
}

/// Returns the ACL whose parsed form is largest.
fn densest_acl() -> Vec<u8> {
    let entry =
        |number: u32| json!({ "scheme": "ip", "id": format!("10.0.{}.{}", number >> 8, number & 255), "perms": "r" });
    let open = json!({ "scheme": "world", "id": "anyone", "perms": "cdrwa" });
    Value::from_iter([open].into_iter().chain((0..20_000).map(entry)))
        .to_string()
        .into()
}

fn largest_file(site: &Site) -> Result<Vec<u8>> {
    let bytes = http(site, "GET /console/data/status", &[])?.json()["subtreeLimits"]["bytes"].as_u64();
    let (data, acl) = (
        "x".repeat(10_000),
        json!([{ "scheme": "world", "id": "anyone", "perms": "cdrwa" }]),
    );
    let children = (1..bytes.unwrap_or_default() / 10_200).map(|number| format!("{VISITED}/{number}"));
    let paths = [VISITED.to_owned()].into_iter().chain(children);
    let lines = String::from_iter(paths.map(|path| format!("{}\n", json!({ "path": path, "data": data, "acl": acl }))));
    Ok(format!("{{\"zebuExport\":2}}\n{lines}{{\"end\":true}}\n").into())
}

fn visit(site: &Site, route: &str, body: &[u8]) -> Result<()> {
    let mut janitor = site.session(site.leader)?;
    patiently(
        site,
        &mut janitor,
        &create_if_not_exists(VISITED, &[], Mode::Persistent),
    )?;
    let line = format!("{}&path={VISITED}", route.replacen(' ', " /console/data/", 1));
    let send = |may_lack_room: bool| {
        let response = http(site, &line, body)?;
        let lacks_room = may_lack_room && response.text().contains("NotReadOnly");
        ensure!(
            [200, 409].contains(&response.status) || lacks_room,
            "{}",
            response.text()
        );
        Ok(())
    };
    // The crowd can take the process so near its limit that growth is refused. A single visitor must get through.
    at_once(0..CROWD, |_| send(true))?;
    site.until("there is room", || send(false))?;
    // These would keep their room for longer than a request of this suite waits.
    let _slow = at_once(0..SLOW_VISITORS, |_| {
        let (mut socket, login, length) = (TcpStream::connect(site.admin())?, superuser::AUTHORIZATION, body.len());
        write!(
            socket,
            "{line} HTTP/1.1\r\nhost: localhost\r\nauthorization: {login}\r\ncontent-length: {length}\r\n\r\n"
        )?;
        socket.write_all(&body[..60_000])?;
        Ok(socket)
    })?;
    http(
        site,
        &format!("PUT /console/data/node?path={VISITED}&version=-1"),
        b"small",
    )?
    .success()?;
    if route.starts_with("PUT acl") {
        site.until("there is room", || send(false))?;
    }
    janitor.must(&Op::delete(VISITED, -1))?;
    Ok(janitor.close()?)
}
