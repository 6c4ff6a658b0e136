//! How long one record has been waiting although a worker has room. Health reports a long wait.

use mq_types::Offset;

/// After how long a wait is reported, in ms.
const REPORTED_AFTER_MS: u64 = 60_000;
/// For how long a worker that polls is assumed to have room after it has got nothing, in ms.
const POLL_INTERVAL_MAX_MS: u64 = 30_000;

#[derive(Default)]
pub(super) struct WaitClock {
    wait: Option<Wait>,
    /// Until when a worker that polls is assumed to have room.
    polled_until_ms: Option<u64>,
}

struct Wait {
    offset: Offset,
    since_ms: u64,
}

impl WaitClock {
    pub(super) fn note_empty_poll(&mut self, now_ms: u64) {
        self.polled_until_ms = Some(now_ms + POLL_INTERVAL_MAX_MS);
    }

    pub(super) fn is_polled(&self) -> bool {
        self.polled_until_ms.is_some()
    }

    /// When a wait may end because no worker polls any more.
    pub(super) fn alarm_ms(&self) -> Option<u64> {
        self.wait.as_ref().and(self.polled_until_ms)
    }

    pub(super) fn expire(&mut self, now_ms: u64) {
        self.polled_until_ms.take_if(|until_ms| *until_ms <= now_ms);
    }

    /// Notes the oldest record that is withheld from a worker with room. Returns whether its wait is to be reported.
    pub(super) fn observe(&mut self, offset: Offset, now_ms: u64) -> bool {
        self.wait.take_if(|wait| wait.offset != offset);
        now_ms >= self.wait.get_or_insert(Wait { offset, since_ms: now_ms }).since_ms + REPORTED_AFTER_MS
    }

    /// No record is withheld.
    pub(super) fn stop(&mut self) {
        self.wait = None;
    }
}
