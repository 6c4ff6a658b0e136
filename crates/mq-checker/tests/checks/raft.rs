//! C15: Raft's own guarantees.

use crate::cluster::{change, entry, members};
use crate::history_builder::{HistoryBuilder, PARTITION};
use mq_checker::Check::{C15, History};
use mq_checker::history::{EntryFact, Fact};
use mq_types::message::MessageKind::{Append, PreVote, Vote, VoteResponse};
use mq_types::persist::{LostReason, ReplicaHealth, TrimPoint};
use mq_types::{EntryKind, Index, Offset, ReplicaId, Term};

#[test]
fn c15_a_term_has_two_leaders() {
    let mut history = HistoryBuilder::of_three_with_records();
    history.vote(&[2], 3, 2);
    history.vote(&[3], 3, 3);
    history.lead(2, 3);
    history.lead(3, 3);
    history.violates(C15, "replica 3 leads term 3; event 21 showed 2");
}

#[test]
fn c15_an_entry_has_two_contents() {
    let mut history = HistoryBuilder::of_three_with_records();
    history.store(&[1], &[entry(5, 2)]);
    let mut other = entry(5, 2);
    other.hash ^= 1;
    history.store(&[2], &[other]);
    history.violates(C15, "another log has");
}

#[test]
fn c15_an_entry_follows_entries_of_two_terms() {
    let mut history = HistoryBuilder::of_three_with_records();
    history.store(&[1], &[entry(5, 2), entry(6, 4)]);
    history.store(&[2], &[entry(5, 3), entry(6, 4)]);
    history.violates(C15, "entry 6 of term 4 follows on term 3");
}

#[test]
fn c15_a_log_has_a_gap() {
    let mut history = HistoryBuilder::of_three_with_records();
    history.store(&[1], &[entry(6, 2)]);
    history.violates(C15, "appends entry 6 of term 2 after entry 4");
}

#[test]
fn c15_a_new_leader_lacks_a_committed_entry() {
    let mut history = HistoryBuilder::of_three_with_records();
    history.store(&[1, 2], &[entry(5, 2)]);
    history.commit(1, 5);
    history.store(&[3], &[entry(5, 3)]);
    history.violates(C15, "lacks entry 5 of term 2");
}

#[test]
fn c15_an_entry_is_committed_that_a_later_leader_lacks() {
    let mut history = HistoryBuilder::of_three_with_records();
    history.store(&[3], &[entry(5, 3)]);
    history.store(&[1, 2], &[entry(5, 2)]);
    history.commit(1, 5);
    history.violates(C15, "lacks entry 5 of term 2");
}

#[test]
fn c15_two_entries_are_committed_at_one_index() {
    let mut history = HistoryBuilder::of_three_with_records();
    history.store(&[1, 2], &[entry(5, 2)]);
    history.store(&[3], &[entry(5, 3)]);
    history.commit(1, 5);
    history.commit(3, 5);
    history.violates(C15, "it is committed in term 2");
}

#[test]
fn c15_a_committed_entry_is_cut() {
    let mut history = HistoryBuilder::of_three_with_records();
    history.store(&[2], &[entry(4, 3)]);
    history.violates(C15, "cuts its log before entry 4");
}

#[test]
fn c15_a_replica_votes_twice_in_a_term() {
    let mut history = HistoryBuilder::of_three_with_records();
    history.vote(&[3], 3, 1);
    history.vote(&[3], 3, 2);
    history.violates(C15, "from term 3, vote for 1 to term 3, vote for 2");
}

#[test]
fn c15_a_vote_is_sent_before_it_is_durable() {
    let mut history = HistoryBuilder::of_three_with_records();
    history.send_message(3, 2, VoteResponse, (3, 0));
    history.violates(C15, "replica 3 votes for 2 in term 3, but");
}

#[test]
fn c15_a_candidate_requests_votes_before_its_term_is_durable() {
    let mut history = HistoryBuilder::of_three_with_records();
    history.send_message(3, 2, Vote, (3, 4));
    history.violates(C15, "replica 3 votes for 3 in term 3, but");
}

#[test]
fn c15_a_leader_sends_messages_before_its_term_is_durable() {
    let mut history = HistoryBuilder::of_three_with_records();
    history.send_message(3, 2, Append, (3, 4));
    history.violates(C15, "of term 3 leaves replica 3");
}

#[test]
fn c15_a_term_is_forgotten_over_a_restart() {
    let mut history = HistoryBuilder::of_three_with_records();
    history.vote(&[2], 3, 2);
    history.start(2, &[(1, 1), (2, 2)], 4, (2, Some(1)));
    history.violates(C15, "comes up with term 2, vote for 1");
}

#[test]
fn c15_a_vote_is_forgotten_over_a_restart() {
    let mut history = HistoryBuilder::of_three_with_records();
    history.start(2, &[(1, 1), (2, 2)], 4, (2, None));
    history.violates(C15, "comes up with term 2, no vote");
}

#[test]
fn c15_a_lost_replica_votes() {
    let mut history = HistoryBuilder::of_three_with_records();
    let lost = (ReplicaHealth::Lost(LostReason::CorruptEnd), members(1, &[1, 2, 3]));
    history.start_as(2, &[(1, 1), (2, 2)], 3, (2, Some(1)), lost);
    history.vote(&[2], 3, 3);
    history.send_message(2, 3, VoteResponse, (3, 0));
    history.violates(C15, "is lost, but sends");
}

#[test]
fn c15_a_replica_votes_with_the_id_of_a_lost_disk() {
    let mut history = HistoryBuilder::of_three_with_records();
    history.push(Fact::DiskLost { quorum: PARTITION, replica: ReplicaId(2) });
    history.start(2, &[(1, 1)], 1, (0, None));
    history.vote(&[2], 3, 3);
    history.send_message(2, 3, VoteResponse, (3, 0));
    history.violates(C15, "is lost, but sends");
}

#[test]
fn c15_the_entries_of_a_lost_disk_count_and_a_replica_with_its_id_is_ignored() {
    let mut history = HistoryBuilder::of_three_with_records();
    history.store(&[1, 2], &[entry(5, 2)]);
    history.push(Fact::DiskLost { quorum: PARTITION, replica: ReplicaId(2) });
    history.start(2, &[(1, 1)], 1, (0, None));
    history.commit(1, 5);
    history.is_legal();
}

#[test]
fn c15_a_lost_replica_becomes_sound_again() {
    let mut history = HistoryBuilder::of_three_with_records();
    let lost = (ReplicaHealth::Lost(LostReason::CorruptEnd), members(1, &[1, 2, 3]));
    history.start_as(2, &[(1, 1), (2, 2)], 3, (2, Some(1)), lost);
    history.start(2, &[(1, 1), (2, 2)], 3, (2, Some(1)));
    history.violates(C15, "replica 2 was lost and is back under the same id");
}

#[test]
fn c15_legal_the_entries_of_a_lost_replica_count() {
    let mut history = HistoryBuilder::of_three_with_records();
    history.store(&[1, 2], &[entry(5, 2)]);
    let lost = (ReplicaHealth::Lost(LostReason::CorruptEnd), members(1, &[1, 2, 3]));
    history.start_as(2, &[(1, 1), (2, 2)], 3, (2, Some(1)), lost);
    history.commit(1, 5);
    history.is_legal();
}

#[test]
fn c15_legal_a_replica_that_has_promised_nothing_is_created_again_on_another_disk() {
    let mut history = HistoryBuilder::of_three_with_records();
    history.start(4, &[(1, 1)], 1, (1, None));
    history.push(Fact::DiskLost { quorum: PARTITION, replica: ReplicaId(4) });
    history.start(4, &[(1, 1)], 1, (1, None));
    history.push(Fact::ReplicaDeleted { quorum: PARTITION, replica: ReplicaId(4) });
    history.start(4, &[(1, 1)], 1, (0, None));
    history.vote(&[4], 3, 3);
    history.send_message(4, 3, VoteResponse, (3, 0));
    history.is_legal();
}

#[test]
fn c15_a_replica_that_has_only_voted_is_created_again_on_another_disk() {
    let mut history = HistoryBuilder::of_three_with_records();
    history.start(4, &[(1, 1)], 1, (1, None));
    history.vote(&[4], 3, 3);
    history.push(Fact::DiskLost { quorum: PARTITION, replica: ReplicaId(4) });
    history.start(4, &[(1, 1)], 1, (1, None));
    history.send_message(4, 2, VoteResponse, (3, 0));
    history.violates(C15, "is lost, but sends");
}

#[test]
fn c15_a_deleted_replica_starts_again() {
    let mut history = HistoryBuilder::of_three_with_records();
    history.push(Fact::ReplicaDeleted { quorum: PARTITION, replica: ReplicaId(3) });
    history.start(3, &[(1, 1)], 1, (0, None));
    history.violates(C15, "is back under the same id");
}

#[test]
fn c15_recovery_finds_an_entry_that_was_never_written() {
    let mut history = HistoryBuilder::of_three_with_records();
    history.start(2, &[(1, 1), (2, 2)], 5, (2, Some(1)));
    history.violates(C15, "nobody wrote that");
}

#[test]
fn c15_two_membership_changes_are_under_way() {
    let mut history = HistoryBuilder::of_three_with_records();
    history.store(&[1], &[change(5, 2), entry(6, 2), change(7, 2)]);
    history.violates(C15, "the one at entry 5 is not committed");
}

#[test]
fn c15_a_membership_change_leads_to_different_members() {
    let mut history = HistoryBuilder::of_three_with_records();
    history.store(&[1, 2, 3], &[change(5, 2)]);
    history.apply(1, &members(5, &[1, 2]));
    history.apply(2, &members(5, &[2, 3]));
    history.violates(C15, "replica 2 has members");
}

#[test]
fn c15_a_replica_commits_an_entry_that_it_does_not_have() {
    let mut history = HistoryBuilder::of_three_with_records();
    history.commit(2, 5);
    history.violates(C15, "its log ends at 4");
}

#[test]
fn c15_a_replica_shows_an_earlier_term() {
    let mut history = HistoryBuilder::of_three_with_records();
    history.publish(2, 1, 2);
    history.violates(C15, "goes from term 2 to 1");
}

#[test]
fn c15_a_replica_goes_back_to_earlier_members() {
    let mut history = HistoryBuilder::of_three_with_records();
    history.store(&[1, 2, 3], &[change(5, 2)]);
    history.apply(2, &members(5, &[1, 2, 3]));
    history.apply(2, &members(1, &[1, 2, 3]));
    history.violates(C15, "from the members of entry 5 to those of 1");
}

#[test]
fn c15_legal_an_uncommitted_end_is_replaced() {
    let mut history = HistoryBuilder::of_three_with_records();
    history.store(&[1], &[entry(5, 2), entry(6, 2)]);
    history.vote(&[2, 3], 3, 2);
    history.lead(2, 3);
    history.store(&[2, 3], &[entry(5, 3)]);
    history.commit(2, 5);
    history.vote(&[1], 3, 2);
    history.store(&[1], &[entry(5, 3)]);
    history.commit(1, 5);
    history.is_legal();
}

#[test]
fn c15_legal_a_crash_brings_back_what_was_cut_without_a_sync() {
    let mut history = HistoryBuilder::of_three_with_records();
    history.store(&[1], &[entry(5, 2), entry(6, 2)]);
    history.store(&[2, 3], &[entry(5, 3)]);
    history.write(1, &[entry(5, 3)]);
    history.start(1, &[(1, 1), (2, 2)], 6, (2, Some(1)));
    history.store(&[1], &[entry(5, 3)]);
    history.is_legal();
}

#[test]
fn c15_legal_a_deposed_leader_writes_on_alone() {
    let mut history = HistoryBuilder::of_three_with_records();
    history.vote(&[2, 3], 3, 2);
    history.lead(2, 3);
    history.store(&[2, 3], &[entry(5, 3), entry(6, 3)]);
    history.commit(2, 6);
    history.store(&[1], &[entry(5, 2), entry(6, 2), entry(7, 2)]);
    history.lead(1, 2);
    history.is_legal();
}

/// A quorum with one voter, which leads term 2 and is given two entries to write.
fn history_of_a_sole_voter() -> HistoryBuilder {
    let mut history = HistoryBuilder::new();
    history.start_as(1, &[(1, 1)], 1, (0, None), (ReplicaHealth::Sound, members(1, &[1])));
    history.publish_leader(1, 2);
    history.write(1, &[entry(2, 2), entry(3, 2)]);
    history
}

/// An entry with this index and term, but with other contents than `entry` gives it.
fn other_entry(index: u64, term: u64) -> EntryFact {
    let entry = entry(index, term);
    EntryFact { hash: entry.hash ^ 1, ..entry }
}

#[test]
fn c15_legal_a_sole_voter_leads_a_term_again_that_no_disk_knows() {
    let mut history = history_of_a_sole_voter();
    history.start_as(1, &[(1, 1)], 1, (0, None), (ReplicaHealth::Sound, members(1, &[1])));
    history.publish_leader(1, 2);
    history.vote(&[1], 2, 1);
    history.store(&[1], &[entry(2, 2), other_entry(3, 2)]);
    history.commit(1, 3);
    history.is_legal();
}

#[test]
fn c15_a_sole_voter_leads_a_term_again_that_its_disk_knows() {
    let mut history = history_of_a_sole_voter();
    history.vote(&[1], 2, 1);
    history.start_as(1, &[(1, 1)], 1, (2, Some(1)), (ReplicaHealth::Sound, members(1, &[1])));
    history.publish_leader(1, 2);
    history.store(&[1], &[entry(2, 2), other_entry(3, 2)]);
    history.violates(C15, "another log has");
}

#[test]
fn c15_legal_a_pre_vote_does_not_bind() {
    let mut history = HistoryBuilder::of_three_with_records();
    history.send_message(3, 2, PreVote, (3, 4));
    history.send_message(3, 1, PreVote, (3, 4));
    history.is_legal();
}

#[test]
fn c15_legal_a_higher_term_clears_the_vote() {
    let mut history = HistoryBuilder::of_three_with_records();
    history.start(2, &[(1, 1), (2, 2)], 4, (5, None));
    history.vote(&[2], 5, 3);
    history.send_message(2, 3, VoteResponse, (5, 0));
    history.is_legal();
}

#[test]
fn c15_legal_a_membership_change_follows_a_committed_or_a_cut_one() {
    let mut history = HistoryBuilder::of_three_with_records();
    history.store(&[1, 2, 3], &[change(5, 2)]);
    history.commit(1, 5);
    history.apply(1, &members(5, &[1, 2, 3]));
    history.store(&[1], &[change(6, 2)]);
    history.store(&[2, 3], &[entry(6, 3)]);
    history.store(&[1], &[entry(6, 3), change(7, 3)]);
    history.is_legal();
}

#[test]
fn c15_legal_an_install_snapshot_replaces_the_first_entries() {
    let mut history = HistoryBuilder::of_three_with_records();
    history.start_as(4, &[(0, 0)], 0, (0, None), (ReplicaHealth::Sound, members(0, &[])));
    let (quorum, replica) = (PARTITION, ReplicaId(4));
    let start = TrimPoint {
        prev_index: Index(4),
        prev_term: Term(2),
        prev_appended_at_ms: 0,
        base_offset: Offset(2),
        log_start: Offset(2),
    };
    history.push(Fact::Written { quorum, replica, install: Some(start), entries: Vec::new() });
    history.sync(4, 4, 2);
    history.apply(4, &members(1, &[1, 2, 3]));
    history.store(&[1, 2, 4], &[entry(5, 2)]);
    history.commit(1, 5);
    history.commit(4, 5);
    history.publish(4, 2, 3);
    history.is_legal();
}

fn filler(index: u64) -> EntryFact {
    EntryFact { kind: EntryKind::NoOp, hash: 0, ..entry(index, 2) }
}

/// Entry 3 has been replaced by a filler, and replica 4 has been sent an install snapshot of entry 1.
fn history_with_a_filler() -> HistoryBuilder {
    let mut history = HistoryBuilder::of_three_with_records();
    history.push(Fact::Filled { quorum: PARTITION, entries: vec![filler(3)] });
    history.start_as(4, &[(0, 0)], 0, (0, None), (ReplicaHealth::Sound, members(0, &[])));
    let start = TrimPoint { prev_index: Index(1), prev_term: Term(1), ..TrimPoint::INITIAL };
    let (quorum, replica) = (PARTITION, ReplicaId(4));
    history.push(Fact::Written { quorum, replica, install: Some(start), entries: Vec::new() });
    history
}

#[test]
fn c15_legal_a_new_replica_is_sent_a_filler() {
    let mut history = history_with_a_filler();
    history.store(&[4], &[entry(2, 2), filler(3), entry(4, 2)]);
    history.is_legal();
}

#[test]
fn c15_a_new_replica_is_sent_an_empty_entry_that_no_healing_has_made() {
    let mut history = history_with_a_filler();
    history.store(&[4], &[entry(2, 2), entry(3, 2), filler(4)]);
    history.violates(C15, "another log has");
}

#[test]
fn c15_a_replica_without_an_install_snapshot_is_sent_a_filler() {
    let mut history = history_with_a_filler();
    history.store(&[1, 2], &[entry(5, 2)]);
    history.commit(1, 5);
    history.push(Fact::Filled { quorum: PARTITION, entries: vec![filler(5)] });
    history.store(&[3], &[filler(5)]);
    history.violates(C15, "another log has");
}

#[test]
fn a_replica_that_was_never_started_is_the_recorders_fault() {
    let mut history = HistoryBuilder::new();
    history.commit(1, 2);
    history.violates(History, "never started");
}
