//! Judges the batches that a full queue refuses.

use super::account::Moment;
use super::{Pending, QueueJudge};
use crate::sometimes;

/// For how long a new leader certainly waits for the consumers of its predecessor, in ms.
const WAIT_MS_MIN: u64 = 900;
/// Only the second queue has limits.
const QUEUE: usize = 1;

impl QueueJudge {
    pub(super) fn check_refusal(&self, pending: &Pending, moment: Moment) -> Result<(), String> {
        sometimes!("a full queue refused a batch");
        if !self.may_have_held_back(pending.at_us, moment)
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
