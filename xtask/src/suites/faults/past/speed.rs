//! Compares the time of a restore with the time that a server needs to start on the result.

use std::fs;
use std::time::Instant;

use anyhow::{Result, ensure};
use zebu_testkit::client::{Op, Session};
use zebu_testkit::server::{Product, Server, ServerConfig};

use super::zebu;
use crate::harness::context::Context;

const CHILDREN: usize = 1000;
const ROUNDS: usize = 3;

pub(super) fn measure(context: &Context, nodes: usize) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let config = ServerConfig::new()?;
    let start = || Server::start(context.workspace(), Product::Zebu, dir.path(), &config);
    let mut server = start()?;
    let mut session = Session::open(server.address(), 40_000)?;
    for folder in 0..nodes.div_ceil(CHILDREN) {
        let mut ops = vec![Op::create(format!("/{folder}"), "")];
        ops.extend((1..CHILDREN).map(|child| Op::create(format!("/{folder}/node-{child}"), [b'x'; 100])));
        ensure!(
            session.must(&Op::Multi(ops))?.multi_failure().is_none(),
            "the server is full"
        );
    }
    session.close()?;
    zebu(context, dir.path(), "backup save --config zoo.cfg --to backup")?;
    for _ in 0..ROUNDS {
        server.kill()?;
        fs::remove_dir_all(dir.path().join("data"))?;
        let began = Instant::now();
        zebu(context, dir.path(), "restore --from backup --data-dir data")?;
        let restore = began.elapsed().as_secs_f64();
        server = start()?;
        let start = began.elapsed().as_secs_f64() - restore;
        context.announce(&format!(
            "{nodes} nodes of 100 bytes: restore {restore:.2} s, start {start:.2} s, {:.1} starts",
            restore / start
        ));
    }
    Ok(())
}
