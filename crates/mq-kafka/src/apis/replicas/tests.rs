//! Which brokers a cancelled move returns to.

use super::brokers_before_move;
use mq_broker::{QuorumState, ReplicaState};
use mq_kafka_wire::ErrorCode;
use mq_types::{BrokerId, ReplicaId, Term};

/// Cancels the move from brokers 1 and 2 to 3 and 2, in which these brokers vote and the first of them leads.
fn cancel(voters: [u32; 2]) -> Result<Vec<BrokerId>, ErrorCode> {
    let replica = |broker: u32| ReplicaState {
        id: ReplicaId::new(BrokerId(broker), 2),
        view: None,
        is_voter: voters.contains(&broker),
        is_removing: broker == 1,
        keeps_up: true,
        is_damaged: false,
        is_in_sync: true,
        lag_entries: None,
        behind_since_ms: None,
    };
    let state = QuorumState {
        leader: Some(BrokerId(voters[0])),
        term: Term(1),
        leader_view: None,
        replicas: [3, 2, 1].map(replica).into(),
        is_under_replicated: false,
    };
    brokers_before_move(&state).map_err(|refusal| refusal.code)
}

#[test]
fn a_move_is_taken_back_until_the_new_replicas_vote() {
    assert_eq!(cancel([1, 2]), Ok(vec![BrokerId(1), BrokerId(2)]));
    assert_eq!(cancel([3, 2]), Err(ErrorCode::NO_REASSIGNMENT_IN_PROGRESS));
}
