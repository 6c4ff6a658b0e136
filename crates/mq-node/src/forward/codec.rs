//! The frames of `proto/mq/peer/v1/forward.proto`, errors, and the messages that several calls share.

use crate::forward::call::{Call, WireReply, WireRequest};
use crate::partition::{Bounds, FoundOffset, OffsetSpec, ResolvedPartition, TopicPartition};
use crate::refusals::NO_LEADER;
use crate::routing::resolve;
use mq_auth::Session;
use mq_engine::api::Error;
use mq_engine::controller::Image;
use mq_engine::fetch::Isolation;
use mq_peer::wire::call::offset_spec::Spec;
use mq_peer::wire::{call, response};
use mq_peer::{Frame, wire};
use mq_types::{Batch, ErrorReason, Offset, Term, TopicId};

/// What a response carries: the reply with its batches, or the error.
pub(super) type WireOutcome = Result<(WireReply, Vec<Batch>), Error>;

/// The frame's id is left to the connection.
pub(super) fn encode_call(session: &Session, term: Term, request: impl Call) -> Frame<wire::Call> {
    let (user, address) = (session.user().to_owned(), session.address.to_string());
    let session = Some(call::Session { user, address, listener: session.listener.to_string() });
    let partition = request.partition().map(|partition| call::Partition {
        topic_id: partition.topic.id.0.to_vec(),
        partition: partition.partition,
    });
    let mut batches = Vec::new();
    let request = Some(request.encode(&mut batches));
    Frame { head: wire::Call { id: 0, session, partition, term: term.0, finished: false, request }, batches }
}

/// # Errors
/// The refusal to answer with.
pub(super) fn decode_call(
    head: wire::Call,
    image: &Image,
) -> Result<(Session, Option<ResolvedPartition>, WireRequest), Error> {
    // The caller knows the partition, so one of the two brokers has old metadata. The caller tries again, until this
    // broker has heard of the creation, or the caller of the deletion.
    let partition = head.partition.map(|named| find_partition(&named, image).ok_or(NO_LEADER)).transpose()?;
    let decode = || {
        let call::Session { user, address, listener } = head.session?;
        Some((Session::forwarded(&user, address.parse().ok()?, listener), partition, head.request?))
    };
    decode().ok_or_else(unknown_call)
}

/// The refusal of a call that this broker does not understand.
pub(super) fn unknown_call() -> Error {
    Error::Unimplemented { what: "on the broker that leads, this call".to_owned() }
}

fn find_partition(named: &call::Partition, image: &Image) -> Option<ResolvedPartition> {
    let topic_id = Some(TopicId::from_slice(&named.topic_id)?);
    resolve(image, &TopicPartition { topic: String::new(), partition: named.partition.into(), topic_id }).ok()
}

pub(super) fn encode_response(id: u64, outcome: WireOutcome) -> Frame<wire::Response> {
    let (outcome, batches) = outcome.unwrap_or_else(|error| {
        let failure = response::Failure {
            reason: error.reason().number().into(),
            message: error.to_string(),
            metadata: error.metadata().into_iter().map(|(key, value)| (key.to_owned(), value)).collect(),
            retry_after_ms: error.retry_after_ms(),
        };
        (WireReply::Failure(failure), Vec::new())
    });
    Frame { head: wire::Response { id, stopping: false, outcome: Some(outcome) }, batches }
}

/// `None`: this broker does not understand the response.
pub(super) fn decode_response(Frame { head, batches }: Frame<wire::Response>) -> Option<WireOutcome> {
    Some(match head.outcome? {
        WireReply::Failure(response::Failure { reason, message, metadata, retry_after_ms }) => {
            let reason = *ErrorReason::ALL.iter().find(|known| u32::from(known.number()) == reason)?;
            Err(Error::Remote { reason, message, metadata, retry_after_ms })
        }
        reply => Ok((reply, batches)),
    })
}

pub(super) fn encode_bounds(Bounds { log_start, high_watermark, last_stable, term }: Bounds) -> wire::Bounds {
    let unstable_count = high_watermark.0.saturating_sub(last_stable.0);
    wire::Bounds { log_start: log_start.0, high_watermark: high_watermark.0, term: term.0, unstable_count }
}

pub(super) fn decode_bounds(
    wire::Bounds { log_start, high_watermark, term, unstable_count }: wire::Bounds,
) -> Bounds {
    Bounds {
        log_start: Offset(log_start),
        high_watermark: Offset(high_watermark),
        last_stable: Offset(high_watermark.saturating_sub(unstable_count)),
        term: Term(term),
    }
}

pub(super) fn encode_fetch(from: i64, bytes_max: usize, isolation: Isolation) -> call::Fetch {
    call::Fetch { from, bytes_max: bytes_max as u64, only_committed: isolation == Isolation::Committed }
}

pub(super) fn decode_fetch(
    call::Fetch { from, bytes_max, only_committed }: call::Fetch,
) -> Option<(i64, usize, Isolation)> {
    let isolation = if only_committed { Isolation::Committed } else { Isolation::Uncommitted };
    Some((from, bytes_max.try_into().ok()?, isolation))
}

pub(super) fn encode_spec(spec: OffsetSpec) -> call::OffsetSpec {
    let spec = match spec {
        OffsetSpec::Offset(offset) => Spec::Offset(offset),
        OffsetSpec::TimeMs(time_ms) => Spec::TimeMs(time_ms),
        OffsetSpec::Earliest => Spec::Latest(false),
        OffsetSpec::Latest => Spec::Latest(true),
    };
    call::OffsetSpec { spec: Some(spec) }
}

pub(super) fn decode_spec(spec: call::OffsetSpec) -> Option<OffsetSpec> {
    Some(match spec.spec? {
        Spec::Offset(offset) => OffsetSpec::Offset(offset),
        Spec::TimeMs(time_ms) => OffsetSpec::TimeMs(time_ms),
        Spec::Latest(false) => OffsetSpec::Earliest,
        Spec::Latest(true) => OffsetSpec::Latest,
    })
}

pub(super) fn encode_found(found: FoundOffset) -> response::Found {
    let FoundOffset { offset, term, appended_at_ms, log_start, high_watermark, last_stable } = found;
    let bounds = Some(encode_bounds(Bounds { log_start, high_watermark, last_stable, term }));
    response::Found { offset: offset.0, appended_at_ms, bounds }
}

pub(super) fn decode_found(found: response::Found) -> Option<FoundOffset> {
    let Bounds { log_start, high_watermark, last_stable, term } = decode_bounds(found.bounds?);
    let (offset, appended_at_ms) = (Offset(found.offset), found.appended_at_ms);
    Some(FoundOffset { offset, term, appended_at_ms, log_start, high_watermark, last_stable })
}

#[cfg(test)]
mod tests;
