//! Requests to a replicated partition, also across a broken connection or a purge.

use super::{QUORUM, elected};
use crate::shell::batch;
use mq_controller::Command;
use mq_engine::Input;
use mq_model::api::{Acks, Error, Produce, Request};
use mq_types::{BrokerId, Offset, TopicId};

const PURGE: Command = Command::PurgeTopic { topic_id: TopicId([1; 16]), in_trash_since_ms: None };

#[test]
fn a_produce_that_becomes_durable_in_the_turn_that_deletes_its_replica_is_answered() {
    let mut cluster = elected();
    let leader = cluster.leader();
    let id = cluster.produce(leader, 1, Acks::Leader);
    cluster.brokers[leader].turn();
    cluster.brokers[leader].sync();
    cluster.decide(&PURGE);
    let broker = &mut cluster.brokers[leader];
    assert!(matches!(broker.shards[1].inputs[..], [Input::Persisted { .. }, Input::Image(_)]));
    broker.settle();
    assert!(!broker.views.contains_key(&QUORUM));
    let reply = broker.replies.get(&id);
    assert!(matches!(reply, Some(Err(Error::OutcomeUnknown { .. }))), "{reply:?}");
}

#[test]
fn a_purge_refuses_new_records_for_good_and_leaves_the_outcome_of_appended_ones_unknown() {
    let mut cluster = elected();
    let leader = cluster.leader();
    let appended = cluster.produce(leader, 1, Acks::Majority);
    cluster.brokers[leader].turn();
    let new = cluster.produce(leader, 1, Acks::Majority);
    cluster.decide(&PURGE);
    cluster.settle();
    let replies = &cluster.brokers[leader].replies;
    assert!(matches!(replies[&appended], Err(Error::OutcomeUnknown { .. })), "{replies:?}");
    assert!(matches!(replies[&new], Err(Error::UnknownTopic { .. })), "{replies:?}");
}

#[test]
fn a_follower_that_is_being_deleted_does_not_acknowledge_its_last_append() {
    let mut cluster = elected();
    let leader = cluster.leader();
    let follower = (leader + 1) % 3;
    cluster.produce(leader, 1, Acks::Majority);
    cluster.brokers[leader].turn();
    cluster.deliver();
    cluster.brokers[follower].turn();
    cluster.decide(&PURGE);
    cluster.brokers[follower].sync();
    cluster.brokers[follower].settle();
    assert_eq!(cluster.brokers[follower].raft_messages().count(), 0);
}

#[test]
fn a_request_outlasts_a_short_isolation_and_the_engine_is_not_quiet_meanwhile() {
    let mut cluster = elected();
    let (leader, quorum) = (cluster.leader(), QUORUM);
    for request in [
        Request::Produce(Produce {
            quorum,
            batch: batch(1),
            acks: Acks::Majority,
            expected_next_offset: None,
        }),
        Request::ReadIndex { quorum },
        Request::DeleteRecords { quorum, before: None, validate_only: false },
    ] {
        cluster.isolated.insert(leader);
        let id = cluster.brokers[leader].ask(request);
        cluster.settle();
        assert!(!cluster.brokers[leader].shards[1].engine.is_quiet(), "{id:?}");
        cluster.isolated.clear();
        cluster.pass(1_000);
        assert!(cluster.brokers[leader].replies[&id].is_ok(), "{id:?}");
        assert!(cluster.brokers[leader].shards[1].engine.is_quiet(), "{id:?}");
    }
}

#[test]
fn a_read_index_that_is_not_confirmed_within_five_seconds_is_refused() {
    let mut cluster = elected();
    let leader = cluster.leader();
    let broker = &mut cluster.brokers[leader];
    let id = broker.ask(Request::ReadIndex { quorum: QUORUM });
    broker.turn();
    broker.now.monotonic_ms += 4_900;
    broker.pass(100);
    assert!(broker.views[&QUORUM].serving);
    assert_eq!(broker.replies[&id].as_ref().unwrap_err(), &Error::NoLeader { retry_after_ms: 100 });
}

#[test]
fn an_unreachable_broker_is_sent_one_append_at_a_time() {
    let mut cluster = elected();
    let leader = cluster.leader();
    let [unreachable, other] = [1, 2].map(|next| BrokerId((leader as u32 + next) % 3 + 1));
    let broker = &mut cluster.brokers[leader];
    broker.shards[1].inputs.push(Input::Unreachable { quorum: QUORUM, broker: unreachable });
    for _ in 0..3 {
        broker.produce(QUORUM, 1, Acks::Majority);
        broker.settle();
    }
    let sent = |to| broker.raft_messages().filter(|message| message.to.broker() == to).count();
    assert_eq!([unreachable, other].map(sent), [1, 3]);
}

#[test]
fn a_follower_that_has_missed_a_deletion_of_all_records_is_offered_the_new_log_start() {
    let mut cluster = elected();
    let leader = cluster.leader();
    cluster.isolated.insert((leader + 1) % 3);
    cluster.produce(leader, 9, Acks::Majority);
    cluster.settle();
    cluster.brokers[leader].ask(Request::DeleteRecords {
        quorum: QUORUM,
        before: None,
        validate_only: false,
    });
    cluster.pass(1_200);
    cluster.isolated.clear();
    let offered = (0..20).find_map(|_| {
        cluster.deliver();
        cluster.brokers.iter_mut().for_each(|broker| broker.pass(100));
        cluster.brokers[leader].raft_messages().find_map(|message| message.snapshot.clone())
    });
    assert_eq!(offered.map(|snapshot| snapshot.start.log_start), Some(Offset(9)));
}

#[test]
fn a_deletion_inside_a_batch_gives_every_replica_the_same_log_start() {
    let mut cluster = elected();
    let leader = cluster.leader();
    cluster.produce(leader, 9, Acks::Majority);
    cluster.settle();
    let before = Some(Offset(4));
    cluster.brokers[leader].ask(Request::DeleteRecords { quorum: QUORUM, before, validate_only: false });
    cluster.pass(500);
    assert_eq!([0, 1, 2].map(|at| cluster.brokers[at].views[&QUORUM].log_start), [Offset(4); 3]);
}
