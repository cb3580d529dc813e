//! Runs a command through a relay that passes on one request at a time, and causes one fault.

use std::io::{self, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::{Command, Output, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use rustix::process::{Pid, Signal, kill_process};

/// The opcodes of create, delete, setData, setACL, multi, create2, createContainer and createTTL.
const WRITES: [i32; 8] = [1, 2, 5, 7, 14, 15, 19, 21];
const PING: i32 = 11;
const CLOSE: i32 = -11;
const NOT_READ_ONLY: i32 = -119;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    None,
    /// This write and all later ones are refused.
    ReadOnly,
    /// The connection breaks, before or after the server has got the request.
    Loss {
        is_delivered: bool,
        expires: bool,
        /// Whether another client writes before the command is back.
        meets_writer: bool,
    },
    Signal(Signal),
    /// Another client comes first.
    Writer,
}

/// A fault, and the request at which it strikes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Strike {
    pub(super) fault: Fault,
    pub(super) at: u64,
    pub(super) counts_reads: bool,
    /// Whether the server seems to lack zebu's floors and conditions.
    pub(super) is_like_java: bool,
}

struct Relay<'a> {
    server: SocketAddr,
    strike: Strike,
    counted: u64,
    command: Pid,
    writer: &'a mut dyn FnMut(),
}

/// Runs the command, whose server is in `ZEBU_SERVER`.
pub(super) fn run(command: &mut Command, server: SocketAddr, strike: Strike, writer: &mut dyn FnMut()) -> Output {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (own, has_ended) = (listener.local_addr().unwrap(), AtomicBool::new(false));
    command
        .env("ZEBU_SERVER", own.to_string())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let child = command.spawn().unwrap();
    let mut relay = Relay {
        server,
        strike,
        counted: 0,
        command: Pid::from_child(&child),
        writer,
    };
    thread::scope(|scope| {
        let output = scope.spawn(|| {
            let output = child.wait_with_output().unwrap();
            has_ended.store(true, Ordering::SeqCst);
            TcpStream::connect(own).unwrap();
            output
        });
        for client in listener.incoming().take_while(|_| !has_ended.load(Ordering::SeqCst)) {
            // An error is the end of a connection.
            let _ = relay.serve(client.unwrap());
        }
        output.join().unwrap()
    })
}

impl Relay<'_> {
    fn serve(&mut self, mut client: TcpStream) -> io::Result<()> {
        let Strike {
            fault,
            at,
            counts_reads,
            is_like_java,
        } = self.strike;
        client.set_nodelay(true)?;
        let handshake = frame(&mut client)?;
        if self.counted > at && matches!(fault, Fault::Loss { expires: true, .. }) {
            // No timeout, no session, and a password of 16 zeros.
            return client.write_all(&[&[0, 0, 0, 37][..], &[0; 19], &[16], &[0; 17]].concat());
        }
        let mut server = TcpStream::connect(self.server)?;
        server.set_nodelay(true)?;
        let mut ask = |request: &[u8]| server.write_all(request).and_then(|()| frame(&mut server));
        client.write_all(&ask(&handshake)?)?;
        loop {
            let mut request = frame(&mut client)?;
            if is_like_java {
                hide_extensions(&mut request);
            }
            let op = i32::from_be_bytes(request[8..12].try_into().unwrap());
            let counts = WRITES.contains(&op) || (counts_reads && ![PING, CLOSE].contains(&op));
            self.counted += u64::from(counts);
            match fault {
                Fault::ReadOnly if self.counted > at && WRITES.contains(&op) => {
                    client
                        .write_all(&[&[0, 0, 0, 16], &request[4..8], &[0; 8], &NOT_READ_ONLY.to_be_bytes()].concat())?;
                    continue;
                }
                _ if !counts || self.counted != at + 1 => {}
                Fault::Loss {
                    is_delivered,
                    meets_writer,
                    ..
                } => {
                    if is_delivered {
                        ask(&request)?;
                    }
                    if meets_writer {
                        (self.writer)();
                    }
                    return Ok(());
                }
                Fault::Signal(signal) => kill_process(self.command, signal)?,
                Fault::Writer => (self.writer)(),
                Fault::None | Fault::ReadOnly => {}
            }
            client.write_all(&ask(&request)?)?;
        }
    }
}

/// Misspells the paths of zebu's own checks, so that the server refuses them as a Java leader does.
pub(crate) fn hide_extensions(request: &mut [u8]) {
    for at in 0..request.len() {
        if request[at] == b'z' && request[at..].starts_with(b"zebu:") {
            request[at] = b'Z';
        }
    }
}

/// Reads a frame, with its length.
pub(super) fn frame(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    stream.read_exact(&mut length)?;
    let mut frame = vec![0; 4 + u32::from_be_bytes(length) as usize];
    frame[..4].copy_from_slice(&length);
    stream.read_exact(&mut frame[4..]).map(|()| frame)
}
