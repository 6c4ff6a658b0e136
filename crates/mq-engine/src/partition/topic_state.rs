//! What a partition knows of its topic.

use mq_model::config::TopicConfig;
use mq_queues::QueueOfTopic;
use mq_types::{Index, Offset};
use std::sync::Arc;

/// The name, state and configuration of a partition's topic.
#[derive(Clone, Debug)]
pub(crate) struct TopicState {
    /// The topic's id.
    pub(crate) id: mq_types::TopicId,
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

impl TopicState {
    /// Takes the place of `known` if both have no queues and differ only in their revisions. Returns whether it has.
    pub(super) fn replace_equivalent(self: &Arc<TopicState>, known: &mut Option<Arc<TopicState>>) -> bool {
        let Some(known) = known.as_mut().filter(|known| known.is_equivalent(self)) else { return false };
        *known = Arc::clone(self);
        true
    }

    fn is_equivalent(&self, other: &TopicState) -> bool {
        // All fields are named, so that the compiler reports a new one that is missing here.
        let TopicState {
            id,
            name,
            in_trash,
            config,
            queues,
            revision: _,
            segment_bytes,
            is_closed,
            is_maintained,
            is_archived,
            stored_below,
            restored_end,
            keeps_all_until_ms,
        } = other;
        self.queues.is_empty()
            && queues.is_empty()
            && self.id == *id
            && self.name == *name
            && self.in_trash == *in_trash
            && self.config == *config
            && self.segment_bytes == *segment_bytes
            && self.is_closed == *is_closed
            && self.is_maintained == *is_maintained
            && self.is_archived == *is_archived
            && self.stored_below == *stored_below
            && self.restored_end == *restored_end
            && self.keeps_all_until_ms == *keeps_all_until_ms
    }
}
