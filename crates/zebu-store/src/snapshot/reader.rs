//! Loads a snapshot.

use std::io::{self, Read};
use std::path::Path;
use std::sync::Arc;

use simd_adler32::Adler32;
use zebu_proto::jute::{DecodeError, DecodeErrorKind, Reader};
use zebu_proto::snapshot::{HEADER, NodeRecord};
use zebu_proto::{AclList, SessionId, Zxid};

use super::{SEAL_BYTES, SEAL_END, Sections, SnapshotDigest, source, xerial};
use crate::recover::{RecoverySink, SinkError};
use crate::{Compression, Disk, SnapshotFile, SnapshotProblem, StoreError};

/// Initial size of the buffer for uncompressed bytes. The buffer grows if a record is longer.
const BUFFER_BYTES: usize = 256 << 10;
/// Maximum length of the optional data (the tree digest and the last zxid) that follows a snapshot's first checksum.
/// Large enough for version 1 of the digest format, which stores the digest as a string.
const SECTIONS_BYTES_MAX: usize = 1024;

/// Summary of a loaded snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Loaded {
    pub(crate) sessions: u64,
    pub(crate) nodes: u64,
    pub(crate) sections: Sections,
}

/// Returns whether a file looks complete, using the same quick test as Java ZooKeeper. A Java server writes a snapshot
/// directly under its final name, so an interrupted write leaves an incomplete file that must be ignored.
pub(crate) fn looks_whole(disk: &dyn Disk, snapshot: &SnapshotFile) -> Result<bool, StoreError> {
    let read = |error| StoreError::io("read", &snapshot.path, error);
    let file = disk.open(&snapshot.path).map_err(read)?;
    let mut start = [0; 8];
    let mut end = [0; SEAL_END.len()];
    if snapshot.len < 10 {
        return Ok(false);
    }
    let count = file.read_at(&mut start, 0).map_err(read)?;
    Ok(match snapshot.compression {
        Compression::None => {
            let at = snapshot.len - SEAL_END.len() as u64;
            file.read_at(&mut end, at).map_err(read)? == end.len() && end == SEAL_END
        }
        Compression::Gz => count >= 2 && start[..2] == [0x1f, 0x8b],
        Compression::Snappy => count == 8 && start == xerial::HEADER[..8],
    })
}

/// Returns whether a compressed snapshot that failed to load with `error` is truncated rather than damaged. Always
/// returns `false` for an uncompressed snapshot, which [`looks_whole`] has already checked for truncation.
pub(crate) fn is_cut_short(disk: &dyn Disk, snapshot: &SnapshotFile, error: &StoreError) -> bool {
    let StoreError::Snapshot { problem, .. } = error else {
        return false;
    };
    snapshot.compression != Compression::None
        && match problem {
            SnapshotProblem::Short(_) => !contents_look_whole(disk, snapshot),
            SnapshotProblem::Compression(error) => error.kind() == io::ErrorKind::UnexpectedEof,
            _ => false,
        }
}

/// Returns whether a snapshot's uncompressed contents end the way a complete snapshot does.
fn contents_look_whole(disk: &dyn Disk, snapshot: &SnapshotFile) -> bool {
    let Ok(file) = disk.open(&snapshot.path) else {
        return false;
    };
    let mut contents = source::open(file, snapshot.compression);
    let mut buffer = vec![0; BUFFER_BYTES];
    let mut end = Vec::new();
    while let Ok(count @ 1..) = contents.read(&mut buffer) {
        end.extend_from_slice(&buffer[count.saturating_sub(SEAL_END.len())..count]);
        end.drain(..end.len().saturating_sub(SEAL_END.len()));
    }
    end == SEAL_END
}

/// Passes the entire contents of `snapshot` to `sink`, which must be empty, and verifies all checksums.
///
/// # Errors
/// If the snapshot is damaged, or `sink` rejects the data. The state of the sink is then undefined.
pub(crate) fn load(
    disk: &dyn Disk,
    snapshot: &SnapshotFile,
    record_bytes_max: usize,
    sink: &mut dyn RecoverySink,
) -> Result<Loaded, StoreError> {
    let open = |error| StoreError::io("open", &snapshot.path, error);
    let file = disk.open(&snapshot.path).map_err(open)?;
    let mut stream = Stream {
        source: source::open(file, snapshot.compression),
        path: &snapshot.path,
        compressed: snapshot.compression != Compression::None,
        record_bytes_max,
        buffer: Vec::new(),
        buffer_bytes: match snapshot.compression {
            Compression::None => usize::try_from(snapshot.len).map_or(BUFFER_BYTES, |len| len.min(BUFFER_BYTES)),
            _ => BUFFER_BYTES,
        },
        filled: 0,
        read: 0,
        hashed: 0,
        buffer_offset: 0,
        checksum: Adler32::new(),
    };
    stream.header()?;
    let sessions = stream.sessions(sink)?;
    stream.acls(sink)?;
    let nodes = stream.nodes(sink)?;
    stream.seal()?;
    let sections = stream.sections()?;
    if let Some(digest) = sections.digest {
        sink.digest(digest);
    }
    sink.loaded(snapshot.zxid).map_err(|source| {
        let offset = stream.offset();
        let source = Arc::new(source);
        stream.problem(SnapshotProblem::Rejected { offset, source })
    })?;
    Ok(Loaded {
        sessions,
        nodes,
        sections,
    })
}

/// Result of decoding one record: whether more records follow, and what the sink returned.
enum Step {
    More(Result<(), SinkError>),
    Last(Result<(), SinkError>),
}

/// Size of the optional snapshot section that holds the last zxid, including the section's checksum and end mark.
const LAST_ZXID_BYTES: usize = 8 + SEAL_BYTES;

/// A snapshot's uncompressed bytes and their checksum.
struct Stream<'a> {
    source: Box<dyn Read>,
    path: &'a Path,
    compressed: bool,
    record_bytes_max: usize,
    buffer: Vec<u8>,
    /// Initial length of `buffer`. For an uncompressed snapshot, this is capped at the file size.
    buffer_bytes: usize,
    /// Number of bytes in `buffer` that contain data.
    filled: usize,
    /// Number of bytes in `buffer` that have been decoded.
    read: usize,
    /// Number of bytes in `buffer` that have been added to the checksum.
    hashed: usize,
    /// Offset of `buffer` in the uncompressed stream.
    buffer_offset: u64,
    checksum: Adler32,
}

impl Stream<'_> {
    fn header(&mut self) -> Result<(), StoreError> {
        while self.filled < HEADER.len() {
            if !self.fill()? {
                return Err(self.ends_early());
            }
        }
        if self.buffer[..4] != HEADER[..4] {
            return Err(self.problem(SnapshotProblem::Header));
        }
        self.read = HEADER.len();
        Ok(())
    }

    fn sessions(&mut self, sink: &mut dyn RecoverySink) -> Result<u64, StoreError> {
        let count = self.count("sessions")?;
        self.each(count, |reader| {
            let id = SessionId(reader.long("id")?);
            let timeout_ms = reader.int("timeout")?;
            Ok(sink.session(id, timeout_ms))
        })?;
        Ok(count)
    }

    fn acls(&mut self, sink: &mut dyn RecoverySink) -> Result<(), StoreError> {
        let count = self.count("acls")?;
        self.each(count, |reader| {
            let key = reader.long("key")?;
            let null = reader.error("acl", DecodeErrorKind::Null);
            let list = AclList::decode(reader)?.ok_or(null)?;
            Ok(sink.acl(key, list))
        })
    }

    fn nodes(&mut self, sink: &mut dyn RecoverySink) -> Result<u64, StoreError> {
        let mut nodes = 0;
        self.records(|reader| {
            let Some(node) = NodeRecord::decode(reader)? else {
                return Ok(Step::Last(Ok(())));
            };
            nodes += 1;
            Ok(Step::More(sink.node(node)))
        })?;
        Ok(nodes)
    }

    fn count(&mut self, field: &'static str) -> Result<u64, StoreError> {
        let mut count = 0;
        self.records(|reader| {
            count = reader.count(field)?.unwrap_or(0);
            Ok(Step::Last(Ok(())))
        })?;
        Ok(count as u64)
    }

    /// Decodes `count` records.
    fn each(
        &mut self,
        count: u64,
        mut decode: impl FnMut(&mut Reader<'_>) -> Result<Result<(), SinkError>, DecodeError>,
    ) -> Result<(), StoreError> {
        let mut left = count;
        if left == 0 {
            return Ok(());
        }
        self.records(|reader| {
            let result = decode(reader)?;
            left -= 1;
            Ok(if left == 0 {
                Step::Last(result)
            } else {
                Step::More(result)
            })
        })
    }

    /// Decodes records until `decode` returns [`Step::Last`]. If a record extends beyond the buffered bytes, more bytes
    /// are read and the record is decoded again from its start.
    fn records(
        &mut self,
        mut decode: impl FnMut(&mut Reader<'_>) -> Result<Step, DecodeError>,
    ) -> Result<(), StoreError> {
        loop {
            let mut reader = Reader::new(&self.buffer[self.read..self.filled]);
            let mut done = 0;
            let stopped = loop {
                match decode(&mut reader) {
                    Ok(Step::More(Ok(()))) => done = reader.offset(),
                    stopped => break stopped,
                }
            };
            let end = reader.offset();
            self.read += done;
            let offset = self.offset();
            match stopped {
                Ok(Step::Last(Ok(()))) => {
                    self.read += end - done;
                    return Ok(());
                }
                Ok(Step::More(Err(source)) | Step::Last(Err(source))) => {
                    let source = Arc::new(source);
                    return Err(self.problem(SnapshotProblem::Rejected { offset, source }));
                }
                // Unreachable, because the inner loop continues after every successful `Step::More`.
                Ok(Step::More(Ok(()))) => {}
                Err(error) if error.kind == DecodeErrorKind::Short => {
                    if !self.fill()? {
                        return Err(self.ends_early());
                    }
                }
                Err(source) => return Err(self.problem(SnapshotProblem::Record { offset, source })),
            }
        }
    }

    /// Reads and verifies a seal: a checksum of all preceding bytes, followed by an end mark.
    fn seal(&mut self) -> Result<(), StoreError> {
        while self.filled - self.read < SEAL_BYTES {
            if !self.fill()? {
                return Err(self.ends_early());
            }
        }
        self.hash();
        let seal = &self.buffer[self.read..][..SEAL_BYTES];
        let wanted = i64::from(self.checksum.finish()).to_be_bytes();
        if seal[..8] != wanted || seal[8..] != SEAL_END {
            let offset = self.offset();
            return Err(self.problem(SnapshotProblem::Checksum(offset)));
        }
        self.read += SEAL_BYTES;
        Ok(())
    }

    fn sections(&mut self) -> Result<Sections, StoreError> {
        let start = self.offset();
        while self.filled - self.read < SECTIONS_BYTES_MAX && self.fill()? {}
        let mut sections = Sections::default();
        let mut left = self.filled - self.read;
        if left > LAST_ZXID_BYTES {
            sections.digest = self.digest(start)?;
            self.seal()?;
            left = self.filled - self.read;
        }
        if left == LAST_ZXID_BYTES {
            let mut reader = Reader::new(&self.buffer[self.read..self.filled]);
            let zxid = reader.long("lastZxid");
            let zxid = zxid.map_err(|_| self.problem(SnapshotProblem::Sections(start)))?;
            self.read += 8;
            sections.last_zxid = Some(Zxid(zxid));
            self.seal()?;
            left = 0;
        }
        if left > 0 {
            return Err(self.problem(SnapshotProblem::Sections(start)));
        }
        Ok(sections)
    }

    /// Reads the tree digest. Returns `None` for version 1 digests, which are strings and can no longer be compared.
    fn digest(&mut self, start: u64) -> Result<Option<SnapshotDigest>, StoreError> {
        let mut reader = Reader::new(&self.buffer[self.read..self.filled]);
        let mut decode = || {
            let zxid = Zxid(reader.long("zxid")?);
            let version = reader.int("digestVersion")?;
            if version < 2 {
                reader.buffer("digest")?;
                return Ok(None);
            }
            let digest = reader.long("digest")?.cast_unsigned();
            Ok(Some(SnapshotDigest { zxid, version, digest }))
        };
        let digest = decode().map_err(|_: DecodeError| self.problem(SnapshotProblem::Sections(start)))?;
        let bytes = reader.offset();
        self.read += bytes;
        Ok(digest)
    }

    fn offset(&self) -> u64 {
        self.buffer_offset + self.read as u64
    }

    /// Adds the decoded bytes to the checksum.
    fn hash(&mut self) {
        self.checksum.write(&self.buffer[self.hashed..self.read]);
        self.hashed = self.read;
    }

    /// Reads more bytes into the buffer. Returns `false` at the end of the stream.
    fn fill(&mut self) -> Result<bool, StoreError> {
        self.hash();
        self.buffer.copy_within(self.read..self.filled, 0);
        self.buffer_offset += self.read as u64;
        self.filled -= self.read;
        self.read = 0;
        self.hashed = 0;
        if self.filled > self.record_bytes_max {
            let problem = SnapshotProblem::TooLong {
                offset: self.buffer_offset,
                limit: self.record_bytes_max,
            };
            return Err(self.problem(problem));
        }
        // If a record does not fit, grow the buffer to twice the amount of data currently in it. Do not size the buffer
        // from the record's length field, which may be corrupt.
        let room = self.buffer_bytes.max(self.filled * 2);
        if self.buffer.len() < room {
            self.buffer.resize(room, 0);
        }
        loop {
            match self.source.read(&mut self.buffer[self.filled..]) {
                Ok(0) => return Ok(false),
                Ok(count) => {
                    self.filled += count;
                    return Ok(true);
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) if self.compressed => {
                    return Err(self.problem(SnapshotProblem::Compression(Arc::new(error))));
                }
                Err(error) => return Err(StoreError::io("read", self.path, error)),
            }
        }
    }

    fn ends_early(&self) -> StoreError {
        self.problem(SnapshotProblem::Short(self.buffer_offset + self.filled as u64))
    }

    fn problem(&self, problem: SnapshotProblem) -> StoreError {
        StoreError::Snapshot {
            path: self.path.into(),
            problem,
        }
    }
}
