//! The server in this pod, through which the pod changes the members.

use std::thread;
use std::time::{Duration, Instant};

use zebu_client::control::{GetState, MoveLeader, State, WithAuth};
use zebu_client::ensemble::Ask;
use zebu_client::{Client, Connector, Server};
use zebu_proto::quorum::QuorumConfig;
use zebu_proto::{Secret, Sid};

use super::Result;
use super::release::{Ids, committed_list, lines};
use crate::common::protection::ProtectionOptions;

pub(super) const PAUSE: Duration = Duration::from_secs(1);

pub(super) struct OwnServer {
    pub(super) ask: Ask,
    address: Server,
    login: Option<Secret>,
}

impl OwnServer {
    pub(super) fn new(port: u16, protection: &ProtectionOptions, answer_ms: u32) -> Result<Self> {
        Ok(Self {
            ask: protection.ask(answer_ms).map_err(|error| error.to_string())?,
            address: Server::new("127.0.0.1", port),
            login: protection.digest().map_err(|error| error.to_string())?,
        })
    }

    /// Returns the server's id, the members that it knows, and the rest of its state.
    pub(super) fn state(&self) -> Result<(Sid, Ids, State)> {
        let state = self.ask.call(&self.address, &GetState);
        let state = state.map_err(|error| format!("{}: {error}", self.address))?;
        let own = state.id.ok_or("the server has no ensemble")?;
        Ok((Sid(own), state.member_ids.iter().copied().map(Sid).collect(), state))
    }

    /// Removes this server from the members. If it leads, `successor` takes over first.
    pub(super) fn leave(&self, own: Sid, successor: Sid, limit: Duration) -> Result<()> {
        let mut may_hand_over = true;
        let attempt = || {
            let (_, members, state) = self.state()?;
            if !members.contains(&own) {
                return Ok(());
            }
            // A leader that removes itself would make its followers close their clients' connections.
            if state.leader == Some(own.0) && std::mem::take(&mut may_hand_over) {
                self.hand_over(successor)?;
                return Err("the leadership is moving".into());
            }
            self.change(|list| drop(list.members.remove(&own))).map(drop)
        };
        Ok(within(limit, attempt).map_err(|error| {
            format!(
                "server {own} is still a member; if the others have no quorum, raise the number of pods again: {error}"
            )
        })?)
    }

    fn hand_over(&self, to: Sid) -> Result<()> {
        let request = WithAuth {
            auth: self.login.as_ref().map(Secret::reveal),
            request: &MoveLeader { to: Some(to.0) },
        };
        Ok(self.ask.call_with_login(&self.address, &request).map(drop)?)
    }

    /// Edits the committed list. Returns whether that has changed it.
    pub(super) fn change(&self, edit: impl FnOnce(&mut QuorumConfig)) -> Result<bool> {
        self.in_session(|client| reconfigure(client, edit))
    }

    pub(super) fn in_session<T>(&self, work: impl FnOnce(&Client) -> Result<T>) -> Result<T> {
        let config = self.ask.session(vec![self.address.clone()], self.ask.within, 1 << 20);
        let digest = self.login.clone();
        let client = Connector { config, digest }.connect(|_| {})?;
        let result = work(&client);
        client.close();
        result
    }
}

fn reconfigure(client: &Client, edit: impl FnOnce(&mut QuorumConfig)) -> Result<bool> {
    let before = committed_list(client)?;
    let mut list = before.clone();
    edit(&mut list);
    if list == before {
        return Ok(false);
    }
    if before.is_hierarchical() {
        return Err("the list has groups or weights; change it with zebu shell reconfig -members".into());
    }
    client.reconfig(None, None, Some(&lines(&list).join(",")), before.version.0)?;
    Ok(true)
}

/// Repeats an attempt until it succeeds or the time is over.
pub(super) fn within<T>(limit: Duration, mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let since = Instant::now();
    loop {
        match attempt() {
            Err(_) if since.elapsed() < limit => thread::sleep(PAUSE),
            result => return result,
        }
    }
}
