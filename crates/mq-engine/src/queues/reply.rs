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

messages! {
    /// What a pull has locked.
    pub struct Pulled {
        /// The records, in the order in which to hand them out.
        pub deliveries: Vec<Delivery> = 1,
        /// How long their locks last.
        pub lock_ms: u32 = 2,
        /// Whether another pull would get records now.
        pub has_more: bool = 3,
        /// The leader does not know the consumer and has done nothing. The next pull must name the locks that it holds.
        pub is_unknown: bool = 4,
        /// How many records are still ready.
        pub ready_count: u64 = 5,
        /// How many subscribers the queue has in this partition; `u32::MAX`: a new leader does not know yet.
        pub subscribers_count: u32 = 6,
        /// The pull's time has ended during a scan or a commit that may yield a record, so the queue may not be empty.
        pub is_inconclusive: bool = 7,
    }

    /// A record that was locked.
    #[derive(Copy)]
    pub struct Delivery {
        /// The record and its lock.
        pub token: Token = 1,
        /// The offset at which to read the record: its own, or that of its newest copy.
        pub location: u64 = 2,
        /// The size of its key, value and headers.
        pub size_bytes: u32 = 3,
        /// `false`: no consumer has got the record before. `true`: one may have.
        pub is_redelivered: bool = 4,
        /// How many deliveries have ended without counting as attempts. Those that ended with a leader are missing.
        pub returns_count: u32 = 5,
    }

    /// What a peek has found.
    pub struct Peeked {
        /// The records, by ascending offset. Offsets that the leader has not scanned yet may turn out to have no
        /// record.
        pub items: Vec<Item> = 1,
    }

    /// A record that is not settled. Without a due time, a death or a holder, it is ready.
    pub struct Item {
        /// The record.
        pub offset: u64 = 1,
        /// See [`Delivery::location`].
        pub location: u64 = 2,
        /// How many attempts have failed.
        pub attempts: u32 = 3,
        /// Until when it is parked, in ms since the Unix epoch.
        pub due_ms: Option<i64> = 4,
        /// Why and since when it is dead.
        pub death: Option<Death> = 5,
        /// The label of the consumer that has locked it; empty if the lock belongs to nobody.
        pub holder: Option<String> = 6,
    }

    /// A queue in one partition, as its leader sees it. Counts of records that were not scanned yet count offsets.
    pub struct Summary {
        /// The queue's id.
        pub queue: u64 = 1,
        /// How many records wait for a consumer.
        pub ready_count: u64 = 2,
        /// How many records consumers hold.
        pub locked_count: u64 = 3,
        /// How many records wait for their time.
        pub parked_count: u64 = 4,
        /// How many dead letters there are.
        pub dead_count: u64 = 5,
        /// How many offsets were deleted from the log before they were settled.
        pub trimmed_count: u64 = 6,
        /// The oldest offset that is not settled, or else the end of the partition.
        pub oldest_offset: u64 = 7,
        /// When the oldest record that is ready or locked was appended, in ms since the Unix epoch.
        pub oldest_appended_at_ms: Option<i64> = 8,
        /// The consumers. Only in replies.
        pub consumers: Vec<ConsumerSummary> = 9,
        /// Why ready records are not delivered, and what to do; empty if nothing is in the way.
        pub obstacle: String = 10,
        /// What this leader has done.
        pub totals: Totals = 11,
        /// Whether the queue is to be deleted, by `auto.delete` or `idle.max.ms`.
        pub is_abandoned: bool = 12,
        /// Whether some of its records should be appended again: see [`Selection::Pinning`](super::Selection::Pinning).
        pub is_pinning: bool = 13,
        /// How many subscribers it has.
        pub subscribers_count: u32 = 14,
        /// How many of the parked records are [committed](super::Selection::Committed).
        pub committed_count: u64 = 15,
        /// The filter of a consumer that waits until the queue's own is unused. Only in replies.
        pub wanted_filter: Option<String> = 16,
        /// How many half messages an earlier leader had committed and not settled. Their topic may have got them twice.
        pub inherited_committed_count: u64 = 17,
    }

    /// A consumer, as the leader of one partition knows it.
    pub struct ConsumerSummary {
        /// Who it is.
        pub label: String = 1,
        /// How many records it holds.
        pub locked_count: u64 = 2,
        /// Whether it has room for more records, and waits for them.
        pub is_waiting: bool = 3,
    }

    /// Counters since this leader began to serve the queue.
    pub struct Totals {
        /// Records that were locked.
        pub delivered: u64 = 1,
        /// Locked records that may have been delivered before.
        pub redelivered: u64 = 2,
        /// Records that were discarded, for any [`DiscardCause`](super::DiscardCause).
        pub discarded: u64 = 3,
        /// How many records were accepted so long after they were appended: see [`ACK_AGE_BOUNDS_MS`].
        pub ack_ages: Vec<u64> = 4,
        /// The sum of these times.
        pub ack_ages_sum_ms: u64 = 5,
        /// `discarded` by the number of the cause; empty if it is 0, or if the leader's version does not tell causes
        /// apart.
        pub discarded_by_cause: Vec<u64> = 6,
        /// Scanned records with [`RecordInfo::has_invalid_header`](super::RecordInfo::has_invalid_header).
        pub invalid_headers: u64 = 7,
        /// The offset of the newest such record.
        pub last_invalid_header_offset: Option<u64> = 8,
        /// Records that were settled because they do not match the filter.
        pub filtered: u64 = 9,
    }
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
