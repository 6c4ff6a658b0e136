//! Tells the shell when a quorum comes near a limit that its users share.

use crate::event::Event;
use crate::turn::Turn;
use mq_model::shares::Warning;
use mq_types::QuorumId;

/// How often a state machine measures its limits, in ms.
const WATCH_INTERVAL_MS: u64 = 1_000;

/// Tells the shell when the warnings of a quorum change.
#[derive(Default)]
pub(crate) struct Watch {
    /// When to measure next, on the monotonic clock.
    next_ms: u64,
    told: Vec<Warning>,
}

impl Watch {
    /// Whether it is time to measure. If so, the next interval begins.
    pub(crate) fn is_due(&mut self, now_ms: u64) -> bool {
        let is_due = now_ms >= self.next_ms;
        if is_due {
            self.next_ms = now_ms + WATCH_INTERVAL_MS;
        }
        is_due
    }

    pub(crate) fn tell(&mut self, quorum: QuorumId, warnings: Vec<Warning>, turn: &mut Turn) {
        if warnings != self.told {
            self.told.clone_from(&warnings);
            turn.event(Event::LimitsNear { quorum, warnings });
        }
    }
}
