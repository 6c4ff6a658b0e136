//! Judges the answers to acks, and notes what they and the answers to an operator promise.

use super::account::{Lock, Moment};
use super::{Pending, QueueJudge};
use crate::sometimes;
use mq_model::queues::{Ack, Operation, Token, Verdict};

impl QueueJudge {
    pub(super) fn acknowledged(
        &mut self,
        queue: usize,
        (token, ack): (Token, &Ack),
        is_lost: bool,
        pending: &Pending,
        moment: Moment,
    ) -> Result<(), String> {
        let (verdict, options) = (ack.verdict(), self.accounts[queue].options);
        let lock = |acks_max| {
            self.valid_lock(queue, token.offset, acks_max, moment).filter(|it| it.from_us < pending.at_us)
        };
        let is_valid = lock((verdict != Verdict::Renew).into()).is_some_and(|lock| lock.token == token);
        if let Some(other) = lock(0).filter(|lock| lock.token != token && !is_lost) {
            return Err(format!("Q3: {verdict:?} of {token:?} counts during {other:?}"));
        }
        if token.secret == 0 && !is_lost {
            return Err(format!("Q3: {verdict:?} of {token:?} counts, but the token has no secret"));
        }
        let is_known_alive = moment.term.is_some_and(|term| self.is_produced_to(term, token.offset))
            && !self.may_be_removed(queue, token.offset);
        let fate = self.accounts[queue].fate(token.offset);
        if is_known_alive && fate.grants.is_empty() && !is_lost {
            return Err(format!("Q3: {verdict:?} of {token:?} counts, but the job was never delivered"));
        }
        if is_lost {
            sometimes!("an ack came too late");
            fate.accepts_count -= u32::from(verdict == Verdict::Accept);
            return if is_valid {
                Err(format!("Q3: {verdict:?} of {token:?} is lost, but its lock is valid"))
            } else {
                Ok(())
            };
        }
        match (verdict, moment.term) {
            (Verdict::Accept, _) => _ = fate.settled.get_or_insert(moment),
            (Verdict::Reject, _) => {
                fate.rejected.get_or_insert(moment);
                if is_valid {
                    self.note_rejection(queue, token.offset, moment);
                }
            }
            (Verdict::Renew, Some(term)) => {
                if token.term < term {
                    sometimes!("a lock outlived its leader");
                }
                let until_ms = pending.now.monotonic_ms + options.lock_ms;
                fate.lock = Some(Lock { token, term, from_us: pending.at_us, until_ms });
            }
            (Verdict::Release, _) if is_valid => {
                // The last attempt is repeated for each excused failure. A later leader cannot tell the repeats apart.
                let may_repeat = token.attempts + 1 >= options.attempts_max;
                if !may_repeat || moment.term == Some(token.term) {
                    fate.releases_count += 1;
                }
                if !may_repeat || fate.releases_count >= options.attempts_max {
                    fate.attempts = Some((token.attempts + 1, moment));
                }
                // With key order, a leader that does not know the key yet puts nothing off.
                let delay_ms = ack.delay_ms.filter(|_| !options.has_key_order && !self.has_wrong_clocks);
                fate.put_off = delay_ms.map(|delay_ms| (pending.now.wall_ms + i64::from(delay_ms), moment));
            }
            (Verdict::Postpone, _) if is_valid => {
                sometimes!("a job was postponed");
                // With key order, a leader whose scans fail does not know the key, and puts nothing off.
                let is_exact = !self.has_wrong_clocks && !options.has_key_order;
                fate.put_off =
                    is_exact.then_some((pending.now.wall_ms + ack.postpone_ms.cast_signed(), moment));
            }
            _ => {}
        }
        Ok(())
    }

    /// An operator's change is committed. `end`: the high watermark when it was asked for.
    pub(super) fn changed(&mut self, queue: usize, operation: &Operation, end: u64, moment: Moment) {
        let settled = match operation {
            Operation::Settle(which) => {
                which.offsets.iter().copied().filter(|offset| *offset < end).collect()
            }
            Operation::Purge(false) => {
                sometimes!("a queue was purged");
                let fates = &self.accounts[queue].fates;
                let is_untouched = |offset: &u64| fates.get(offset).is_none_or(|fate| fate.grants.is_empty());
                let untouched = self.jobs.range(..end).map(|(offset, _)| *offset).filter(is_untouched);
                untouched.filter(|offset| !self.may_have_died(queue, *offset)).collect()
            }
            _ => Vec::new(),
        };
        for offset in settled {
            self.accounts[queue].fate(offset).settled.get_or_insert(moment);
        }
    }
}
