//! Messages as bytes: nothing is lost on the way, and no damage goes unnoticed.

use bytes::Bytes;
use mq_controller::Command;
use mq_engine::{
    EntryRefusal, EntryReply, EntryRequest, PeerMessage, StateContent, StateMessage, StateOffer,
};
use mq_peer::{DecodeError, Frame, Header, Lane, Outbox, Packet, wire};
use mq_types::batch::{BatchBuilder, NewRecord};
use mq_types::compaction::CompactionBounds;
use mq_types::message::MessageKind;
use mq_types::persist::{InstallSnapshot, Membership, TrimPoint};
use mq_types::{
    Batch, Body, BrokerId, Compression, DirectoryId, Entry, Index, Message, Offset, QuorumId, ReplicaId, Term,
};

const DIRECTORY: DirectoryId = DirectoryId([1; 16]);

fn on(broker: u32) -> ReplicaId {
    ReplicaId::new(BrokerId(broker), 2)
}

pub(crate) fn batch(value_bytes: usize) -> Batch {
    let mut builder = BatchBuilder::new();
    builder.push(&NewRecord { value: Some(&vec![7; value_bytes]), ..NewRecord::default() }).expect("it fits");
    builder.finish(Compression::None)
}

/// A message from broker 1 to broker 2, in which all numbers differ.
pub(crate) fn message(kind: MessageKind, bodies: Vec<Body>) -> Message {
    let entry =
        |body| Entry { index: Index(11), term: Term(12), base_offset: Offset(13), appended_at_ms: 14, body };
    Message {
        quorum: QuorumId(1),
        from: on(1),
        to: on(2),
        kind,
        term: Term(2),
        index: Index(3),
        log_term: Term(4),
        commit: Index(5),
        commit_term: Term(6),
        entries: bodies.into_iter().map(entry).collect(),
        reject: true,
        reject_hint: Index(7),
        context: "c".into(),
        priority: -1,
        compaction: CompactionBounds { replicated: Index(5), expired_below: Offset(3) },
        snapshot: None,
    }
}

fn frame(messages: Vec<PeerMessage>) -> Frame<wire::Packet> {
    Packet { messages, ping: None }.into_frame()
}

fn receive(bytes: Vec<u8>) -> Result<Vec<PeerMessage>, DecodeError> {
    Ok(Packet::from_frame(Frame::decode_whole(&bytes.into())?, (BrokerId(1), DIRECTORY), BrokerId(2))?
        .messages)
}

#[test]
fn every_field_of_every_message_arrives() {
    let [voters, learners, voters_outgoing, learners_next] = [1, 2, 3, 4].map(|broker| vec![on(broker)]);
    let snapshot = InstallSnapshot {
        start: TrimPoint {
            prev_index: Index(1),
            prev_term: Term(2),
            prev_appended_at_ms: 3,
            base_offset: Offset(4),
            log_start: Offset(5),
        },
        membership: Membership {
            conf_index: Index(6),
            voters,
            learners,
            voters_outgoing,
            learners_next,
            auto_leave: true,
        },
        image: Some(Bytes::new()),
    };
    let small =
        vec![Body::NoOp, Body::Membership("m".into()), Body::Control("t".into()), Body::Command("d".into())];
    let state =
        |content| PeerMessage::State(StateMessage { quorum: QuorumId(9), from: on(1), to: on(2), content });
    let sent = vec![
        PeerMessage::Raft(message(MessageKind::Append, [1, 20_000, 2].map(batch).map(Body::Data).into())),
        PeerMessage::Raft(message(MessageKind::Append, small)),
        PeerMessage::Raft(Message {
            snapshot: Some(snapshot.into()),
            ..message(MessageKind::Snapshot, vec![])
        }),
        PeerMessage::Command(Command::AcceptReplica {
            quorum: QuorumId(9),
            replica: on(1),
            directory: DIRECTORY,
        }),
        PeerMessage::Joined { replica: on(2), seed: 8 },
        PeerMessage::IdTaken { replica: on(2) },
        pulse(1, 2),
        state(StateContent::Request { index_min: Index(3), prev_index: Index(2), prev_term: Term(1) }),
        state(StateContent::Offer(StateOffer {
            index: Index(3),
            term: Term(2),
            log_start: Offset(1),
            data: "s".into(),
        })),
        state(StateContent::Refusal),
    ];
    let received = receive(frame(sent.clone()).encode().concat()).expect("it is sound");
    assert_eq!(format!("{received:?}"), format!("{sent:?}"));
}

#[test]
fn the_messages_of_healing_arrive_as_they_were_sent_and_only_from_their_sender() {
    let Message { quorum, from, to, entries, .. } =
        message(MessageKind::Append, vec![Body::Data(batch(2)), Body::NoOp]);
    let (first_index, clean_end) = (Index(5), Offset(7));
    let request = EntryRequest { quorum, from, to, first_index, end_index: Index(6), clean_end };
    let reply = |from, entries| {
        PeerMessage::EntryReply(EntryReply { quorum, from, to, first_index, clean_end, entries })
    };
    let sent = vec![
        PeerMessage::EntryRequest(request),
        reply(from, Ok(entries)),
        reply(from, Err(EntryRefusal::NotYet)),
        reply(from, Err(EntryRefusal::Trimmed { first_index: Index(8), base_offset: Offset(9) })),
        reply(from, Err(EntryRefusal::Unreadable)),
    ];
    assert_eq!([Lane::of(&sent[1]), Lane::of(&sent[2])], [Lane::Bulk, Lane::Control]);
    let received = receive(frame(sent.clone()).encode().concat()).expect("it is sound");
    assert_eq!(format!("{received:?}"), format!("{sent:?}"));
    let request = PeerMessage::EntryRequest(EntryRequest { from: on(3), ..request });
    for message in [request, reply(on(3), Err(EntryRefusal::Unreadable))] {
        assert!(receive(frame(vec![message]).encode().concat()).is_err());
    }
}

#[test]
fn the_bytes_of_a_frame_do_not_change() {
    let bytes =
        frame(vec![PeerMessage::Raft(message(MessageKind::Append, vec![Body::NoOp]))]).encode().concat();
    let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    let head = "0a370a350801108280808010188280808020200128023003380440054806520a080b100c180d200e2802580160076a01637001\
                800105880103";
    assert_eq!(hex.split_at(32), ("39000000000000003d36478fd734cd12", head));
}

#[test]
fn every_flipped_bit_and_every_truncation_is_refused() {
    let append = message(MessageKind::Append, vec![Body::Data(batch(9)), Body::Data(batch(3))]);
    let good = frame(vec![PeerMessage::Raft(append)]).encode().concat();
    for bit in 0..good.len() * 8 {
        let mut bad = good.clone();
        bad[bit / 8] ^= 1 << (bit % 8);
        assert!(receive(bad).is_err(), "bit {bit}");
        assert!(receive(good[..bit / 8].to_vec()).is_err(), "{} bytes", bit / 8);
    }
}

#[test]
fn a_frame_above_the_limit_is_refused_by_its_header() {
    let bytes = Frame { head: (), batches: vec![batch(10)] }.encode().concat();
    let read =
        |bytes_max| Header::decode(bytes.first_chunk().expect("16 bytes"), bytes_max).map(Header::body_bytes);
    assert_eq!((read(78), read(77)), (Ok(78), Err(DecodeError::TooLarge { size_bytes: 78, bytes_max: 77 })));
}

#[test]
fn large_batches_are_shared_and_small_ones_keep_no_large_buffer() {
    let sent = Frame { head: (), batches: vec![batch(10), batch(20_000)] };
    let parts = sent.encode();
    assert_eq!((parts.len(), parts[1].as_ptr()), (2, sent.batches[1].rest().as_ptr()));
    let buffer = Bytes::from(parts.concat());
    let batches = Frame::<()>::decode_whole(&buffer).expect("it is sound").batches;
    let shares = |at: usize| buffer.as_ptr_range().contains(&batches[at].rest().as_ptr());
    assert_eq!([shares(0), shares(1)], [false, true]);
}

#[test]
fn a_broker_cannot_speak_for_another_one_or_to_a_third() {
    let (vote, quorum) = (message(MessageKind::VoteResponse, vec![]), QuorumId(9));
    for forged in [
        PeerMessage::Raft(Message { from: on(3), ..vote.clone() }),
        PeerMessage::Raft(Message { to: on(3), ..vote }),
        PeerMessage::Joined { replica: on(3), seed: 1 },
        PeerMessage::Command(Command::AcceptReplica {
            quorum,
            replica: on(1),
            directory: DirectoryId([2; 16]),
        }),
        PeerMessage::Command(Command::ReplicaDeleted { quorum, replica: on(3) }),
        PeerMessage::Command(Command::RegisterBroker { broker: BrokerId(1), info: Default::default() }),
    ] {
        let refused = receive(frame(vec![forged]).encode().concat()).err();
        assert_eq!(refused, Some(DecodeError::Invalid("the sender or the receiver of a message")));
    }
}

#[test]
fn a_frame_needs_one_batch_for_each_data_entry() {
    for (count, what) in [(0, "the batch of an entry"), (2, "the entry of a batch")] {
        let mut frame =
            frame(vec![PeerMessage::Raft(message(MessageKind::Append, vec![Body::Data(batch(1))]))]);
        frame.batches = vec![batch(1); count];
        assert_eq!(receive(frame.encode().concat()).err(), Some(DecodeError::Invalid(what)));
    }
}

#[test]
fn a_snapshot_of_32_mib_passes_the_outbox_and_the_frames() {
    let image = Some(vec![7; 32 << 20].into());
    let snapshot = InstallSnapshot { start: TrimPoint::INITIAL, membership: Membership::default(), image };
    let sent = PeerMessage::Raft(Message {
        snapshot: Some(Box::new(snapshot)),
        ..message(MessageKind::Snapshot, Vec::new())
    });
    let mut outbox = Outbox::default();
    assert_eq!(outbox.push(sent), None);
    let bytes = outbox.pop(Lane::Bulk).expect("it waits").into_frame().encode().concat();
    let Some(PeerMessage::Raft(arrived)) = receive(bytes).expect("it is sound").pop() else {
        panic!("no message")
    };
    assert_eq!(arrived.snapshot.and_then(|snapshot| snapshot.image).map(|image| image.len()), Some(32 << 20));
}

fn pulse(broker: u32, shard: u16) -> PeerMessage {
    let (broker, shard) = (BrokerId(broker), mq_types::ShardId(shard));
    let pressure = mq_model::pressure::Pressure::ALARM;
    PeerMessage::Pulse(mq_engine::Pulse { broker, shard, shards: 3, seed: 8, is_fit: true, pressure })
}

#[test]
fn a_pulse_of_another_broker_or_of_a_shard_that_it_lacks_is_refused() {
    for wrong in [pulse(3, 0), pulse(1, 3)] {
        assert!(receive(frame(vec![wrong]).encode().concat()).is_err());
    }
}
