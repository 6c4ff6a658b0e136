//! Times of death that tell the order of the deaths. Dead letters are passed on by this time, and then by offset.

use mq_types::Offset;

/// How far a time of death may be ahead of the clock, in ms.
const AHEAD_MS_MAX: i64 = 1_000;

/// The newest death of a queue.
#[derive(Default)]
pub(super) struct DeathTimes {
    at_ms: i64,
    offset: Offset,
}

impl DeathTimes {
    /// A time that no death so far is later than.
    pub(super) fn bound_ms(&self, wall_ms: i64) -> i64 {
        self.at_ms.max(wall_ms)
    }

    /// The time for the next death. Records that die by ascending offset share one, and so stay one run of the backlog.
    pub(super) fn next(&mut self, offset: Offset, wall_ms: i64) -> i64 {
        let is_descending = offset < self.offset && !mq_types::planted!("deaths_ordered_by_offset");
        let earliest_ms = self.at_ms.saturating_add(is_descending.into());
        self.at_ms = earliest_ms.clamp(wall_ms, wall_ms.saturating_add(AHEAD_MS_MAX));
        self.offset = offset;
        self.at_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_that_dies_after_a_later_one_gets_a_later_time_within_a_second() {
        let mut times = DeathTimes::default();
        assert_eq!(
            [4, 2, 3, 5, 1].map(|offset| times.next(Offset(offset), 5_000)),
            [5_000, 5_001, 5_001, 5_001, 5_002]
        );
        assert_eq!(times.next(Offset(0), 9_000), 9_000);
        assert_eq!(times.next(Offset(7), 2_000), 3_000, "a clock that was far ahead is not kept");
    }
}
