//! A pull: a long poll on a partition's log, from the offset that the client names.

use super::call::{Call, Pending};
use super::consumer::Consumer;
use super::delivery::{self, Place, Position, QuorumPosition};
use super::frame::Frame;
use super::reply::{Answer, Code, Outgoing, refusal};
use super::subscription::{Filter, parse_filter};
use super::{names, offsets};
use mq_broker::access::{Operation, ResourceType};
use mq_broker::api::Error;
use mq_broker::reader::{Cursor, CutCheck, CutsSeen, Encoder, long_poll};
use mq_broker::{Bounds, FetchedRecords, Isolation, ResolvedPartition};
use mq_types::{ErrorReason, Offset};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// In a pull's flags: it has an offset to commit, it may wait, it has its filter.
const COMMITS: i32 = 1;
const MAY_WAIT: i32 = 2;
const HAS_FILTER: i32 = 4;

/// How much of the log one pull reads and returns, unless one batch or message is larger. RocketMQ has the same limit.
const PULL_BYTES: usize = 256 << 10;
/// How many messages one pull returns. Programs rely on RocketMQ's limit.
const PULL_MAX_COUNT: i64 = 32;
/// How much a pull may decompress while it looks for records that match.
const SEARCHED_BYTES_MAX: usize = 4 << 20;

/// Where a pull's filter comes from.
enum FilterSource {
    Known(Filter),
    Heartbeat { version: i64 },
}

struct Pull {
    call: Call,
    consumer: Arc<Consumer>,
    /// As the client has named it.
    topic: String,
    cursor: Cursor,
    count_max: usize,
    bytes_max: usize,
    until: Instant,
    is_cpp: bool,
}

/// The messages of a pull's response.
struct Found<'a> {
    pull: &'a Pull,
    filter: Filter,
    messages: Vec<u8>,
}

impl Encoder for Found<'_> {
    fn begin(&mut self, _: &ResolvedPartition, bytes_max: usize) -> usize {
        self.messages = Vec::new();
        bytes_max
    }

    fn take(&mut self, records: &mut FetchedRecords) -> Result<(), Error> {
        self.messages = self.pull.encode(records, &self.filter)?;
        Ok(())
    }

    fn finish(&mut self) -> usize {
        self.messages.capacity()
    }
}

pub(super) fn pull(mut call: Call, request: &Frame) -> Answer<Pending> {
    let topic = request.text("topic")?.to_owned();
    let group = request.text("consumerGroup")?;
    call.broker.refuse_early(Operation::Read, ResourceType::Group, group)?;
    let partition = call.partition(&topic, request.number("queueId")?)?;
    let consumer = call.consumer(group)?;
    consumer.check_unique()?;

    let flags: i32 = request.number("sysFlag")?;
    if flags & COMMITS != 0
        && let Ok(offset) = u64::try_from(request.number::<i64>("commitOffset")?)
    {
        // The read meets whatever refuses this.
        drop(offsets::note(&call, &consumer, &partition, Offset(offset)));
    }
    let source = filter_source(request, flags, &consumer)?;
    let wait_ms =
        if flags & MAY_WAIT != 0 { request.number::<i64>("suspendTimeoutMillis")?.max(0) } else { 0 };
    let wait =
        Duration::from_millis(wait_ms.cast_unsigned().min(call.server().pool.limits.fetch_wait_ms_max));

    call.broker = call.broker.reading(Isolation::Committed);
    let pull = Pull {
        cursor: Cursor::at(partition, request.number("queueOffset")?, CutCheck::from_now(&call.broker)),
        count_max: request.number::<i64>("maxMsgNums")?.clamp(1, PULL_MAX_COUNT) as usize,
        bytes_max: request.number_or("maxMsgBytes", i64::MAX)?.clamp(1, PULL_BYTES as i64) as usize,
        until: Instant::now() + wait,
        is_cpp: request.is_cpp,
        call,
        consumer,
        topic,
    };
    Ok(Box::pin(pull.answer(source)))
}

fn filter_source(request: &Frame, flags: i32, consumer: &Consumer) -> Answer<FilterSource> {
    let language = request.fields.get("expressionType");
    if flags & HAS_FILTER != 0 {
        return parse_filter(language, request.fields.get("subscription")).map(FilterSource::Known);
    }
    let version = request.number_or("subVersion", 0)?;
    match consumer.known_filter(request.text("topic")?, version) {
        Some(filter) => filter.map(FilterSource::Known),
        // The heartbeat may be 30 s away. Clients compare the tags themselves too, since RocketMQ compares only their hashes.
        None if language == Some("TAG") => Ok(FilterSource::Known(None)),
        None => Ok(FilterSource::Heartbeat { version }),
    }
}

impl Pull {
    async fn answer(self, source: FilterSource) -> Answer<Outgoing> {
        let Pull { call, consumer, cursor, .. } = &self;
        let filter = match source {
            FilterSource::Known(filter) => filter,
            FilterSource::Heartbeat { version } => {
                let unknown =
                    |_| refusal(Code::NoSubscription, "no heartbeat has registered this subscription yet");
                timeout_at(self.until, consumer.filter(&self.topic, version)).await.map_err(unknown)??
            }
        };
        self.refuse_group_of_queue()?;
        // Older clients pull from -1 when they have failed to fetch their offset.
        if cursor.next < 0 {
            let committed = Box::pin(offsets::fetch_committed(call, consumer, &cursor.partition)).await?;
            return Box::pin(self.moved(committed)).await;
        }
        let cuts_seen = CutsSeen::now(&call.broker);
        if let Some(divergence) = consumer.logs.divergence(&call.broker, &cursor.partition, cursor.offset()) {
            let committed = Box::pin(offsets::fetch_committed(call, consumer, &cursor.partition)).await?;
            if let Some(offset) = divergence.resume_at(committed) {
                let log_start = Box::pin(call.broker.bounds(&cursor.partition)).await?.log_start;
                if offset.max(log_start) < cursor.offset() {
                    return Box::pin(self.moved(Some(offset))).await;
                }
            }
        }
        consumer.logs.note(call, &cursor.partition, cuts_seen);

        let mut found = Found { pull: &self, filter, messages: Vec::new() };
        let polled =
            long_poll(&call.broker, &call.client.budget, cursor.clone(), &mut found, PULL_BYTES, self.until);
        let (read, permit) = match polled.await {
            Err(Error::LogCut { cut, .. }) => return Box::pin(self.moved(Some(cut))).await,
            Err(error) if error.reason() == ErrorReason::OffsetOutOfRange => {
                return Box::pin(self.moved(None)).await;
            }
            outcome => outcome?,
        };

        let next = read.cursor.offset();
        if found.messages.is_empty() {
            let code = if next > cursor.offset() { Code::NothingMatched } else { Code::NothingNew };
            return Ok(reply(code, next, read.bounds));
        }
        let reply = reply(Code::Success, next, read.bounds).with_body(found.messages.into());
        Ok(Outgoing { permit: Some(permit), ..reply })
    }

    /// A queue keeps its progress by record, so each of the two would get all records.
    fn refuse_group_of_queue(&self) -> Answer<()> {
        let topic = &self.cursor.partition.topic;
        let group = &self.consumer.group;
        if !topic.queues.contains_key(group) || self.consumer.is_broadcasting() {
            return Ok(());
        }
        let why = format!(
            "group {group:?} consumes {} as a queue, as RocketMQ's gRPC clients do, and the two protocols cannot share their \
             progress; use another group, or stop those clients and run `mqctl queue delete`",
            topic.name
        );
        Err(refusal(Code::SystemError, why))
    }

    fn encode(&self, records: &mut FetchedRecords, filter: &Filter) -> Result<Vec<u8>, Error> {
        let from = &self.cursor.partition;
        let mut messages = Vec::new();
        let mut count = 0;
        while count < self.count_max && records.taken_bytes < SEARCHED_BYTES_MAX {
            let record = match records.next_record() {
                Ok(Some((record, _))) => record,
                Err(error) if count == 0 => return Err(error),
                // The next pull meets the error.
                Ok(None) | Err(_) => break,
            };
            if filter.as_ref().is_some_and(|filter| !filter.matches(&record)) {
                continue;
            }

            let offset = record.offset;
            let content = match delivery::content_in(&self.call, from, record) {
                Ok(content) => content,
                Err(error) if count == 0 => return Err(error),
                Err(_) => {
                    records.put_back(offset);
                    break;
                }
            };
            let commit_log_offset = self.commit_log_offset(offset);
            let place = Place { topic: &self.topic, partition: from.partition, offset, commit_log_offset };
            let before_bytes = messages.len();
            delivery::write(&self.call, &place, &content, &mut messages);
            if count > 0 && messages.len() > self.bytes_max {
                messages.truncate(before_bytes);
                messages.shrink_to_fit();
                records.put_back(offset);
                break;
            }
            count += 1;
        }
        Ok(messages)
    }

    fn commit_log_offset(&self, offset: Offset) -> i64 {
        let from = &self.cursor.partition;
        let is_retry = self.topic.strip_prefix(names::RETRY_PREFIX) == Some(&self.consumer.group);
        if self.is_cpp
            && !is_retry
            && let Some(number) = (QuorumPosition { quorum: from.quorum, offset }).to_number()
        {
            return number;
        }
        Position { is_retry, partition: from.partition, offset }.to_number()
    }

    /// Sends the client to this offset, or else to the nearest one that skips no record of the log.
    async fn moved(&self, to: Option<Offset>) -> Answer<Outgoing> {
        let Pull { call, cursor: Cursor { partition, next: asked, .. }, .. } = self;
        let cuts_seen = CutsSeen::now(&call.broker);
        let bounds = call.broker.bounds(partition).await?;
        let end = call.broker.last_cut(partition).unwrap_or(bounds.last_stable);
        let next = to.unwrap_or(self.cursor.offset().min(end)).max(bounds.log_start);
        self.consumer.logs.note_redirect(partition, next, cuts_seen);
        // Clients ask for offset 0 when they mean the first record.
        if *asked > 0 {
            let group = &self.consumer.group;
            call.report(&format!("group {group:?} resumes in {partition} at {next}, since the log has lost or never had offset {asked}"));
        }
        Ok(reply(Code::OffsetMoved, next, bounds))
    }
}

fn reply(code: Code, next: Offset, bounds: Bounds) -> Outgoing {
    Outgoing::response(code)
        .with("nextBeginOffset", &next)
        .with("minOffset", &bounds.log_start)
        .with("maxOffset", &bounds.last_stable)
        .with("suggestWhichBrokerId", &0)
}
