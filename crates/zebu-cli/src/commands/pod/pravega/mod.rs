//! Implements the four scripts that Pravega's operator calls.
//!
//! The operator makes a StatefulSet whose pods start one after the other, and never changes the members: the pods do.
//! A pod has a name in DNS only while it is ready, and may not ask Kubernetes anything.

mod others;
mod start;
mod volume;

use std::io::{self, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use std::{env, fs, thread};

use clap::{Args, ValueEnum};
use zebu_client::control::State;
use zebu_proto::quorum::Role;
use zebu_proto::{Sid, properties, text};

use self::others::{Others, is_serving};
use self::start::Start;
use self::volume::{Mark, Volume};
use super::enter::BEYOND;
use super::files::at;
use super::own_server::{OwnServer, PAUSE, within};
use super::release::{Ids, Notes, Release, lines};
use super::{Result, end_at_sigterm};
use crate::common::protection::ProtectionOptions;

/// The operator gives a probe 10 s, in which it may ask several times.
const ANSWER_MS: u32 = 3000;
/// The operator gives a pod 30 s to stop. That must be enough to ask, to leave, and to drain.
const ASK_MAX: Duration = Duration::from_secs(5);
const LEAVE_MAX: Duration = Duration::from_secs(12);
/// Variables of Adobe's fork of the operator that change ids or addresses, each with the value that changes nothing.
const OF_FORK: [(&str, &str); 3] = [("OFFSET", "1"), ("SEED_NODE", ""), ("FQDN_TEMPLATE", "")];

#[derive(Args)]
pub(crate) struct Pravega {
    /// What the operator asks for.
    step: Step,
    /// Name of this pod.
    #[arg(long)]
    pod: String,
    /// Folder with the operator's env.sh and zoo.cfg.
    #[arg(long, value_name = "FOLDER", default_value = "/conf")]
    conf: PathBuf,
    /// The pod's volume.
    #[arg(long, value_name = "FOLDER", default_value = "/data")]
    data: PathBuf,
    #[command(flatten)]
    protection: ProtectionOptions,
    /// The command that this process becomes afterwards.
    #[arg(last = true, help_heading = None)]
    then: Vec<String>,
}

#[derive(Clone, Copy, ValueEnum)]
enum Step {
    /// Write myid, zoo.cfg and the list of members to the volume.
    Start,
    /// Make the server a voter, and succeed unless it is still catching up.
    Ready,
    /// Succeed if the server answers.
    Live,
    /// Remove the server from the members if its pod will not come back.
    Stop,
}

/// What the operator's `env.sh` says. The kubelet updates that file late.
struct Cluster {
    release: Release,
    /// The id of this pod's server.
    own: Sid,
    port: u16,
}

impl Pravega {
    pub(super) fn run(&self) -> Result<()> {
        let (cluster, volume) = (self.cluster()?, Volume::new(&self.data));
        let server = OwnServer::new(cluster.port, &self.protection, ANSWER_MS)?;
        match self.step {
            Step::Start => self.start(&server, &volume)?,
            // The next pod starts only when this one is ready, and this one waits for the next.
            Step::Ready | Step::Live | Step::Stop if volume.has(Mark::Waiting) => {}
            Step::Ready => cluster.ready(&server, &volume)?,
            Step::Live => drop(server.state()?),
            Step::Stop => cluster.stop(&server, &volume)?,
        }
        match self.then.split_first() {
            Some((program, words)) => Err(format!("{program}: {}", Command::new(program).args(words).exec()).into()),
            None => Ok(()),
        }
    }

    fn cluster(&self) -> Result<Cluster> {
        let file = self.conf.join("env.sh");
        let text = text::decode(&at(&file, |path: &Path| fs::read(path))?);
        Ok(Cluster::parse(&text, &self.pod).map_err(|error| format!("{}: {error}", file.display()))?)
    }

    fn start(&self, server: &OwnServer, volume: &Volume) -> Result<()> {
        end_at_sigterm(1)?;
        for (name, harmless) in OF_FORK {
            if env::var_os(name).is_some_and(|value| !value.is_empty() && value != harmless) {
                return Err(
                    format!("{name}: ensembles that span clusters are not supported; keep the former image").into(),
                );
            }
        }
        volume.claim(self.cluster()?.own)?;
        let (stored, mut notes) = (volume.stored()?, Notes::default());
        loop {
            let cluster = self.cluster()?;
            let (release, own) = (&cluster.release, cluster.own);
            let ask = || {
                let mut ids = release.ids.clone();
                // A larger cluster may have left pods, which the first one must not overlook.
                if own == release.first {
                    ids = release.first_ids(cluster.size() + BEYOND);
                }
                Others::ask(&server.ask, &cluster, ids)
            };
            let (ids, founds) = match Start::choose(release, own, stored.as_ref(), ask) {
                Start::Stored(file) => {
                    notes.say(format!("starting with the members in {}", file.display()));
                    return volume.configure(&self.conf, file, false);
                }
                Start::Join(ids) => (ids, false),
                Start::Found => (Ids::from([own]), true),
                Start::Wait(silent) => {
                    volume.set(Mark::Waiting)?;
                    notes.say(format!(
                        "waiting for {}: this volume has no members, and a new ensemble begins only if no pod has data",
                        release.host(silent)
                    ));
                    thread::sleep(PAUSE);
                    continue;
                }
            };
            let list = release.list(&ids);
            let verb = if founds { "founding" } else { "joining" };
            notes.say(format!("{verb} an ensemble of {}", lines(&list).join(", ")));
            return volume.configure(&self.conf, &volume.replace_list(&list)?, founds);
        }
    }
}

impl Cluster {
    fn parse(text: &str, pod: &str) -> Result<Self> {
        let pairs = properties::parse(text).map_err(|bad| format!("line {} has an invalid escape", bad.line))?;
        let value = |key: &str| {
            let pair = pairs.iter().rfind(|pair| pair.key == key);
            pair.map(|pair| pair.value.trim()).ok_or(format!("{key} is missing"))
        };
        let number = |key: &str| {
            let number = value(key)?.parse::<u16>().ok().filter(|number| *number > 0);
            number.ok_or(format!("{key} must be a positive number"))
        };
        let (name, domain, port) = (value("CLUSTER_NAME")?, value("DOMAIN")?, number("CLIENT_PORT")?);
        let (quorum, election) = (number("QUORUM_PORT")?, number("LEADER_PORT")?);
        let mut release = Release::parse(&format!("server.1={name}-0.{domain}:{quorum}:{election};{port}"))?;
        release.ids = release.first_ids(number("CLUSTER_SIZE")?.into());
        let own = release.id_of(pod.split('.').next().unwrap_or(pod))?;
        Ok(Self { release, own, port })
    }

    fn size(&self) -> i64 {
        self.release.ids.last().map_or(0, |sid| sid.0)
    }

    /// Readiness must not need a quorum: after all pods have stopped, the second starts only when the first is ready.
    fn ready(&self, server: &OwnServer, volume: &Volume) -> Result<()> {
        let (own, members, state) = server.state()?;
        if !is_serving(&state) {
            let ids = members.union(&self.release.ids).copied().collect();
            return match must_join_first(own, &state, &Others::ask(&server.ask, self, ids)) {
                true => Err("the other pods serve, and this one has not joined them yet; see its log".into()),
                false => Ok(()),
            };
        }
        if !state.voters.contains(&own.0) && !volume.has(Mark::Leaving) {
            return self.become_voter(server, state.mode == "observer");
        }
        let absent = members.last().filter(|sid| !self.release.ids.contains(sid));
        if let Some(absent) =
            absent.filter(|sid| state.mode == "leader" && **sid != own && !state.peers.contains(&sid.0))
            && let Err(error) = self.remove_if_surplus(server, *absent)
        {
            let _ = writeln!(io::stderr(), "server {absent} has no pod, but stays a member: {error}");
        }
        Ok(())
    }

    fn become_voter(&self, server: &OwnServer, is_observer: bool) -> Result<()> {
        // Pravega's image joins as an observer. An observer acknowledges nothing, so it cannot be part of the quorum
        // that gives it a vote. Outside of the list it follows, and can.
        if is_observer {
            server.change(|list| drop(list.members.remove(&self.own)))?;
            return Err("this server is changing from an observer to a voter".into());
        }
        server.change(|list| {
            let member = list.members.entry(self.own).or_insert(self.release.member(self.own));
            member.role = Role::Participant;
        })?;
        Ok(())
    }

    /// Removes a member whose pod has gone without its hook, as when its machine has failed.
    fn remove_if_surplus(&self, server: &OwnServer, absent: Sid) -> Result<()> {
        if self.is_surplus(server, absent)? {
            // A member at another address was added by hand.
            let of_pod = self.release.member(absent).addresses;
            server.change(|list| list.members.retain(|sid, it| *sid != absent || it.addresses != of_pod))?;
        }
        Ok(())
    }

    fn stop(&self, server: &OwnServer, volume: &Volume) -> Result<()> {
        if self.own == self.release.first || !within(ASK_MAX, || self.is_surplus(server, self.own))? {
            return Ok(());
        }
        // The probes go on while the pod stops, and would add the server again.
        volume.set(Mark::Leaving)?;
        server.leave(self.own, self.release.first, LEAVE_MAX)
    }

    /// Reads the znode that the operator updates before it changes the number of pods.
    fn is_surplus(&self, server: &OwnServer, sid: Sid) -> Result<bool> {
        let path = format!("/zookeeper-operator/{}", self.release.name);
        server.in_session(|client| {
            client.sync(&path)?;
            // The operator changes no size before it has created the znode.
            if client.exists(&path, false)?.is_none() {
                return Ok(false);
            }
            let text = String::from_utf8(client.data(&path, false)?.0.unwrap_or_default()).unwrap_or_default();
            let size = text.trim().strip_prefix("CLUSTER_SIZE=");
            let size = size.and_then(|size| size.parse::<i64>().ok()).filter(|size| *size > 0);
            Ok(sid.0 > size.ok_or_else(|| format!("{path} does not contain CLUSTER_SIZE=NUMBER"))?)
        })
    }
}

/// Returns whether a rolling update must wait for a server without a leader.
///
/// One that is in touch with all pods that serve is catching up. An empty one holds the update up in any case: the volumes
/// may end with their pods, and the update would delete the copies of the data that a quorum needs. Only a Java server with
/// a higher id cannot be waited for. It must call this server, and does so by name, which DNS has only for a ready pod.
fn must_join_first(own: Sid, state: &State, others: &Others) -> bool {
    let reaches = |sid: Sid| state.peers.contains(&sid.0);
    let is_awaited = |(sid, runs_java)| !(reaches(sid) || runs_java && sid > own);
    let is_cut_off = state.zxid == Some(0) && others.serving().any(is_awaited);
    is_cut_off || others.serving().next().is_some() && others.serving().all(|(sid, _)| reaches(sid))
}

#[cfg(test)]
mod tests {
    use super::others::Answer;
    use super::*;

    const ENV: &str = "#!/usr/bin/env bash\n\nDOMAIN=zk-headless.a.svc\nQUORUM_PORT=2888\nLEADER_PORT=3888\n\
                       CLIENT_PORT=2181\nCLUSTER_NAME=zk\nCLUSTER_SIZE=3\n";

    #[test]
    fn pod_has_the_id_and_the_address_that_pravegas_image_gives_it() {
        let cluster = Cluster::parse(ENV, "zk-4.zk-headless.a.svc").unwrap();
        assert_eq!(
            lines(&cluster.release.list(&[cluster.own].into())),
            ["server.5=zk-4.zk-headless.a.svc:2888:3888:participant;0.0.0.0:2181"]
        );
        assert_eq!(cluster.size(), 3);
    }

    #[test]
    fn update_waits_for_a_server_that_catches_up_or_is_empty_and_cut_off() {
        for (own, zxid, peers, zebu, java, waits) in [
            (3, 7, vec![1, 2], vec![1, 2], vec![], true),
            (3, 7, vec![1, 2], vec![], vec![1, 2], true),
            (3, 7, vec![], vec![1, 2], vec![], false),
            (3, 0, vec![], vec![1, 2], vec![], true),
            (3, 0, vec![], vec![], vec![1, 2], true),
            // DNS has just learnt the new address of the pod that the update has replaced before.
            (2, 0, vec![1], vec![1, 3], vec![], true),
            (2, 0, vec![1], vec![3], vec![1], true),
            (2, 0, vec![1], vec![1], vec![3], false),
            (1, 0, vec![], vec![2, 3], vec![], true),
            (1, 0, vec![], vec![], vec![2, 3], false),
            (2, 0, vec![], vec![], vec![], false),
        ] {
            let state = serde_json::json!({
                "mode": "looking", "peers": peers, "zxid": zxid, "draining": false, "clients": 0, "voters": [], "member_ids": [],
                "clients_staying": 0, "clients_may_return": false, "clients_lost": 0,
            });
            let answers = zebu.iter().map(|sid| (Sid(*sid), Answer::Serving(Ids::new())));
            let answers = answers.chain(java.iter().map(|sid| (Sid(*sid), Answer::Java(Ids::new()))));
            assert_eq!(
                must_join_first(
                    Sid(own),
                    &serde_json::from_value(state).unwrap(),
                    &Others(answers.collect())
                ),
                waits,
                "{own}, {zxid}, {peers:?}, {zebu:?}, {java:?}"
            );
        }
    }

    #[test]
    fn incomplete_environment_is_refused_by_name() {
        for (old, new, expected) in [
            ("SIZE=3", "SIZE=0", "CLUSTER_SIZE must"),
            ("DOMAIN=", "#", "DOMAIN is missing"),
            ("NAME=zk", "NAME=other", "not a pod of other"),
        ] {
            let error = Cluster::parse(&ENV.replace(old, new), "zk-0").err().unwrap();
            assert!(error.to_string().contains(expected), "{error}");
        }
    }
}
