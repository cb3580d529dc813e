//! Chooses the list of members with which a pod's server starts.
//!
//! `kubectl apply` changes the ConfigMap and the number of pods at once, and by any amount. If servers started with the
//! ConfigMap's list, two new pods would be a quorum of three beside the old server, and the last pod of three would lead
//! alone while the other two still serve. So the list of the ensemble counts, and that of the release only founds it.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::net::ToSocketAddrs as _;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use clap::Args;
use zebu_client::control::GetState;
use zebu_client::ensemble::{Ask, CallError, in_parallel};
use zebu_client::{Connector, Server};
use zebu_proto::quorum::{Member, QuorumConfig};
use zebu_proto::{Sid, properties};
use zebu_store::{Disk as _, RealDisk};

use super::files::at;
use super::release::{Ids, Notes, Release, committed_list, ids_of, lines, listed};
use super::{Result, cluster, end_at_sigterm};
use crate::common::protection::ProtectionOptions;

/// Where a server whose `zoo.cfg` is read-only keeps the committed list, and the proposed one.
const KEPT: &str = "zoo.cfg.dynamic.kept";
const NEXT: &str = "zoo.cfg.dynamic.next";
/// The list of the previous start.
const ENTERED: &str = "zebu.entered";
/// A key in that file: the list was the release's, and nothing showed that an ensemble existed.
const FOUNDED: &str = "founded";
const ANSWER_MS: u32 = 2000;
/// The number of pods beyond the release that may be left from a larger one, and are asked.
pub(super) const BEYOND: i64 = 8;

#[derive(Args)]
pub(crate) struct Enter {
    /// zoo.cfg of the release.
    release: PathBuf,
    /// zoo.cfg of the server, whose server.N lines are replaced.
    config: PathBuf,
    /// Name of this pod.
    #[arg(long)]
    pod: String,
    /// The server's dataDir.
    #[arg(long, value_name = "FOLDER")]
    data: PathBuf,
    /// Client port of the other pods.
    #[arg(long)]
    port: u16,
    /// The members change by restarts, not by reconfig.
    #[arg(long)]
    fixed: bool,
    /// The pods start together: found an ensemble only when a majority of them has an address.
    #[arg(long)]
    together: bool,
    /// Folder with token, ca.crt and namespace of the service account.
    #[arg(long, value_name = "FOLDER")]
    account: Option<PathBuf>,
    #[command(flatten)]
    protection: ProtectionOptions,
}

/// What a pod knows about the members.
#[derive(Default)]
struct Known {
    /// The list of a server that serves clients.
    serving: Option<Ids>,
    /// The list of the first pod, with or without a leader. Other pods may have a list that only lets them join.
    of_first: Option<Ids>,
    /// The ids in the lists of the other servers, and those of the pods that a larger release has left.
    of_others: Ids,
    /// Whether another server lacks data, and votes only when it has heard all voters.
    is_awaited: bool,
    kept: Option<Kept>,
    entered: Option<Ids>,
    /// Whether a server has ever had a leader or a transaction on this volume.
    has_data: bool,
}

/// The committed list on the volume.
struct Kept {
    list: QuorumConfig,
    /// The list is in force while `zoo.cfg` has these servers.
    replaced: QuorumConfig,
}

#[derive(Debug, PartialEq, Eq)]
enum Start {
    /// With the committed list on the volume.
    Kept,
    With(Ids),
    /// With the list of the release, as a new ensemble.
    Found,
    Wait(&'static str),
}

const NO_ANSWER: &str = "neither the ensemble nor its first pod answers, and without them this server could begin a \
    second history; bring pod 0 back, or delete it if it runs Java without a quorum";
const NO_LEADER: &str = "the first pods must elect a leader, because a quorum without pod 0 could have outdated data";
const TOO_FEW: &str = "most pods have no address yet; if they cannot be scheduled, lower replicaCount";
const TOO_LARGE: &str =
    "without reconfig, replicaCount can change only by one at a time; set it back, and take single steps";

impl Enter {
    pub(super) fn run(&self) -> Result<()> {
        end_at_sigterm(1)?;
        let ask = self.protection.ask(ANSWER_MS).map_err(|error| error.to_string())?;
        let mut notes = Notes::default();
        loop {
            let release = Release::read(&self.release)?;
            let own = release.id_of(&self.pod)?;
            let mut known = stored(&self.data)?;
            self.ask_others(&ask, &release, own, &mut known);
            if let Some(account) = self
                .account
                .as_ref()
                .filter(|_| own == release.first && !known.has_data)
            {
                // Kubernetes also knows of pods that do not answer. Without it, the answers must do.
                let pods = cluster::pods(account, &release.name).unwrap_or_default();
                if release.first_ids(pods).len() > release.ids.len() {
                    known.of_others.extend(release.first_ids(pods));
                }
            }
            let start = match self.fixed {
                true => known.start_fixed(&release, own),
                false => known.start(&release, own),
            };
            // A server keeps its list until its pod is deleted. Here, a lower replicaCount still arrives.
            let start = match start {
                Start::Found if self.together && !has_majority_of_addresses(&release) => Start::Wait(TOO_FEW),
                start => start,
            };
            let list = match (start, known.kept) {
                (Start::Found, _) => {
                    let list = release.list(&release.ids);
                    notes.say(format!("founding an ensemble of {}", lines(&list).join(", ")));
                    at(&self.data, |data| replace_stored(data, &list, true))?;
                    list
                }
                (Start::Kept, Some(kept)) => {
                    notes.say(format!("the volume has the members {}", lines(&kept.list).join(", ")));
                    kept.replaced
                }
                (Start::With(ids), _) => {
                    if self.fixed && ids != release.ids {
                        notes.say(TOO_LARGE.to_owned());
                    }
                    let list = release.list(&ids);
                    notes.say(format!("starting with the members {}", lines(&list).join(", ")));
                    at(&self.data, |data| replace_stored(data, &list, false))?;
                    list
                }
                (Start::Wait(reason), _) => {
                    notes.say(format!("waiting: {reason}"));
                    thread::sleep(Duration::from_secs(1));
                    continue;
                }
                (Start::Kept, None) => unreachable!("only a list that was read is chosen"),
            };
            return write_list(&self.config, &list);
        }
    }

    fn ask_others(&self, ask: &Ask, release: &Release, own: Sid, known: &mut Known) {
        let answers = in_parallel(known.to_ask(release, own), |sid| {
            let server = Server::new(&release.host(sid), self.port);
            (sid, members_at(ask, server, sid))
        });
        for (sid, answer) in answers {
            let Some(Answer {
                ids,
                is_serving,
                awaits_data,
            }) = answer
            else {
                continue;
            };
            known.is_awaited |= awaits_data;
            if sid == release.first {
                known.of_first = Some(ids.clone());
            }
            known.of_others.extend(&ids);
            if is_serving {
                known.serving.get_or_insert(ids);
            }
        }
    }
}

fn has_majority_of_addresses(release: &Release) -> bool {
    let others = release.ids.iter().copied().filter(|sid| *sid != release.first);
    let found = in_parallel(others, |sid| (release.host(sid), 0).to_socket_addrs().is_ok());
    found.into_iter().filter(|is_found| *is_found).count() >= release.ids.len() / 2
}

/// What another pod's server says.
struct Answer {
    /// The members that it knows.
    ids: Ids,
    is_serving: bool,
    awaits_data: bool,
}

fn members_at(ask: &Ask, server: Server, sid: Sid) -> Option<Answer> {
    match ask.call(&server, &GetState) {
        // DNS may still have an address that belongs to another pod now.
        Ok(state) if state.id != Some(sid.0) => None,
        Ok(state) => Some(Answer {
            ids: state.member_ids.into_iter().map(Sid).collect(),
            is_serving: ["leader", "follower", "observer"].contains(&&*state.mode),
            awaits_data: state.awaits_data,
        }),
        Err(CallError::Silent(_)) => None,
        // A Java server has no control requests, so its list of members is read through a session.
        Err(_) => Some(Answer {
            ids: ids_of(&list_by_session(ask, server)?),
            is_serving: true,
            awaits_data: false,
        }),
    }
}

/// Returns the committed list of a server that serves clients, unless that list is empty.
pub(super) fn list_by_session(ask: &Ask, server: Server) -> Option<QuorumConfig> {
    let config = ask.session(vec![server], ask.within, 1 << 20);
    let client = Connector { config, digest: None }.connect(|_| {}).ok()?;
    let list = committed_list(&client);
    client.close();
    list.ok().filter(|list| !list.members.is_empty())
}

impl Known {
    /// Only a start that relies on the release looks beyond it, because DNS remembers that a name was missing.
    fn to_ask(&self, release: &Release, own: Sid) -> Ids {
        let mut others = release.ids.clone();
        if own == release.first && !(self.has_data && (self.kept.is_some() || self.entered.is_some())) {
            let last = release.ids.last().map_or(0, |sid| release.ordinal(*sid));
            others.extend(release.first_ids(last.saturating_add(1 + BEYOND)));
        }
        others.remove(&own);
        others
    }

    /// A server that joins starts with the members and itself, so it cannot have a quorum without them.
    fn start(&self, release: &Release, own: Sid) -> Start {
        let beside = |ids: &Ids| Start::With(ids.iter().copied().chain([own]).collect());
        if let Some(ids) = self.serving.as_ref().filter(|ids| !ids.contains(&own)) {
            return beside(ids);
        }
        if let Some(kept) = &self.kept
            && let Some(entry) = kept.list.members.get(&own)
        {
            let expected = Member {
                role: entry.role,
                ..release.member(own)
            };
            // A volume that was restored under another name must not call the ensemble from which it came.
            return match *entry == expected {
                true => Start::Kept,
                false => Start::With(ids_of(&kept.list)),
            };
        }
        match self.serving.as_ref() {
            Some(ids) => beside(ids),
            None if own == release.first && self.kept.is_some() => Start::Wait(NO_ANSWER),
            None if own == release.first => self.start_first(release),
            None => self.start_without_leader(release, own),
        }
    }

    /// Lists that differ by one member have no two majorities apart.
    fn start_fixed(&self, release: &Release, own: Sid) -> Start {
        let kept = self.kept.as_ref().map(|kept| ids_of(&kept.list));
        let stored = kept
            .as_ref()
            .or_else(|| self.entered.as_ref().filter(|_| self.has_data));
        let current = match (&self.serving, stored) {
            (Some(ids), _) => ids,
            (None, Some(ids)) if own == release.first => ids,
            (None, None) if own == release.first => return self.start_first(release),
            (None, stored) => match (&self.of_first, stored) {
                // A server that is added must run before the others restart. They do not know it yet.
                (Some(ids), _) if !ids.contains(&own) || stored == Some(ids) => ids,
                // The volume may have been left by a shrink, so its list counts only if a running server has it too.
                (None, Some(ids)) if *ids == release.ids && *ids == self.of_others && ids.contains(&own) => ids,
                _ => return self.start_without_leader(release, own),
            },
        };
        let is_small = current.symmetric_difference(&release.ids).count() <= 1;
        let ids = if is_small { &release.ids } else { current };
        match ids.contains(&own) {
            true => Start::With(ids.clone()),
            false => Start::Wait(TOO_LARGE),
        }
    }

    /// The first pod, without a committed list and without a leader. It founds an ensemble only if nothing shows one.
    ///
    /// Before it creates the ensemble, pod 0 waits until a majority of the pods have an address. The wait helps if the
    /// Kubernetes cluster has no room for that many pods. No ensemble exists yet, so the user can still lower
    /// `replicaCount`. With `podManagementPolicy: OrderedReady`, pod 0 skips this wait, because the other pods start
    /// only after pod 0 is ready.
    fn start_first(&self, release: &Release) -> Start {
        let beside = |ids: &Ids| Start::With(ids.iter().copied().chain([release.first]).collect());
        match &self.entered {
            Some(ids) if self.has_data => beside(ids),
            _ if !self.of_others.is_empty() => beside(&self.of_others),
            Some(ids) => beside(ids),
            // A volume from another chart has always started with the list of its release.
            None if self.has_data => beside(&release.ids),
            None => Start::Found,
        }
    }

    /// Another pod, whose volume does not show that it is a member. It may be empty, or have been left by a shrink.
    /// Only the smallest majority starts, so that no leader is elected without the first pod, which every release has.
    /// That majority elects nobody if one of its servers lacks data. Such a server waits for all, and backs the best history.
    fn start_without_leader(&self, release: &Release, own: Sid) -> Start {
        match &self.of_first {
            Some(ids) if ids.iter().take(ids.len() / 2 + 1).any(|sid| *sid == own) => Start::With(ids.clone()),
            Some(ids) if ids.contains(&own) && !self.is_awaited => Start::Wait(NO_LEADER),
            // The members may need this server to finish adding it. None of them follows it before that.
            Some(ids) => Start::With(ids.iter().copied().chain([own]).collect()),
            // One Java server of two does not answer. Two servers have no quorum without the first.
            None if self.has_data && self.kept.is_none() && release.ids.len() == 2 && release.ids.contains(&own) => {
                Start::With(release.ids.clone())
            }
            None => Start::Wait(NO_ANSWER),
        }
    }
}

/// A server that never had a leader leaves only an empty snapshot and epochs of 0.
pub(super) fn has_data(folder: &Path) -> io::Result<bool> {
    let files = match fs::read_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
        files => files?,
    };
    for file in files {
        let file = file?;
        let name = file.file_name();
        let is_data = match name.to_string_lossy().split('.').collect::<Vec<_>>()[..] {
            ["snapshot", "0", ..] => false,
            ["snapshot" | "log", ..] | ["zebu", "expected" | "expected-log" | "refilling" | "damaged"] => true,
            ["currentEpoch"] => fs::read(file.path())?.trim_ascii() != b"0",
            _ => false,
        };
        if is_data {
            return Ok(true);
        }
    }
    Ok(false)
}

fn stored(data: &Path) -> Result<Known> {
    let read = |name| {
        at(&data.join(name), |path| match fs::read_to_string(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            result => result.map(Some),
        })
    };
    let invalid = |name, error| format!("{}: {error}", data.join(name).display());
    let kept = read(KEPT)?.map(|text| parse_kept(&text)).transpose();
    let has_data = at(&data.join("version-2"), has_data)?;
    // An ensemble that was founded but never had a leader binds nobody.
    let entered = read(ENTERED)?.filter(|text| has_data || !text.starts_with(FOUNDED));
    let entered = entered.map(|text| listed(&text)).transpose();
    Ok(Known {
        kept: kept.map_err(|error| invalid(KEPT, error))?,
        entered: entered.map_err(|error| invalid(ENTERED, error))?.as_ref().map(ids_of),
        has_data,
        ..Known::default()
    })
}

fn parse_kept(text: &str) -> Result<Kept> {
    let list = listed(text)?;
    let pairs = properties::parse(text).unwrap_or_default();
    let replaced = pairs.iter().rfind(|pair| pair.key == "replaced");
    let replaced = listed(&replaced.ok_or("the key `replaced` is missing")?.value)?;
    Ok(Kept { list, replaced })
}

/// Notes the list before the older ones go, so that no crash leaves a volume that seems to come from another chart.
fn replace_stored(data: &Path, list: &QuorumConfig, is_founded: bool) -> io::Result<()> {
    RealDisk.create_dir_all(data)?;
    let temporary = data.join(format!("{ENTERED}.tmp"));
    let mut file = File::create(&temporary)?;
    if is_founded {
        writeln!(file, "{FOUNDED}=true")?;
    }
    file.write_all(lines(list).join("\n").as_bytes())?;
    file.sync_all()?;
    fs::rename(temporary, data.join(ENTERED))?;
    File::open(data)?.sync_all()?;
    for older in [NEXT, KEPT].map(|name| data.join(name)) {
        if older.exists() {
            fs::remove_file(older)?;
        }
    }
    File::open(data)?.sync_all()
}

fn write_list(file: &Path, list: &QuorumConfig) -> Result<()> {
    let before = at(file, |path| fs::read(path))?;
    let mut config = properties::without(&before, |key| key.starts_with("server."))
        .map_err(|bad| format!("{}: line {} has an invalid escape", file.display(), bad.line))?;
    for (sid, member) in &list.members {
        properties::add(&mut config, &format!("server.{sid}"), &member.to_string());
    }
    Ok(at(file, |path| fs::write(path, &config))?)
}

#[cfg(test)]
mod tests {
    use zebu_server::Config;
    use zebu_server::config::SystemProperties;

    use super::*;

    fn ids(count: i64) -> Ids {
        (1..=count).map(Sid).collect()
    }

    fn release_in(namespace: &str, count: i64) -> Release {
        let line = |sid: Sid| format!("server.{sid}=zk-{}.{namespace}:2888:3888\n", sid.0 - 1);
        Release::parse(&ids(count).into_iter().map(line).collect::<String>()).unwrap()
    }

    fn release(count: i64) -> Release {
        release_in("here", count)
    }

    /// The volume of a server that has seen this many members committed.
    fn volume(count: i64) -> Known {
        let list = release(count).list(&ids(count));
        Known {
            kept: Some(Kept {
                replaced: list.clone(),
                list,
            }),
            entered: Some(ids(count)),
            has_data: true,
            ..Known::default()
        }
    }

    #[test]
    fn only_the_first_pod_founds_an_ensemble() {
        let mut known = Known::default();
        assert_eq!(known.start(&release(3), Sid(1)), Start::Found);
        assert_eq!(known.start(&release(3), Sid(2)), Start::Wait(NO_ANSWER));
        assert_eq!(known.start_fixed(&release(3), Sid(2)), Start::Wait(NO_ANSWER));
        known.of_first = Some(ids(3));
        assert_eq!(known.start(&release(3), Sid(2)), Start::With(ids(3)));
    }

    #[test]
    fn new_and_returning_pods_have_no_quorum_without_the_members() {
        for mut known in [Known::default(), volume(1), volume(2), volume(3)] {
            known.serving = Some(ids(1));
            assert_eq!(known.start(&release(3), Sid(3)), Start::With([Sid(1), Sid(3)].into()));
            assert_eq!(known.start_fixed(&release(3), Sid(3)), Start::Wait(TOO_LARGE));
        }
        assert_eq!(volume(2).start(&release(3), Sid(3)), Start::Wait(NO_ANSWER));
        let interrupted_joiner = Known {
            kept: None,
            ..volume(2)
        };
        assert_eq!(interrupted_joiner.start(&release(3), Sid(2)), Start::Wait(NO_ANSWER));
    }

    #[test]
    fn member_that_restarts_during_a_change_keeps_the_committed_list() {
        assert_eq!(volume(3).start(&release(1), Sid(1)), Start::Kept);
        assert_eq!(volume(1).start(&release(3), Sid(1)), Start::Kept);
        assert_eq!(volume(3).start_fixed(&release(1), Sid(1)), Start::With(ids(3)));
        assert_eq!(volume(3).start_fixed(&release(2), Sid(1)), Start::With(ids(2)));
    }

    #[test]
    fn volumes_from_elsewhere_start_with_the_addresses_of_this_release() {
        assert_eq!(volume(3).start(&release_in("restored", 1), Sid(1)), Start::With(ids(3)));
        let of_another_chart = Known {
            has_data: true,
            ..Known::default()
        };
        assert_eq!(of_another_chart.start(&release(3), Sid(1)), Start::With(ids(3)));
        assert_eq!(of_another_chart.start(&release(2), Sid(2)), Start::With(ids(2)));
    }

    #[test]
    fn volumes_left_by_a_shrink_have_no_quorum_without_the_first_pod() {
        for start in [Known::start, Known::start_fixed] {
            for has_data in [false, true] {
                let mut known = Known {
                    has_data,
                    ..Known::default()
                };
                for own in [Sid(2), Sid(3)] {
                    assert_eq!(start(&known, &release(3), own), Start::Wait(NO_ANSWER));
                }
                known.of_first = Some(ids(3));
                assert_eq!(start(&known, &release(3), Sid(2)), Start::With(ids(3)));
                assert_eq!(start(&known, &release(3), Sid(3)), Start::Wait(NO_LEADER));
                known.serving = Some(ids(3));
                assert_eq!(start(&known, &release(3), Sid(3)), Start::With(ids(3)));
            }
        }
        assert_eq!(volume(2).start_fixed(&release(3), Sid(2)), Start::Wait(NO_ANSWER));
        for own in [Sid(2), Sid(3)] {
            assert_eq!(volume(3).start_fixed(&release(3), own), Start::Wait(NO_ANSWER));
        }
        let beside_a_running_member = Known {
            of_others: ids(3),
            ..volume(3)
        };
        assert_eq!(
            beside_a_running_member.start_fixed(&release(3), Sid(2)),
            Start::With(ids(3))
        );
        assert_eq!(volume(4).start_fixed(&release(5), Sid(4)), Start::Wait(NO_ANSWER));
    }

    #[test]
    fn last_pod_starts_when_an_emptied_server_waits_for_it() {
        for start in [Known::start, Known::start_fixed] {
            let known = |is_awaited| Known {
                of_first: Some(ids(3)),
                is_awaited,
                ..Known::default()
            };
            assert_eq!(start(&known(false), &release(3), Sid(3)), Start::Wait(NO_LEADER));
            assert_eq!(start(&known(true), &release(3), Sid(3)), Start::With(ids(3)));
        }
    }

    #[test]
    fn empty_first_pod_founds_nothing_beside_other_servers() {
        assert!(
            Known::default()
                .to_ask(&release(1), Sid(1))
                .is_superset(&[Sid(2), Sid(3)].into())
        );
        assert_eq!(volume(1).to_ask(&release(1), Sid(1)), Ids::new());
        let known = Known {
            of_others: ids(3),
            ..Known::default()
        };
        assert_eq!(known.start(&release(1), Sid(1)), Start::With(ids(3)));
        assert_eq!(known.start_fixed(&release(1), Sid(1)), Start::With(ids(3)));
    }

    #[test]
    fn only_an_ensemble_that_never_had_a_leader_is_founded_again() {
        let folder = tempfile::tempdir().unwrap();
        let (data, list) = (folder.path(), release(3).list(&ids(3)));
        let put = |name, text| fs::write(data.join("version-2").join(name), text).unwrap();
        let starts =
            || [Known::start, Known::start_fixed].map(|start| start(&stored(data).unwrap(), &release(1), Sid(1)));
        fs::create_dir(data.join("version-2")).unwrap();
        for name in ["acceptedEpoch", "currentEpoch", "snapshot.0", "zebu.lock"] {
            put(name, "0");
        }
        replace_stored(data, &list, false).unwrap();
        assert_eq!(starts(), [Start::With(ids(3)), Start::With(ids(3))]);
        replace_stored(data, &list, true).unwrap();
        assert_eq!(starts(), [Start::Found, Start::Found]);
        put("currentEpoch", "1");
        assert_eq!(starts(), [Start::With(ids(3)), Start::With(ids(3))]);
    }

    #[test]
    fn server_uses_the_kept_list_until_it_is_replaced() {
        let folder = tempfile::tempdir().unwrap();
        let (data, file) = (folder.path(), folder.path().join("zoo.cfg"));
        let text = |count| lines(&release(count).list(&ids(count))).join("\n");
        let settings = "tickTime=2000\ninitLimit=5\nsyncLimit=2\nclientPort=2181\nstandaloneEnabled=false\nownId=1";
        fs::write(&file, format!("{settings}\ndataDir={}\n{}", data.display(), text(5))).unwrap();
        let mut kept = format!("{}\nversion=100000007", text(3)).into_bytes();
        properties::add(&mut kept, "replaced", &text(1));
        fs::write(data.join(KEPT), kept).unwrap();
        let in_force = || {
            ids_of(
                &Config::load(Some(&file), &SystemProperties::default())
                    .unwrap()
                    .0
                    .ensemble
                    .membership,
            )
        };

        let replaced = stored(data).unwrap().kept.unwrap().replaced;
        write_list(&file, &replaced).unwrap();
        assert_eq!(in_force(), ids(3));
        replace_stored(data, &replaced, false).unwrap();
        assert_eq!((in_force(), stored(data).unwrap().entered), (ids(1), Some(ids(1))));
    }
}
