//! Consumer groups: committed offsets, holders of partitions, and expelled members. There is one partition.

use crate::history_builder::HistoryBuilder;
use mq_checker::Check::{C11, C13};
use mq_checker::history::{Assignment, CallId, Fact, GroupFact, GroupId, GroupPartition, MemberId};
use mq_types::{Offset, PartitionId, QuorumId, Term, TopicId};

const PARTITION: GroupPartition = (TopicId([1; 16]), PartitionId(0));

#[derive(Clone, Copy, PartialEq)]
enum Told {
    Read,
    Release,
    Nothing,
}

impl HistoryBuilder {
    fn in_group(&mut self, fact: GroupFact) -> &mut Self {
        self.push(Fact::Group { group: GroupId(0), fact });
        self
    }

    fn send_heartbeat(&mut self, member: u32) -> CallId {
        let call = self.call();
        self.in_group(GroupFact::HeartbeatSent { call, member: MemberId(member) });
        call
    }

    fn answer_heartbeat(&mut self, call: CallId, epoch: i32, told: Told) -> &mut Self {
        let set = |wanted| (told == wanted).then_some(PARTITION).into_iter().collect();
        let assignment = Some(Assignment { partitions: set(Told::Read), revoking: set(Told::Release) });
        self.in_group(GroupFact::HeartbeatAnswered { call, epoch, assignment })
    }

    fn told(&mut self, member: u32, epoch: i32, told: Told) -> &mut Self {
        let call = self.send_heartbeat(member);
        self.answer_heartbeat(call, epoch, told)
    }

    fn leased(&mut self, member: u32, seconds: u64) -> &mut Self {
        let until_us = self.at_us + seconds * 1_000_000;
        self.in_group(GroupFact::Reads { member: MemberId(member), partitions: [PARTITION].into(), until_us })
    }

    fn delivered(&mut self, from: u64, to: u64) -> &mut Self {
        self.in_group(GroupFact::Delivered {
            member: None,
            partition: PARTITION,
            offsets: Offset(from)..Offset(to),
        })
    }

    fn delivered_by(&mut self, member: u32) -> &mut Self {
        let (member, offsets) = (Some(MemberId(member)), Offset(100)..Offset(101));
        self.in_group(GroupFact::Delivered { member, partition: PARTITION, offsets })
    }

    /// Member 1 commits in this epoch; without one, an operator seeks.
    fn send_offset(&mut self, epoch: Option<i32>, offset: u64) -> CallId {
        let (call, by) = (self.call(), epoch.map(|epoch| (MemberId(1), epoch)));
        self.in_group(GroupFact::CommitSent { call, by, offsets: [(PARTITION, Offset(offset))].into() });
        call
    }

    fn end_commit(&mut self, call: CallId, is_accepted: bool) -> &mut Self {
        self.in_group(GroupFact::CommitEnded { call, is_accepted })
    }

    fn stored(&mut self, epoch: Option<i32>, offset: u64) -> &mut Self {
        let call = self.send_offset(epoch, offset);
        self.end_commit(call, true)
    }

    fn shown_after(&mut self, meanwhile: impl Fn(&mut Self) -> &mut Self, offset: Option<u64>) -> &mut Self {
        let (call, offsets) = (self.call(), [(PARTITION, offset.map(Offset))].into());
        meanwhile(self.in_group(GroupFact::OffsetsAsked { call }))
            .in_group(GroupFact::OffsetsAnswered { call, offsets })
    }

    fn shown(&mut self, offset: Option<u64>) -> &mut Self {
        self.shown_after(|history| history, offset)
    }

    fn ticked(&mut self, term: u64, count: usize) -> &mut Self {
        for _ in 0..count {
            self.at_us += 99_000;
            self.push(Fact::CoordinatorTicked { quorum: QuorumId(1), term: Term(term) });
        }
        self
    }

    fn expelled(&mut self) -> &mut Self {
        self.in_group(GroupFact::Expelled {
            member: MemberId(1),
            coordinator: QuorumId(1),
            timeout_us: 1_700_000,
        })
    }
}

/// Member 1 holds the partition in epoch 1, and has processed 100 records.
fn held() -> HistoryBuilder {
    let mut history = HistoryBuilder::new();
    history.told(1, 1, Told::Read).delivered(0, 100);
    history
}

#[test]
fn a_fetch_returns_the_last_commit_that_was_answered_before_it_or_a_later_one() {
    held().shown(None).stored(Some(1), 9).stored(Some(1), 5).shown(Some(5)).is_legal();
    held().stored(Some(1), 5).shown_after(|history| history.stored(Some(1), 9), Some(5)).is_legal();
    held().stored(Some(1), 5).stored(Some(1), 9).stored(Some(1), 5).shown(Some(5)).is_legal();
    held().stored(Some(1), 5).stored(Some(1), 9).shown(Some(5)).violates(C11, "event 5 replaced it");
}

#[test]
fn an_offset_disappears_only_with_its_topic() {
    held().stored(Some(1), 5).shown(None).violates(C11, "no offset is fetched");
    let mut history = held();
    history.stored(Some(1), 5).push(Fact::TopicDeleted(PARTITION.0));
    history.shown(None).is_legal();
}

#[test]
fn a_commit_without_an_answer_may_take_effect_late_but_only_once() {
    let mut history = held();
    history.send_offset(Some(1), 5);
    history.stored(Some(1), 7).shown(Some(5)).is_legal();
    history.stored(Some(1), 9).shown(Some(5)).violates(C11, "replaced it");
}

#[test]
fn a_refused_commit_never_shows() {
    let mut history = held();
    let (first, second) = (history.send_offset(Some(1), 5), history.send_offset(Some(1), 7));
    history.end_commit(first, false).shown(Some(5)).violates(C11, "never sent, or was refused");
    history.shown(Some(7)).end_commit(second, false).violates(C11, "offset 7 is refused");
}

#[test]
fn only_a_seek_skips_records() {
    held().stored(Some(1), 101).violates(C11, "skips from offset 100 to 101");
    held().delivered(150, 160).violates(C11, "skips from offset 100 to 150");
    held().stored(None, 150).delivered(150, 160).is_legal();
}

#[test]
fn no_seek_is_accepted_while_a_member_reads() {
    held().leased(1, 5).stored(None, 0).violates(C11, "while member 1 reads");
}

#[test]
fn a_partition_has_a_new_reader_only_after_the_lease_of_the_old_one() {
    held().leased(1, 5).leased(2, 5).violates(C11, "members 1 and 2 both read");
    let mut history = held();
    history.leased(1, 5).wait_s(5);
    history.leased(2, 5).is_legal();
}

#[test]
fn a_member_delivers_records_only_under_its_own_lease() {
    held().leased(1, 5).delivered_by(1).is_legal();
    held().leased(2, 5).delivered_by(1).violates(C11, "while member 2 reads it");
    let mut history = held();
    history.leased(1, 5).wait_s(5);
    history.delivered_by(1).violates(C11, "without a lease");
}

#[test]
fn a_member_keeps_a_partition_until_it_has_released_it() {
    held().leased(1, 5).told(1, 2, Told::Release).is_legal();
    held().leased(1, 5).told(1, 2, Told::Nothing).violates(C11, "has not released it");
}

#[test]
fn an_epoch_has_one_assignment_and_only_a_late_answer_has_an_older_epoch() {
    held().told(1, 1, Told::Release).violates(C11, "another assignment for epoch 1");
    let mut history = held();
    let late = history.send_heartbeat(1);
    history.told(1, 2, Told::Release).answer_heartbeat(late, 1, Told::Read).is_legal();
    history.told(1, 1, Told::Read).violates(C11, "goes back to epoch 1");
}

#[test]
fn a_member_commits_only_what_it_has_held_ever_since_its_epoch() {
    held().told(1, 2, Told::Release).stored(Some(1), 5).is_legal();
    held().told(2, 2, Told::Read).stored(Some(1), 5).violates(C11, "had lost");
    held().told(1, 2, Told::Nothing).told(1, 3, Told::Read).stored(Some(1), 5).violates(C11, "had lost");
    let mut history = held();
    let slow = history.send_offset(Some(1), 5);
    history.told(2, 2, Told::Read).end_commit(slow, true).is_legal();
}

#[test]
fn a_member_is_expelled_only_after_one_leader_has_counted_its_whole_timeout() {
    held().ticked(1, 10).expelled().is_legal();
    held().ticked(1, 9).told(1, 2, Told::Release).ticked(1, 1).expelled().is_legal();
    held().ticked(1, 9).ticked(2, 9).expelled().violates(C11, "1600000 of 1700000 us");
    held().ticked(1, 9).told(1, 1, Told::Read).ticked(1, 1).expelled().violates(C11, "502000 of 1700000 us");
    let mut paused = held();
    paused.ticked(1, 1).wait_s(60);
    paused.ticked(1, 1).expelled().violates(C11, "1200000 of 1700000 us");
}

#[test]
fn every_partition_has_a_reader_in_the_end() {
    let settled = || GroupFact::Settled { partitions: [PARTITION].into() };
    held().leased(1, 5).in_group(settled()).is_legal();
    held().leased(1, 0).in_group(settled()).violates(C13, "no member reads");
}

impl HistoryBuilder {
    fn joined(&mut self, generation: i32, leader: u32, members: &[u32]) -> &mut Self {
        let members = (!members.is_empty()).then(|| members.iter().copied().map(MemberId).collect());
        self.in_group(GroupFact::Joined { generation, leader: MemberId(leader), members })
    }

    fn synced(&mut self, generation: i32, plan: Option<u64>) -> &mut Self {
        self.in_group(GroupFact::Synced { generation, member: MemberId(1), plan })
    }
}

/// Member 1 leads generation 1 of a classic group, has its assignment of plan 7, and has processed 100 records.
fn classic() -> HistoryBuilder {
    let mut history = HistoryBuilder::new();
    history.joined(1, 1, &[]).joined(1, 1, &[1, 2]).synced(1, Some(7)).delivered(0, 100);
    history
}

#[test]
fn a_generation_has_one_leader_one_list_of_members_and_one_set_of_assignments() {
    classic().joined(1, 1, &[1, 2]).synced(1, Some(7)).joined(2, 2, &[2]).synced(2, Some(8)).is_legal();
    classic().joined(1, 2, &[]).violates(C11, "another leader");
    classic().joined(1, 1, &[1]).violates(C11, "other members");
    classic().synced(1, Some(8)).violates(C11, "another plan");
    classic().synced(1, None).violates(C11, "not what the leader has assigned");
    classic().synced(2, Some(8)).violates(C11, "nobody has joined");
}

#[test]
fn no_commit_is_accepted_that_was_sent_after_its_generation_had_ended() {
    let mut history = classic();
    let call = history.send_offset(Some(1), 5);
    history.joined(2, 1, &[]).end_commit(call, true).is_legal();
    classic().joined(2, 1, &[]).stored(Some(1), 5).violates(C11, "after generation 2");
}
