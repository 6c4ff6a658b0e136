//! What a client may define as a schedule, and the record that a definition stands for.

use super::{ScheduleDefinition, Timing};
use crate::api::{Error, invalid};
use mq_types::batch::{BatchBuilder, NewRecord};
use mq_types::name::check_topic_name;
use mq_types::queue_header::{self, DELIVER_AT_HEADER};
use mq_types::{Batch, Compression};
use prost::Message;

/// The header with the name of the schedule that has appended a record.
pub const NAME_HEADER: &str = "mq-schedule";
/// The header with the time of the tick, in ms since the Unix epoch as decimal text.
pub const TIME_HEADER: &str = "mq-schedule-time";
/// The size of a record's key, value and headers together. Every broker holds all schedules in memory.
pub const RECORD_BYTES_MAX: usize = 64 << 10;
const HEADERS_MAX_COUNT: usize = 256;
/// What a schedule and each of its headers count for besides their encoded bytes, so that tiny ones cannot exhaust the memory.
const SCHEDULE_OVERHEAD_BYTES: usize = 256;
const HEADER_OVERHEAD_BYTES: usize = 32;

/// Checks all that does not depend on the schedule's topic.
///
/// # Errors
/// The field that is not valid, and why.
pub fn check_definition(definition: &ScheduleDefinition) -> Result<(), Error> {
    check_topic_name(&definition.name).map_err(|error| invalid("name", error))?;
    check_topic_name(&definition.topic).map_err(|error| invalid("topic", error))?;
    Timing::check(definition)?;

    let headers_count = definition.headers.len();
    if headers_count > HEADERS_MAX_COUNT {
        let problem = format_args!("a schedule may have {HEADERS_MAX_COUNT} headers, not {headers_count}");
        return Err(invalid("headers", problem));
    }
    for (key, value) in definition.headers() {
        if [NAME_HEADER, TIME_HEADER].contains(&key) {
            return Err(invalid("headers", format_args!("the broker sets {key} at each tick; remove it")));
        }
        if key == DELIVER_AT_HEADER {
            return Err(invalid(
                "headers",
                format_args!("{key} would name one time for all ticks; remove it"),
            ));
        }
        queue_header::check(key.as_bytes(), value).map_err(|problem| invalid("headers", problem))?;
    }

    let size_bytes = definition.record_bytes();
    if size_bytes > RECORD_BYTES_MAX {
        let problem = format_args!(
            "the record has {size_bytes} bytes, and that of a schedule may have {RECORD_BYTES_MAX}; send a reference instead"
        );
        return Err(invalid("value", problem));
    }
    Ok(())
}

impl ScheduleDefinition {
    /// How much the schedule takes of the cluster's limit.
    pub fn counted_bytes(&self) -> usize {
        SCHEDULE_OVERHEAD_BYTES + self.encoded_len() + self.headers.len() * HEADER_OVERHEAD_BYTES
    }

    /// Whether both have the same ticks, apart from the anchor of an interval.
    pub fn has_timing_of(&self, other: &ScheduleDefinition) -> bool {
        self.cron == other.cron && self.every_ms == other.every_ms && self.zone == other.zone
    }

    /// The batch for the tick at `tick_ms`. Its timestamp is `now_ms`, because a topic may refuse or expire old records.
    pub fn batch(&self, tick_ms: i64, now_ms: i64) -> Batch {
        let time = tick_ms.to_string();
        let own = [(NAME_HEADER, Some(self.name.as_bytes())), (TIME_HEADER, Some(time.as_bytes()))];
        let record = NewRecord {
            timestamp_ms: now_ms,
            key: self.key.as_deref(),
            value: self.value.as_deref(),
            headers: &Vec::from_iter(self.headers().chain(own)),
        };

        let mut builder = BatchBuilder::new();
        builder.push(&record).expect("one record of a checked size fits into a batch");
        builder.finish(Compression::None)
    }

    fn headers(&self) -> impl Iterator<Item = (&str, Option<&[u8]>)> {
        self.headers.iter().map(|header| (header.key.as_str(), header.value.as_deref()))
    }

    fn record_bytes(&self) -> usize {
        let size_of = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
        let headers_bytes: usize = self.headers().map(|(key, value)| key.len() + size_of(value)).sum();
        size_of(self.key.as_deref()) + size_of(self.value.as_deref()) + headers_bytes
    }
}
