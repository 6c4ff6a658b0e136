//! Damaged replicas: a log with a corrupt entry below an intact end.

use crate::brokers::Cluster;
use crate::shell::{Broker, produced};
use mq_engine::{Event, Input, PeerMessage};
use mq_log::{Disk, DiskFile, MemDisk};
use mq_model::api::{Acks, Reply, Request};
use mq_model::image::ReportedHealth;
use mq_types::healing::Place;
use mq_types::message::MessageKind;
use mq_types::persist::{LostReason, ReplicaHealth};
use mq_types::{Offset, QuorumId, ReplicaId, SegmentNumber};
use std::path::Path;

/// The first segment of a log. The shell of these tests ignores the order to heal it.
const FIRST: Place = Place::Segment(SegmentNumber(1));

/// A broker whose shard 1 holds 5 records of the partition; the partition's quorum and replica.
fn with_records() -> (Broker, QuorumId, ReplicaId) {
    let mut broker = Broker::founded(2);
    let quorum = broker.create_topic("a", 2, &[])[1];
    broker.produce(quorum, 5, Acks::Majority);
    broker.settle();
    let replica = broker.stored(quorum).replica;
    (broker, quorum, replica)
}

fn damaged_events(broker: &Broker) -> usize {
    broker.events.iter().filter(|event| matches!(event, Event::Damaged { .. })).count()
}

#[test]
fn a_replica_shows_that_it_is_damaged_once_that_is_durable() {
    let (mut broker, quorum, replica) = with_records();
    broker.shards[1].inputs.push(Input::Damaged { quorum, replica, place: FIRST });
    broker.turn();
    assert_eq!(broker.views[&quorum].health, ReplicaHealth::Sound);
    assert_eq!(damaged_events(&broker), 0);
    let verdicts: Vec<_> = broker.shards[1].writes.iter().filter_map(|(_, write)| write.health).collect();
    assert_eq!(verdicts, [ReplicaHealth::Damaged]);
    broker.settle();
    assert_eq!(broker.stored(quorum).health, ReplicaHealth::Damaged);
    assert_eq!(broker.views[&quorum].health, ReplicaHealth::Damaged);
    assert_eq!(damaged_events(&broker), 1);
}

#[test]
fn a_damaged_replica_acknowledges_and_answers_as_before() {
    let (mut broker, quorum, replica) = with_records();
    // The mark and the records are written together.
    broker.shards[1].inputs.push(Input::Damaged { quorum, replica, place: FIRST });
    let id = broker.produce(quorum, 2, Acks::Majority);
    broker.settle();
    assert_eq!(produced(&broker.replies[&id]).base_offset, Some(Offset(5)));
    let id = broker.produce(quorum, 1, Acks::Majority);
    broker.settle();
    assert_eq!(produced(&broker.replies[&id]).base_offset, Some(Offset(7)));
    let view = &broker.views[&quorum];
    assert!(view.serving && view.health == ReplicaHealth::Damaged && view.high_watermark == Offset(8));
    let read = broker.call(Request::ReadIndex { quorum });
    assert!(matches!(read, Ok(Reply::ReadIndex { high_watermark: Offset(8), .. })), "{read:?}");
}

#[test]
fn a_replica_is_marked_as_damaged_once_however_often_the_corrupt_entry_is_read() {
    let (mut broker, quorum, replica) = with_records();
    for _ in 0..3 {
        broker.shards[1].inputs.push(Input::Damaged { quorum, replica, place: FIRST });
        broker.shards[1].inputs.push(Input::Damaged { quorum, replica, place: FIRST });
        broker.turn();
    }
    assert_eq!(broker.shards[1].writes.iter().filter(|(_, write)| write.health.is_some()).count(), 1);
    broker.settle();
    broker.shards[1].inputs.push(Input::Damaged { quorum, replica, place: FIRST });
    broker.turn();
    assert!(broker.shards[1].writes.is_empty());
    assert_eq!(damaged_events(&broker), 1);
}

#[test]
fn the_mark_that_a_replica_is_damaged_survives_a_crash_only_once_it_is_durable() {
    let (mut broker, quorum, replica) = with_records();
    broker.shards[1].inputs.push(Input::Damaged { quorum, replica, place: FIRST });
    broker.turn();
    let mut broker = broker.crash();
    broker.settle();
    assert_eq!(broker.views[&quorum].health, ReplicaHealth::Sound);
    broker.shards[1].inputs.push(Input::Damaged { quorum, replica, place: FIRST });
    broker.settle();
    let mut broker = broker.crash();
    broker.settle();
    assert_eq!(broker.views[&quorum].health, ReplicaHealth::Damaged);
    let id = broker.produce(quorum, 1, Acks::Majority);
    broker.settle();
    assert!(broker.replies[&id].is_ok());
}

#[test]
fn a_corrupt_entry_of_a_former_or_a_lost_replica_changes_nothing() {
    let (mut broker, quorum, replica) = with_records();
    let former = ReplicaId(replica.0 - 1);
    broker.shards[1].inputs.push(Input::Damaged { quorum, replica: former, place: FIRST });
    broker.shards[1].inputs.push(Input::Damaged { quorum: QuorumId(quorum.0 + 2), replica, place: FIRST });
    broker.turn();
    assert!(broker.shards[1].writes.is_empty());
    let heartbeat = crate::lost::heartbeat_beyond(quorum, replica);
    broker.receive(PeerMessage::Raft(heartbeat));
    broker.shards[1].inputs.push(Input::Damaged { quorum, replica, place: FIRST });
    broker.settle();
    broker.shards[1].inputs.push(Input::Damaged { quorum, replica, place: FIRST });
    broker.settle();
    let lost = ReplicaHealth::Lost(LostReason::ShorterThanAcknowledged);
    assert_eq!((broker.stored(quorum).health, broker.views[&quorum].health), (lost, lost));
}

#[test]
fn a_replica_found_damaged_and_then_lost_is_lost() {
    let (mut broker, quorum, replica) = with_records();
    broker.shards[1].inputs.push(Input::Damaged { quorum, replica, place: FIRST });
    broker.turn();
    let heartbeat = crate::lost::heartbeat_beyond(quorum, replica);
    broker.receive(PeerMessage::Raft(heartbeat));
    broker.settle();
    let lost = ReplicaHealth::Lost(LostReason::ShorterThanAcknowledged);
    assert_eq!((broker.stored(quorum).health, broker.views[&quorum].health), (lost, lost));
}

#[test]
fn the_result_of_a_log_read_for_a_former_replica_is_ignored() {
    let (mut broker, quorum, replica) = with_records();
    let former = ReplicaId(replica.0 - 1);
    let read = mq_engine::LogReadId(1);
    broker.shards[1].inputs.push(Input::LogRead { quorum, replica: former, read, entries: None });
    broker.settle();
    assert!(broker.views[&quorum].serving);
}

#[test]
fn a_damaged_leader_tries_to_transfer_leadership_until_that_succeeds_and_goes_on_voting() {
    let mut cluster = Cluster::of(3);
    let quorum = cluster.create_topic(3);
    cluster.produce(quorum, 5);
    cluster.pass(6_000);
    let leader = cluster.leader(quorum);
    let replica = cluster.brokers[leader].views[&quorum].replica;
    cluster.lost = Some(MessageKind::TimeoutNow);
    cluster.brokers[leader].shards[0].inputs.push(Input::Damaged { quorum, replica, place: FIRST });
    cluster.pass(8_000);
    assert_eq!(cluster.leader(quorum), leader, "the messages of the transfer are lost");
    assert_eq!(
        cluster.assignment(quorum).get(replica).map(|info| info.health),
        Some(ReportedHealth::Damaged)
    );
    cluster.lost = None;
    cluster.pass(8_000);
    assert_ne!(cluster.leader(quorum), leader);
    cluster.pass(20_000);
    assert_ne!(
        cluster.leader(quorum),
        leader,
        "the damaged replica is the preferred leader, but must not lead"
    );

    // While another replica is away, records are committed only with the damaged replica's acknowledgement.
    let other = (0..3).find(|at| *at != leader && *at != cluster.leader(quorum)).expect("there are three");
    cluster.cut.insert(other);
    cluster.pass(3_000);
    assert_eq!(cluster.produce(quorum, 1), Offset(6));
}

/// Flips a bit in the only segment of this quorum's log.
fn flip_a_bit_in_the_middle(disk: &MemDisk, quorum: QuorumId) {
    let find = |dir: &Path, is_it: &dyn Fn(&str) -> bool| {
        let entries = disk.list(dir).expect("it exists");
        let mut found =
            entries.into_iter().filter(|entry| is_it(&entry.name)).map(|entry| dir.join(entry.name));
        found.next().filter(|_| found.next().is_none()).expect("there is one")
    };
    let dir = find(Path::new("quorums"), &|name| name.starts_with(&format!("{quorum}-")));
    let segment = find(&dir, &|name| name.ends_with(".seg"));
    let bytes = disk.open(&segment).expect("it exists").read_at(0, usize::MAX).expect("it can be read");
    let frames = bytes.iter().rposition(|byte| *byte != 0).expect("it has frames");
    disk.flip_bit(&segment, frames as u64 * 8 / 2).expect("it exists");
}

/// Only the damaged leader has the corrupt entries, so they are not committed, and the others can do without them.
#[test]
fn a_leader_that_cannot_read_entries_that_its_followers_lack_lets_them_campaign() {
    let mut cluster = Cluster::of(3);
    let quorum = cluster.create_topic(3);
    cluster.produce(quorum, 5);
    let alone = cluster.leader(quorum);
    cluster.cut = (0..3).collect();
    for _ in 0..20 {
        cluster.brokers[alone].produce(quorum, 1, Acks::Majority);
        cluster.settle();
    }
    cluster.restart(alone, |_| ());
    flip_a_bit_in_the_middle(&cluster.disks[alone], quorum);
    cluster.pass(3_000);
    cluster.cut.clear();
    // Time passes for this broker only, so that its replica is elected.
    let leads = |cluster: &Cluster| {
        let view = &cluster.brokers[alone].views[&quorum];
        view.leader == Some(view.replica)
    };
    for _ in 0..40 {
        if leads(&cluster) {
            break;
        }
        cluster.brokers[alone].now.monotonic_ms += 100;
        cluster.brokers[alone].shards[0].inputs.push(Input::Tick);
        cluster.settle();
    }
    assert!(leads(&cluster), "it has the longest log, and was the first to campaign");
    cluster.pass(10_000);
    assert_ne!(cluster.leader(quorum), alone);
    let end = cluster.produce(quorum, 1);
    assert!(end > Offset(6) && end < Offset(25), "only the readable entries were replicated: {end}");
    cluster.pass(2_000);
    assert_eq!(cluster.end_of(alone, quorum), end);
}
