//! The floor: the least that a durable server must do. On one thread, it reads requests, appends them to a file, syncs
//! and replies. It keeps no tree, so its rate is the ceiling for writes on this machine and this disk.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::net::TcpListener;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::time::{Duration, Instant};

use mio::unix::SourceFd;
use mio::{Events, Interest, Poll, Token};

use crate::stand_in::{Client, READ_BYTES};

/// The file is written once at the start and then overwritten in a circle, so that no sync changes its metadata.
const FILE_BYTES: u64 = 64 << 20;
/// Larger writes would make the kernel cache the file in larger units, which are slower to sync.
const PIECE_BYTES: usize = 16 << 10;
/// What a real record has beside the request: header, digest and checksum.
const RECORD_OVERHEAD: [u8; 50] = [0; 50];
/// How long the patient floor waits at most. All clients of a load are back long before, unless the load has ended.
const PATIENCE: Duration = Duration::from_millis(5);
const LISTENER: Token = Token(usize::MAX);

/// When the floor begins a sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Temper {
    /// As soon as it has a request.
    Plain,
    /// When all clients that the last sync has answered are back.
    Patient,
}

struct Writer {
    client: Client,
    replies: Vec<u8>,
    /// The number of the sync after which this client was last answered.
    answered_in: Option<u64>,
}

/// A server that only makes requests durable.
pub struct Floor {
    file: File,
    position: u64,
    records: Vec<u8>,
    /// The connections, by the numbers of their file descriptors.
    writers: Vec<Option<Writer>>,
    waiting: Vec<usize>,
    syncs: u64,
    /// Number of clients that the last sync has answered, and that have not come back.
    missing: usize,
}

impl Floor {
    /// Creates the log file, which must not exist.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn create(path: &Path) -> io::Result<Self> {
        let file = File::create_new(path)?;
        for offset in (0..FILE_BYTES).step_by(PIECE_BYTES) {
            file.write_all_at(&[0; PIECE_BYTES], offset)?;
        }
        file.sync_all()?;
        Ok(Self {
            file,
            position: 0,
            records: Vec::new(),
            writers: Vec::new(),
            waiting: Vec::new(),
            syncs: 0,
            missing: 0,
        })
    }

    /// Serves the generator's pipelined loads until the process ends.
    ///
    /// # Errors
    /// If the system refuses a socket or a poller, or the file cannot be written.
    pub fn serve(mut self, listener: &TcpListener, temper: Temper) -> io::Result<()> {
        let (mut poll, mut events) = (Poll::new()?, Events::with_capacity(1024));
        let (mut input, mut until) = (vec![0; READ_BYTES], Instant::now());
        listener.set_nonblocking(true)?;
        let descriptor = listener.as_raw_fd();
        poll.registry()
            .register(&mut SourceFd(&descriptor), LISTENER, Interest::READABLE)?;
        loop {
            let limit = (!self.waiting.is_empty()).then(|| until.saturating_duration_since(Instant::now()));
            match poll.poll(&mut events, limit) {
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                polled => polled?,
            }
            for event in &events {
                match event.token() {
                    LISTENER => self.accept(listener, &poll)?,
                    Token(number) => self.receive(number, event.is_read_closed(), &mut input),
                }
            }
            let waits = temper == Temper::Patient && self.missing > 0 && Instant::now() < until;
            if !waits && !self.waiting.is_empty() {
                self.sync()?;
                self.reply();
                until = Instant::now() + PATIENCE;
            }
        }
    }

    fn accept(&mut self, listener: &TcpListener, poll: &Poll) -> io::Result<()> {
        loop {
            let socket = match listener.accept() {
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                accepted => accepted?.0,
            };
            socket.set_nodelay(true)?;
            socket.set_nonblocking(true)?;
            let descriptor = socket.as_raw_fd();
            let number = descriptor.unsigned_abs() as usize;
            poll.registry()
                .register(&mut SourceFd(&descriptor), Token(number), Interest::READABLE)?;
            self.writers.resize_with(self.writers.len().max(number + 1), || None);
            self.writers[number] = Some(Writer {
                client: Client::new(socket),
                replies: Vec::new(),
                answered_in: None,
            });
        }
    }

    fn receive(&mut self, number: usize, is_closed: bool, input: &mut [u8]) {
        let Some(writer) = &mut self.writers[number] else {
            return;
        };
        let was_waiting = !writer.replies.is_empty();
        let append = |request: &[u8]| {
            self.records.extend_from_slice(request);
            self.records.extend_from_slice(&RECORD_OVERHEAD);
        };
        let has_ended = is_closed || writer.client.receive(input, &mut writer.replies, append).is_err();
        if has_ended || !was_waiting && !writer.replies.is_empty() {
            self.missing -= usize::from(writer.answered_in.take() == Some(self.syncs));
            self.waiting.extend((!has_ended).then_some(number));
        }
        if has_ended {
            self.writers[number] = None;
        }
    }

    fn sync(&mut self) -> io::Result<()> {
        let bytes = self.records.len() as u64;
        if self.position + bytes > FILE_BYTES {
            self.position = 0;
        }
        self.file.write_all_at(&self.records, self.position)?;
        self.position += bytes;
        self.records.clear();
        self.syncs += 1;
        self.file.sync_data()
    }

    fn reply(&mut self) {
        self.missing = 0;
        for number in self.waiting.drain(..) {
            let slot = &mut self.writers[number];
            let Some(writer) = slot.as_mut().filter(|writer| !writer.replies.is_empty()) else {
                continue;
            };
            if writer.client.send(&writer.replies).is_err() {
                *slot = None;
                continue;
            }
            writer.replies.clear();
            writer.answered_in = Some(self.syncs);
            self.missing += 1;
        }
    }
}
