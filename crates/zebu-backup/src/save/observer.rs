//! Reads from an ensemble as an observer that is in no list of servers.
//!
//! The backup takes no part in elections. Only a leader opens its quorum port, so the backup tries all of them. It
//! reports epoch 0 and promises nothing, so it cannot influence the choice of an epoch either.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use bytes::{Buf as _, BytesMut};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpSocket;
use tokio::task::JoinSet;
use tokio::time::timeout;
use zebu_config::Config;
use zebu_link::dial::{self, DialTimeouts};
use zebu_link::names::Names;
use zebu_link::protection::{Protection, SetupError};
use zebu_link::transport::Transport;
use zebu_proto::quorum::BACKUP_SIDS;
use zebu_proto::quorum::{
    ConfigVersion, EnsembleId, HostPort, Introduction, LeaderMessage, LearnerInfo, LearnerMessage, MemberAddress,
    QuorumConfig, QuorumPacket, SnapshotPart, SnapshotStream,
};
use zebu_proto::txn::{Txn, TxnRecord};
use zebu_proto::{Epoch, Sid, Zxid};
use zebu_tree::{Loader, Settings, Tree};

use super::clock::steady_ms;
use super::feed::{Ended, Event, Outlet, Position};
use super::synchronization::{OTHER_HISTORY, Synchronization};
use super::{RECORD_BYTES_MAX, ReadConfig};
use crate::archive::Identity;

/// The last zxid of a learner without data. Every leader answers it with SNAP.
const NO_HISTORY: Zxid = Zxid(-1);
const DIAL: DialTimeouts = DialTimeouts {
    answer: Duration::from_secs(3),
    again: Duration::from_secs(3),
};
const GREET_AGAIN: Duration = Duration::from_millis(500);
const LOOK_UP: Duration = Duration::from_secs(12);
const READ_BYTES: usize = 256 << 10;
/// A read that takes this long has waited for the leader.
const QUIET_MIN: Duration = Duration::from_millis(20);
const QUIET_STEP_MS: u16 = 200;
/// Pause after a tree that could not be used. Each attempt costs the leader a whole transfer.
const PAUSE_AFTER_BAD_TREE: Duration = Duration::from_secs(5);

/// How long [`Leader::find`] waits for members that do not answer.
const SEARCH_MAX: Duration = Duration::from_secs(10);

/// A member that leads a quorum.
pub struct Leader {
    /// Its quorum port.
    pub place: HostPort,
    /// The epoch of its leadership.
    pub epoch: Epoch,
    /// The id of its ensemble, if it runs zebu and the id is firm.
    pub ensemble: Option<EnsembleId>,
    /// Whether it is the server of the configuration itself.
    pub is_own: bool,
}

/// Why [`Leader::find`] cannot tell whether a member leads.
#[derive(Debug, thiserror::Error)]
pub enum Unasked {
    /// A quorum port is open, and has refused the question.
    #[error("{0}")]
    TurnedAway(String),
    /// The question could not be sent, or has had no answer.
    #[error("{0}")]
    Unknown(String),
}

impl Leader {
    /// Asks each member once, if there are others. The quorum ports are used, because a configuration need not have their
    /// client ports, or the keys for them.
    ///
    /// # Errors
    /// If the keys or passwords for connections between servers cannot be read, or if no leader answers and a member
    /// turns the connection away: only a leader opens that port.
    pub fn find(config: &Config) -> Result<Option<Self>, Unasked> {
        let mut others = config.ensemble.membership.clone();
        others.members.retain(|sid, _| Some(*sid) != config.server_id);
        if others.members.is_empty() {
            return Ok(None);
        }
        let dialler = Dialler::new(config, SEARCH_MAX).map_err(|error| Unasked::Unknown(error.to_string()))?;
        let ask = |place: HostPort| {
            let dialler = dialler.clone();
            let is_own = quorum_ports(&others).all(|other| other != place);
            async move {
                let (link, epoch) = match timeout(SEARCH_MAX, dialler.greet(&place)).await {
                    // The own name may still lead to a machine that is gone.
                    Err(_) => return (!is_own).then(|| Err(Unasked::Unknown(format!("{place} does not answer")))),
                    Ok(Ok(greeted)) => greeted,
                    // Other errors mean that nobody listens.
                    Ok(Err(why)) => {
                        return ["TLS", "certificate", "cipher"]
                            .iter()
                            .any(|word| why.contains(word))
                            .then_some(Err(Unasked::TurnedAway(why)));
                    }
                };
                let ensemble = link
                    .ensemble
                    .filter(|identity| identity.is_firm)
                    .map(|identity| identity.id());
                Some(Ok(Self {
                    place,
                    epoch,
                    ensemble,
                    is_own,
                }))
            }
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| Unasked::Unknown(error.to_string()))?;
        let answers = runtime.block_on(async {
            JoinSet::from_iter(quorum_ports(&config.ensemble.membership).map(ask))
                .join_all()
                .await
        });
        // A lookup of a name cannot be cancelled.
        runtime.shutdown_background();
        let best = answers.into_iter().flatten().max_by_key(|answer| {
            let epoch = answer.as_ref().ok().map(|leader| leader.epoch);
            (epoch, matches!(answer, Err(Unasked::TurnedAway(_))))
        });
        best.transpose()
    }
}

/// Returns the function that follows one leader until the connection ends.
pub(super) fn connector(
    config: &Config,
    read_config: ReadConfig,
) -> Result<impl FnMut(&mut Outlet) -> Ended + use<>, SetupError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let ticks = |limit: Option<NonZeroU32>| {
        Duration::from_millis(config.tick_time_ms.into()) * limit.map_or(10, NonZeroU32::get)
    };
    let mut observer = Observer {
        dialler: Dialler::new(config, ticks(config.ensemble.init_limit_ticks))?,
        config: config.clone(),
        read_config,
        sync_limit: ticks(config.ensemble.sync_limit_ticks),
        configured: quorum_ports(&config.ensemble.membership).collect(),
        learned: Vec::new(),
        newest: None,
    };
    Ok(move |outlet: &mut Outlet| runtime.block_on(observer.observe(outlet)))
}

fn quorum_ports(list: &QuorumConfig) -> impl Iterator<Item = HostPort> {
    list.members
        .values()
        .flat_map(|member| &member.addresses)
        .map(MemberAddress::quorum)
}

struct Observer {
    dialler: Arc<Dialler>,
    /// The configuration from which the dialler has its keys and its login.
    config: Config,
    read_config: ReadConfig,
    sync_limit: Duration,
    configured: Vec<HostPort>,
    /// The members that only the last leader named.
    learned: Vec<HostPort>,
    /// The epoch of the last established leader, and when the backup joined it.
    newest: Option<(Epoch, Instant)>,
}

impl Observer {
    async fn observe(&mut self, outlet: &mut Outlet) -> Ended {
        let (place, mut link, epoch) = match self.find_leader().await {
            Ok(found) => found,
            Err(error) => {
                self.follow_settings();
                return error;
            }
        };
        let Err(error) = self.follow(&place, &mut link, epoch, outlet).await;
        format!("leader {place}: {error}").into()
    }

    /// Takes over changed settings, because the members may have begun to require TLS or a login of each other.
    fn follow_settings(&mut self) {
        let is_news = |config: &Config| {
            let (new, old) = (&config.ensemble, &self.config.ensemble);
            config.is_distributed() && (&new.tls, &new.sasl, &config.sasl) != (&old.tls, &old.sasl, &self.config.sasl)
        };
        let Some(config) = (self.read_config)().filter(is_news) else {
            return;
        };
        match Dialler::new(&config, self.dialler.init_limit) {
            Ok(dialler) => {
                tracing::info!("the settings for TLS or SASL between servers have changed; using the new ones");
                self.dialler = dialler;
            }
            Err(error) => tracing::error!(%error, "cannot use the changed settings; mend them, and restart the backup"),
        }
        self.config = config;
    }

    async fn find_leader(&self) -> Result<(HostPort, Link, Epoch), Ended> {
        let places: Vec<_> = self.configured.iter().chain(&self.learned).collect();
        let attempt = |index: usize, pause| {
            let (dialler, place) = (self.dialler.clone(), places[index].clone());
            async move {
                tokio::time::sleep(pause).await;
                (index, dialler.greet(&place).await)
            }
        };
        let mut attempts: JoinSet<_> = (0..places.len()).map(|index| attempt(index, Duration::ZERO)).collect();
        // A deposed leader notices within `syncLimit`. A lower epoch after that time means that the data was replaced.
        let is_deposed = |epoch| {
            self.newest
                .is_some_and(|(newest, at)| epoch < newest && at.elapsed() < 2 * self.sync_limit)
        };
        let mut failures = BTreeMap::new();
        while failures.len() < places.len()
            && let Some(ended) = attempts.join_next().await
        {
            let (index, greeted) = ended?;
            let why = match greeted {
                Ok((_, epoch)) if is_deposed(epoch) => format!("{}: its epoch {epoch} is over", places[index]),
                Ok((link, epoch)) => return Ok((places[index].clone(), link, epoch)),
                Err(why) => why,
            };
            failures.insert(index, why);
            // A frozen server answers nothing, and this one may be elected meanwhile.
            attempts.spawn(attempt(index, GREET_AGAIN));
        }
        Err(format!(
            "no leader can be reached on the quorum ports: {}",
            Vec::from_iter(failures.into_values()).join("; ")
        )
        .into())
    }

    async fn follow(
        &mut self,
        place: &HostPort,
        link: &mut Link,
        epoch: Epoch,
        outlet: &mut Outlet,
    ) -> Result<Infallible, Ended> {
        let asked_ms = steady_ms();
        outlet.send(Event::Leader(link.ensemble))?;
        self.name_servers(outlet)?;
        let mut sync = link.synchronize(epoch, outlet).await?;
        let ack = || LearnerMessage::Ack {
            zxid: Zxid::epoch_start(epoch),
        };
        loop {
            let Some(message) = link.buffered()? else {
                sync.flush(outlet)?;
                link.read().await?;
                continue;
            };
            let mut current_ms = None;
            match &message {
                LeaderMessage::NewLeader { config, .. } => {
                    self.learn(config.as_deref().unwrap_or_default(), outlet)?;
                    link.send(ack()).await?;
                }
                LeaderMessage::UpToDate => {
                    tracing::info!(leader = %place, %epoch, "connected");
                    link.send(ack()).await?;
                    link.silence_max = self.sync_limit;
                    self.newest = Some((epoch, Instant::now()));
                    current_ms = Some(asked_ms);
                }
                // A Java leader expects nothing but the acknowledgements before UPTODATE.
                LeaderMessage::Ping { zxid } if sync.is_up_to_date() => {
                    link.send(LearnerMessage::Ping {
                        zxid: *zxid,
                        sessions: Vec::new(),
                    })
                    .await?;
                    current_ms = Some(link.quiet_ms);
                }
                LeaderMessage::InformAndActivate { txn, .. } => {
                    if let Txn::Reconfig { data, .. } = TxnRecord::decode(txn)?.txn {
                        self.learn(data.as_bytes(), outlet)?;
                    }
                }
                _ => {}
            }
            sync.handle(message, outlet)?;
            if let Some(time_ms) = current_ms {
                sync.flush(outlet)?;
                outlet.send(Event::Current(time_ms))?;
            }
        }
    }

    /// Notes the leader's list of servers, so that the backup outlives all the members in its own file.
    fn learn(&mut self, list: &[u8], outlet: &mut Outlet) -> Result<(), Ended> {
        // Without a readable list, the configured servers remain.
        let list = QuorumConfig::from_bytes(list).unwrap_or_default();
        self.learned = quorum_ports(&list)
            .filter(|place| !place.is_wildcard() && !self.configured.contains(place))
            .collect();
        self.name_servers(outlet)
    }

    fn name_servers(&self, outlet: &mut Outlet) -> Result<(), Ended> {
        let all = self
            .configured
            .iter()
            .chain(&self.learned)
            .filter(|place| !place.is_wildcard());
        outlet.send(Event::Servers(all.map(HostPort::to_string).collect()))
    }
}

struct Dialler {
    names: Arc<Names>,
    protection: Arc<Protection>,
    init_limit: Duration,
}

impl Dialler {
    fn new(config: &Config, init_limit: Duration) -> Result<Arc<Self>, SetupError> {
        Ok(Arc::new(Self {
            names: Arc::default(),
            protection: Arc::new(Protection::for_connecting(config)?),
            init_limit,
        }))
    }

    /// Connects to a server, and returns its epoch if it leads.
    async fn greet(&self, place: &HostPort) -> Result<(Link, Epoch), String> {
        let found = self.names.find(std::slice::from_ref(place), LOOK_UP).await;
        let dialled = dial::connect(
            found,
            |socket: &TcpSocket| socket.set_nodelay(true),
            &self.protection,
            DIAL,
        )
        .await?;
        let introduced = self.introduce(dialled.transport, place).await;
        introduced.map_err(|error| {
            format!("{place}: {error} (the backup needs the servers' TLS and SASL settings; see that server's log)")
        })
    }

    async fn introduce(&self, mut transport: Transport, place: &HostPort) -> io::Result<(Link, Epoch)> {
        let mut received = Vec::new();
        self.protection
            .authenticate(&mut transport, &mut received, &place.host)
            .await?;
        let mut link = Link {
            transport,
            buffer: received.as_slice().into(),
            silence_max: self.init_limit,
            quiet_ms: i64::MIN,
            ensemble: None,
        };
        // A zebu leader answers an introduction with the identity of its ensemble.
        let info = LearnerInfo {
            introduction: Some(Introduction {
                last_zxid: Zxid::ZERO,
                identity: None,
            }),
            ..LearnerInfo::new(Sid(fastrand::i64(BACKUP_SIDS)), ConfigVersion(0))
        };
        link.send(LearnerMessage::ObserverInfo {
            accepted_epoch: Epoch(0),
            info,
        })
        .await?;
        match link.next().await? {
            LeaderMessage::LeaderInfo { epoch, testimony, .. } => {
                link.ensemble = testimony.map(|testimony| testimony.identity.into());
                Ok((link, epoch))
            }
            _ => Err(io::Error::other("the answer is not that of a leader")),
        }
    }
}

/// A connection to a leader.
struct Link {
    transport: Transport,
    buffer: BytesMut,
    silence_max: Duration,
    /// The last time at which the socket was empty. Later packets were sent after it, however late they are read.
    quiet_ms: i64,
    ensemble: Option<Identity>,
}

impl Link {
    async fn synchronize(&mut self, epoch: Epoch, outlet: &mut Outlet) -> Result<Synchronization, Ended> {
        let last_zxid = outlet.position.and_then(Position::before).unwrap_or(NO_HISTORY);
        self.send(LearnerMessage::AckEpoch {
            last_zxid,
            current_epoch: None,
        })
        .await?;
        loop {
            match (self.next().await?, outlet.position) {
                (LeaderMessage::Ping { .. } | LeaderMessage::LeaderInfo { .. }, _) => {}
                (LeaderMessage::Diff { .. }, Some(position)) => {
                    return Ok(Synchronization::after_diff(epoch, position));
                }
                (LeaderMessage::Snap { zxid }, _) => {
                    let time_ms = steady_ms();
                    let tree = self.receive_tree(zxid, outlet).await;
                    if tree.as_ref().is_err_and(|error| !error.is::<io::Error>()) {
                        self.transport.shutdown().await?;
                        tokio::time::sleep(PAUSE_AFTER_BAD_TREE).await;
                    }
                    return Ok(Synchronization::after_snap(epoch, tree?, time_ms));
                }
                // TRUNC. The backup has only committed transactions, and never drops one.
                _ => return Err(outlet.start_over(OTHER_HISTORY)),
            }
        }
    }

    async fn receive_tree(&mut self, zxid: Zxid, outlet: &Outlet) -> Result<Tree, Ended> {
        let mut stream = SnapshotStream::new(RECORD_BYTES_MAX);
        let mut loader = Loader::new(Settings {
            hash_seed: fastrand::u64(..),
            ..Settings::default()
        });
        loop {
            while let Some((part, used)) = stream.decode(&self.buffer)? {
                match part {
                    SnapshotPart::Session { session, timeout_ms } => loader.session(session, timeout_ms),
                    SnapshotPart::Acl { key, list } => loader.acl(key, list),
                    SnapshotPart::Node(node) => loader.node(&node)?,
                    SnapshotPart::End => {
                        self.buffer.advance(used);
                        return Ok(loader.finish(zxid)?);
                    }
                }
                self.buffer.advance(used);
            }
            outlet
                .metrics
                .tree_bytes_read
                .fetch_add(self.read().await? as u64, Relaxed);
        }
    }

    async fn next(&mut self) -> io::Result<LeaderMessage<Vec<u8>>> {
        loop {
            if let Some(message) = self.buffered()? {
                return Ok(message);
            }
            self.read().await?;
        }
    }

    fn buffered(&mut self) -> io::Result<Option<LeaderMessage<Vec<u8>>>> {
        let invalid = |error| io::Error::other(format!("received an invalid packet: {error}"));
        let Some((packet, used)) = QuorumPacket::decode(&self.buffer, RECORD_BYTES_MAX).map_err(invalid)? else {
            return Ok(None);
        };
        let message = LeaderMessage::decode_as(&packet, <[u8]>::to_vec).map_err(invalid)?;
        self.buffer.advance(used);
        Ok(Some(message))
    }

    async fn read(&mut self) -> io::Result<usize> {
        self.buffer.reserve(READ_BYTES);
        // Count steps instead of reading the clock again: this process may be suspended while packets wait.
        let (since, since_ms) = (Instant::now(), steady_ms());
        for began_ms in (since_ms..)
            .step_by(QUIET_STEP_MS.into())
            .take_while(|_| since.elapsed() < self.silence_max)
        {
            let read = timeout(
                Duration::from_millis(QUIET_STEP_MS.into()),
                self.transport.read_buf(&mut self.buffer),
            )
            .await;
            if since.elapsed() >= QUIET_MIN {
                self.quiet_ms = began_ms;
            }
            match read {
                Ok(Ok(0)) => return Err(io::Error::other("the server closed the connection")),
                Ok(read) => return read,
                Err(_) => {}
            }
        }
        Err(io::Error::other(format!(
            "the server sent nothing for {:?}",
            self.silence_max
        )))
    }

    async fn send(&mut self, message: LearnerMessage<&[u8]>) -> io::Result<()> {
        timeout(self.silence_max, self.transport.write_all(&message.to_vec())).await??;
        timeout(self.silence_max, self.transport.flush()).await?
    }
}
