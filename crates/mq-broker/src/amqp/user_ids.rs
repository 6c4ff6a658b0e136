//! Consumers trust the property `user_id`. It is part of a record's header, which any producer can write, so the other
//! ways into the topic of an AMQP queue must keep it true as well.
//!
//! Nobody checks a topic before it has an AMQP queue. A queue that adopts one therefore gets a random *stamp*, which no
//! earlier record can have, and only records with that stamp keep their `user_id`.

use crate::api::Error;
use bytes::Bytes;
use mq_amqp_wire::packed::{AMQP_HEADER, decode};
use mq_auth::{Permission, Session};
use mq_model::access::Operation::Alter;
use mq_model::config::TopicConfig;
use mq_model::image::{DeclaredQueue, Image, Topic};
use mq_node::Node;
use mq_types::Compression;
use mq_types::batch::{Batch, Record};
use std::borrow::Cow;

/// The header with the stamp of the queue, as decimal text. Only messages with a `user_id` need it.
pub const STAMP_HEADER: &str = "mq-amqp-stamp";
/// Up to this size, an uncompressed batch is decoded before it is validated. Its headers then take at most 16 MiB.
const UNCHECKED_BYTES_MAX: usize = 256 << 10;

/// The stamp of a queue that adopts a topic. Where clients need not log in, anybody can claim any `user_id` anyway.
pub fn new_stamp(session: &Session) -> Option<i64> {
    session.logged_in_user().is_some().then(rand::random)
}

/// The value of a record's first header with this key.
pub fn header<'a>(record: &'a Record, key: &str) -> Option<&'a Bytes> {
    record.headers.iter().find(|header| header.key == key)?.value.as_ref()
}

/// Whether a record has this stamp, or needs none.
pub fn has_stamp(record: &Record, stamp: Option<i64>) -> bool {
    stamp.is_none_or(|stamp| header(record, STAMP_HEADER).is_some_and(|own| *own == stamp.to_string()))
}

fn has_amqp_queue(topic: &Topic) -> bool {
    topic.queues.contains_key(DeclaredQueue::GROUP)
}

fn user_id(record: &Record) -> Option<Bytes> {
    decode(header(record, AMQP_HEADER)?)?.1.user_id
}

/// Refuses a batch for an AMQP queue that names another user than its producer. An administrator may, to copy messages.
pub(crate) fn check_user_ids(
    node: &Node,
    session: &Session,
    topic: &Topic,
    batch: &Batch,
) -> Result<(), Error> {
    let Some(user) = session.logged_in_user().filter(|_| has_amqp_queue(topic)) else { return Ok(()) };
    // Only validation limits the memory of decoded headers. The number of a transaction plays no part in it.
    if batch.len_bytes() > UNCHECKED_BYTES_MAX || batch.compression() != Ok(Compression::None) {
        node.validate_and_compress(batch, &TopicConfig::of(topic), Some(0))?;
    }
    // A batch that cannot be read is refused by its leader.
    let records =
        batch.records(node.limits.decompressed_bytes_max).into_iter().flatten().map_while(Result::ok);
    match records.filter_map(|record| user_id(&record)).find(|claimed| claimed != user.as_bytes()) {
        Some(claimed) if !node.security.authority.allows(session, Permission::cluster(Alter)) => {
            let claimed = String::from_utf8_lossy(&claimed);
            let problem =
                format!("{AMQP_HEADER} has the user_id {claimed:?}, but the producer is {user:?}; remove it");
            Err(Error::InvalidRequest { field: "headers", problem })
        }
        _ => Ok(()),
    }
}

/// A dead letter as it may move between these topics: without a `user_id` that nobody has checked.
pub(crate) fn without_unchecked_user_id<'a>(
    image: &Image,
    record: &'a Record,
    from: &Topic,
    to: &Topic,
) -> Cow<'a, Record> {
    let is_checked = |queue: &DeclaredQueue| queue.topic() == from.id && has_stamp(record, queue.stamp);
    if !has_amqp_queue(to) || image.declared_queue(from).is_some_and(is_checked) || user_id(record).is_none()
    {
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
