//! Which logs the positions of a consumer belong to.
//!
//! The protocol gives a position only as a topic's name, a partition and an offset. After a truncation, or after the topic was
//! recreated, other records have the offsets that the client has passed, and the client would skip them.

use super::call::Call;
use mq_broker::reader::CutsSeen;
use mq_broker::{BrokerSession, ResolvedPartition};
use mq_port::StatePermit;
use mq_types::{Offset, TopicId};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How many partitions a consumer remembers. The one that was pulled longest ago makes room.
const LOGS_MAX_COUNT: usize = 4_096;
/// The memory of an entry besides the topic's name.
const LOG_BYTES: usize = 256;
/// How long after this broker a coordinator may learn of a truncation, and rewind its groups.
const COORDINATOR_LAG_MAX: Duration = Duration::from_secs(60);

pub(super) struct KnownLogs {
    /// By the topic's name and the partition.
    logs: Mutex<BTreeMap<(String, u32), KnownLog>>,
    /// The truncations that the committed offsets are trusted to account for.
    settled: Mutex<CutsSeen>,
}

struct KnownLog {
    version: LogVersion,
    /// Where the client was last sent. Its other positions stay suspect, since the response may have been lost.
    redirect: Option<(Offset, LogVersion)>,
    noted_at: Instant,
    memory: StatePermit,
}

#[derive(Clone, Copy)]
struct LogVersion {
    topic: TopicId,
    cuts_seen: CutsSeen,
}

/// Why the log below a client's position has other records than it once had.
#[derive(Clone, Copy)]
pub(super) enum Divergence {
    /// A truncation that the committed offset may not account for yet.
    RecentCut(Offset),
    /// An older truncation, or at offset 0 a new topic.
    Settled(Offset),
    /// The position comes from another connection, and may be newer than this truncation.
    Possible(Offset),
}

impl Divergence {
    /// Where the client should resume, given its group's committed offset; `None`: at its own position.
    pub(super) fn resume_at(self, committed: Option<Offset>) -> Option<Offset> {
        match self {
            Divergence::RecentCut(cut) => Some(committed.unwrap_or(cut).min(cut)),
            Divergence::Settled(offset) => Some(committed.unwrap_or(offset)),
            Divergence::Possible(cut) => committed.filter(|committed| *committed <= cut),
        }
    }
}

impl KnownLog {
    fn version_at(&self, position: Offset) -> LogVersion {
        self.redirect.filter(|(to, _)| *to == position).map_or(self.version, |(_, version)| version)
    }
}

impl KnownLogs {
    pub(super) fn new(broker: &BrokerSession) -> KnownLogs {
        KnownLogs { logs: Mutex::default(), settled: Mutex::new(CutsSeen::now(broker)) }
    }

    /// Waits until the coordinator has had the time to follow these truncations.
    pub(super) async fn settle(&self, cuts_seen: CutsSeen) {
        sleep(COORDINATOR_LAG_MAX).await;
        *self.settled.lock() = cuts_seen;
    }

    /// Notes that the client's position belongs to this partition's log, as of `cuts_seen`. While there is no memory for
    /// another partition, its positions are checked like those of a new connection.
    pub(super) fn note(&self, call: &Call, partition: &ResolvedPartition, cuts_seen: CutsSeen) {
        let key = key(partition);
        let mut logs = self.logs.lock();
        let memory = match logs.remove(&key) {
            Some(known) => Ok(known.memory),
            None => call.take_memory(LOG_BYTES + partition.topic.name.len()),
        };
        let Ok(memory) = memory else { return };

        if logs.len() == LOGS_MAX_COUNT {
            let oldest = logs.values().map(|known| known.noted_at).min();
            logs.retain(|_, known| Some(known.noted_at) > oldest);
        }
        let version = LogVersion { topic: partition.topic.id, cuts_seen };
        logs.insert(key, KnownLog { version, redirect: None, noted_at: Instant::now(), memory });
    }

    /// Notes that the client was sent to this offset. Push consumers commit it before they pull again.
    pub(super) fn note_redirect(&self, partition: &ResolvedPartition, to: Offset, cuts_seen: CutsSeen) {
        if let Some(known) = self.logs.lock().get_mut(&key(partition)) {
            known.redirect = Some((to, LogVersion { topic: partition.topic.id, cuts_seen }));
        }
    }

    /// Checks a position that the client wants to pull from or to commit.
    pub(super) fn divergence(
        &self,
        broker: &BrokerSession,
        partition: &ResolvedPartition,
        position: Offset,
    ) -> Option<Divergence> {
        let known = self.logs.lock().get(&key(partition)).map(|known| known.version_at(position));
        let Some(LogVersion { topic, cuts_seen }) = known else {
            let cut = broker.last_cut(partition)?;
            return (cut < position).then_some(Divergence::Possible(cut));
        };
        if topic != partition.topic.id {
            return (position > Offset(0)).then_some(Divergence::Settled(Offset(0)));
        }

        let cut_since =
            |mut seen: CutsSeen| seen.catch_up_with(broker, partition).filter(|cut| *cut < position);
        let cut = cut_since(cuts_seen)?;
        let is_recent = cut_since(*self.settled.lock()).is_some();
        Some(if is_recent { Divergence::RecentCut(cut) } else { Divergence::Settled(cut) })
    }
}

fn key(partition: &ResolvedPartition) -> (String, u32) {
    (partition.topic.name.clone(), partition.partition)
}
