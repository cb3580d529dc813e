//! Connections without a session. The public functions are for `#[test]`s, and panic on any error or timeout.

use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use crate::wait::PATIENCE;

/// Opens a connection without sending anything.
#[track_caller]
pub fn connect(address: SocketAddr) -> TcpStream {
    connect_within(address, PATIENCE).expect("the server listens")
}

/// Sends a four-letter word, which may be followed by any bytes, and reads the complete reply.
#[track_caller]
pub fn word(address: SocketAddr, word: &[u8]) -> String {
    let mut socket = connect(address);
    socket.write_all(word).expect("the connection is open");
    read_all(&mut socket)
}

/// Reads text until the server closes the connection.
#[track_caller]
pub fn read_all(socket: &mut TcpStream) -> String {
    let mut answer = String::new();
    socket
        .read_to_string(&mut answer)
        .expect("text, and then the end of the connection");
    answer
}

/// Opens a connection. `limit` applies separately to connecting, and to each read and write.
pub(crate) fn connect_within(address: SocketAddr, limit: Duration) -> io::Result<TcpStream> {
    let socket = TcpStream::connect_timeout(&address, limit)?;
    socket.set_nodelay(true)?;
    socket.set_read_timeout(Some(limit))?;
    socket.set_write_timeout(Some(limit))?;
    Ok(socket)
}
