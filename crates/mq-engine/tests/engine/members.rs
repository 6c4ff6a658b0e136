//! Brokers that join a cluster, and replicas that are moved, replaced or lag behind: on real logs in memory.

use crate::brokers::{Cluster, broker_options};
use crate::shell::Broker;
use mq_engine::Event;
use mq_log::{Disk, MemDisk};
use mq_model::api::Request;
use mq_model::controller;
use mq_model::image::ReportedHealth;
use mq_types::message::MessageKind;
use mq_types::{BrokerId, DirectoryId, Offset, QuorumId, TopicId};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

pub(crate) fn has_installed_snapshot(broker: &Broker, of: QuorumId) -> bool {
    broker
        .events
        .iter()
        .any(|event| matches!(event, Event::SnapshotInstalled { quorum, .. } if *quorum == of))
}

#[test]
fn all_brokers_join_quorum_0_and_three_of_them_vote() {
    let cluster = Cluster::of(4);
    let image = cluster.image();
    assert_eq!(image.controller_assignment.replicas.len(), 4);
    assert_eq!(image.controller_voters().len(), 3);
    assert_eq!(image.brokers.len(), 4);
    let changed = cluster.brokers[0].events.iter().rev().find_map(|event| match event {
        Event::MembersChanged { quorum: QuorumId::CONTROLLER, voters, learners } => {
            Some((voters.len(), learners.len()))
        }
        _ => None,
    });
    assert_eq!(changed, Some((3, 1)));
    for broker in &cluster.brokers {
        assert_eq!(broker.image.revision, image.revision, "every broker follows the metadata");
    }
}

#[test]
fn the_view_of_quorum_0_shows_that_it_has_lost_its_leader() {
    let mut cluster = Cluster::of(3);
    let leaders = |cluster: &Cluster| {
        let views = cluster.brokers.iter().map(|broker| &broker.views[&QuorumId::CONTROLLER]);
        views.filter_map(|view| view.leader).collect::<Vec<_>>()
    };
    assert_eq!(leaders(&cluster).len(), 3);
    cluster.cut = BTreeSet::from([0, 1, 2]);
    cluster.pass(10_000);
    assert_eq!(leaders(&cluster), []);
}

#[test]
fn a_topic_with_three_replicas_survives_the_loss_of_the_broker_that_created_the_cluster() {
    let mut cluster = Cluster::of(3);
    let quorum = cluster.create_topic(3);
    cluster.produce(quorum, 5);
    cluster.cut.insert(0);
    cluster.pass(8_000);
    let end = cluster.produce(quorum, 5);
    assert_eq!(end, Offset(10));
    let outcome = cluster.control(&controller::Request::RestoreTopic { topic_id: TopicId([1; 16]) });
    assert!(
        !outcome.unwrap_err().to_string().contains("lead"),
        "the controller has a leader without the broker that created the cluster"
    );
}

#[test]
fn a_sole_voter_is_needed_until_the_new_voters_have_adopted_the_change() {
    let mut was_needed_among_three_voters = false;
    for steps_count in 0..100 {
        let mut cluster = Cluster::of(3);
        let quorum = cluster.create_topic(1);
        let first = cluster.leader(quorum);
        let others = [(first + 1) % 3, (first + 2) % 3];
        cluster.reassign(&[first, others[0], others[1]].map(|at| at as u32 + 1));
        // Learners that catch up at the same time get their votes together, through a joint configuration.
        let shows_three_voters = (0..300).any(|_| {
            cluster.settle();
            cluster.tick();
            cluster.step();
            cluster.brokers[first].views[&quorum].voters().count() == 3
        });
        assert!(shows_three_voters);
        (0..steps_count).for_each(|_| cluster.step());
        let view = |at: usize| &cluster.brokers[at].views[&quorum];
        let is_adopted = others.iter().all(|at| view(*at).has_adopted_voters_of(view(first)));

        cluster.cut.insert(first);
        cluster.pass(8_000);
        let has_leader = others.iter().any(|at| cluster.brokers[*at].views[&quorum].serving);
        if is_adopted {
            assert!(has_leader, "no leader after {steps_count} steps");
            assert!(was_needed_among_three_voters, "the test has missed the joint configuration");
            return;
        }
        was_needed_among_three_voters |= !has_leader;
    }
    panic!("the change was never adopted");
}

#[test]
fn a_replica_moves_to_another_broker_while_records_are_appended() {
    let mut cluster = Cluster::of(4);
    let quorum = cluster.create_topic(3);
    cluster.produce(quorum, 20);
    let before: BTreeSet<u32> = cluster.brokers_of(quorum).into_iter().collect();
    let outside = (1..=4).find(|id| !before.contains(id)).unwrap();
    let mut wanted: Vec<u32> = before.iter().copied().take(2).collect();
    wanted.push(outside);
    let gone = *before.iter().find(|id| !wanted.contains(id)).unwrap();
    cluster.reassign(&wanted);
    for _ in 0..20 {
        cluster.produce(quorum, 2);
        cluster.pass(500);
    }
    assert_eq!(cluster.brokers_of(quorum), wanted);
    assert!(cluster.assignment(quorum).removing.is_empty());
    assert!(cluster.image().replicas_to_delete.is_empty(), "{:?}", cluster.image().replicas_to_delete);
    let end = cluster.produce(quorum, 1);
    cluster.pass(1_000);
    for id in wanted {
        assert_eq!(cluster.end_of(id as usize - 1, quorum), end);
    }
    assert!(!cluster.brokers[gone as usize - 1].views.contains_key(&quorum), "the old replica is gone");
}

#[test]
fn a_partition_with_one_replica_moves_to_another_broker() {
    let mut cluster = Cluster::of(4);
    let quorum = cluster.create_topic(1);
    let end = cluster.produce(quorum, 10);
    let old = cluster.brokers_of(quorum)[0];
    let new = if old == 4 { 3 } else { 4 };
    cluster.reassign(&[new]);
    cluster.pass(15_000);
    assert_eq!(cluster.brokers_of(quorum), [new]);
    assert_eq!(cluster.leader(quorum), new as usize - 1);
    assert_eq!(cluster.end_of(new as usize - 1, quorum), end);
    assert_eq!(cluster.produce(quorum, 1), end.plus(1));
    assert!(!cluster.brokers[old as usize - 1].views.contains_key(&quorum));
}

/// Moves the partition away from the broker that leads it. Answers the new brokers, and for how long, in ms, there was
/// no leader.
fn move_leader(cluster: &mut Cluster, quorum: QuorumId) -> (Vec<u32>, u64) {
    let leader = cluster.leader(quorum) as u32 + 1;
    let before = cluster.brokers_of(quorum);
    let outside = (1..=4).find(|id| !before.contains(id)).expect("one broker has no replica");
    let stay = before.into_iter().filter(|id| *id != leader);
    let wanted: Vec<u32> = [outside].into_iter().chain(stay).collect();
    cluster.reassign(&wanted);
    let without_ms = cluster.longest_without_leader(quorum, 15_000);
    assert_eq!(cluster.brokers_of(quorum), wanted);
    assert!(cluster.assignment(quorum).removing.is_empty());
    assert!(!cluster.brokers[leader as usize - 1].views.contains_key(&quorum));
    (wanted, without_ms)
}

#[test]
fn a_leader_that_is_removed_transfers_leadership_without_an_election_timeout() {
    for replicas in [1, 3] {
        let mut cluster = Cluster::of(4);
        let quorum = cluster.create_topic(replicas);
        let end = cluster.produce(quorum, 10);
        let (wanted, without_ms) = move_leader(&mut cluster, quorum);
        assert!(without_ms <= 300, "{replicas} replicas: nobody led for {without_ms} ms");
        assert_eq!(cluster.leader(quorum) as u32 + 1, wanted[0], "the preferred leader leads");
        assert_eq!(cluster.produce(quorum, 1), end.plus(1));
    }
}

#[test]
fn a_leader_is_removed_even_if_the_leadership_transfer_fails() {
    for replicas in [1, 3] {
        let mut cluster = Cluster::of(4);
        let quorum = cluster.create_topic(replicas);
        let end = cluster.produce(quorum, 10);
        cluster.lost = Some(MessageKind::TimeoutNow);
        let (_, without_ms) = move_leader(&mut cluster, quorum);
        assert!(without_ms > 300, "{replicas} replicas: somebody took over within {without_ms} ms");
        assert_eq!(cluster.produce(quorum, 1), end.plus(1));
    }
}

#[test]
fn a_lost_replica_is_replaced_under_a_new_id() {
    let mut cluster = Cluster::of(3);
    let quorum = cluster.create_topic(3);
    cluster.produce(quorum, 10);
    let leader = cluster.leader(quorum);
    let victim = (leader + 1) % 3;
    let old = cluster.assignment(quorum).on(BrokerId(victim as u32 + 1)).unwrap().replica;
    cluster.restart(victim, |disk| remove_dir(disk, &format!("quorums/{}-{}", quorum.0, old.0)));
    cluster.pass(15_000);
    let new = *cluster.assignment(quorum).on(BrokerId(victim as u32 + 1)).unwrap();
    assert!(new.replica > old && new.begins_empty && new.health == ReportedHealth::Sound, "{new:?}");
    assert!(cluster.assignment(quorum).removing.is_empty());
    let end = cluster.produce(quorum, 1);
    cluster.pass(1_000);
    assert_eq!((end, cluster.end_of(victim, quorum)), (Offset(11), Offset(11)));
    assert!(has_installed_snapshot(&cluster.brokers[victim], quorum));
}

#[test]
fn a_broker_with_an_empty_disk_joins_again_under_new_ids() {
    let mut cluster = Cluster::of(3);
    let quorum = cluster.create_topic(3);
    cluster.produce(quorum, 10);
    let victim = (cluster.leader(quorum) + 1) % 3;
    let victim = if victim == 0 { (victim + 1) % 3 } else { victim };
    let before = cluster.assignment(QuorumId::CONTROLLER).on(BrokerId(victim as u32 + 1)).unwrap().replica;
    let mut options = broker_options(victim);
    options.directory = DirectoryId([77; 16]);
    options.info.directory = options.directory;
    cluster.disks[victim] = MemDisk::new();
    let now = cluster.brokers[victim].now;
    cluster.brokers[victim] = Broker::start_on_log(options, cluster.disks[victim].clone());
    (cluster.brokers[victim].now, cluster.brokers[victim].leads_controller) = (now, false);
    cluster.pass(20_000);
    let after = cluster.assignment(QuorumId::CONTROLLER).on(BrokerId(victim as u32 + 1)).unwrap().replica;
    assert!(after > before);
    assert_eq!(cluster.brokers[victim].image.revision, cluster.image().revision);
    let end = cluster.produce(quorum, 1);
    cluster.pass(1_000);
    assert_eq!(cluster.end_of(victim, quorum), end);
}

#[test]
fn a_follower_that_lacks_trimmed_entries_continues_from_an_install_snapshot() {
    let mut cluster = Cluster::of(3);
    let quorum = cluster.create_topic(3);
    cluster.produce(quorum, 10);
    let leader = cluster.leader(quorum);
    let behind = (leader + 1) % 3;
    cluster.cut.insert(behind);
    cluster.pass(5_000);
    cluster.produce(quorum, 10);
    let leader = cluster.leader(quorum);
    let request = Request::DeleteRecords { quorum, before: Some(Offset(15)), validate_only: false };
    cluster.brokers[leader].ask(request);
    cluster.settle();
    let request = Request::DeleteRecords { quorum, before: None, validate_only: false };
    cluster.brokers[leader].ask(request);
    cluster.settle();
    cluster.cut.clear();
    cluster.pass(8_000);
    assert!(has_installed_snapshot(&cluster.brokers[behind], quorum));
    let end = cluster.produce(quorum, 3);
    cluster.pass(1_000);
    assert_eq!(end, Offset(23));
    assert_eq!(cluster.end_of(behind, quorum), end);
    assert_eq!(cluster.brokers[behind].views[&quorum].log_start, Offset(20));
}

#[test]
fn a_broker_that_lacks_trimmed_commands_is_sent_the_image() {
    let mut cluster = Cluster::of(3);
    cluster.create_topic(3);
    cluster.cut.insert(2);
    cluster.pass(3_000);
    for n in 0..60 {
        let set = BTreeMap::from([("retention.ms".to_owned(), format!("{}", 1_000_000 + n))]);
        let name = "a".to_owned();
        let alter = controller::Request::AlterTopicConfigs {
            name,
            topic_id: None,
            set,
            unset: Vec::new(),
            validate_only: false,
        };
        assert!(cluster.control(&alter).is_ok());
    }
    cluster.cut.clear();
    cluster.pass(8_000);
    assert!(has_installed_snapshot(&cluster.brokers[2], QuorumId::CONTROLLER));
    assert_eq!(cluster.brokers[2].image, cluster.image());
}

fn remove_dir(disk: &MemDisk, dir: &str) {
    let dir = Path::new(dir);
    let remove = || -> std::io::Result<()> {
        for entry in disk.list(dir)? {
            disk.unlink(&dir.join(entry.name))?;
        }
        disk.sync_dir(dir)?;
        disk.remove_dir(dir)?;
        disk.sync_dir(Path::new("quorums"))
    };
    remove().expect("the replica was there");
}
