//! Asks the other pods what they know of an ensemble.

use std::collections::BTreeMap;

use zebu_client::Server;
use zebu_client::control::{GetState, State};
use zebu_client::ensemble::{Ask, CallError, in_parallel};
use zebu_proto::Sid;
use zebu_proto::quorum::{ConfigVersion, QuorumConfig};

use super::super::enter::list_by_session;
use super::super::release::{Ids, ids_of};
use super::Cluster;

/// The answers by server. Java servers answer only while they serve.
#[derive(Default)]
pub(super) struct Others(pub(super) BTreeMap<Sid, Answer>);

#[derive(Clone)]
pub(super) enum Answer {
    /// The server serves clients, with these members.
    Serving(Ids),
    /// Likewise, but the server runs Java.
    Java(Ids),
    /// The server has no leader, but has data, or has seen an ensemble of these members.
    Used(Ids),
    /// The server has never been part of an ensemble.
    Empty,
}

impl Others {
    pub(super) fn ask(ask: &Ask, cluster: &Cluster, mut ids: Ids) -> Self {
        ids.remove(&cluster.own);
        let answers = in_parallel(ids, |sid| Some((sid, answer_of(ask, cluster, sid)?)));
        Self(answers.into_iter().flatten().collect())
    }

    /// Returns the servers that serve, and whether each runs Java.
    pub(super) fn serving(&self) -> impl Iterator<Item = (Sid, bool)> {
        self.0.iter().filter_map(|(sid, answer)| match answer {
            Answer::Serving(_) => Some((*sid, false)),
            Answer::Java(_) => Some((*sid, true)),
            Answer::Used(_) | Answer::Empty => None,
        })
    }
}

pub(super) fn is_serving(state: &State) -> bool {
    ["leader", "follower", "observer"].contains(&&*state.mode)
}

fn answer_of(ask: &Ask, cluster: &Cluster, sid: Sid) -> Option<Answer> {
    let host = cluster.release.host(sid);
    let server = Server::new(&host, cluster.port);
    // DNS may still have an address that belongs to a pod of another cluster now.
    let is_ours = |list: &QuorumConfig| {
        let mut addresses = list.members.iter().map(|(sid, member)| (*sid, &member.addresses));
        addresses.any(|(sid, all)| all.iter().any(|it| it.host == cluster.release.host(sid)))
    };
    let state = match ask.call(&server, &GetState) {
        Ok(state) => state,
        Err(CallError::Silent(_)) => return None,
        Err(_) => return Some(Answer::Java(ids_of(&list_by_session(ask, server).filter(is_ours)?))),
    };
    // The operator sets `skipACL`, with which everybody may see the list.
    let list = QuorumConfig::parse(state.members.as_deref()?).ok().filter(is_ours)?;
    if state.id != Some(sid.0) {
        None
    } else if is_serving(&state) {
        Some(Answer::Serving(ids_of(&list)))
    } else if list.version != ConfigVersion::default() || state.zxid? != 0 {
        // A server with unreadable files has the zxid 0 too, but its list has a version.
        Some(Answer::Used(ids_of(&list)))
    } else {
        Some(Answer::Empty)
    }
}
