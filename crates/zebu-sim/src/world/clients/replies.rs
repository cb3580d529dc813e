//! Receives and checks what servers send to the simulated clients.

use zebu_proto::client::{ConnectResponse, ReplyHeader, WatchedEvent};

use super::*;
use crate::checker::{Answer, Given};

/// Maximum time for a learner to report a client's activity to the leader when there are no faults.
const HEARSAY_MS: u64 = 1000;

impl World {
    /// Handles output from a server to a client.
    pub(in crate::world) fn server_sends(
        &mut self,
        conn: ConnId,
        epoch: Option<Epoch>,
        to_client: ToClient,
    ) -> Outcome<()> {
        let Some(line) = self.lines.get(&conn) else {
            return Ok(());
        };
        let (number, index) = (line.client, line.server.server);
        let client = &mut self.clients[number];
        let is_its = matches!(client.state, State::Open(open) | State::Connecting(open, _) if open == conn);
        if matches!(to_client, ToClient::Closed) {
            self.end_line(conn);
            if is_its {
                self.cut_off(number);
            }
            return Ok(());
        }
        if !is_its {
            return Ok(());
        }
        let outcome = match to_client {
            ToClient::Established(response) => self.established(number, conn, epoch, &response),
            ToClient::Bytes(bytes) => self.client_receives(number, &bytes, epoch),
            ToClient::Closed => Ok(()),
        };
        self.keep_busy(number);
        outcome.map_err(|what| {
            let sid = self.servers[index].sid;
            self.violation(format!("client {number} at server {sid}: {what}"))
        })
    }

    fn established(
        &mut self,
        number: usize,
        conn: ConnId,
        epoch: Option<Epoch>,
        response: &ConnectResponse,
    ) -> Result<(), String> {
        let now = self.now;
        let client = &mut self.clients[number];
        let State::Connecting(_, since) = client.state else {
            return Err("a handshake is answered twice".to_owned());
        };
        if client.session != SessionId::NONE && client.session != response.session {
            return Err(format!(
                "its session was {} and is {}",
                client.session, response.session
            ));
        }
        let is_new = client.session == SessionId::NONE;
        client.is_read_only = response.read_only == Some(true);
        client.newest_epoch = client.newest_epoch.max(epoch);
        client.session = response.session;
        client.password = response.password.to_vec();
        client.timeout_ms = response.timeout_ms;
        client.state = State::Open(conn);
        if restarts_xids(number) {
            client.next_xid = 1;
        }
        client.received_at = now;
        client.sent_at = now;
        if is_new {
            self.report.sessions += 1;
        } else {
            self.report.renewals += 1;
        }
        let has_local = self.plan.has_local_sessions || self.clients[number].is_read_only;
        self.checker.session_given(&Given {
            session: response.session,
            client: number,
            restarts_xids: restarts_xids(number),
            is_new,
            since,
            java_epoch: epoch.filter(|_| !self.has_zebu_leader(epoch)),
            may_be_local: has_local,
        })?;
        if self.plan.has_keeper {
            self.ask_for_flags(number);
        }
        self.poll(number);
        if self.clients[number].acts_alone && self.has_clients && self.random.once_in(2) {
            self.act_by_chance(number);
        }
        Ok(())
    }

    fn client_receives(&mut self, number: usize, bytes: &[u8], epoch: Option<Epoch>) -> Result<(), String> {
        self.clients[number].received_at = self.now;
        let mut rest = bytes;
        while let Some((len, after)) = rest.split_first_chunk::<4>() {
            let len = usize::try_from(u32::from_be_bytes(*len)).unwrap_or(usize::MAX);
            let (frame, after) = after.split_at_checked(len).ok_or("half a frame")?;
            rest = after;
            match self.clients[number].state {
                State::Away => return Ok(()),
                State::Connecting(_, since) => self.refused(number, since, frame, epoch)?,
                State::Open(_) => self.client_receives_frame(number, frame)?,
            }
        }
        Ok(())
    }

    /// Handles a server's reply that the client's session has expired.
    fn refused(&mut self, number: usize, since: u64, frame: &[u8], epoch: Option<Epoch>) -> Result<(), String> {
        let response = ConnectResponse::decode(frame).map_err(|error| error.to_string())?;
        if response.session != SessionId::NONE {
            return Err("a session in place of a refusal".to_owned());
        }
        let client = &mut self.clients[number];
        let session = client.session;
        client.forget_session();
        self.report.expirations += 1;
        self.hang_up(number);
        // The server claims that the session has expired. Verify the claim only if the server is in the newest epoch.
        // An old leader may not have noticed yet that it was replaced, and does not know the sessions created since
        // then.
        let newest = self.checker.newest_epoch();
        // Other servers do not know a local session.
        let was_local = self.plan.has_local_sessions && !self.checker.was_open_at(session, since);
        match epoch.filter(|epoch| Some(*epoch) >= newest && !was_local) {
            Some(epoch) => self.checker.session_refused(session, epoch),
            None => Ok(()),
        }
    }

    fn client_receives_frame(&mut self, number: usize, frame: &[u8]) -> Result<(), String> {
        let mut reader = Reader::new(frame);
        let broken = |error: zebu_proto::jute::DecodeError| format!("a reply cannot be read: {error}");
        let header = ReplyHeader::decode(&mut reader).map_err(broken)?;
        if header.xid == Xid::NOTIFICATION {
            let event = WatchedEvent::decode(&mut reader).map_err(broken)?;
            let client = &mut self.clients[number];
            self.report.events += 1;
            if client.is_read_only {
                return Ok(());
            }
            let since = client.watches.remove(event.path);
            let since = since.ok_or_else(|| format!("{event:?} without a watch"))?;
            if client.persistent.contains(event.path) {
                client.watches.insert(event.path.to_owned(), header.zxid);
            }
            return self.checker.event(event.path, since, header.zxid);
        }
        let client = &mut self.clients[number];
        let asked = client.waiting.pop_front().ok_or("a reply to nothing")?;
        if asked.xid != header.xid {
            return Err(format!("a reply to {} before that to {}", header.xid.0, asked.xid.0));
        }
        client.answered.push_back(asked.at);
        if client.answered.len() > 32 {
            client.answered.pop_front();
        }
        if header.zxid < self.checker.last_txn(client.seen) && asked.xid != Xid::PING {
            return Err(format!(
                "a reply with the state of {} after one with that of {}",
                header.zxid, client.seen
            ));
        }
        client.seen = client.seen.max(header.zxid);
        client.results.push((asked.xid, header.err));
        let is_read_only = client.is_read_only;
        if !is_read_only {
            self.note_answered(number);
            if header.err == 0 && matches!(asked.what, What::Sync | What::Write { .. }) {
                self.note_moved(number, header.zxid);
            }
        }
        if let Some(modelled) = asked.modelled.as_ref().filter(|_| !is_read_only) {
            for path in self.judge_by_model(number, modelled, header, reader.rest())? {
                self.clients[number].watches.entry(path).or_insert(header.zxid);
            }
        }
        self.judge(number, asked, header, reader, is_read_only)?;
        let client = &self.clients[number];
        if is_read_only {
            return Ok(());
        }
        for (path, since) in &client.watches {
            self.checker.no_event_missed(path, *since, header.zxid)?;
        }
        Ok(())
    }

    /// Records that the unanswered writes of a client's older connections must not take effect from now on (I14).
    fn note_answered(&mut self, number: usize) {
        let epoch = self.source_of(number).epoch;
        let is_replaced_java = !self.has_zebu_leader(epoch) && epoch < self.clients[number].newest_epoch;
        let client = &mut self.clients[number];
        for data in client.uncertain.drain(..) {
            self.checker
                .read_after(data, client.seen, epoch.filter(|_| is_replaced_java));
        }
    }

    /// Checks whether a reply matches its request.
    fn judge(
        &mut self,
        number: usize,
        asked: Asked,
        header: ReplyHeader,
        mut reader: Reader<'_>,
        is_read_only: bool,
    ) -> Result<(), String> {
        let broken = |error: zebu_proto::jute::DecodeError| format!("a reply cannot be read: {error}");
        let ReplyHeader { zxid, err, .. } = header;
        let session = self.clients[number].session;
        let is_read = matches!(
            asked.what,
            What::Read { .. } | What::List(_) | What::Watch(_) | What::Other
        );
        if is_read && err != ErrorCode::SessionExpired.code() {
            self.check_one_holder(session, self.source_of(number), asked.arrives_at)?;
        }
        if let Some(floor) = asked.linearizable_floor.filter(|_| is_read) {
            if zxid < self.checker.last_txn(floor) {
                return Err(format!(
                    "a read sees the state of {zxid}, and a client had seen {floor} before it began (I20)"
                ));
            }
            self.report.linearizable_reads += 1;
        }
        match asked.what {
            What::Write { .. } if is_read_only && err != 0 => {}
            What::Write { data, .. } if self.room.was_short && err == ErrorCode::NotReadOnly.code() => {
                // Check that the rejected write never takes effect.
                self.write_refused(asked.at, data)?;
            }
            What::Write { data, names_path } => {
                let path = match names_path && err == 0 {
                    true => reader.string("path").map_err(broken)?,
                    false => None,
                };
                let has_other_identities = match asked.is_logged_in {
                    true => err == ErrorCode::InvalidAcl.code(),
                    false => path.as_ref().is_some_and(|path| path.starts_with(PRIVATE)),
                };
                if has_other_identities {
                    return Err("a write is judged by other identities than it was sent with".to_owned());
                }
                let answer = Answer {
                    session,
                    xid: asked.xid,
                    zxid,
                    err,
                    path: path.as_deref(),
                    data: data.as_deref(),
                };
                self.checker.write_answered(&answer)?;
                // Deletes succeed on nearly full disks too.
                if err == 0 && data.is_some() {
                    self.room.written_at = self.room.written_at.max(asked.at);
                }
            }
            What::Close => {
                self.checker
                    .close_answered(session, zxid, self.plan.knows_local_sessions())?;
                self.clients[number].forget_session();
                self.hang_up(number);
            }
            What::Read { .. } | What::List(_) if is_read_only => {}
            What::Read {
                path,
                has_data,
                is_watching,
                is_synced,
            } => {
                let found = match err {
                    0 if has_data => {
                        let data = reader.buffer("data").map_err(broken)?.unwrap_or_default().to_vec();
                        Some((Some(data), Stat::decode(&mut reader).map_err(broken)?.mzxid))
                    }
                    0 => Some((None, Stat::decode(&mut reader).map_err(broken)?.mzxid)),
                    err if err == ErrorCode::NoNode.code() => None,
                    err => return Err(format!("a read is refused with {err}")),
                };
                if is_watching && (found.is_some() || !has_data) {
                    self.clients[number].watches.entry(path.clone()).or_insert(zxid);
                }
                self.checker.read_answered(&path, zxid, found.as_ref())?;
                if is_synced && asked.trusts_sync && zxid < asked.floor {
                    return Err(format!(
                        "a read behind a sync sees the state of {zxid}, and {} was acknowledged before it",
                        asked.floor
                    ));
                }
                self.report.synced_reads += u64::from(is_synced);
            }
            What::List(parent) if err == 0 => {
                let count = reader.count("names").map_err(broken)?.unwrap_or(0);
                let names: Result<Vec<_>, _> = (0..count).map(|_| reader.required_string("name")).collect();
                self.checker.list_answered(&parent, zxid, &names.map_err(broken)?)?;
            }
            What::Watch(path) => {
                let client = &mut self.clients[number];
                client.watches.entry(path.clone()).or_insert(zxid);
                client.persistent.insert(path);
            }
            What::List(_) | What::Sync | What::Ping | What::Other => {}
        }
        Ok(())
    }

    /// Checks that the leader did not expire a session too early (invariant I8). The client must have been silent for
    /// the whole session timeout, unless an operator has ended the session. The check applies only during periods with no
    /// injected faults.
    pub(in crate::world) fn session_expired(&self, session: SessionId, epoch: Epoch) -> Result<(), String> {
        self.check_disconnected(session, epoch)?;
        self.check_not_sooner(session, epoch)?;
        let Some(steady) = self.steady_since.filter(|_| !self.evictions.is_wanted(session)) else {
            return Ok(());
        };
        let Some(client) = self.clients.iter().find(|client| client.session == session) else {
            return Ok(());
        };
        let heard = client.answered.iter().rev().find(|at| **at + HEARSAY_MS <= self.now);
        let timeout_ms = u64::try_from(client.timeout_ms).unwrap_or(0);
        match heard {
            Some(at) if *at >= steady && at + timeout_ms > self.now => Err(format!(
                "session {session} expires after {} ms of {timeout_ms} (I8)",
                self.now - at
            )),
            _ => Ok(()),
        }
    }
}
