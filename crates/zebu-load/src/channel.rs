//! A connection that sends bytes and receives frames, with or without TLS.

use std::io::{self, ErrorKind, Read as _, Write};
use std::net::TcpStream;
use std::os::fd::AsRawFd as _;

use mio::unix::SourceFd;
use mio::{Interest, Poll, Token};
use zebu_tls::Records;

use crate::BenchError;
use crate::wire::{self, LENGTH_BYTES};

/// Read buffers, which all connections of a thread can share. Most reads fill only a small part of a buffer, so that
/// part stays in the CPU cache.
pub struct ReadBuffers {
    wire: Vec<u8>,
    /// Decrypted bytes, if the connections use TLS.
    plain: Vec<u8>,
}

impl ReadBuffers {
    /// A socket rarely buffers more than this.
    pub const LARGE_BYTES: usize = 256 << 10;

    /// Creates buffers for reads of up to `bytes`.
    pub fn new(bytes: usize) -> Self {
        let (wire, plain) = (vec![0; bytes], Vec::new());
        Self { wire, plain }
    }
}

/// A connection to a server. It blocks until `Channel::register` is called.
pub struct Channel {
    socket: TcpStream,
    records: Option<Box<Records>>,
    /// The start of an incomplete frame.
    partial: Vec<u8>,
}

impl Channel {
    pub(crate) fn new(socket: TcpStream, records: Option<Records>) -> Self {
        let (records, partial) = (records.map(Box::new), Vec::new());
        Self {
            socket,
            records,
            partial,
        }
    }

    /// Returns the socket.
    pub const fn socket(&self) -> &TcpStream {
        &self.socket
    }

    /// Returns the TLS version and cipher suite, or `None` without TLS.
    pub(crate) fn protection(&self) -> Option<String> {
        self.records.as_ref()?.negotiated()
    }

    /// Stops blocking, and lets `poll` report changes of the socket as `token`.
    pub(crate) fn register(&self, poll: &Poll, token: usize, interest: Interest) -> Result<(), BenchError> {
        let mut source = SourceFd(&self.socket.as_raw_fd());
        let registered = poll.registry().register(&mut source, Token(token), interest);
        registered
            .and_then(|()| self.socket.set_nonblocking(true))
            .map_err(BenchError::Setup)
    }

    /// Reads from the socket once, and passes the payload of each complete frame to `take`. Returns whether the socket
    /// may have more bytes, or `None` if it has none, or none within the time limit of a blocking socket.
    pub(crate) fn receive(
        &mut self,
        buffers: &mut ReadBuffers,
        take: impl FnMut(&[u8]) -> Result<(), BenchError>,
    ) -> Result<Option<bool>, BenchError> {
        let received = match self.socket.read(&mut buffers.wire) {
            Ok(0) => return Err(BenchError::Closed),
            Ok(received) => received,
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(None),
            Err(error) if error.kind() == ErrorKind::Interrupted => return Ok(Some(true)),
            Err(error) => return Err(BenchError::Socket(error)),
        };
        let mut bytes = &buffers.wire[..received];
        if let Some(records) = &mut self.records {
            buffers.plain.clear();
            let decrypted = records.receive(bytes, &mut buffers.plain);
            decrypted.map_err(|error| BenchError::Socket(io::Error::other(error)))?;
            bytes = &buffers.plain;
        }
        cut_frames(&mut self.partial, bytes, take)?;
        Ok(Some(received == buffers.wire.len()))
    }
}

/// Passes the complete frames in `partial` and `bytes` to `take`, and leaves the rest in `partial`.
fn cut_frames(
    partial: &mut Vec<u8>,
    mut bytes: &[u8],
    mut take: impl FnMut(&[u8]) -> Result<(), BenchError>,
) -> Result<(), BenchError> {
    while !partial.is_empty() {
        let wanted = LENGTH_BYTES + wire::payload_length(partial)?.unwrap_or(0);
        if partial.len() == wanted {
            take(&partial[LENGTH_BYTES..])?;
            partial.clear();
        } else if bytes.is_empty() {
            return Ok(());
        } else {
            let (more, rest) = bytes.split_at(bytes.len().min(wanted - partial.len()));
            partial.extend_from_slice(more);
            bytes = rest;
        }
    }
    while let Some(length) = wire::payload_length(bytes)?
        && let Some((frame, rest)) = bytes.split_at_checked(LENGTH_BYTES + length)
    {
        take(&frame[LENGTH_BYTES..])?;
        bytes = rest;
    }
    partial.extend_from_slice(bytes);
    Ok(())
}

impl Write for Channel {
    /// With TLS, [`Write::flush`] sends whatever the socket did not accept.
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match &mut self.records {
            None => self.socket.write(bytes),
            Some(records) => records.send(bytes, &mut self.socket),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match &mut self.records {
            None => Ok(()),
            Some(records) => records.flush(&mut self.socket),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_are_the_same_however_the_bytes_are_divided() {
        let payloads = [vec![1; 16], vec![2; 30], vec![3; 17]];
        let framed = |payload: &Vec<u8>| [&[0, 0, 0, u8::try_from(payload.len()).unwrap()], &payload[..]].concat();
        let bytes: Vec<u8> = payloads.iter().flat_map(framed).collect();
        for size in 1..=bytes.len() {
            let (mut partial, mut found) = (Vec::new(), Vec::new());
            for piece in bytes.chunks(size) {
                let take = |payload: &[u8]| {
                    found.push(payload.to_vec());
                    Ok(())
                };
                cut_frames(&mut partial, piece, take).unwrap();
            }
            assert_eq!((&found[..], partial.len()), (&payloads[..], 0), "pieces of {size}");
        }
    }
}
