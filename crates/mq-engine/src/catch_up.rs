//! Limits the memory that a shard spends on followers that lag, however many partitions they lag in.
//!
//! Entries that are read from the log count against one *window*, from the start of the read until the follower has
//! acknowledged them. So a follower is sent its backlog as fast as it writes it, and no faster. Partitions take turns.

use crate::log_reads::{APPEND_BYTES_MIN, WantedRead, is_read_for_healing};
use crate::options::CatchUpLimits;
use crate::replica::Replica;
use crate::replica_table::ReplicaTable;
use crate::turn::Turn;
use crate::{Effect, LogReadId};
use mq_types::{Entry, Index, QuorumId, ReplicaId};
use std::collections::{BTreeMap, VecDeque};

/// Entries that are not acknowledged after this time were probably lost, and leave the window, in ms.
const LOST_AFTER_MS: u64 = 5_000;

/// The position and the size of the entries of one read.
pub(crate) struct Append {
    first_index: Index,
    size_bytes: usize,
}

impl Append {
    pub(crate) fn of(entries: &[Entry]) -> Option<Append> {
        let size_bytes = APPEND_BYTES_MIN.max(entries.iter().map(|entry| entry.body.len_bytes()).sum());
        Some(Append { first_index: entries.first()?.index, size_bytes })
    }
}

/// Entries that were read and sent.
struct Sent {
    quorum: QuorumId,
    append: Append,
    /// Another follower may lack the same entries, but it waits for a read of its own, which needs room in the window.
    receivers: Vec<ReplicaId>,
    /// On the monotonic clock.
    lost_at_ms: u64,
}

/// The cache and the window of one shard.
pub(crate) struct CatchUp {
    limits: CatchUpLimits,
    /// The bytes that each replica keeps for its followers, unless it keeps none.
    cached: BTreeMap<QuorumId, usize>,
    cached_bytes: usize,
    /// Reads for which the window has no room yet. Raft asks for only a few in each quorum.
    waiting: VecDeque<WantedRead>,
    /// The reads that the shell is carrying out, and the bytes that each may return.
    reading: BTreeMap<(QuorumId, ReplicaId, LogReadId), usize>,
    sent: Vec<Sent>,
}

impl CatchUp {
    /// The part of one of a broker's shards.
    pub(crate) fn new(of_broker: CatchUpLimits, shards: u16) -> CatchUp {
        let limits = CatchUpLimits {
            cached_bytes_max: of_broker.cached_bytes_max / usize::from(shards),
            window_bytes_max: (of_broker.window_bytes_max / usize::from(shards)).max(1),
        };
        CatchUp {
            limits,
            cached: BTreeMap::new(),
            cached_bytes: 0,
            waiting: VecDeque::new(),
            reading: BTreeMap::new(),
            sent: Vec::new(),
        }
    }

    /// Lets a replica that has done its work keep as much as the others leave of the cache.
    pub(crate) fn shrink_cache(&mut self, replica: &mut Replica) {
        self.cached_bytes -= self.cached.remove(&replica.quorum()).unwrap_or(0);
        let free_bytes = self.limits.cached_bytes_max - self.cached_bytes;
        let kept_bytes = replica.member_mut().map_or(0, |member| member.shrink_cache(free_bytes));
        if kept_bytes > 0 {
            self.cached.insert(replica.quorum(), kept_bytes);
            self.cached_bytes += kept_bytes;
        }
    }

    /// The shell has carried out a read. There is no append if it has failed.
    pub(crate) fn read_done(
        &mut self,
        read: (QuorumId, ReplicaId, LogReadId),
        append: Option<Append>,
        receivers: Vec<ReplicaId>,
        now_ms: u64,
    ) {
        self.reading.remove(&read);
        if let Some(append) = append {
            let lost_at_ms = now_ms.saturating_add(LOST_AFTER_MS);
            self.sent.push(Sent { quorum: read.0, append, receivers, lost_at_ms });
        }
    }

    /// Takes the reads that were asked for in this turn, and issues as many as the window has room for.
    pub(crate) fn issue_reads(&mut self, replicas: &mut ReplicaTable, turn: &mut Turn) {
        for wanted in turn.wanted_reads.drain(..) {
            match wanted.is_urgent {
                true => self.waiting.push_front(wanted),
                false => self.waiting.push_back(wanted),
            }
        }
        self.sent.retain_mut(|sent| {
            let member = replicas.whole_mut(sent.quorum).and_then(|replica| replica.member_mut());
            let Some(member) = member else { return false };
            sent.receivers.retain(|receiver| member.is_in_flight(*receiver, sent.append.first_index));
            turn.now.monotonic_ms < sent.lost_at_ms && !sent.receivers.is_empty()
        });
        let mut used_bytes: usize =
            self.sent.iter().map(|sent| &sent.append.size_bytes).chain(self.reading.values()).sum();
        while used_bytes < self.limits.window_bytes_max
            && let Some(WantedRead { quorum, replica, read, .. }) = self.waiting.pop_front()
        {
            let here = replicas.whole_mut(quorum).filter(|here| here.id() == replica);
            let Some(member) = here.and_then(|replica| replica.member_mut()) else { continue };
            if !is_read_for_healing(LogReadId(read.id.0)) && !member.needs_log_read(&read) {
                member.log_read(read.id, Err(mq_raft::LogReadFailed));
                continue;
            }
            let size_bytes_max = usize::try_from(read.bytes_max).expect("an append fits into memory");
            let (from, until, read) = (read.first_index, read.end_index, LogReadId(read.id.0));
            used_bytes += size_bytes_max;
            self.reading.insert((quorum, replica, read), size_bytes_max);
            turn.push(Effect::ReadLog { quorum, replica, read, from, until, size_bytes_max });
        }
    }
}
