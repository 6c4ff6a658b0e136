//! Fetch: reads until the response is large enough, or its time is over.
//!
//! Every broker serves committed records, whoever leads. The client's leader epoch (KIP-320) is checked before and after
//! each read, because the leader can change while a fetch waits.
//!
//! A client with `client.rack` is sent on to a follower in its rack (KIP-392).
//!
//! For `read_committed` the broker leaves out the batches of aborted transactions, so no response lists any.

use super::fetch_session::{Cursor, FetchSession};
use super::offsets::{check_epoch, check_epoch_at_leader};
use crate::brokers::node_id;
use crate::call::{Call, isolation, partition_of, throttle_time_ms};
use crate::refusal::Refusal;
use bytes::Bytes;
use mq_broker::api::Isolation;
use mq_broker::auth::Meter;
use mq_broker::image::BrokerInfo;
use mq_broker::reader::{self, CutCheck, try_wait_for_any};
use mq_broker::{Bounds, BrokerSession, Fetched, ReadCharge, jittered};
use mq_kafka_wire::fetch::{FetchableTopicResponse, PartitionData, Request, Response};
use mq_kafka_wire::{ErrorCode, Records};
use mq_port::ResponsePermit;
use mq_types::batch::{Batch, ProducerIdentity};
use mq_types::{BrokerId, ErrorReason, Offset, Term};
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// How long partitions without a leader may hold up the others. Then the client is told to look for their leaders.
pub(super) const LEADERS_WAIT: Duration = Duration::from_millis(250);

/// How long a response with only errors or redirections is held back. Some clients ask again at once, for as long as those last.
pub(super) const ERROR_PAUSE: Duration = Duration::from_millis(50);

/// A consumer that is catching up gets responses of so many times the usual size. Kafka's clients have one fetch in flight, so
/// with the usual size they fall behind a busy producer, until their records must be read from the disk.
const CATCH_UP_FACTOR: usize = 5;
/// A client must have received its last response within this time to get a larger one, which a slow link would not deliver.
const CATCH_UP_RECEIPT_MAX: Duration = Duration::from_millis(500);

/// The records of one response, while they are collected.
struct Fetch<'call> {
    call: &'call Call,
    /// The call's broker, with the isolation and the rack that the request names.
    broker: BrokerSession,
    /// One for each cursor of the session.
    reads: Vec<Result<Read, ErrorCode>>,
    /// The one permit of the fetch, for `request_bytes` and `bytes`.
    memory: ResponsePermit,
    request_bytes: usize,
    bytes: usize,
    bytes_max: usize,
    /// Whether more records are there than fit.
    is_full: bool,
}

/// What has been read of one partition.
struct Read {
    cursor: reader::Cursor,
    current_leader_epoch: i32,
    /// How much more the client takes.
    room_bytes: usize,
    bounds: Option<Bounds>,
    batches: Vec<Batch>,
    /// The broker at which the client should read instead. Nothing is read here then.
    near_follower: Option<BrokerId>,
}

pub(super) async fn fetch(call: &Call, mut request: Request) -> Response {
    let deadline = deadline(call, request.max_wait_ms);
    let [bytes_min, bytes_max] =
        [request.min_bytes, request.max_bytes].map(|it| usize::try_from(it).unwrap_or(0));
    let rack = std::mem::take(&mut request.rack_id);
    let broker = call.broker.reading(isolation(request.isolation_level));
    let kept = call.client.state().fetch_session.take();
    let mut session = match FetchSession::resume(kept, request, &call.budget) {
        Ok(session) => session,
        Err(error_code) => return Response { error_code, ..Default::default() },
    };
    let mut fetch = Fetch::new(call, &session.cursors, bytes_max, broker);
    if !rack.is_empty() {
        fetch.keep_in_rack(&rack);
    }
    // Otherwise a client could take all the memory for sessions with partitions that it has made up.
    if fetch.reads.iter().any(Result::is_err) {
        session.close();
    }
    let pause = wait_for_quota(call, deadline).await;
    if pause.is_zero() {
        fetch.collect(bytes_min, deadline, session.is_followed()).await;
    }
    call.client.state().full_fetch_at = fetch.is_full.then(Instant::now);
    if fetch.bytes > 0 {
        fetch.memory.shrink(fetch.bytes);
        call.budget.hand_over(fetch.memory);
    }
    let (responses, session_id) = (respond(&mut session, fetch.reads), session.id());
    if session_id.is_some() {
        call.client.state().fetch_session = Some(session);
    }
    let session_id = session_id.unwrap_or(0);
    Response { responses, session_id, throttle_time_ms: throttle_time_ms(pause), ..Default::default() }
}

fn response_bytes_max(call: &Call) -> usize {
    let usual_bytes = call.limits().response_bytes_max;
    let large_bytes = usual_bytes * CATCH_UP_FACTOR;
    let is_catching_up =
        call.client.state().full_fetch_at.is_some_and(|at| at.elapsed() <= CATCH_UP_RECEIPT_MAX);
    if is_catching_up && call.budget.has_room_for(large_bytes) { large_bytes } else { usual_bytes }
}

/// When a fetch ends that asks to wait for so long.
pub(super) fn deadline(call: &Call, wait_ms: i32) -> Instant {
    let wait_ms = u64::try_from(wait_ms).unwrap_or(0).min(call.limits().fetch_wait_ms_max);
    Instant::now() + Duration::from_millis(wait_ms)
}

/// Waits until the client is within its quota, or until the deadline. Returns the pause that is left. A client with
/// one gets no records: held for longer, it would give up on the connection.
pub(super) async fn wait_for_quota(call: &Call, deadline: Instant) -> Duration {
    let pause = call.broker.quota_pause(Meter::BytesOut);
    if !pause.is_zero() {
        call.budget.long_poll(sleep_until(deadline.min(Instant::now() + pause))).await;
    }
    call.broker.quota_pause(Meter::BytesOut)
}

impl<'call> Fetch<'call> {
    fn new(call: &'call Call, cursors: &[Cursor], bytes_max: usize, broker: BrokerSession) -> Fetch<'call> {
        let mut reads = Vec::with_capacity(cursors.len());
        for cursors in cursors.chunk_by(|one, next| one.topic == next.topic) {
            let topic = call.topic_by(&cursors[0].topic.name, cursors[0].topic.id);
            reads.extend(cursors.iter().map(|cursor| {
                let partition = partition_of(&topic, cursor.partition).map_err(|refusal| refusal.code)?;
                Ok(Read {
                    cursor: reader::Cursor::at(partition, cursor.offset, CutCheck::Delegated),
                    room_bytes: cursor.bytes_max,
                    current_leader_epoch: cursor.current_leader_epoch,
                    bounds: None,
                    batches: Vec::new(),
                    near_follower: None,
                })
            }));
        }
        let memory = call.take_request_memory();
        Fetch {
            request_bytes: memory.size_bytes(),
            memory,
            call,
            broker,
            reads,
            bytes: 0,
            bytes_max: call.budget.fit(bytes_max.min(response_bytes_max(call))),
            is_full: false,
        }
    }

    /// Reads from this broker's own replicas if it is in the client's rack. Otherwise names followers that are.
    fn keep_in_rack(&mut self, rack: &str) {
        self.broker = self.broker.reading_in_rack(rack);
        let listener = self.call.client.listener;
        let is_near = |info: &BrokerInfo| info.rack == rack && listener < info.kafka_endpoints.len();
        for read in self.reads.iter_mut().flatten() {
            read.near_follower = self.broker.near_follower(&read.cursor.partition, &is_near);
        }
    }

    async fn collect(&mut self, bytes_min: usize, deadline: Instant, is_followed: bool) {
        loop {
            self.read_what_is_there().await;
            let has_failed = self.reads.is_empty() || self.reads.iter().any(Result::is_err);
            let is_redirected = self.reads.iter().flatten().any(|read| read.near_follower.is_some());
            if (has_failed || is_redirected) && self.bytes == 0 {
                sleep_until(deadline.min(Instant::now() + jittered(ERROR_PAUSE))).await;
            }
            if self.bytes >= bytes_min
                || self.is_full
                || has_failed
                || is_redirected
                || Instant::now() >= deadline
            {
                return;
            }
            let budget = &self.call.budget;
            let waited = match is_followed {
                true => budget.long_poll(self.wait_for_records(deadline)).await,
                false => budget.long_poll(sleep_until(deadline)).await,
            };
            if waited.is_none() {
                return;
            }
        }
    }

    async fn read_what_is_there(&mut self) {
        let broker = self.broker.waiting_for_leaders(LEADERS_WAIT);
        let mut wanted_bytes = 0_usize;
        let partitions = Vec::from_iter(self.reads.iter().flatten().map(|read| &read.cursor.partition));
        let at_hand = broker.bounds_at_hand(&partitions);
        for (outcome, bounds) in self.reads.iter_mut().filter(|outcome| outcome.is_ok()).zip(at_hand) {
            let Ok(read) = outcome else { continue };
            read.cursor.is_at_hand = bounds.is_some();
            read.bounds = bounds.or_else(|| broker.known_bounds(&read.cursor.partition));
            if let Some(bounds) = read.bounds
                && let Err(fenced) = check_epoch(read.current_leader_epoch, bounds.term)
            {
                *outcome = Err(fenced.code);
            } else if read.may_have_records(broker.isolation()) {
                wanted_bytes = wanted_bytes.saturating_add(read.room_bytes.max(1));
            }
        }
        if wanted_bytes == 0 {
            return;
        }
        // A fetch that has records does not wait for more memory: two such fetches could wait for each other.
        let room_bytes = wanted_bytes.min(self.bytes_max.saturating_sub(self.bytes)).max(1);
        let has_memory = match self.bytes {
            0 => self.call.grow(&mut self.memory, room_bytes).await,
            _ => self.memory.try_resize(self.request_bytes + self.bytes + room_bytes),
        };
        if !has_memory {
            self.is_full = true;
            return;
        }
        let before_bytes = self.bytes;
        for position in 0..self.reads.len() {
            if !self.reads[position].as_ref().is_ok_and(|read| read.may_have_records(broker.isolation())) {
                continue;
            }
            let left_bytes = (before_bytes + room_bytes).min(self.bytes_max).saturating_sub(self.bytes);
            if let Err(error) = self.read(&broker, position, left_bytes).await {
                self.reads[position] = Err(code_for_consumers(error));
            }
        }
        self.memory.shrink(self.request_bytes + self.bytes);
    }

    /// Reads one partition. The first batch of a response may exceed all limits, or its client would never get past it.
    async fn read(
        &mut self,
        broker: &BrokerSession,
        position: usize,
        left_bytes: usize,
    ) -> Result<(), Refusal> {
        let Ok(read) = &mut self.reads[position] else { return Ok(()) };
        let (limit_bytes, is_first) = (read.room_bytes.min(left_bytes), self.bytes == 0);
        if limit_bytes == 0 && !is_first {
            self.is_full = true;
            return Ok(());
        }
        if read.cursor.awaits_store(broker) {
            return Ok(()); // the other partitions must not wait for the store
        }
        let (fetched, charge) = loop {
            let mut fetched = self.memory.while_reading(read.fetch(broker, limit_bytes.max(1))).await?;
            let charge = ReadCharge::of(&fetched);
            if !fetched.batches.is_empty() || fetched.next_offset.0 as i64 <= read.cursor.next {
                break (fetched, charge);
            }
            // A restored partition may end with a gap.
            if broker.isolation() == Isolation::Committed
                || fetched.next_offset >= fetched.bounds.high_watermark
            {
                fetched.batches.push(stand_in(&fetched));
                break (fetched, charge);
            }
            // Compaction has removed what was here. Only a batch can tell the client where to go on.
            read.cursor.next = fetched.next_offset.0 as i64;
        };
        read.bounds = Some(fetched.bounds);
        let bytes: usize = fetched.batches.iter().map(Batch::len_bytes).sum();
        if bytes > limit_bytes {
            // No further partition is read, or each might read a batch only to drop it.
            (self.is_full, self.bytes_max) = (true, 0);
            if !is_first || !self.memory.try_resize(self.request_bytes + bytes) {
                broker.refund(charge);
                return Ok(());
            }
        }
        self.is_full |= bytes > 0 && fetched.next_offset < fetched.bounds.end(broker.isolation());
        read.cursor.next = fetched.next_offset.as_i64();
        read.room_bytes = read.room_bytes.saturating_sub(bytes);
        read.batches.extend(fetched.batches);
        self.bytes += bytes;
        Ok(())
    }

    async fn wait_for_records(&mut self, deadline: Instant) {
        let cursors = Vec::from_iter(self.reads.iter().flatten().map(|read| &read.cursor));
        assert_eq!(cursors.len(), self.reads.len(), "a fetch with a failed partition does not wait");
        let wait = deadline.saturating_duration_since(Instant::now());
        if let Err((position, error)) = try_wait_for_any(&self.broker, cursors, wait).await {
            self.reads[position] = Err(code_for_consumers(error));
        }
    }
}

/// A marker at the last offset of a read that has left no batch. Clients that read committed records skip markers, and
/// so go on from there. Reading on to the next real batch could take longer than they wait.
fn stand_in(fetched: &Fetched) -> Batch {
    let mut marker = Batch::marker(ProducerIdentity { id: 0, epoch: 0, base_sequence: 0 }, true, 0);
    marker.stamp(Offset(fetched.next_offset.0 - 1), Term(u64::MAX)); // no leader epoch
    marker
}

/// Consumers know fewer codes than producers, and give up on others.
fn code_for_consumers(error: impl Into<Refusal>) -> ErrorCode {
    match error.into().code {
        ErrorCode::REQUEST_TIMED_OUT => ErrorCode::NOT_LEADER_OR_FOLLOWER,
        ErrorCode::KAFKA_STORAGE_ERROR => ErrorCode::CORRUPT_MESSAGE,
        code => code,
    }
}

impl Read {
    /// Reads the next batches, unless the client's leader epoch is stale.
    async fn fetch(&self, broker: &BrokerSession, bytes_max: usize) -> Result<Fetched, Refusal> {
        let fetched = self.cursor.fetch(broker, bytes_max).await;
        // A fenced client looks for the point of truncation, whereas OFFSET_OUT_OF_RANGE would reset its position.
        if fetched.as_ref().is_err_and(|error| error.reason() == ErrorReason::OffsetOutOfRange) {
            Box::pin(check_epoch_at_leader(broker, &self.cursor.partition, self.current_leader_epoch))
                .await?;
        }

        let fetched = fetched?;
        check_epoch(self.current_leader_epoch, fetched.bounds.term)
            .inspect_err(|_| broker.refund(ReadCharge::of(&fetched)))?;
        Ok(fetched)
    }

    /// Also true for an offset that is out of range, or a client that may not read: the read then says so.
    fn may_have_records(&self, isolation: Isolation) -> bool {
        self.near_follower.is_none()
            && self.bounds.is_none_or(|bounds| !bounds.has_nothing_at(self.cursor.next, isolation))
    }
}

/// Leaves out the partitions of a session that have no news. Those with records go to the end of the session, so that
/// they cannot keep the others from ever getting room.
fn respond(session: &mut FetchSession, reads: Vec<Result<Read, ErrorCode>>) -> Vec<FetchableTopicResponse> {
    let (mut topics, mut served) = (Vec::<FetchableTopicResponse>::new(), Vec::new());
    for (mut cursor, read) in std::mem::take(&mut session.cursors).into_iter().zip(reads) {
        let has_records = read.as_ref().is_ok_and(|read| !read.batches.is_empty());
        let data = partition_data(cursor.partition, read);
        let bounds = (data.log_start_offset, data.last_stable_offset, data.high_watermark);
        let is_news = cursor.told.replace(bounds) != Some(bounds);
        let is_redirected = data.preferred_read_replica >= 0;
        if is_news || has_records || is_redirected || data.error_code != ErrorCode::NONE {
            let (topic, topic_id) = (&cursor.topic.name, cursor.topic.id);
            match topics.last_mut().filter(|last| last.topic == *topic && last.topic_id == topic_id) {
                Some(last) => last.partitions.push(data),
                None => topics.push(FetchableTopicResponse {
                    topic: topic.clone(),
                    topic_id,
                    partitions: vec![data],
                }),
            }
        }
        if has_records { &mut served } else { &mut session.cursors }.push(cursor);
    }
    session.cursors.append(&mut served);
    topics
}

fn partition_data(partition_index: i32, read: Result<Read, ErrorCode>) -> PartitionData {
    let near_follower = read.as_ref().ok().and_then(|read| read.near_follower);
    let (error_code, bounds, batches) = match read {
        Ok(read) => (ErrorCode::NONE, read.bounds, read.batches),
        Err(code) => (code, None, Vec::new()),
    };
    let high_watermark = bounds.map_or(-1, |bounds| bounds.high_watermark.0 as i64);
    let parts =
        batches.iter().flat_map(|batch| [Bytes::copy_from_slice(batch.prefix()), batch.rest().clone()]);
    PartitionData {
        partition_index,
        error_code,
        high_watermark,
        last_stable_offset: bounds.map_or(-1, |bounds| bounds.last_stable.0 as i64),
        log_start_offset: bounds.map_or(-1, |bounds| bounds.log_start.0 as i64),
        aborted_transactions: Some(Vec::new()),
        preferred_read_replica: near_follower.map_or(-1, node_id),
        records: Some(Records(parts.collect())),
        ..Default::default()
    }
}
