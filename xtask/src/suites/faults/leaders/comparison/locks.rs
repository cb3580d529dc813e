//! Measures two guarantees on each server: a lock has one holder, and the lock of a dead client ends.
//!
//! Each server has two clients with a lock. One reads its lock all the time, and the other dies just before the fault.
//! A rival on a healthy server lists the locks. All results are lower bounds: a slow thread cannot increase them.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use zebu_testkit::client::{Answer, Mode, Op, Session, code, is_nonsense};

use super::case::Kind;
use super::client::Schedule;
use crate::harness::parallel::all_at_once;
use crate::suites::faults::leaders::servers::SESSION_MS;

/// The session of each lock. It is shorter than `syncLimit`, so it can expire while a Java server still answers.
pub(super) const KIND: Kind = Kind::global(4000);
/// Time between two reads of a client.
const POLL: Duration = Duration::from_millis(100);
/// A client dies this long before the fault, so that the news of its last packet does not wait on a stalled link.
const DEATH_LEAD: Duration = Duration::from_secs(1);
/// How long the rival waits for the locks of dead clients after the servers have recovered. Longer than every limit.
const GIVE_UP: Duration = Duration::from_secs(30);

/// What became of the two locks on one server.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Locks {
    /// From the rival's first list without the lock to the sending of the last read that showed the lock to its holder.
    pub(super) overlap: Duration,
    /// From the death of the other client to the rival's last request for a list that had its lock.
    pub(super) stayed: Duration,
    /// From that death to the recovery of all servers.
    pub(super) recovered: Duration,
}

/// One answer to the rival.
struct Listing {
    asked: Instant,
    answered: Instant,
    names: Vec<String>,
}

struct Holder {
    session: Session,
    /// The name of its lock, a child of the root.
    name: String,
    dies: bool,
}

/// Runs the clients until the case has ended and the dead ones have lost their locks. Returns an entry for each server.
/// Counts as one client in [`Schedule::ready`].
pub(super) fn watch(servers: &[SocketAddr], healthy: SocketAddr, schedule: &Schedule) -> Result<Vec<Locks>> {
    let opened = open(servers, healthy);
    schedule.ready.fetch_add(1, Ordering::Relaxed);
    let (mut holders, rival) = opened?;
    let dead = holders.iter().filter(|holder| holder.dies);
    let dead: Vec<_> = dead.map(|holder| holder.name.clone()).collect();
    // The holders outlive the threads, because a machine that dies does not close its sockets.
    let (ends, listings) = thread::scope(|scope| {
        let listing = scope.spawn(|| list_until_gone(rival, healthy, &dead, schedule));
        (
            all_at_once(&mut holders, |holder| holder.hold(schedule)),
            listing.join(),
        )
    });
    let (ends, listings) = (ends?, listings.ok().context("the rival panicked")??);
    let recovery = schedule.end.get().context("the case has not ended")?;
    let of_server = |(pair, ends): (&[Holder], &[Instant])| {
        let (_, freed) = end_of(&listings, &pair[0].name)?;
        let (listed, _) = end_of(&listings, &pair[1].name)?;
        Ok(Locks {
            overlap: freed.map_or(Duration::ZERO, |freed| ends[0].saturating_duration_since(freed)),
            stayed: listed.saturating_duration_since(ends[1]),
            recovered: recovery.saturating_duration_since(ends[1]),
        })
    };
    holders.chunks(2).zip(ends.chunks(2)).map(of_server).collect()
}

/// Returns for each server the holder that lives and then the one that dies, and the rival's session.
fn open(servers: &[SocketAddr], healthy: SocketAddr) -> Result<(Vec<Holder>, Session)> {
    let rival = Session::open(healthy, SESSION_MS)?;
    let plans = servers.iter().flat_map(|server| [(*server, false), (*server, true)]);
    let holders = all_at_once(plans, |(server, dies)| {
        let mut session = Session::open(server, KIND.timeout_ms.into())?;
        let name = format!("watched-{:x}", session.id());
        session.must(&Op::create_as(format!("/{name}"), "", Mode::Ephemeral))?;
        Ok(Holder { session, name, dies })
    })?;
    Ok((holders, rival))
}

/// Returns the last time at which a lock certainly existed, and the first at which it was certainly gone.
fn end_of(listings: &[Listing], name: &String) -> Result<(Instant, Option<Instant>)> {
    let last = listings.iter().rposition(|listing| listing.names.contains(name));
    let last = last.with_context(|| format!("the rival has never seen the lock {name}"))?;
    Ok((listings[last].asked, listings.get(last + 1).map(|next| next.answered)))
}

impl Holder {
    /// Reads the lock until the client dies, the connection is lost or the case ends. Returns the time of the death, or
    /// else when the last read was sent that showed the lock.
    fn hold(&mut self, schedule: &Schedule) -> Result<Instant> {
        let read = Op::Exists(format!("/{}", self.name));
        // The client does not wait for answers, so that a paused server wakes up to reads from after the expiry.
        let mut in_flight = VecDeque::new();
        let (mut due, mut confirmed) = (Instant::now(), None);
        while schedule.end.get().is_none() {
            let now = Instant::now();
            if self.dies && schedule.fault.get().is_some_and(|fault| now + DEATH_LEAD >= *fault) {
                return Ok(now);
            }
            if now >= due {
                self.session.queue(&read);
                in_flight.push_back(now);
                due = now + POLL;
            }
            match self
                .session
                .flush()
                .and_then(|()| self.session.receive_within(due - now))
            {
                Ok(Some(reply)) if reply.err == code::OK => confirmed = in_flight.pop_front(),
                Ok(None) => {}
                Err(error) if is_nonsense(&error) => return Err(error.into()),
                Ok(Some(_)) | Err(_) => break,
            }
        }
        ensure!(!self.dies, "a client has lost its connection before the fault");
        // If this fails, the session expires instead.
        let _ = self.session.try_send(&Op::Close);
        confirmed.context("a holder has never seen its lock")
    }
}

/// Lists the locks until the case has ended and those in `dead` are gone, or until [`GIVE_UP`].
fn list_until_gone(
    mut rival: Session,
    server: SocketAddr,
    dead: &[String],
    schedule: &Schedule,
) -> Result<Vec<Listing>> {
    let mut listings = Vec::new();
    loop {
        let (asked, end) = (Instant::now(), schedule.end.get());
        let is_late = end.is_some_and(|end| end.elapsed() > GIVE_UP);
        match rival.call(&Op::Children("/".into())) {
            Ok((_, Answer::Children(names, _))) => {
                let is_done = is_late || end.is_some() && !dead.iter().any(|name| names.contains(name));
                let answered = Instant::now();
                listings.push(Listing { asked, answered, names });
                if is_done {
                    // If this fails, the session expires instead.
                    let _ = rival.close();
                    return Ok(listings);
                }
            }
            failure if is_late => bail!("the rival cannot list the locks: {failure:?}"),
            _ => rival = Session::open(server, SESSION_MS).unwrap_or(rival),
        }
        thread::sleep(POLL);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lock_ends_between_the_last_list_with_it_and_the_next_answer() {
        let begin = Instant::now();
        let at = |seconds| begin + Duration::from_secs(seconds);
        let listings = [(0, ""), (2, "a b"), (4, "b"), (6, "b")].map(|(seconds, names)| Listing {
            asked: at(seconds),
            answered: at(seconds + 1),
            names: names.split(' ').map(str::to_owned).collect(),
        });
        let end = |name: &str| end_of(&listings, &name.to_owned()).ok();
        assert_eq!(end("a"), Some((at(2), Some(at(5)))));
        assert_eq!(end("b"), Some((at(6), None)));
        assert_eq!(end("c"), None);
    }
}
