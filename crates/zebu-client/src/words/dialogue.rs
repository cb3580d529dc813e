//! Several lines on one connection without a session, each with its answer.

use std::io::{self, BufRead as _, BufReader, Read as _};
use std::time::Duration;

use zebu_tls::TlsContext;

use super::ANSWER_BYTES_MAX;
use crate::channel::{Channel, too_late};
use crate::servers::Server;

/// A connection on which the server answers each line with a line.
pub struct Dialogue(BufReader<Channel>);

impl Dialogue {
    /// Connects to a server. `within` limits the time for that, and for each later read and write.
    ///
    /// # Errors
    /// If the server cannot be reached.
    pub fn open(server: &Server, tls: Option<&TlsContext>, within: Duration) -> io::Result<Self> {
        let channel = Channel::open(server, tls, within)?;
        channel.set_read_timeout(within)?;
        Ok(Self(BufReader::new(channel)))
    }

    /// Sends a line that is not the last one, and returns the next line of the server.
    ///
    /// # Errors
    /// If the connection fails, or the server is silent for too long.
    pub fn ask(&mut self, line: &str) -> io::Result<Vec<u8>> {
        self.0.get_mut().send(line.as_bytes())?;
        let mut answer = Vec::new();
        let read = self.limited().read_until(b'\n', &mut answer);
        finish(read, answer)
    }

    /// Sends the last line, and returns all that the server sends until it closes the connection.
    ///
    /// # Errors
    /// See [`Dialogue::ask`].
    pub fn end_with(mut self, line: &str) -> io::Result<Vec<u8>> {
        self.0.get_mut().send(line.as_bytes())?;
        let mut answer = Vec::new();
        let read = self.limited().read_to_end(&mut answer);
        finish(read, answer)
    }

    fn limited(&mut self) -> io::Take<&mut BufReader<Channel>> {
        (&mut self.0).take(ANSWER_BYTES_MAX as u64)
    }
}

fn finish(read: io::Result<usize>, answer: Vec<u8>) -> io::Result<Vec<u8>> {
    match read {
        Ok(_) => Ok(answer),
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Err(too_late()),
        Err(error) => Err(error),
    }
}
