//! What is sampled, and how the samples of several brokers or times make one.

/// The metrics of the history, with the numbers of `mq.v1.Metric`, which explains them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[allow(missing_docs, reason = "the variants are those of the API")]
pub enum Metric {
    RecordsIn = 1,
    BytesIn = 2,
    BytesOut = 3,
    CommitSeconds = 4,
    DiskFreeBytes = 5,
    LagSeconds = 6,
    LagRecords = 7,
    ReadyRecords = 8,
    DeadRecords = 9,
    RecordsDelivered = 10,
    RecordsAccepted = 11,
}

use Metric::*;

impl Metric {
    pub(super) const ALL: [Metric; 11] = [
        RecordsIn,
        BytesIn,
        BytesOut,
        CommitSeconds,
        DiskFreeBytes,
        LagSeconds,
        LagRecords,
        ReadyRecords,
        DeadRecords,
        RecordsDelivered,
        RecordsAccepted,
    ];

    /// The metric with this number.
    pub fn of_number(number: u32) -> Option<Metric> {
        Metric::ALL.into_iter().find(|metric| *metric as u32 == number)
    }

    /// Whether a subject of this metric is named by a topic, and whether by a group.
    pub(crate) fn subject(self) -> (bool, bool) {
        match self {
            RecordsIn | BytesIn | BytesOut => (true, false),
            CommitSeconds | DiskFreeBytes => (false, false),
            LagSeconds | LagRecords => (false, true),
            ReadyRecords | DeadRecords | RecordsDelivered | RecordsAccepted => (true, true),
        }
    }

    /// A rate that is missing from a sample is 0. Any other value is then unknown.
    pub(super) fn is_rate(self) -> bool {
        matches!(self, RecordsIn | BytesIn | BytesOut | RecordsDelivered | RecordsAccepted)
    }

    /// One value for two parts of the same time. NaN is no part.
    pub(crate) fn merge(self, one: f32, other: f32) -> f32 {
        match self {
            _ if one.is_nan() => other,
            _ if other.is_nan() => one,
            CommitSeconds | LagSeconds => one.max(other),
            DiskFreeBytes => one.min(other),
            _ => one + other,
        }
    }

    /// One value for samples in a row.
    pub(super) fn condense(self, values: impl Iterator<Item = f32>) -> f32 {
        match self {
            // With a mean, a queue whose leader has changed would count on both brokers.
            LagRecords | ReadyRecords | DeadRecords => values.last().unwrap_or(f32::NAN),
            _ => {
                let known = values.filter(|value| !value.is_nan());
                let (merged, count) =
                    known.fold((f32::NAN, 0.0), |(all, count), it| (self.merge(all, it), count + 1.0));
                if self.is_rate() { merged / count } else { merged }
            }
        }
    }
}
