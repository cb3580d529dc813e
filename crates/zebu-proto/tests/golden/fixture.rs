//! Reads the fixtures in `testdata`.

use std::collections::BTreeMap;

use zebu_proto::{SessionId, Sid, Stat, Zxid};

/// The Java ZooKeeper releases from which the test data was recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Release {
    V380,
    V395,
}

/// A frame without its length field.
pub(crate) struct Frame {
    /// The step of the recording that produced this frame, in the form `group/step`. For example: `create/ephemeral`.
    pub(crate) name: &'static str,
    pub(crate) direction: Direction,
    pub(crate) payload: Vec<u8>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Direction {
    Request,
    /// Replies and events.
    Reply,
}

/// A named record.
pub(crate) struct Named {
    pub(crate) name: &'static str,
    pub(crate) bytes: Vec<u8>,
}

/// The kinds of recordings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Setup {
    /// A standalone server that receives every kind of request.
    Standalone,
    /// The leader of a three-server ensemble. Later in the recording, this server is restarted while the other two are
    /// down.
    Ensemble,
    /// A standalone server that requires SASL and has TTL nodes disabled.
    Secured,
}

/// A recording made with one release.
pub(crate) struct Run {
    pub(crate) release: Release,
    pub(crate) frames: Vec<Frame>,
    /// The transaction log records. The first transaction's zxid has counter 1.
    pub(crate) log: Vec<Named>,
    /// The sections of the standalone server's snapshot.
    pub(crate) snapshot: Vec<Named>,
}

/// A message between servers, in its wire format.
pub(crate) struct Between {
    /// Name of the step that sent the message.
    pub(crate) step: &'static str,
    pub(crate) port: Port,
    pub(crate) connection: u32,
    /// The server that opened the connection. On the quorum port, this is the learner.
    pub(crate) opener: Sid,
    pub(crate) sender: Sid,
    pub(crate) receiver: Sid,
    /// The kind of message: `initial`, `notification`, `snapshot`, or the name of a packet type.
    pub(crate) kind: &'static str,
    pub(crate) bytes: Vec<u8>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Port {
    Election,
    Quorum,
}

/// The contents of one kind of test data file, for each recorded Java ZooKeeper release.
macro_rules! texts {
    ($kind:literal) => {
        [
            include_str!(concat!("../../testdata/", $kind, "-3.8.0.txt")),
            include_str!(concat!("../../testdata/", $kind, "-3.9.5.txt")),
        ]
    };
}

/// Runs a check on the recording from each release.
pub(crate) fn each_release(setup: Setup, check: impl Fn(&Run)) {
    let (wire, log, snapshot) = match setup {
        Setup::Standalone => (texts!("wire"), texts!("log"), texts!("snapshot")),
        Setup::Ensemble => (texts!("wire-ensemble"), texts!("log-ensemble"), [""; 2]),
        Setup::Secured => (texts!("wire-secured"), texts!("log-secured"), [""; 2]),
    };
    for (index, release) in [Release::V380, Release::V395].into_iter().enumerate() {
        check(&Run {
            release,
            frames: lines(wire[index]).filter_map(frame).collect(),
            log: lines(log[index]).map(named).collect(),
            snapshot: lines(snapshot[index]).map(named).collect(),
        });
    }
}

/// For each release, runs a check on the messages between the servers.
pub(crate) fn each_release_between(check: impl Fn(&[Between])) {
    for text in texts!("between") {
        let mut messages: Vec<Between> = lines(text).map(between).collect();
        // Determine which server opened each connection. On both the election port and the quorum port, that server
        // sends the first message.
        let mut openers = BTreeMap::new();
        for message in &mut messages {
            message.opener = *openers.entry(message.connection).or_insert(message.sender);
        }
        check(&messages);
    }
}

/// A recorded test case: the text of an ensemble configuration, and how Java ZooKeeper interpreted that text.
pub(crate) struct Config {
    pub(crate) name: &'static str,
    pub(crate) text: String,
    /// The result of parsing `text` and formatting it again in Java ZooKeeper, or `None` if Java rejected it.
    pub(crate) written: Option<String>,
    /// Every set of voters that forms a quorum, each as a bit mask. Only recorded for configurations with at most six
    /// voters.
    pub(crate) quorums: Vec<u32>,
}

/// Calls `check` once per Java ZooKeeper release, with the configuration test cases recorded from that release.
pub(crate) fn each_release_of_configs(check: impl Fn(&[Config])) {
    for text in texts!("config") {
        let lines: Vec<_> = lines(text).collect();
        let configs: Vec<_> = lines
            .chunks(3)
            .map(|three| {
                let name = three[0].split_once(' ').unwrap().0;
                let column = |n: usize, sign: &str| {
                    let text = three[n].strip_prefix(name).and_then(|text| text.strip_prefix(sign));
                    text.unwrap().trim_start_matches(' ').replace("\\n", "\n")
                };
                let quorums = column(2, " =");
                Config {
                    name,
                    text: column(0, " <"),
                    written: Some(column(1, " >")).filter(|written| written != "refused"),
                    quorums: quorums
                        .split_terminator(',')
                        .map(|bits| bits.parse().unwrap())
                        .collect(),
                }
            })
            .collect();
        check(&configs);
    }
}

impl Run {
    /// Id of the `n`th session created in the recording, counting from 0.
    pub(crate) fn session(&self, n: i64) -> SessionId {
        SessionId(i64::from_be_bytes(self.log[0].bytes[..8].try_into().unwrap()) + n)
    }

    /// Wall-clock time at which a transaction was proposed, in milliseconds. Taken from its log record.
    pub(crate) fn time(&self, zxid: i64) -> i64 {
        let counter = usize::try_from(Zxid(zxid).counter()).unwrap();
        let record = &self.log[counter - 1].bytes;
        assert_eq!(record[12..20], zxid.to_be_bytes());
        i64::from_be_bytes(record[20..28].try_into().unwrap())
    }

    /// Metadata for a node with no data or children, created by transaction `created` and last modified by transaction
    /// `changed`.
    pub(crate) fn stat(&self, created: i64, changed: i64) -> Stat {
        Stat {
            czxid: Zxid(created),
            mzxid: Zxid(changed),
            ctime: self.time(created),
            mtime: self.time(changed),
            pzxid: Zxid(created),
            ..Stat::default()
        }
    }

    /// Like [`Self::stat`], for a node with data.
    pub(crate) fn stat_with_length(&self, created: i64, changed: i64, data_length: i32) -> Stat {
        Stat {
            data_length,
            ..self.stat(created, changed)
        }
    }
}

/// A fixture's lines, excluding comments.
fn lines(text: &'static str) -> impl Iterator<Item = &'static str> {
    text.lines().filter(|line| !line.starts_with('#'))
}

fn frame(line: &'static str) -> Option<Frame> {
    let [name, _source, _connection, direction, payload]: [&str; 5] =
        line.split(' ').collect::<Vec<_>>().try_into().unwrap();
    let direction = match direction {
        ">" => Direction::Request,
        "<" => Direction::Reply,
        "x" => return None,
        other => panic!("unknown direction: {other}"),
    };
    Some(Frame {
        name,
        direction,
        payload: hex::decode(payload).unwrap(),
    })
}

fn between(line: &'static str) -> Between {
    let [step, port, connection, servers, kind, bytes]: [&str; 6] =
        line.split(' ').collect::<Vec<_>>().try_into().unwrap();
    let (sender, receiver) = servers.split_once('>').unwrap();
    let sid = |text: &str| Sid(text.parse().unwrap());
    Between {
        step,
        port: match port {
            "election" => Port::Election,
            "quorum" => Port::Quorum,
            other => panic!("unknown port: {other}"),
        },
        connection: connection.parse().unwrap(),
        opener: sid(sender),
        sender: sid(sender),
        receiver: sid(receiver),
        kind,
        bytes: hex::decode(bytes).unwrap(),
    }
}

/// Parses a line whose first word is a name and whose last word is hex-encoded bytes.
fn named(line: &'static str) -> Named {
    Named {
        name: line.split_once(' ').unwrap().0,
        bytes: hex::decode(line.rsplit_once(' ').unwrap().1).unwrap(),
    }
}

/// Formats bytes in hex, as the fixture files do, so that you can search those files for a failing test's output.
pub(crate) fn hex(bytes: &[u8]) -> String {
    hex::encode(bytes)
}
