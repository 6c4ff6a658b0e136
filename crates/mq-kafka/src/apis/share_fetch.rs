//! ShareFetch and ShareAcknowledge: a member of a share group locks records of the group's queues, and acknowledges them.
//!
//! Kafka sends whole batches of its log, and says which of their records are acquired. Here batches are built from the
//! locked records alone, so a record that comes again does not bring its neighbours. A fetch ends with its first records.

use super::fetch::{ERROR_PAUSE, LEADERS_WAIT, deadline, wait_for_quota};
use super::share_session::{FIRST_EPOCH, LAST_EPOCH, PartitionKey, ShareSession, key_of, named_in};
use crate::call::{Call, throttle_time_ms};
use crate::refusal::{Refusal, Result, status_of};
use mq_broker::queues::Delivery;
use mq_broker::{Credit, Locked, QueuePartition, ResolvedQueue, jittered};
use mq_kafka_wire::share_acknowledge::{self as acknowledge, ShareAcknowledgeTopicResponse};
use mq_kafka_wire::share_fetch::{
    AcquiredRecords, PartitionData, Request, Response, ShareFetchableTopicResponse,
};
use mq_kafka_wire::{ErrorCode, Uuid};
use mq_types::batch::{Batch, BatchBuilder, NewRecord, Record};
use mq_types::{Compression, Offset, Term};
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until};

/// How long one pull waits. Between pulls a fetch sees that its client has gone, whose records others then get.
const PULL_WAIT_MAX: Duration = Duration::from_millis(500);
/// What a record may add to a response besides its key, value and headers: a batch and an acquired range of its own.
const RECORD_OVERHEAD_BYTES: usize = 128;
/// How many partitions of a session may be refused. Otherwise a client could take all the memory for sessions with
/// partitions that it has made up.
const REFUSED_PARTITIONS_MAX_COUNT: usize = 256;

/// The response to a fetch, while it is collected.
struct Fetch<'call> {
    call: &'call Call,
    session: ShareSession,
    /// The partitions that have records, an error, or the result of acks.
    answers: BTreeMap<PartitionKey, PartitionData>,
    /// The locked records of each partition.
    records: BTreeMap<PartitionKey, Vec<(Delivery, Record)>>,
}

pub(super) async fn fetch(call: &Call, request: Request) -> Result<Response> {
    let fetched = try_fetch(call, request).await;
    if fetched.is_err() {
        sleep(jittered(ERROR_PAUSE)).await;
    }
    fetched
}

async fn try_fetch(call: &Call, mut request: Request) -> Result<Response> {
    let (deadline, epoch) = (deadline(call, request.max_wait_ms), request.share_session_epoch);
    let mut named = request.topics.iter().flat_map(|topic| &topic.partitions);
    if epoch == FIRST_EPOCH && named.any(|partition| !partition.acknowledgement_batches.is_empty()) {
        let message = "a new session holds no records to acknowledge";
        return Err(Refusal::new(ErrorCode::INVALID_REQUEST, message));
    }
    let mut session = ShareSession::resume(call, request.group_id.take(), request.member_id.take(), epoch)?;
    session.update(call, &request)?;
    let mut fetch = Fetch { call, session, answers: BTreeMap::new(), records: BTreeMap::new() };
    for (key, result) in fetch.session.acknowledge(call, request.topics).await {
        let data = fetch.answer(key);
        (data.acknowledge_error_code, data.acknowledge_error_message) =
            status_of(&result.map_err(for_members));
    }
    let partitions = fetch.resolve()?;
    let [records_max, bytes_max] =
        [request.max_records, request.max_bytes].map(|it| usize::try_from(it).unwrap_or(0));
    let is_fetching = epoch != LAST_EPOCH && !request.is_renew_ack && records_max > 0;
    let pause = if is_fetching { wait_for_quota(call, deadline).await } else { Duration::ZERO };
    if is_fetching && pause.is_zero() {
        let bytes_max = bytes_max.min(call.limits().response_bytes_max);
        fetch.collect(&partitions, records_max, bytes_max, deadline).await;
    }
    for (key, records) in std::mem::take(&mut fetch.records) {
        put_records(fetch.answer(key), records);
    }
    let topics = by_topic_id(fetch.answers)
        .map(|(topic_id, partitions)| ShareFetchableTopicResponse { topic_id, partitions });
    let response = Response {
        throttle_time_ms: throttle_time_ms(pause),
        acquisition_lock_timeout_ms: fetch.session.lock_ms as i32,
        responses: topics.collect(),
        ..Default::default()
    };
    fetch.session.suspend(call, epoch).await;
    Ok(response)
}

impl Fetch<'_> {
    fn answer(&mut self, key: PartitionKey) -> &mut PartitionData {
        self.answers
            .entry(key)
            .or_insert_with(|| PartitionData { partition_index: key.1, ..Default::default() })
    }

    fn refuse(&mut self, key: PartitionKey, refusal: Refusal) {
        let data = self.answer(key);
        (data.error_code, data.error_message) = status_of::<()>(&Err(for_members(refusal)));
    }

    /// The partitions of the session that can be read. The others are answered with their errors.
    fn resolve(&mut self) -> Result<Vec<QueuePartition>> {
        let (keys, mut partitions) = (Vec::from_iter(self.session.partitions.iter().copied()), Vec::new());
        for of_topic in keys.chunk_by(|one, next| one.0 == next.0) {
            let queue = self.queue_on(of_topic[0].0);
            for &key in of_topic {
                match queue.as_ref().map_err(Refusal::clone).and_then(|it| Ok(it.partition(key.1.into())?)) {
                    Ok(partition) => partitions.push(partition),
                    Err(refusal) => self.refuse(key, refusal),
                }
            }
        }
        match keys.len() - partitions.len() {
            ..=REFUSED_PARTITIONS_MAX_COUNT => Ok(partitions),
            count => {
                let message = format!("{count} partitions of the session do not exist, or may not be read");
                Err(Refusal::new(ErrorCode::SHARE_SESSION_LIMIT_REACHED, message))
            }
        }
    }

    fn queue_on(&self, topic_id: Uuid) -> Result<ResolvedQueue> {
        let topic = self.call.readable_topic("", topic_id)?;
        Ok(self.call.broker.queues().find(&topic.name, &self.session.group)?)
    }

    async fn collect(
        &mut self,
        from: &[QueuePartition],
        records_max: usize,
        bytes_max: usize,
        mut deadline: Instant,
    ) {
        if from.len() < self.session.partitions.len() {
            deadline = deadline.min(Instant::now() + ERROR_PAUSE);
        }
        if let Some(wait) = self.session.wait_max(from).await {
            deadline = deadline.min(Instant::now() + wait);
        }
        while !self.call.client.is_closing.load(Ordering::Relaxed) {
            let records = self.session.make_room(records_max) as u64;
            let credit = Credit { records, bytes: bytes_max.max(1) as u64 };
            let wait = deadline.saturating_duration_since(Instant::now()).min(PULL_WAIT_MAX);
            let began = Instant::now();
            if credit.records > 0 && !from.is_empty() {
                let broker = self.call.broker.waiting_for_leaders(LEADERS_WAIT);
                let queues = broker.queues().named(self.call.budget.connection().client_name());
                match queues.pull(from, credit, wait, 0).await {
                    Ok(locked) => self.read(locked).await,
                    Err(error) => {
                        let refusal = Refusal::from(error);
                        from.iter().for_each(|partition| self.refuse(key_of(partition), refusal.clone()));
                        deadline = deadline.min(began + ERROR_PAUSE);
                    }
                }
            }
            if !self.records.is_empty() {
                return;
            }
            sleep_until(deadline.min(began + ERROR_PAUSE)).await;
            if Instant::now() >= deadline {
                return;
            }
        }
    }

    /// Reads locked records. Without memory for them, or a client to take them, they go back with no attempt counted.
    async fn read(&mut self, all: Vec<Locked>) {
        let Call { broker, budget, client, .. } = self.call;
        let size_bytes =
            all.iter().map(|it| it.size_bytes() + it.deliveries.len() * RECORD_OVERHEAD_BYTES).sum();
        if size_bytes == 0 {
            return;
        }
        let mut permit = self.call.take_request_memory();
        let request_bytes = permit.size_bytes();
        let may_read =
            self.call.grow(&mut permit, size_bytes).await && !client.is_closing.load(Ordering::Relaxed);
        for locked in &all {
            if !may_read {
                let tokens = locked.deliveries.iter().map(|delivery| delivery.token).collect();
                broker.queues().give_back(&locked.from, tokens).await;
                continue;
            }
            let records = permit.while_reading(broker.queues().read_locked(locked)).await;
            if !records.is_empty() {
                self.session.hold(locked, records.iter().map(|(delivery, _)| delivery.token));
                self.records.entry(key_of(&locked.from)).or_default().extend(records);
            }
        }

        if self.records.is_empty() {
            permit.shrink(request_bytes);
            *self.call.request_memory.lock() = Some(permit);
        } else {
            permit.shrink(size_bytes);
            budget.hand_over(permit);
        }
    }
}

/// Puts records into a response, as one batch for each run of offsets.
fn put_records(data: &mut PartitionData, mut records: Vec<(Delivery, Record)>) {
    records.sort_unstable_by_key(|(delivery, _)| delivery.token.offset);
    let is_run = |one: &(Delivery, Record), next: &(Delivery, Record)| {
        let (one, next) = (one.0.token, next.0.token);
        one.offset + 1 == next.offset && one.attempts == next.attempts
    };
    for run in records.chunk_by(is_run) {
        let first = run[0].0.token;
        data.acquired_records.push(AcquiredRecords {
            first_offset: first.offset.cast_signed(),
            last_offset: first.offset.cast_signed() + run.len() as i64 - 1,
            delivery_count: i16::try_from(first.attempts.saturating_add(1)).unwrap_or(i16::MAX),
        });
        let mut rest = run;
        while !rest.is_empty() {
            let batch = batch_of(rest);
            rest = &rest[batch.record_count() as usize..];
            data.records.0.push(batch.to_bytes());
        }
    }
}

/// A batch with the first records of a run: all of them, unless their timestamps are too far apart for one batch.
fn batch_of(run: &[(Delivery, Record)]) -> Batch {
    let mut builder = BatchBuilder::new();
    for (_, record) in run {
        let headers = Vec::from_iter(record.headers.iter().map(|it| (it.key.as_str(), it.value.as_deref())));
        let (key, value) = (record.key.as_deref(), record.value.as_deref());
        let record = NewRecord { timestamp_ms: record.timestamp_ms, key, value, headers: &headers };
        if builder.push(&record).is_err() {
            break;
        }
    }
    let mut batch = builder.finish(Compression::None);
    batch.stamp(Offset(run[0].0.token.offset), Term(u64::MAX)); // no leader epoch
    batch
}

pub(super) async fn acknowledge(call: &Call, request: acknowledge::Request) -> Result<acknowledge::Response> {
    let epoch = request.share_session_epoch;
    if epoch == FIRST_EPOCH {
        return Err(Refusal::new(
            ErrorCode::INVALID_SHARE_SESSION_EPOCH,
            "only ShareFetch can open a session",
        ));
    }
    let mut session = ShareSession::resume(call, request.group_id, request.member_id, epoch)?;
    // Clients wait for an answer about each partition that they have named, also without acks.
    let mut results = BTreeMap::from_iter(named_in(&request.topics).map(|key| (key, Ok(()))));
    results.extend(session.acknowledge(call, request.topics).await);
    let answers = results.into_iter().map(|(key, result)| {
        let (error_code, error_message) = status_of(&result.map_err(for_members));
        let data = acknowledge::PartitionData { partition_index: key.1, ..Default::default() };
        (key, acknowledge::PartitionData { error_code, error_message, ..data })
    });
    let topics = by_topic_id(answers)
        .map(|(topic_id, partitions)| ShareAcknowledgeTopicResponse { topic_id, partitions });
    let response = acknowledge::Response {
        acquisition_lock_timeout_ms: session.lock_ms as i32,
        responses: topics.collect(),
        ..Default::default()
    };
    session.suspend(call, epoch).await;
    Ok(response)
}

/// Members try again after few codes. A queue that is missing is new to this broker, or the next heartbeat creates it.
fn for_members(refusal: Refusal) -> Refusal {
    refusal
        .replacing(ErrorCode::REQUEST_TIMED_OUT, ErrorCode::NOT_LEADER_OR_FOLLOWER)
        .replacing(ErrorCode::GROUP_ID_NOT_FOUND, ErrorCode::NOT_LEADER_OR_FOLLOWER)
}

fn by_topic_id<T>(
    partitions: impl IntoIterator<Item = (PartitionKey, T)>,
) -> impl Iterator<Item = (Uuid, Vec<T>)> {
    let mut topics = BTreeMap::<Uuid, Vec<T>>::new();
    for ((topic_id, _), answer) in partitions {
        topics.entry(topic_id).or_default().push(answer);
    }
    topics.into_iter()
}
