//! What the views of a replicated partition say about its members and its leader.

use super::{Cluster, QUORUM, elected};
use crate::shell::Broker;
use mq_engine::{MemberView, PeerMessage};
use mq_model::api::Acks;
use mq_types::Offset;
use mq_types::message::MessageKind;

fn seen_by_leader(cluster: &Cluster, at: usize) -> MemberView {
    cluster.brokers[cluster.leader()].views[&QUORUM].members[at]
}

/// One tick with a new record. Returns the appends to the broker `at`, instead of delivering them.
fn tick_without_appends(cluster: &mut Cluster, at: usize) -> Vec<PeerMessage> {
    let leader = cluster.leader();
    let mut held = Vec::new();
    cluster.produce(leader, 1, Acks::Majority);
    cluster.brokers.iter_mut().for_each(|broker| broker.pass(100));
    for _ in 0..4 {
        let appends = cluster.brokers[leader].sent.extract_if(.., |(_, message)| {
            matches!(message, PeerMessage::Raft(raft) if raft.kind == MessageKind::Append && raft.to.broker().0 as usize == at + 1)
        });
        held.extend(appends.map(|(_, message)| message));
        cluster.deliver();
        cluster.brokers.iter_mut().for_each(Broker::settle);
    }
    held
}

#[test]
fn a_silent_follower_is_out_of_sync_until_it_answers_again() {
    let mut cluster = elected();
    cluster.pass(10_000);
    cluster.isolated.insert(2);
    cluster.pass(2_500);
    assert!(seen_by_leader(&cluster, 2).in_sync);
    cluster.pass(1_000);
    let behind = seen_by_leader(&cluster, 2);
    assert!(behind.voter && !behind.in_sync && behind.behind_since_ms.is_some(), "{behind:?}");
    cluster.produce(0, 5, Acks::Majority);
    cluster.pass(1_000);
    assert_eq!(seen_by_leader(&cluster, 2), MemberView { lag_entries: 1, ..behind });
    cluster.isolated.clear();
    cluster.pass(500);
    assert_eq!(seen_by_leader(&cluster, 2), MemberView { in_sync: true, behind_since_ms: None, ..behind });
}

#[test]
fn a_follower_that_always_lags_a_little_is_in_sync_and_one_that_only_answers_is_not() {
    let mut cluster = elected();
    cluster.pass(10_000);
    let mut late = std::collections::VecDeque::from([Vec::new(), Vec::new(), Vec::new()]);
    for tick in 0..120 {
        late.push_back(tick_without_appends(&mut cluster, 2));
        late.pop_front().into_iter().flatten().for_each(|message| cluster.brokers[2].receive(message));
        let member = seen_by_leader(&cluster, 2);
        assert!(member.in_sync && (tick == 0 || member.lag_entries > 0), "tick {tick}: {member:?}");
    }
    (0..110).for_each(|_| drop(tick_without_appends(&mut cluster, 2)));
    assert_eq!([0, 1, 2].map(|at| seen_by_leader(&cluster, at).in_sync), [true, true, false]);
}

#[test]
fn a_restarted_follower_has_caught_up_only_when_it_has_what_it_missed() {
    let mut cluster = elected();
    cluster.pass(10_000);
    tick_without_appends(&mut cluster, 2);
    cluster.crash(2);
    (0..9).for_each(|_| drop(tick_without_appends(&mut cluster, 2)));
    let before = cluster.brokers[2].views[&QUORUM].clone();
    assert!(before.leader.is_some() && !before.caught_up, "{before:?}");
    cluster.pass(1_000);
    let view = &cluster.brokers[2].views[&QUORUM];
    assert_eq!((view.caught_up, view.high_watermark), (true, Offset(10)));
    assert_eq!(view.leader_changed_at_ms, before.leader_changed_at_ms);
    cluster.isolated.insert(2);
    cluster.pass(4_000);
    let view = &cluster.brokers[2].views[&QUORUM];
    assert!(view.caught_up && view.leader_changed_at_ms > before.leader_changed_at_ms, "{view:?}");
}
