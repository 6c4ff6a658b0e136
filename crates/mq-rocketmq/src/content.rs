//! A message of either protocol as a record, and back. The body is the value, the message group the key, and all else is
//! headers.

use bytes::Bytes;
use mq_amqp_wire::packed::{AMQP_HEADER, unpack};
use mq_broker::BrokerSession;
use mq_types::batch::{Record, RecordHeader};
use mq_types::queue_header::{
    BORN_HOST_HEADER, DELIVER_AT_HEADER, MESSAGE_ID_HEADER, MESSAGE_KEY_HEADER, PRIORITY_HEADER,
    PRODUCER_GROUP_HEADER, TAG_HEADER, number,
};
use mq_types::{Offset, TopicId};
use std::collections::BTreeMap;

const ENCODING_HEADER: &str = "mq-body-encoding";
const TRACE_HEADER: &str = "mq-trace-context";
const FLAG_HEADER: &str = "mq-flag";
const RETRIES_HEADER: &str = "mq-retries";
/// The broker gives this to a dead letter: `TOPIC/PARTITION@OFFSET`.
const ORIGIN_HEADER: &str = "mq-dead-origin";
pub(crate) const OWN_PREFIX: &str = "mq-";
/// The prefix of the headers for [`Content::classic_properties`].
const CLASSIC_PREFIX: &str = "mq-rocketmq-";
/// The property for the key of an AMQP message, which asks for no order.
const ROUTING_KEY_PROPERTY: &str = "amqp.routing_key";

/// What a message has, whichever protocol carries it.
#[derive(Debug, Default)]
pub(crate) struct Content {
    pub(crate) body: Bytes,
    /// Whether the body is compressed with gzip or zlib.
    pub(crate) is_compressed: bool,
    pub(crate) born_at_ms: i64,
    pub(crate) born_host: Option<String>,
    pub(crate) id: Option<String>,
    pub(crate) tag: Option<String>,
    pub(crate) keys: Vec<String>,
    pub(crate) message_group: Option<String>,
    pub(crate) trace_context: Option<String>,
    pub(crate) due_ms: Option<i64>,
    pub(crate) priority: Option<i32>,
    /// The topic in which a dead letter has died. Only the broker writes it.
    pub(crate) died_in: Option<String>,
    pub(crate) user_properties: BTreeMap<String, String>,
    /// The following fields are known only to the classic clients.
    pub(crate) flag: i32,
    pub(crate) retries_count: i32,
    pub(crate) producer_group: Option<String>,
    /// The properties that other clients must not take for a user's: RocketMQ's own, and those that begin with `mq-`.
    pub(crate) classic_properties: BTreeMap<String, String>,
}

/// The id of a record that has none.
pub(crate) fn id_of_position(topic: TopicId, partition: u32, offset: Offset) -> String {
    format!("{}{partition:08X}{:016X}", hex::encode_upper(topic.0), offset.0)
}

impl Content {
    pub(crate) fn into_record(self) -> Record {
        let unless_zero = |number: i32| (number != 0).then(|| number.to_string());
        let own = [
            (ENCODING_HEADER, self.is_compressed.then(|| "gzip".to_owned())),
            (MESSAGE_ID_HEADER, self.id),
            (TAG_HEADER, self.tag),
            (BORN_HOST_HEADER, self.born_host),
            (TRACE_HEADER, self.trace_context),
            (DELIVER_AT_HEADER, self.due_ms.map(|ms| ms.to_string())),
            (PRIORITY_HEADER, self.priority.map(|priority| priority.to_string())),
            (FLAG_HEADER, unless_zero(self.flag)),
            (RETRIES_HEADER, unless_zero(self.retries_count)),
            (PRODUCER_GROUP_HEADER, self.producer_group),
        ];
        let mut headers = Vec::new();
        let mut add =
            |key: String, value: String| headers.push(RecordHeader { key, value: Some(value.into()) });
        for (key, value) in
            own.into_iter().chain(self.keys.into_iter().map(|key| (MESSAGE_KEY_HEADER, Some(key))))
        {
            if let Some(value) = value.filter(|value| !value.is_empty()) {
                add(key.to_owned(), value);
            }
        }
        for (name, value) in self.classic_properties {
            add(format!("{CLASSIC_PREFIX}{name}"), value);
        }
        for (name, value) in self.user_properties {
            add(name, value);
        }

        Record {
            offset: Offset(0),
            timestamp_ms: self.born_at_ms,
            key: self.message_group.filter(|group| !group.is_empty()).map(Into::into),
            value: Some(self.body),
            headers,
        }
    }

    /// Reads any record. Text that is not UTF-8 is left out and counted, like all but the last of the headers with one name.
    pub(crate) fn of_record(broker: &BrokerSession, record: Record) -> Content {
        let as_text = |bytes: Bytes| {
            String::from_utf8(bytes.into()).inspect_err(|_| broker.count_dropped_fields(1)).ok()
        };
        let body = record.value.unwrap_or_default();
        let mut content = Content { body, born_at_ms: record.timestamp_ms, ..Content::default() };
        let (headers, is_amqp) = plain_headers(record.headers);
        for (key, value) in headers {
            let Some(text) = as_text(value.unwrap_or_default()) else { continue };
            if key.starts_with(OWN_PREFIX) {
                content.take_own_header(&key, text);
            } else if content.user_properties.insert(key, text).is_some() {
                broker.count_dropped_fields(1);
            }
        }

        match record.key.and_then(as_text) {
            Some(key) if is_amqp => _ = content.user_properties.insert(ROUTING_KEY_PROPERTY.to_owned(), key),
            key => content.message_group = key,
        }
        content
    }

    fn take_own_header(&mut self, key: &str, text: String) {
        match key {
            MESSAGE_ID_HEADER => self.id = Some(text).filter(|id| !id.is_empty()),
            TAG_HEADER => self.tag = Some(text),
            MESSAGE_KEY_HEADER => self.keys.push(text),
            BORN_HOST_HEADER => self.born_host = Some(text),
            TRACE_HEADER => self.trace_context = Some(text),
            ENCODING_HEADER => self.is_compressed |= text == "gzip" && is_compressed(&self.body),
            DELIVER_AT_HEADER => self.due_ms = number(text.as_bytes()),
            PRIORITY_HEADER => self.priority = text.parse().ok(),
            ORIGIN_HEADER => self.died_in = text.split('/').next().map(str::to_owned),
            FLAG_HEADER => self.flag = text.parse().unwrap_or(0),
            RETRIES_HEADER => self.retries_count = text.parse().unwrap_or(0).max(0),
            PRODUCER_GROUP_HEADER => self.producer_group = Some(text),
            _ => self
                .classic_properties
                .extend(key.strip_prefix(CLASSIC_PREFIX).map(|name| (name.to_owned(), text))),
        }
    }
}

/// The headers with those of an AMQP message unpacked, and whether it is one.
fn plain_headers(headers: Vec<RecordHeader>) -> (Vec<(String, Option<Bytes>)>, bool) {
    let (mut plain, mut is_amqp) = (Vec::with_capacity(headers.len()), false);
    for RecordHeader { key, value } in headers {
        if key != AMQP_HEADER {
            plain.push((key, value));
            continue;
        }
        is_amqp = true;
        // A publisher's tag is matched by filters. Its other headers must not pass for those that mq acts on.
        let unpacked = value.as_ref().and_then(unpack).into_iter().flatten();
        plain.extend(unpacked.filter(|(name, _)| name == TAG_HEADER || !name.starts_with(OWN_PREFIX)));
    }
    (plain, is_amqp)
}

/// Whether a body begins like gzip or zlib, which clients both send as gzip. Any program can write or keep the header.
fn is_compressed(body: &[u8]) -> bool {
    match *body {
        [0x1f, 0x8b, ..] => true,
        [method @ 0x78, flags, ..] => u16::from_be_bytes([method, flags]).is_multiple_of(31),
        _ => false,
    }
}
