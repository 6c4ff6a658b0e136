//! Idle partitions sleep, and wake up when they must. Broker 1, at position 0, has the preferred leader.

use super::{Cluster, QUORUM, elected};
use crate::shell::{DIRECTORY, base_offset, only_topic};
use mq_controller::Command;
use mq_engine::{Input, PeerMessage, Pulse, Recipient};
use mq_model::api::{Acks, Request};
use mq_model::image::PartitionInfo;
use mq_types::message::MessageKind;
use mq_types::{BrokerId, Level, Offset, PartitionId, QuorumId, ShardId, Term, TopicId};
use std::collections::BTreeSet;

#[derive(Default)]
pub(super) struct Network {
    /// Senders and receivers between which nothing arrives.
    cuts: BTreeSet<(usize, usize)>,
    /// The broker that gets everything but appends.
    misses_appends: Option<usize>,
    raft_messages_count: usize,
    /// The kinds of all Raft messages.
    kinds: Vec<MessageKind>,
}

impl Cluster {
    pub(super) fn carry(&mut self, from: usize, to: Recipient, mut message: PeerMessage) {
        let Recipient::Broker(to) = to else { panic!("{message:?} is for one broker") };
        let to = to.0 as usize - 1;
        let is_append = matches!(&message, PeerMessage::Raft(raft) if raft.kind == MessageKind::Append);
        if is_append && self.network.misses_appends == Some(to) {
            return;
        }
        if let PeerMessage::Raft(raft) = &message {
            self.network.kinds.push(raft.kind);
        }
        if let PeerMessage::Pulse(pulse) = &mut message {
            *pulse = Pulse { shard: ShardId(0), shards: 1, ..*pulse }; // only one shard gets ticks here
        } else {
            self.network.raft_messages_count += 1;
        }
        if !self.isolated.contains(&from)
            && !self.isolated.contains(&to)
            && !self.network.cuts.contains(&(from, to))
        {
            self.tell(to, Input::Peer(message));
        }
    }

    fn sleeping_counts(&self) -> [usize; 3] {
        [0, 1, 2].map(|at| self.brokers[at].shards[1].engine.sleeping_count())
    }

    pub(super) fn kill(&mut self, at: usize) {
        self.isolated.insert(at);
        for other in (0..3).filter(|other| *other != at) {
            self.tell(other, Input::PeerDown { broker: BrokerId(at as u32 + 1) });
        }
    }

    fn restart(&mut self, at: usize) {
        self.brokers[at].options.seed += 100;
        self.crash(at);
        self.isolated.remove(&at);
    }

    fn in_sync(&self) -> Vec<bool> {
        self.brokers[self.leader()].views[&QUORUM].members.iter().map(|member| member.in_sync).collect()
    }
}

fn asleep() -> Cluster {
    let mut cluster = elected();
    cluster.image.level = Level::OLDEST_SERVED;
    cluster.publish_image();
    cluster.produce(0, 3, Acks::Majority);
    cluster.pass(2_000);
    assert_eq!(cluster.sleeping_counts(), [1; 3]);
    assert!(cluster.brokers.iter().all(|broker| broker.shards[1].engine.is_packed(QUORUM)));
    cluster
}

/// So many sleeping partitions besides that of `QUORUM`.
pub(super) fn many_asleep(count: u32) -> Cluster {
    let mut cluster = Cluster::start();
    cluster.image.level = Level::OLDEST_SERVED;
    let partitions = &mut only_topic(&mut cluster.image).partitions;
    for number in 1..=count {
        let quorum = QuorumId(QUORUM.0 + 2 * u64::from(number));
        partitions.push(PartitionInfo { id: PartitionId(number), quorum, ..partitions[0].clone() });
    }
    cluster.image.topics = cluster.image.topics.values().cloned().collect(); // indexes the new quorums
    cluster.publish_image();
    cluster.settle();
    for partition in &mut only_topic(&mut cluster.image).partitions {
        partition.assignment.replicas.iter_mut().for_each(|it| it.accepted_directory = Some(DIRECTORY));
    }
    cluster.image.revision = cluster.image.revision.next();
    cluster.publish_image();
    cluster.pass(6_000);
    cluster
}

#[test]
fn a_sleeping_partition_sends_nothing_and_takes_a_record_without_a_tick() {
    let mut cluster = asleep();
    cluster.network.raft_messages_count = 0;
    cluster.pass(120_000);
    assert_eq!((cluster.network.raft_messages_count, cluster.in_sync()), (0, vec![true; 3]));
    let id = cluster.produce(0, 1, Acks::Majority);
    cluster.settle();
    assert_eq!(base_offset(&cluster.brokers[0].replies[&id]), Offset(3));
    cluster.pass(2_000);
    assert!(cluster.brokers.iter().all(|broker| broker.views[&QUORUM].high_watermark == Offset(4)));
    assert_eq!((cluster.sleeping_counts(), cluster.leader_and_term()), ([1; 3], (0, Term(2))));
}

#[test]
fn a_read_index_wakes_nobody() {
    let mut cluster = asleep();
    let id = cluster.brokers[0].ask(Request::ReadIndex { quorum: QUORUM });
    cluster.settle();
    assert!(cluster.brokers[0].replies[&id].is_ok());
    cluster.pass(100);
    assert_eq!(cluster.sleeping_counts(), [1; 3]);
}

#[test]
fn a_dead_leader_is_replaced_without_a_tick() {
    let mut cluster = asleep();
    cluster.replace_leader();
    assert_eq!(cluster.leader_and_term(), (1, Term(3)));
}

#[test]
fn a_silent_leader_is_replaced_and_steps_down_and_leads_again_when_it_is_back() {
    let mut cluster = asleep();
    cluster.isolated.insert(0);
    cluster.pass(2_200);
    assert_eq!(cluster.leader(), 1);
    cluster.pass(4_000);
    assert!(!cluster.brokers[0].views[&QUORUM].serving);
    assert_eq!(cluster.sleeping_counts(), [0, 1, 1]);
    cluster.isolated.clear();
    cluster.pass(5_000);
    assert_eq!((cluster.leader(), cluster.sleeping_counts()), (0, [1; 3]));
}

#[test]
fn a_follower_that_was_not_heard_catches_up_although_it_has_missed_no_pulse() {
    let mut cluster = asleep();
    cluster.network.cuts.insert((2, 0));
    cluster.pass(4_000);
    for _ in 0..3 {
        cluster.produce(0, 1, Acks::Majority);
        cluster.pass(2_000);
    }
    assert_eq!((cluster.in_sync(), cluster.sleeping_counts()[0]), (vec![true, true, false], 1));
    cluster.network.cuts.clear();
    cluster.pass(1_000);
    assert_eq!(
        (cluster.brokers[2].views[&QUORUM].high_watermark, cluster.in_sync()),
        (Offset(6), vec![true; 3])
    );
}

#[test]
fn a_follower_that_is_cut_off_from_the_leader_alone_deposes_nobody() {
    let mut cluster = asleep();
    cluster.network.cuts = [(0, 2), (2, 0)].into();
    cluster.pass(60_000);
    assert_eq!(cluster.leader_and_term(), (0, Term(2)));
}

#[test]
fn a_sleeping_leader_hands_over_when_its_broker_stops() {
    let mut cluster = asleep();
    cluster.tell(0, Input::HandOver);
    cluster.settle();
    assert_eq!(cluster.leader(), 1);
}

#[test]
fn a_sleeping_leader_gives_way_to_a_new_preferred_one() {
    let mut cluster = asleep();
    cluster.decide(&Command::ReassignPartition { quorum: QUORUM, brokers: [3, 1, 2].map(BrokerId).into() });
    cluster.pass(5_000);
    assert_eq!((cluster.leader(), cluster.sleeping_counts()), (2, [1; 3]));
}

#[test]
fn retention_trims_a_sleeping_partition() {
    let mut cluster = asleep();
    let set = [("retention.ms".to_owned(), "20000".to_owned())].into();
    cluster.decide(&Command::AlterTopicConfigs { topic_id: TopicId([1; 16]), set, unset: Vec::new() });
    cluster.pass(15_000);
    assert_eq!((cluster.brokers[0].views[&QUORUM].log_start, cluster.sleeping_counts()), (Offset(0), [1; 3]));
    cluster.pass(5_000);
    assert!(cluster.brokers.iter().all(|broker| broker.views[&QUORUM].log_start == Offset(3)));
}

#[test]
fn a_leader_stays_awake_while_a_follower_that_answers_lacks_an_entry() {
    let mut cluster = asleep();
    cluster.network.misses_appends = Some(2);
    cluster.produce(0, 1, Acks::Majority);
    cluster.pass(5_000);
    assert_eq!(cluster.sleeping_counts()[0], 0);
    cluster.network.misses_appends = None;
    cluster.pass(2_000);
    assert_eq!(
        (cluster.brokers[2].views[&QUORUM].high_watermark, cluster.sleeping_counts()),
        (Offset(4), [1; 3])
    );
}

#[test]
fn a_busy_partition_fails_over_before_many_sleeping_ones_even_if_their_broker_is_reported_again_and_again() {
    let mut cluster = many_asleep(520);
    cluster.produce(0, 1, Acks::Majority);
    cluster.pass(200);
    assert_eq!(cluster.sleeping_counts(), [520; 3]);

    cluster.isolated.insert(0);
    let serving_counts = [(); 6].map(|()| {
        [1, 2].into_iter().for_each(|at| cluster.tell(at, Input::PeerDown { broker: BrokerId(1) }));
        cluster.pass(100);
        cluster.brokers[1..]
            .iter()
            .flat_map(|broker| broker.views.values())
            .filter(|view| view.serving)
            .count()
    });
    assert_eq!(serving_counts, [1, 1, 1, 1, 513, 521]);
}

#[test]
fn the_restart_of_a_follower_costs_each_of_many_partitions_one_heartbeat() {
    let mut cluster = many_asleep(1_100);
    cluster.network.kinds.clear();
    cluster.kill(2);
    cluster.pass(1_000);
    assert_eq!((cluster.network.kinds.len(), cluster.in_sync()), (0, vec![true, true, false]));
    assert_eq!(cluster.sleeping_counts()[..2], [1_101; 2]);

    cluster.restart(2);
    cluster.pass(1_000);
    assert!(cluster.brokers[2].views.values().all(|view| view.caught_up && view.leader.is_some()));
    assert_eq!((cluster.sleeping_counts(), cluster.in_sync()), ([1_101; 3], vec![true; 3]));
    cluster.pass(10_000);
    let count = |kind| cluster.network.kinds.iter().filter(|sent| **sent == kind).count();
    assert_eq!([count(MessageKind::Heartbeat), count(MessageKind::HeartbeatResponse)], [1_101; 2]);
    assert_eq!(cluster.network.kinds.len(), 2_202);
}

#[test]
fn a_leader_stays_awake_until_its_roll_call_is_answered() {
    let mut cluster = asleep();
    cluster.tell(2, Input::Fitness { is_fit: false });
    cluster.network.cuts.insert((0, 2));
    cluster.pass(900);
    assert_eq!(cluster.sleeping_counts()[0], 0);
    cluster.network.cuts.clear();
    cluster.pass(500);
    assert_eq!(cluster.sleeping_counts()[0], 1);
}

#[test]
fn many_replicas_that_nobody_calls_start_by_themselves() {
    let mut cluster = many_asleep(520);
    (0..3).for_each(|at| cluster.restart(at));
    cluster.pass(2_000);
    assert!(cluster.brokers[0].views.values().all(|view| view.serving));
}

#[test]
fn a_broker_that_returns_is_in_sync_everywhere_before_it_leads_again() {
    let mut cluster = many_asleep(40);
    for at in 0..3 {
        cluster.brokers[at].options.sleep.wakes_at_once_max = 1;
        cluster.restart(at);
    }
    cluster.pass(10_000);
    cluster.kill(0);
    cluster.pass(10_000);
    let views = cluster.brokers[1..].iter().flat_map(|broker| broker.views.values());
    assert_eq!(views.filter(|view| view.serving).count(), 41);

    cluster.restart(0);
    let count = |cluster: &Cluster, is_counted: fn(&mq_engine::PartitionView) -> bool| {
        cluster.brokers[0].views.values().filter(|view| is_counted(view)).count()
    };
    for _ in 0..50 {
        if count(&cluster, |view| view.caught_up) == 41 {
            break;
        }
        cluster.pass(100);
        assert_eq!(count(&cluster, |view| view.serving), 0);
    }
    assert_eq!(count(&cluster, |view| view.caught_up), 41);
    cluster.pass(10_000);
    assert_eq!((count(&cluster, |view| view.serving), cluster.sleeping_counts()), (41, [41; 3]));
}

#[test]
fn only_the_replicas_beyond_the_limit_are_packed() {
    let mut cluster = many_asleep(9);
    cluster.brokers[2].options.sleep.whole_count_max = 4;
    cluster.restart(2);
    cluster.pass(5_000);
    let engine = &cluster.brokers[2].shards[1].engine;
    assert_eq!(cluster.brokers[2].views.keys().filter(|quorum| engine.is_packed(**quorum)).count(), 6);
}
