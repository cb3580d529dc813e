//! A Tokio runtime that can be dropped on any thread.

use std::ops::Deref;
use std::time::Duration;

use tokio::runtime::{Handle, Runtime};

/// A Tokio runtime that shuts down in the background when dropped. A plain [`Runtime`] waits for its threads, and
/// panics if dropped from async code, for example when a program starts a server inside a task.
#[derive(Debug)]
pub struct BackgroundRuntime {
    handle: Handle,
    /// `None` only while this value is being dropped.
    runtime: Option<Runtime>,
}

impl BackgroundRuntime {
    /// Shuts down the runtime and waits up to `limit` for its tasks to finish.
    pub fn shutdown_timeout(mut self, limit: Duration) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_timeout(limit);
        }
    }
}

impl From<Runtime> for BackgroundRuntime {
    fn from(runtime: Runtime) -> Self {
        Self {
            handle: runtime.handle().clone(),
            runtime: Some(runtime),
        }
    }
}

impl Deref for BackgroundRuntime {
    type Target = Handle;

    fn deref(&self) -> &Handle {
        &self.handle
    }
}

impl Drop for BackgroundRuntime {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}
