//! Elections after a broker has died or a topic was created, elections on slow disks, and what becomes of the requests
//! of a deposed leader. Broker 1, at position 0, has the preferred leader.

use super::{Cluster, QUORUM, elected};
use crate::shell::{base_offset, produced};
use mq_engine::{Input, PeerMessage};
use mq_model::api::{Acks, Durability, Error};
use mq_types::message::MessageKind;
use mq_types::{BrokerId, Message, Offset, Term};

const LEADER_DOWN: Input = Input::PeerDown { broker: BrokerId(1) };

impl Cluster {
    pub(super) fn tell(&mut self, at: usize, input: Input) {
        self.brokers[at].shards[1].inputs.push(input);
    }

    pub(super) fn leader_and_term(&self) -> (usize, Term) {
        (self.leader(), self.brokers[self.leader()].views[&QUORUM].term)
    }

    pub(super) fn replace_leader(&mut self) {
        self.isolated = [0].into();
        self.tell(1, LEADER_DOWN);
        self.tell(2, LEADER_DOWN);
        self.settle();
    }

    /// Lets time pass while records arrive without a pause and each sync takes 600 ms. `blocks`: a shard takes no turn
    /// during a sync, and misses its ticks.
    fn pass_on_slow_disks(&mut self, ms: u64, blocks: bool) {
        let mut rounds = [None; 3];
        for tick in 0..ms / 100 {
            for (at, round) in rounds.iter_mut().enumerate() {
                let broker = &mut self.brokers[at];
                broker.now.monotonic_ms += 100;
                if let Some((_, write_count)) = round.take_if(|(end, _)| *end == tick) {
                    let later = broker.shards[1].writes.split_off(write_count);
                    broker.sync();
                    broker.shards[1].writes = later;
                }
                if round.is_none() || !blocks {
                    broker.produce(QUORUM, 1, Acks::Majority);
                    broker.shards[1].inputs.push(Input::Tick);
                    broker.turn();
                }
                let write_count = broker.shards[1].writes.len();
                *round = round.or((write_count > 0).then_some((tick + 6, write_count)));
            }
            self.deliver();
        }
    }
}

#[test]
fn a_new_partition_elects_its_preferred_leader_without_a_tick() {
    let mut cluster = Cluster::start();
    cluster.settle();
    assert_eq!(cluster.leader_and_term(), (0, Term(2)));
}

#[test]
fn the_preferred_leader_of_a_new_partition_asks_again_at_each_tick() {
    let mut cluster = Cluster::start();
    cluster.isolated.insert(0);
    cluster.pass(300);
    cluster.isolated.clear();
    cluster.pass(100);
    assert_eq!(cluster.leader_and_term(), (0, Term(2)));
}

#[test]
fn the_next_replica_takes_over_from_a_dead_leader_without_a_tick() {
    let mut cluster = elected();
    cluster.replace_leader();
    assert_eq!(cluster.leader_and_term(), (1, Term(3)));
}

#[test]
fn the_second_candidate_takes_over_after_two_ticks_if_the_first_lacks_entries() {
    let mut cluster = elected();
    cluster.isolated.insert(1);
    cluster.produce(0, 1, Acks::Majority);
    cluster.settle();
    cluster.replace_leader();
    cluster.pass(200);
    assert_eq!(cluster.leader_and_term(), (2, Term(3)));
}

/// A cluster without its leader, in which both followers will ask for pre-votes at the next tick.
fn with_two_candidates() -> Cluster {
    let mut cluster = elected();
    cluster.isolated = [0, 1].into();
    cluster.tell(1, LEADER_DOWN);
    cluster.tell(2, LEADER_DOWN);
    cluster.pass(300);
    cluster.isolated = [0].into();
    cluster
}

#[test]
fn candidates_that_ask_at_the_same_time_do_not_split_the_votes() {
    let mut cluster = with_two_candidates();
    cluster.pass(100);
    assert_eq!(cluster.leader_and_term(), (1, Term(3)));
}

#[test]
fn split_votes_are_asked_for_again_at_the_next_tick() {
    let mut cluster = with_two_candidates();
    for broker in &mut cluster.brokers[1..] {
        broker.pass(100);
        // The grant of an earlier pre-vote arrives late.
        let asked =
            broker.raft_messages().find(|message| message.to.broker() != BrokerId(1)).unwrap().clone();
        let grant = Message { from: asked.to, to: asked.from, kind: MessageKind::PreVoteResponse, ..asked };
        broker.sent.clear();
        broker.receive(PeerMessage::Raft(grant));
    }
    cluster.settle();
    let views = [1, 2].map(|at| &cluster.brokers[at].views[&QUORUM]);
    assert_eq!(views.map(|view| (view.leader, view.term)), [(None, Term(3)); 2]);
    cluster.pass(100);
    assert_eq!(cluster.leader_and_term(), (1, Term(4)));
}

#[test]
fn one_follower_that_takes_the_leader_for_dead_deposes_nobody() {
    let mut cluster = elected();
    cluster.tell(1, LEADER_DOWN);
    cluster.pass(3_000);
    assert_eq!(cluster.leader_and_term(), (0, Term(2)));
}

#[test]
fn a_late_tick_makes_a_leader_send_heartbeats_and_no_follower_campaign() {
    let mut cluster = elected();
    for _ in 0..3 {
        let sent = [0, 1, 2].map(|at| {
            cluster.brokers[at].now.monotonic_ms += 10_000;
            cluster.brokers[at].pass(100);
            cluster.brokers[at].raft_messages().count()
        });
        assert_eq!(sent, [2, 0, 0]);
        cluster.settle();
    }
}

#[test]
fn with_syncs_of_600_ms_a_leader_stays_and_is_replaced_in_one_election() {
    for (blocks, is_reported) in [(true, true), (true, false), (false, true), (false, false)] {
        let mut cluster = elected();
        cluster.pass_on_slow_disks(20_000, blocks);
        assert_eq!(cluster.leader_and_term(), (0, Term(2)), "blocks: {blocks}");
        cluster.isolated.insert(0);
        if is_reported {
            cluster.tell(1, LEADER_DOWN);
            cluster.tell(2, LEADER_DOWN);
        }
        cluster.pass_on_slow_disks(20_000, blocks);
        assert_eq!(cluster.leader_and_term().1, Term(3), "blocks: {blocks}, reported: {is_reported}");
    }
}

#[test]
fn a_deposed_leader_acknowledges_what_its_successor_has_kept_and_refuses_the_rest() {
    let mut cluster = elected();
    let kept = cluster.produce(0, 2, Acks::Majority);
    cluster.brokers[0].turn();
    cluster.deliver();
    let lost = [(); 3].map(|()| cluster.produce(0, 1, Acks::Majority));
    cluster.replace_leader();
    cluster.isolated.clear();
    cluster.pass(600);
    let replies = &cluster.brokers[0].replies;
    assert_eq!(base_offset(&replies[&kept]), Offset(0));
    assert_eq!(produced(&replies[&kept]).durability, Durability::MajorityFsync);
    for id in lost {
        assert!(matches!(replies[&id], Err(Error::NotLeader { leader: BrokerId(2), .. })), "{replies:?}");
    }
}

#[test]
fn a_deposed_leader_does_not_acknowledge_records_for_being_synced() {
    let mut cluster = elected();
    cluster.replace_leader();
    let id = cluster.produce(0, 1, Acks::Leader);
    cluster.brokers[0].turn();
    cluster.isolated.clear();
    cluster.brokers[1].pass(300);
    cluster.deliver();
    cluster.pass(600);
    let reply = &cluster.brokers[0].replies[&id];
    assert!(matches!(reply, Err(Error::NotLeader { leader: BrokerId(2), .. })), "{reply:?}");
}

#[test]
fn a_longer_election_timeout_outlasts_a_silence_that_deposes_a_leader_by_default() {
    for (election_timeout_ms, is_deposed) in [(mq_engine::ELECTION_TIMEOUT_MS, true), (6_000, false)] {
        let mut cluster = Cluster::with_election_timeout(election_timeout_ms);
        cluster.settle();
        let term_of_follower = |cluster: &Cluster| cluster.brokers[1].views[&QUORUM].term;
        let first_term = term_of_follower(&cluster);

        cluster.isolated = [0].into();
        cluster.pass(5_000);
        assert_eq!(term_of_follower(&cluster) > first_term, is_deposed, "{election_timeout_ms} ms");

        cluster.pass(20_000);
        assert!(term_of_follower(&cluster) > first_term);
    }
}
