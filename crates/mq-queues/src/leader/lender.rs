//! The token bucket of a queue with `rate.max`. The leader of the topic's first partition keeps it, and lends *permits* to the leaders
//! of all partitions, including itself. A fixed share for each partition would waste those of the empty ones.
//!
//! A permit is used at most [`validity_ms`] after it was lent, and a borrower that is late by [`lateness_ms`] loses nothing. The
//! interval between permits allows for both, so no period has more deliveries than the rate and the burst allow. Both times grow
//! with the borrower's round trip, so slow disks or distant brokers lower the rate, and do not stop the queue.

use mq_model::api::RETRY_SOON_MS;
use mq_model::config::{NS_PER_MS, Rate, Throttle};
use mq_model::queues::{Borrow, Loan, LoanId};
use mq_types::planted;
use std::collections::VecDeque;

/// The longest that any permit is valid, in ms.
const VALIDITY_MS_MAX: u64 = 1_000;
/// Loans are this far apart at high rates, in ms, so that one request brings many permits.
const WAIT_MS_MIN: u64 = 5;
/// A borrower asks again after this time at the latest, in ms, because the rate may have been raised.
const WAIT_MS_MAX: u64 = 1_000;
/// For how long after its time a borrower keeps its place in the line, in ms.
const PATIENCE_MS: u64 = 100;

/// For how long a permit can be used after the borrower has asked for it, in ms. The clocks of brokers need not agree on that.
pub(super) fn validity_ms(rate: Rate, round_trip_ms: u64) -> u64 {
    (rate.period_ms / 20).max(round_trip_ms.saturating_mul(3)).min(VALIDITY_MS_MAX)
}

fn lateness_ms(rate: Rate, round_trip_ms: u64) -> u64 {
    (rate.period_ms / 50).max(round_trip_ms.saturating_mul(2)).min(VALIDITY_MS_MAX)
}

/// The bucket's times are signed, because it may be in debt.
fn ns_of(ms: u64) -> i128 {
    i128::from(ms) * i128::from(NS_PER_MS)
}

/// The greatest sum of validity and lateness that any loan has had within the last period. Every period that contains such a loan
/// must allow for it.
#[derive(Default)]
struct Slack {
    /// The loans whose slack no later one has reached, oldest first. Their slacks differ, so there are at most
    /// `2 * VALIDITY_MS_MAX`.
    peaks: VecDeque<Peak>,
}

struct Peak {
    slack_ms: u64,
    lent_at_ms: u64,
}

impl Slack {
    fn including(&mut self, slack_ms: u64, rate: Rate, now_ms: u64) -> u64 {
        // The present period counts. That of an earlier rate could keep its slack for a month.
        let kept_ms = rate.period_ms + VALIDITY_MS_MAX;
        while self.peaks.pop_front_if(|peak| peak.lent_at_ms + kept_ms <= now_ms).is_some() {}
        while self.peaks.pop_back_if(|peak| peak.slack_ms <= slack_ms).is_some() {}

        self.peaks.push_back(Peak { slack_ms, lent_at_ms: now_ms });
        self.peaks[0].slack_ms
    }
}

/// A partition that waits for permits.
struct Borrower {
    quorum: u64,
    /// The fewest permits that it gets at once.
    lot_count: u64,
    expected_by_ms: u64,
}

/// The permits that a loan has taken from the bucket.
struct Debit {
    id: LoanId,
    count: u64,
    interval_ns: i128,
}

#[derive(Default)]
pub(super) struct Lender {
    /// The bucket holds the time since this moment, in ns of the steady clock. `None`: it is full.
    empty_at_ns: Option<i128>,
    slack: Slack,
    /// Permits are kept for the borrowers ahead of the one that asks, so that a distant partition is not starved.
    line: VecDeque<Borrower>,
    last_debit: Option<Debit>,
}

impl Lender {
    /// The lender of a queue that another leader has served until now. That may just have emptied the bucket.
    pub(super) fn succeeding(now_ms: u64) -> Lender {
        if planted!("flow_lender_begins_full") {
            return Lender::default();
        }
        Lender { empty_at_ns: Some(ns_of(now_ms + VALIDITY_MS_MAX)), ..Lender::default() }
    }

    pub(super) fn lend(&mut self, throttle: Throttle, borrow: Borrow, now_ms: u64) -> Loan {
        let Borrow { id, wanted_count, round_trip_ms, .. } = borrow;
        self.take_back_unused(&borrow);
        // The borrower's metadata is ahead of this leader's, or behind it.
        let Some(rate) = throttle.rate else { return Loan { id, count: 0, wait_ms: RETRY_SOON_MS } };

        let now_ns = ns_of(now_ms);
        let lateness_ms = lateness_ms(rate, round_trip_ms);
        let slack_ms = self.slack.including(validity_ms(rate, round_trip_ms) + lateness_ms, rate, now_ms);
        let interval_ns = i128::from(rate.interval_ns(slack_ms));
        let capacity_ns = i128::from(throttle.burst_count) * interval_ns + ns_of(lateness_ms);
        let saved_ns = self.empty_at_ns.map_or(capacity_ns, |at_ns| capacity_ns.min(now_ns - at_ns));

        let place = self.place_of(id.quorum, now_ms);
        let kept_count: u64 = self.line.iter().take(place).map(|borrower| borrower.lot_count).sum();
        let spare_count = ((saved_ns / interval_ns).max(0) as u64).saturating_sub(kept_count);
        let lot_count = wanted_count.min((ns_of(WAIT_MS_MIN) / interval_ns) as u64).max(1);
        if spare_count >= lot_count {
            let share = spare_count / (self.line.len() - place) as u64;
            let count = share.min(wanted_count).max(lot_count);
            self.line.remove(place);
            self.empty_at_ns = Some(now_ns - saved_ns + i128::from(count) * interval_ns);
            self.last_debit = Some(Debit { id, count, interval_ns });
            return Loan { id, count, wait_ms: 0 };
        }

        let missing_ns = i128::from(kept_count + lot_count) * interval_ns - saved_ns;
        let wait_ms = (missing_ns / ns_of(1) + 1).clamp(1, WAIT_MS_MAX.into()) as u64;
        self.line[place] =
            Borrower { quorum: id.quorum, lot_count, expected_by_ms: now_ms + wait_ms + PATIENCE_MS };
        Loan { id, count: 0, wait_ms: wait_ms as u32 }
    }

    /// A permit that expires during a short stall would cost a whole interval, which may be hours. Only the newest loan is taken
    /// back, so the bucket is as if that had been smaller.
    fn take_back_unused(&mut self, borrow: &Borrow) {
        let previous = LoanId { number: borrow.previous_number, ..borrow.id };
        if borrow.previous_number > 0
            && let Some(debit) = self.last_debit.take_if(|debit| debit.id == previous)
            && let Some(empty_at_ns) = &mut self.empty_at_ns
        {
            *empty_at_ns -=
                i128::from(debit.count.saturating_sub(borrow.previous_used_count)) * debit.interval_ns;
        }
    }

    /// Adds a borrower to the line unless it is there, and returns how many are ahead of it.
    fn place_of(&mut self, quorum: u64, now_ms: u64) -> usize {
        self.line.retain(|borrower| borrower.quorum == quorum || now_ms <= borrower.expected_by_ms);
        self.line.iter().position(|borrower| borrower.quorum == quorum).unwrap_or_else(|| {
            self.line.push_back(Borrower { quorum, lot_count: 0, expected_by_ms: now_ms });
            self.line.len() - 1
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The times of the permits that each of so many greedy partitions gets in a minute, if it asks again when it is told to.
    fn lend_for_a_minute(lender: &mut Lender, throttle: Throttle, partitions_count: usize) -> Vec<Vec<u64>> {
        let mut next_ms = vec![0; partitions_count];
        let mut lent = vec![Vec::new(); partitions_count];
        for now_ms in 0..60_000 {
            for partition in 0..partitions_count {
                if next_ms[partition] <= now_ms {
                    let id = LoanId { quorum: partition as u64, ..LoanId::default() };
                    let loan = lender.lend(
                        throttle,
                        Borrow { id, wanted_count: 1_000, ..Borrow::default() },
                        now_ms,
                    );
                    lent[partition].extend((0..loan.count).map(|_| now_ms));
                    next_ms[partition] = now_ms + u64::from(loan.wait_ms) + 1 + partition as u64 % 4;
                }
            }
        }
        lent
    }

    fn throttle(count: u32, period_ms: u64, burst_count: u64) -> Throttle {
        Throttle { paused_until_ms: 0, rate: Some(Rate { count, period_ms }), burst_count }
    }

    #[test]
    fn any_number_of_partitions_gets_nine_tenths_of_the_rate_and_never_more() {
        for (count, period_ms) in [(1, 1_000), (50, 1_000), (5_000, 1_000), (100, 10_000)] {
            for partitions_count in [1, 3, 48] {
                let limit = throttle(count, period_ms, 1);
                let lent = lend_for_a_minute(&mut Lender::default(), limit, partitions_count);
                let mut times_ms = lent.concat();
                times_ms.sort_unstable();

                let case = format!("{count}/{period_ms} ms in {partitions_count} partitions");
                let allowed_count = u64::from(count) * 60_000 / period_ms;
                assert!(10 * times_ms.len() as u64 >= 9 * allowed_count, "{case}: {}", times_ms.len());
                let span_ms = period_ms + validity_ms(Rate { count, period_ms }, 0);
                assert!(
                    times_ms.windows(count as usize + 1).all(|it| it[it.len() - 1] - it[0] >= span_ms),
                    "{case}"
                );
                assert!(lent.iter().all(|own| 3 * own.len() * partitions_count >= times_ms.len()), "{case}");
            }
        }
    }

    #[test]
    fn a_distant_borrower_gets_most_of_the_rate_and_never_more() {
        let (mut lender, limit) = (Lender::default(), throttle(50, 1_000, 1));
        let (mut now_ms, mut lent) = (0, Vec::new());
        while now_ms < 60_000 {
            let round_trip_ms = if now_ms / 7_000 % 2 == 0 { 40 } else { 1 };
            let loan =
                lender.lend(limit, Borrow { wanted_count: 99, round_trip_ms, ..Borrow::default() }, now_ms);
            let valid_until_ms = now_ms + validity_ms(limit.rate.expect("it is set"), round_trip_ms);
            lent.extend((0..loan.count).map(|_| now_ms..valid_until_ms));
            now_ms += u64::from(loan.wait_ms) + round_trip_ms;
        }
        assert!(lent.len() >= 2_400, "{}", lent.len());
        assert!(lent.windows(51).all(|it| it[50].start >= it[0].end + 1_000));
    }

    #[test]
    fn a_burst_is_lent_at_once_but_not_by_a_new_leader() {
        let first_second = |mut lender| {
            lend_for_a_minute(&mut lender, throttle(2, 1_000, 30), 1)[0]
                .iter()
                .filter(|ms| **ms < 1_000)
                .count()
        };
        assert_eq!(first_second(Lender::default()), 31);
        assert_eq!(first_second(Lender::succeeding(0)), 0);
    }
}
