//! The JSON of `stats`. An unknown figure is null.

use mq_client::v1;
use serde::Serialize;

use super::Unanswered;

/// One page of a list.
#[derive(Debug, Serialize)]
pub struct List<Row> {
    pub rows: Vec<Row>,
    /// The number of rows on all pages.
    pub total_count: i32,
    /// Their sums, and the highest of their times.
    pub total: Row,
    pub unanswered: Vec<Unanswered>,
}

from_message! { stats: v1::TopicStats =>
    /// `stats topics`.
    pub struct TopicStats {
        pub topic: String,
        pub partition_count: Option<i64>,
        pub size_bytes: Option<i64>,
        pub record_count: Option<i64>,
        pub records_in_per_second: Option<i64>,
        pub records_in_rate: Option<f64>,
        pub bytes_in_per_second: Option<i64>,
        pub bytes_out_per_second: Option<i64>,
        pub group_count: Option<i64>,
        pub lag_ms: Option<i64>,
    }
}

from_message! { stats: v1::GroupStats =>
    /// `stats groups`.
    pub struct GroupStats {
        pub group: String,
        pub topics: Vec<String>,
        pub member_count: Option<i64>,
        pub lag_records: Option<i64>,
        pub lag_ms: Option<i64>,
    }
}

from_message! { stats: v1::QueueStats =>
    /// `stats queues`.
    pub struct QueueStats {
        pub topic: String,
        pub group: String,
        pub ready_count: Option<i64>,
        pub locked_count: Option<i64>,
        pub parked_count: Option<i64>,
        pub dead_count: Option<i64>,
        pub oldest_age_ms: Option<i64>,
    }
}

/// `stats history`.
#[derive(Debug, Serialize)]
pub struct Samples {
    pub samples: Vec<Sample>,
    pub unanswered: Vec<Unanswered>,
}

/// The value of the step that ends at this time.
#[derive(Debug, Serialize)]
pub struct Sample {
    pub time_ms: i64,
    pub value: Option<f32>,
}
