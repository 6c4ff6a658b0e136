//! Decides whether the wall clock is believed.
//!
//! Retention deletes records by age, so a wall clock that is days ahead would delete them too early, and for good. A
//! clock that has jumped is therefore not believed until it has run steadily for a while, in which a person or NTP can
//! correct it. A jump while the broker is down counts too: the shell stores a [`ClockNote`], with which the next
//! process begins.

use mq_model::Now;

/// A wall clock is believed if it differs from the expected time by at most this much, in ms. A broker that was down,
/// or a machine that was suspended, for less than a day is no jump.
pub(crate) const JUMP_MS: u64 = 24 * 60 * 60 * 1_000;
/// How far an append time may lie ahead of this broker's clock and still be plausible, in ms. This clock may be behind,
/// and the leader's clock ahead, each by up to [`JUMP_MS`] without being noticed.
pub(crate) const APPEND_TIME_AHEAD_MS_MAX: i64 = 2 * JUMP_MS as i64;
/// How often the shell is given a note to store, in ms.
const NOTE_INTERVAL_MS: u64 = 60_000;

/// The state of a broker's wall clock, which outlives the process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockNote {
    /// The time that the wall clock should show, in ms since the Unix epoch: its time when it was last believed, plus
    /// the time that has passed since by the monotonic clock.
    pub expected_ms: i64,
    /// The time that the wall clock did show, in ms since the Unix epoch. Equals `expected_ms` if the clock is
    /// believed.
    pub shown_ms: i64,
    /// For how long the clock has run steadily since it jumped, in ms; 0 if it is believed.
    pub steady_ms: u64,
}

impl ClockNote {
    /// The note of a clock that is believed.
    pub fn believed(wall_ms: i64) -> ClockNote {
        ClockNote { expected_ms: wall_ms, shown_ms: wall_ms, steady_ms: 0 }
    }

    /// Whether the clock is believed.
    pub fn is_believed(&self) -> bool {
        self.expected_ms == self.shown_ms
    }

    /// How far the clock is ahead of the expected time, in ms; negative: behind.
    pub fn ahead_ms(&self) -> i64 {
        self.shown_ms.saturating_sub(self.expected_ms)
    }
}

/// A jump of the wall clock, after which the clock is not believed for a while.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ClockJump {
    /// How far the clock is ahead of the expected time, in ms; negative: behind.
    pub(crate) ahead_ms: i64,
    /// Whether the clock jumped forward while the broker was running. The clock may have been behind before, and
    /// entries appended until now may have times that are too early.
    pub(crate) went_forward: bool,
}

/// Watches the wall clock.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClockGuard {
    /// For how long a clock that has jumped must run steadily until it is believed again, in ms.
    pause_ms: u64,
    /// The state of the clock in the last turn, or when the broker last ran; `None`: this is a new broker's first turn.
    note: Option<ClockNote>,
    /// The monotonic time of the last turn; `None`: there was none in this process.
    last_turn_ms: Option<u64>,
    /// When the next note is due, on the monotonic clock.
    next_note_ms: u64,
}

impl ClockGuard {
    /// Begins with the note that was stored when the broker last ran.
    pub(crate) fn new(pause_ms: u64, note: Option<ClockNote>) -> ClockGuard {
        ClockGuard { pause_ms, note, last_turn_ms: None, next_note_ms: 0 }
    }

    /// Takes the time of a turn. Returns the jump, if the clock has jumped since the last turn and is not believed
    /// now.
    pub(crate) fn observe(&mut self, now: Now) -> Option<ClockJump> {
        let is_running = self.last_turn_ms.is_some();
        let passed_ms = now.monotonic_ms.saturating_sub(self.last_turn_ms.unwrap_or(now.monotonic_ms));
        self.last_turn_ms = Some(now.monotonic_ms);
        let note = self.note.filter(|_| is_running || !mq_types::planted!("start_believes_the_clock"));
        let before = note.unwrap_or(ClockNote::believed(now.wall_ms));
        let steady_clock_ms = before.shown_ms.saturating_add_unsigned(passed_ms);
        let is_steady = now.wall_ms.abs_diff(steady_clock_ms) <= JUMP_MS;
        let mut note = ClockNote {
            expected_ms: before.expected_ms.saturating_add_unsigned(passed_ms),
            shown_ms: now.wall_ms,
            steady_ms: if is_steady { before.steady_ms.saturating_add(passed_ms) } else { 0 },
        };
        if note.ahead_ms().unsigned_abs() <= JUMP_MS || note.steady_ms >= self.pause_ms {
            note = ClockNote::believed(now.wall_ms);
        }
        self.note = Some(note);
        if !is_steady || note.is_believed() != before.is_believed() {
            self.next_note_ms = now.monotonic_ms;
        }
        let jump = ClockJump {
            ahead_ms: note.ahead_ms(),
            went_forward: is_running && now.wall_ms > steady_clock_ms,
        };
        (!is_steady && !note.is_believed()).then_some(jump)
    }

    /// The note to store now; `None`: none is due.
    pub(crate) fn take_due_note(&mut self, now: Now) -> Option<ClockNote> {
        let is_due = now.monotonic_ms >= self.next_note_ms;
        if is_due {
            self.next_note_ms = now.monotonic_ms.saturating_add(NOTE_INTERVAL_MS);
        }
        self.note.filter(|_| is_due)
    }

    /// The wall time by which age is judged; `None` while the clock is not believed.
    pub(crate) fn believed_ms(&self) -> Option<i64> {
        self.note.filter(ClockNote::is_believed).map(|note| note.shown_ms)
    }

    /// The latest plausible append time, in ms since the Unix epoch.
    pub(crate) fn plausible_time_ms_max(&self, now: Now) -> i64 {
        let expected_ms = self.note.map_or(now.wall_ms, |note| note.expected_ms);
        expected_ms.saturating_add(APPEND_TIME_AHEAD_MS_MAX)
    }

    /// The expected time, if the wall clock was set back and is not believed; `None` otherwise.
    pub(crate) fn expected_wall_ms(&self) -> Option<i64> {
        self.note.filter(|note| note.ahead_ms() < 0).map(|note| note.expected_ms)
    }
}

#[cfg(test)]
mod tests;
