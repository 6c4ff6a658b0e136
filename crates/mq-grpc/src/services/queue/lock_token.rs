//! Lock tokens: the bytes by which clients name a delivery. They say all that a broker needs to find the lock, so any
//! broker takes them. They are no secret: whoever may consume from a queue may settle any of its records.
//!
//! ```text
//! version u8   topic id [16]   queue id u64   partition u32   term u64   number u64   offset u64   attempts u32
//! ```
//! Big-endian.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use mq_broker::QueuePartition;
use mq_broker::api::Error;
use mq_broker::queues::Token;
use mq_types::TopicId;

const VERSION: u8 = 1;
/// The size of a lock token, in bytes.
const TOKEN_BYTES: usize = 57;

/// The queue and the partition that a lock belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Origin {
    pub(super) topic: TopicId,
    pub(super) queue: u64,
    pub(super) partition: u32,
}

impl Origin {
    pub(super) fn of(from: &QueuePartition) -> Origin {
        Origin { topic: from.queue.topic.id, queue: from.queue.id, partition: from.partition }
    }

    /// The lock tokens for these locks. They share one buffer.
    pub(super) fn encode(self, tokens: impl ExactSizeIterator<Item = Token>) -> impl Iterator<Item = Bytes> {
        let mut all = BytesMut::with_capacity(tokens.len() * TOKEN_BYTES);
        tokens.map(move |token| {
            all.put_u8(VERSION);
            all.put_slice(&self.topic.0);
            all.put_u64(self.queue);
            all.put_u32(self.partition);
            all.put_u64(token.term);
            all.put_u64(token.number);
            all.put_u64(token.offset);
            all.put_u32(token.attempts);
            all.split().freeze()
        })
    }
}

/// Reads a lock token that a client has sent.
pub(super) fn decode(mut bytes: &[u8]) -> Result<(Origin, Token), Error> {
    let size_bytes = bytes.len();
    if size_bytes != TOKEN_BYTES || bytes.get_u8() != VERSION {
        let problem = format!(
            "one of them ({size_bytes} bytes) is no lock token; send the lock_token of a delivery unchanged"
        );
        return Err(Error::InvalidRequest { field: "lock_tokens", problem });
    }
    let topic = TopicId(bytes.get_u128().to_be_bytes());
    let origin = Origin { topic, queue: bytes.get_u64(), partition: bytes.get_u32() };
    let (term, number) = (bytes.get_u64(), bytes.get_u64());
    Ok((origin, Token { term, number, offset: bytes.get_u64(), attempts: bytes.get_u32() }))
}
