//! Workers register, the oldest one leads, and the next one takes over when it crashes.

mod ensemble;

use std::time::Duration;

use anyhow::{Context as _, Result};
use tokio::time::timeout;
use zookeeper_client::{Acls, Client, CreateMode, Error};

const GROUP: &str = "/workers";

struct Worker {
    name: &'static str,
    client: Client,
    /// Name of the worker's node in the group.
    node: String,
}

impl Worker {
    /// Joins the group with a node that has the next number, and lasts as long as the session.
    async fn register(name: &'static str, servers: &str) -> Result<Self> {
        // A detached client does not close its session when it is dropped, like a process that crashes.
        let client = Client::connector()
            .with_session_timeout(Duration::from_secs(5))
            .with_detached()
            .connect(servers)
            .await?;
        let persistent = CreateMode::Persistent.with_acls(Acls::anyone_all());
        let ephemeral = CreateMode::EphemeralSequential.with_acls(Acls::anyone_all());
        client.mkdir(GROUP, &persistent).await?;
        let prefix = format!("{GROUP}/worker-");
        let (_, number) = client.create(&prefix, name.as_bytes(), &ephemeral).await?;
        let node = format!("worker-{number}");
        println!("  {name} registers as {node}");
        Ok(Self { name, client, node })
    }

    /// Waits until the worker's node has the lowest number.
    async fn become_leader(&self) -> Result<()> {
        loop {
            let mut members = retry(|| self.client.list_children(GROUP)).await?;
            members.sort();
            let place = members.iter().position(|member| *member == self.node);
            let Some(ahead) = place.context("the worker's node is gone")?.checked_sub(1) else {
                println!("  {} leads; members: {}", self.name, members.join(", "));
                return Ok(());
            };
            // Watch only the worker directly ahead, so that a crash wakes one worker instead of all.
            let path = format!("{GROUP}/{}", members[ahead]);
            if let (Some(_), watcher) = retry(|| self.client.check_and_watch_stat(&path)).await? {
                watcher.changed().await;
            }
        }
    }

    fn crash(self) {
        println!("{} crashes; the node stays until the session expires", self.name);
    }
}

/// Repeats a read whose connection broke. The client moves its session to another server by itself.
async fn retry<T, F: Future<Output = Result<T, Error>>>(read: impl Fn() -> F) -> Result<T, Error> {
    loop {
        match read().await {
            // The client reports errors of the socket as `Custom`.
            Err(Error::ConnectionLoss | Error::Custom(_)) => {}
            result => return result,
        }
    }
}

async fn run() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut servers = ensemble::start(folder.path())?;
    let addresses: Vec<_> = servers
        .iter()
        .map(|server| server.client_address().to_string())
        .collect();
    let addresses = addresses.join(",");
    println!("three servers run at {addresses}");

    let ann = Worker::register("ann", &addresses).await?;
    let bob = Worker::register("bob", &addresses).await?;
    let cat = Worker::register("cat", &addresses).await?;
    ann.become_leader().await?;
    ann.crash();
    bob.become_leader().await?;

    println!("stopping server 2; sessions survive, so the workers keep their places");
    servers.remove(1).stop();
    bob.become_leader().await?;
    bob.crash();
    cat.become_leader().await?;
    println!("each worker led in its turn");
    Ok(())
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    timeout(Duration::from_secs(60), run()).await?
}
