//! A message of `forward.proto` that is decoded and encoded again is the same, so no codec drops or swaps a field.

use super::*;
use crate::partition::ResolvedPartition;
use mq_model::image::Topic;
use mq_peer::wire::call::{self, offset_spec::Spec, read_copy::Read};
use mq_peer::wire::{Bounds, Position, response};
use mq_types::{QuorumId, TopicId};

const BOUNDS: Option<Bounds> = Some(Bounds { log_start: 1, high_watermark: 9, term: 3, unstable_count: 2 });
const FETCH: call::Fetch = call::Fetch { from: 4, bytes_max: 5, only_committed: true };
const FOUND: response::Found = response::Found { offset: 4, appended_at_ms: Some(5), bounds: BOUNDS };

fn partition() -> ResolvedPartition {
    let topic = Topic {
        restored: None,
        isolated_for: None,
        earlier_partition_counts: Vec::new(),
        id: TopicId([1; 16]),
        name: "a".to_owned(),
        configs: [].into(),
        replication_factor: 1,
        partitions: Vec::new(),
        deleted_at_ms: None,
        queues: [].into(),
        charged_to: String::new(),
        defaults: Default::default(),
    };
    ResolvedPartition { topic: topic.into(), partition: 0, quorum: QuorumId(1_024) }
}

#[track_caller]
fn check<C: Call + Codec<M>, M: Clone>(message: M, variant: fn(M) -> WireRequest, reply: &WireReply) {
    let attached = Attached { partition: Some(partition()), batches: Vec::new() };
    let request = <C as Codec<M>>::from_wire(message.clone(), attached).unwrap();
    assert_eq!(request.encode(&mut Attached::default()), variant(message));
    let decoded = C::decode_reply(reply.clone(), Attached::default()).unwrap();
    assert_eq!(C::encode_reply(decoded, &mut Attached::default()), *reply);
    assert!(
        C::decode_reply(WireReply::HasAddress(true), Attached::default()).is_none(),
        "the reply to another call"
    );
}

#[test]
fn reads_and_their_replies_keep_every_field() {
    let fetched = response::Fetched { next_offset: 6, bounds: BOUNDS };
    check::<Fetch, _>(FETCH, WireRequest::Fetch, &WireReply::Fetched(fetched));
    let poll = call::GetBounds { known: BOUNDS };
    check::<GetBounds, _>(poll, WireRequest::GetBounds, &WireReply::Bounds(BOUNDS.unwrap()));
    for spec in [Spec::Offset(4), Spec::TimeMs(5), Spec::Latest(false), Spec::Latest(true)] {
        let spec = call::OffsetSpec { spec: Some(spec) };
        check::<FindOffset, _>(spec, WireRequest::FindOffset, &WireReply::Found(FOUND));
    }
    let copy = |read| call::ReadCopy { bounds: BOUNDS, read: Some(read) };
    let copied = WireReply::Copied(response::Copied { next_offset: 6, appended_at_ms: Vec::new() });
    assert!(read_copy::is_for_batches(&copy(Read::Fetch(FETCH))));
    check::<ReadCopy, _>(copy(Read::Fetch(FETCH)), WireRequest::ReadCopy, &copied);
    for search in [Read::EntryAt(4), Read::FirstSinceMs(5)].map(copy) {
        assert!(!read_copy::is_for_batches(&search));
        check::<FindInCopy, _>(search, WireRequest::ReadCopy, &WireReply::Found(FOUND));
    }
    let position = Position { quorum: 1_024, offset: 4 };
    let tails = vec![response::Tail { position: Some(position), bounds: BOUNDS, age_ms: Some(7) }];
    let asked = call::Tails { positions: vec![position] };
    check::<Tails, _>(asked, WireRequest::Tails, &WireReply::Tails(response::Tails { tails }));
    check::<AwaitRevision, _>(4, WireRequest::AwaitRevision, &WireReply::Revision(5));
    let leader = response::Leader { broker: 2, term: 3 };
    check::<FindLeader, _>(1_024, WireRequest::FindLeader, &WireReply::Leader(leader));
}

#[test]
fn changes_and_their_replies_keep_every_field() {
    let before = Some(call::OffsetSpec { spec: Some(Spec::Offset(4)) });
    let delete = call::DeleteRecords { before, validate_only: true };
    check::<DeleteRecords, _>(delete, WireRequest::DeleteRecords, &WireReply::DeletedBefore(5));
    let transfer = call::TransferLeader { to: Some(2), validate_only: true };
    check::<TransferLeader, _>(transfer, WireRequest::TransferLeader, &WireReply::TransferredTo(3));
    let mark = call::Mark { quorum: 1_024, producer_id: 4, producer_epoch: 5, number: 6, is_commit: true };
    check::<Mark, _>(mark, WireRequest::Mark, &WireReply::Marked(true));
}
