//! The queues of a topic, as the metadata lists them.

use mq_model::config::QueueConfig;
use mq_types::Index;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A queue as the partitions of its topic need it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueueOfTopic {
    /// See [`mq_model::image::QueueInfo::id`].
    pub id: u64,
    /// The queue's group.
    pub name: String,
    /// The queue's configs.
    pub config: QueueConfig,
    /// See [`mq_model::image::QueueInfo::raised_ttl_ms`].
    pub raised_ttl_ms: Option<i64>,
    /// `None`: it takes all records.
    pub filter: Option<Arc<mq_queue_filter::Condition>>,
    /// See [`mq_model::image::QueueInfo::filter_hash`].
    pub filter_hash: u32,
    /// See [`mq_model::image::QueueInfo::later_quorums_from`].
    pub later_quorums_from: mq_types::QuorumId,
    /// See [`mq_model::image::QueueInfo::start_offsets`].
    pub start_offsets: BTreeMap<u64, u64>,
    /// Whether this is the queue of a topic's scheduled records, which has no consumers.
    pub commits_when_due: bool,
    /// Whether the deliveries are check-backs, whose locks are meant to expire without any poison record.
    pub delivers_check_backs: bool,
}

/// The queues of one topic.
#[derive(Clone, Copy)]
pub struct Listing<'a> {
    /// The topic's name.
    pub name: &'a String,
    /// The queues. Each change of the topic makes a new list.
    pub queues: &'a Arc<[QueueOfTopic]>,
    /// The revision of the image that lists them.
    pub revision: Index,
}
