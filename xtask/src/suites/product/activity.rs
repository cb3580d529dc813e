//! Tests `zebu top` and `zebu who` on an ensemble of two zebu servers and two Java servers.
//!
//! One Java server allows `cons`. The other has Java's defaults: only `srvr`, and an admin port.

use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;
use zebu_testkit::client::{Mode, Op, Session};
use zebu_testkit::ensemble::{Ensemble, Place, Setup};
use zebu_testkit::java::JavaVersion;
use zebu_testkit::ports;
use zebu_testkit::server::Product;

use crate::harness::context::{Context, Tally};

const JAVA: Product = Product::Java(JavaVersion::Maven39);
const PRODUCTS: [Product; 4] = [Product::Zebu, Product::Zebu, JAVA, JAVA];
const WITHIN: Duration = Duration::from_secs(90);

/// Runs all checks, as a step of `cargo xtask test`.
///
/// # Errors
/// When the ensemble cannot be started, or a command reports something else than the clients do.
pub fn run(context: &Context) -> Result<Tally> {
    let folder = tempfile::tempdir().context("no temporary folder")?;
    let admin_port = ports::free_port()?.to_string();
    let defaults = [
        "4lw.commands.whitelist=srvr",
        "admin.enableServer=true",
        "admin.serverAddress=127.0.0.1",
        &format!("admin.serverPort={admin_port}"),
    ];
    let setup = Setup {
        tick_ms: 2000,
        lines_of: [(3, defaults.map(str::to_owned).to_vec())].into(),
        ..Setup::default()
    };
    let mut ensemble = Ensemble::prepare(
        context.workspace(),
        folder.path(),
        &setup,
        &PRODUCTS,
        &Place::loopback_free(4)?,
    )?;
    ensemble.start()?;
    ensemble.wait_until_all_serve(WITHIN)?;
    let servers = ensemble.clients();
    let mut clients = servers
        .iter()
        .map(|server| Session::open(*server, 40_000))
        .collect::<Result<Vec<_>, _>>()?;
    clients[0].must(&Op::create("/lock", ""))?;
    for (client, name) in clients.iter_mut().zip(["d", "c", "b", "a"]) {
        client.must(&Op::create_as(format!("/lock/{name}"), "", Mode::EphemeralSequential))?;
    }
    let mut tally = Tally::default();
    for named in [servers[0].to_string(), format!("localhost:{}", servers[3].port())] {
        let zebu = |arguments: &[&str]| {
            let mut command = Command::new(context.workspace().zebu_binary());
            command.args(arguments).args([
                "--json",
                "--timeout",
                "30000",
                "-s",
                &named,
                "--admin-port",
                &admin_port,
            ]);
            Ok(serde_json::from_str(&context.run(&mut command)?)?)
        };
        let who = under_load(&mut clients, || zebu(&["who", "/lock"]))?;
        for (index, client) in clients.iter().enumerate() {
            let owner = &who["owners"][index];
            ensure!(describes(owner, client) && owner["server_id"] == index + 1, "{who}");
        }
        let deadline = Instant::now() + WITHIN;
        // On a busy machine, a client may send nothing between the two readings of a Java server.
        while let Err(error) = check_top(&under_load(&mut clients, || zebu(&["top"]))?, &clients) {
            ensure!(Instant::now() < deadline, error);
        }
        tally.passed += 2;
    }
    Ok(tally)
}

/// Lets each client read `/lock` while `command` runs.
fn under_load(clients: &mut [Session], command: impl FnOnce() -> Result<Value> + Send) -> Result<Value> {
    thread::scope(|scope| {
        let command = scope.spawn(command);
        while !command.is_finished() {
            for client in &mut *clients {
                client.must(&Op::Get("/lock".to_owned()))?;
            }
            thread::sleep(Duration::from_millis(10));
        }
        command.join().ok().context("the thread of the command has panicked")?
    })
}

fn check_top(top: &Value, clients: &[Session]) -> Result<()> {
    ensure!(top["servers"].as_array().map(Vec::len) == Some(PRODUCTS.len()), "{top}");
    let rows = top["clients"].as_array().context("no clients")?;
    let mut reads = 0.0;
    for client in clients {
        let row = rows
            .iter()
            .find(|row| describes(row, client))
            .with_context(|| format!("a client is missing: {top}"))?;
        reads += row["reads"].as_f64().unwrap_or(0.0);
    }
    let busiest = &top["paths"][0];
    ensure!(
        busiest["path"] == "/lock" && busiest["reads"].as_f64() > Some(reads - 0.1),
        "the reads of both zebu servers are not added up: {top}"
    );
    Ok(())
}

fn describes(row: &Value, client: &Session) -> bool {
    let address = client.socket().local_addr().map(|address| address.to_string());
    row["session"] == format!("{:#x}", client.id()) && address.is_ok_and(|address| row["address"] == address)
}
