//! Measures a backup against the start of a server on the same nodes, from a snapshot without a log.

use std::fs;
use std::process::Command;
use std::time::Instant;

use anyhow::{Result, ensure};
use zebu_testkit::client::{Op, Session};
use zebu_testkit::ports;
use zebu_testkit::server::{Product, Server, ServerConfig};

use super::run::PATIENCE;
use crate::harness::context::Context;

const CHILDREN: usize = 1000;

pub(super) fn measure(context: &Context, nodes: usize) -> Result<()> {
    let folder = tempfile::tempdir_in(context.workspace().logs())?;
    let dir = folder.path();
    let zebu = |arguments: &str| {
        context.run(
            Command::new(context.workspace().zebu_binary())
                .args(arguments.split(' '))
                .current_dir(dir),
        )
    };
    let save = || zebu("backup save --config zoo.cfg --to backup");
    let start = |config: &ServerConfig| -> Result<Server> {
        let mut server = Server::launch(context.workspace(), Product::Zebu, dir, config)?;
        let address = server.address();
        server.process().wait_until_serving(address, PATIENCE)?;
        Ok(server)
    };
    let standalone = ServerConfig::new()?
        .line("snapCount=1000000000")
        .line("snapSizeLimitInKb=0");
    fill(start(&standalone)?, nodes)?;
    save()?;
    fs::remove_dir_all(dir.join("data"))?;
    zebu("restore --from backup --data-dir data")?;
    fs::write(dir.join("data/myid"), "1")?;

    let port = ports::free_ports(2)?;
    let leader = ServerConfig::new()?.line(format!(
        "standaloneEnabled=false\ninitLimit=60\nsyncLimit=10\nserver.1=127.0.0.1:{port}:{}",
        port + 1
    ));
    for (name, config) in [("standalone server", standalone), ("leader", leader)] {
        let (mut starts, mut saves) = (Vec::new(), Vec::new());
        for _ in 0..3 {
            fs::remove_dir_all(dir.join("backup"))?;
            let began = Instant::now();
            let server = start(&config)?;
            starts.push(began.elapsed());
            let began = Instant::now();
            save()?;
            saves.push(began.elapsed());
            server.kill()?;
        }
        starts.sort();
        saves.sort();
        let (start, save) = (starts[1], saves[1]);
        context.announce(&format!(
            "{nodes} nodes, {name}, median of 3: start {start:.2?}, save {save:.2?} = {:.1} starts",
            save.div_duration_f64(start)
        ));
    }
    Ok(())
}

fn fill(server: Server, nodes: usize) -> Result<()> {
    let mut session = Session::open(server.address(), 40_000)?;
    for parent in 0..nodes.div_ceil(CHILDREN) {
        let children = (1..CHILDREN).map(|child| format!("/{parent}/node-{child}"));
        let ops = [format!("/{parent}")]
            .into_iter()
            .chain(children)
            .map(|path| Op::create(path, [b'x'; 100]));
        ensure!(
            session.must(&Op::Multi(ops.collect()))?.multi_failure().is_none(),
            "the server refuses nodes"
        );
    }
    server.kill()
}
