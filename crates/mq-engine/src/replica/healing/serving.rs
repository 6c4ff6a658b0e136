//! Serves a damaged replica's request for entries. Every member does, whatever its role, and also while it is healing
//! itself. The reads share their window with those for followers that lag (`catch_up.rs`).

use crate::catch_up::WantedRead;
use crate::replica::Replica;
use crate::turn::Turn;
use crate::{Effect, EntryRefusal, EntryReply, EntryRequest, LogReadId, PeerMessage, Recipient};
use mq_raft::{Limits, LogRead};
use mq_types::{Entry, Index, Offset};

/// Raft counts its log reads from 1. Those of healing are counted from here.
const FIRST_READ_ID: u64 = 1 << 63;
/// How many requests a replica reads entries for at once. Each other member has one request open.
const READS_MAX: usize = 8;

/// Whether a log read is one for a damaged replica, and not one of Raft.
pub(crate) fn is_read_for_healing(read: LogReadId) -> bool {
    read.0 >= FIRST_READ_ID
}

/// The requests whose entries are being read.
#[derive(Debug, Default)]
pub(super) struct ServedReads {
    issued_count: u64,
    in_flight: Vec<ServedRead>,
}

impl ServedReads {
    pub(super) fn is_empty(&self) -> bool {
        self.in_flight.is_empty()
    }
}

#[derive(Debug)]
struct ServedRead {
    id: LogReadId,
    request: EntryRequest,
    /// How far the log was compacted before the read began.
    clean_end: Offset,
}

impl Replica {
    /// Takes another replica's request.
    pub(crate) fn entries_requested(&mut self, request: EntryRequest, turn: &mut Turn) {
        let is_repeated = self.healing.served.in_flight.iter().any(|read| read.request == request);
        if request.to != self.replica || request.first_index >= request.end_index || is_repeated {
            return;
        }
        let clean_end = self.compaction.state.clean.end_offset;
        let end_index = match self.servable_end(&request) {
            Ok(end_index) => end_index,
            Err(refusal) => return reply(&request, clean_end, Err(refusal), turn),
        };
        let served = &mut self.healing.served;
        let id = LogReadId(FIRST_READ_ID + served.issued_count);
        served.issued_count += 1;
        served.in_flight.push(ServedRead { id, request, clean_end });
        let read = LogRead {
            id: mq_raft::LogReadId(id.0),
            first_index: request.first_index,
            end_index,
            bytes_max: Limits::PARTITION.append_bytes_max,
        };
        turn.wanted_reads.push(WantedRead {
            quorum: self.quorum,
            replica: self.replica,
            read,
            is_urgent: true,
        });
    }

    /// The index up to which a request can be served. A log that is not compacted far enough is made to catch up: by
    /// itself it might never.
    fn servable_end(&mut self, request: &EntryRequest) -> Result<Index, EntryRefusal> {
        let member = self.member.as_ref().ok_or(EntryRefusal::NotYet)?;
        if let Some(trimmed) = self.trimmed(request) {
            return Err(trimmed);
        }
        // A new member may be waiting for these very entries from the damaged replica, and would for ever.
        if request.first_index > member.last_index() && self.has_effects_of(request) {
            return Err(EntryRefusal::Unreadable);
        }
        let last_index = match mq_types::planted!("healing_takes_uncommitted_entries") {
            true => member.last_index(),
            false => self.applied,
        };
        if request.first_index > last_index || self.healing.served.in_flight.len() >= READS_MAX {
            return Err(EntryRefusal::NotYet);
        }
        if self.compaction.state.clean.end_offset < request.clean_end {
            self.compaction.catch_up_to(request.clean_end.min(self.machine.high_watermark()));
            return Err(EntryRefusal::NotYet);
        }
        Ok(request.end_index.min(last_index.next()))
    }

    /// Whether the effects of all requested entries are here: applied, or in the install snapshot that this log began with.
    fn has_effects_of(&self, request: &EntryRequest) -> bool {
        let complete = self.machine.partition().filter(|partition| partition.has_complete_state());
        let index = complete.map_or(self.applied, |partition| partition.state_index().max(self.applied));
        request.end_index.previous() <= index
    }

    fn trimmed(&self, request: &EntryRequest) -> Option<EntryRefusal> {
        let start = self.segments.start();
        let (first_index, base_offset) = (start.prev_index.next(), start.base_offset);
        (request.first_index < first_index).then_some(EntryRefusal::Trimmed { first_index, base_offset })
    }

    /// Takes the result of a log read for a damaged replica; `None`: the entries could not be read.
    pub(in crate::replica) fn served_read_done(
        &mut self,
        id: LogReadId,
        entries: Option<Vec<Entry>>,
        turn: &mut Turn,
    ) {
        let in_flight = &mut self.healing.served.in_flight;
        let Some(at) = in_flight.iter().position(|read| read.id == id) else { return };
        let ServedRead { request, clean_end, .. } = in_flight.swap_remove(at);
        // `Unreadable` lets the other replica conclude that this one needs none of the hole's entries any more.
        let unread =
            if self.has_effects_of(&request) { EntryRefusal::Unreadable } else { EntryRefusal::NotYet };
        let entries = entries.filter(|entries| !entries.is_empty());
        reply(&request, clean_end, entries.ok_or(self.trimmed(&request).unwrap_or(unread)), turn);
    }
}

fn reply(
    request: &EntryRequest,
    clean_end: Offset,
    entries: Result<Vec<Entry>, EntryRefusal>,
    turn: &mut Turn,
) {
    let EntryRequest { quorum, from: to, to: from, first_index, .. } = *request;
    let message = PeerMessage::EntryReply(EntryReply { quorum, from, to, first_index, clean_end, entries });
    turn.push(Effect::Send { to: Recipient::Broker(to.broker()), message });
}
