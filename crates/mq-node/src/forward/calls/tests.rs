//! A message of `forward.proto` that is decoded and encoded again is the same, so no codec drops or swaps a field.

use super::*;
use crate::forward::call::{Call, WireReply, WireRequest};
use crate::partition::ResolvedPartition;
use mq_engine::controller::Topic;
use mq_peer::wire::call::{self, offset_spec::Spec, read_copy::Read};
use mq_peer::wire::{Bounds, Position, response};
use mq_types::{QuorumId, TopicId};

const BOUNDS: Option<Bounds> = Some(Bounds { log_start: 1, high_watermark: 9, term: 3, unstable_count: 2 });
const FETCH: call::Fetch = call::Fetch { from: 4, bytes_max: 5, only_committed: true };
const FOUND: response::Found = response::Found { offset: 4, appended_at_ms: Some(5), bounds: BOUNDS };

fn partition() -> ResolvedPartition {
    let topic = Topic {
        id: TopicId([1; 16]),
        name: "a".to_owned(),
        configs: [].into(),
        replication_factor: 1,
        partitions: Vec::new(),
        deleted_at_ms: None,
        queues: [].into(),
        charged_to: String::new(),
    };
    ResolvedPartition { topic: topic.into(), partition: 0, quorum: QuorumId(1_024) }
}

#[track_caller]
fn check<C: Call<Message: Clone>>(
    message: C::Message,
    variant: fn(C::Message) -> WireRequest,
    reply: &WireReply,
) {
    let request = C::decode(message.clone(), Some(partition()), Vec::new()).unwrap();
    assert_eq!(request.encode(&mut Vec::new()), variant(message));
    let decoded = C::decode_reply(reply.clone(), Vec::new()).unwrap();
    assert_eq!(C::encode_reply(decoded, &mut Vec::new()), *reply);
    assert!(C::decode_reply(WireReply::HasAddress(true), Vec::new()).is_none(), "the reply to another call");
}

#[test]
fn reads_and_their_replies_keep_every_field() {
    let fetched = response::Fetched { next_offset: 6, bounds: BOUNDS };
    check::<Fetch>(FETCH, WireRequest::Fetch, &WireReply::Fetched(fetched));
    let poll = call::GetBounds { known: BOUNDS };
    check::<GetBounds>(poll, WireRequest::GetBounds, &WireReply::Bounds(BOUNDS.unwrap()));
    for spec in [Spec::Offset(4), Spec::TimeMs(5), Spec::Latest(false), Spec::Latest(true)] {
        let spec = call::OffsetSpec { spec: Some(spec) };
        check::<FindOffset>(spec, WireRequest::FindOffset, &WireReply::Found(FOUND));
    }
    for (read, reply) in [
        (
            Read::Fetch(FETCH),
            WireReply::Copied(response::Copied { next_offset: 6, appended_at_ms: Vec::new() }),
        ),
        (Read::EntryAt(4), WireReply::Found(FOUND)),
        (Read::FirstSinceMs(5), WireReply::Found(FOUND)),
    ] {
        check::<ReadCopy>(call::ReadCopy { bounds: BOUNDS, read: Some(read) }, WireRequest::ReadCopy, &reply);
    }
    let position = Position { quorum: 1_024, offset: 4 };
    let tails = vec![response::Tail { position: Some(position), bounds: BOUNDS, age_ms: Some(7) }];
    let asked = call::Tails { positions: vec![position] };
    check::<Tails>(asked, WireRequest::Tails, &WireReply::Tails(response::Tails { tails }));
    check::<AwaitRevision>(4, WireRequest::AwaitRevision, &WireReply::Revision(5));
    let leader = response::Leader { broker: 2, term: 3 };
    check::<FindLeader>(1_024, WireRequest::FindLeader, &WireReply::Leader(leader));
}

#[test]
fn changes_and_their_replies_keep_every_field() {
    let before = Some(call::OffsetSpec { spec: Some(Spec::Offset(4)) });
    let delete = call::DeleteRecords { before, validate_only: true };
    check::<DeleteRecords>(delete, WireRequest::DeleteRecords, &WireReply::DeletedBefore(5));
    let transfer = call::TransferLeader { to: Some(2), validate_only: true };
    check::<TransferLeader>(transfer, WireRequest::TransferLeader, &WireReply::TransferredTo(3));
    let mark = call::Mark { quorum: 1_024, producer_id: 4, producer_epoch: 5, number: 6, is_commit: true };
    check::<Mark>(mark, WireRequest::Mark, &WireReply::Marked(true));
}
