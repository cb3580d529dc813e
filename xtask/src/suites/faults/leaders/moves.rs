//! Runs `zebu move-leader` under the Curator clients of `interop/leaders/Latches.java`.

use std::fs;
use std::path::Path;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use zebu_testkit::process::Process;
use zebu_testkit::workspace::Workspace;

use super::servers::{COUNT, PATIENCE, Servers, VOTERS};
use crate::harness::programs::move_leader;

const CLIENTS: usize = 50;

pub(super) fn run(mut servers: Servers, workspace: &Workspace, folder: &Path, rounds: u32) -> Result<String> {
    let mut leader = servers.settle()?;
    let mut clients = servers.start_curator(workspace, folder, "Latches", CLIENTS)?;
    let mut writes = await_progress(&mut clients)?;
    let mut times = Vec::new();
    for round in 0..rounds as usize {
        // In turn: to whom the leader likes, to the next voter, and to the one after that.
        let wanted = Some((leader + round) % VOTERS).filter(|wanted| *wanted != leader);
        let mut command = move_leader(&workspace.zebu_binary(), servers.clients[round % COUNT]);
        let begun = Instant::now();
        let output = command.args(wanted.map(|index| (index + 1).to_string())).output()?;
        times.push(begun.elapsed());
        ensure!(
            output.status.success(),
            "move {round}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        let new = servers.ensemble.wait_until_all_serve(PATIENCE)?;
        ensure!(
            new != leader && wanted.is_none_or(|wanted| wanted == new),
            "move {round}: server {} leads",
            new + 1
        );
        leader = new;
        writes = await_progress(&mut clients).with_context(|| format!("move {round}"))?;
    }
    times.sort();
    Ok(format!(
        "{rounds} moves under {CLIENTS} Curator clients with {writes} writes: none suspended, no request failed, one \
         holder of the latch; the command took {:.0?} at the median",
        times[times.len() / 2]
    ))
}

/// Waits until every client has written again, and checks what they have noticed. Returns the number of their writes.
fn await_progress(clients: &mut Process) -> Result<u64> {
    let log = clients.log().to_owned();
    let reports = |event: &str| -> Vec<String> {
        let text = fs::read_to_string(&log).unwrap_or_default();
        text.lines()
            .filter_map(|line| Some(line.strip_prefix(event)?.trim().to_owned()))
            .collect()
    };
    // The next report may still be about earlier writes.
    let wanted = reports("progress").len() + 2;
    clients.wait_until(PATIENCE, || {
        !reports("violation:").is_empty() || reports("progress").len() >= wanted && !reports("elected").is_empty()
    })?;
    let (violations, holders) = (reports("violation:"), reports("elected"));
    ensure!(violations.is_empty(), "{}", violations.join("\n"));
    ensure!(holders.len() == 1, "the latch has had the holders {holders:?}");
    Ok(reports("progress")[wanted - 1].parse()?)
}
