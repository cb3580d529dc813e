//! Runs `zebu member` on Java servers. The tests of `zebu-cli` run it on zebu servers.

use std::process::Command;

use anyhow::{Result, ensure};
use serde_json::Value;
use zebu_testkit::ensemble::Role;
use zebu_testkit::workspace::Workspace;

use super::servers::{PATIENCE, Servers, VOTERS};

/// Java allows only `srvr` by default.
pub(super) const SETTINGS: [&str; 2] = ["reconfigEnabled=true", "4lw.commands.whitelist=srvr"];

pub(super) fn run(mut servers: Servers, workspace: &Workspace) -> Result<String> {
    servers.settle()?;
    let member = servers.ensemble.member(VOTERS);
    let (id, line) = (member.sid().to_string(), member.line(false));
    for (action, argument, role) in [
        ("promote", &id, Some(Role::Follower)),
        ("remove", &id, None),
        ("add", &line, Some(Role::Follower)),
        ("demote", &id, Some(Role::Observer)),
    ] {
        let mut command = Command::new(workspace.zebu_binary());
        command.args([
            "member",
            action,
            argument,
            "--json",
            "-s",
            &servers.clients[0].to_string(),
        ]);
        command.args(["--wait", "--timeout", &PATIENCE.as_millis().to_string()]);
        let output = command.env("ZEBU_AUTH", "super:secret").output()?;
        ensure!(
            output.status.success(),
            "{action}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        let done: Value = serde_json::from_slice(&output.stdout)?;
        ensure!(
            done["changed"] == true && done["members"][VOTERS].is_null() == role.is_none(),
            "{action}: {done}"
        );
        if let Some(role) = role {
            let found = member.wait_until_serving(PATIENCE)?;
            ensure!(found == role, "{action}: the server is a {found:?}");
        }
    }
    Ok("a Java server was promoted, removed, added and demoted".to_owned())
}
