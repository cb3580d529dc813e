//! Captures what the current test thread logs.

use std::fmt::{Debug, Write};
use std::sync::{Arc, OnceLock};

use parking_lot::{Mutex, MutexGuard};
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::{Dispatch, Event, Level, Metadata, Subscriber};

/// The captured log. Each event of level `info` or above is one line that starts with the level.
#[derive(Clone)]
pub struct CapturedLog(Arc<Mutex<String>>);

impl Default for CapturedLog {
    fn default() -> Self {
        // While there is only one subscriber, `tracing` asks the thread that first reaches a log line whether anybody wants
        // it, and keeps the answer. That thread may belong to a test that captures nothing.
        static SECOND: OnceLock<Dispatch> = OnceLock::new();
        SECOND.get_or_init(|| Dispatch::new(Self(Arc::default())));
        Self(Arc::default())
    }
}

impl CapturedLog {
    /// Returns what was logged since the last call.
    pub fn take(&self) -> String {
        std::mem::take(&mut self.0.lock())
    }
}

impl Subscriber for CapturedLog {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        *metadata.level() <= Level::INFO
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn event(&self, event: &Event<'_>) {
        let mut line = Line(self.0.lock());
        line.0.push_str(event.metadata().level().as_str());
        event.record(&mut line);
        line.0.push('\n');
    }

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}

struct Line<'a>(MutexGuard<'a, String>);

impl Visit for Line<'_> {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        write!(self.0, " {}={value:?}", field.name()).expect("writing to a string");
    }
}
