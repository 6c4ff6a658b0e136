//! What the simulator does not reach of idempotency keys: levels, the end of the window, a full table, and backups.

use super::*;
use mq_model::groups::keys::{
    Claim, KeyId, KeyRequests, KeyStatus, KeyedCall, Plan, PlannedBatch, Route, Settle, Settlement,
};
use mq_model::groups::{Action, End, HoldCommits, Init, Participants, Producer};

const WINDOW_MS: u64 = 120_000;

fn key(number: u64) -> KeyId {
    KeyId { high: 0, low: number }
}

fn plan(base_offset: Option<u64>) -> Plan {
    let batch = PlannedBatch { route: 0, partition: 0, record_count: 1, base_offset };
    Plan { routes: vec![Route { keyless: partition(0), partition_count: 2 }], batches: vec![batch] }
}

fn claim_as(number: u64, producer_id: Option<i64>, is_atomic: bool) -> Request {
    let participants = is_atomic.then(|| Participants { partitions: vec![partition(0)], groups: Vec::new() });
    let claim = Claim {
        key: key(number),
        digest: 1,
        plan: Some(plan(None)),
        participants,
        producer_id,
        ..Claim::default()
    };
    Action::Claim(Box::new(claim)).on(&key(number).name())
}

/// The key's number is its producer id too.
fn claim(number: u64) -> Request {
    claim_as(number, Some(number.cast_signed()), false)
}

fn settle(number: u64, settlement: Settlement) -> Request {
    let producer = Producer { id: number.cast_signed(), epoch: 0 };
    let settle =
        Settle { key: key(number), producer, settlement: settlement.into(), batches: plan(Some(5)).batches };
    Action::Settle(settle).on(&key(number).name())
}

fn joinable(number: u64) -> Claim {
    Claim { key: key(number), digest: 1, plan: Some(plan(None)), ..Claim::default() }
}

impl Groups {
    fn with_keys(key_bytes_max: usize) -> Groups {
        Groups::start(1, Options { key_window_ms: WINDOW_MS, key_bytes_max, ..Options::default() })
    }

    fn status(&mut self, request: Request) -> KeyStatus {
        let Reply::Key(status) = self.ok(request) else { panic!("it is about a key") };
        *status
    }

    /// Settles these calls as stored, and claims these keys, in one request. `None`: that claim is refused.
    fn joined(&mut self, stored: &[KeyedCall], claims: Vec<Claim>) -> Vec<Option<KeyedCall>> {
        let settle = |call: &KeyedCall| Settle {
            key: call.key,
            producer: call.producer.expect("the call is open"),
            settlement: Settlement::Stored.into(),
            batches: plan(Some(call.key.low)).batches,
        };
        let request = KeyRequests { settles: stored.iter().map(settle).collect(), claims };
        let Reply::Keys(reply) = self.ok(Action::Keys(request).on("")) else { panic!("it is about keys") };
        reply
            .outcomes
            .into_iter()
            .map(|outcome| outcome.status.map(|status| status.call.expect("it has a producer")))
            .collect()
    }

    fn knows(&mut self, number: u64) -> bool {
        let lookup = Claim { key: key(number), digest: 1, ..Claim::default() };
        self.status(Action::Claim(Box::new(lookup)).on(&key(number).name())).call.is_some()
    }
}

#[test]
fn a_key_lasts_for_its_window_over_a_restart_and_not_much_longer() {
    let mut groups = Groups::with_keys(1 << 20);
    groups.ok(claim(1));
    groups.ok(settle(1, Settlement::Stored));

    groups.pass(WINDOW_MS / 2);
    groups.restart(0);
    groups.pass(WINDOW_MS / 2 - 1_000);
    assert!(groups.knows(1));

    groups.pass(15_000);
    assert!(!groups.knows(1));
}

#[test]
fn a_producer_is_used_again_with_its_next_epoch_but_not_by_another_leader() {
    let mut groups = Groups::with_keys(1 << 20);
    groups.ok(claim(1));
    groups.ok(claim(2));
    groups.ok(settle(1, Settlement::Stored));
    let next = groups.status(claim_as(3, None, false)).call.and_then(|call| call.producer);
    assert_eq!(next, Some(Producer { id: 1, epoch: 1 }));

    groups.restart(0);
    groups.ok(settle(2, Settlement::Stored));
    assert_eq!(groups.status(claim_as(4, None, false)).call, None, "it asks for a new id");
}

#[test]
fn a_user_who_would_fill_the_table_is_slowed_down_evenly_and_loses_no_key() {
    let mut groups = Groups::with_keys(64 << 10);
    groups.user = "ada";

    // Each second, as many keys as are taken.
    let mut counts = Vec::new();
    let mut next = 1;
    for _ in 0..2 * WINDOW_MS / 1_000 {
        let first = next;
        while groups.call(claim(next)).is_ok() {
            next += 1;
        }
        counts.push(next - first);
        groups.pass(1_000);

        if counts.len() as u64 == WINDOW_MS / 1_000 - 1 {
            assert!(groups.knows(1));
        }
    }

    assert!(counts[0] > 80, "{counts:?}");
    assert!(
        counts.windows(4).all(|seconds| seconds.iter().sum::<u64>() > 0),
        "nobody waits for long: {counts:?}"
    );

    groups.user = "bob";
    groups.ok(claim(next + 1));
}

#[test]
fn the_commit_of_an_atomic_call_waits_for_a_backup() {
    let mut groups = Groups::with_keys(1 << 20);
    groups.ok(claim_as(1, Some(1), true));
    groups.ok(Action::Hold(HoldCommits { backup: 1, hold_ms: 5_000, fenced_revision: 0 }).on(""));

    let commit = groups.ask(settle(1, Settlement::Commit));
    assert_eq!(groups.outcome(commit), None);
    groups.ok(Action::Release(1).on(""));
    assert!(matches!(groups.outcome(commit), Some(Ok(Reply::Key(status))) if status.ending.is_some()));
}

#[test]
fn no_producer_can_take_over_or_commit_the_transaction_of_a_call() {
    let mut groups = Groups::with_keys(1 << 20);
    groups.ok(claim_as(1, Some(1), true));

    let init = Action::Init(Init { producer_id: 2, timeout_ms: 1_000, current: None });
    let commit =
        Action::End(End { producer: Producer { id: 1, epoch: 0 }, is_commit: true, ..End::default() });
    for action in [init, commit] {
        assert_eq!(groups.refusal(action.on(&key(1).name())), ErrorReason::InvalidRequest);
    }
}

#[test]
fn joined_claims_take_the_producers_that_their_request_settles_and_fail_alone() {
    let mut groups = Groups::with_keys(1 << 20);
    let first = [1, 2].map(|number| groups.status(claim(number)).call.unwrap());

    let other_records = Claim { digest: 2, ..joinable(1) };
    let calls = groups.joined(&first, vec![joinable(3), other_records, joinable(2), joinable(4)]);
    let [Some(third), None, Some(repeat), Some(fourth)] = &calls[..] else { panic!("{calls:?}") };
    assert_eq!((repeat.is_complete, &repeat.plan), (true, &plan(Some(2))));
    assert_eq!([third.producer, fourth.producer], [2, 1].map(|id| Some(Producer { id, epoch: 1 })));
}

#[test]
fn a_joined_request_cannot_commit_or_bring_a_producer() {
    let request = |settles, claims| Action::Keys(KeyRequests { settles, claims }).on("");

    let mut groups = Groups::with_keys(1 << 20);
    let commit = Settle { settlement: Settlement::Commit.into(), ..Settle::default() };
    let with_producer = Claim { producer_id: Some(1), ..joinable(1) };
    for request in [request(vec![commit], Vec::new()), request(Vec::new(), vec![with_producer])] {
        assert_eq!(groups.refusal(request), ErrorReason::Internal);
    }
}

#[test]
fn a_closed_table_takes_only_atomic_calls_and_is_drained_when_its_keys_have_expired() {
    let mut groups = Groups::with_keys(1 << 20);
    let close = |number| {
        let claim = Claim {
            key: key(number),
            digest: 7,
            former_digest: Some(1),
            closes_table: true,
            ..Claim::default()
        };
        Action::Claim(Box::new(claim)).on(&key(number).name())
    };
    groups.status(claim(1));

    let status = groups.status(close(1));
    assert!(status.call.is_some() && !status.is_drained);
    assert!(matches!(groups.call(claim(2)), Err(Error::Overloaded { .. })));

    groups.pass(WINDOW_MS + 2_000);
    assert!(groups.status(close(1)).is_drained);
}

/// The claim of a shared call, whose key's number is its producer id too.
fn claim_shared(number: u64, members: &[u64]) -> Request {
    let member =
        |number: &u64| KeyedCall { key: key(*number), digest: 1, plan: plan(None), ..KeyedCall::default() };
    let claim = Claim {
        participants: Some(Participants { partitions: vec![partition(0)], groups: Vec::new() }),
        producer_id: Some(number.cast_signed()),
        members: members.iter().map(member).collect(),
        ..joinable(number)
    };
    Action::Claim(Box::new(claim)).on(&key(number).name())
}

#[test]
fn the_members_of_a_committed_call_keep_their_own_offsets_over_a_restart() {
    let mut groups = Groups::with_keys(1 << 20);
    groups.ok(claim_shared(9, &[1, 2]));
    groups.restart(0);
    let ending = groups.status(settle(9, Settlement::Commit)).ending;

    let repeat = groups.status(claim_as(2, None, true));
    assert_eq!(repeat.call.map(|call| (call.is_complete, call.plan)), Some((true, plan(Some(6)))));
    assert_eq!(repeat.ending, ending, "a repeat helps to write the markers");
    for members in [[2, 3], [3, 3]] {
        assert_eq!(groups.call(claim_shared(8, &members)), Err(Error::KeyKnown));
    }
    assert!(!groups.knows(3));
}

#[test]
fn the_retry_of_a_member_aborts_its_shared_call_which_frees_all_keys() {
    let mut groups = Groups::with_keys(1 << 20);
    groups.ok(claim_shared(9, &[1, 2]));

    let retry = groups.status(claim_as(1, Some(1), true));
    let ending = retry.ending.expect("the transaction is decided");
    assert!(retry.call.is_none() && !ending.marker.is_commit);
    assert!(groups.status(settle(9, Settlement::Commit)).call.is_some_and(|call| !call.is_complete));

    groups.ok(Action::Complete(ending.marker).on(&ending.id));
    assert!(!groups.knows(1) && !groups.knows(2) && !groups.knows(9));
}

#[test]
fn a_refused_claim_does_not_close_the_table() {
    let mut groups = Groups::with_keys(1 << 20);
    groups.ok(claim(1));

    let reused = Claim { key: key(1), digest: 2, closes_table: true, ..Claim::default() };
    assert!(groups.call(Action::Claim(Box::new(reused)).on(&key(1).name())).is_err());
    assert!(groups.status(claim(2)).call.is_some());
}
