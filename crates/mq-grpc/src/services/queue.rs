//! QueueService: workers that lock and acknowledge single records, and what operators do with queues.

pub(super) mod acks;
mod conditions;
mod death_counts;
mod discards;
pub(super) mod messages;
mod notices;
mod pull;
mod results;
mod start;
mod stream;

use self::acks::Acks;
use self::conditions::Conditions;
use self::death_counts::count_dead_letters;
use self::pull::pull;
use self::stream::work;
use super::admin::page_size;
use super::group::budget::{RESPONSE_ESTIMATE_BYTES, SMALL_BYTES, within_budget};
use super::group::messages::{client_id, not_negative};
use super::response_stream::Responses;
use super::transaction::explain_held_back;
use super::units::remove_units;
use crate::call::Call;
use crate::status::{Answer, counted};
use futures::FutureExt;
use futures::stream::{StreamExt, TryStreamExt, iter};
use mq_broker::api::{Error, invalid};
use mq_broker::auth::Meter;
use mq_broker::queues::{DeathFilter, Offsets, Operation, PEEK_ITEMS_MAX, Peek, Selection};
use mq_broker::{BrokerSession, QueuePartition, ResolvedQueue};
use mq_port::COPIES;
use mq_port::grpc::time_left;
use mq_proto::v1;
use mq_proto::v1::queue_service_server::QueueService;
use prost::Message;
use tonic::Streaming;

/// How many partitions one call asks at the same time.
const PARTITIONS_CONCURRENT_MAX_COUNT: usize = 32;
/// The most offsets that one request names.
const OFFSETS_MAX_COUNT: usize = 10_000;
/// How many pages without a record one peek skips before it returns an empty one.
const EMPTY_PAGES_MAX_COUNT: usize = 16;

/// Serves QueueService.
pub(crate) struct Queue;

service! {
    impl QueueService for Queue;
    work(Streaming<v1::WorkRequest>, client_id) -> Responses<v1::WorkResponse>;
    pull(v1::PullRequest, time_left, client_id) -> v1::PullResponse;
    acknowledge(v1::AcknowledgeRequest) -> v1::AcknowledgeResponse;
    peek(v1::PeekRequest) -> v1::PeekResponse;
    count_dead_letters(v1::CountDeadLettersRequest) -> v1::CountDeadLettersResponse;
    cancel(v1::CancelRequest) -> v1::CancelResponse;
    redrive(v1::RedriveRequest) -> v1::RedriveResponse;
    release_locks(v1::ReleaseLocksRequest) -> v1::ReleaseLocksResponse;
    purge(v1::PurgeRequest) -> v1::PurgeResponse;
    list_queues(v1::ListQueuesRequest) -> v1::ListQueuesResponse;
    describe_queue(v1::DescribeQueueRequest) -> v1::DescribeQueueResponse;
    explain_queue(v1::ExplainQueueRequest) -> v1::ExplainQueueResponse;
    configure_queue(v1::ConfigureQueueRequest) -> v1::ConfigureQueueResponse;
    delete_queue(v1::DeleteQueueRequest) -> v1::DeleteQueueResponse;
}

async fn acknowledge(call: &Call, request: v1::AcknowledgeRequest) -> Answer<v1::AcknowledgeResponse> {
    let v1::AcknowledgeRequest { ref group, acks } = request;
    let (broker, given) = (&call.broker, &Acks::parse(&acks)?);
    let _admitted =
        call.shared.waiting.take((given.held_bytes() + group.len()).saturating_sub(SMALL_BYTES))?;
    within_budget(call, 0, || async move {
        let failures = iter(given.0.clone()).map(|(origin, acks)| async move {
            let tokens = acks.iter().flat_map(|ack| &ack.tokens).copied().collect();
            let outcome =
                async { broker.queues().acknowledge(&acks::resolve(broker, group, origin)?, acks).await };
            acks::failure(origin, tokens, outcome.await)
        });
        let failures = failures.buffered(PARTITIONS_CONCURRENT_MAX_COUNT).flat_map(iter).collect().await;
        Ok(v1::AcknowledgeResponse { failures })
    })
    .await
}

async fn peek(call: &Call, request: v1::PeekRequest) -> Answer<v1::PeekResponse> {
    let of =
        call.broker.queues().find(&request.topic, &request.group)?.partition(request.partition.into())?;
    let asked = parse_peek(&request)?;
    let filter = request.filter.clone().map(messages::death_filter).transpose()?;
    drop(request); // no budget counts it while the call waits
    call.broker.wait_for_quota(Meter::BytesOut).await;
    let bytes_max = call.stream_bytes_max();
    within_budget(call, bytes_max * COPIES, || {
        read_past_gaps(&call.broker, &of, asked, filter.as_ref(), bytes_max)
    })
    .await
}

async fn cancel(call: &Call, request: v1::CancelRequest) -> Answer<v1::CancelResponse> {
    let _admitted = call.shared.waiting.admit(&request, request.offsets.len() + request.versions.len())?;
    let v1::CancelRequest { topic, group, partition, offsets, versions } = request;
    if offsets.is_empty() {
        return Err(invalid("offsets", "none is named; Purge settles all records").into());
    }
    let cancel = Operation::Settle(parse_offsets(Some(partition), offsets)?);
    let cancel = Conditions { versions, ..Conditions::default() }.limit(cancel)?;
    Ok(v1::CancelResponse { record_count: change(call, &topic, &group, Some(partition), cancel).await? })
}

async fn redrive(call: &Call, request: v1::RedriveRequest) -> Answer<v1::RedriveResponse> {
    let _admitted = call.shared.waiting.admit(&request, request.offsets.len() + request.versions.len())?;
    let v1::RedriveRequest { topic, group, partition, offsets, versions, as_of, filter } = request;
    let redrive = Operation::Redrive(parse_offsets(partition, offsets)?);
    let redrive = Conditions { versions, as_of, filter }.limit(redrive)?;
    Ok(v1::RedriveResponse { record_count: change(call, &topic, &group, partition, redrive).await? })
}

async fn release_locks(call: &Call, request: v1::ReleaseLocksRequest) -> Answer<v1::ReleaseLocksResponse> {
    let _admitted = call.shared.waiting.admit(&request, request.offsets.len() + request.versions.len())?;
    let v1::ReleaseLocksRequest { topic, group, partition, offsets, versions, as_of } = request;
    let release = Operation::ReleaseLocks(parse_offsets(partition, offsets)?);
    let release = Conditions { versions, as_of, filter: None }.limit(release)?;

    Ok(v1::ReleaseLocksResponse { record_count: change(call, &topic, &group, partition, release).await? })
}

async fn purge(call: &Call, request: v1::PurgeRequest) -> Answer<v1::PurgeResponse> {
    let v1::PurgeRequest { topic, group, partition, dead, as_of, filter } = request;
    let purge = Conditions { versions: Vec::new(), as_of, filter }.limit(Operation::Purge(dead))?;
    Ok(v1::PurgeResponse { record_count: change(call, &topic, &group, partition, purge).await? })
}

async fn list_queues(call: &Call, request: v1::ListQueuesRequest) -> Answer<v1::ListQueuesResponse> {
    let _admitted = call.shared.waiting.admit(&request, 0)?;
    let (request, page_size) = (&request, page_size(request.page_size)?);
    within_budget(call, 0, || async move {
        let (image, mut found) = (call.broker.image(), call.broker.queues().list());
        found.retain(|queue| match request.topic.as_str() {
            "" => !image.is_exclusive(&queue.topic),
            topic => queue.topic.name == topic,
        });
        found.retain(|queue| page_key(queue) > request.page_token);
        found.sort_by_cached_key(page_key);
        let next_page_token = found.get(page_size).map(|_| page_key(&found[page_size - 1]));
        let queues = found.iter().take(page_size).map(messages::queue).collect();
        Ok(v1::ListQueuesResponse { queues, next_page_token: next_page_token.unwrap_or_default() })
    })
    .await
}

async fn describe_queue(call: &Call, request: v1::DescribeQueueRequest) -> Answer<v1::DescribeQueueResponse> {
    // A partition without a leader is reported as such, and does not hold up the description of the others.
    let call = &call.clone().for_reading();
    let queue = &call.broker.queues().find(&request.topic, &request.group)?;
    within_budget(call, RESPONSE_ESTIMATE_BYTES, || async move {
        let described = iter(Vec::from_iter(queue.partitions())).map(|of| async move {
            messages::partition(of.partition, call.broker.queues().describe(&of).await)
        });
        Ok(v1::DescribeQueueResponse {
            queue: Some(messages::queue(queue)),
            configs: messages::configs(queue),
            partitions: described.buffered(PARTITIONS_CONCURRENT_MAX_COUNT).collect().await,
            dead_letter_route: call.broker.queues().dead_letter_route(queue).map(messages::dead_letter_route),
        })
    })
    .await
}

async fn explain_queue(call: &Call, request: v1::ExplainQueueRequest) -> Answer<v1::ExplainQueueResponse> {
    let v1::ExplainQueueRequest { topic, group } = request;
    let held_back = v1::ExplainHeldBackRequest { topic: topic.clone(), ..Default::default() };
    let described =
        describe_queue(call, v1::DescribeQueueRequest { topic: topic.clone(), group: group.clone() }).await?;
    let mut findings = mq_notation::queue_findings::of_queue(&described);

    let queue = call.broker.queues().find(&topic, &group)?;
    let mut discarding = Vec::new();
    for of in described.partitions.iter().filter(|of| of.discarded_count > 0) {
        discarding.push(discards::findings(&call.broker, queue.partition(of.partition.into())?));
    }
    findings.extend(iter(discarding).buffered(PARTITIONS_CONCURRENT_MAX_COUNT).concat().await);

    findings.extend(explain_held_back(call, held_back).await?.findings);
    findings.sort_by_key(|finding| finding.severity() != v1::Severity::Error);
    Ok(v1::ExplainQueueResponse { findings })
}

async fn configure_queue(
    call: &Call,
    request: v1::ConfigureQueueRequest,
) -> Answer<v1::ConfigureQueueResponse> {
    let _admitted = call.shared.waiting.admit(&request, request.set.len() + request.unset.len())?;
    let v1::ConfigureQueueRequest { topic, group, mut set, unset, take_over, allow_deletions } = request;
    remove_units(&mut set);
    let deletions = call.broker.deletions().of_queue(&topic, &group, &set, &unset).boxed().await;
    let deletions = deletions.map_err(counted)?.confirm(allow_deletions)?;

    let queues = call.broker.queues();
    let configured = match take_over {
        true => queues.take_over(&queues.find(&topic, &group)?, set, unset).await,
        false => queues.configure(&topic, &group, set, unset).await,
    };
    let queue = configured.map_err(counted)?;
    let (queue, configs) = (Some(messages::queue(&queue)), messages::configs(&queue));
    Ok(v1::ConfigureQueueResponse { queue, configs, deletions })
}

async fn delete_queue(call: &Call, request: v1::DeleteQueueRequest) -> Answer<v1::DeleteQueueResponse> {
    let queue = call.broker.queues().find(&request.topic, &request.group)?;
    call.broker.queues().delete(&queue).await.map_err(counted)?;
    Ok(v1::DeleteQueueResponse {})
}

/// The key that pages of queues are sorted by. The space sorts before every character of a topic's name.
fn page_key(queue: &ResolvedQueue) -> String {
    format!("{} {}", queue.topic.name, queue.group)
}

fn parse_offsets(partition: Option<i32>, given: Vec<i64>) -> Result<Offsets, Error> {
    if partition.is_none() && !given.is_empty() {
        return Err(invalid("partition", "it is missing; specify the partition that the offsets belong to"));
    }
    if given.len() > OFFSETS_MAX_COUNT {
        let problem = format!("{} are named; expected {OFFSETS_MAX_COUNT} at most", given.len());
        return Err(invalid("offsets", problem));
    }
    let offsets = given.into_iter().map(|offset| not_negative("offsets", offset)).collect::<Result<_, _>>();
    Ok(Offsets { offsets: offsets? })
}

/// One partition of a queue, or all.
fn named_partitions(
    call: &Call,
    topic: &str,
    group: &str,
    partition: Option<i32>,
) -> Result<Vec<QueuePartition>, Error> {
    let queue = call.broker.queues().find(topic, group)?;
    Ok(match partition {
        Some(number) => vec![queue.partition(number.into())?],
        None => queue.partitions().collect(),
    })
}

/// Changes one partition or all, and returns the number of records that were changed.
async fn change(
    call: &Call,
    topic: &str,
    group: &str,
    partition: Option<i32>,
    operation: Operation,
) -> Answer<i64> {
    let broker = &call.broker;
    let partitions = named_partitions(call, topic, group, partition)?;
    let operation = &operation;
    let counts =
        iter(partitions).map(|of| async move { broker.queues().change(&of, operation.clone()).await });
    let counts = counts.buffer_unordered(PARTITIONS_CONCURRENT_MAX_COUNT).try_collect::<Vec<u64>>().await;
    Ok(counts.map_err(counted)?.into_iter().sum::<u64>().cast_signed())
}

fn parse_peek(request: &v1::PeekRequest) -> Result<Peek, Error> {
    let selection = match (messages::selection(request.state)?, &request.filter) {
        (selection, None) => selection,
        (Selection::All | Selection::Dead, Some(_)) => Selection::Dead,
        (_, Some(_)) => {
            return Err(invalid("filter", "it applies only to dead letters; omit it or the state"));
        }
    };
    Ok(Peek {
        from: not_negative("from_offset", request.from_offset)?,
        items_max: pull::record_count("max_records", request.max_records)?.min(PEEK_ITEMS_MAX.into()) as u32,
        selection: selection.into(),
    })
}

/// Returns the first page that has a record. A queue's leader also lists offsets without one until it has scanned them.
async fn read_past_gaps(
    broker: &BrokerSession,
    of: &QueuePartition,
    mut asked: Peek,
    filter: Option<&DeathFilter>,
    bytes_max: usize,
) -> Answer<v1::PeekResponse> {
    for _ in 0..EMPTY_PAGES_MAX_COUNT {
        let page = read_items(broker, of, asked, filter, bytes_max).await?;
        if !page.records.is_empty() || page.next_offset < 0 {
            return Ok(page);
        }
        asked.from = page.next_offset.cast_unsigned();
    }
    Ok(v1::PeekResponse { records: Vec::new(), next_offset: asked.from.cast_signed() })
}

/// Lists and reads records until the response has `bytes_max`. The first record may be larger.
async fn read_items(
    broker: &BrokerSession,
    of: &QueuePartition,
    asked: Peek,
    filter: Option<&DeathFilter>,
    bytes_max: usize,
) -> Answer<v1::PeekResponse> {
    // A filter may match few records, so it examines full pages.
    let items_max = if filter.is_some() { PEEK_ITEMS_MAX } else { asked.items_max };
    let mut items = broker.queues().peek(of, Peek { items_max, ..asked }).await.map_err(counted)?;
    let last = items.last().filter(|_| items.len() == items_max as usize);
    let mut next_offset = last.map_or(-1, |last| last.offset.cast_signed() + 1);
    // A gap at the location of a relocated record says nothing about the offsets that follow it in the queue.
    let last_location = last.filter(|last| last.location == last.offset).map(|last| last.location);

    if let Some(filter) = filter {
        items.retain(|item| item.death.as_ref().is_some_and(|death| filter.matches(death)));
    }

    let (mut records, mut size_bytes) = (Vec::new(), 0);
    for item in items {
        if records.len() == asked.items_max as usize {
            next_offset = item.offset.cast_signed();
            break;
        }
        let Some(read) = broker.queues().read_queued(of, item.location).await.transpose() else { continue };
        let charge = read.as_ref().map(mq_broker::ReadCharge::of_record).unwrap_or_default();
        let half = broker.halves().handle_of(of, mq_types::Offset(item.offset));
        let record = messages::queued_record(item, read, half);
        if size_bytes + record.encoded_len() > bytes_max && !records.is_empty() {
            next_offset = record.offset;
            broker.refund(charge);
            break;
        }
        size_bytes += record.encoded_len();
        records.push(record);
    }

    // A mirrored or compacted log can lack billions of offsets. A read error is left to the record that has it.
    if records.is_empty()
        && let Some(location) = last_location
        && let Ok(end) = Box::pin(broker.queues().gap_end(of, location)).await
    {
        next_offset = next_offset.max(end.as_i64());
    }
    Ok(v1::PeekResponse { records, next_offset })
}
