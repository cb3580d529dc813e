//! Runs servers where `/proc` and `/sys` are empty. On Linux, that is the nearest thing to a Mac.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use zebu_testkit::client::{Op, Session};
use zebu_testkit::ensemble::{Ensemble, Place, Setup};
use zebu_testkit::process::four_letter_word;
use zebu_testkit::server::Product;

use crate::harness::context::{Context, Tally};
use crate::harness::launch;

const WITHIN: Duration = Duration::from_secs(60);
/// Stands in for zebu, which is the link `real` beside it.
const WRAPPER: &str = r#"#!/bin/sh
exec unshare --map-root-user --mount sh -c 'mount -t tmpfs none /sys && mount -t tmpfs none /proc && exec "$0" "$@"' \
  "$(dirname "$0")/real" "$@"
"#;

/// Checks a standalone server and an ensemble.
///
/// # Errors
/// Never. Every error counts as a failed check.
pub fn run(context: &Context) -> Result<Tally> {
    let case = |(name, count)| launch::case(context, name, |folder| serve(context, folder, count));
    Ok([("one server", 1), ("three servers", 3)].map(case).into_iter().sum())
}

fn serve(context: &Context, folder: &Path, count: u16) -> Result<String> {
    let wrapper = folder.join("zebu");
    // A child writes the script, because a thread that forks meanwhile would keep it open for writing.
    context.run(
        Command::new("sh")
            .args(["-c", r#"printf %s "$1" >"$0""#])
            .arg(&wrapper)
            .arg(WRAPPER),
    )?;
    fs::set_permissions(&wrapper, Permissions::from_mode(0o755))?;
    std::os::unix::fs::symlink(context.workspace().zebu_binary(), folder.join("real"))?;
    let setup = Setup {
        lines: vec!["4lw.commands.whitelist=*".to_owned()],
        ..Setup::default()
    };
    let (workspace, places) = (
        context.workspace().with_zebu_binary(wrapper.clone()),
        Place::loopback_free(count)?,
    );
    let mut ensemble = Ensemble::prepare(&workspace, folder, &setup, &vec![Product::Zebu; places.len()], &places)?;
    let mut play = || {
        let open = |ensemble: &Ensemble, place: &Place| {
            ensemble.until("a session is opened", WITHIN, || {
                Ok(Session::open(place.client(), 30_000)?)
            })
        };
        ensemble.start()?;
        open(&ensemble, &places[0])?.must(&Op::create("/kept", "value"))?;
        (0..places.len()).try_for_each(|index| ensemble.member(index).kill())?;
        ensemble.start()?;
        for (member, place) in ensemble.members().iter().zip(&places) {
            open(&ensemble, place)?.must(&Op::Get("/kept".into()))?;
            let root = format!("/proc/{}/root", member.pid().context("no process")?);
            let is_empty = |name| fs::read_dir(Path::new(&root).join(name)).is_ok_and(|files| files.count() == 0);
            ensure!(is_empty("proc") && is_empty("sys"), "the server can see /proc or /sys");
            for (word, expected) in [("mntr", "zk_znode_count"), ("envi", "os.name"), ("srvr", "Mode: ")] {
                let answer = four_letter_word(place.client(), word)?;
                ensure!(answer.contains(expected), "{word} answers {answer}");
            }
        }
        let status = context.run(Command::new(&wrapper).args(["status", &places[0].client().to_string()]))?;
        check_nohup(context, &wrapper, &places[0])?;
        ensemble.stop(WITHIN)?;
        Ok(format!(
            "a write outlasts a kill, and {}",
            status.lines().last().unwrap_or_default()
        ))
    };
    play().map_err(|error| ensemble.explain(error))
}

/// Checks that a command which was started with SIGHUP ignored outlives that signal.
fn check_nohup(context: &Context, zebu: &Path, place: &Place) -> Result<()> {
    let hang_up = "kill -HUP $PPID; sleep 1; echo outlived; kill $PPID";
    let mut watch = Command::new("sh");
    watch.args([
        "-c",
        r#"trap '' HUP; exec "$0" watch --initial --server "$1" /kept -- sh -c "$2""#,
    ]);
    let output = context.run(watch.arg(zebu).args([&place.client().to_string(), hang_up]))?;
    ensure!(output.contains("outlived"), "SIGHUP has ended zebu watch under nohup");
    Ok(())
}
