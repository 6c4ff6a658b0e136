//! Tests of the next membership change, and of the leadership transfer before it.

use super::handoff::{HandoffStep, LeaderHandoff, TransferCandidate};
use super::{CAUGHT_UP_ENTRIES, MembershipContext, NextChange, next_target};
use crate::replica::DesiredMembers;
use mq_model::image::{Assignment, ReplicaInfo, ReportedHealth};
use mq_raft::{ELECTION_TICKS, MembershipTarget, Peer};
use mq_types::persist::Membership;
use mq_types::{BrokerId, DirectoryId, Index, ReplicaId};
use std::collections::BTreeSet;

const LAST: u64 = 1_000;

/// The replica of this broker with this allocation number: a higher number is a later replica.
fn id(broker: u32, allocation: u32) -> ReplicaId {
    ReplicaId::new(BrokerId(broker), allocation)
}

fn info(replica: ReplicaId) -> ReplicaInfo {
    ReplicaInfo {
        replica,
        accepted_directory: Some(DirectoryId([1; 16])),
        begins_empty: false,
        health: ReportedHealth::Sound,
    }
}

fn desired(replicas: &[ReplicaInfo], removing: &[ReplicaId]) -> DesiredMembers {
    DesiredMembers::all_voting(&Assignment {
        replicas: replicas.to_vec(),
        removing: removing.iter().map(|id| info(*id)).collect(),
        ..Assignment::default()
    })
}

fn peer(replica: ReplicaId, matched: u64) -> Peer {
    Peer {
        replica,
        matched: Index(matched),
        committed: Index(matched),
        silent_ticks: 0,
        election_ticks: ELECTION_TICKS,
        priority: mq_raft::Priority::Normal,
    }
}

/// The context of broker 1's replica as leader of these members. No member has been removed before.
fn context<'a>(current: &'a Membership, peers: &'a [Peer]) -> MembershipContext<'a> {
    static NOBODY: BTreeSet<ReplicaId> = BTreeSet::new();
    MembershipContext {
        current,
        own: id(1, 2),
        peers,
        commit: Index(LAST),
        ticks_since_desired_changed: 10,
        added_again: &NOBODY,
        is_metadata_fresh: true,
    }
}

/// The next members, if broker 1's replica leads these ones.
fn step(
    desired: &DesiredMembers,
    voters: &[ReplicaId],
    learners: &[ReplicaId],
    peers: &[Peer],
) -> Option<MembershipTarget> {
    let current =
        Membership { voters: voters.to_vec(), learners: learners.to_vec(), ..Membership::default() };
    next_target(desired, &context(&current, peers))
}

fn target(voters: &[ReplicaId], learners: &[ReplicaId]) -> Option<MembershipTarget> {
    Some(MembershipTarget {
        voters: voters.iter().copied().collect(),
        learners: learners.iter().copied().collect(),
    })
}

#[test]
fn the_desired_members_are_left_as_they_are() {
    let (a, b) = (id(1, 2), id(2, 2));
    assert_eq!(step(&desired(&[info(a), info(b)], &[]), &[a, b], &[], &[peer(b, 0)]), None);
    assert_eq!(
        step(&DesiredMembers::default(), &[a, b], &[], &[peer(b, 0)]),
        None,
        "no metadata has arrived"
    );
}

#[test]
fn an_accepted_replica_becomes_a_learner_first() {
    let (a, b) = (id(1, 2), id(2, 2));
    assert_eq!(step(&desired(&[info(a), info(b)], &[]), &[a], &[], &[]), target(&[a], &[b]));
    let unaccepted = ReplicaInfo { accepted_directory: None, ..info(b) };
    assert_eq!(step(&desired(&[info(a), unaccepted], &[]), &[a], &[], &[]), None);
    let lost = ReplicaInfo { health: ReportedHealth::Lost, ..info(b) };
    assert_eq!(step(&desired(&[info(a), lost], &[]), &[a], &[], &[]), None);
}

#[test]
fn a_learner_becomes_a_voter_once_it_has_caught_up_and_answers() {
    let (a, b) = (id(1, 2), id(2, 2));
    let desired = desired(&[info(a), info(b)], &[]);
    assert_eq!(step(&desired, &[a], &[b], &[peer(b, LAST - CAUGHT_UP_ENTRIES - 1)]), None);
    assert_eq!(step(&desired, &[a], &[b], &[peer(b, LAST - CAUGHT_UP_ENTRIES)]), target(&[a, b], &[]));
    let silent = Peer { silent_ticks: ELECTION_TICKS, ..peer(b, LAST) };
    assert_eq!(step(&desired, &[a], &[b], &[silent]), None);
}

#[test]
fn one_change_removes_the_old_voter_and_adds_its_replacement() {
    let (a, b, c, d) = (id(1, 2), id(2, 2), id(3, 2), id(4, 2));
    let desired = desired(&[info(a), info(b), info(d)], &[c]);
    let peers = |matched| [peer(b, LAST), peer(c, LAST), peer(d, matched)];
    assert_eq!(step(&desired, &[a, b, c], &[d], &peers(5)), None, "the new replica has not caught up");
    assert_eq!(step(&desired, &[a, b, c], &[d], &peers(LAST)), target(&[a, b, d], &[]));
}

#[test]
fn a_voter_stays_until_a_majority_of_the_others_has_the_records() {
    let (a, b, c) = (id(1, 2), id(2, 2), id(3, 2));
    let next = |stays| step(&desired(&[info(a), info(b)], &[c]), &[a, b, c], &[], &[stays, peer(c, LAST)]);
    let full = |matched| Peer { priority: mq_raft::Priority::DiskFull, ..peer(b, matched) };
    assert_eq!([peer(b, 5), full(LAST - 1), full(LAST)].map(next), [None, None, target(&[a, b], &[])]);
}

#[test]
fn a_removed_member_that_was_added_again_is_removed_whether_it_votes_or_not() {
    let (a, b, removed) = (id(1, 2), id(2, 2), id(3, 2));
    let next = |voters: &[ReplicaId], learners: &[ReplicaId]| {
        let current =
            Membership { voters: voters.to_vec(), learners: learners.to_vec(), ..Membership::default() };
        let peers = [peer(b, LAST)];
        let added_again = BTreeSet::from([removed]);
        next_target(
            &desired(&[info(a), info(b)], &[]),
            &MembershipContext { added_again: &added_again, ..context(&current, &peers) },
        )
    };
    assert_eq!(next(&[a, b, removed], &[]), target(&[a, b], &[]));
    assert_eq!(next(&[a, b], &[removed]), target(&[a, b], &[]));
    assert_eq!(next(&[a, b], &[]), None);
}

#[test]
fn a_member_that_the_metadata_does_not_mention_stays() {
    let (a, b, c) = (id(1, 2), id(2, 2), id(3, 2));
    let peers = [peer(b, LAST), peer(c, LAST)];
    assert_eq!(step(&desired(&[info(a), info(b)], &[]), &[a, b, c], &[], &peers), None);
    assert_eq!(step(&desired(&[info(a), info(b)], &[c]), &[a, b, c], &[], &peers), target(&[a, b], &[]));
}

/// The controller's quorum has more replicas than voters. An extra voter may have taken the place of a lost one.
#[test]
fn an_extra_voter_becomes_a_learner_once_all_desired_voters_vote() {
    let [a, b, c, d] = [1, 2, 3, 4].map(|broker| id(broker, 2));
    let mut three = desired(&[info(a), info(b), info(c), info(d)], &[]);
    three.voters.remove(&d);
    let peers = [peer(b, LAST), peer(c, LAST), peer(d, LAST)];
    assert_eq!(step(&three, &[a, b, c, d], &[], &peers), target(&[a, b, c], &[d]));
    let behind = [peer(b, LAST), peer(c, 0), peer(d, LAST)];
    assert_eq!(step(&three, &[a, b, d], &[c], &behind), None);
    assert_eq!(step(&three, &[a, b, d], &[c], &peers), target(&[a, b, c], &[d]));
}

#[test]
fn an_old_replica_is_removed_before_its_successor_on_the_same_broker_joins() {
    let (a, b, old, new) = (id(1, 2), id(2, 2), id(3, 2), id(3, 3));
    let unaccepted = ReplicaInfo { accepted_directory: None, begins_empty: true, ..info(new) };
    let peers = [peer(b, LAST), peer(old, LAST)];
    let desired = desired(&[info(a), info(b), unaccepted], &[old]);
    assert_eq!(step(&desired, &[a, b, old], &[], &peers), target(&[a, b], &[]));
}

#[test]
fn a_member_is_removed_only_after_the_others_have_answered_since_the_decision() {
    let (a, b, c) = (id(1, 2), id(2, 2), id(3, 2));
    let desired = desired(&[info(a), info(b)], &[c]);
    let heard = |silent_ticks| [Peer { silent_ticks, ..peer(b, LAST) }, peer(c, LAST)];
    assert_eq!(
        step(&desired, &[a, b, c], &[], &heard(10)),
        None,
        "the last answer is older than the decision"
    );
    assert_eq!(step(&desired, &[a, b, c], &[], &heard(9)), target(&[a, b], &[]));
}

#[test]
fn a_change_waits_until_a_majority_of_the_new_voters_answers() {
    let (a, b, c) = (id(1, 2), id(2, 2), id(3, 2));
    let silent = Peer { silent_ticks: ELECTION_TICKS, ..peer(b, LAST) };
    let desired = desired(&[info(a), info(b)], &[c]);
    assert_eq!(step(&desired, &[a, b, c], &[], &[silent, peer(c, LAST)]), None);
}

#[test]
fn the_leader_itself_can_be_removed() {
    let (a, b) = (id(1, 2), id(2, 2));
    let desired = desired(&[info(b)], &[a]);
    assert_eq!(step(&desired, &[a], &[b], &[peer(b, LAST)]), target(&[b], &[]));
}

/// The candidates to take over from broker 1's replica, which leads these members and is removed by the next change.
fn candidates(desired: &DesiredMembers, current: &Membership, peers: &[Peer]) -> TransferCandidate {
    let context = context(current, peers);
    let step = NextChange::next(desired, &context).expect("there is something to do");
    assert!(!step.keeps_vote(id(1, 2), current), "{step:?}");
    step.transfer_candidate(desired, &context)
}

#[test]
fn a_leader_that_is_removed_transfers_leadership_to_a_sound_voter_that_stays() {
    let (a, b, c, d) = (id(1, 2), id(2, 2), id(3, 2), id(4, 2));
    let damaged = ReplicaInfo { health: ReportedHealth::Damaged, ..info(b) };
    let current = Membership { voters: vec![a, b, c], learners: vec![d], ..Membership::default() };
    let peers = |b_at, c_at| [peer(b, b_at), peer(c, c_at), peer(d, LAST)];
    let sound = desired(&[info(b), info(c), info(d)], &[a]);
    assert_eq!(
        candidates(&sound, &current, &peers(LAST, LAST)),
        TransferCandidate::Ready(b),
        "the first replica in the metadata"
    );
    assert_eq!(
        candidates(&sound, &current, &peers(1, LAST)),
        TransferCandidate::Ready(c),
        "b has not caught up"
    );
    let just_changed = Membership { conf_index: Index(LAST), ..current.clone() };
    assert_eq!(candidates(&sound, &just_changed, &peers(LAST - 1, 1)), TransferCandidate::CatchingUp);
    let desired = desired(&[damaged, info(c), info(d)], &[a]);
    assert_eq!(candidates(&desired, &current, &peers(LAST, LAST)), TransferCandidate::Ready(c));
    assert_eq!(
        candidates(&desired, &current, &peers(LAST, 1)),
        TransferCandidate::Ready(b),
        "a damaged replica can lead"
    );
}

#[test]
fn a_sole_voter_transfers_leadership_once_its_successor_knows_that_it_votes() {
    let (a, b) = (id(1, 2), id(2, 2));
    let desired = desired(&[info(b)], &[a]);
    let alone = Membership { voters: vec![a], learners: vec![b], ..Membership::default() };
    assert_eq!(
        candidates(&desired, &alone, &[peer(b, LAST)]),
        TransferCandidate::None,
        "a learner cannot lead"
    );
    let conf_index = Index(LAST);
    let joint = Membership { voters: vec![b], voters_outgoing: vec![a], conf_index, ..Membership::default() };
    let unaware = Peer { committed: Index(LAST - 1), ..peer(b, LAST) };
    assert_eq!(candidates(&desired, &joint, &[unaware]), TransferCandidate::CatchingUp);
    assert_eq!(candidates(&desired, &joint, &[peer(b, LAST)]), TransferCandidate::Ready(b));
    let silent = Peer { silent_ticks: ELECTION_TICKS, ..peer(b, LAST) };
    assert_eq!(candidates(&desired, &joint, &[silent]), TransferCandidate::None);
}

#[test]
fn a_leader_that_is_removed_tries_one_transfer_and_waits_two_seconds_at_most() {
    let candidate = id(2, 2);
    let mut handoff = LeaderHandoff::NotBegun;
    assert_eq!(handoff.next(TransferCandidate::None, 1_000), HandoffStep::Proceed);
    assert_eq!(handoff.next(TransferCandidate::CatchingUp, 1_000), HandoffStep::Wait);
    assert_eq!(handoff.next(TransferCandidate::CatchingUp, 2_999), HandoffStep::Wait);
    assert_eq!(handoff.next(TransferCandidate::Ready(candidate), 2_999), HandoffStep::TransferTo(candidate));
    assert_eq!(
        handoff.next(TransferCandidate::Ready(candidate), 3_000),
        HandoffStep::Proceed,
        "the transfer has failed"
    );
    let mut handoff = LeaderHandoff::NotBegun;
    assert_eq!(handoff.next(TransferCandidate::CatchingUp, 1_000), HandoffStep::Wait);
    assert_eq!(handoff.next(TransferCandidate::CatchingUp, 3_000), HandoffStep::Proceed);
    assert_eq!(handoff.next(TransferCandidate::CatchingUp, 3_100), HandoffStep::Proceed);
}

#[test]
fn an_empty_learner_replaces_no_voter_however_short_the_log_is() {
    let (a, b, old, new) = (id(1, 2), id(2, 2), id(3, 2), id(4, 2));
    let desired = desired(&[info(a), info(b), info(new)], &[old]);
    let current = Membership {
        conf_index: Index(9),
        voters: vec![a, b, old],
        learners: vec![new],
        ..Membership::default()
    };
    let next = |matched| {
        let peers = [peer(b, 10), peer(old, 10), peer(new, matched)];
        next_target(&desired, &MembershipContext { commit: Index(10), ..context(&current, &peers) })
    };
    assert_eq!((next(0), next(8)), (None, None));
    assert_eq!(next(9), target(&[a, b, new], &[]));
}

#[test]
fn only_a_read_index_from_after_the_last_assignment_confirms_a_leader() {
    let mut check = super::LeadershipCheck::default();
    for _ in 0..3 {
        let before = check.next_context();
        check.assignment_changed();
        let after = check.next_context();
        for context in [1, before] {
            check.read_index_confirmed(context);
            assert!(!check.is_confirmed());
        }
        for context in [after, after, before] {
            check.read_index_confirmed(context);
            assert!(check.is_confirmed());
        }
    }
}

#[test]
fn an_old_voter_stays_while_its_replacement_on_another_broker_is_not_accepted() {
    let (a, old, new) = (id(1, 2), id(2, 2), id(3, 2));
    let unaccepted = ReplicaInfo { accepted_directory: None, ..info(new) };
    assert_eq!(step(&desired(&[info(a), unaccepted], &[old]), &[a, old], &[], &[peer(old, LAST)]), None);
}
