//! Consumers of a queue with `x-queue-type=stream`, which read its topic as a log. Nothing is locked, and an ack only
//! makes room in the prefetch.

use crate::client::Client;
use crate::consumer::{Task, held_max};
use crate::deliveries::{DeliveryKind, Outgoing, Unacked, overhead_bytes};
use crate::outbox::Permits;
use crate::refusal::of_consumer;
use bytes::Bytes;
use mq_amqp_wire::{Table, Value};
use mq_broker::amqp::age_ms;
use mq_broker::api::{Error, Isolation};
use mq_broker::reader::{Cursor, Encoder, OnError, Reader, Start};
use mq_broker::{FetchedRecords, ResolvedPartition};
use mq_exchanges::refusal::{PRECONDITION_FAILED, Refusal};
use mq_exchanges::{AmqpQueue, Message};
use mq_port::{FollowedPartitions, StatePermit};
use mq_types::Offset;
use mq_types::batch::Record;
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// How much is read and sent at once, unless one record is larger.
const READ_BYTES: usize = 1 << 20;
/// How many records are sent at once to a consumer with acks. Their memory is taken before the read shows how many there are.
const HELD_PER_READ_MAX_COUNT: usize = 2_048;
/// What a value of a filter takes besides its bytes.
const FILTER_VALUE_BYTES: usize = 96;
const OFFSET_NAME: &str = "x-stream-offset";

/// Reads a stream for one consumer.
pub(crate) struct StreamReader {
    reader: Reader,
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

impl StreamReader {
    /// Finds where the consumer's `x-stream-offset` lets it begin. `memory` is that of the consumer.
    pub(crate) async fn open(
        client: &Client,
        queue: &AmqpQueue,
        arguments: &Table,
        mut memory: StatePermit,
    ) -> Result<StreamReader, Refusal> {
        let described = client.describe(&queue.name);
        let start = arguments.get(OFFSET_NAME).map_or(Some(Start::Next), parse_start);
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
            let mut reader = Reader::new(&broker, &client.budget, OnError::Resume);
            reader.add(&Cursor::near(&broker, partition, start).await?);
            let stamp = queue.stamp;
            Ok(StreamReader { reader, filter, stamp, _followed: followed, _memory: memory })
        };
        opening.await.map_err(|error| of_consumer(&error, &described))
    }

    /// Delivers until reading fails for good.
    pub(crate) async fn deliver(mut self: Box<Self>, task: &Task) -> Error {
        let places = Arc::new(Semaphore::new(held_max(task.requested.prefetch).into()));
        loop {
            if let Err(error) = self.deliver_some(task, &places).await {
                return error;
            }
        }
    }

    async fn deliver_some(&mut self, task: &Task, places: &Arc<Semaphore>) -> Result<(), Error> {
        drop(places.acquire().await);
        let turn = task.next_turn().await;
        let wanted_count = match task.requested.no_ack {
            true => usize::MAX,
            false => places.available_permits().clamp(1, HELD_PER_READ_MAX_COUNT),
        };
        let (room_count, unacknowledged) = task.wait_for_room(wanted_count).await;
        let filter = self.filter.as_ref();
        let mut encoder = DeliveryEncoder {
            task,
            places,
            room_count,
            filter,
            stamp: self.stamp,
            outgoing: Vec::new(),
            size_bytes: 0,
        };
        let response = self.reader.read(&mut encoder, READ_BYTES).await;
        let Some(response) = response.map_err(|failure| failure.error)? else {
            drop((turn, unacknowledged, encoder));
            self.reader.wait().await;
            return Ok(());
        };

        let permits = Permits { _memory: response.permit, _turn: Some(turn) };
        let kind = DeliveryKind::Consumer(&task.requested.tag);
        task.deliveries.send(kind, encoder.outgoing.into_iter(), encoder.size_bytes, unacknowledged, permits);
        Ok(())
    }
}

/// Converts as many records as the consumer's prefetch has room for.
struct DeliveryEncoder<'a> {
    task: &'a Task,
    places: &'a Arc<Semaphore>,
    room_count: usize,
    filter: Option<&'a Filter>,
    stamp: Option<i64>,
    outgoing: Vec<Outgoing>,
    size_bytes: usize,
}

impl Encoder for DeliveryEncoder<'_> {
    fn begin(&mut self, _: &ResolvedPartition, bytes_max: usize) -> usize {
        self.outgoing.clear();
        self.size_bytes = 0;
        bytes_max
    }

    fn take(&mut self, fetched: &mut FetchedRecords) -> Result<(), Error> {
        let requested = &self.task.requested;
        let mut read_bytes = 0;
        while read_bytes < READ_BYTES
            && self.outgoing.len() < self.room_count
            && let Ok(place) = Arc::clone(self.places).try_acquire_owned()
            && let Some((record, _)) = fetched.next_record()?
        {
            let next = outgoing_of(&record, self.task, self.stamp, place);
            let next_bytes = size_of_record(&record) + overhead_bytes(&requested.tag, &requested.queue);
            read_bytes += next_bytes;
            if self.filter.is_none_or(|filter| filter.takes(&next.message)) {
                self.size_bytes += next_bytes;
                self.outgoing.push(next);
            }
        }
        Ok(())
    }

    fn finish(&mut self) -> usize {
        self.size_bytes
    }
}

fn size_of_record(record: &Record) -> usize {
    let headers = record.headers.iter().filter_map(|header| header.value.as_ref());
    headers.chain(&record.key).chain(&record.value).map(Bytes::len).sum()
}

fn outgoing_of(record: &Record, task: &Task, stamp: Option<i64>, place: OwnedSemaphorePermit) -> Outgoing {
    let mut message = Message::of_record(record, &task.requested.queue, stamp);
    task.deliveries.client.broker.count_dropped_fields(message.dropped_count(record));
    message.properties.headers.get_or_insert_default().set(OFFSET_NAME, Value::I64(record.offset.0 as i64));
    let held = (!task.requested.no_ack).then_some(Unacked::Place { _permit: place });
    Outgoing { message, is_redelivered: false, held }
}

fn parse_start(value: &Value) -> Option<Start> {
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
