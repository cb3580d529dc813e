//! Runs an ensemble in this process. Every member is a server with its own data directory and ports.

use std::net::{Ipv4Addr, SocketAddr};
use std::num::NonZeroU32;
use std::path::Path;

use tempfile::TempDir;
use zebu_proto::Sid;
use zebu_proto::quorum::{MemberAddress, QuorumConfig, Role};
use zebu_server::config::{FourLetterWords, Listen, SystemProperties};
use zebu_server::{Config, Server, StartError};
use zebu_testkit::client::{Handshake, Session};
use zebu_testkit::ports::free_port;
use zebu_testkit::wait::until;

/// Adjusts each member's configuration before the member starts.
pub(crate) type Configure = Box<dyn Fn(&mut Config)>;

/// The members of an ensemble, running or stopped. Members are numbered from 1, with voters before observers.
pub(crate) struct Members {
    members: Vec<Member>,
    membership: QuorumConfig,
    configure: Configure,
    /// Initial number of members if the ensemble uses dynamic configuration files, one per server. `None` if the
    /// configuration is static.
    first: Option<usize>,
}

struct Member {
    dir: TempDir,
    client: SocketAddr,
    server: Option<Server>,
}

impl Members {
    /// Starts an ensemble of voters and waits for a leader with a quorum.
    pub(crate) fn start(voters: usize, configure: impl Fn(&mut Config) + 'static) -> Self {
        let mut members = Self::with_observers(voters, 0, configure);
        members.start_all();
        members.leader();
        members
    }

    /// Prepares an ensemble of voters and observers without starting any member.
    pub(crate) fn with_observers(voters: usize, observers: usize, configure: impl Fn(&mut Config) + 'static) -> Self {
        Self::at(|_| Ipv4Addr::LOCALHOST, voters, observers, configure)
    }

    /// Like [`Members::with_observers`], but each member has its own address, like servers on different machines.
    pub(crate) fn apart(voters: usize, observers: usize, configure: impl Fn(&mut Config) + 'static) -> Self {
        let host = |number| Ipv4Addr::new(127, 0, 0, u8::try_from(number).unwrap());
        Self::at(host, voters, observers, configure)
    }

    fn at(
        host: impl Fn(usize) -> Ipv4Addr,
        voters: usize,
        observers: usize,
        configure: impl Fn(&mut Config) + 'static,
    ) -> Self {
        crate::descriptors::reserve((voters + observers) * crate::descriptors::of_a_member());
        let mut membership = QuorumConfig::default();
        let mut members = Vec::new();
        for number in 1..=voters + observers {
            let (quorum, election, client) = (free_port().unwrap(), free_port().unwrap(), free_port().unwrap());
            let part = if number > voters { ":observer" } else { "" };
            let line = format!("{}:{quorum}:{election}{part}", host(number));
            membership.add(&format!("server.{number}"), &line).unwrap();
            members.push(Member {
                dir: tempfile::tempdir().unwrap(),
                client: (Ipv4Addr::LOCALHOST, client).into(),
                server: None,
            });
        }
        Self {
            members,
            membership,
            configure: Box::new(configure),
            first: None,
        }
    }

    /// Prepares `count` servers without starting them. Servers 1 to `first` form the initial ensemble, and the others
    /// can join later.
    pub(crate) fn changing(count: usize, first: usize, configure: impl Fn(&mut Config) + 'static) -> Self {
        let members = Self {
            first: Some(first),
            ..Self::with_observers(count, 0, configure)
        };
        for number in members.all() {
            let mut text = format!(
                "tickTime=100\nreconfigEnabled=true\ninitLimit=100\nsyncLimit=50\nsilenceLimitMs=5000\ndataDir={}\n",
                members.path(number).display()
            );
            for other in members.all().filter(|other| *other <= first || *other == number) {
                text += &(members.line(other) + "\n");
            }
            if first == 1 {
                text += "standaloneEnabled=false\n";
            }
            std::fs::write(members.path(number).join("zoo.cfg"), text).unwrap();
            std::fs::write(members.path(number).join("myid"), number.to_string()).unwrap();
        }
        members
    }

    /// Returns the member's server, which must be running.
    pub(crate) fn server(&self, number: usize) -> &Server {
        self.members[number - 1].server.as_ref().expect("the member is running")
    }

    /// Returns the member's data directory.
    pub(crate) fn path(&self, number: usize) -> &Path {
        self.members[number - 1].dir.path()
    }

    /// Returns the ensemble configuration line that lists this member as a voter.
    pub(crate) fn line(&self, number: usize) -> String {
        let addresses = self.addresses(number);
        let client = self.members[number - 1].client;
        format!("server.{number}={addresses}:participant;{client}")
    }

    /// Returns whether the member is running.
    pub(crate) fn is_running(&self, number: usize) -> bool {
        self.members[number - 1].server.is_some()
    }

    /// Returns all member numbers.
    pub(crate) fn all(&self) -> impl Iterator<Item = usize> + use<> {
        1..=self.members.len()
    }

    /// Adds a configuration change that applies to all members started from now on.
    pub(crate) fn configure(&mut self, more: impl Fn(&mut Config) + 'static) {
        let before = std::mem::replace(&mut self.configure, Box::new(|_| {}));
        self.configure = Box::new(move |config| {
            before(config);
            more(config);
        });
    }

    /// Starts a stopped member.
    pub(crate) fn run(&mut self, number: usize) {
        self.try_to_run(number).unwrap();
    }

    /// Like [`Members::run`], but returns an error if the server cannot start, for example because a port is in use.
    pub(crate) fn try_to_run(&mut self, number: usize) -> Result<(), StartError> {
        let member = &mut self.members[number - 1];
        assert!(member.server.is_none(), "{number} is already running");
        let sid = Sid(i64::try_from(number).unwrap());
        let mut config = crate::config_in(member.dir.path());
        if self.first.is_some() {
            let file = member.dir.path().join("zoo.cfg");
            (config, _) = Config::load(Some(&file), &SystemProperties::default()).unwrap();
            config.four_letter_words = FourLetterWords::all();
            config.limits.max_client_cnxns = None;
            config.sessions.max_timeout_ms = 60_000;
            (self.configure)(&mut config);
            member.server = Some(Server::start(config)?);
            return Ok(());
        }
        config.client = Some(Listen {
            host: Some(member.client.ip()),
            port: member.client.port(),
        });
        config.server_id = Some(sid);
        config.ensemble.membership = self.membership.clone();
        if !self.membership.is_participant(sid) {
            config.ensemble.role = Role::Observer;
        }
        // Set `initLimit` to ten seconds and `syncLimit` to five seconds, because a busy machine may be slow.
        config.ensemble.init_limit_ticks = NonZeroU32::new(100);
        config.ensemble.sync_limit_ticks = NonZeroU32::new(50);
        config.silence_limit_ms = Some(5000);
        (self.configure)(&mut config);
        member.server = Some(Server::start(config)?);
        Ok(())
    }

    /// Starts all stopped members.
    pub(crate) fn start_all(&mut self) {
        for number in self.all() {
            if self.members[number - 1].server.is_none() {
                self.run(number);
            }
        }
    }

    /// Starts four voters, of which 4 leads, and all observers.
    pub(crate) fn start_four(&mut self) {
        [4, 3, 2].into_iter().for_each(|number| self.run(number));
        assert_eq!(self.leader(), 4);
        self.start_all();
        self.leader();
    }

    /// After [`Members::start_four`], leaves follower 3 and leader 4 without a quorum. When 1 runs again, 4 leads again.
    /// No other leader could vouch for held connections after the restart of a voter that it needs.
    pub(crate) fn lose_quorum(&mut self) {
        [1, 2].into_iter().for_each(|number| self.stop(number));
        until("the quorum is lost", || self.mode(3).or(self.mode(4)).is_none());
    }

    /// Stops a member, and waits until it has stopped.
    pub(crate) fn stop(&mut self, number: usize) {
        self.members[number - 1].server.take().unwrap().stop();
    }

    /// Returns the member's client address.
    pub(crate) fn address(&self, number: usize) -> SocketAddr {
        self.members[number - 1].client
    }

    /// Returns the address at which the member accepts learners while it is the leader.
    pub(crate) fn quorum_port(&self, number: usize) -> SocketAddr {
        (self.host(number), self.addresses(number).quorum_port).into()
    }

    /// Returns the address at which the member exchanges votes.
    pub(crate) fn election_port(&self, number: usize) -> SocketAddr {
        (self.host(number), self.addresses(number).election_port).into()
    }

    /// Returns the IP address that other servers use to reach the member.
    pub(crate) fn host(&self, number: usize) -> Ipv4Addr {
        self.addresses(number).host.parse().unwrap()
    }

    fn addresses(&self, number: usize) -> &MemberAddress {
        &self.membership.members[&Sid(i64::try_from(number).unwrap())].addresses[0]
    }

    /// Deletes all of a stopped member's files.
    pub(crate) fn wipe(&self, number: usize) {
        let member = &self.members[number - 1];
        assert!(member.server.is_none(), "{number} is running");
        std::fs::remove_dir_all(member.dir.path().join("version-2")).unwrap();
    }

    /// Returns the names of the member's files.
    pub(crate) fn files(&self, number: usize) -> Vec<String> {
        let folder = std::fs::read_dir(self.members[number - 1].dir.path().join("version-2")).unwrap();
        let names = folder.map(|entry| entry.unwrap().file_name().into_string().unwrap());
        names.collect()
    }

    /// Waits for the member to serve clients, then connects a client with a new session.
    pub(crate) fn client(&self, number: usize, timeout_ms: i32) -> Session {
        let mut client = None;
        until(&format!("{number} serves a client"), || {
            client = Session::shake_hands(self.address(number), &Handshake::new(timeout_ms));
            client.is_some()
        });
        client.unwrap()
    }

    /// Sends a four-letter word to the member, and returns the reply.
    pub(crate) fn word(&self, number: usize, word: &str) -> String {
        zebu_testkit::socket::word(self.address(number), word.as_bytes())
    }

    /// Returns the value of `key` in the member's `mntr` output. Pass `key` without the `zk_` prefix.
    pub(crate) fn value(&self, number: usize, key: &str) -> Option<String> {
        let answer = self.word(number, "mntr");
        let mut lines = answer
            .lines()
            .filter_map(|line| line.strip_prefix("zk_")?.split_once('\t'));
        lines.find_map(|(found, value)| (found == key).then(|| value.to_owned()))
    }

    /// Returns the member's mode as reported by `srvr`, or `None` if the member is not serving clients.
    pub(crate) fn mode(&self, number: usize) -> Option<String> {
        self.members[number - 1].server.as_ref()?;
        let answer = self.word(number, "srvr");
        let mode = answer.lines().find_map(|line| line.strip_prefix("Mode: "))?;
        Some(mode.to_owned())
    }

    /// Waits until the member is in the given mode.
    pub(crate) fn until_mode(&self, number: usize, mode: &str) {
        until(&format!("{number} is {mode}"), || {
            self.mode(number).as_deref() == Some(mode)
        });
    }

    /// Waits until the member is the leader or a follower.
    pub(crate) fn until_votes(&self, number: usize) {
        until(&format!("{number} votes"), || {
            self.mode(number)
                .is_some_and(|mode| mode == "leader" || mode == "follower")
        });
    }

    /// Waits until all running members are serving clients, and returns the leader.
    pub(crate) fn leader(&self) -> usize {
        let mut leader = None;
        until("all members serve clients and one leads", || {
            let running = self.all().filter(|number| self.members[number - 1].server.is_some());
            let modes: Vec<_> = running.map(|number| (number, self.mode(number))).collect();
            let mut leaders = modes.iter().filter(|(_, mode)| mode.as_deref() == Some("leader"));
            leader = leaders.next().map(|(number, _)| *number);
            let is_one = leader.is_some() && leaders.next().is_none();
            is_one && modes.iter().all(|(_, mode)| mode.is_some())
        });
        leader.unwrap()
    }

    /// Returns a running member that is not the leader.
    pub(crate) fn follower(&self) -> usize {
        self.other_than(self.leader())
    }

    /// Returns the number of the first running member other than the given one.
    pub(crate) fn other_than(&self, not: usize) -> usize {
        let mut others = self.all().filter(|number| *number != not);
        others.find(|number| self.members[number - 1].server.is_some()).unwrap()
    }
}
