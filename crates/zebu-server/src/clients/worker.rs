//! The threads that serve connections.
//!
//! Each thread has its own runtime, and a connection stays on one thread. Reads need no other thread; writes go to the
//! node thread.

use std::future::Future;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use zebu_tls::TlsContext;

use crate::base::activity::{self, Activity};
use crate::clients::acceptor::{Acceptor, Route};
use crate::clients::client::Client;
use crate::clients::client_port::ClientPorts;
use crate::clients::greeting::{self, Greeters, Port};
use crate::clients::sweeper;
use crate::connection::accepted::{Accepted, DRAIN_TIMEOUT, InTurn};
use crate::connection::admission::Admission;
use crate::ops::console::{Console, Entrance};
use crate::state::logins;
use crate::state::memory_limit::RELIEF_INTERVAL;
use crate::state::shared::Shared;
use crate::state::thread::{PanicGuard, guarded};

/// Starts the threads that serve connections. The first one also accepts new connections.
///
/// # Errors
/// If a thread or a socket cannot be created.
pub(crate) fn start(
    shared: &Arc<Shared>,
    console: &Arc<Console>,
    ports: ClientPorts,
) -> std::io::Result<Vec<JoinHandle<()>>> {
    let count = shared.clients.couriers.count();
    let (senders, receivers): (Vec<_>, Vec<_>) = (0..count).map(|_| unbounded_channel()).unzip();
    let workers = Arc::new(InTurn::new(senders));
    let mut threads = Vec::new();
    let mut acceptors = Vec::new();
    // Count connections to `secureClientPort` separately, so that clients on one port do not use up the other port's
    // limit. Console connections count toward `clientPort`.
    let admission = Admission::default();
    console.set_entrance(Entrance {
        workers: workers.clone(),
        admission: admission.clone(),
    });
    let mut add = |listener, admission, route, moves| {
        let acceptor = Acceptor {
            shared: shared.clone(),
            admission,
            route,
            moves,
        };
        acceptors.push((acceptor, listener));
    };
    match ports.tls {
        None => {
            if let Some(listener) = ports.plain {
                add(listener, admission, Route::Plain(workers), true);
            }
        }
        Some(tls) => {
            let greeters = start_greeters(shared, &tls, count, &mut threads)?;
            let port = |takes_plain_text| Arc::new(Port::new(shared, tls.clone(), takes_plain_text, workers.clone()));
            if let Some(listener) = ports.plain {
                let route = match shared.config.client_tls.port_unification {
                    true => Route::Greeters(greeters.clone(), port(true)),
                    false => Route::Plain(workers.clone()),
                };
                add(listener, admission, route, true);
            }
            if let Some(listener) = ports.secure {
                add(
                    listener,
                    Admission::default(),
                    Route::Greeters(greeters, port(false)),
                    false,
                );
            }
        }
    }
    threads.push(sweeper::unread::start(shared)?);
    let mut acceptors = Some(acceptors);
    for (number, receiver) in receivers.into_iter().enumerate() {
        let acceptors = acceptors.take();
        let (of_thread, console) = (shared.clone(), console.clone());
        threads.push(serving(shared, &format!("zebu-conn-{number}"), async move {
            if let Some(acceptors) = acceptors {
                for (acceptor, listener) in acceptors {
                    tokio::spawn(acceptor.run(listener));
                }
                tokio::spawn(logins::follow_file(of_thread.clone()));
                tokio::spawn(sweeper::run(of_thread.clone(), console));
                tokio::spawn(sweeper::referee::run(of_thread.clone()));
            }
            tokio::spawn(carry(of_thread.clone(), number));
            tokio::spawn(return_memory(of_thread.clone()));
            serve(of_thread, number, receiver).await;
        })?);
    }
    Ok(threads)
}

async fn return_memory(shared: Arc<Shared>) {
    loop {
        tokio::time::sleep(RELIEF_INTERVAL).await;
        shared.memory.return_memory();
    }
}

/// Starts the TLS handshake threads, one per worker. The first thread also reloads changed certificate files and
/// downloads revocation lists.
fn start_greeters(
    shared: &Arc<Shared>,
    tls: &Arc<TlsContext>,
    count: usize,
    threads: &mut Vec<JoinHandle<()>>,
) -> std::io::Result<Arc<Greeters>> {
    let mut senders = Vec::new();
    let mut tls = Some(tls.clone());
    for number in 0..count {
        let (sender, receiver) = unbounded_channel();
        senders.push(sender);
        let greeting = greeting::run(shared.clone(), receiver);
        let tls = tls.take();
        let greeting = async move {
            if let Some(tls) = tls {
                tokio::spawn(async move { tls.maintain().await });
            }
            greeting.await;
        };
        threads.push(serving(shared, &format!("zebu-tls-{number}"), greeting)?);
    }
    Ok(Arc::new(InTurn::new(senders)))
}

/// Starts a thread with an async runtime for connections.
fn serving(
    shared: &Arc<Shared>,
    name: &str,
    work: impl Future<Output = ()> + Send + 'static,
) -> std::io::Result<JoinHandle<()>> {
    let runtime = activity::note(
        &mut tokio::runtime::Builder::new_current_thread(),
        Activity::ServeClients,
    )
    .enable_all()
    .thread_keep_alive(RELIEF_INTERVAL)
    .build()?;
    guarded(shared, name, move || runtime.block_on(work))
}

/// Runs the courier of this thread.
async fn carry(shared: Arc<Shared>, worker: usize) {
    let (_guard, clients) = (PanicGuard::new(&shared), &shared.clients);
    clients.couriers.run(worker, &shared.queue, &clients.limits).await;
}

/// Serves the connections handed to this thread until the server stops.
async fn serve(shared: Arc<Shared>, worker: usize, mut accepted: UnboundedReceiver<Accepted>) {
    let mut end = shared.end();
    let serving = async {
        while let Some(accepted) = accepted.recv().await {
            let Some(mut client) = Client::new(&shared, worker, accepted) else {
                continue;
            };
            // Capture only `client` in the task. There is one task per connection, so tasks must stay small.
            tokio::spawn(async move {
                let _guard = client.panic_guard();
                client.run().await;
                client.end();
            });
        }
    };
    tokio::select! {
        () = serving => {}
        _ = end.wait_for(Option::is_some) => {}
    }
    drain(&shared).await;
}

/// Waits until all accepted requests have been answered and the connections are closed. Called during shutdown.
async fn drain(shared: &Shared) {
    let deadline = tokio::time::Instant::now() + DRAIN_TIMEOUT;
    while !shared.clients.conns.lock().is_empty() && tokio::time::Instant::now() < deadline {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;
    use std::net::{Ipv4Addr, TcpStream};
    use std::num::NonZeroU32;

    use zebu_config::Listen;
    use zebu_testkit::certificates::Authority;
    use zebu_testkit::socket::word;

    use crate::base::exit::ExitCode;
    use crate::state::thread::PanicGuard;
    use crate::testing::end_of;
    use crate::{Config, Server};

    #[test]
    fn connections_to_one_client_port_do_not_count_on_the_other() {
        let dir = tempfile::tempdir().unwrap();
        let authority = Authority::new();
        let certificate = authority.issue("zoo1");
        for limit_of_address in [false, true] {
            let mut config = Config::for_test(&dir.path().join(limit_of_address.to_string()));
            config.secure_client = Some(Listen {
                host: Some(Ipv4Addr::LOCALHOST.into()),
                port: 0,
            });
            certificate.apply(&mut config.client_tls.settings);
            match limit_of_address {
                true => config.limits.max_client_cnxns = NonZeroU32::new(1),
                false => config.limits.max_cnxns = NonZeroU32::new(1),
            }
            let server = Server::start(config).unwrap();
            let secure = server.secure_client_address().unwrap();
            let _first = TcpStream::connect(secure).unwrap();
            // Wait for the server to reject a second connection. Connections are accepted in order, so this proves that
            // the first one already counts toward the connection limit.
            let mut second = TcpStream::connect(secure).unwrap();
            assert!(!matches!(second.read(&mut [0]), Ok(1..)), "the second is closed");
            assert_eq!(word(server.client_address(), b"ruok"), "imok");
        }
    }

    #[test]
    fn panic_of_a_connection_task_ends_the_server() {
        let dir = tempfile::tempdir().unwrap();
        let server = Server::start(Config::for_test(dir.path())).unwrap();
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        runtime.block_on(async {
            let guard = PanicGuard::new(&server.shared);
            let task = tokio::spawn(async move {
                let _guard = guard;
                panic!("a bug");
            });
            task.await.unwrap_err();
        });
        assert_eq!(end_of(server).unwrap_err().code, ExitCode::UnexpectedError);
    }
}
