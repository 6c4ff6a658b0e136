//! What a partition knows of its topic.

use mq_model::config::TopicConfig;
use mq_queues::QueueOfTopic;
use mq_types::{Index, Offset};
use std::sync::Arc;

/// The name, state and configuration of a partition's topic.
#[derive(Clone, Debug)]
pub(crate) struct TopicState {
    /// The topic's name.
    pub(crate) name: String,
    /// Whether the topic is in the trash. Its partitions then refuse records, and keep those that they have.
    pub(crate) in_trash: bool,
    /// The topic's configuration.
    pub(crate) config: TopicConfig,
    /// The topic's queues.
    pub(crate) queues: Arc<[QueueOfTopic]>,
    /// The revision of the image that all this is from.
    pub(crate) revision: Index,
    /// The size at which a segment is full, in bytes.
    pub(crate) segment_bytes: u64,
    /// Whether the topic is being restored. It then counts as in the trash.
    pub(crate) is_closed: bool,
    /// Whether the log is rolled, compacted and tiered: the topic is live, or it is a standby's.
    pub(crate) is_maintained: bool,
    /// Whether the topic's records may be uploaded.
    pub(crate) is_archived: bool,
    /// See [`mq_model::image::Restored::stored_below`].
    pub(crate) stored_below: Offset,
    /// The offset after the last restored record.
    pub(crate) restored_end: Offset,
    /// Until when nothing is deleted by age, in ms since the Unix epoch.
    pub(crate) keeps_all_until_ms: Option<i64>,
}
