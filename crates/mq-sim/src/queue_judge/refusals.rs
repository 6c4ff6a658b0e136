//! Judges the batches that a full queue refuses.

use super::account::Moment;
use super::{Pending, QueueJudge, Scene};
use crate::sometimes;
use mq_model::pressure::{Pressure, StateKind};

/// For how long a new leader certainly waits for the consumers of its predecessor, in ms.
const WAIT_MS_MIN: u64 = 900;
/// Only the second queue has limits.
const QUEUE: usize = 1;

impl QueueJudge {
    pub(super) fn note_pressure(&mut self, pressure: Pressure, scene: &Scene<'_>) {
        if pressure.is_full(StateKind::Deliveries) {
            self.few_locks_until_us.insert(scene.process, u64::MAX);
        } else if let Some(until_us) = self.few_locks_until_us.get_mut(&scene.process) {
            *until_us = scene.now_us.min(*until_us);
        }
    }

    pub(super) fn check_refusal(
        &self,
        pending: &Pending,
        moment: Moment,
        scene: &Scene<'_>,
    ) -> Result<(), String> {
        sometimes!("a full queue refused a batch");
        let has_few_locks =
            self.few_locks_until_us.get(&scene.process).is_some_and(|until_us| pending.at_us <= *until_us);
        if !has_few_locks
            && let Some(greedy) = self.greedy(QUEUE, moment).find(|it| it.since_us < pending.at_us)
        {
            return Err(format!("Q16: a batch is refused in spite of {greedy:?}"));
        }
        let Some(term) = moment.term else { return Ok(()) };
        let led_ms = moment.now.monotonic_ms - self.serves_since_ms[&term];
        let mut tokens = self.accounts[QUEUE].fates.values().flat_map(|fate| fate.grants.keys());
        match led_ms < WAIT_MS_MIN && tokens.any(|token| token.term < term) {
            true => Err(format!("Q16: the leader of term {term} refuses a batch after only {led_ms} ms")),
            false => Ok(()),
        }
    }
}
