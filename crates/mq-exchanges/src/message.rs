//! An AMQP message as a record: its body is the value, its routing key the key, and one header has the rest.

use crate::deaths;
use crate::routing::{self, KEYS_MAX_COUNT};
use bytes::{BufMut, Bytes};
use mq_amqp_wire::packed::{AMQP_HEADER, DECODED_BYTES_MAX, PROPERTIES_BYTES_MAX, decode};
use mq_amqp_wire::{Properties, Table, Value};
use mq_broker::amqp::{STAMP_HEADER, has_stamp, header, stored};
use mq_broker::queues::{APPENDED_AT_HEADER, COPY_OF_HEADER, DELIVER_AT_HEADER, PRIORITY_HEADER, TTL_HEADER};
use mq_types::batch::{NewRecord, Record};

/// The header with a message's [`HiddenHeaders`], as a table. Most messages have none.
const HIDDEN_HEADER: &str = "mq-amqp-notes";
/// The header in which a dead letter keeps a key that cannot be a routing key.
const DEAD_KEY_HEADER: &str = "mq-dead-key";
/// The headers of a record that say nothing about its dead letter.
const OUTDATED_HEADERS: [&str; 7] = [
    AMQP_HEADER,
    HIDDEN_HEADER,
    STAMP_HEADER,
    TTL_HEADER,
    DELIVER_AT_HEADER,
    COPY_OF_HEADER,
    APPENDED_AT_HEADER,
];
/// The header that says for how many ms an exchange that delays holds a message back.
pub(crate) const DELAY: &str = "x-delay";
/// The longest time to live that RabbitMQ takes, in ms: ten years.
pub(crate) const TTL_MS_MAX: i64 = 315_360_000_000;
/// How many bytes of other records' headers become properties. These must fit into one frame.
const FOREIGN_HEADERS_BYTES_MAX: usize = 64 << 10;

/// A message. A client's message comes from [`VirtualHost::receive`](crate::VirtualHost::receive), which charges its quota.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Message {
    /// The exchange that it was published to; at most 255 bytes.
    pub exchange: String,
    /// The routing key; at most 255 bytes.
    pub routing_key: String,
    /// The properties.
    pub properties: Properties,
    /// The body.
    pub body: Bytes,
}

/// What a record keeps for the routing of its dead letter, hidden from consumers.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct HiddenHeaders {
    /// The header `BCC`.
    pub(crate) blind_copies: Option<Value>,
    /// Whether a queue has replaced its routing keys, so that the header `CC` routes no more.
    pub(crate) ignores_cc: bool,
    /// Whether a client has written the header `x-death`, which then does not count as a history.
    pub(crate) has_published_deaths: bool,
}

/// How a message is stored. `Target::with_record` fills in what depends on the queue.
#[derive(Default)]
pub(crate) struct RecordOptions<'a> {
    /// Whether the message has passed an exchange that delays without being held back, so that it waits in its queue.
    pub(crate) is_delayed: bool,
    pub(crate) hidden: HiddenHeaders,
    /// The record from which the broker has made the message: a dead letter, or one that an exchange has held back.
    pub(crate) moved: Option<&'a Record>,
    /// The message's priority in its queue.
    pub(crate) priority: Option<u8>,
    /// The queue's stamp: see [`has_stamp`].
    pub(crate) stamp: Option<i64>,
}

impl Message {
    /// The message that a consumer of this queue gets for a record. One that no AMQP client has published comes from the
    /// default exchange, with its headers as strings. Its key is the routing key if it can be one. Without the queue's
    /// `stamp` it has no `user_id`.
    pub fn of_record(record: &Record, queue: &str, stamp: Option<i64>) -> Message {
        let mut message = Message::of_record_unbounded(record, queue, stamp);
        if header(record, AMQP_HEADER).is_some_and(|own| own.len() > PROPERTIES_BYTES_MAX) {
            // What the publisher has sent counts for more than the history of a dead letter.
            for is_dropped in [|name: &str| name == deaths::HISTORY, deaths::is_summary] {
                if !message.fits_frame() {
                    message.properties.headers.iter_mut().for_each(|it| it.0.retain(|it| !is_dropped(&it.0)));
                }
            }
            if !message.fits_frame() {
                message.properties = foreign_properties(record);
            }
        }
        message
    }

    /// The same as [`Message::of_record`], but the properties may not fit into a frame.
    pub(crate) fn of_record_unbounded(record: &Record, queue: &str, stamp: Option<i64>) -> Message {
        let key = routing_key(record);
        let (exchange, routing_key, mut properties) = match header(record, AMQP_HEADER).and_then(decode) {
            Some((exchange, properties)) => (exchange, key.unwrap_or_default(), properties),
            None => (String::new(), key.unwrap_or(queue), foreign_properties(record)),
        };
        properties.user_id.take_if(|_| !has_stamp(record, stamp));
        Message {
            exchange,
            routing_key: routing_key.to_owned(),
            properties,
            body: record.value.clone().unwrap_or_default(),
        }
    }

    /// How many of the key and the headers of its record the message lacks.
    pub fn dropped_count(&self, record: &Record) -> usize {
        if header(record, AMQP_HEADER).is_some() {
            return 0;
        }
        let carried_count = self.properties.headers.as_ref().map_or(0, |headers| headers.0.len());
        let lacks_key = record.key.is_some() && routing_key(record).is_none();
        foreign_headers(record).count() - carried_count + usize::from(lacks_key)
    }

    fn fits_frame(&self) -> bool {
        let mut written = Vec::new();
        self.properties.write(&mut written);
        written.len() <= PROPERTIES_BYTES_MAX
    }

    /// The value of one of its headers.
    pub fn header(&self, name: &str) -> Option<&Value> {
        self.properties.headers.as_ref()?.get(name)
    }

    /// The time to live in ms, if `expiration` is one.
    pub(crate) fn ttl_ms(&self) -> Option<i64> {
        let text = str::from_utf8(self.properties.expiration.as_ref()?).ok()?;
        text.parse().ok().filter(|ms| (0..=TTL_MS_MAX).contains(ms))
    }

    /// What the header `x-delay` says, in ms, if it is a number of any type, or one as text.
    pub(crate) fn delay_ms(&self) -> Option<i64> {
        let number = match self.header(DELAY)? {
            Value::F32(number) => f64::from(*number),
            Value::F64(number) => *number,
            Value::Decimal(places, digits) => f64::from(digits.cast_signed()) / 10_f64.powi((*places).into()),
            Value::Text(text) | Value::Bytes(text) => str::from_utf8(text).ok()?.trim().parse().ok()?,
            other => return other.as_i64(),
        };
        number.is_finite().then_some(number as i64)
    }

    /// Calls `take` with the record to append.
    pub(crate) fn with_record<T>(
        &self,
        how: &RecordOptions<'_>,
        take: impl FnOnce(&NewRecord<'_>) -> T,
    ) -> T {
        let mut own = Vec::with_capacity(128);
        own.put_u8(self.exchange.len() as u8);
        own.put_slice(self.exchange.as_bytes());
        match &self.properties.headers {
            Some(headers) if headers.get("BCC").is_some() => {
                let headers = Table(headers.0.iter().filter(|(name, _)| name != "BCC").cloned().collect());
                Properties { headers: Some(headers), ..self.properties.clone() }.write(&mut own);
            }
            _ => self.properties.write(&mut own),
        }
        let now_ms = mq_broker::wall_ms();
        let delay_ms = how.is_delayed.then(|| self.delay_ms()).flatten().filter(|ms| *ms > 0);
        let digits = |number: i64| Bytes::from(number.to_string());
        let optional = [
            (PRIORITY_HEADER, how.priority.map(|priority| digits(priority.into()))),
            (TTL_HEADER, self.ttl_ms().map(digits)),
            (DELIVER_AT_HEADER, delay_ms.map(|ms| digits(now_ms.saturating_add(ms)))),
            (HIDDEN_HEADER, how.hidden.encode()),
            (STAMP_HEADER, how.stamp.filter(|_| self.properties.user_id.is_some()).map(digits)),
        ];
        let (mut headers, mut count) = ([(AMQP_HEADER, Some(&*own)); 6], 1);
        for (key, value) in optional.iter().filter(|(_, value)| value.is_some()) {
            headers[count] = (*key, value.as_deref());
            count += 1;
        }
        let key = Some(self.routing_key.as_bytes());
        let new =
            NewRecord { timestamp_ms: now_ms, key, value: Some(&self.body), headers: &headers[..count] };
        let Some(dead) = how.moved else { return take(&new) };
        let is_replaced = |key: &str| {
            OUTDATED_HEADERS.contains(&key) || (key == PRIORITY_HEADER && self.properties.priority.is_some())
        };
        let kept = dead.headers.iter().filter(|header| !is_replaced(&header.key));
        let mut headers = new.headers.to_vec();
        headers.extend(kept.map(|header| (header.key.as_str(), header.value.as_deref())));
        if dead.key.is_some() && routing_key(dead).is_none() {
            headers.push((DEAD_KEY_HEADER, dead.key.as_deref()));
        }
        take(&NewRecord {
            timestamp_ms: dead.timestamp_ms,
            key,
            value: dead.value.as_deref(),
            headers: &headers,
        })
    }
}

impl HiddenHeaders {
    pub(crate) fn of_record(record: &Record) -> HiddenHeaders {
        let bytes = header(record, HIDDEN_HEADER).filter(|bytes| bytes.len() <= DECODED_BYTES_MAX);
        let mut table = bytes.map(stored).unwrap_or_default();
        HiddenHeaders {
            blind_copies: table.remove("BCC"),
            ignores_cc: table.get("ignores-CC").is_some(),
            has_published_deaths: table.get("published-x-death").is_some(),
        }
    }

    /// The routing keys that a stored message shows. Any producer can write a record's headers, so they may have more keys
    /// than a publisher may use.
    pub(crate) fn visible_keys(&self, message: &Message) -> Vec<Value> {
        routing::keys(message)
            .take(if self.ignores_cc { 1 } else { KEYS_MAX_COUNT })
            .map(Value::from)
            .collect()
    }

    /// Adds the keys of the header `BCC` to the visible ones.
    pub(crate) fn add_blind_keys(&self, keys: &mut Vec<Value>) {
        if let Some(Value::Array(blind)) = &self.blind_copies {
            keys.extend(blind.iter().take(KEYS_MAX_COUNT - keys.len()).cloned());
        }
    }

    fn encode(&self) -> Option<Bytes> {
        if *self == HiddenHeaders::default() {
            return None;
        }
        let fields = [
            ("BCC", self.blind_copies.clone()),
            ("ignores-CC", self.ignores_cc.then_some(Value::Void)),
            ("published-x-death", self.has_published_deaths.then_some(Value::Void)),
        ];
        Some(Table::from_iter(fields.into_iter().filter_map(|(name, value)| Some((name, value?)))).to_bytes())
    }
}

fn foreign_headers(record: &Record) -> impl Iterator<Item = &mq_types::batch::RecordHeader> {
    record.headers.iter().filter(|it| ![COPY_OF_HEADER, APPENDED_AT_HEADER].contains(&it.key.as_str()))
}

fn routing_key(record: &Record) -> Option<&str> {
    str::from_utf8(record.key.as_deref()?).ok().filter(|key| key.len() <= 255)
}

fn foreign_properties(record: &Record) -> Properties {
    let mut left_bytes = FOREIGN_HEADERS_BYTES_MAX;
    let headers = foreign_headers(record).filter(|header| {
        let size_bytes = header.key.len() + header.value.as_ref().map_or(0, Bytes::len) + 6;
        let left = left_bytes.checked_sub(size_bytes).filter(|_| header.key.len() <= 255);
        left.inspect(|left| left_bytes = *left).is_some()
    });
    let headers =
        Vec::from_iter(headers.map(|it| (it.key.clone(), it.value.clone().map_or(Value::Void, Value::Text))));
    Properties {
        headers: (!headers.is_empty()).then_some(Table(headers)),
        delivery_mode: Some(2),
        timestamp: u64::try_from(record.timestamp_ms / 1_000).ok(),
        ..Properties::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_delay_is_a_number_of_any_type() {
        let delay_ms = |value: Value| {
            let headers = Some(Table::from_iter([(DELAY, value)]));
            Message { properties: Properties { headers, ..Properties::default() }, ..Message::default() }
                .delay_ms()
        };
        let numbers =
            [Value::U8(200), Value::I64(200), Value::F32(200.5), Value::F64(200.9), Value::Decimal(1, 2_005)];
        for value in numbers.into_iter().chain(["200".into(), "200.0".into(), Value::Bytes("200".into())]) {
            assert_eq!(delay_ms(value.clone()), Some(200), "{value:?}");
        }
        for value in ["soon".into(), "inf".into(), Value::F64(f64::NAN), Value::Bool(true), Value::Void] {
            assert_eq!(delay_ms(value), None);
        }
    }

    #[test]
    fn notes_keep_their_bytes() {
        let hidden = HiddenHeaders {
            blind_copies: Some(Value::Array(vec!["q".into()])),
            ignores_cc: true,
            has_published_deaths: true,
        };
        let expected = b"\x03BCCA\0\0\0\x06S\0\0\0\x01q\x0aignores-CCV\x11published-x-deathV";
        assert_eq!(hidden.encode().as_deref(), Some(&expected[..]));
        assert_eq!(HiddenHeaders::default().encode(), None);
    }
}
