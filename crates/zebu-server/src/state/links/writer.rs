//! Lets another thread drive the sending side of a link while the link's own thread is occupied.
//!
//! With TLS, only the link's task can write to the socket. Its thread may be running a long step of the node, decoding a
//! large transaction, or waiting for the tree's lock.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, OnceLock, Weak};
use std::task::{Context, Poll, Waker};

use parking_lot::Mutex;

/// A handle to the future that writes a link's queue to its socket.
#[derive(Default)]
pub(crate) struct Writer(OnceLock<Weak<Mutex<State>>>);

struct State {
    /// `None` once it has ended.
    sending: Option<Pin<Box<dyn Future<Output = io::Result<()>> + Send>>>,
    result: Poll<io::Result<()>>,
    /// Wakes the task that owns the future, whichever thread has polled it last.
    waker: Waker,
}

impl State {
    fn advance(&mut self) {
        let Some(sending) = &mut self.sending else { return };
        self.result = sending.as_mut().poll(&mut Context::from_waker(&self.waker));
        if self.result.is_ready() {
            self.sending = None;
            self.waker.wake_by_ref();
        }
    }
}

impl Writer {
    /// Runs `sending` to its end. Call this once for each link.
    pub(crate) async fn run(&self, sending: impl Future<Output = io::Result<()>> + Send + 'static) -> io::Result<()> {
        let state = Arc::new(Mutex::new(State {
            sending: Some(Box::pin(sending)),
            result: Poll::Pending,
            waker: Waker::noop().clone(),
        }));
        let _ = self.0.set(Arc::downgrade(&state));
        poll_fn(|context| {
            let mut state = state.lock();
            state.waker.clone_from(context.waker());
            state.advance();
            std::mem::replace(&mut state.result, Poll::Pending)
        })
        .await
    }

    /// Sends on the calling thread what the socket takes at once, unless the task is doing so.
    pub(super) fn help(&self) {
        if let Some(state) = self.0.get().and_then(Weak::upgrade)
            && let Some(mut state) = state.try_lock()
        {
            state.advance();
        }
    }
}
