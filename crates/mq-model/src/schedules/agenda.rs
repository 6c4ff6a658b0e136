//! When the leader of one partition is to offer which ticks. The broker and the simulator make the offers.
//!
//! A new agenda knows no last ticks. Its first offer for a schedule that has fired before is refused, and the reply corrects it.

use super::timing::is_missed;
use super::{StoredSchedule, Timing};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The pause after a failed offer doubles within these bounds, because thousands of schedules may share one full queue. It stays
/// far below the time after which a tick counts as missed.
const RETRY_MS_MIN: u64 = 500;
const RETRY_MS_MAX: u64 = 8_000;

/// A tick to offer to the partition.
#[derive(Clone, Debug)]
pub struct DueTick {
    /// The schedule, as the offering broker knows it.
    pub schedule: Arc<StoredSchedule>,
    /// The time of the tick, in ms since the Unix epoch.
    pub at_ms: i64,
    /// The tick before it. The partition takes the offer only if that is its last.
    pub last_ms: Option<i64>,
}

/// The schedules of one partition, for one term of its leader.
#[derive(Debug, Default)]
pub struct Agenda {
    entries: BTreeMap<String, Entry>,
    /// The time of the last call, by which a clock that was set back is noticed.
    seen_ms: i64,
    /// No entry is due before this time; `None`: there is no further tick.
    wake_ms: Option<i64>,
}

#[derive(Debug)]
struct Entry {
    schedule: Arc<StoredSchedule>,
    timing: Timing,
    last_ms: Option<i64>,
    tick_ms: Option<i64>,
    /// No offer is made before this time.
    held_until_ms: i64,
    /// The pause after the next failure.
    retry_ms: u64,
}

impl Entry {
    fn plan(&mut self, now_ms: i64) {
        self.tick_ms = self.timing.next_tick(self.last_ms, now_ms);
    }

    fn wake_ms(&self) -> Option<i64> {
        Some(self.tick_ms?.max(self.held_until_ms))
    }

    fn is_due(&self, now_ms: i64) -> bool {
        self.wake_ms().is_some_and(|wake_ms| wake_ms <= now_ms)
    }
}

impl Agenda {
    /// Replaces the schedules by those that now write to the partition and are not paused.
    pub fn follow(&mut self, schedules: &[Arc<StoredSchedule>], now_ms: i64) {
        let mut earlier = std::mem::take(&mut self.entries);
        for schedule in schedules {
            let name = &schedule.definition.name;
            let entry = match earlier.remove(name) {
                Some(entry) if entry.schedule.revision == schedule.revision => entry,
                _ => {
                    // Health reports a schedule whose timing this version cannot read.
                    let Ok(timing) = Timing::of(schedule) else { continue };
                    let tick_ms = timing.next_tick(None, now_ms);
                    Entry {
                        schedule: Arc::clone(schedule),
                        timing,
                        last_ms: None,
                        tick_ms,
                        held_until_ms: i64::MIN,
                        retry_ms: RETRY_MS_MIN,
                    }
                }
            };
            self.entries.insert(name.clone(), entry);
        }

        self.seen_ms = self.seen_ms.max(now_ms);
        self.find_wake();
    }

    /// No tick is due before this time, unless the clock is set back; `None`: there is no further tick.
    pub fn wake_ms(&self) -> Option<i64> {
        self.wake_ms
    }

    /// The ticks to offer now, at most one for each schedule. A tick is returned again until [`Agenda::answered`] is called.
    pub fn due(&mut self, now_ms: i64) -> Vec<DueTick> {
        let was_set_back = now_ms < std::mem::replace(&mut self.seen_ms, now_ms);
        if !was_set_back && self.wake_ms.is_none_or(|wake_ms| now_ms < wake_ms) {
            return Vec::new();
        }

        let mut due = Vec::new();
        for entry in self.entries.values_mut() {
            if was_set_back {
                entry.held_until_ms = i64::MIN;
            }
            if was_set_back || entry.tick_ms.is_some_and(|tick_ms| is_missed(tick_ms, now_ms)) {
                entry.plan(now_ms);
            }
            if let Some(at_ms) = entry.tick_ms
                && entry.is_due(now_ms)
            {
                due.push(DueTick { schedule: Arc::clone(&entry.schedule), at_ms, last_ms: entry.last_ms });
            }
        }
        self.find_wake();
        due
    }

    /// Takes the schedule's last tick from the partition's reply to an offer.
    pub fn answered(&mut self, name: &str, last_ms: Option<i64>, now_ms: i64) {
        let Some(entry) = self.entries.get_mut(name) else { return };
        entry.last_ms = last_ms;
        entry.retry_ms = RETRY_MS_MIN;
        entry.plan(now_ms);

        self.seen_ms = self.seen_ms.max(now_ms);
        self.wake_ms = self.wake_ms.into_iter().chain(entry.wake_ms()).min();
    }

    /// An offer for this schedule has failed, or has no reply. It is made again after a pause.
    pub fn failed(&mut self, name: &str, now_ms: i64) {
        let Some(entry) = self.entries.get_mut(name) else { return };
        let pause_ms = entry.retry_ms;
        entry.retry_ms = RETRY_MS_MAX.min(2 * pause_ms);
        self.hold(name, pause_ms, now_ms);
    }

    /// Makes no offer for this schedule during the pause, which ends early if the clock is set back.
    pub fn hold(&mut self, name: &str, pause_ms: u64, now_ms: i64) {
        self.seen_ms = self.seen_ms.max(now_ms);
        if let Some(entry) = self.entries.get_mut(name) {
            entry.held_until_ms = now_ms.saturating_add_unsigned(pause_ms);
        }
    }

    fn find_wake(&mut self) {
        self.wake_ms = self.entries.values().filter_map(Entry::wake_ms).min();
    }
}
