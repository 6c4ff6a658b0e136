//! Consumers of a queue with `x-queue-type=stream`, which read its topic as a log. Nothing is locked, and an ack only
//! makes room in the prefetch.

use crate::connection::Client;
use crate::consumer::Task;
use crate::ledger::{Held, Occasion, Outgoing, overhead_bytes};
use crate::outbox::Charge;
use crate::refusal::{PRECONDITION_FAILED, of_consumer};
use bytes::Bytes;
use mq_amqp_wire::{Table, Value};
use mq_broker::amqp::{AmqpQueue, Message, Refusal, age_ms};
use mq_broker::api::Error;
use mq_broker::auth::Meter;
use mq_broker::{BrokerSession, Isolation, OffsetSpec, ResolvedPartition};
use mq_port::{COPIES, FollowedPartitions, StatePermit};
use mq_types::batch::Record;
use mq_types::{ErrorReason, Offset};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::sleep;

/// How much is read and sent at once, unless one record is larger.
const READ_BYTES: usize = 1 << 20;
/// How long one wait for new records lasts.
const WAIT_MAX: Duration = Duration::from_secs(10);
/// The pause after a failure that may pass, such as a change of the leader.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// How many records are sent at once to a consumer with acks. Their memory is taken before the read shows how many there are.
const HELD_PER_READ_MAX_COUNT: usize = 2_048;
/// What a value of a filter takes besides its bytes.
const FILTER_VALUE_BYTES: usize = 96;
const OFFSET_NAME: &str = "x-stream-offset";

/// A consumer's position in a stream.
pub(crate) struct Cursor {
    broker: BrokerSession,
    partition: ResolvedPartition,
    next: Offset,
    filter: Option<Filter>,
    stamp: Option<i64>,
    _followed: FollowedPartitions,
    _memory: StatePermit,
}

/// The messages that a consumer wants, by their header `x-stream-filter-value`.
struct Filter {
    values: BTreeSet<Bytes>,
    takes_unfiltered: bool,
}

impl Filter {
    /// `None`: the consumer wants all messages. As in RabbitMQ, values of other types count as absent.
    fn of(arguments: &Table) -> Option<Filter> {
        // Copied, because a slice would keep the whole buffer of its read.
        let text = |value: &Value| match value {
            Value::Text(text) => Some(Bytes::copy_from_slice(text)),
            _ => None,
        };
        let values = match arguments.get("x-stream-filter")? {
            Value::Array(values) => values.iter().filter_map(text).collect(),
            value => BTreeSet::from([text(value)?]),
        };
        let takes_unfiltered = arguments.get("x-stream-match-unfiltered") == Some(&Value::Bool(true));
        Some(Filter { values, takes_unfiltered })
    }

    fn size_bytes(&self) -> usize {
        self.values.iter().map(|value| FILTER_VALUE_BYTES + value.len()).sum()
    }

    fn takes(&self, message: &Message) -> bool {
        match message.header("x-stream-filter-value") {
            Some(Value::Text(value) | Value::Bytes(value)) => self.values.contains(value),
            _ => self.takes_unfiltered,
        }
    }
}

impl Cursor {
    /// Finds where the consumer's `x-stream-offset` lets it begin. `memory` is that of the consumer.
    pub(crate) async fn open(
        client: &Client,
        queue: &AmqpQueue,
        arguments: &Table,
        mut memory: StatePermit,
    ) -> Result<Cursor, Refusal> {
        let described = client.describe(&queue.name);
        let start = arguments.get(OFFSET_NAME).map_or(Some(Start::Next), Start::parse);
        let start = start.ok_or_else(|| {
            let expected = "first, last, next, an offset, a timestamp, or an age such as 7D";
            PRECONDITION_FAILED
                .because(format_args!("invalid arg '{OFFSET_NAME}' for {described}: expected {expected}"))
        })?;
        let filter = Filter::of(arguments);
        memory.merge(client.memory.for_object("a filter", filter.as_ref().map_or(0, Filter::size_bytes))?);
        let opening = async {
            let (broker, mut followed) =
                (client.broker.reading(Isolation::Committed), FollowedPartitions::default());
            client.budget.follow(1, &mut followed)?;
            let partition = ResolvedPartition::of(&queue.queue.topic, 0)?;
            let spec =
                if let Start::TimeMs(ms) = start { OffsetSpec::TimeMs(ms) } else { OffsetSpec::Latest };
            let found = broker.find_offset(&partition, spec).await?;
            let next = match start {
                Start::Next | Start::TimeMs(_) => found.offset,
                Start::Last => Offset(found.offset.0.saturating_sub(1)),
                Start::At(offset) => offset.min(found.offset),
            };
            Ok(Cursor {
                broker,
                partition,
                next: next.max(found.log_start),
                filter,
                stamp: queue.stamp,
                _followed: followed,
                _memory: memory,
            })
        };
        opening.await.map_err(|error| of_consumer(&error, &described))
    }

    /// Delivers until reading fails for good.
    pub(crate) async fn deliver(mut self: Box<Self>, task: &Task) -> Error {
        let places = Arc::new(Semaphore::new(task.wishes.held_max().into()));
        loop {
            let Err(error) = self.deliver_some(task, &places).await else { continue };
            match log_start(&error) {
                Some(log_start) if log_start > self.next => self.next = log_start,
                _ if error.reason().retriable() => sleep(RETRY_PAUSE).await,
                _ => return error,
            }
        }
    }

    async fn deliver_some(&mut self, task: &Task, places: &Arc<Semaphore>) -> Result<(), Error> {
        drop(places.acquire().await);
        let turn = task.next_turn().await;
        let wanted_count = match task.wishes.no_ack {
            true => usize::MAX,
            false => places.available_permits().clamp(1, HELD_PER_READ_MAX_COUNT),
        };
        let (room_count, unacknowledged) = task.wait_for_room(wanted_count).await;
        let mut memory = task.ledger.client.budget.acquire(READ_BYTES * COPIES).await;
        let mut fetched = self.broker.fetch_records(&self.partition, self.next.0 as i64, READ_BYTES).await?;
        let (mut outgoing, mut size_bytes, mut read_bytes) = (Vec::new(), 0, 0);
        while read_bytes < READ_BYTES
            && outgoing.len() < room_count
            && let Ok(place) = Arc::clone(places).try_acquire_owned()
            && let Some((record, _)) = fetched.next_record()?
        {
            let (next, next_bytes) = (
                outgoing_of(&record, task, self.stamp, place),
                size_of_record(&record) + overhead_bytes(&task.wishes.tag, &task.wishes.queue),
            );
            read_bytes += next_bytes;
            if self.filter.as_ref().is_none_or(|filter| filter.takes(&next.message)) {
                size_bytes += next_bytes;
                outgoing.push(next);
            }
        }
        let from = std::mem::replace(&mut self.next, fetched.next_offset);
        self.broker.keep_records(&self.partition, fetched);
        if self.next == from {
            drop((turn, memory, unacknowledged));
            return self.broker.readable_after(&self.partition, from, WAIT_MAX).await;
        }
        self.broker.charge(Meter::BytesOut, read_bytes);
        memory.shrink(size_bytes);
        let charge = Charge { _memory: memory, _turn: Some(turn) };
        let occasion = Occasion::Consumer(&task.wishes.tag);
        task.ledger.send(occasion, outgoing.into_iter(), size_bytes, unacknowledged, charge);
        Ok(())
    }
}

/// Where the log begins, if a read has failed outside of it. The error of another broker has only its reason and details.
fn log_start(error: &Error) -> Option<Offset> {
    let details = (error.reason() == ErrorReason::OffsetOutOfRange).then(|| error.metadata())?;
    details.get("log_start_offset")?.parse().ok().map(Offset)
}

fn size_of_record(record: &Record) -> usize {
    let headers = record.headers.iter().filter_map(|header| header.value.as_ref());
    headers.chain(&record.key).chain(&record.value).map(Bytes::len).sum()
}

fn outgoing_of(record: &Record, task: &Task, stamp: Option<i64>, place: OwnedSemaphorePermit) -> Outgoing {
    let mut message = Message::of_record(record, &task.wishes.queue, stamp);
    message.properties.headers.get_or_insert_default().set(OFFSET_NAME, Value::I64(record.offset.0 as i64));
    let held = (!task.wishes.no_ack).then_some(Held::Place { _permit: place });
    Outgoing { message, is_redelivered: false, held }
}

#[derive(Clone, Copy)]
enum Start {
    At(Offset),
    Last,
    Next,
    TimeMs(i64),
}

impl Start {
    fn parse(value: &Value) -> Option<Start> {
        let text = match value {
            Value::Timestamp(seconds) => {
                return Some(Start::TimeMs(seconds.saturating_mul(1_000).try_into().unwrap_or(i64::MAX)));
            }
            Value::Text(text) | Value::Bytes(text) => str::from_utf8(text).ok(),
            _ => None,
        };
        match text {
            None => Some(Start::At(Offset(value.as_i64()?.max(0).cast_unsigned()))),
            Some("first") => Some(Start::At(Offset(0))),
            Some("last") => Some(Start::Last),
            Some("next") => Some(Start::Next),
            Some(age) => Some(Start::TimeMs(mq_broker::wall_ms().saturating_sub(age_ms(age)?).max(0))),
        }
    }
}
