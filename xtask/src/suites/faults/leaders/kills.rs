//! Kills leaders while other clients write, and checks the clients that have no write in flight.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use zebu_testkit::client::{Event, Mode, Op, Session, code};

use super::servers::{COUNT, SESSION_MS, Servers, VOTERS};

const CLIENTS_PER_SERVER: usize = 5;
const WATCHED: &str = "/watched";

pub(super) fn run(mut servers: Servers, rounds: u32) -> Result<String> {
    servers.settle()?;
    Session::open(servers.clients[0], SESSION_MS)?.must(&Op::create(WATCHED, ""))?;
    let is_over = &AtomicBool::new(false);
    let kept: Result<usize> = thread::scope(|scope| {
        for address in servers.clients.clone() {
            scope.spawn(move || {
                // A writer may lose its connection with any kill.
                while write(address, is_over).is_err() && !is_over.load(Ordering::Relaxed) {
                    thread::sleep(Duration::from_millis(20));
                }
            });
        }
        let kept = (0..rounds)
            .map(|round| kill(&mut servers).with_context(|| format!("kill {round}")))
            .sum();
        is_over.store(true, Ordering::Relaxed);
        kept
    });
    Ok(format!(
        "{rounds} kills: all {} clients of other servers kept connection, lock and watch",
        kept?
    ))
}

fn write(address: SocketAddr, is_over: &AtomicBool) -> Result<()> {
    let mut session = Session::open(address, SESSION_MS)?;
    while !is_over.load(Ordering::Relaxed) {
        session.must(&Op::set("/", "busy", -1))?;
        thread::sleep(Duration::from_millis(2));
    }
    Ok(())
}

fn lock_of(client: &Session) -> String {
    format!("/lock-{:x}", client.id())
}

/// Kills the leader and starts it again. Returns the number of clients that were checked.
fn kill(servers: &mut Servers) -> Result<usize> {
    let leader = servers.settle()?;
    let mut clients = Vec::new();
    for index in (0..COUNT)
        .filter(|index| *index != leader)
        .flat_map(|index| [index; CLIENTS_PER_SERVER])
    {
        let mut client = Session::open(servers.clients[index], SESSION_MS)?;
        client.must(&Op::create_as(lock_of(&client), "", Mode::Ephemeral))?;
        client.must(&Op::GetAndWatch(WATCHED.into()))?;
        clients.push((index + 1, client));
    }
    servers.ensemble.member(leader).kill()?;
    for (_, client) in &mut clients {
        client.try_send(&Op::Exists(lock_of(client)))?;
    }
    let other = servers.clients[(leader + 1) % VOTERS];
    servers.until("a write succeeds", || {
        Ok(Session::open(other, SESSION_MS)?.must(&Op::set(WATCHED, "", -1))?)
    })?;
    let count = clients.len();
    for (sid, client) in clients {
        check(client).with_context(|| format!("a client of server {sid}, after the end of server {}", leader + 1))?;
    }
    servers.ensemble.start()?;
    Ok(count)
}

/// Expects the answer to the read and the event, in either order, and nothing else.
fn check(mut client: Session) -> Result<()> {
    let mut events = Vec::new();
    for reply in [client.receive()?, client.receive()?] {
        ensure!(reply.err == code::OK, "the read of the lock failed: {reply:?}");
        events.extend(Event::of(&reply)?.map(|event| (event.kind, event.path)));
    }
    ensure!(
        events == [(Event::DATA, WATCHED.to_owned())],
        "the events are {events:?}"
    );
    client.must(&Op::delete(lock_of(&client), 0))?;
    Ok(client.close()?)
}
