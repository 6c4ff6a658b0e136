//! An AMQP message as a record: its body is the value, its routing key the key, and one header has the rest.

use bytes::{BufMut, Bytes};
use mq_amqp_wire::{Properties, Table, Value};
use mq_engine::queues::{DELIVER_AT_HEADER, PRIORITY_HEADER, TTL_HEADER};
use mq_types::batch::{NewRecord, Record};

/// The header with the name of the exchange, after one byte for its length, and then the properties as on the wire.
const AMQP_HEADER: &str = "mq-amqp";
/// Larger properties do not fit into a frame, and would end the connection of every consumer that gets them.
const PROPERTIES_BYTES_MAX: usize = 131_072 - 20;
/// How many bytes of other records' headers become properties. These must fit into one frame.
const FOREIGN_HEADERS_BYTES_MAX: usize = 64 << 10;

/// A message.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Message {
    /// The exchange that it was published to; at most 255 bytes.
    pub exchange: String,
    /// Its routing key; at most 255 bytes.
    pub routing_key: String,
    /// Its properties.
    pub properties: Properties,
    /// Its body.
    pub body: Bytes,
}

impl Message {
    /// The message that a record is in this queue. One that no AMQP client has published comes from the default exchange,
    /// with its headers as strings. Its key is the routing key if it can be one.
    pub fn of_record(record: &Record, queue: &str) -> Message {
        let key =
            record.key.as_deref().and_then(|key| str::from_utf8(key).ok()).filter(|key| key.len() <= 255);
        let own = record.headers.iter().find(|header| header.key == AMQP_HEADER);
        let own = own
            .filter(|header| header.value.as_ref().is_some_and(|value| value.len() <= PROPERTIES_BYTES_MAX));
        let (exchange, routing_key, properties) = match own.and_then(|header| decode(header.value.as_ref()?))
        {
            Some((exchange, properties)) => (exchange, key.unwrap_or_default(), properties),
            None => (String::new(), key.unwrap_or(queue), foreign_properties(record)),
        };
        Message {
            exchange,
            routing_key: routing_key.to_owned(),
            properties,
            body: record.value.clone().unwrap_or_default(),
        }
    }

    /// The time to live in ms, if `expiration` is one.
    pub(super) fn ttl_ms(&self) -> Option<u64> {
        str::from_utf8(self.properties.expiration.as_ref()?)
            .ok()?
            .parse()
            .ok()
            .filter(|ms| i64::try_from(*ms).is_ok())
    }

    /// Calls `take` with the record to append. `is_delayed`: the header `x-delay` counts.
    pub(super) fn with_record<T>(
        &self,
        now_ms: i64,
        is_delayed: bool,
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
        let delay_ms = self
            .properties
            .headers
            .as_ref()
            .filter(|_| is_delayed)
            .and_then(|it| it.get("x-delay")?.as_i64());
        let numbers = [
            (PRIORITY_HEADER, self.properties.priority.filter(|it| *it > 0).map(|it| it.to_string())),
            (TTL_HEADER, self.ttl_ms().map(|ms| ms.to_string())),
            (
                DELIVER_AT_HEADER,
                delay_ms.filter(|ms| *ms > 0).map(|ms| now_ms.saturating_add(ms).to_string()),
            ),
        ];
        let (mut headers, mut count) = ([(AMQP_HEADER, Some(&*own)); 4], 1);
        for (key, number) in numbers.iter().filter_map(|(key, number)| Some((*key, number.as_ref()?))) {
            (headers[count], count) = ((key, Some(number.as_bytes())), count + 1);
        }
        let key = Some(self.routing_key.as_bytes());
        take(&NewRecord { timestamp_ms: now_ms, key, value: Some(&self.body), headers: &headers[..count] })
    }
}

/// Any client can write this header, so it may be anything.
fn decode(header: &Bytes) -> Option<(String, Properties)> {
    let end = 1 + usize::from(*header.first()?);
    let exchange = str::from_utf8(header.get(1..end)?).ok()?.to_owned();
    Some((exchange, Properties::read(header.slice(end..)).ok()?))
}

fn foreign_properties(record: &Record) -> Properties {
    let mut left_bytes = FOREIGN_HEADERS_BYTES_MAX;
    let headers = record.headers.iter().filter(|header| {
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
