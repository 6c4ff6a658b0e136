//! What waits for a peer, and what is dropped.

use crate::frames::{batch, message};
use mq_engine::PeerMessage;
use mq_peer::{Lane, Outbox, OutboxLimits};
use mq_types::message::MessageKind::{self, Append, Heartbeat, Snapshot, Vote};
use mq_types::{Body, Message, QuorumId};

fn outbox() -> Outbox {
    Outbox::new(OutboxLimits { control_bytes_max: 1, bulk_bytes_max: 25_000, packet_bytes_max: 15_000 })
}

/// Pushes a message of about 10,000 bytes.
fn push(outbox: &mut Outbox, kind: MessageKind, quorum: u64) -> Option<u64> {
    let message = Message { quorum: QuorumId(quorum), ..message(kind, vec![Body::Data(batch(10_000))]) };
    outbox.push(PeerMessage::Raft(message)).map(|quorum| quorum.0)
}

fn packets(outbox: &mut Outbox, lane: Lane) -> Vec<Vec<u64>> {
    let packets = std::iter::from_fn(|| outbox.pop(lane));
    packets.map(|packet| packet.messages.iter().map(|message| message.quorum().0).collect()).collect()
}

#[test]
fn a_full_lane_drops_only_its_own_messages_and_names_only_their_quorums() {
    let mut outbox = outbox();
    let pushed = [(Append, 1), (Append, 2), (Snapshot, 3), (Append, 4), (Vote, 5), (Heartbeat, 6)];
    assert_eq!(
        pushed.map(|(kind, quorum)| push(&mut outbox, kind, quorum)),
        [None, None, None, Some(4), None, None]
    );
    assert_eq!(outbox.dropped_count(), 2);
    assert_eq!(packets(&mut outbox, Lane::Control), [[5]]);
    assert_eq!(packets(&mut outbox, Lane::Bulk), [vec![1, 2], vec![3]]);
    assert_eq!(Lane::ALL.map(|lane| outbox.queued_bytes(lane)), [0, 0]);
}

#[test]
fn a_lost_connection_is_told_once_to_the_quorums_whose_appends_were_sent_or_waiting() {
    let mut outbox = outbox();
    push(&mut outbox, Append, 1);
    packets(&mut outbox, Lane::Bulk);
    push(&mut outbox, Append, 2);
    push(&mut outbox, Heartbeat, 3);
    assert_eq!(outbox.connection_lost(), [QuorumId(1), QuorumId(2)].into());
    assert_eq!(outbox.connection_lost(), [].into());
    assert!(Lane::ALL.into_iter().all(|lane| outbox.pop(lane).is_none()));
}
