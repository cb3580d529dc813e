//! Request bodies.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use tokio::time::Instant;

/// Minimum average upload rate for a request body, in bytes per second. Without a minimum, a client could hold its
/// connection forever by sending one byte at a time.
///
/// The time limit for the whole body starts out equal to the timeout for one chunk. It is extended by one second each
/// time this many bytes arrive.
const BYTES_PER_SECOND_MIN: u64 = 1024;

/// A request body. It is read from the socket on demand, as the request handler consumes it.
#[derive(Debug)]
pub struct Body {
    source: Source,
    /// Maximum time to wait for the next chunk of the body.
    portion_time: Duration,
    /// Time spent waiting for the client so far.
    waited: Duration,
    received_bytes: u64,
}

#[derive(Debug)]
enum Source {
    Client(Incoming),
    Given(Option<Bytes>),
}

/// Why a request body cannot be read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BodyError {
    /// The body is longer than the service accepts.
    #[error("the body of the request is longer than {0} bytes")]
    TooLong(usize),
    /// The client is sending the body too slowly.
    #[error("the client did not send the body of the request in time")]
    TooSlow,
    /// The connection closed before the end of the body, or a chunk length is invalid.
    #[error("the body of the request is incomplete")]
    Incomplete(#[source] hyper::Error),
}

impl Body {
    pub(crate) const fn of_client(incoming: Incoming, portion_time: Duration) -> Self {
        Self::new(Source::Client(incoming), portion_time)
    }

    const fn new(source: Source, portion_time: Duration) -> Self {
        Self {
            source,
            portion_time,
            waited: Duration::ZERO,
            received_bytes: 0,
        }
    }

    /// Returns the next chunk, or `None` at the end of the body. A chunk is at most about 64 KiB.
    ///
    /// # Errors
    /// If the client is too slow, or the body is incomplete.
    pub async fn next(&mut self) -> Option<Result<Bytes, BodyError>> {
        let incoming = match &mut self.source {
            Source::Given(bytes) => return bytes.take().map(Ok),
            Source::Client(incoming) => incoming,
        };
        let earned = Duration::from_secs(self.received_bytes / BYTES_PER_SECOND_MIN);
        let time = self
            .portion_time
            .min((self.portion_time + earned).saturating_sub(self.waited));
        let begin = Instant::now();
        loop {
            let Ok(frame) = tokio::time::timeout_at(begin + time, incoming.frame()).await else {
                return Some(Err(BodyError::TooSlow));
            };
            let frame = match frame? {
                Ok(frame) => frame,
                Err(error) => return Some(Err(BodyError::Incomplete(error))),
            };
            // Skip any trailer fields after the body.
            if let Ok(bytes) = frame.into_data() {
                self.waited += begin.elapsed();
                self.received_bytes += bytes.len() as u64;
                return Some(Ok(bytes));
            }
        }
    }

    /// Reads the whole body.
    ///
    /// # Errors
    /// If the body is longer than `bytes_max`, the client is too slow, or the body is incomplete.
    pub async fn read(&mut self, bytes_max: usize) -> Result<Bytes, BodyError> {
        let mut whole = BytesMut::new();
        while let Some(portion) = self.next().await {
            let portion = portion?;
            if portion.len() > bytes_max - whole.len() {
                return Err(BodyError::TooLong(bytes_max));
            }
            whole.extend_from_slice(&portion);
        }
        Ok(whole.freeze())
    }
}

impl From<Bytes> for Body {
    fn from(bytes: Bytes) -> Self {
        Self::new(Source::Given(Some(bytes)), Duration::ZERO)
    }
}
