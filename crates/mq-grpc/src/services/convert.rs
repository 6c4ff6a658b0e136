//! Converts partitions, offsets and timestamps between the API and the broker.

use mq_broker::api::{Error, Isolation, invalid};
use mq_broker::image::Topic;
use mq_broker::{BrokerSession, OffsetSpec, ResolvedPartition, TopicPartition};
use mq_proto::v1;
use mq_types::TopicId;
use mq_types::name::NAME_BYTES_MAX;
use mq_types::timestamp::{TIMESTAMP_MS_MAX, TIMESTAMP_MS_MIN, is_timestamp_ms};
use prost_types::Timestamp;

/// A topic id as a client gives it: absent, or 16 bytes.
pub(crate) fn topic_id(bytes: &[u8]) -> Result<Option<TopicId>, Error> {
    if bytes.is_empty() {
        return Ok(None);
    }
    TopicId::from_slice(bytes).map(Some).ok_or_else(|| {
        invalid(
            "topic_id",
            format!("a topic id has 16 bytes, this one has {}; leave it empty to mean any", bytes.len()),
        )
    })
}

/// A topic's name as a client gives it. Names longer than any topic's are rejected, because responses repeat them.
pub(crate) fn topic_name(name: String) -> Result<String, Error> {
    if name.len() <= NAME_BYTES_MAX {
        return Ok(name);
    }
    Err(invalid(
        "topic",
        format!("no topic's name has more than {NAME_BYTES_MAX} bytes; this one has {}", name.len()),
    ))
}

/// The isolation that a request asks for. Without one, only committed transactions are read.
pub(crate) fn isolation(level: i32) -> Result<Isolation, Error> {
    match v1::IsolationLevel::try_from(level) {
        Ok(v1::IsolationLevel::ReadUncommitted) => Ok(Isolation::Uncommitted),
        Ok(_) => Ok(Isolation::Committed),
        Err(_) => Err(invalid(
            "isolation_level",
            format!("{level} is unknown; expected read_uncommitted (1) or read_committed (2)"),
        )),
    }
}

/// The partition that a request names. An error if it is missing.
pub(crate) fn partition(named: Option<v1::TopicPartition>) -> Result<TopicPartition, Error> {
    let named = named.ok_or_else(|| missing("topic_partition", "name a topic and a partition"))?;
    Ok(TopicPartition {
        topic_id: topic_id(&named.topic_id)?,
        topic: topic_name(named.topic)?,
        partition: i64::from(named.partition),
    })
}

/// The offset, time or anchor that a request names. An error if it is missing.
pub(crate) fn offset_spec(spec: Option<v1::OffsetSpec>) -> Result<OffsetSpec, Error> {
    use v1::offset_spec::Spec;
    let missing = || missing("spec", "set an offset, a time, or an anchor (ANCHOR_EARLIEST, ANCHOR_LATEST)");
    match spec.and_then(|spec| spec.spec).ok_or_else(missing)? {
        Spec::Offset(offset) => Ok(OffsetSpec::Offset(offset)),
        Spec::Time(time) => Ok(OffsetSpec::TimeMs(to_ms("time", &time)?)),
        Spec::Anchor(anchor) => match v1::Anchor::try_from(anchor) {
            Ok(v1::Anchor::Earliest) => Ok(OffsetSpec::Earliest),
            Ok(v1::Anchor::Latest) => Ok(OffsetSpec::Latest),
            _ => Err(missing()),
        },
    }
}

/// A partition with the offset that a request names for it.
pub(crate) fn partition_spec(item: v1::PartitionOffsetSpec) -> Result<(TopicPartition, OffsetSpec), Error> {
    Ok((partition(item.topic_partition)?, offset_spec(item.spec)?))
}

/// A partition as responses name it, with the topic's id.
pub(crate) fn topic_partition(topic: &Topic, partition: u32) -> v1::TopicPartition {
    v1::TopicPartition {
        topic: topic.name.clone(),
        partition: i32::try_from(partition).unwrap_or(i32::MAX),
        topic_id: topic_id_bytes(topic.id),
    }
}

pub(crate) fn to_topic_partition(partition: &ResolvedPartition) -> v1::TopicPartition {
    topic_partition(&partition.topic, partition.partition)
}

/// The partition as a failed item names it: with the topic's id if the partition exists, else as in the request.
pub(crate) fn failed_partition(broker: &BrokerSession, asked: &TopicPartition) -> v1::TopicPartition {
    broker.resolve_without_metrics(asked).map_or_else(
        |_| v1::TopicPartition {
            topic: asked.topic.clone(),
            partition: i32::try_from(asked.partition).unwrap_or(-1),
            topic_id: asked.topic_id.map(topic_id_bytes).unwrap_or_default(),
        },
        |partition| to_topic_partition(&partition),
    )
}

/// A topic id as a field of a message.
pub(crate) fn topic_id_bytes(id: TopicId) -> bytes::Bytes {
    bytes::Bytes::copy_from_slice(&id.0)
}

/// A client's timestamp in milliseconds since the Unix epoch. Timestamps outside the years 1 to 9999 are refused:
/// Go, Python and Java cannot read or print responses with them.
pub(crate) fn to_ms(field: &'static str, time: &Timestamp) -> Result<i64, Error> {
    let Timestamp { seconds, nanos } = *time;
    let refuse = |problem: String| Err(invalid(field, problem));
    if !(0..1_000_000_000).contains(&nanos) {
        return refuse(format!("its nanos are {nanos}; expected 0 to 999999999, added to the seconds"));
    }
    match seconds.checked_mul(1_000).filter(|ms| is_timestamp_ms(*ms)) {
        Some(ms) => Ok(ms + i64::from(nanos / 1_000_000)),
        None => refuse(format!(
            "its seconds are {seconds}, outside the years 1 to 9999; is this in milliseconds? Timestamp wants seconds \
             since 1970, and the rest in nanos"
        )),
    }
}

/// Converts milliseconds since the Unix epoch to a timestamp. Logs and clocks may hold any number. Outside the years 1
/// to 9999, the response has the nearest timestamp that clients can read.
pub(crate) fn from_ms(ms: i64) -> Timestamp {
    let ms = ms.clamp(TIMESTAMP_MS_MIN, TIMESTAMP_MS_MAX);
    Timestamp { seconds: ms.div_euclid(1_000), nanos: (ms.rem_euclid(1_000) * 1_000_000) as i32 }
}

fn missing(field: &'static str, what: &str) -> Error {
    invalid(field, format!("it is missing; {what}"))
}

#[cfg(test)]
mod tests;
