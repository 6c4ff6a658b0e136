//! Replies and errors on the wire.

use super::report::{decode_report, encode_report};
use super::{decode_bounds, decode_position, encode_bounds, encode_position};
use crate::forward::leaders::Leader;
use crate::forward::{Outcome, Reply};
use crate::partition::{Bounds, Fetched, FoundOffset};
use crate::tails::{Position, Tail};
use mq_engine::api::{Durability, Error, Produced};
use mq_engine::{controller, groups};
use mq_log::ReadBatches;
use mq_peer::Frame;
use mq_peer::wire::call::Acks;
use mq_peer::wire::response::Outcome as Wire;
use mq_peer::wire::{self, response};
use mq_types::{BrokerId, ErrorReason, Index, Offset, Term};

pub(crate) fn encode_response(id: u64, outcome: Outcome) -> Frame<wire::Response> {
    let mut fetched_batches = Vec::new();
    let outcome = match outcome {
        Err(error) => Wire::Failure(response::Failure {
            reason: error.reason().number().into(),
            message: error.to_string(),
            metadata: error.metadata().into_iter().map(|(key, value)| (key.to_owned(), value)).collect(),
            retry_after_ms: error.retry_after_ms(),
        }),
        Ok(Reply::Produced(produced)) => Wire::Produced(encode_produced(produced)),
        Ok(Reply::Fetched(Fetched {
            batches,
            next_offset,
            term,
            log_start,
            high_watermark,
            last_stable,
        })) => {
            fetched_batches = batches;
            let bounds = Some(encode_bounds(Bounds { log_start, high_watermark, last_stable, term }));
            Wire::Fetched(response::Fetched { next_offset: next_offset.0, bounds })
        }
        Ok(Reply::Copied(ReadBatches { batches, next_offset, appended_at_ms })) => {
            fetched_batches = batches;
            Wire::Copied(response::Copied { next_offset: next_offset.0, appended_at_ms })
        }
        Ok(Reply::Bounds(bounds)) => Wire::Bounds(encode_bounds(bounds)),
        Ok(Reply::Found(FoundOffset {
            offset,
            term,
            appended_at_ms,
            log_start,
            high_watermark,
            last_stable,
        })) => {
            let bounds = Some(encode_bounds(Bounds { log_start, high_watermark, last_stable, term }));
            Wire::Found(response::Found { offset: offset.0, appended_at_ms, bounds })
        }
        Ok(Reply::DeletedBefore(offset)) => Wire::DeletedBefore(offset.0),
        Ok(Reply::TransferredTo(broker)) => Wire::TransferredTo(broker.0),
        Ok(Reply::Changed { reply, revision }) => {
            Wire::Changed(response::Changed { reply: reply.encode().into(), revision: revision.0 })
        }
        Ok(Reply::Revision(revision)) => Wire::Revision(revision.0),
        Ok(Reply::Leader(Leader { broker, term })) => {
            Wire::Leader(response::Leader { broker: broker.0, term: term.0 })
        }
        Ok(Reply::Report(report)) => Wire::Report(encode_report(report)),
        Ok(Reply::Group(reply)) => Wire::Group(reply.to_bytes().into()),
        Ok(Reply::Queue(reply)) => Wire::Queue(reply.into_bytes()),
        Ok(Reply::HasAddress(exists)) => Wire::HasAddress(exists),
        Ok(Reply::Connections(selected)) => Wire::Connections(selected),
        Ok(Reply::DiskUse(measured)) => Wire::DiskUse(measured),
        Ok(Reply::Marked) => Wire::Marked(true),
        Ok(Reply::Tails(tails)) => {
            Wire::Tails(response::Tails { tails: tails.into_iter().map(encode_tail).collect() })
        }
    };
    Frame { head: wire::Response { id, stopping: false, outcome: Some(outcome) }, batches: fetched_batches }
}

/// `None`: this broker does not understand the response.
pub(crate) fn decode_response(Frame { head, batches }: Frame<wire::Response>) -> Option<Outcome> {
    Some(Ok(match head.outcome? {
        Wire::Failure(response::Failure { reason, message, metadata, retry_after_ms }) => {
            let reason = *ErrorReason::ALL.iter().find(|known| u32::from(known.number()) == reason)?;
            return Some(Err(Error::Remote { reason, message, metadata, retry_after_ms }));
        }
        Wire::Produced(produced) => {
            let Bounds { log_start, high_watermark, term, .. } = decode_bounds(produced.bounds?);
            let durability = match produced.reached() {
                Acks::None => Durability::None,
                Acks::Leader => Durability::LeaderFsync,
                Acks::Majority => Durability::MajorityFsync,
                Acks::Unspecified => return None,
            };
            let (base_offset, record_count) = (produced.base_offset.map(Offset), produced.record_count);
            Reply::Produced(Produced {
                base_offset,
                record_count,
                term,
                is_duplicate: produced.is_duplicate,
                durability,
                log_start,
                high_watermark,
            })
        }
        Wire::Fetched(fetched) => {
            let Bounds { log_start, high_watermark, last_stable, term } = decode_bounds(fetched.bounds?);
            let next_offset = Offset(fetched.next_offset);
            Reply::Fetched(Fetched { batches, next_offset, term, log_start, high_watermark, last_stable })
        }
        Wire::Copied(response::Copied { next_offset, appended_at_ms }) => {
            let appended_at_ms = Some(appended_at_ms).filter(|times| times.len() == batches.len())?;
            Reply::Copied(ReadBatches { batches, next_offset: Offset(next_offset), appended_at_ms })
        }
        Wire::Bounds(bounds) => Reply::Bounds(decode_bounds(bounds)),
        Wire::Found(found) => {
            let Bounds { log_start, high_watermark, last_stable, term } = decode_bounds(found.bounds?);
            let (offset, appended_at_ms) = (Offset(found.offset), found.appended_at_ms);
            Reply::Found(FoundOffset { offset, term, appended_at_ms, log_start, high_watermark, last_stable })
        }
        Wire::DeletedBefore(offset) => Reply::DeletedBefore(Offset(offset)),
        Wire::TransferredTo(broker) => Reply::TransferredTo(BrokerId(broker)),
        Wire::Changed(response::Changed { reply, revision }) => {
            Reply::Changed { reply: controller::Reply::decode(&reply).ok()?, revision: Index(revision) }
        }
        Wire::Revision(revision) => Reply::Revision(Index(revision)),
        Wire::Leader(leader) => {
            Reply::Leader(Leader { broker: BrokerId(leader.broker), term: Term(leader.term) })
        }
        Wire::Report(report) => Reply::Report(decode_report(report)?),
        Wire::Group(reply) => Reply::Group(groups::Reply::from_bytes(&reply).ok()?),
        Wire::Queue(reply) => Reply::Queue(mq_engine::queues::Reply::from_bytes(&reply)?),
        Wire::HasAddress(exists) => Reply::HasAddress(exists),
        Wire::Connections(selected) => Reply::Connections(selected),
        Wire::DiskUse(measured) => Reply::DiskUse(measured),
        Wire::Marked(_) => Reply::Marked,
        Wire::Tails(found) => Reply::Tails(found.tails.into_iter().map(decode_tail).collect::<Option<_>>()?),
    }))
}

fn encode_produced(produced: Produced) -> response::Produced {
    let Produced { base_offset, record_count, term, is_duplicate, durability, log_start, high_watermark } =
        produced;
    let reached = match durability {
        Durability::None => Acks::None,
        Durability::LeaderFsync => Acks::Leader,
        Durability::MajorityFsync => Acks::Majority,
    };
    response::Produced {
        base_offset: base_offset.map(|offset| offset.0),
        record_count,
        reached: reached.into(),
        is_duplicate,
        bounds: Some(encode_bounds(Bounds { log_start, high_watermark, last_stable: high_watermark, term })),
    }
}

fn encode_tail((position, Tail { bounds, age_ms }): (Position, Tail)) -> response::Tail {
    response::Tail { position: Some(encode_position(position)), bounds: Some(encode_bounds(bounds)), age_ms }
}

fn decode_tail(response::Tail { position, bounds, age_ms }: response::Tail) -> Option<(Position, Tail)> {
    Some((decode_position(position?), Tail { bounds: decode_bounds(bounds?), age_ms }))
}
