//! The texts by which clients name a delivery, or a delayed message. Any broker takes them.

use mq_broker::queues::Token;
use mq_broker::{HalfHandle, LockOrigin};
use mq_types::{Offset, TopicId};
use std::fmt;

/// Names a delivery: its lock token in hex, a dash, and the number of its consumer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReceiptHandle {
    pub(crate) origin: LockOrigin,
    pub(crate) token: Token,
    /// The number of a push consumer on its broker; 0: a simple consumer has the message.
    pub(crate) consumer: u64,
}

impl ReceiptHandle {
    /// `None`: no broker has written this text.
    pub fn parse(text: &str) -> Option<ReceiptHandle> {
        let (token, consumer) = text.split_once('-')?;
        let (origin, token) = LockOrigin::decode(&hex::decode(token).ok()?).ok()?;
        Some(ReceiptHandle { origin, token, consumer: consumer.parse().ok()? })
    }
}

impl fmt::Display for ReceiptHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let token = self.origin.encode([self.token].into_iter()).next().unwrap_or_default();
        write!(f, "{}-{}", hex::encode(token), self.consumer)
    }
}

/// Names a delayed message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecallHandle {
    pub(crate) topic: TopicId,
    pub(crate) partition: u32,
    pub(crate) offset: Offset,
    pub(crate) message_id: String,
}

impl RecallHandle {
    /// `None`: no broker has written this text.
    pub fn parse(text: &str) -> Option<RecallHandle> {
        let mut parts = text.splitn(4, '-');
        Some(RecallHandle {
            topic: TopicId(hex::FromHex::from_hex(parts.next()?).ok()?),
            partition: parts.next()?.parse().ok()?,
            offset: Offset(parts.next()?.parse().ok()?),
            message_id: parts.next()?.to_owned(),
        })
    }
}

impl fmt::Display for RecallHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}-{}-{}", hex::encode(self.topic.0), self.partition, self.offset, self.message_id)
    }
}

/// Names a delayed message that waits in its topic's companion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScheduledHandle {
    pub(crate) held: HalfHandle,
    pub(crate) due_ms: i64,
    pub(crate) message_id: String,
}

impl ScheduledHandle {
    /// `None`: no broker has written this text.
    pub fn parse(text: &str) -> Option<ScheduledHandle> {
        let mut parts = text.splitn(3, '_');
        Some(ScheduledHandle {
            due_ms: parts.next()?.parse().ok()?,
            held: parts.next()?.parse().ok()?,
            message_id: parts.next()?.to_owned(),
        })
    }
}

impl fmt::Display for ScheduledHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}_{}_{}", self.due_ms, self.held, self.message_id)
    }
}
