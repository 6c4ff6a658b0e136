//! Serves a damaged replica's request for entries. Every member does, whatever its role, and also while it is healing
//! itself. The reads share their window with those for followers that lag (`catch_up.rs`).

use super::{Healing, HealingTurn, Order};
use crate::log_reads::FIRST_HEALING_READ_ID;
use crate::log_reads::WantedRead;
use crate::replica::core::Core;
use crate::turn::Turn;
use crate::{Effect, EntryRefusal, EntryReply, EntryRequest, LogReadId, PeerMessage, Recipient};
use mq_raft::{Limits, LogRead};
use mq_types::{Entry, Index, Offset};

/// How many requests a replica reads entries for at once. Each other member has one request open.
const READS_MAX: usize = 8;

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

impl Healing {
    /// Takes another replica's request.
    pub(crate) fn entries_requested(&mut self, request: EntryRequest, context: &mut HealingTurn<'_>) {
        let is_repeated = self.served.in_flight.iter().any(|read| read.request == request);
        if request.to != context.core.replica || request.first_index >= request.end_index || is_repeated {
            return;
        }
        let clean_end = context.clean_end;
        let end_index = match self.servable_end(&request, context) {
            Ok(end_index) => end_index,
            Err(refusal) => return reply(&request, clean_end, Err(refusal), context.turn),
        };
        let served = &mut self.served;
        let id = LogReadId(FIRST_HEALING_READ_ID + served.issued_count);
        served.issued_count += 1;
        served.in_flight.push(ServedRead { id, request, clean_end });
        let read = LogRead {
            id: mq_raft::LogReadId(id.0),
            first_index: request.first_index,
            end_index,
            bytes_max: Limits::PARTITION.append_bytes_max,
        };
        context.turn.wanted_reads.push(WantedRead {
            quorum: context.core.quorum,
            replica: context.core.replica,
            read,
            is_urgent: true,
        });
    }

    /// The index up to which a request can be served. A log that is not compacted far enough is made to catch up: by
    /// itself it might never.
    fn servable_end(
        &self,
        request: &EntryRequest,
        context: &mut HealingTurn<'_>,
    ) -> Result<Index, EntryRefusal> {
        let member = context.core.member.as_ref().ok_or(EntryRefusal::NotYet)?;
        if let Some(trimmed) = trimmed(context.core, request) {
            return Err(trimmed);
        }
        // A new member may be waiting for these very entries from the damaged replica, and would for ever.
        if request.first_index > member.last_index() && has_effects_of(context.core, request) {
            return Err(EntryRefusal::Unreadable);
        }
        let last_index = context.core.applied;
        if request.first_index > last_index || self.served.in_flight.len() >= READS_MAX {
            return Err(EntryRefusal::NotYet);
        }
        if context.clean_end < request.clean_end {
            context
                .orders
                .push(Order::CompactUpTo(request.clean_end.min(context.core.machine.high_watermark())));
            return Err(EntryRefusal::NotYet);
        }
        Ok(request.end_index.min(last_index.next()))
    }

    /// Takes the result of a log read for a damaged replica; `None`: the entries could not be read.
    pub(in crate::replica) fn served_read_done(
        &mut self,
        id: LogReadId,
        entries: Option<Vec<Entry>>,
        context: &mut HealingTurn<'_>,
    ) {
        let in_flight = &mut self.served.in_flight;
        let Some(at) = in_flight.iter().position(|read| read.id == id) else { return };
        let ServedRead { request, clean_end, .. } = in_flight.swap_remove(at);
        // `Unreadable` lets the other replica conclude that this one needs none of the hole's entries any more.
        let unread = if has_effects_of(context.core, &request) {
            EntryRefusal::Unreadable
        } else {
            EntryRefusal::NotYet
        };
        let entries = entries.filter(|entries| !entries.is_empty());
        reply(
            &request,
            clean_end,
            entries.ok_or(trimmed(context.core, &request).unwrap_or(unread)),
            context.turn,
        );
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

/// Whether the effects of all requested entries are here: applied, or in the install snapshot that this log began with.
fn has_effects_of(core: &Core, request: &EntryRequest) -> bool {
    let complete = core.machine.partition().filter(|partition| partition.has_complete_state());
    let index = complete.map_or(core.applied, |partition| partition.state_index().max(core.applied));
    request.end_index.previous() <= index
}

fn trimmed(core: &Core, request: &EntryRequest) -> Option<EntryRefusal> {
    let start = core.segments.start();
    let (first_index, base_offset) = (start.prev_index.next(), start.base_offset);
    (request.first_index < first_index).then_some(EntryRefusal::Trimmed { first_index, base_offset })
}
