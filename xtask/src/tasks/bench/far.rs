//! A relay that makes a server seem far away, as from a laptop.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::channel;
use std::thread;
use std::time::{Duration, Instant};

/// Half of the round trip.
const DELAY: Duration = Duration::from_millis(10);

/// Accepts connections until it is dropped.
pub(super) struct FarLink {
    pub(super) address: SocketAddr,
    is_dropped: Arc<AtomicBool>,
}

impl FarLink {
    pub(super) fn to(server: SocketAddr) -> io::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let (address, is_dropped) = (listener.local_addr()?, Arc::new(AtomicBool::new(false)));
        let must_end = is_dropped.clone();
        // After an error, the clients fail, and with them the measurement.
        thread::spawn(move || -> io::Result<()> {
            for client in listener.incoming().take_while(|_| !must_end.load(Ordering::SeqCst)) {
                let (client, server) = (client?, TcpStream::connect(server)?);
                carry(client.try_clone()?, server.try_clone()?)?;
                carry(server, client)?;
            }
            Ok(())
        });
        Ok(Self { address, is_dropped })
    }
}

impl Drop for FarLink {
    fn drop(&mut self) {
        self.is_dropped.store(true, Ordering::SeqCst);
        // This wakes the listener, unless it has ended already.
        let _ = TcpStream::connect(self.address);
    }
}

/// Passes the bytes on with a delay, but without a limit on the bandwidth.
fn carry(mut source: TcpStream, mut sink: TcpStream) -> io::Result<()> {
    sink.set_nodelay(true)?;
    let (sender, on_the_way) = channel();
    thread::spawn(move || {
        let mut buffer = vec![0; 256 << 10];
        while let Ok(count @ 1..) = source.read(&mut buffer)
            && sender.send((Instant::now() + DELAY, buffer[..count].to_vec())).is_ok()
        {}
    });
    thread::spawn(move || {
        for (due, bytes) in on_the_way {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            sink.write_all(&bytes)?;
        }
        sink.shutdown(Shutdown::Write)
    });
    Ok(())
}
