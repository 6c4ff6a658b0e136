//! Lost replicas: how they are found, what they still serve, and that they neither vote nor acknowledge.

use crate::brokers::Cluster;
use crate::shell::Broker;
use mq_controller::Command;
use mq_engine::{Event, Input, PeerMessage};
use mq_log::Disk;
use mq_model::api::{Acks, Error, Reply, Request};
use mq_model::image::{Image, ReportedHealth};
use mq_types::message::{Message, MessageKind};
use mq_types::persist::{LostReason, ReplicaHealth};
use mq_types::{Batch, Body, BrokerId, DirectoryId, Index, Offset, QuorumId, ReplicaId, Term};
use std::path::PathBuf;
use std::sync::Arc;

/// A broker whose shard 1 holds 5 records of the partition.
fn with_records() -> (Broker, QuorumId) {
    let mut broker = Broker::founded(2);
    let quorum = broker.create_topic("a", 2, &[])[1];
    broker.produce(quorum, 5, Acks::Majority);
    broker.settle();
    (broker, quorum)
}

/// An image that says that the partition's replica was accepted in another data directory.
fn bound_elsewhere(broker: &Broker, quorum: QuorumId) -> Arc<Image> {
    let mut image = Image::clone(&broker.image);
    let topic = crate::shell::only_topic(&mut image);
    let partition =
        topic.partitions.iter_mut().find(|partition| partition.quorum == quorum).expect("it is there");
    partition.assignment.replicas[0].accepted_directory = Some(DirectoryId([9; 16]));
    Arc::new(image)
}

/// A leader's heartbeat that proves that this replica has acknowledged more than its log holds.
pub(crate) fn heartbeat_beyond(quorum: QuorumId, to: ReplicaId) -> Message {
    Message {
        quorum,
        from: ReplicaId(9 << 32 | 2),
        to,
        kind: MessageKind::Heartbeat,
        term: Term(50),
        index: Index(0),
        log_term: Term(0),
        commit: Index(1_000),
        commit_term: Term(0),
        entries: Vec::new(),
        reject: false,
        reject_hint: Index(0),
        context: bytes::Bytes::new(),
        priority: 0,
        compaction: Default::default(),
        snapshot: None,
    }
}

#[test]
fn a_replica_whose_directory_is_missing_is_lost_and_not_created_again() {
    let (mut broker, quorum) = with_records();
    broker.shards[1].disk.replicas.remove(&quorum);
    let mut broker = broker.crash();
    broker.settle();
    let view = &broker.views[&quorum];
    assert_eq!(view.health, ReplicaHealth::Lost(LostReason::AcceptedElsewhere));
    assert!(!view.serving);
    broker.pass(3_000);
    assert!(!broker.shards[1].disk.replicas.contains_key(&quorum));
    let id = broker.produce(quorum, 1, Acks::Majority);
    broker.settle();
    assert!(broker.replies[&id].is_err());

    let purge = mq_model::controller::Request::DeleteTopic {
        name: "a".to_owned(),
        topic_id: None,
        purge: true,
        validate_only: false,
    };
    broker.control(purge).unwrap();
    assert!(
        broker.image.replicas_to_delete.is_empty(),
        "the deletion is reported although nothing was on disk"
    );
    assert!(!broker.views.contains_key(&quorum));
}

#[test]
fn a_replica_opened_in_another_directory_is_lost_once_that_is_durable() {
    let (mut broker, quorum) = with_records();
    let image = bound_elsewhere(&broker, quorum);
    broker.shards[1].inputs.push(Input::Image(image));
    broker.turn();
    assert_eq!(broker.views[&quorum].health, ReplicaHealth::Sound);
    broker.settle();
    assert_eq!(broker.stored(quorum).health, ReplicaHealth::Lost(LostReason::AcceptedElsewhere));
    assert_eq!(broker.views[&quorum].health, ReplicaHealth::Lost(LostReason::AcceptedElsewhere));
    assert!(broker.events.iter().any(|event| matches!(event, Event::Lost { .. })));
}

#[test]
fn a_lost_sole_voter_serves_reads_and_refuses_records() {
    let (mut broker, quorum) = with_records();
    broker.shards[1].disk.replicas.get_mut(&quorum).unwrap().health =
        ReplicaHealth::Lost(LostReason::CorruptEnd);
    let known = broker.stored(quorum).commit;
    let mut broker = broker.crash();
    broker.settle();
    broker.pass(2_000);
    let high_watermark = broker.views[&quorum].high_watermark;
    assert!(
        known < broker.stored(quorum).entries.last().unwrap().index,
        "the stored commit index lags behind"
    );
    assert_eq!(
        high_watermark,
        Offset(5),
        "all records that are on the disk of the only voter were committed"
    );
    assert!(broker.views[&quorum].serving);
    assert_eq!(broker.stored(quorum).commit, known, "nothing is written to a lost log");
    let read = broker.call(Request::ReadIndex { quorum });
    assert!(matches!(read, Ok(Reply::ReadIndex { high_watermark: end, .. }) if end == high_watermark));
    let id = broker.produce(quorum, 1, Acks::Majority);
    broker.settle();
    let error = broker.replies[&id].as_ref().unwrap_err();
    assert!(matches!(error, Error::CorruptLog { offset, .. } if *offset == high_watermark), "{error}");
    assert!(broker.shards[1].engine.is_quiet());
}

#[test]
fn a_replica_with_an_uncertain_tail_is_lost_only_if_its_leader_has_emptied_that_tail() {
    let lost = ReplicaHealth::Lost(LostReason::CorruptEnd);
    for (is_emptied, health) in [(false, ReplicaHealth::Sound), (true, lost)] {
        let (mut broker, quorum) = with_records();
        let heartbeat = heartbeat_beyond(quorum, broker.views[&quorum].replica);
        let stored = broker.shards[1].disk.replicas.get_mut(&quorum).unwrap();
        let mut tail = stored.entries.pop().unwrap();
        stored.membership.voters.push(heartbeat.from);
        stored.lost_tail_term = Some(stored.vote.term);
        stored.vote.term.0 += 1;

        let mut broker = broker.crash();
        broker.settle();
        broker.pass(2_000);
        assert_eq!(broker.views[&quorum].health, lost, "while it has no leader");
        assert_eq!(broker.stored(quorum).health, ReplicaHealth::Sound);

        if is_emptied {
            tail.body = Body::Data(Batch::emptied(tail.base_offset, tail.body.span(), tail.term));
        }
        let append = Message {
            kind: MessageKind::Append,
            index: tail.index.previous(),
            log_term: tail.term,
            commit: tail.index,
            entries: vec![tail],
            ..heartbeat
        };
        broker.receive(PeerMessage::Raft(append));
        broker.settle();
        assert_eq!((broker.views[&quorum].health, broker.stored(quorum).health), (health, health));
    }
}

/// If there are other voters, or the stored members may be out of date, an entry on this disk need not be committed.
#[test]
fn a_lost_replica_that_may_not_be_the_sole_voter_serves_records_up_to_the_stored_commit_index() {
    let lost = |change: &dyn Fn(&mut crate::disk::Stored)| {
        let (mut broker, quorum) = with_records();
        change(broker.shards[1].disk.replicas.get_mut(&quorum).unwrap());
        let mut broker = broker.crash();
        broker.settle();
        broker.views[&quorum].high_watermark
    };
    assert_eq!(lost(&|stored| stored.health = ReplicaHealth::Lost(LostReason::UnknownState)), Offset(0));
    let with_another_voter = |stored: &mut crate::disk::Stored| {
        stored.health = ReplicaHealth::Lost(LostReason::CorruptEnd);
        stored.membership.voters.push(ReplicaId(9 << 32 | 2));
    };
    assert_eq!(lost(&with_another_voter), Offset(0));
}

#[test]
fn a_damaged_sole_voter_accepts_records() {
    let (mut broker, quorum) = with_records();
    broker.shards[1].disk.replicas.get_mut(&quorum).unwrap().health = ReplicaHealth::Damaged;
    let mut broker = broker.crash();
    broker.settle();
    let id = broker.produce(quorum, 1, Acks::Majority);
    broker.settle();
    assert!(broker.replies[&id].is_ok());
    assert_eq!(broker.views[&quorum].health, ReplicaHealth::Damaged);
}

#[test]
fn a_replica_whose_log_is_shorter_than_it_acknowledged_is_marked_as_lost_once() {
    let (mut broker, quorum) = with_records();
    let to = broker.stored(quorum).replica;
    let heartbeat = heartbeat_beyond(quorum, to);
    for _ in 0..3 {
        broker.receive(PeerMessage::Raft(heartbeat.clone()));
        broker.turn();
    }
    assert_eq!(broker.shards[1].writes.iter().filter(|(_, write)| write.health.is_some()).count(), 1);
    broker.settle();
    assert_eq!(broker.stored(quorum).health, ReplicaHealth::Lost(LostReason::ShorterThanAcknowledged));
    assert_eq!(broker.views[&quorum].high_watermark, Offset(5));
}

#[test]
fn a_replica_that_is_lost_while_running_offers_its_log_only_if_that_was_sound() {
    for (health, end) in [(ReplicaHealth::Sound, Some(Offset(5))), (ReplicaHealth::Damaged, None)] {
        let (broker, quorum) = with_records();
        let mut broker = restart_with(broker, quorum, health);
        broker.receive(PeerMessage::Raft(heartbeat_beyond(quorum, broker.stored(quorum).replica)));
        broker.settle();
        let view = &broker.views[&quorum];
        assert_eq!(view.health, ReplicaHealth::Lost(LostReason::ShorterThanAcknowledged));
        assert_eq!(view.log_end.map(|end| end.next_offset), end);
    }
}

#[test]
fn a_broker_with_a_lost_controller_still_knows_its_topics() {
    let (mut broker, quorum) = with_records();
    let stored = broker.shards[0].disk.replicas.get_mut(&QuorumId::CONTROLLER).unwrap();
    stored.health = ReplicaHealth::Lost(LostReason::CorruptEnd);
    // No later write has stored a commit index that covers the creation of the topic.
    let created = stored.entries.iter().rposition(|entry| matches!(entry.body, Body::Command(_))).unwrap();
    stored.commit = stored.entries[created].index.previous();
    let mut broker = broker.crash();
    broker.settle();
    assert!(broker.image.names.contains_key("a"));
    let id = broker.produce(quorum, 1, Acks::Majority);
    broker.settle();
    assert!(broker.replies[&id].is_ok(), "the partition itself is sound");
    let create = mq_model::controller::Request::RestoreTopic { topic_id: Default::default() };
    assert!(broker.control(create).is_err());
}

#[test]
fn a_lost_controller_stores_no_snapshot() {
    let (mut broker, _) = with_records();
    broker.options.controller.snapshot_interval_entries = 1;
    let stored = broker.shards[0].disk.replicas.get_mut(&QuorumId::CONTROLLER).unwrap();
    stored.health = ReplicaHealth::Lost(LostReason::CorruptEnd);
    let before = stored.snapshot.clone();
    let mut broker = broker.crash();
    broker.settle();
    assert_eq!(broker.stored(QuorumId::CONTROLLER).snapshot, before);
}

/// The broker joins again with a new replica of quorum 0, which applies old commands first.
#[test]
fn a_broker_that_has_lost_its_replica_of_quorum_0_does_not_act_on_old_metadata() {
    let mut cluster = Cluster::of(4);
    let quorum = cluster.create_topic(3);
    let gone = cluster.brokers_of(quorum).into_iter().find(|broker| *broker != 1).unwrap();
    let rest: Vec<u32> = (1..=4).filter(|broker| *broker != gone).collect();
    cluster.reassign(&rest);
    cluster.pass(20_000);
    let at = gone as usize - 1;
    assert!(!cluster.brokers[at].views.contains_key(&quorum), "its replica of the partition is deleted");
    let controller_replica = cluster.assignment(QuorumId::CONTROLLER).on(BrokerId(gone)).unwrap().replica;

    cluster.restart(at, |disk| {
        let dir = PathBuf::from(format!("quorums/0-{controller_replica}"));
        let names = disk.names(&dir).unwrap();
        let segments = names.iter().filter(|name| name.ends_with(".seg"));
        segments.for_each(|name| disk.unlink(&dir.join(name)).unwrap());
    });
    cluster.entries_max = 1;
    for _ in 0..300 {
        cluster.tick();
        for _ in 0..10 {
            cluster.step();
            let image = &cluster.brokers[at].image;
            let own = image.controller_assignment.on(BrokerId(gone)).map(|info| info.replica);
            assert!(
                image.revision == Index(0) || own > Some(controller_replica),
                "it acts on revision {}",
                image.revision
            );
        }
    }
    cluster.entries_max = usize::MAX;
    cluster.pass(30_000);
    assert_eq!(cluster.assignment(QuorumId::CONTROLLER).removing, []);
    assert_eq!(cluster.brokers[at].image.revision, cluster.image().revision);
}

fn restart_with(mut broker: Broker, quorum: QuorumId, health: ReplicaHealth) -> Broker {
    broker.shards[1].disk.replicas.get_mut(&quorum).expect("it is on disk").health = health;
    let mut broker = broker.crash();
    broker.settle();
    broker.pass(3_000);
    broker
}

#[test]
fn a_repaired_sole_replica_counts_as_sound_and_is_kept_when_it_is_lost_again() {
    let (mut broker, quorum) = with_records();
    let replica = broker.stored(quorum).replica;
    let lost = (ReplicaHealth::Lost(LostReason::CorruptEnd), ReportedHealth::Lost);
    let repaired = (ReplicaHealth::Sound, ReportedHealth::Sound);
    let mut late = ReportedHealth::Sound;
    for (stored, reported) in [lost, repaired, lost] {
        broker = restart_with(broker, quorum, stored);
        // A report of the run before arrives late.
        broker.receive(PeerMessage::Command(Command::ReplicaHealthChanged { quorum, replica, health: late }));
        broker.pass(3_000);
        let listed = broker.image.assignment(quorum).unwrap().replicas[0];
        assert_eq!((listed.replica, listed.health), (replica, reported));
        assert_eq!(broker.views[&quorum].high_watermark, Offset(5));
        late = reported;
    }
}

#[test]
fn a_lost_sole_voter_is_kept_although_the_metadata_lists_its_successor() {
    let (broker, quorum) = with_records();
    let mut broker = restart_with(broker, quorum, ReplicaHealth::Lost(LostReason::CorruptEnd));
    let replica = broker.stored(quorum).replica;
    broker.receive(PeerMessage::Command(Command::ReplaceReplica { quorum, replica }));
    broker.pass(3_000);
    assert!(broker.image.assignment(quorum).unwrap().is_being_removed(replica));
    assert_eq!(broker.stored(quorum).replica, replica);
}
