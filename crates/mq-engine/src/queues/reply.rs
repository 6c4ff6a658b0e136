//! The replies to requests about queues. They are their own format between brokers.

use super::{Death, Token, Tokens};
use mq_types::Offset;
use prost::{Message, Oneof};

/// The upper bounds of the buckets of [`Totals::ack_ages`], in ms. A last bucket has no bound.
pub const ACK_AGE_BOUNDS_MS: [u64; 9] = [1, 5, 25, 100, 1_000, 10_000, 60_000, 600_000, 3_600_000];

/// The reply to a request that has succeeded.
#[derive(Clone, PartialEq, Oneof)]
pub enum Reply {
    /// To a pull.
    #[prost(message, tag = "1")]
    Pulled(Pulled),
    /// To acks: the tokens whose locks are lost. All other acks are durable.
    #[prost(message, tag = "2")]
    Acknowledged(Tokens),
    /// To a request to describe.
    #[prost(message, boxed, tag = "3")]
    Described(Box<Summary>),
    /// To a peek.
    #[prost(message, tag = "4")]
    Peeked(Peeked),
    /// To any other request: how many records it has found to change.
    #[prost(uint64, tag = "5")]
    Changed(u64),
}

#[derive(Clone, PartialEq, Message)]
struct ReplyWire {
    #[prost(oneof = "Reply", tags = "1, 2, 3, 4, 5")]
    reply: Option<Reply>,
}

impl Reply {
    /// The bytes for another broker.
    pub fn into_bytes(self) -> Vec<u8> {
        ReplyWire { reply: Some(self) }.encode_to_vec()
    }

    /// Decodes the bytes of [`Reply::into_bytes`]; `None` if this version does not know them.
    pub fn from_bytes(bytes: &[u8]) -> Option<Reply> {
        ReplyWire::decode(bytes).ok()?.reply
    }
}

/// What a pull has locked.
#[derive(Clone, PartialEq, Message)]
pub struct Pulled {
    /// The records, in the order in which to hand them out.
    #[prost(message, repeated, tag = "1")]
    pub deliveries: Vec<Delivery>,
    /// How long their locks last.
    #[prost(uint32, tag = "2")]
    pub lock_ms: u32,
    /// Whether another pull would get records now.
    #[prost(bool, tag = "3")]
    pub has_more: bool,
    /// The leader does not know the consumer and has done nothing. The next pull must name the locks that it holds.
    #[prost(bool, tag = "4")]
    pub is_unknown: bool,
    /// How many records are still ready.
    #[prost(uint64, tag = "5")]
    pub ready_count: u64,
    /// How many subscribers the queue has in this partition; `u32::MAX`: a new leader does not know yet.
    #[prost(uint32, tag = "6")]
    pub subscribers_count: u32,
    /// The pull's time has ended during a scan or a commit that may yield a record, so the queue may not be empty.
    #[prost(bool, tag = "7")]
    pub is_inconclusive: bool,
}

/// A record that was locked.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct Delivery {
    /// The record and its lock.
    #[prost(message, required, tag = "1")]
    pub token: Token,
    /// The offset at which to read the record: its own, or that of its newest copy.
    #[prost(uint64, tag = "2")]
    pub location: u64,
    /// The size of its key, value and headers.
    #[prost(uint32, tag = "3")]
    pub size_bytes: u32,
    /// `false`: no consumer has got the record before. `true`: one may have.
    #[prost(bool, tag = "4")]
    pub is_redelivered: bool,
    /// How many deliveries have ended without counting as attempts. Those that ended with a leader are missing.
    #[prost(uint32, tag = "5")]
    pub returns_count: u32,
}

/// What a peek has found.
#[derive(Clone, PartialEq, Message)]
pub struct Peeked {
    /// The records, by ascending offset. Offsets that the leader has not scanned yet may turn out to have no record.
    #[prost(message, repeated, tag = "1")]
    pub items: Vec<Item>,
}

/// A record that is not settled. Without a due time, a death or a holder, it is ready.
#[derive(Clone, PartialEq, Message)]
pub struct Item {
    /// The record.
    #[prost(uint64, tag = "1")]
    pub offset: u64,
    /// See [`Delivery::location`].
    #[prost(uint64, tag = "2")]
    pub location: u64,
    /// How many attempts have failed.
    #[prost(uint32, tag = "3")]
    pub attempts: u32,
    /// Until when it is parked, in ms since the Unix epoch.
    #[prost(int64, optional, tag = "4")]
    pub due_ms: Option<i64>,
    /// Why and since when it is dead.
    #[prost(message, optional, tag = "5")]
    pub death: Option<Death>,
    /// The label of the consumer that has locked it; empty if the lock belongs to nobody.
    #[prost(string, optional, tag = "6")]
    pub holder: Option<String>,
}

/// A queue in one partition, as its leader sees it. Counts of records that were not scanned yet count offsets.
#[derive(Clone, PartialEq, Message)]
pub struct Summary {
    /// The queue's id.
    #[prost(uint64, tag = "1")]
    pub queue: u64,
    /// How many records wait for a consumer.
    #[prost(uint64, tag = "2")]
    pub ready_count: u64,
    /// How many records consumers hold.
    #[prost(uint64, tag = "3")]
    pub locked_count: u64,
    /// How many records wait for their time.
    #[prost(uint64, tag = "4")]
    pub parked_count: u64,
    /// How many dead letters there are.
    #[prost(uint64, tag = "5")]
    pub dead_count: u64,
    /// How many offsets were deleted from the log before they were settled.
    #[prost(uint64, tag = "6")]
    pub trimmed_count: u64,
    /// The oldest offset that is not settled, or else the end of the partition.
    #[prost(uint64, tag = "7")]
    pub oldest_offset: u64,
    /// When the oldest record that is ready or locked was appended, in ms since the Unix epoch.
    #[prost(int64, optional, tag = "8")]
    pub oldest_appended_at_ms: Option<i64>,
    /// The consumers. Only in replies.
    #[prost(message, repeated, tag = "9")]
    pub consumers: Vec<ConsumerSummary>,
    /// Why ready records are not delivered, and what to do; empty if nothing is in the way.
    #[prost(string, tag = "10")]
    pub obstacle: String,
    /// What this leader has done.
    #[prost(message, required, tag = "11")]
    pub totals: Totals,
    /// Whether the queue is to be deleted, by `auto.delete` or `idle.max.ms`.
    #[prost(bool, tag = "12")]
    pub is_abandoned: bool,
    /// Whether some of its records should be appended again: see [`Selection::Pinning`](super::Selection::Pinning).
    #[prost(bool, tag = "13")]
    pub is_pinning: bool,
    /// How many subscribers it has.
    #[prost(uint32, tag = "14")]
    pub subscribers_count: u32,
}

/// A consumer, as the leader of one partition knows it.
#[derive(Clone, PartialEq, Message)]
pub struct ConsumerSummary {
    /// Who it is.
    #[prost(string, tag = "1")]
    pub label: String,
    /// How many records it holds.
    #[prost(uint64, tag = "2")]
    pub locked_count: u64,
    /// Whether it has room for more records, and waits for them.
    #[prost(bool, tag = "3")]
    pub is_waiting: bool,
}

/// Counters since this leader began to serve the queue.
#[derive(Clone, PartialEq, Message)]
pub struct Totals {
    /// Records that were locked.
    #[prost(uint64, tag = "1")]
    pub delivered: u64,
    /// Those of them that may have been delivered before.
    #[prost(uint64, tag = "2")]
    pub redelivered: u64,
    /// Records that were discarded, for any [`DiscardCause`](super::DiscardCause).
    #[prost(uint64, tag = "3")]
    pub discarded: u64,
    /// How many records were accepted so long after they were appended: see [`ACK_AGE_BOUNDS_MS`].
    #[prost(uint64, repeated, tag = "4")]
    pub ack_ages: Vec<u64>,
    /// The sum of these times.
    #[prost(uint64, tag = "5")]
    pub ack_ages_sum_ms: u64,
    /// `discarded` by the number of the cause; empty if it is 0, or if the leader's version does not tell causes apart.
    #[prost(uint64, repeated, tag = "6")]
    pub discarded_by_cause: Vec<u64>,
    /// Scanned records with [`Facts::has_invalid_header`](super::Facts::has_invalid_header).
    #[prost(uint64, tag = "7")]
    pub invalid_headers: u64,
    /// The offset of the newest such record.
    #[prost(uint64, optional, tag = "8")]
    pub last_invalid_header_offset: Option<u64>,
}

impl Totals {
    /// A record may be scanned several times, so only an offset above all counted ones counts.
    pub(super) fn count_invalid_header(&mut self, Offset(offset): Offset) {
        if self.last_invalid_header_offset.is_none_or(|last| last < offset) {
            self.invalid_headers += 1;
            self.last_invalid_header_offset = Some(offset);
        }
    }

    pub(super) fn count_ack(&mut self, age_ms: u64) {
        self.ack_ages.resize(ACK_AGE_BOUNDS_MS.len() + 1, 0);
        self.ack_ages[ACK_AGE_BOUNDS_MS.partition_point(|bound| *bound < age_ms)] += 1;
        self.ack_ages_sum_ms = self.ack_ages_sum_ms.saturating_add(age_ms);
    }
}
