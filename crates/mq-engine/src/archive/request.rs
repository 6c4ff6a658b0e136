//! What backups and restores ask of a partition's leader. The types are their own wire format.

use super::{Object, ObjectName, Objects};
use bytes::Bytes;
use prost::{Message, Oneof};

/// A request to the leader of a partition. Each may be repeated. The steps of a backup carry its number.
#[derive(Clone, PartialEq, Eq, Oneof)]
pub enum Request {
    /// Uploads for a backup that is about to begin. Replied to with `Done`, `Waiting` or `ListLost`.
    #[prost(message, tag = "1")]
    CatchUp(()),
    /// Notes the queues, and holds back trims and compaction. Replied to with `Done`.
    #[prost(uint64, tag = "2")]
    Note(u64),
    /// Confirms the end of the partition, and notes its transactions. Replied to with `Cut`.
    #[prost(uint64, tag = "3")]
    Cut(u64),
    /// Uploads through the cut. Replied to with `Waiting`, or once with `Saved`, which ends the hold.
    #[prost(uint64, tag = "4")]
    Save(u64),
    /// Ends the hold of a backup that has failed. Replied to with `Done`.
    #[prost(uint64, tag = "5")]
    Release(u64),
    /// Asks only for the objects and the floor. Replied to with `Saved` or `ListLost`.
    #[prost(message, tag = "6")]
    List(()),
    /// Offers the final objects that the store has, for a list that is lost. Replied to with `Done`.
    #[prost(message, tag = "7")]
    Relist(Objects),
    /// Reports that an object is missing or corrupt. Replied to with `Done`.
    #[prost(message, tag = "8")]
    Distrust(ObjectName),
    /// Appends to a closed partition. Replied to with `NextOffset`.
    #[prost(message, tag = "9")]
    Load(Load),
    /// Ends the loading of a closed partition. Replied to with `Done`, or with `NextOffset` if records are missing.
    #[prost(message, tag = "10")]
    Seal(Seal),
}

/// The reply to a [`Request`].
#[derive(Clone, PartialEq, Eq, Oneof)]
pub enum Reply {
    /// The request is carried out.
    #[prost(message, tag = "1")]
    Done(()),
    /// About so many bytes have yet to be uploaded. Ask again.
    #[prost(uint64, tag = "2")]
    Waiting(u64),
    /// Corruption has hidden the list from all replicas.
    #[prost(message, tag = "3")]
    ListLost(()),
    /// Where the backup ends.
    #[prost(message, tag = "4")]
    Cut(CutAt),
    /// The partition's part of the backup.
    #[prost(message, boxed, tag = "5")]
    Saved(Box<SavedPartition>),
    /// Where the next load must begin.
    #[prost(uint64, tag = "6")]
    NextOffset(u64),
}

messages! {
    /// The end of a partition, as a leader has confirmed it.
    #[derive(Copy)]
    pub struct CutAt {
        /// The leader's term.
        pub term: u64 = 1,
        /// The high watermark.
        pub end_offset: u64 = 2,
        /// The last stable offset.
        pub last_stable: u64 = 3,
    }

    /// A partition in a backup.
    pub struct SavedPartition {
        /// The partition's quorum.
        pub quorum: u64 = 1,
        /// The whole list: the final objects, and then the partial ones. They may go beyond the cut.
        pub objects: Vec<Object> = 2,
        /// No object with a lower name will ever be added to the list.
        pub floor: ObjectName = 3,
        /// The log start.
        pub log_start: u64 = 4,
        /// `None`: only the list was saved, and the partition cannot be restored.
        pub cut: Option<CutAt> = 5,
        /// The state of the queues.
        pub queues: Bytes = 6,
        /// The high watermark when the queues were noted.
        pub noted_end: u64 = 7,
        /// The transactions that were open at the cut, or aborted and not flagged in final objects.
        pub left_out: Vec<LeftOut> = 8,
    }

    /// The records of a transaction that are not a part of a backup.
    #[derive(Copy)]
    pub struct LeftOut {
        /// The transaction's producer.
        pub producer_id: i64 = 1,
        /// The offset of the first record.
        pub first_offset: u64 = 2,
        /// The offset of the marker, or the cut.
        pub end_offset: u64 = 3,
    }

    /// Batches to append with their old offsets. Ignored unless the log ends where the first one begins.
    pub struct Load {
        /// The batches, without gaps and without producers.
        pub batches: Vec<TimedBatch> = 1,
    }

    /// A batch with its append time.
    pub struct TimedBatch {
        /// The encoded batch.
        pub batch: Bytes = 1,
        /// In ms since the Unix epoch.
        pub appended_at_ms: i64 = 2,
    }

    /// All of a restored partition besides its batches.
    pub struct Seal {
        /// The offset at which the log must end.
        pub end_offset: u64 = 1,
        /// The log start.
        pub log_start: u64 = 2,
        /// The state of the queues, under their new ids.
        pub queues: Bytes = 3,
        /// The objects that were copied for a tiered topic.
        pub finals: Vec<Object> = 4,
    }

    struct RequestWire {
        #[prost(oneof = "Request", tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 10")]
        request: Option<Request>,
    }

    struct ReplyWire {
        #[prost(oneof = "Reply", tags = "1, 2, 3, 4, 5, 6")]
        reply: Option<Reply>,
    }
}

impl Request {
    /// The request as it is forwarded to another broker.
    pub fn into_bytes(self) -> Vec<u8> {
        RequestWire { request: Some(self) }.encode_to_vec()
    }

    /// `None`: the bytes are not a request that this version knows.
    pub fn from_bytes(bytes: Bytes) -> Option<Request> {
        RequestWire::decode(bytes).ok()?.request
    }
}

impl Reply {
    /// The reply as it is sent to another broker.
    pub fn into_bytes(self) -> Vec<u8> {
        ReplyWire { reply: Some(self) }.encode_to_vec()
    }

    /// `None`: the bytes are not a reply that this version knows.
    pub fn from_bytes(bytes: Bytes) -> Option<Reply> {
        ReplyWire::decode(bytes).ok()?.reply
    }
}
