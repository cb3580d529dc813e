//! Starts threads that the server depends on: if one of them panics, the server stops.

use std::sync::Arc;
use std::thread::JoinHandle;

use crate::base::activity::{self, Activity};
use crate::base::exit::{ExitCode, Fatal};
use crate::state::shared::Shared;

/// Starts a thread that the server depends on. If the thread panics, the server stops.
///
/// # Errors
/// If the thread cannot be started.
pub(crate) fn guarded(
    shared: &Arc<Shared>,
    name: &str,
    run: impl FnOnce() + Send + 'static,
) -> std::io::Result<JoinHandle<()>> {
    let shared = shared.clone();
    let thread_name = name.to_owned();
    std::thread::Builder::new().name(name.into()).spawn(move || {
        activity::begin(Activity::Idle);
        if std::panic::catch_unwind(std::panic::AssertUnwindSafe(run)).is_err() {
            let message = format!("the thread {thread_name} has panicked; this is a bug in zebu");
            shared.fail(Fatal {
                code: ExitCode::UnexpectedError,
                message,
            });
        }
    })
}

/// A guard that stops the server if the async task holding it panics.
///
/// Every task needs this guard, because the runtime would otherwise just drop the task and leave its connection
/// registered. Catching panics with a wrapper would also work, but would double the size of each task.
pub(crate) struct PanicGuard(Arc<Shared>);

impl PanicGuard {
    pub(crate) fn new(shared: &Arc<Shared>) -> Self {
        Self(shared.clone())
    }
}

impl Drop for PanicGuard {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.fail(Fatal {
                code: ExitCode::UnexpectedError,
                message: "a task that serves connections has panicked; this is a bug in zebu".into(),
            });
        }
    }
}
