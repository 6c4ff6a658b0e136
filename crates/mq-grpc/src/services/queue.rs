//! QueueService: workers that lock and acknowledge single records, and what operators do with queues.

mod acks;
mod lock_token;
mod messages;
mod pull;
mod results;
mod stream;

use self::acks::Acks;
use super::admin::page_size;
use super::consumer::Consumer;
use super::deadline::time_left;
use super::group::budget::{RESPONSE_ESTIMATE_BYTES, SMALL_BYTES, WaitingRequests, within_budget};
use super::group::messages::{client_id, not_negative};
use crate::status::{invalid, rejection_status, status, stopping};
use crate::transport::calls::Call;
use futures::stream::{BoxStream, StreamExt, TryStreamExt, iter};
use mq_broker::api::Error;
use mq_broker::auth::Meter;
use mq_broker::queues::{Offsets, Operation, PEEK_ITEMS_MAX, Peek};
use mq_broker::{BrokerSession, QueuePartition, ResolvedQueue};
use mq_port::COPIES;
use mq_proto::v1;
use mq_proto::v1::queue_service_server::QueueService;
use prost::Message;
use std::time::Duration;
use tonic::{Request, Response, Status, Streaming};

/// How many partitions one call asks at the same time.
const PARTITIONS_CONCURRENT_MAX_COUNT: usize = 32;
/// The most offsets that one request names.
const OFFSETS_MAX_COUNT: usize = 10_000;

/// Serves QueueService.
#[derive(Clone)]
pub(crate) struct Queue {
    pub(crate) consumer: Consumer,
    pub(crate) waiting: WaitingRequests,
}

#[tonic::async_trait]
impl QueueService for Queue {
    async fn pull(&self, request: Request<v1::PullRequest>) -> Result<Response<v1::PullResponse>, Status> {
        let _admitted = self.waiting.admit(&request, request.get_ref().topics.len())?;
        let call = Call::of(request.extensions());
        call.broker.wait_for_quota(Meter::BytesOut).await;
        let wait_max = Duration::from_millis(self.consumer.limits.fetch_wait_ms_max);
        let wait_max = time_left(request.metadata().as_ref()).map_or(wait_max, |left| left.min(wait_max));
        let pulling = pull::pull(&call, request.into_inner(), self.consumer.stream_bytes_max(), wait_max);
        let pulled = self.consumer.stopping.run_until_cancelled(pulling).await.ok_or_else(stopping)?;
        let (response, permit) = pulled.map_err(|error| status(&error))?;
        call.budget.hand_over(permit);
        Ok(Response::new(response))
    }

    async fn acknowledge(
        &self,
        request: Request<v1::AcknowledgeRequest>,
    ) -> Result<Response<v1::AcknowledgeResponse>, Status> {
        let Call { broker, budget } = &Call::of(request.extensions());
        let v1::AcknowledgeRequest { ref group, acks } = request.into_inner();
        let given = &Acks::parse(acks).map_err(|error| rejection_status(broker, &error))?;
        let admitted = self.waiting.take((given.held_bytes() + group.len()).saturating_sub(SMALL_BYTES));
        let _admitted = admitted.map_err(|error| rejection_status(broker, &error))?;
        within_budget(broker, budget, 0, || async move {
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

    type StreamingPullStream = BoxStream<'static, Result<v1::StreamingPullResponse, Status>>;

    async fn streaming_pull(
        &self,
        request: Request<Streaming<v1::StreamingPullRequest>>,
    ) -> Result<Response<Self::StreamingPullStream>, Status> {
        let (call, client_id) = (Call::of(request.extensions()), client_id(&request));
        Ok(Response::new(stream::serve(self.clone(), request.into_inner(), call, client_id)))
    }

    async fn peek(&self, request: Request<v1::PeekRequest>) -> Result<Response<v1::PeekResponse>, Status> {
        let Call { broker, budget } = &Call::of(request.extensions());
        let (of, asked) = {
            let request = request.into_inner();
            let of = find(broker, &request.topic, &request.group)?.partition(request.partition.into());
            let refuse = |error| rejection_status(broker, &error);
            (of.map_err(refuse)?, parse_peek(&request).map_err(refuse)?)
        };
        broker.wait_for_quota(Meter::BytesOut).await;
        let bytes_max = self.consumer.stream_bytes_max();
        within_budget(broker, budget, bytes_max * COPIES, || peek(broker, &of, asked.clone(), bytes_max))
            .await
    }

    async fn cancel(
        &self,
        request: Request<v1::CancelRequest>,
    ) -> Result<Response<v1::CancelResponse>, Status> {
        let _admitted = self.waiting.admit(&request, request.get_ref().offsets.len())?;
        let broker = &Call::of(request.extensions()).broker;
        let v1::CancelRequest { topic, group, partition, offsets } = request.into_inner();
        if offsets.is_empty() {
            return Err(invalid(broker, "offsets", "none is named; Purge settles all records"));
        }
        let cancel = Operation::Cancel(parse_offsets(broker, offsets)?);
        let record_count = change(broker, &find(broker, &topic, &group)?, Some(partition), cancel).await?;
        Ok(Response::new(v1::CancelResponse { record_count }))
    }

    async fn redrive(
        &self,
        request: Request<v1::RedriveRequest>,
    ) -> Result<Response<v1::RedriveResponse>, Status> {
        let _admitted = self.waiting.admit(&request, request.get_ref().offsets.len())?;
        let broker = &Call::of(request.extensions()).broker;
        let v1::RedriveRequest { topic, group, partition, offsets } = request.into_inner();
        if partition.is_none() && !offsets.is_empty() {
            return Err(invalid(
                broker,
                "partition",
                "it is missing; say which partition the offsets are of",
            ));
        }
        let redrive = Operation::Redrive(parse_offsets(broker, offsets)?);
        let record_count = change(broker, &find(broker, &topic, &group)?, partition, redrive).await?;
        Ok(Response::new(v1::RedriveResponse { record_count }))
    }

    async fn purge(&self, request: Request<v1::PurgeRequest>) -> Result<Response<v1::PurgeResponse>, Status> {
        let broker = &Call::of(request.extensions()).broker;
        let v1::PurgeRequest { topic, group, partition, dead } = request.into_inner();
        let record_count =
            change(broker, &find(broker, &topic, &group)?, partition, Operation::Purge(dead)).await?;
        Ok(Response::new(v1::PurgeResponse { record_count }))
    }

    async fn list_queues(
        &self,
        request: Request<v1::ListQueuesRequest>,
    ) -> Result<Response<v1::ListQueuesResponse>, Status> {
        let _admitted = self.waiting.admit(&request, 0)?;
        let Call { broker, budget } = &Call::of(request.extensions());
        let request = &request.into_inner();
        let page_size = page_size(broker, request.page_size)?;
        within_budget(broker, budget, 0, || async move {
            let (image, mut found) = (broker.image(), broker.queues().list());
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

    async fn describe_queue(
        &self,
        request: Request<v1::DescribeQueueRequest>,
    ) -> Result<Response<v1::DescribeQueueResponse>, Status> {
        // A partition without a leader is reported as such, and does not hold up the description of the others.
        let Call { broker, budget } = &Call::of(request.extensions()).for_reading();
        let queue = &find(broker, &request.get_ref().topic, &request.get_ref().group)?;
        within_budget(broker, budget, RESPONSE_ESTIMATE_BYTES, || async move {
            let described = iter(Vec::from_iter(queue.partitions())).map(|of| async move {
                messages::partition(of.partition, broker.queues().describe(&of).await)
            });
            Ok(v1::DescribeQueueResponse {
                queue: Some(messages::queue(queue)),
                configs: messages::configs(queue),
                partitions: described.buffered(PARTITIONS_CONCURRENT_MAX_COUNT).collect().await,
                dead_letter_route: broker.queues().dead_letter_route(queue).map(messages::dead_letter_route),
            })
        })
        .await
    }

    async fn configure_queue(
        &self,
        request: Request<v1::ConfigureQueueRequest>,
    ) -> Result<Response<v1::ConfigureQueueResponse>, Status> {
        let _admitted =
            self.waiting.admit(&request, request.get_ref().set.len() + request.get_ref().unset.len())?;
        let broker = Call::of(request.extensions()).broker;
        let v1::ConfigureQueueRequest { topic, group, set, unset, take_over } = request.into_inner();
        let configured = match take_over {
            true => broker.queues().take_over(&find(&broker, &topic, &group)?, set, unset).await,
            false => broker.queues().configure(&topic, &group, set, unset).await,
        };
        let queue = configured.map_err(|error| status(&error))?;
        let (queue, configs) = (Some(messages::queue(&queue)), messages::configs(&queue));
        Ok(Response::new(v1::ConfigureQueueResponse { queue, configs }))
    }

    async fn delete_queue(
        &self,
        request: Request<v1::DeleteQueueRequest>,
    ) -> Result<Response<v1::DeleteQueueResponse>, Status> {
        let broker = Call::of(request.extensions()).broker;
        let queue = find(&broker, &request.get_ref().topic, &request.get_ref().group)?;
        broker.queues().delete(&queue).await.map_err(|error| status(&error))?;
        Ok(Response::new(v1::DeleteQueueResponse {}))
    }
}

fn find(broker: &BrokerSession, topic: &str, group: &str) -> Result<ResolvedQueue, Status> {
    broker.queues().find(topic, group).map_err(|error| rejection_status(broker, &error))
}

/// The key that pages of queues are sorted by. The space sorts before every character of a topic's name.
fn page_key(queue: &ResolvedQueue) -> String {
    format!("{} {}", queue.topic.name, queue.group)
}

fn parse_offsets(broker: &BrokerSession, given: Vec<i64>) -> Result<Offsets, Status> {
    if given.len() > OFFSETS_MAX_COUNT {
        let problem = format!("{} are named; expected {OFFSETS_MAX_COUNT} at most", given.len());
        return Err(invalid(broker, "offsets", problem));
    }
    let offsets = given.into_iter().map(|offset| not_negative("offsets", offset)).collect::<Result<_, _>>();
    Ok(Offsets { offsets: offsets.map_err(|error| rejection_status(broker, &error))? })
}

/// Changes one partition or all, and returns the number of records that were changed.
async fn change(
    broker: &BrokerSession,
    queue: &ResolvedQueue,
    partition: Option<i32>,
    operation: Operation,
) -> Result<i64, Status> {
    let partitions = match partition {
        Some(number) => {
            vec![queue.partition(number.into()).map_err(|error| rejection_status(broker, &error))?]
        }
        None => queue.partitions().collect(),
    };
    let operation = &operation;
    let counts =
        iter(partitions).map(|of| async move { broker.queues().change(&of, operation.clone()).await });
    let counts = counts.buffer_unordered(PARTITIONS_CONCURRENT_MAX_COUNT).try_collect::<Vec<u64>>().await;
    Ok(counts.map_err(|error| status(&error))?.into_iter().sum::<u64>().cast_signed())
}

fn parse_peek(request: &v1::PeekRequest) -> Result<Peek, Error> {
    Ok(Peek {
        from: not_negative("from_offset", request.from_offset)?,
        items_max: pull::record_count("max_records", request.max_records)?.min(PEEK_ITEMS_MAX.into()) as u32,
        selection: messages::selection(request.state)?.into(),
    })
}

/// Lists and reads records until the response has `bytes_max`. The first record may be larger.
async fn peek(
    broker: &BrokerSession,
    of: &QueuePartition,
    asked: Peek,
    bytes_max: usize,
) -> Result<v1::PeekResponse, Status> {
    let items_max = asked.items_max as usize;
    let items = broker.queues().peek(of, asked).await.map_err(|error| status(&error))?;
    let last = items.last().filter(|_| items.len() == items_max);
    let mut next_offset = last.map_or(-1, |last| last.offset.cast_signed() + 1);
    let (mut records, mut size_bytes) = (Vec::new(), 0);
    for item in items {
        let Some(read) = broker.queues().read_queued(of, item.location).await.transpose() else { continue };
        let record = messages::queued_record(item, read);
        if size_bytes + record.encoded_len() > bytes_max && !records.is_empty() {
            next_offset = record.offset;
            break;
        }
        size_bytes += record.encoded_len();
        records.push(record);
    }
    Ok(v1::PeekResponse { records, next_offset })
}
