//! Converts what the broker says about queues and their records into the API's messages.

use super::acks::REASON_CHARS_MAX;
use crate::services::admin::config;
use crate::services::convert::{from_ms, topic_partition};
use crate::services::record::{copy_out, message};
use crate::status::item_error;
use mq_broker::api::{Error, invalid};
use mq_broker::config::QueueConfig;
use mq_broker::queues::{Cause, DeathFilter, Delivery, DiscardCause, Item, Selection, Summary};
use mq_broker::{DeadLetterRoute, DeadLetterTarget, HalfHandle, LockOrigin, Locked, ResolvedQueue};
use mq_port::COPIES;
use mq_proto::v1;
use mq_types::batch::Record;

/// The memory of a delivery besides its key, value and headers, in bytes.
const DELIVERY_BYTES: usize = 256;
/// The largest reason in a filter, which is sent to every leader and to the audit log.
const REASON_BYTES_MAX: usize = REASON_CHARS_MAX * char::MAX_LEN_UTF8;
/// Fewer bytes of records than this are always copied out of their batches.
const SHARED_BYTES_MIN: usize = 64 << 10;

/// The memory that a response with these records takes until it is sent, in bytes.
pub(super) fn held_bytes(locked: &Locked) -> usize {
    (locked.size_bytes() + locked.deliveries.len() * DELIVERY_BYTES) * COPIES
}

/// The message for those of the locked records that were read.
pub(super) fn locked_records(locked: &Locked, read: Vec<(Delivery, Record)>) -> v1::LockedRecords {
    let tokens = Vec::from_iter(read.iter().map(|(delivery, _)| delivery.token));
    let tokens = LockOrigin::of(&locked.from).encode(tokens.into_iter());
    let deliveries = read.into_iter().zip(tokens).map(|((delivery, record), lock_token)| v1::Delivery {
        record: Some(message(record)),
        lock_token,
        attempt: saturated(delivery.token.attempts).saturating_add(1),
        redelivered: delivery.is_redelivered,
        fence_epoch: delivery.token.term.cast_signed(),
        fence_number: delivery.token.number.cast_signed(),
    });
    let mut deliveries = Vec::from_iter(deliveries);
    // Few or scattered records would keep batches in memory that are much larger than their permit.
    let is_run = locked.deliveries.is_sorted_by(|one, next| one.location + 1 == next.location);
    if !is_run || locked.size_bytes() < SHARED_BYTES_MIN {
        copy_out(deliveries.iter_mut().filter_map(|delivery| delivery.record.as_mut()));
    }
    v1::LockedRecords {
        topic_partition: Some(topic_partition(&locked.from.queue.topic, locked.from.partition)),
        deliveries,
        lock_ms: saturated(locked.lock_ms),
    }
}

pub(super) fn selection(state: i32) -> Result<Selection, Error> {
    match v1::RecordState::try_from(state) {
        Ok(v1::RecordState::Unspecified) => Ok(Selection::All),
        Ok(v1::RecordState::Ready) => Ok(Selection::Ready),
        Ok(v1::RecordState::Locked) => Ok(Selection::Locked),
        Ok(v1::RecordState::Parked) => Ok(Selection::Parked),
        Ok(v1::RecordState::Dead) => Ok(Selection::Dead),
        Err(_) => Err(invalid("state", format!("{state} is unknown"))),
    }
}

pub(super) fn death_cause(cause: Cause) -> v1::DeathCause {
    match cause {
        Cause::Rejected => v1::DeathCause::Rejected,
        Cause::Exhausted => v1::DeathCause::Exhausted,
        Cause::Expired => v1::DeathCause::Expired,
        Cause::Overflow => v1::DeathCause::Overflow,
    }
}

pub(super) fn death_filter(filter: v1::DeathFilter) -> Result<DeathFilter, Error> {
    let cause = match v1::DeathCause::try_from(filter.cause) {
        Ok(v1::DeathCause::Unspecified) => None,
        Ok(v1::DeathCause::Rejected) => Some(Cause::Rejected),
        Ok(v1::DeathCause::Exhausted) => Some(Cause::Exhausted),
        Ok(v1::DeathCause::Expired) => Some(Cause::Expired),
        Ok(v1::DeathCause::Overflow) => Some(Cause::Overflow),
        Err(_) => return Err(invalid("filter", format!("the cause {} is unknown", filter.cause))),
    };
    if let Some(size_bytes) = filter.reason.as_ref().map(String::len).filter(|size| *size > REASON_BYTES_MAX)
    {
        let problem = format!(
            "its reason has {size_bytes} bytes, but a dead letter keeps only {REASON_CHARS_MAX} characters"
        );
        return Err(invalid("filter", problem));
    }
    Ok(DeathFilter { cause: cause.map(Into::into), reason: filter.reason })
}

/// What a peek shows of a record. One that cannot be read is shown too, so that an operator can cancel it.
pub(super) fn queued_record(
    item: Item,
    read: Result<Record, Error>,
    half: Option<HalfHandle>,
) -> v1::QueuedRecord {
    let state = match item {
        Item { death: Some(_), .. } => v1::RecordState::Dead,
        Item { holder: Some(_), .. } => v1::RecordState::Locked,
        Item { due_ms: Some(_), .. } => v1::RecordState::Parked,
        _ => v1::RecordState::Ready,
    };
    let cause = item.death.as_ref().map_or(v1::DeathCause::Unspecified, |death| death_cause(death.cause()));
    let (offset, error) = (item.offset.cast_signed(), read.as_ref().err().map(item_error));
    let mut record = read.ok().map(|record| v1::Record { offset, ..message(record) });
    copy_out(record.iter_mut());
    v1::QueuedRecord {
        offset,
        record,
        error,
        state: state.into(),
        failed_attempts: saturated(item.attempts),
        holder: item.holder.unwrap_or_default(),
        locked_at: item.locked_at_ms.map(from_ms),
        version: item.version.map(|version| format!("{version:016x}")).unwrap_or_default(),
        due_at: item.due_ms.map(from_ms),
        died_at: item.death.as_ref().map(|death| from_ms(death.at_ms)),
        half_handle: half.map(|handle| handle.to_string()).unwrap_or_default(),
        death_cause: cause.into(),
        death_reason: item.death.map(|death| death.reason).unwrap_or_default(),
    }
}

pub(super) fn queue(queue: &ResolvedQueue) -> v1::Queue {
    let info = &queue.topic.queues[&queue.group];
    v1::Queue {
        virtual_host: info.amqp_host.clone().unwrap_or_default(),
        amqp_name: info.amqp_name.clone(),
        topic: queue.topic.name.clone(),
        group: queue.group.clone(),
        partition_count: saturated(queue.topic.partitions.len()),
        configs: queue.configs().clone(),
    }
}

pub(crate) fn dead_letter_route(route: DeadLetterRoute) -> v1::DeadLetterRoute {
    let (topic, exchange, routing_key) = match route.target {
        DeadLetterTarget::Topic(topic) => (topic, None, None),
        DeadLetterTarget::Exchange { name, routing_key } => (String::new(), Some(name), routing_key),
    };
    let (user, obstacle) = (route.user.unwrap_or_default(), route.obstacle.unwrap_or_default());
    v1::DeadLetterRoute { topic, exchange, routing_key, user, obstacle }
}

pub(super) fn configs(queue: &ResolvedQueue) -> Vec<v1::Config> {
    QueueConfig::describe(queue.configs()).into_iter().map(config).collect()
}

pub(super) fn partition(number: u32, described: Result<Summary, Error>) -> v1::QueuePartition {
    let partition = saturated(number);
    let summary = match described {
        Ok(summary) => summary,
        Err(error) => {
            let error = Some(item_error(&error));
            return v1::QueuePartition { partition, error, oldest_offset: -1, ..Default::default() };
        }
    };
    let discards = DiscardCause::ALL.map(|cause| (cause.name(), summary.discarded_for(cause).cast_signed()));
    let discarded_count: i64 = discards.iter().map(|(_, count)| count).sum();
    let consumers = summary.consumers.into_iter().map(|consumer| v1::QueueConsumer {
        label: consumer.label,
        locked_count: consumer.locked_count.cast_signed(),
        waiting: consumer.is_waiting,
    });
    let discards = discards.into_iter().filter(|(_, count)| *count > 0);
    v1::QueuePartition {
        partition,
        error: None,
        as_of: summary.as_of_ms.map(from_ms),
        ready_count: summary.ready_count.cast_signed(),
        locked_count: summary.locked_count.cast_signed(),
        parked_count: summary.parked_count.cast_signed(),
        dead_count: summary.dead_count.cast_signed(),
        trimmed_count: summary.trimmed_count.cast_signed(),
        oldest_offset: summary.oldest_offset.cast_signed(),
        oldest_appended_at: summary.oldest_appended_at_ms.map(from_ms),
        consumers: consumers.collect(),
        obstacle: summary.obstacle,
        delivered_count: summary.totals.delivered.cast_signed(),
        redelivered_count: summary.totals.redelivered.cast_signed(),
        // The oldest leaders count no causes.
        discarded_count: discarded_count.max(summary.totals.discarded.cast_signed()),
        discarded_by_cause: discards.map(|(cause, count)| (cause.to_owned(), count)).collect(),
        filtered_count: summary.totals.filtered.cast_signed(),
        wanted_filter: summary.wanted_filter,
        committed_count: summary.committed_count.cast_signed(),
        invalid_header_count: summary.totals.invalid_headers.cast_signed(),
        last_invalid_header_offset: summary.totals.last_invalid_header_offset.unwrap_or(0).cast_signed(),
    }
}

fn saturated(number: impl TryInto<i32>) -> i32 {
    number.try_into().unwrap_or(i32::MAX)
}
