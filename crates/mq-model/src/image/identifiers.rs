//! Keeps producer ids and terms from repeating when a cluster continues from older metadata.
//!
//! A restore, a promotion and a recovery all begin with counters that the old cluster has long passed, and clients still hold
//! the values in between. So a counter continues above two bounds:
//!
//! - **The clock.** It advances faster than a cluster uses the counter. This bound needs no record of the old cluster, so it
//!   also covers a second restore of the same backup, and a data directory that was set back.
//! - **The last known value plus a margin.** This bound holds if a clock is wrong.

use super::Image;
use crate::old_levels::UNIQUE_IDENTIFIERS;
use mq_types::{Term, planted};

/// The clock counts from 2024, in ms since the Unix epoch.
const CLOCK_START_MS: i64 = 1_704_067_200_000;
/// The clock stops in 2087. Even a wrong one then leaves room below 2^31, where Kafka's leader epochs end. Producer ids stay
/// below 2^53, which JSON parsers keep exact, and far below those of adopted transactions.
const CLOCK_MS_MAX: i64 = 2_000_000_000_000;

/// More than a block of ids, so that a cluster may take a block in each millisecond.
const PRODUCER_IDS_PER_MS: i64 = 1 << 10;
/// A million blocks, or 17 minutes of the clock.
const PRODUCER_IDS_MARGIN_COUNT: i64 = 1 << 30;

/// How far a recovery goes beyond the highest known term. The replicas that are gone may have had later terms, and brokers
/// and clients follow only leaders of a higher term than they have seen.
const RECOVERY_MARGIN_TERMS: u64 = 100_000;
/// The same for a restore. A standby chooses its terms at its first copy, and the primary may be recovered after that.
const RESTORE_MARGIN_TERMS: u64 = 5 * RECOVERY_MARGIN_TERMS;

fn clock_ms(at_ms: i64) -> i64 {
    at_ms.saturating_sub(CLOCK_START_MS).clamp(0, CLOCK_MS_MAX)
}

/// The first id of a block of producer ids that is taken at this time.
pub fn first_producer_id(image: &Image, at_ms: i64) -> i64 {
    if !image.has(UNIQUE_IDENTIFIERS) || planted!("standby_reuses_producer_ids") {
        return image.next_producer_id;
    }
    image.next_producer_id.max(clock_ms(at_ms) * PRODUCER_IDS_PER_MS)
}

/// The next producer id of a cluster that continues from this image. `random` keeps two such clusters apart.
///
/// The result changes only once per margin, because a standby commits its saved metadata again after each change.
pub fn producer_id_after(old: &Image, random: u64) -> i64 {
    let margins_count = old.next_producer_id / PRODUCER_IDS_MARGIN_COUNT + 2;
    let spread = random.cast_signed().rem_euclid(PRODUCER_IDS_MARGIN_COUNT);
    margins_count.saturating_mul(PRODUCER_IDS_MARGIN_COUNT).saturating_add(spread)
}

/// The term in which a partition continues after a recovery.
pub fn term_after_recovery(known: Term) -> Term {
    Term(known.0.saturating_add(RECOVERY_MARGIN_TERMS))
}

/// The lowest term in which the copy of a partition may begin, whatever the time.
pub fn term_after_restore(known: Term) -> Term {
    Term(known.0.saturating_add(RESTORE_MARGIN_TERMS))
}

/// The lowest term in which the copy of a partition may begin at this time. No partition has an election every second.
pub fn term_at(at_ms: i64) -> Term {
    Term(clock_ms(at_ms).cast_unsigned() / 1_000)
}
