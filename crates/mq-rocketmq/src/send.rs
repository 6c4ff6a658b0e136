//! The calls of producers: sending, recalling a delayed message, and ending a transaction.

use crate::call::Call;
use crate::handles::{RecallHandle, ScheduledHandle};
use crate::status::{Answer, Refusal, common, done, ok, refusal, require, status_of};
use crate::wire::{self, Code, MessageType, SendResultEntry, TransactionResolution};
use crate::{message, names};
use mq_broker::config::TopicConfig;
use mq_broker::image::Topic;
use mq_broker::{Held, Receipt, ResolvedPartition, TopicPartition, wall_ms};
use mq_types::batch::Record;
use mq_types::partitioner::partition_for_key;
use mq_types::queue_header::MESSAGE_ID_HEADER;
use std::sync::Arc;
use std::time::Duration;

/// A message that is checked.
struct Outgoing {
    id: String,
    to: ResolvedPartition,
    record: Record,
    kind: Kind,
}

#[derive(Clone, Copy)]
enum Kind {
    Plain,
    /// Appended at once; queues hold it back.
    Delayed,
    /// Appended when it is due, because classic consumers read the log.
    Scheduled {
        due_ms: i64,
    },
    Half {
        check_after: Option<Duration>,
    },
}

enum Queued {
    InTopic(Receipt),
    InCompanion { held: Held, due_ms: i64 },
}

/// All messages are checked first, so a request that is refused has stored nothing.
pub(crate) async fn send(
    call: &Call,
    request: wire::SendMessageRequest,
) -> Answer<wire::SendMessageResponse> {
    call.connection.fence.hold().await;

    let first =
        request.messages.first().ok_or_else(|| refusal(Code::BadRequest, "the request has no message"))?;
    let has_one_topic = request.messages.iter().all(|message| message.topic == first.topic);
    require(has_one_topic, Code::BadRequest, "all messages of a request must have the same topic")?;
    let topic = call
        .broker
        .topic(&names::topic(&first.topic)?)
        .map_err(|error| Refusal::counting(&call.broker, error))?;
    let keyless_partition = call.broker.publishing().keyless_partition(&topic, rand::random());
    let all = request
        .messages
        .into_iter()
        .map(|message| check(call, &topic, keyless_partition, message))
        .collect::<Answer<Vec<_>>>()?;

    let mut entries = Vec::with_capacity(all.len());
    if let [Outgoing { id, record, kind: Kind::Half { check_after }, .. }] = all.as_slice() {
        let handle =
            Box::pin(call.broker.halves().prepare(&topic.name, record.clone(), *check_after)).await?;
        entries.push(SendResultEntry {
            status: ok(),
            message_id: id.clone(),
            transaction_id: handle.to_string(),
            ..Default::default()
        });
    } else {
        let has_half = all.iter().any(|it| matches!(it.kind, Kind::Half { .. }));
        require(!has_half, Code::BadRequest, "a transactional message must be sent alone")?;
        let mut receipts = Vec::with_capacity(all.len());
        for outgoing in &all {
            receipts.push(queue(call, outgoing).await?);
        }
        for (outgoing, receipt) in all.into_iter().zip(receipts) {
            entries.push(entry(call, outgoing, receipt).await);
        }
    }
    Ok(wire::SendMessageResponse { status: common(entries.iter().flat_map(|entry| &entry.status)), entries })
}

fn check(
    call: &Call,
    topic: &Arc<Topic>,
    keyless_partition: u32,
    mut message: wire::Message,
) -> Answer<Outgoing> {
    let system = message.system_properties.take().unwrap_or_default();
    if let Some(due) = system.delivery_timestamp {
        let checked = TopicConfig::of(topic).check_delay(message::to_ms(due).saturating_sub(wall_ms()));
        checked.map_err(|problem| refusal(Code::IllegalDeliveryTime, problem))?;
    }
    let due_ms = system.delivery_timestamp.map_or(0, message::to_ms);
    let kind = match system.message_type() {
        MessageType::Transaction => Kind::Half {
            check_after: system.orphaned_transaction_recovery_duration.and_then(|it| it.try_into().ok()),
        },
        _ if due_ms > wall_ms() && call.broker.routes().is_remoting_served() => Kind::Scheduled { due_ms },
        _ if system.delivery_timestamp.is_some() => Kind::Delayed,
        _ => Kind::Plain,
    };
    let (id, record) =
        (system.message_id.clone(), message::to_record(message, system, call.shared.body_bytes_max)?);
    let partition = record
        .key
        .as_ref()
        .map_or(keyless_partition, |key| partition_for_key(key, topic.partitions.len() as u32).0);
    Ok(Outgoing { id, to: ResolvedPartition::of(topic, partition.into())?, record, kind })
}

async fn queue(call: &Call, Outgoing { to, record, kind, .. }: &Outgoing) -> Answer<Queued> {
    Ok(match *kind {
        Kind::Scheduled { due_ms } => {
            let held = Box::pin(call.broker.halves().schedule(to, record.clone(), due_ms)).await?;
            Queued::InCompanion { held, due_ms }
        }
        _ => Queued::InTopic(call.broker.publishing().publish(to, record).await?),
    })
}

async fn entry(call: &Call, Outgoing { id, to, kind, .. }: Outgoing, queued: Queued) -> SendResultEntry {
    let mut entry = SendResultEntry { message_id: id, ..Default::default() };
    let stored = match queued {
        Queued::InCompanion { held, due_ms } => held.handle().await.map(|held| {
            entry.recall_handle =
                ScheduledHandle { held, due_ms, message_id: entry.message_id.clone() }.to_string();
        }),
        Queued::InTopic(receipt) => receipt.offset().await.map(|offset| {
            entry.offset = offset.as_i64();
            if matches!(kind, Kind::Delayed) {
                let handle = RecallHandle {
                    topic: to.topic.id,
                    partition: to.partition,
                    offset,
                    message_id: entry.message_id.clone(),
                };
                entry.recall_handle = handle.to_string();
            }
        }),
    };
    SendResultEntry {
        status: status_of(&call.broker, stored.map_err(|error| Refusal::counting(&call.broker, error))),
        ..entry
    }
}

pub(crate) async fn recall(
    call: &Call,
    request: wire::RecallMessageRequest,
) -> Answer<wire::RecallMessageResponse> {
    if let Some(ScheduledHandle { held, due_ms, message_id }) = ScheduledHandle::parse(&request.recall_handle)
    {
        let is_taken_back = call.broker.halves().unschedule(&names::topic(&request.topic)?, held).await?;
        // A message that is gone before its time was recalled by an earlier attempt.
        require(
            is_taken_back || wall_ms() < due_ms,
            Code::BadRequest,
            "it is too late to recall this message",
        )?;
        return Ok(wire::RecallMessageResponse { status: ok(), message_id });
    }
    let RecallHandle { topic, partition, offset, message_id } =
        RecallHandle::parse(&request.recall_handle)
            .ok_or_else(|| refusal(Code::BadRequest, "this is not a recall handle"))?;
    let named = TopicPartition {
        topic: names::topic(&request.topic)?,
        partition: partition.into(),
        topic_id: Some(topic),
    };
    let has_id = |record: &Record| {
        record
            .headers
            .iter()
            .any(|it| it.key == MESSAGE_ID_HEADER && it.value.as_deref() == Some(message_id.as_bytes()))
    };
    call.broker.publishing().recall(&call.broker.resolve(&named)?, offset, has_id).await?;
    Ok(wire::RecallMessageResponse { status: ok(), message_id })
}

pub(crate) async fn end_transaction(
    call: &Call,
    request: wire::EndTransactionRequest,
) -> Answer<wire::HeartbeatResponse> {
    let topic = names::topic(&request.topic)?;
    let handle = request
        .transaction_id
        .parse()
        .map_err(|_| refusal(Code::InvalidTransactionId, "this is not a transaction id"))?;
    // Without a resolution, a checker says that it does not know yet.
    if request.resolution() != TransactionResolution::Unspecified {
        let resolved = call
            .broker
            .halves()
            .resolve(&topic, handle, request.resolution() == TransactionResolution::Commit)
            .await;
        resolved.map_err(|error| Refusal::of(&error, Code::InvalidTransactionId))?;
    }
    Ok(done())
}
