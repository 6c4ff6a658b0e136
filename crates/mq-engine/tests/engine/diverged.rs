//! Brokers that are restored from copies of different times: the replicas of the newer copy are replaced.

use crate::brokers::Cluster;
use mq_engine::Event;
use mq_log::MemDisk;
use mq_log::quarantine::kept_replicas;
use mq_model::controller::Request;
use mq_types::persist::{LostReason, ReplicaHealth};
use mq_types::{Offset, QuorumId};

/// Cuts off the third broker and restarts all three, the first two from these copies of their disks.
fn go_on_from_copies(cluster: &mut Cluster, copies: [MemDisk; 2]) {
    cluster.cut.insert(2);
    for (at, copy) in copies.into_iter().enumerate() {
        cluster.disks[at] = copy;
        cluster.restart(at, |_| ());
    }
    cluster.restart(2, |_| ());
    cluster.pass(10_000);
}

/// Brokers 1 and 2 go back to before some records and a change of the metadata, and commit another record. Broker 3
/// has yet to hear from them.
fn restored() -> (Cluster, QuorumId) {
    let mut cluster = Cluster::of(3);
    let quorum = cluster.create_topic(3);
    cluster.produce(quorum, 1);
    cluster.pass(1_000);
    let copies = [0, 1].map(|at| cluster.disks[at].fork());
    for _ in 0..3 {
        cluster.produce(quorum, 1);
        cluster.control(&Request::AllocateProducerIds).expect("the controller has a leader");
    }
    cluster.pass(1_000);
    go_on_from_copies(&mut cluster, copies);
    assert_eq!(cluster.produce(quorum, 1), Offset(2));
    cluster.cut.clear();
    (cluster, quorum)
}

fn assert_replaced(cluster: &mut Cluster, quorum: QuorumId) {
    cluster.pass(30_000);
    for quorum in [QuorumId::CONTROLLER, quorum] {
        assert_eq!(cluster.assignment(quorum).removing, []);
        let members = &cluster.brokers[cluster.leader(quorum)].views[&quorum].members;
        assert_eq!(members.iter().filter(|member| member.voter && member.in_sync).count(), 3, "{members:?}");
    }
    assert_eq!(cluster.end_of(2, quorum), Offset(2));
    let kept = |at: usize| {
        Vec::from_iter(kept_replicas(&cluster.disks[at]).expect("the disk works").iter().map(|it| it.quorum))
    };
    assert_eq!([kept(0), kept(1), kept(2)], [vec![], vec![], vec![QuorumId::CONTROLLER, quorum]]);
}

#[test]
fn diverged_replicas_are_replaced_and_their_files_are_kept() {
    let (mut cluster, quorum) = restored();
    assert_replaced(&mut cluster, quorum);
    let events = cluster.brokers[2].events.iter();
    assert_eq!(events.filter(|event| matches!(event, Event::Quarantined { .. })).count(), 2);
}

#[test]
fn a_diverged_replica_keeps_its_files_after_a_restart() {
    let (mut cluster, quorum) = restored();
    let is_lost = |cluster: &Cluster| {
        cluster.brokers[2].views[&quorum].health == ReplicaHealth::Lost(LostReason::Diverged)
    };
    for _ in 0..100 {
        if !is_lost(&cluster) {
            cluster.pass(100);
        }
    }
    assert!(is_lost(&cluster));
    cluster.restart(2, |_| ());
    assert_replaced(&mut cluster, quorum);
}

#[test]
fn the_last_record_of_an_idle_replica_is_kept_when_an_old_copy_overwrites_it() {
    let mut cluster = Cluster::of(3);
    let quorum = cluster.create_topic(3);
    cluster.produce(quorum, 1);
    cluster.pass(3_000);
    let copies = [0, 1].map(|at| cluster.disks[at].fork());
    cluster.produce(quorum, 1);
    cluster.pass(3_000);
    for shard in &mut cluster.brokers[2].shards {
        shard.log.as_mut().expect("the logs are real").idle().expect("the disk has room");
    }

    go_on_from_copies(&mut cluster, copies);
    cluster.produce(quorum, 1);
    cluster.cut.clear();
    cluster.pass(30_000);

    let kept = kept_replicas(&cluster.disks[2]).expect("the disk works");
    assert!(kept.iter().any(|it| it.quorum == quorum), "the acknowledged record has left no trace");
}
