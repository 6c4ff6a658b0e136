//! The state of a sleeping partition, in little memory.

use super::archive::Archive;
use super::keys::Keys;
use super::producers::PackedProducers;
use super::queue_driver::NoQueues;
use super::reads::ReadIndexes;
use super::ticks::Ticks;
use super::{Partition, ProducerTable, TopicState, retention};
use crate::segments::Segments;
use crate::state_machine::StateMachine;
use mq_model::Alarm;
use mq_queues::QueueState;
use mq_types::{BrokerId, Index, Offset};
use std::borrow::Cow;
use std::sync::Arc;

/// A partition in which no request waits.
pub(crate) enum PackedPartition {
    /// A partition with queues, or with so many producers that unpacking would take long.
    Whole(Box<Partition>),
    Plain(Plain),
}

/// The fields of a [`Partition`] that are not empty while it is quiet.
pub(crate) struct Plain {
    topic: Option<Arc<TopicState>>,
    high_watermark: Offset,
    log_start: Offset,
    producers: PackedProducers,
    /// `None`: the partition has never had a keyed call.
    keys: Option<Box<Keys>>,
    /// `None`: no schedule has written to the partition.
    ticks: Option<Box<Ticks>>,
    queues: NoQueues,
    /// `None`: the partition has nothing to do with the archive.
    archive: Option<Box<Archive>>,
    has_noted_set_back: bool,
    /// Contexts are never used again, since the confirmation of an old one may still come.
    last_read_context: u64,
}

impl PackedPartition {
    pub(crate) fn new(partition: Box<Partition>) -> PackedPartition {
        assert!(
            partition.is_quiet() && partition.proposals.is_empty(),
            "a request waits in a packed partition"
        );
        let Some(queues) = partition.queues.pack() else { return PackedPartition::Whole(partition) };
        let Some(producers) = partition.producers.pack() else { return PackedPartition::Whole(partition) };
        let Partition {
            topic,
            high_watermark,
            log_start,
            keys,
            ticks,
            archive,
            has_noted_set_back,
            reads,
            ..
        } = *partition;
        PackedPartition::Plain(Plain {
            topic,
            high_watermark,
            log_start,
            producers,
            keys: (!keys.is_unused()).then(|| Box::new(keys)),
            ticks: (!ticks.is_unused()).then(|| Box::new(ticks)),
            queues,
            archive: (!archive.is_unused()).then(|| Box::new(archive)),
            has_noted_set_back,
            last_read_context: reads.last_context(),
        })
    }

    pub(crate) fn unpack(self) -> Box<Partition> {
        match self {
            PackedPartition::Whole(partition) => partition,
            PackedPartition::Plain(plain) => Box::new(Partition {
                topic: plain.topic,
                high_watermark: plain.high_watermark,
                log_start: plain.log_start,
                producers: plain.producers.unpack(),
                keys: plain.keys.map(|keys| *keys).unwrap_or_default(),
                ticks: plain.ticks.map(|ticks| *ticks).unwrap_or_default(),
                queues: plain.queues.unpack(),
                archive: plain.archive.map(|archive| *archive).unwrap_or_default(),
                has_noted_set_back: plain.has_noted_set_back,
                reads: ReadIndexes::after(plain.last_read_context),
                ..Partition::default()
            }),
        }
    }

    /// Whether the partition has neither queues nor objects, is not compacted, and retention has nothing to do for it.
    pub(crate) fn needs_no_upkeep(&self, segments: &Segments, wall_ms: Option<i64>) -> bool {
        let PackedPartition::Plain(plain @ Plain { topic: Some(topic), archive: None, .. }) = self else {
            return false;
        };
        let config = &topic.config;
        let is_aged = |now_ms| {
            retention::should_roll(segments, config, now_ms)
                || retention::needs_present_time(segments, now_ms)
        };
        config.compaction.is_none()
            && config.tiering.is_none()
            && !plain.producers.has_aborted
            && !wall_ms.is_some_and(is_aged)
            && segments.trimmable_until(plain.log_start, Index(u64::MAX), true).is_none()
            && retention::new_log_start(segments, plain.log_start, plain.high_watermark, config, wall_ms)
                .is_none()
    }

    /// See [`Partition::renew_topic`].
    pub(crate) fn renew_topic(&mut self, topic: &Arc<TopicState>) -> bool {
        match self {
            PackedPartition::Whole(partition) => partition.renew_topic(topic),
            PackedPartition::Plain(plain) => topic.replace_equivalent(&mut plain.topic),
        }
    }

    /// See [`Partition::clear_topic`].
    pub(crate) fn clear_topic(&mut self) {
        match self {
            PackedPartition::Whole(partition) => partition.clear_topic(),
            PackedPartition::Plain(plain) => plain.topic = None,
        }
    }

    /// When the queues or the keys need a tick.
    pub(crate) fn alarm(&self) -> Alarm {
        match self {
            PackedPartition::Whole(partition) => partition.alarm(),
            PackedPartition::Plain(plain) => plain.keys.as_deref().map_or(Alarm::NEVER, Keys::alarm),
        }
    }

    /// Tells the queues that a broker is probably down. Returns whether they have work now.
    pub(crate) fn peer_down(&mut self, broker: BrokerId) -> bool {
        let PackedPartition::Whole(partition) = self else { return false };
        partition.queues.peer_down(broker);
        partition.queues.has_work()
    }

    pub(crate) fn recount(&self) {
        if let PackedPartition::Whole(partition) = self {
            partition.recount();
        }
    }

    pub(crate) fn producer_table(&self) -> Cow<'_, ProducerTable> {
        match self {
            PackedPartition::Whole(partition) => Cow::Borrowed(partition.producers.table()),
            PackedPartition::Plain(plain) => Cow::Owned(plain.producers.table()),
        }
    }

    pub(crate) fn queue_state(&self) -> Cow<'_, QueueState> {
        match self {
            PackedPartition::Whole(partition) => Cow::Borrowed(partition.queues.state()),
            PackedPartition::Plain(plain) => Cow::Owned(plain.queues.state()),
        }
    }
}
