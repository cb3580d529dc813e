//! Helpers shared by all attacks.

use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use libtest_mimic::Failed;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::{Semaphore, watch};
use tokio::task::LocalSet;
use zebu_testkit::client::Handshake;

use crate::server::{self, Target};
use crate::witness::Witness;
use crate::{deaf, garbage, slow};

/// Number of hostile connections in an attack.
pub(crate) const CONNECTIONS: usize = 10_000;
/// Number of file descriptors that the process needs in addition to the hostile connections.
const OTHER_FILES: u64 = 200;
/// Maximum number of concurrent connection attempts. The listen backlog has only a thousand entries.
const CONNECTING_MAX: usize = 200;
/// Number of rounds of requests that the well-behaved client must complete while all hostile connections are open.
const ROUNDS: u64 = 200;
/// Size of the attackers' receive buffers. They are small, so that most unread replies stay in the server's memory.
const RECEIVE_BUFFER_BYTES: u32 = 4096;
/// The segment size of Ethernet. The kernel sizes send buffers by it: with that of loopback, they take all memory that the
/// machine allows for TCP, and it drops the packets of the well-behaved client too.
const SEGMENT_BYTES: u32 = 1460;
/// Time limit for an attack. It is far longer than an attack normally takes, and exists only to stop a hung test.
const TIME_LIMIT: Duration = Duration::from_secs(240);

/// State shared by the attackers.
#[derive(Clone)]
pub(crate) struct Attack {
    pub(crate) address: SocketAddr,
    connecting: Arc<Semaphore>,
    rounds: watch::Receiver<u64>,
    ready: watch::Sender<usize>,
    connections: usize,
}

impl Attack {
    /// Prepares an attack on the server at `address` with the given number of connections. `rounds` reports how many
    /// rounds of requests the test's well-behaved client has completed.
    pub(crate) fn new(address: SocketAddr, rounds: watch::Receiver<u64>, connections: usize) -> Self {
        Self {
            address,
            connecting: Arc::new(Semaphore::new(CONNECTING_MAX)),
            rounds,
            ready: watch::Sender::new(0),
            connections,
        }
    }

    /// Opens a connection.
    pub(crate) async fn connect(&self) -> io::Result<TcpStream> {
        let _turn = self.connecting.acquire().await.expect("the semaphore is never closed");
        let socket = TcpSocket::new_v4()?;
        socket.set_recv_buffer_size(RECEIVE_BUFFER_BYTES)?;
        socket2::SockRef::from(&socket).set_tcp_mss(SEGMENT_BYTES)?;
        socket.connect(self.address).await
    }

    /// Opens a connection and creates a session.
    pub(crate) async fn connect_with_session(&self) -> io::Result<TcpStream> {
        let mut stream = self.connect().await?;
        stream.write_all(&Handshake::new(60_000).frame()).await?;
        stream.read_exact(&mut [0; Handshake::RESPONSE_BYTES]).await?;
        Ok(stream)
    }

    /// Like [`Attack::wait_for_all`], but borrows the attacker's socket. The borrow ensures that the socket stays open,
    /// so that the attack continues during the wait.
    pub(crate) async fn wait_for_all_with(&self, _: &TcpStream) {
        self.wait_for_all().await;
    }

    /// Reports that this attacker is ready. Then waits until all attackers are ready and the well-behaved client has
    /// completed further rounds of requests.
    pub(crate) async fn wait_for_all(&self) {
        self.ready.send_modify(|ready| *ready += 1);
        let mut ready = self.ready.subscribe();
        let everybody = ready.wait_for(|ready| *ready >= self.connections).await;
        drop(everybody.expect("the stage has a sender"));
        let mut rounds = self.rounds.clone();
        let enough = *rounds.borrow() + ROUNDS;
        // If the well-behaved client stops early, the channel closes. Ignore that error, because another part of the
        // test reports it.
        let _ = rounds.wait_for(|rounds| *rounds >= enough).await;
    }
}

/// Runs an attack alongside the well-behaved client, then checks the server.
///
/// `memory_max` is how much the server's peak memory use may grow, in bytes.
pub(crate) fn run<F, A>(memory_max: u64, attacker: A) -> Result<(), Failed>
where
    A: Fn(Attack, usize) -> F + Clone + 'static,
    F: Future<Output = ()> + 'static,
{
    let connections = connections();
    let target = Target::start();
    let witness = Witness::start(&target);
    let before = target.memory();
    let attack = Attack::new(target.address(), witness.rounds(), connections);
    let started = Instant::now();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let local = LocalSet::new();
    let attack = async {
        let tasks: Vec<_> = (0..connections)
            .map(|number| tokio::task::spawn_local(attacker(attack.clone(), number)))
            .collect();
        for task in tasks {
            task.await.expect("an attacker panicked");
        }
    };
    let ended = local.block_on(&runtime, async { tokio::time::timeout(TIME_LIMIT, attack).await });
    let memory = target.memory();
    let report = witness.finish();
    eprintln!(
        "    {connections} connections in {:.1} s; witness: {} requests, slowest {:?}; server: {} MiB before, {} MiB at \
         most, {} MiB after",
        started.elapsed().as_secs_f64(),
        report.requests,
        report.slowest,
        before.resident_kib >> 10,
        memory.peak_kib >> 10,
        memory.resident_kib >> 10
    );
    if ended.is_err() {
        return Err("the attack did not finish in time".into());
    }
    if report.is_disturbed() {
        return Err(format!("the witness waited {:?} for a reply", report.slowest).into());
    }
    let grown = memory.peak_kib.saturating_sub(before.resident_kib) << 10;
    if grown > memory_max {
        return Err(format!(
            "the server grew by {} MiB, {} MiB are allowed",
            grown >> 20,
            memory_max >> 20
        )
        .into());
    }
    target.stop();
    Ok(())
}

/// Returns how many hostile connections to open, normally [`CONNECTIONS`]. If the open-file limit is too low for that
/// many, prints a message and returns a smaller number.
pub(crate) fn connections() -> usize {
    let files = server::raise_file_limit();
    let possible = usize::try_from(files.saturating_sub(OTHER_FILES)).unwrap_or(CONNECTIONS);
    if possible < CONNECTIONS {
        eprintln!(
            "    this system lets a process have {files} open files (ulimit -Hn): {possible} connections in place of \
             {CONNECTIONS}"
        );
    }
    possible.min(CONNECTIONS)
}

/// Runs all five attacks at the same time, each with a fifth of the connections.
pub(crate) fn all_at_once() -> Result<(), Failed> {
    run(deaf::UNSENT_BYTES_MAX, |attack, number| async move {
        match number % 5 {
            0 => garbage::attack(attack, number).await,
            1 => slow::attack(attack, number).await,
            2 => deaf::ask_for_large_values(attack, number).await,
            3 => deaf::ask_for_many_small_values(attack, number).await,
            _ => deaf::watch(attack, number).await,
        }
    })
}
