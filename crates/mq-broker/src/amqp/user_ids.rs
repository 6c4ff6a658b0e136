//! Consumers trust the property `user_id`. It is part of a record's header, which any producer can write, so the other
//! ways into the topic of an AMQP queue must keep it true as well.

use super::message::{AMQP_HEADER, decode};
use crate::api::Error;
use crate::broker::Inner;
use bytes::Bytes;
use mq_auth::{Permission, Session};
use mq_engine::access::Operation::Alter;
use mq_engine::controller::{DeclaredQueue, Topic, TopicConfig};
use mq_types::Compression;
use mq_types::batch::{Batch, Record};
use std::borrow::Cow;

/// Up to this size, an uncompressed batch is decoded before it is validated. Its headers then take at most 16 MiB.
const UNCHECKED_BYTES_MAX: usize = 256 << 10;

fn has_amqp_queue(topic: &Topic) -> bool {
    topic.queues.contains_key(DeclaredQueue::GROUP)
}

fn user_id(record: &Record) -> Option<Bytes> {
    let header = record.headers.iter().find(|header| header.key == AMQP_HEADER)?;
    decode(header.value.as_ref()?)?.1.user_id
}

impl Inner {
    /// Refuses a batch for an AMQP queue that names another user than its producer. An administrator may, to copy messages.
    pub(crate) fn check_user_ids(
        &self,
        session: &Session,
        topic: &Topic,
        batch: &Batch,
    ) -> Result<(), Error> {
        let Some(user) = session.logged_in_user().filter(|_| has_amqp_queue(topic)) else { return Ok(()) };
        // Only validation limits the memory of decoded headers. The number of a transaction plays no part in it.
        if batch.len_bytes() > UNCHECKED_BYTES_MAX || batch.compression() != Ok(Compression::None) {
            self.validate_and_compress(batch, &TopicConfig::of(topic), Some(0))?;
        }
        // A batch that cannot be read is refused by its leader.
        let records =
            batch.records(self.limits.decompressed_bytes_max).into_iter().flatten().map_while(Result::ok);
        match records.filter_map(|record| user_id(&record)).find(|claimed| claimed != user.as_bytes()) {
            Some(claimed) if !self.security.authority.allows(session, Permission::cluster(Alter)) => {
                let claimed = String::from_utf8_lossy(&claimed);
                let problem = format!(
                    "{AMQP_HEADER} has the user_id {claimed:?}, but the producer is {user:?}; remove it"
                );
                Err(Error::InvalidRequest { field: "headers", problem })
            }
            _ => Ok(()),
        }
    }
}

/// A dead letter as it may move between these topics: without a `user_id` that nobody has checked.
pub(crate) fn without_unchecked_user_id<'a>(record: &'a Record, from: &Topic, to: &Topic) -> Cow<'a, Record> {
    if has_amqp_queue(from) || !has_amqp_queue(to) || user_id(record).is_none() {
        return Cow::Borrowed(record);
    }
    let mut record = record.clone();
    let own = record.headers.iter_mut().filter(|header| header.key == AMQP_HEADER);
    for value in own.filter_map(|header| header.value.as_mut()) {
        if let Some((exchange, mut properties)) = decode(value) {
            let mut written = value[..1 + exchange.len()].to_vec();
            properties.user_id = None;
            properties.write(&mut written);
            *value = written.into();
        }
    }
    Cow::Owned(record)
}
