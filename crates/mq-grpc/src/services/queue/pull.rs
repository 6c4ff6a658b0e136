//! Pull, and what it shares with the streaming calls: opening the queues that a worker names.

use super::messages::{held_bytes, locked_records};
use crate::call::Call;
use crate::services::convert::topic_name;
use crate::services::group::messages::not_negative;
use crate::status::{Answer, counted};
use mq_broker::api::{Error, invalid};
use mq_broker::auth::Meter;
use mq_broker::queues::{Ack, Verdict};
use mq_broker::{BrokerSession, Credit, Locked, QueueDefaults, ResolvedQueue};
use mq_port::FollowedPartitions;
use mq_proto::v1;
use std::time::Duration;

/// The most topics that one worker names.
const TOPICS_MAX_COUNT: usize = 100;
/// How many records a worker gets at once if it does not say.
const RECORDS_DEFAULT_COUNT: u64 = 100;
/// The most records in one response. With their tokens, many small records could exceed the 4 MiB that clients accept.
const RESPONSE_RECORDS_MAX_COUNT: u64 = 8_192;
/// How long a pull waits if the request does not say, in ms.
const WAIT_DEFAULT_MS: u64 = 500;

/// A number of records in a request; 0 means the default.
pub(super) fn record_count(field: &'static str, given: i32) -> Result<u64, Error> {
    not_negative(field, given).map(|count| if count == 0 { RECORDS_DEFAULT_COUNT } else { count })
}

/// The group's queues on these topics, created if need be, and the permits for following their partitions.
pub(super) async fn open_queues(
    call: &Call,
    group: &str,
    mut topics: Vec<String>,
    filter: Option<&str>,
) -> Answer<(Vec<ResolvedQueue>, FollowedPartitions)> {
    if !(1..=TOPICS_MAX_COUNT).contains(&topics.len()) {
        let problem = format!("{} are named; expected 1 to {TOPICS_MAX_COUNT}", topics.len());
        return Err(invalid("topics", problem).into());
    }
    topics.sort_unstable();
    topics.dedup();
    let topics: Vec<_> = topics.into_iter().map(topic_name).collect::<Result<_, _>>()?;
    let (mut queues, mut followed) = (Vec::new(), FollowedPartitions::default());
    let calls = call.broker.queues();
    for topic in topics {
        let queue = match filter {
            None => calls.open(&topic, group, QueueDefaults::Native).await,
            Some(filter) => calls.open_filtered(&topic, group, filter).await,
        };
        let queue = queue.map_err(counted)?;
        call.budget.follow(queue.topic.partitions.len(), &mut followed)?;
        queues.push(queue);
    }
    Ok((queues, followed))
}

pub(super) async fn pull(
    call: &Call,
    request: v1::PullRequest,
    time_left: Option<Duration>,
    client_id: String,
) -> Answer<v1::PullResponse> {
    let _admitted = call.shared.waiting.admit(&request, request.topics.len())?;
    call.broker.wait_for_quota(Meter::BytesOut).await;
    let wait_max = Duration::from_millis(call.shared.limits.fetch_wait_ms_max);
    let wait_max = time_left.map_or(wait_max, |left| left.min(wait_max));
    let name = if client_id.is_empty() { call.budget.connection().client_name() } else { &client_id };
    call.until_stopping(lock_and_read(call, request, name, wait_max)).await
}

/// Locks records, waiting for the first one no longer than `wait_max`, and reads them.
async fn lock_and_read(
    call: &Call,
    request: v1::PullRequest,
    client_name: &str,
    wait_max: Duration,
) -> Answer<v1::PullResponse> {
    let (Call { broker, budget, .. }, bytes_max) = (call, call.stream_bytes_max());
    let records = record_count("max_records", request.max_records)?;
    let credit = Credit { records: records.min(RESPONSE_RECORDS_MAX_COUNT), bytes: bytes_max as u64 };
    let wait_ms = request.max_wait_ms.map_or(Ok(WAIT_DEFAULT_MS), |ms| not_negative("max_wait_ms", ms));
    let wait = Duration::from_millis(wait_ms?).min(wait_max);
    let lock_ms = not_negative("lock_ms", request.lock_ms)?;
    let filter = request.filter.as_deref();
    let (queues, _followed) = open_queues(call, &request.group, request.topics, filter).await?;
    let partitions = Vec::from_iter(queues.iter().flat_map(ResolvedQueue::partitions));
    let calls = broker.queues().named(client_name).keeping_locks(call.flags.keeps_locks);
    let pulled = calls.pull(&partitions, credit, wait, lock_ms).await.map_err(counted)?;
    let mut permit = match budget.acquire_in_time(pulled.iter().map(held_bytes).sum()).await {
        Ok(permit) => permit,
        Err(error) => {
            give_back(broker, &pulled).await;
            return Err(error.into());
        }
    };
    let mut response = v1::PullResponse::default();
    for locked in &pulled {
        let records = permit.while_reading(broker.queues().read_locked(locked)).await;
        response.locked.push(locked_records(locked, records));
    }
    response.locked.retain(|locked| !locked.deliveries.is_empty());
    budget.hand_over(permit);
    Ok(response)
}

/// Unlocks records that the client does not get. If that fails, their locks expire.
async fn give_back(broker: &BrokerSession, pulled: &[Locked]) {
    for locked in pulled {
        let tokens = locked.deliveries.iter().map(|delivery| delivery.token).collect();
        let _ = broker.queues().acknowledge(&locked.from, vec![Ack::new(Verdict::Unsent, tokens)]).await;
    }
}
