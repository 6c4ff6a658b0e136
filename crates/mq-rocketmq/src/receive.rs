//! ReceiveMessage: a long poll on the group's queue. The locks of a simple consumer belong to nobody, and end by their time.

use crate::call::{Call, Responses};
use crate::content::id_of_position;
use crate::handles::ReceiptHandle;
use crate::status::{Answer, Refusal, ok, refusal, require};
use crate::wire::receive_message_response::Content;
use crate::wire::{self, Code, FilterType, Resource, SystemProperties};
use crate::{message, names};
use futures::{StreamExt, stream};
use mq_broker::api::Error;
use mq_broker::auth::Meter;
use mq_broker::groups::{Describe, GroupDescription, Request};
use mq_broker::queues::{Condition, Delivery};
use mq_broker::{Credit, LockOrigin, Locked, PULL_BYTES_MAX, ResolvedQueue, wall_ms};
use mq_port::{COPIES, FollowedPartitions, ResponsePermit};
use mq_types::Offset;
use mq_types::batch::Record;
use prost::Message;
use std::time::Duration;
use tokio::time::Instant;

const BATCH_MAX_COUNT: i32 = 1_024;
/// For how long a simple consumer may lock a message.
pub const INVISIBLE_TIME_MAX: Duration = Duration::from_secs(12 * 3_600);
/// A poll ends so long before its deadline, to leave time for reading what it has locked.
const READ_TIME: Duration = Duration::from_millis(500);
/// See [`wait_within`].
const ANSWER_TIME_MAX: Duration = Duration::from_secs(5);
/// The size of a message besides its record.
const ENVELOPE_BYTES: usize = 1 << 10;

/// The messages of a response, encoded, and the permit for their memory.
type Received = Option<(Vec<Vec<u8>>, ResponsePermit)>;

/// A request that is checked.
struct Poll<'call> {
    call: &'call Call,
    /// As the client has named it.
    topic: Resource,
    count: usize,
    until: Instant,
}

pub(crate) fn invisible_ms(duration: Option<prost_types::Duration>) -> Answer<u32> {
    let duration = duration.and_then(|it| Duration::try_from(it).ok()).filter(|it| *it <= INVISIBLE_TIME_MAX);
    let problem = || {
        refusal(
            Code::IllegalInvisibleTime,
            "the invisibleTime is too large, or missing: it must be 0 to 12 hours",
        )
    };
    Ok((duration.ok_or_else(problem)?.as_millis() as u32).max(1))
}

pub(crate) async fn receive(call: &Call, request: wire::ReceiveMessageRequest) -> Answer<Responses> {
    let received = call.shared.stopping.run_until_cancelled(poll(call, request)).await.transpose()?.flatten();
    let status = ok().filter(|_| received.as_ref().is_some_and(|(messages, _)| !messages.is_empty()));
    let status = status.unwrap_or_else(|| wire::Status {
        code: Code::MessageNotFound.into(),
        message: "no new message".to_owned(),
    });
    let ((messages, permit), budget) = (received.unzip(), call.budget.clone());
    // Python's push consumer drops the messages of a response without this time. The permit goes with the last bytes.
    let last = stream::once(async move {
        permit.into_iter().for_each(|permit| budget.hand_over(permit));
        encode(Content::DeliveryTimestamp(message::timestamp(wall_ms())))
    });
    Ok(stream::iter([encode(Content::Status(status))])
        .chain(stream::iter(messages.unwrap_or_default()))
        .chain(last)
        .boxed())
}

fn encode(content: Content) -> Vec<u8> {
    wire::ReceiveMessageResponse { content: Some(content) }.encode_to_vec()
}

/// The wait of an older client, which names only its deadline. That includes its timeout for the request, and may have
/// begun to run before the client has connected.
fn wait_within(deadline: Instant) -> Duration {
    let left = deadline.saturating_duration_since(Instant::now());
    left - (left / 5).min(ANSWER_TIME_MAX)
}

async fn poll(call: &Call, request: wire::ReceiveMessageRequest) -> Answer<Received> {
    let named = request.message_queue.and_then(|queue| queue.topic);
    let (topic, group) = (names::topic(&named)?, names::group(&request.group)?);
    require(request.batch_size > 0, Code::BadRequest, "batch_size must be at least 1")?;
    let lock_ms = (!request.auto_renew).then(|| invisible_ms(request.invisible_duration)).transpose()?;
    let wait = request.long_polling_timeout.map_or(Ok(wait_within(call.deadline)), Duration::try_from);
    let wait =
        wait.map_err(|_| refusal(Code::IllegalPollingTime, "the polling time must not be negative"))?;
    let wait = wait.min(Duration::from_millis(call.shared.pool.limits.fetch_wait_ms_max));
    let until = (Instant::now() + wait).min(call.deadline - READ_TIME);
    let filter = request.filter_expression.unwrap_or_default();
    let filter = match filter.r#type() {
        FilterType::Sql if filter.expression.trim() != "*" => filter.expression.trim_end().to_owned(),
        _ => Condition::text_for_tags(&filter.expression),
    };
    call.wait_for_quota(Meter::BytesOut).await?;
    refuse_classic_group(call, &topic, group).await?;
    let opened =
        call.broker.queues().open_for_rocketmq((&topic, group), &filter, until - Instant::now()).await;
    let opened = opened.map_err(|error| match error {
        Error::InvalidRequest { field: "filter", .. } => Refusal::of(&error, Code::IllegalFilterExpression),
        error => error.into(),
    });
    let Some(queue) = opened? else { return Ok(None) };
    let poll = Poll {
        call,
        topic: named.unwrap_or_default(),
        count: request.batch_size.min(BATCH_MAX_COUNT) as usize,
        until,
    };
    match lock_ms {
        Some(lock_ms) => poll.of_simple_consumer(&queue, lock_ms).await,
        None => poll.of_push_consumer(queue, request.attempt_id).await,
    }
}

/// Refuses to begin a queue for a group that classic clients read the topic with. The queue would deliver all records again.
async fn refuse_classic_group(call: &Call, topic: &str, group: &str) -> Answer<()> {
    let Ok(topic) = call.broker.topic(topic) else { return Ok(()) };
    if topic.queues.contains_key(group) || !call.broker.routes().is_remoting_served() {
        return Ok(());
    }
    let describing = call.broker.groups().call(Request::Describe(Describe { group: group.to_owned() }));
    let found = match Box::pin(describing).await {
        Err(error) if error.reason() == mq_types::ErrorReason::UnknownGroup => return Ok(()),
        reply => GroupDescription::try_from(reply?)?,
    };

    let reads_topic = found.offsets.iter().any(|it| it.position.partition.topic() == topic.id)
        || found.members.iter().any(|it| it.subscription.topics.contains(&topic.name));
    let problem = "classic clients read this topic with this group, and the two protocols cannot share their progress; use \
                   another group, or stop those clients and create the queue with `mqctl queue alter`";
    require(!(found.is_self_assigned() && reads_topic), Code::IllegalConsumerGroup, problem)
}

impl Poll<'_> {
    async fn of_simple_consumer(&self, queue: &ResolvedQueue, lock_ms: u32) -> Answer<Received> {
        let (queues, mut followed) = (self.call.broker.queues(), FollowedPartitions::default());
        self.call.budget.follow(queue.topic.partitions.len(), &mut followed)?;
        let credit = Credit { records: self.count as u64, bytes: PULL_BYTES_MAX };
        let all = queues
            .named(self.call.budget.connection().client_name())
            .pull(&Vec::from_iter(queue.partitions()), credit, self.until - Instant::now(), lock_ms)
            .await?;
        let mut permit = self.memory_for(&all).await;
        let mut messages = Vec::new();
        for locked in &all {
            match &mut permit {
                Ok(permit) => {
                    let records = permit.while_reading(queues.read_locked(locked)).await;
                    messages.extend(self.messages(locked, records, 0));
                }
                Err(_) => {
                    queues
                        .give_back(&locked.from, locked.deliveries.iter().map(|it| it.token).collect())
                        .await;
                }
            }
        }
        Ok(Some((messages, permit?)))
    }

    async fn of_push_consumer(&self, queue: ResolvedQueue, attempt_id: String) -> Answer<Received> {
        let Call { broker, budget, shared, .. } = self.call;
        let consumer = shared.push_consumers.open(self.call.client(), queue, broker, budget).await?;
        let Some(mut turn) = consumer.turn(attempt_id, &self.call.connection).await else {
            return Ok(None);
        };
        let Some(locked) = turn.next(self.count, self.until).await? else { return Ok(None) };
        let mut permit = self.memory_for(std::slice::from_ref(locked)).await?;
        let records = permit.while_reading(consumer.subscription.read(locked)).await;
        let messages = self.messages(locked, records, consumer.number);
        turn.sent();
        Ok(Some((messages, permit)))
    }

    async fn memory_for(&self, all: &[Locked]) -> Answer<ResponsePermit> {
        let size_bytes: usize =
            all.iter().map(|it| it.size_bytes() + it.deliveries.len() * ENVELOPE_BYTES).sum();
        self.call
            .budget
            .acquire_in_time(COPIES * size_bytes)
            .await
            .map_err(|error| Refusal::counting(&self.call.broker, error))
    }

    fn messages(&self, locked: &Locked, read: Vec<(Delivery, Record)>, consumer: u64) -> Vec<Vec<u8>> {
        let origin = LockOrigin::of(&locked.from);
        let message = |(Delivery { token, .. }, record)| {
            let system = SystemProperties {
                receipt_handle: Some(ReceiptHandle { origin, token, consumer }.to_string()),
                delivery_attempt: Some(token.attempts.saturating_add(1).cast_signed()),
                ..Default::default()
            };
            let position = || id_of_position(origin.topic, origin.partition, Offset(token.offset));
            encode(Content::Message(message::of_record(
                &self.call.broker,
                &self.topic,
                record,
                system,
                position,
            )))
        };
        read.into_iter().map(message).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_poll_without_a_wait_of_its_own_ends_well_before_its_deadline() {
        for (deadline_s, wait_s) in [(5, 4), (25, 20), (120, 115)] {
            let wait = wait_within(Instant::now() + Duration::from_secs(deadline_s));
            assert!(wait <= Duration::from_secs(wait_s) && !wait.is_zero(), "{wait:?} of {deadline_s} s");
        }
    }
}
