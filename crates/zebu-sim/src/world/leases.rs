//! The check that no server keeps the connection of an active client whose session has expired elsewhere.

use zebu_member::ContactTimes;
use zebu_proto::SessionId;

use super::clients::State;
use super::life::SESSION_MS_MIN;
use super::*;

/// The shortest session timeout of the clients that act at random.
const RANDOM_SESSION_MS_MIN: u64 = 2000;

impl Server {
    const fn keeps_contact(&self) -> bool {
        !self.private.is_java && !self.is_earlier_release
    }
}

impl World {
    /// Returns `None` for a server that knows neither a limit for silence nor leases.
    pub(super) fn contact_times(&self, index: usize) -> Option<ContactTimes> {
        // Shorter sessions need more pings, which would only make campaigns slower.
        let session_ms_min = match self.plan.clients {
            0 => SESSION_MS_MIN.unsigned_abs().into(),
            _ => RANDOM_SESSION_MS_MIN,
        };
        let times = ContactTimes::new(
            TICK_MS,
            self.plan.sync_ticks * TICK_MS,
            session_ms_min,
            self.plan.silence_ms,
        );
        self.servers[index].keeps_contact().then_some(times)
    }

    /// Moves a server's monotonic clock ahead.
    pub(super) fn jump(&mut self, index: usize, ms: u64) {
        self.servers[index].clock_ahead += ms;
        self.servers[index].jumped_at = self.now;
    }

    /// Called when the expiry of a session is committed.
    pub(super) fn check_lease(&self, session: SessionId) -> Result<(), String> {
        let Some(client) = self.clients.iter().find(|client| client.session == session) else {
            return Ok(());
        };
        let State::Open(conn) = client.state else { return Ok(()) };
        let Some(line) = self.lines.get(&conn).filter(|line| line.is_open) else {
            return Ok(());
        };
        let server = &self.servers[line.server.server];
        let Some(process) = &server.process else { return Ok(()) };
        let timeout_ms = u64::from(client.timeout_ms.unsigned_abs());
        // Leases assume clocks of equal speed and clients that ping. The commit may have waited for `syncLimit`.
        let is_long_ago = |at: u64| at == 0 || at + timeout_ms + (SYNC_TICKS + 1) * TICK_MS < self.now;
        let is_promised = is_long_ago(client.silent_until)
            && line.opened_at + timeout_ms < self.now
            && self
                .servers
                .iter()
                .all(|server| server.keeps_contact() && is_long_ago(server.jumped_at))
            && !self.plan.is_read_only;
        // A paused server cannot close anything, but must not answer when it resumes.
        let is_paused = server.paused_until.max(server.busy_until) + TICK_MS >= self.now;
        let now = self.now_at(line.server.server).mono;
        let would_answer = line
            .socket
            .handle()
            .is_some_and(|handle| process.machine.replica.leases().cover(&handle, now));
        match is_promised && (would_answer || !is_paused) {
            true => Err(format!(
                "session {session} has expired, but server {} keeps its client",
                server.sid
            )),
            false => Ok(()),
        }
    }
}
