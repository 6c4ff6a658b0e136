//! The encoding of the messages by which a damaged replica fetches entries.

use super::{decode_entry, encode_entry};
use crate::{DecodeError, wire};
use mq_engine::{EntryRefusal, EntryReply, EntryRequest};
use mq_types::{Batch, Index, Offset, QuorumId, ReplicaId};

pub(super) fn encode_request(request: EntryRequest) -> wire::EntryRequest {
    wire::EntryRequest {
        quorum: request.quorum.0,
        from: request.from.0,
        to: request.to.0,
        first_index: request.first_index.0,
        end_index: request.end_index.0,
        clean_end: request.clean_end.0,
    }
}

pub(super) fn decode_request(request: wire::EntryRequest) -> EntryRequest {
    EntryRequest {
        quorum: QuorumId(request.quorum),
        from: ReplicaId(request.from),
        to: ReplicaId(request.to),
        first_index: Index(request.first_index),
        end_index: Index(request.end_index),
        clean_end: Offset(request.clean_end),
    }
}

pub(super) fn encode_reply(reply: EntryReply, batches: &mut Vec<Batch>) -> wire::EntryReply {
    let refusal = match reply.entries {
        Ok(_) => wire::EntryRefusal::Unspecified,
        Err(EntryRefusal::NotYet) => wire::EntryRefusal::NotYet,
        Err(EntryRefusal::Trimmed { .. }) => wire::EntryRefusal::Trimmed,
        Err(EntryRefusal::Unreadable) => wire::EntryRefusal::Unreadable,
    };
    let (log_first_index, log_base_offset) = match reply.entries {
        Err(EntryRefusal::Trimmed { first_index, base_offset }) => (first_index.0, base_offset.0),
        _ => (0, 0),
    };
    wire::EntryReply {
        quorum: reply.quorum.0,
        from: reply.from.0,
        to: reply.to.0,
        first_index: reply.first_index.0,
        clean_end: reply.clean_end.0,
        entries: reply.entries.into_iter().flatten().map(|entry| encode_entry(entry, batches)).collect(),
        refusal: refusal.into(),
        log_first_index,
        log_base_offset,
    }
}

pub(super) fn decode_reply(
    reply: wire::EntryReply,
    batches: &mut impl Iterator<Item = Batch>,
) -> Result<EntryReply, DecodeError> {
    let refusal = match reply.refusal() {
        wire::EntryRefusal::Trimmed => EntryRefusal::Trimmed {
            first_index: Index(reply.log_first_index),
            base_offset: Offset(reply.log_base_offset),
        },
        wire::EntryRefusal::Unreadable => EntryRefusal::Unreadable,
        wire::EntryRefusal::NotYet | wire::EntryRefusal::Unspecified => EntryRefusal::NotYet,
    };
    let entries = reply.entries.into_iter().map(|entry| decode_entry(entry, batches));
    let entries = entries.collect::<Result<Vec<_>, _>>()?;
    Ok(EntryReply {
        quorum: QuorumId(reply.quorum),
        from: ReplicaId(reply.from),
        to: ReplicaId(reply.to),
        first_index: Index(reply.first_index),
        clean_end: Offset(reply.clean_end),
        entries: if entries.is_empty() { Err(refusal) } else { Ok(entries) },
    })
}
