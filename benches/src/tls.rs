//! TLS connections for the load generator, built on rustls.

use std::fmt;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::sync::Arc;

use rustls::client::Resumption;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use crate::BenchError;

/// Maximum number of encrypted bytes per socket read. A socket rarely buffers more than this.
pub(crate) const WIRE_BYTES: usize = 256 << 10;

/// TLS settings and certificates for the generator's connections.
#[derive(Clone)]
pub struct Tls {
    config: Arc<ClientConfig>,
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tls").finish_non_exhaustive()
    }
}

impl Tls {
    /// Reads certificates from PEM files. `authorities` holds the CAs that signed the servers' certificates. `client`
    /// holds the client certificate and its private key, for servers that require one.
    ///
    /// Every connection performs a full handshake, because TLS sessions are never resumed.
    ///
    /// # Errors
    /// [`BenchError::Certificate`] if a file cannot be read or used.
    pub fn from_files(authorities: &Path, client: Option<&Path>) -> Result<Self, BenchError> {
        let broken = |path: &Path, problem: &dyn fmt::Display| BenchError::Certificate {
            path: path.display().to_string(),
            problem: problem.to_string(),
        };
        let certificates = |path: &Path| -> Result<Vec<CertificateDer<'static>>, BenchError> {
            let found: Result<Vec<_>, _> = CertificateDer::pem_file_iter(path)
                .map_err(|error| broken(path, &error))?
                .collect();
            let found = found.map_err(|error| broken(path, &error))?;
            match found.is_empty() {
                true => Err(broken(path, &"the file contains no certificate")),
                false => Ok(found),
            }
        };
        let mut roots = RootCertStore::empty();
        for certificate in certificates(authorities)? {
            roots.add(certificate).map_err(|error| broken(authorities, &error))?;
        }
        let config = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
            .with_safe_default_protocol_versions()
            .expect("the provider supports the versions that the library enables")
            .with_root_certificates(roots);
        let mut config = match client {
            None => config.with_no_client_auth(),
            Some(path) => {
                let key = PrivateKeyDer::from_pem_file(path).map_err(|error| broken(path, &error))?;
                config
                    .with_client_auth_cert(certificates(path)?, key)
                    .map_err(|error| broken(path, &error))?
            }
        };
        config.resumption = Resumption::disabled();
        Ok(Self {
            config: Arc::new(config),
        })
    }

    fn shake_hands(&self, server: SocketAddr, mut socket: TcpStream) -> io::Result<Stream> {
        let mut connection =
            ClientConnection::new(self.config.clone(), server.ip().into()).map_err(io::Error::other)?;
        connection.set_buffer_limit(None);
        while connection.is_handshaking() {
            connection.complete_io(&mut socket)?;
        }
        Ok(Stream::Tls(Box::new(StreamOwned::new(connection, socket))))
    }
}

/// A blocking connection to a server.
#[derive(Debug)]
pub(crate) enum Stream {
    Plain(TcpStream),
    Tls(Box<StreamOwned<ClientConnection, TcpStream>>),
}

impl Stream {
    /// Encrypts the connection if `tls` is given. Returns after the TLS handshake.
    pub(crate) fn new(server: SocketAddr, socket: TcpStream, tls: Option<&Tls>) -> io::Result<Self> {
        match tls {
            None => Ok(Self::Plain(socket)),
            Some(tls) => tls.shake_hands(server, socket),
        }
    }

    /// Returns the negotiated TLS version and cipher suite, or `None` without TLS.
    pub(crate) fn protection(&self) -> Option<String> {
        let Self::Tls(stream) = self else { return None };
        let version = stream.conn.protocol_version()?;
        let suite = stream.conn.negotiated_cipher_suite()?;
        Some(format!("{version:?} {:?}", suite.suite()))
    }
}

impl Read for Stream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Plain(stream) => stream.read(buffer),
            Self::Tls(stream) => stream.read(buffer),
        }
    }
}

impl Write for Stream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Plain(stream) => stream.write(bytes),
            Self::Tls(stream) => stream.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Self::Plain(stream) => stream.flush(),
            Self::Tls(stream) => stream.flush(),
        }
    }
}

/// A connection that never blocks.
#[derive(Debug)]
pub(crate) struct Channel {
    socket: mio::net::TcpStream,
    tls: Option<Box<ClientConnection>>,
}

/// Result of a read from a [`Channel`].
#[derive(Debug, Clone, Copy)]
pub(crate) struct Received {
    /// Number of bytes written to the caller's buffer. With TLS, this is 0 if only a part of a record has arrived.
    pub(crate) bytes: usize,
    /// Whether the socket may contain more bytes. If not, the poller reports when more data arrives.
    pub(crate) has_more: bool,
}

impl Channel {
    pub(crate) fn new(stream: Stream) -> io::Result<Self> {
        let (socket, tls) = match stream {
            Stream::Plain(socket) => (socket, None),
            Stream::Tls(stream) => {
                let StreamOwned { conn, sock } = *stream;
                (sock, Some(Box::new(conn)))
            }
        };
        socket.set_nonblocking(true)?;
        Ok(Self {
            socket: mio::net::TcpStream::from_std(socket),
            tls,
        })
    }

    pub(crate) fn into_blocking(self) -> io::Result<Stream> {
        let socket = TcpStream::from(self.socket);
        socket.set_nonblocking(false)?;
        Ok(match self.tls {
            None => Stream::Plain(socket),
            Some(connection) => Stream::Tls(Box::new(StreamOwned::new(*connection, socket))),
        })
    }

    /// Returns the socket, for registration with a poller.
    pub(crate) fn socket(&mut self) -> &mut mio::net::TcpStream {
        &mut self.socket
    }

    /// Reads from the socket once. `wire` is a temporary buffer for encrypted bytes. `buffer` must be longer than
    /// `wire` by at least the length of a TLS record.
    ///
    /// # Errors
    /// [`ErrorKind::UnexpectedEof`] if the server closed the connection. Any other socket error is passed through,
    /// including [`ErrorKind::WouldBlock`].
    pub(crate) fn read(&mut self, buffer: &mut [u8], wire: &mut [u8]) -> io::Result<Received> {
        let Some(tls) = &mut self.tls else {
            let bytes = at_least_one(self.socket.read(buffer)?)?;
            return Ok(Received {
                bytes,
                has_more: bytes == buffer.len(),
            });
        };
        let received = at_least_one(self.socket.read(wire)?)?;
        let mut encrypted = &wire[..received];
        let mut bytes = 0;
        while !encrypted.is_empty() {
            // After the server has closed the TLS connection, rustls accepts no more bytes and returns 0.
            at_least_one(tls.read_tls(&mut encrypted)?)?;
            let state = tls.process_new_packets().map_err(io::Error::other)?;
            let content = state.plaintext_bytes_to_read();
            tls.reader().read_exact(&mut buffer[bytes..bytes + content])?;
            bytes += content;
        }
        Ok(Received {
            bytes,
            has_more: received == wire.len(),
        })
    }
}

fn at_least_one(bytes: usize) -> io::Result<usize> {
    match bytes {
        0 => Err(ErrorKind::UnexpectedEof.into()),
        _ => Ok(bytes),
    }
}

impl Write for Channel {
    /// Writes to the socket. With TLS, all bytes are encrypted at once; [`Write::flush`] sends whatever the socket did
    /// not accept.
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match &mut self.tls {
            None => self.socket.write(bytes),
            Some(tls) => tls.writer().write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        if let Some(tls) = &mut self.tls {
            while tls.wants_write() {
                tls.write_tls(&mut self.socket)?;
            }
        }
        Ok(())
    }
}
