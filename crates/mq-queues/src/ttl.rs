//! A time to live that applied to the backlog would destroy that backlog the moment an operator set it. So, as in
//! RabbitMQ, a record keeps the `ttl.ms` that its queue had when the record was appended.
//!
//! The leader logs each change, whose place in the log divides the records, so no clock is involved, and every record's
//! time to live is committed before the record is.

use crate::QueueOfTopic;
use mq_model::queues::{TtlChange, TtlPeriod};
use mq_types::{Index, Offset};

/// How many periods a queue keeps. Beyond that, the oldest two become one.
const PERIODS_MAX_COUNT: usize = 64;

/// The longer of two times to live; `None` is no limit.
pub(crate) fn longer_ttl_ms(one: Option<i64>, other: Option<i64>) -> Option<i64> {
    Some(one?.max(other?))
}

/// The values that a queue's `ttl.ms` has had. The first period, if there is any, begins at offset 0.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct TtlHistory(Vec<TtlPeriod>);

impl TtlHistory {
    /// `None`: the periods do not cover all offsets in order.
    pub(crate) fn decode(periods: Vec<TtlPeriod>) -> Option<TtlHistory> {
        let is_valid = periods.first().is_none_or(|first| first.from == 0)
            && periods.is_sorted_by(|earlier, later| earlier.from < later.from);
        is_valid.then_some(TtlHistory(periods))
    }

    pub(crate) fn encode(&self) -> Vec<TtlPeriod> {
        self.0.clone()
    }

    /// Applies a change to the records from this offset on.
    pub(crate) fn apply(&mut self, change: TtlChange, from: Offset) {
        let periods = &mut self.0;
        if periods.is_empty() {
            periods.push(TtlPeriod { from: 0, ttl_ms: change.initial_ttl_ms });
        }
        periods.retain(|period| period.from < from.0);
        periods.push(TtlPeriod { from: from.0, ttl_ms: change.ttl_ms });
        periods.dedup_by_key(|period| period.ttl_ms);

        if periods.len() > PERIODS_MAX_COUNT {
            // The longer time wins, so that no record expires early.
            let second = periods.remove(1);
            periods[0].ttl_ms = longer_ttl_ms(periods[0].ttl_ms, second.ttl_ms);
        }
        assert_eq!(periods[0].from, 0, "every record has a period");
    }
}

/// Keeps a queue's [`TtlHistory`] in step with its config, on the leader.
pub(crate) struct TtlRecorder {
    /// The time to live of all records while the history is empty.
    initial_ttl_ms: Option<i64>,
    /// The newest change that is not applied yet, with its entry.
    proposed: Option<(Index, TtlChange)>,
}

impl TtlRecorder {
    pub(crate) fn new(initial_ttl_ms: Option<i64>) -> TtlRecorder {
        TtlRecorder { initial_ttl_ms, proposed: None }
    }

    /// Corruption can also have emptied the history, long after the level was raised, so the longer time counts.
    pub(crate) fn of(listed: &QueueOfTopic) -> TtlRecorder {
        TtlRecorder::new(match listed.raised_ttl_ms {
            None => listed.config.ttl_ms,
            Some(..0) => None,
            raised_ttl_ms => longer_ttl_ms(raised_ttl_ms, listed.config.ttl_ms),
        })
    }

    /// The queue's time to live for this record.
    pub(crate) fn ttl_ms_of(&self, offset: Offset, history: &TtlHistory) -> Option<i64> {
        let covers =
            |period: &&TtlPeriod| period.from <= offset.0 || mq_types::planted!("new_ttl_expires_backlog");
        history.0.iter().rfind(covers).map_or(self.initial_ttl_ms, |period| period.ttl_ms)
    }

    /// The change to propose in `entry`, unless the log has this value already.
    pub(crate) fn record(
        &mut self,
        ttl_ms: Option<i64>,
        history: &TtlHistory,
        entry: Index,
    ) -> Option<TtlChange> {
        let is_recorded = match self.proposed {
            Some((_, change)) => change.ttl_ms == ttl_ms,
            None => history.0.last().is_some_and(|period| period.ttl_ms == ttl_ms),
        };
        if is_recorded {
            return None;
        }

        let change = TtlChange { ttl_ms, initial_ttl_ms: self.initial_ttl_ms };
        self.proposed = Some((entry, change));
        Some(change)
    }

    pub(crate) fn applied(&mut self, index: Index) {
        self.proposed.take_if(|(entry, _)| *entry <= index);
    }
}
