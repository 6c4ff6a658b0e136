//! Which logs the positions of a consumer belong to.
//!
//! The protocol gives a position only as a topic's name, a partition and an offset. After a truncation, or after the topic was
//! recreated, other records have the offsets that the client has passed, and the client would skip them.

use super::call::Call;
use super::reply::Answer;
use mq_broker::reader::CutsSeen;
use mq_broker::{BrokerSession, ResolvedPartition};
use mq_port::StatePermit;
use mq_types::{Offset, TopicId};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use tokio::time::Instant;

/// How many partitions a consumer remembers. The one that was pulled longest ago makes room.
const LOGS_MAX_COUNT: usize = 4_096;
/// The memory of an entry besides the topic's name.
const LOG_BYTES: usize = 192;

/// By the topic's name and the partition.
#[derive(Default)]
pub(super) struct KnownLogs(Mutex<BTreeMap<(String, u32), KnownLog>>);

struct KnownLog {
    topic: TopicId,
    cuts_seen: CutsSeen,
    noted_at: Instant,
    memory: StatePermit,
}

/// An offset below a client's position, from which on the log has other records than it once had.
#[derive(Clone, Copy)]
pub(super) struct Divergence {
    offset: Offset,
    /// False if the position comes from another connection, and may therefore belong to the present log.
    is_certain: bool,
}

impl Divergence {
    /// Where the client should resume, given its group's committed offset; `None`: at its own position.
    pub(super) fn resume_at(self, committed: Option<Offset>) -> Option<Offset> {
        if self.is_certain {
            return Some(committed.unwrap_or(self.offset));
        }
        committed.filter(|committed| *committed <= self.offset)
    }
}

impl KnownLogs {
    /// Notes that the client's position belongs to this partition's log, as of `cuts_seen`.
    pub(super) fn note(&self, call: &Call, partition: &ResolvedPartition, cuts_seen: CutsSeen) -> Answer<()> {
        let key = key(partition);
        let mut logs = self.0.lock();
        let memory = match logs.remove(&key) {
            Some(known) => known.memory,
            None => call.take_memory(LOG_BYTES + partition.topic.name.len())?,
        };
        if logs.len() == LOGS_MAX_COUNT {
            let oldest = logs.values().map(|known| known.noted_at).min();
            logs.retain(|_, known| Some(known.noted_at) > oldest);
        }
        logs.insert(key, KnownLog { topic: partition.topic.id, cuts_seen, noted_at: Instant::now(), memory });
        Ok(())
    }

    /// Checks a position that the client wants to pull from or to commit.
    pub(super) fn divergence(
        &self,
        broker: &BrokerSession,
        partition: &ResolvedPartition,
        position: Offset,
    ) -> Option<Divergence> {
        let known = self.0.lock().get(&key(partition)).map(|known| (known.topic, known.cuts_seen));
        let offset = match known {
            Some((topic, _)) if topic != partition.topic.id => Offset(0),
            Some((_, mut cuts_seen)) => cuts_seen.catch_up_with(broker, partition)?,
            None => Offset(broker.last_cut(partition)?.next_offset),
        };
        (offset < position).then_some(Divergence { offset, is_certain: known.is_some() })
    }
}

fn key(partition: &ResolvedPartition) -> (String, u32) {
    (partition.topic.name.clone(), partition.partition)
}
