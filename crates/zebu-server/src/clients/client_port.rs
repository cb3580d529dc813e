//! Opens the client ports.

use std::collections::VecDeque;
use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use zebu_config::{Config, FourLetterWords, Listen};
use zebu_tls::{TlsContext, Use};

use crate::base::listeners::bind;
use crate::base::start_error::StartError;
use crate::ops::words::{self, Word};

/// How long new connections are left waiting while the server loads its data at startup. After this time, they are
/// rejected until loading finishes. Most servers finish sooner, so their clients see only a brief delay.
const REFUSE_AFTER: Duration = Duration::from_millis(100);

/// How long a new connection may stay open without sending anything while the server loads its data.
const SILENCE: Duration = Duration::from_secs(1);
/// Maximum number of silent connections (those that have not sent anything yet) to keep open while the server loads its
/// data. When the limit is reached, the oldest one is closed to make room.
const SILENT_MAX: usize = 64;

/// The open client ports. At least one is open.
pub(crate) struct ClientPorts {
    /// `clientPort`, which may accept TLS too.
    pub(crate) plain: Option<TcpListener>,
    /// `secureClientPort`, which accepts only TLS.
    pub(crate) secure: Option<TcpListener>,
    /// Private key and trusted certificates, if a port accepts TLS.
    pub(crate) tls: Option<Arc<TlsContext>>,
}

impl ClientPorts {
    /// Opens the ports.
    ///
    /// # Errors
    /// If an address is already in use or does not belong to this machine.
    pub(crate) fn open(config: &Config, tls: Option<Arc<TlsContext>>) -> Result<Self, StartError> {
        let open = |listen: Option<Listen>| {
            listen
                .map(|listen| bind(listen, config.client_port_listen_backlog))
                .transpose()
        };
        Ok(Self {
            plain: open(config.client)?,
            secure: open(config.secure_client)?,
            tls,
        })
    }

    /// Runs `load`, closing all new connections in the meantime so that clients try another server instead of waiting.
    ///
    /// A standalone server still responds to four-letter commands, because a failed health check could get the server
    /// restarted before it finishes loading.
    ///
    /// Source: `ZooKeeperServerMain.runFromConfig`. In Java, an ensemble member opens its client port only after
    /// loading (`QuorumPeer.start`).
    pub(crate) fn turn_away_during<T>(&self, config: &Config, load: impl FnOnce() -> T) -> T {
        let is_loaded = AtomicBool::new(false);
        let words = (!config.is_distributed()).then_some(&config.four_letter_words);
        let turn_away = || {
            let mut silent = VecDeque::new();
            while !is_loaded.load(Ordering::Acquire) {
                thread::park_timeout(REFUSE_AFTER);
                if is_loaded.load(Ordering::Acquire) {
                    return;
                }
                let accept = |listener: &Option<TcpListener>| Some(listener.as_ref()?.accept().ok()?.0);
                while accept(&self.secure).is_some() {}
                while let Some(socket) = accept(&self.plain) {
                    if words.is_some_and(|words| !try_answer(&socket, words)) {
                        silent.push_back((socket, Instant::now()));
                    }
                    if silent.len() > SILENT_MAX {
                        silent.pop_front();
                    }
                }
                silent.retain(|(socket, since)| {
                    since.elapsed() < SILENCE && words.is_some_and(|words| !try_answer(socket, words))
                });
            }
        };
        thread::scope(|scope| {
            let thread = thread::Builder::new()
                .name("zebu-loading".into())
                .spawn_scoped(scope, turn_away);
            // Failing to spawn the helper thread is not fatal. New clients then wait until the data is loaded instead
            // of being turned away.
            let thread = thread.ok().map(|thread| thread.thread().clone());
            // This guard stops the helper thread even if `load` panics. Without it, `thread::scope` would wait forever
            // for that thread to finish.
            let _loaded = Finally(|| {
                is_loaded.store(true, Ordering::Release);
                thread.iter().for_each(Thread::unpark);
            });
            load()
        })
    }

    /// Returns the addresses of the plain and secure ports.
    pub(crate) fn addresses(&self) -> std::io::Result<[Option<SocketAddr>; 2]> {
        let address = |listener: &Option<TcpListener>| listener.as_ref().map(TcpListener::local_addr).transpose();
        Ok([address(&self.plain)?, address(&self.secure)?])
    }
}

/// Responds to a four-letter command if one has arrived on a new connection. Returns `false` if nothing has arrived
/// yet.
fn try_answer(mut socket: &TcpStream, allowed: &FourLetterWords) -> bool {
    // Also read any bytes after the four-letter word. Closing a socket that has unread input resets the connection, and
    // the client could then lose the response.
    let mut received = [0; 512];
    let read = socket.set_nonblocking(true).and_then(|()| socket.read(&mut received));
    let word = match read {
        Err(error) if error.kind() == ErrorKind::WouldBlock => return false,
        _ => received.first_chunk().and_then(|bytes| Word::from_bytes(*bytes)),
    };
    // `zebu health startup` asks this first. No four-letter word tells a server that loads from one without a quorum.
    if received.starts_with(b"GET /startupz ") {
        let _ = socket.write_all(b"HTTP/1.0 503 Service Unavailable\r\n\r\nnot started: the data is being loaded\n");
    }
    if let Some(answer) = word.and_then(|word| words::answer_while_loading(word, allowed)) {
        // The socket is non-blocking, but this write needs no retry: the whole response fits in a new socket's send
        // buffer.
        let _ = socket.write_all(answer.as_bytes());
    }
    true
}

/// Guard that calls a function when dropped.
struct Finally<F: FnMut()>(F);

impl<F: FnMut()> Drop for Finally<F> {
    fn drop(&mut self) {
        self.0();
    }
}

/// Reads the private key and the trusted certificates if a client port accepts TLS.
///
/// # Errors
/// If no client port is configured, or if a file is missing or invalid. (Java ZooKeeper starts despite a bad file, and
/// then resets every connection.)
pub(crate) fn tls(config: &Config) -> Result<Option<Arc<TlsContext>>, StartError> {
    if config.client.is_none() && config.secure_client.is_none() {
        return Err(StartError::Config("no clientPort".into()));
    }
    let accepts_tls = config.secure_client.is_some() || config.client_tls.port_unification;
    if !accepts_tls {
        return Ok(None);
    }
    let context = TlsContext::new(config.client_tls.settings.clone(), Use::Accept)
        .map_err(|error| StartError::Config(format!("TLS for clients (settings that begin with ssl.): {error}")))?;
    Ok(Some(Arc::new(context)))
}

#[cfg(test)]
mod tests {
    use zebu_proto::Sid;
    use zebu_testkit::client::{Handshake, Session};
    use zebu_testkit::socket::{connect, word};

    use super::*;

    #[test]
    fn startup_probe_fails_while_the_data_is_loaded() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut probe = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        probe.write_all(b"GET /startupz HTTP/1.0\r\n\r\n").unwrap();
        let (socket, _) = listener.accept().unwrap();
        socket.peek(&mut [0]).unwrap();
        assert!(try_answer(&socket, &FourLetterWords::all()));
        drop(socket);
        assert!(std::io::read_to_string(probe).unwrap().starts_with("HTTP/1.0 503 "));
    }

    /// A standalone server must respond to health checks while it loads its data. Otherwise, if the tree is large, a
    /// supervisor could keep restarting the server before it finishes loading.
    #[test]
    fn words_are_answered_while_a_server_without_an_ensemble_loads_its_data() {
        let dir = tempfile::tempdir().unwrap();
        let mut config = Config::for_test(dir.path());
        let ports = ClientPorts::open(&config, None).unwrap();
        let address = ports.addresses().unwrap()[0].unwrap();
        ports.turn_away_during(&config, || {
            let _silent = connect(address);
            assert_eq!(word(address, b"ruok"), "imok");
            assert_eq!(word(address, b"ruok\n"), "imok");
            assert!(word(address, b"srvr").contains("not currently serving requests"));
            assert!(Session::shake_hands(address, &Handshake::new(30_000)).is_none());
        });
        config.server_id = Some(Sid(1));
        for sid in 1..=2 {
            let membership = &mut config.ensemble.membership;
            membership.add(&format!("server.{sid}"), "127.0.0.1:1:2").unwrap();
        }
        ports.turn_away_during(&config, || {
            let mut socket = connect(address);
            socket.write_all(b"ruok").unwrap();
            assert!(!matches!(socket.read(&mut [0]), Ok(1..)), "it is closed");
        });
    }
}
