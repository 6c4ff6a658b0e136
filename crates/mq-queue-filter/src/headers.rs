//! What the names in a condition stand for: a record's headers, those of its AMQP message, and the properties that RocketMQ
//! gives each message.

use bytes::Bytes;
use mq_amqp_wire::packed::{AMQP_HEADER, unpack};
use mq_types::batch::Record;
use mq_types::queue_header::{
    BORN_HOST_HEADER, DELIVER_AT_HEADER, MESSAGE_ID_HEADER, MESSAGE_KEY_HEADER, PRIORITY_HEADER,
};
use std::borrow::Cow;
use std::cell::OnceCell;

pub(crate) struct Headers<'a> {
    record: &'a Record,
    /// Unpacked when a name is not among the record's own headers.
    of_amqp: OnceCell<Vec<(String, Option<Bytes>)>>,
}

impl<'a> Headers<'a> {
    pub(crate) fn of(record: &'a Record) -> Headers<'a> {
        Headers { record, of_amqp: OnceCell::new() }
    }

    pub(crate) fn get(&self, name: &str) -> Option<Cow<'_, [u8]>> {
        let named = self.own(name).map(|value| &**value).or_else(|| self.of_amqp(name));
        named.map(Cow::Borrowed).or_else(|| self.of_rocketmq(name))
    }

    fn own(&self, name: &str) -> Option<&'a Bytes> {
        self.record.headers.iter().rfind(|header| header.key == name)?.value.as_ref()
    }

    fn of_amqp(&self, name: &str) -> Option<&[u8]> {
        let unpacked =
            self.of_amqp.get_or_init(|| self.own(AMQP_HEADER).and_then(unpack).unwrap_or_default());
        unpacked.iter().rfind(|(key, _)| key == name)?.1.as_deref()
    }

    fn of_rocketmq(&self, name: &str) -> Option<Cow<'a, [u8]>> {
        let header = match name {
            "UNIQ_KEY" => MESSAGE_ID_HEADER,
            "__BORNHOST" => BORN_HOST_HEADER,
            "TIMER_DELIVER_MS" => DELIVER_AT_HEADER,
            "_SYS_MSG_PRIORITY_" => PRIORITY_HEADER,
            "__SHARDINGKEY" => return self.record.key.as_deref().map(Cow::Borrowed),
            "BORN_TIMESTAMP" => return Some(self.record.timestamp_ms.to_string().into_bytes().into()),
            "KEYS" => return self.message_keys().map(Cow::Owned),
            _ => return None,
        };
        self.own(header).map(|value| Cow::Borrowed(&**value))
    }

    /// RocketMQ keeps them as one text, with spaces between them.
    fn message_keys(&self) -> Option<Vec<u8>> {
        let headers = self.record.headers.iter().filter(|header| header.key == MESSAGE_KEY_HEADER);
        let keys = Vec::from_iter(headers.filter_map(|header| header.value.as_deref()));
        (!keys.is_empty()).then(|| keys.join(&b' '))
    }
}
