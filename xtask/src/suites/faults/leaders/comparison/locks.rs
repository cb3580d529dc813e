//! Measures three guarantees on each server: a lock has one holder, that holder is told in time, and a dead one's lock ends.
//!
//! Each server has clients with a lock, one for each [`Manner`]. A rival on a healthy server lists the locks. All results
//! are lower bounds: a slow thread cannot increase them.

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

/// The session of most locks. It is shorter than `syncLimit`, so it can expire while a Java server still answers.
pub(super) const KIND: Kind = Kind::global(4000);
/// Time between two reads of a client.
const POLL: Duration = Duration::from_millis(100);
/// A client dies this long before the fault, so that the news of its last packet does not wait on a stalled link.
pub(super) const DEATH_LEAD: Duration = Duration::from_secs(1);
/// How long the rival waits for the locks of dead clients after the servers have recovered. Longer than every limit.
const GIVE_UP: Duration = Duration::from_secs(30);

/// What became of the locks on one server.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Locks {
    /// The longest time from the rival's first list without a lock to the last moment at which its holder believed in it.
    pub(super) overlap: Duration,
    /// From the death of a client to the rival's last request for a list that had its lock.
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

/// What the holder of a lock does.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Manner {
    /// It reads its lock until just before the fault, and dies.
    Dies,
    /// It believes in its lock when it sends a read that shows the lock.
    Reads,
    /// It only pings, like a recipe, and believes in its lock until it is suspended.
    Pings,
}

/// Number of holders on each server. The first one dies.
const HOLDERS: usize = 4;

struct Holder {
    session: Session,
    /// The name of its lock, a child of the root.
    name: String,
    manner: Manner,
    timeout: Duration,
}

/// Runs the clients until the case has ended and the dead ones have lost their locks. Returns an entry for each server.
/// Counts as one client in [`Schedule::ready`].
pub(super) fn watch(
    servers: &[SocketAddr],
    healthy: SocketAddr,
    sync_limit: Duration,
    schedule: &Schedule,
) -> Result<Vec<Locks>> {
    let opened = open(servers, healthy, sync_limit);
    schedule.ready.fetch_add(1, Ordering::Relaxed);
    let (mut holders, rival) = opened?;
    let dead = holders.iter().filter(|holder| holder.manner == Manner::Dies);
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
    let of_server = |(holders, ends): (&[Holder], &[Instant])| {
        let mut overlap = Duration::ZERO;
        for (holder, end) in holders.iter().zip(ends).skip(1) {
            let (_, freed) = end_of(&listings, &holder.name)?;
            overlap = overlap.max(end.saturating_duration_since(freed.unwrap_or(*end)));
        }
        let (listed, _) = end_of(&listings, &holders[0].name)?;
        Ok(Locks {
            overlap,
            stayed: listed.saturating_duration_since(ends[0]),
            recovered: recovery.saturating_duration_since(ends[0]),
        })
    };
    let of_servers = holders.chunks(HOLDERS).zip(ends.chunks(HOLDERS));
    of_servers.map(of_server).collect()
}

/// Returns the holders, server by server, and the rival's session.
fn open(servers: &[SocketAddr], healthy: SocketAddr, sync_limit: Duration) -> Result<(Vec<Holder>, Session)> {
    let rival = Session::open(healthy, SESSION_MS)?;
    let kinds: [_; HOLDERS] = [
        (Manner::Dies, KIND.timeout()),
        (Manner::Reads, KIND.timeout()),
        (Manner::Pings, KIND.timeout()),
        // Its pings are answered for most of an early election, and its lease ends soon after.
        (Manner::Pings, sync_limit * 6 / 5),
    ];
    let plans = servers.iter().flat_map(|server| kinds.map(|kind| (*server, kind)));
    let holders = all_at_once(plans, |(server, (manner, timeout))| {
        let mut session = Session::open(server, timeout.as_millis().try_into()?)?;
        let name = format!("watched-{:x}", session.id());
        session.must(&Op::create_as(format!("/{name}"), "", Mode::Ephemeral))?;
        Ok(Holder {
            session,
            name,
            manner,
            timeout,
        })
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
    /// Holds the lock until the client dies, loses its connection, or the case ends. Returns the time of the death, or else
    /// when the client last believed in its lock.
    fn hold(&mut self, schedule: &Schedule) -> Result<Instant> {
        match self.manner {
            Manner::Dies | Manner::Reads => self.read(schedule),
            Manner::Pings => self.ping(schedule),
        }
    }

    /// The Java client pings after a third of its timeout, and is suspended after two thirds without an answer.
    fn ping(&mut self, schedule: &Schedule) -> Result<Instant> {
        let begin = Instant::now();
        let (mut sent, mut heard, mut believed) = (begin, begin, begin);
        while schedule.end.get().is_none() {
            let now = Instant::now();
            // With the longer session, the second ping after this one is just in time to be answered before `syncLimit`.
            let planned = schedule.fault.get().map(|fault| *fault + self.timeout / 12);
            if now >= sent + self.timeout / 3 || planned.is_some_and(|at| sent < at && at <= now) {
                self.session.queue(&Op::Ping);
                sent = now;
            }
            match self.session.flush().and_then(|()| self.session.receive_within(POLL)) {
                Ok(Some(reply)) if reply.err == code::OK => heard = now,
                Ok(None) if now < heard + self.timeout * 2 / 3 => believed = now,
                Err(error) if is_nonsense(&error) => return Err(error.into()),
                Ok(_) | Err(_) => break,
            }
        }
        // If this fails, the session expires instead.
        let _ = self.session.try_send(&Op::Close);
        Ok(believed)
    }

    fn read(&mut self, schedule: &Schedule) -> Result<Instant> {
        let dies = self.manner == Manner::Dies;
        let read = Op::Exists(format!("/{}", self.name));
        // The client does not wait for answers, so that a paused server wakes up to reads from after the expiry.
        let mut in_flight = VecDeque::new();
        let (mut due, mut confirmed) = (Instant::now(), None);
        while schedule.end.get().is_none() {
            let now = Instant::now();
            if dies && schedule.fault.get().is_some_and(|fault| now + DEATH_LEAD >= *fault) {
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
        ensure!(!dies, "a client has lost its connection before the fault");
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
