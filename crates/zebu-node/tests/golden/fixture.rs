//! Reads recorded traffic between Java clients and a Java server.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Release {
    V380,
    V395,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Direction {
    Request,
    /// A reply or an event.
    Reply,
    /// The server closed the connection.
    ClosedByServer,
    /// The client closed the connection, or the connection broke.
    ClosedByClient,
}

/// A recorded frame without its length prefix, or the end of a connection.
pub(super) struct Frame {
    pub(super) name: &'static str,
    pub(super) connection: u64,
    pub(super) direction: Direction,
    pub(super) payload: Vec<u8>,
}

/// A log record.
pub(super) struct Logged {
    pub(super) name: &'static str,
    pub(super) bytes: Vec<u8>,
}

pub(super) struct Run {
    pub(super) release: Release,
    pub(super) frames: Vec<Frame>,
    /// The log records. The first one has zxid 1.
    pub(super) log: Vec<Logged>,
}

impl Run {
    pub(super) fn v380() -> Self {
        Self::load(
            Release::V380,
            include_str!("../../../zebu-proto/testdata/wire-3.8.0.txt"),
            include_str!("../../../zebu-proto/testdata/log-3.8.0.txt"),
        )
    }

    pub(super) fn v395() -> Self {
        Self::load(
            Release::V395,
            include_str!("../../../zebu-proto/testdata/wire-3.9.5.txt"),
            include_str!("../../../zebu-proto/testdata/log-3.9.5.txt"),
        )
    }

    fn load(release: Release, wire: &'static str, log: &'static str) -> Self {
        let lines = |text: &'static str| text.lines().filter(|line| !line.starts_with('#'));
        Self {
            release,
            frames: lines(wire).map(frame).collect(),
            log: lines(log).map(logged).collect(),
        }
    }

    /// Returns the wall-clock time at which a transaction was proposed, in milliseconds. For transactions past the end
    /// of the recording, returns the last recorded transaction's time.
    pub(super) fn time(&self, zxid: i64) -> i64 {
        let index = usize::try_from(zxid - 1).unwrap().min(self.log.len() - 1);
        i64::from_be_bytes(self.log[index].bytes[20..28].try_into().unwrap())
    }

    /// Returns the id of the first session.
    pub(super) fn first_session(&self) -> i64 {
        i64::from_be_bytes(self.log[0].bytes[..8].try_into().unwrap())
    }
}

fn frame(line: &'static str) -> Frame {
    let [name, _source, connection, direction, payload]: [&str; 5] =
        line.split(' ').collect::<Vec<_>>().try_into().unwrap();
    let (direction, payload) = match (direction, payload) {
        (">", payload) => (Direction::Request, hex::decode(payload).unwrap()),
        ("<", payload) => (Direction::Reply, hex::decode(payload).unwrap()),
        ("x", "closed") => (Direction::ClosedByServer, Vec::new()),
        ("x", "gone" | "cut") => (Direction::ClosedByClient, Vec::new()),
        other => panic!("{other:?}"),
    };
    Frame {
        name,
        connection: connection.parse().unwrap(),
        direction,
        payload,
    }
}

fn logged(line: &'static str) -> Logged {
    let [name, _zxid, record]: [&str; 3] = line.split(' ').collect::<Vec<_>>().try_into().unwrap();
    Logged {
        name,
        bytes: hex::decode(record).unwrap(),
    }
}
