//! Log reads: old entries that are read from the log, for peers that need more than is in memory.
//!
//! The `raft` crate asks its storage for entries while it builds an append. If they are not in memory, the storage
//! requests them from the owner and reports them as temporarily unavailable. When they arrive, the `raft` crate
//! builds the append again and finds them here. They are dropped right after that.

use crate::convert;
use mq_types::{Entry, Index};
use raft::{GetEntriesContext, eraftpb};

/// Log reads in flight for one member. If a log read is not issued because of this limit, the peer's next heartbeat
/// response requests it again.
const LOG_READS_IN_FLIGHT_MAX: usize = 8;
/// Appends that wait for one log read. The `raft` crate tries again with every response of the same peer.
const WAITERS_PER_LOG_READ_MAX: usize = 16;

/// Identifies one log read of one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogReadId(pub u64);

/// A request to read entries from the log, all of which are durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogRead {
    /// The owner returns this id with the entries.
    pub id: LogReadId,
    /// The first index to read.
    pub first_index: Index,
    /// The index after the last one to read. The owner may return fewer entries, but at least one.
    pub end_index: Index,
    /// The limit for the payloads' total size in bytes. The first entry is returned whatever its size.
    pub bytes_max: u64,
}

/// The entries could not be read: the log was trimmed or cut meanwhile, or the disk failed. If the peer still needs
/// them, its next response causes another log read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("entries for a peer could not be read from the log; they are read again when the peer responds")]
pub struct LogReadFailed;

/// The log reads of one member.
#[derive(Default)]
pub(crate) struct LogReads {
    issued: u64,
    unsent: Vec<LogRead>,
    in_flight: Vec<LogReadInFlight>,
    read_entries: Vec<eraftpb::Entry>,
}

struct LogReadInFlight {
    request: LogRead,
    /// The storage's generation when the log read was requested.
    generation: u64,
    waiters: Vec<GetEntriesContext>,
}

impl LogReads {
    /// Requests the entries `first_index..end_index` for an append. If the same log read is in flight, the append
    /// waits for that one.
    pub(crate) fn request(
        &mut self,
        first_index: Index,
        end_index: Index,
        bytes_max: u64,
        generation: u64,
        waiter: GetEntriesContext,
    ) {
        assert!(first_index < end_index, "a log read of entries {first_index} to {end_index} is empty");
        let same = |read: &&mut LogReadInFlight| {
            read.request.first_index == first_index && read.generation == generation
        };
        if let Some(read) = self.in_flight.iter_mut().find(same) {
            if read.waiters.len() < WAITERS_PER_LOG_READ_MAX {
                read.waiters.push(waiter);
            }
        } else if self.in_flight.len() < LOG_READS_IN_FLIGHT_MAX {
            self.issued += 1;
            let request = LogRead { id: LogReadId(self.issued), first_index, end_index, bytes_max };
            self.unsent.push(request);
            self.in_flight.push(LogReadInFlight { request, generation, waiters: vec![waiter] });
        }
    }

    /// Takes the log reads that the owner was not given yet.
    pub(crate) fn take_unsent(&mut self) -> Vec<LogRead> {
        std::mem::take(&mut self.unsent)
    }

    /// Whether the owner was not given some log reads yet.
    pub(crate) fn has_unsent(&self) -> bool {
        !self.unsent.is_empty()
    }

    /// Whether any log read is not answered yet.
    pub(crate) fn has_in_flight(&self) -> bool {
        !self.in_flight.is_empty()
    }

    /// Takes the result of a log read. Returns the appends that wait for it; none if the log read failed, or if the
    /// log was cut since.
    pub(crate) fn complete(
        &mut self,
        id: LogReadId,
        result: Result<Vec<Entry>, LogReadFailed>,
        generation: u64,
    ) -> Vec<GetEntriesContext> {
        let Some(at) = self.in_flight.iter().position(|read| read.request.id == id) else {
            panic!("log read {} was answered but is not in flight", id.0);
        };
        let read = self.in_flight.swap_remove(at);
        let Ok(entries) = result else { return Vec::new() };
        if read.generation != generation {
            return Vec::new();
        }
        assert!(!entries.is_empty(), "log read {} was answered with no entries", id.0);
        for (entry, index) in entries.iter().zip(read.request.first_index.0..) {
            assert_eq!(entry.index.0, index, "log read {} was answered with another entry", id.0);
        }
        self.read_entries = entries.iter().map(convert::entry_to_raft).collect();
        read.waiters
    }

    /// The read entries within `low..high`, beginning at `low`; empty if `low` was not read.
    pub(crate) fn read_entries(&self, low: u64, high: u64) -> &[eraftpb::Entry] {
        let Some(first) = self.read_entries.first() else { return &[] };
        let (start, end) = (first.index, first.index + self.read_entries.len() as u64);
        if low < start || low >= end {
            return &[];
        }
        &self.read_entries[(low - start) as usize..(high.min(end) - start) as usize]
    }

    /// Drops the read entries.
    pub(crate) fn drop_read_entries(&mut self) {
        self.read_entries = Vec::new();
    }
}
