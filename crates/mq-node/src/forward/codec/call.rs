//! Requests on the wire.

use super::{decode_bounds, decode_position, encode_bounds, encode_position};
use crate::append::{Append, deadline_after};
use crate::copy_reads::CopyRead;
use crate::forward::{Call, Request};
use crate::local::ReportRequest;
use crate::partition::{OffsetSpec, ResolvedPartition, TopicPartition, WhenFull};
use crate::refusals::NO_LEADER;
use crate::routing;
use mq_auth::Session;
use mq_engine::api::{Acks, Error};
use mq_engine::controller::{self, Image};
use mq_engine::fetch::Isolation;
use mq_engine::groups::{self, Marker, Producer};
use mq_peer::Frame;
use mq_peer::wire::call::Request as Wire;
use mq_peer::wire::call::offset_spec::Spec;
use mq_peer::wire::call::read_copy::Read;
use mq_peer::wire::{self, call};
use mq_types::batch::{Offer, Provenance};
use mq_types::{Batch, BrokerId, Index, Offset, QuorumId, Term, TopicId};
use std::time::Duration;
use tokio::time::Instant;

pub(crate) fn encode_call(id: u64, Call { session, term, request }: Call) -> Frame<wire::Call> {
    let (user, address) = (session.user().to_owned(), session.address.to_string());
    let session = Some(call::Session { user, address, listener: session.listener.into_owned() });
    let partition = request.partition().map(|partition| call::Partition {
        topic_id: partition.topic.id.0.to_vec(),
        partition: partition.partition,
    });
    let mut batches = Vec::new();
    let request = match request {
        Request::Produce(append) => {
            batches.push(append.batch);
            let acks = match append.acks {
                Acks::None => call::Acks::None,
                Acks::Leader => call::Acks::Leader,
                Acks::Majority => call::Acks::Majority,
            };
            Wire::Produce(call::Produce {
                acks: acks.into(),
                expected_next_offset: append.expected_next_offset.map(|offset| offset.0),
                timeout_ms: append.deadline.saturating_duration_since(Instant::now()).as_millis() as u64,
                pipelined: append.when_full == WhenFull::Wait,
                transaction: append.transaction,
                confirmed_after: append.provenance.confirmed_after.map(|offset| offset.0),
                offer: encode_offer(append.provenance.offer).into(),
            })
        }
        Request::Fetch { from, bytes_max, isolation, .. } => {
            Wire::Fetch(encode_fetch(from, bytes_max, isolation))
        }
        Request::ReadCopy { bounds, read, .. } => Wire::ReadCopy(call::ReadCopy {
            bounds: Some(encode_bounds(bounds)),
            read: Some(encode_read(read)),
        }),
        Request::Bounds { known, .. } => Wire::GetBounds(call::GetBounds { known: known.map(encode_bounds) }),
        Request::FindOffset { spec, .. } => Wire::FindOffset(encode_spec(spec)),
        Request::DeleteRecords { before, validate_only, .. } => {
            Wire::DeleteRecords(call::DeleteRecords { before: Some(encode_spec(before)), validate_only })
        }
        Request::TransferLeader { to, validate_only, .. } => {
            Wire::TransferLeader(call::TransferLeader { to: to.map(|broker| broker.0), validate_only })
        }
        Request::ChangeMetadata(change) => Wire::ChangeMetadata(change.encode().into()),
        Request::AwaitRevision(revision) => Wire::AwaitRevision(revision.0),
        Request::FindLeader(quorum) => Wire::FindLeader(quorum.0),
        Request::Group { quorum, charged_to, request } => {
            Wire::Group(call::Group { quorum: quorum.0, request: request.to_bytes(&charged_to).into() })
        }
        Request::Mark { quorum, marker: Marker { producer, number, is_commit } } => {
            let Producer { id: producer_id, epoch: producer_epoch } = producer;
            Wire::Mark(call::Mark { quorum: quorum.0, producer_id, producer_epoch, number, is_commit })
        }
        Request::Queue { request, .. } => Wire::Queue(prost::Message::encode_to_vec(&request)),
        Request::DirectReply(call) => Wire::DirectReply(call),
        Request::Connections(call) => Wire::Connections(call),
        Request::DiskUse => Wire::DiskUse(true),
        Request::Tails(positions) => {
            Wire::Tails(call::Tails { positions: positions.into_iter().map(encode_position).collect() })
        }
        Request::Report(ReportRequest { quorums, findings }) => {
            Wire::Report(call::Report { quorums: quorums.iter().map(|quorum| quorum.0).collect(), findings })
        }
    };
    let head = wire::Call { id, session, partition, term: term.0, finished: false, request: Some(request) };
    Frame { head, batches }
}

/// # Errors
/// The refusal to answer with.
pub(crate) fn decode_call(Frame { head, batches }: Frame<wire::Call>, image: &Image) -> Result<Call, Error> {
    // The caller knows the partition, so one of the two brokers has old metadata. The caller tries again, until this
    // broker has heard of the creation, or the caller of the deletion.
    let partition = head.partition.map(|named| resolve(&named, image).ok_or(NO_LEADER)).transpose()?;
    let decode = || {
        let call::Session { user, address, listener } = head.session?;
        let session = Session::forwarded(&user, address.parse().ok()?, listener);
        Some(Call {
            session,
            term: Term(head.term),
            request: decode_request(head.request?, partition, batches)?,
        })
    };
    decode().ok_or_else(|| Error::Unimplemented { what: "on the broker that leads, this call".to_owned() })
}

fn resolve(named: &call::Partition, image: &Image) -> Option<ResolvedPartition> {
    let topic_id = Some(TopicId::from_slice(&named.topic_id)?);
    routing::resolve(
        image,
        &TopicPartition { topic: String::new(), partition: named.partition.into(), topic_id },
    )
    .ok()
}

fn encode_offer(offer: Option<Offer>) -> call::Offer {
    match offer {
        None => call::Offer::Unspecified,
        Some(Offer::First) => call::Offer::First,
        Some(Offer::Repeated) => call::Offer::Repeated,
        Some(Offer::Overdue) => call::Offer::Overdue,
    }
}

fn decode_provenance(produce: &call::Produce) -> Provenance {
    let offer = match produce.offer() {
        call::Offer::Unspecified => None,
        call::Offer::First => Some(Offer::First),
        call::Offer::Repeated => Some(Offer::Repeated),
        call::Offer::Overdue => Some(Offer::Overdue),
    };
    Provenance { offer, confirmed_after: produce.confirmed_after.map(Offset) }
}

fn decode_request(
    request: Wire,
    partition: Option<ResolvedPartition>,
    batches: Vec<Batch>,
) -> Option<Request> {
    Some(match request {
        Wire::Produce(produce) => {
            let [batch] = batches.try_into().ok()?;
            Request::Produce(Append {
                partition: partition?,
                batch,
                acks: match produce.acks() {
                    call::Acks::None => Acks::None,
                    call::Acks::Leader => Acks::Leader,
                    call::Acks::Majority => Acks::Majority,
                    call::Acks::Unspecified => return None,
                },
                expected_next_offset: produce.expected_next_offset.map(Offset),
                deadline: deadline_after(Duration::from_millis(produce.timeout_ms)),
                when_full: if produce.pipelined { WhenFull::Wait } else { WhenFull::Refuse },
                transaction: produce.transaction,
                provenance: decode_provenance(&produce),
            })
        }
        Wire::Fetch(fetch) => {
            let (from, bytes_max, isolation) = decode_fetch(fetch)?;
            Request::Fetch { partition: partition?, from, bytes_max, isolation }
        }
        Wire::ReadCopy(call::ReadCopy { bounds, read }) => Request::ReadCopy {
            partition: partition?,
            bounds: decode_bounds(bounds?),
            read: decode_read(read?)?,
        },
        Wire::GetBounds(get) => {
            Request::Bounds { partition: partition?, known: get.known.map(decode_bounds) }
        }
        Wire::FindOffset(spec) => Request::FindOffset { partition: partition?, spec: decode_spec(spec)? },
        Wire::DeleteRecords(call::DeleteRecords { before, validate_only }) => {
            Request::DeleteRecords { partition: partition?, before: decode_spec(before?)?, validate_only }
        }
        Wire::TransferLeader(call::TransferLeader { to, validate_only }) => {
            Request::TransferLeader { partition: partition?, to: to.map(BrokerId), validate_only }
        }
        Wire::ChangeMetadata(bytes) => Request::ChangeMetadata(controller::Request::decode(&bytes).ok()?),
        Wire::AwaitRevision(revision) => Request::AwaitRevision(Index(revision)),
        Wire::FindLeader(quorum) => Request::FindLeader(QuorumId(quorum)),
        Wire::Group(call::Group { quorum, request }) => {
            let quorum = Some(QuorumId(quorum)).filter(|quorum| quorum.is_coordinator())?;
            let (request, charged_to) = groups::Request::from_bytes(&request).ok()?;
            Request::Group { quorum, charged_to, request }
        }
        Wire::Mark(call::Mark { quorum, producer_id: id, producer_epoch: epoch, number, is_commit }) => {
            Request::Mark {
                quorum: QuorumId(quorum),
                marker: Marker { producer: Producer { id, epoch }, number, is_commit },
            }
        }
        Wire::Queue(bytes) => {
            Request::Queue { partition: partition?, request: prost::Message::decode(&*bytes).ok()? }
        }
        Wire::DirectReply(call) => Request::DirectReply(call),
        Wire::Connections(call) => Request::Connections(call),
        Wire::DiskUse(_) => Request::DiskUse,
        Wire::Tails(asked) => Request::Tails(asked.positions.into_iter().map(decode_position).collect()),
        Wire::Report(call::Report { quorums, findings }) => {
            Request::Report(ReportRequest { quorums: quorums.into_iter().map(QuorumId).collect(), findings })
        }
    })
}

fn encode_fetch(from: i64, bytes_max: usize, isolation: Isolation) -> call::Fetch {
    call::Fetch { from, bytes_max: bytes_max as u64, only_committed: isolation == Isolation::Committed }
}

fn decode_fetch(
    call::Fetch { from, bytes_max, only_committed }: call::Fetch,
) -> Option<(i64, usize, Isolation)> {
    let isolation = if only_committed { Isolation::Committed } else { Isolation::Uncommitted };
    Some((from, bytes_max.try_into().ok()?, isolation))
}

fn encode_read(read: CopyRead) -> Read {
    match read {
        CopyRead::Batches { from, bytes_max, isolation } => {
            Read::Fetch(encode_fetch(from.as_i64(), bytes_max, isolation))
        }
        CopyRead::EntryAt(offset) => Read::EntryAt(offset.0),
        CopyRead::FirstSince { time_ms } => Read::FirstSinceMs(time_ms),
    }
}

fn decode_read(read: Read) -> Option<CopyRead> {
    Some(match read {
        Read::Fetch(fetch) => {
            let (from, bytes_max, isolation) = decode_fetch(fetch)?;
            CopyRead::Batches { from: Offset(from.try_into().ok()?), bytes_max, isolation }
        }
        Read::EntryAt(offset) => CopyRead::EntryAt(Offset(offset)),
        Read::FirstSinceMs(time_ms) => CopyRead::FirstSince { time_ms },
    })
}

fn encode_spec(spec: OffsetSpec) -> call::OffsetSpec {
    let spec = match spec {
        OffsetSpec::Offset(offset) => Spec::Offset(offset),
        OffsetSpec::TimeMs(time_ms) => Spec::TimeMs(time_ms),
        OffsetSpec::Earliest => Spec::Latest(false),
        OffsetSpec::Latest => Spec::Latest(true),
    };
    call::OffsetSpec { spec: Some(spec) }
}

fn decode_spec(spec: call::OffsetSpec) -> Option<OffsetSpec> {
    Some(match spec.spec? {
        Spec::Offset(offset) => OffsetSpec::Offset(offset),
        Spec::TimeMs(time_ms) => OffsetSpec::TimeMs(time_ms),
        Spec::Latest(false) => OffsetSpec::Earliest,
        Spec::Latest(true) => OffsetSpec::Latest,
    })
}
