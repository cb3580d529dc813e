//! Waits for a server to start.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use crate::open;

/// Delay between attempts, and hence the resolution of the measured startup time. Two attempts per millisecond cost the
/// starting server only a few percent of one core.
const PAUSE: Duration = Duration::from_micros(500);

/// Timeout for the response to a four-letter command. It is short so that the retry comes quickly: a server that is
/// still starting may accept the connection but drop the request. Anything shorter would be too tight on a busy
/// machine.
const WORD_TIMEOUT: Duration = Duration::from_millis(100);

/// Maximum number of bytes to read from a response. A complete response is about 200 bytes long.
const ANSWER_BYTES_MAX: u64 = 4096;

/// Polls `server` with `srvr` until it reports that it is serving clients, then waits until it grants a session. Closes
/// the session and returns the time at which it was opened.
///
/// An open session is the strongest evidence that a server works: it has read its data directory, and has written and
/// flushed its first transaction. `srvr` comes first because a Java server may never answer a ConnectRequest received
/// during startup.
///
/// # Errors
/// If the server does not open a session within `limit`.
pub fn until_serving(server: SocketAddr, limit: Duration) -> io::Result<SystemTime> {
    let start = Instant::now();
    loop {
        if reports_its_mode(server)
            && let Ok(session) = open(server)
        {
            let served_at = SystemTime::now();
            // Ignore errors: the start time has already been measured, and the next command will report a failing
            // server.
            let _ = session.close();
            return Ok(served_at);
        }
        if start.elapsed() >= limit {
            let text = format!("{server} did not serve within {} s", limit.as_secs());
            return Err(io::Error::new(io::ErrorKind::TimedOut, text));
        }
        thread::sleep(PAUSE);
    }
}

/// Returns whether the response to `srvr` contains the server's mode. A starting server sends an error message or
/// nothing.
fn reports_its_mode(server: SocketAddr) -> bool {
    srvr(server).is_ok_and(|answer| answer.contains("Mode:"))
}

fn srvr(server: SocketAddr) -> io::Result<String> {
    let mut stream = TcpStream::connect_timeout(&server, WORD_TIMEOUT)?;
    stream.set_read_timeout(Some(WORD_TIMEOUT))?;
    stream.write_all(b"srvr")?;
    let mut answer = String::new();
    stream.take(ANSWER_BYTES_MAX).read_to_string(&mut answer)?;
    Ok(answer)
}
