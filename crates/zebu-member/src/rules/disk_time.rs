//! How long this server's disk takes for a sync, which decides how long an election takes.

use zebu_proto::Millis;

#[derive(Debug, Default)]
pub(crate) struct DiskTime {
    /// The duration and the end of the last write.
    took_ms: u64,
    ended_at: Millis,
    /// When the present write to the log began.
    logging_since: Option<Millis>,
    /// When the present probe began. An idle server writes nothing else that would show a slow disk.
    probing_since: Option<Millis>,
}

impl DiskTime {
    /// Notes that a write to the log begins.
    pub(crate) const fn logs(&mut self, now: Millis) {
        self.logging_since = Some(now);
    }

    /// Notes that the write to the log is durable.
    pub(crate) fn logged(&mut self, now: Millis) {
        let since = self.logging_since.take();
        self.ended(since, now);
    }

    /// Notes that a probe begins and returns `true`, unless the disk has been used since `silent_since`.
    pub(super) fn begin_probe(&mut self, silent_since: Millis, now: Millis) -> bool {
        let is_needed = self.ended_at <= silent_since && self.logging_since.or(self.probing_since).is_none();
        if is_needed {
            self.probing_since = Some(now);
        }
        is_needed
    }

    pub(crate) fn probed(&mut self, now: Millis) {
        let since = self.probing_since.take();
        self.ended(since, now);
    }

    fn ended(&mut self, since: Option<Millis>, now: Millis) {
        if let Some(since) = since {
            (self.took_ms, self.ended_at) = (now.since(since), now);
        }
    }

    /// Returns the time of the last write, or that of one in progress if it is longer already.
    pub(super) fn sync_ms(&self, now: Millis) -> u64 {
        let in_progress = [self.logging_since, self.probing_since].into_iter().flatten();
        in_progress.map(|since| now.since(since)).fold(self.took_ms, u64::max)
    }
}
