//! The members of one group: a partition has one reader, an epoch has one assignment, only holders commit, and neither
//! a failover nor a pause of the coordinator costs a member its place.

use super::name;
use super::running_time::RunningTime;
use crate::history::{Assignment, GroupPartition, MemberId};
use crate::violation::{Check, Findings};

use std::collections::{BTreeMap, BTreeSet};

/// What the members of one group were told, and what they read.
#[derive(Debug, Default)]
pub(super) struct Members {
    members: BTreeMap<MemberId, Member>,
    /// The partitions that each member reads, and when its lease ends.
    leases: BTreeMap<MemberId, (BTreeSet<GroupPartition>, u64)>,
    /// The answers that have named a holder of each partition, by their events: the holder, and when it had asked.
    holders: BTreeMap<GroupPartition, BTreeMap<u32, (MemberId, u32)>>,
}

#[derive(Debug, Default)]
struct Member {
    /// The event at which the member first heard of each epoch, and the epoch's assignment.
    epochs: BTreeMap<i32, (u32, Assignment)>,
    /// When the last heartbeat was sent whose answer demanded no release. No timeout can have begun before that.
    in_good_standing: u32,
}

impl Assignment {
    fn holds(&self, partition: GroupPartition) -> bool {
        self.partitions.contains(&partition) || self.revoking.contains(&partition)
    }
}

impl Members {
    /// Checks the answer to a heartbeat that was sent at the event `sent`.
    pub(super) fn answer(
        &mut self,
        (id, epoch): (MemberId, i32),
        sent: u32,
        given: Option<&Assignment>,
        findings: &mut Findings,
    ) {
        let (member, event, now_us) = (self.members.entry(id).or_default(), findings.event, findings.at_us);
        let mut report = |text: String| findings.add(Check::C11, format!("member {} {text}", id.0));
        let newer = member.epochs.range(epoch + 1..).map(|(newer, (told, _))| (*told, *newer)).min();
        if let Some((told, newer)) = newer.filter(|(told, _)| *told < sent) {
            report(format!("goes back to epoch {epoch}, after epoch {newer} at event {told}"));
        }
        let (told, known) =
            member.epochs.entry(epoch).or_insert_with(|| (event, given.cloned().unwrap_or_default()));
        // An answer leaves out the assignment only if there is nothing to release.
        if given.map_or(!known.revoking.is_empty(), |given| given != known) {
            report(format!("gets another assignment for epoch {epoch} than at event {told}"));
        }
        let lease = self.leases.get(&id).filter(|(_, until_us)| newer.is_none() && *until_us > now_us);
        let mut read = lease.into_iter().flat_map(|(read, _)| read);
        if let Some(lost) = read.find(|partition| !known.holds(**partition)) {
            report(format!("loses {} in epoch {epoch}, but has not released it", name(*lost)));
        }
        if known.revoking.is_empty() {
            member.in_good_standing = member.in_good_standing.max(sent);
        }
        for partition in known.partitions.iter().chain(&known.revoking) {
            self.holders.entry(*partition).or_default().insert(event, (id, sent));
        }
    }

    pub(super) fn read(
        &mut self,
        id: MemberId,
        partitions: &BTreeSet<GroupPartition>,
        until_us: u64,
        findings: &mut Findings,
    ) {
        self.leases.remove(&id);
        for partition in partitions {
            if let Some(other) = self.reader(*partition, findings.at_us).filter(|_| until_us > findings.at_us)
            {
                findings.add(
                    Check::C11,
                    format!("members {} and {} both read {}", other.0, id.0, name(*partition)),
                );
            }
        }
        if !partitions.is_empty() {
            self.leases.insert(id, (partitions.clone(), until_us));
        }
    }

    /// Checks that a member which delivers records is the one reader of their partition, under its lease.
    pub(super) fn check_delivery(&self, id: MemberId, partition: GroupPartition, findings: &mut Findings) {
        let problem = match self.reader(partition, findings.at_us) {
            Some(reader) if reader == id => return,
            Some(other) => format!("while member {} reads it", other.0),
            None => "without a lease".to_owned(),
        };
        findings
            .add(Check::C11, format!("member {} delivers records of {} {problem}", id.0, name(partition)));
    }

    /// One leader alone must have run for the whole timeout, since no member can reach a leader that does not run.
    pub(super) fn expel(
        &self,
        id: MemberId,
        timeout_us: u64,
        leaders: &RunningTime,
        findings: &mut Findings,
    ) {
        let Some(since) = self.members.get(&id).map(|member| member.in_good_standing) else { return };
        let waited_us = leaders.longest_since_us(since);
        if waited_us < timeout_us {
            let text = format!(
                "member {} is expelled after {waited_us} of {timeout_us} us (since event {since})",
                id.0
            );
            findings.add(Check::C11, text);
        }
    }

    /// Checks that a member whose commit was accepted had not lost the partition between its epoch and the event
    /// `sent`.
    pub(super) fn check_commit(
        &self,
        (id, epoch): (MemberId, i32),
        partition: GroupPartition,
        sent: u32,
        findings: &mut Findings,
    ) {
        let Some(member) = self.members.get(&id) else { return };
        let mut since = member.epochs.range(epoch..).map(|(_, told)| told);
        let released =
            since.find(|(told, known)| *told < sent && !known.holds(partition)).map(|(told, _)| told);
        let taken = || {
            let (event, (holder, asked)) = self.holders.get(&partition)?.range(..sent).next_back()?;
            (*holder != id && *asked > member.epochs.get(&epoch)?.0).then_some(event)
        };
        if let Some(lost) = released.or_else(taken) {
            let text = format!(
                "member {} commits in epoch {epoch}, but had lost {} by event {lost}",
                id.0,
                name(partition)
            );
            findings.add(Check::C11, text);
        }
    }

    /// Checks that no member was there all through an accepted seek. Its next commit would undo the seek.
    pub(super) fn check_seek(&self, sent: u32, findings: &mut Findings) {
        for (id, (_, until_us)) in &self.leases {
            let joined = self.members.get(id).and_then(|member| member.epochs.values().next());
            if *until_us > findings.at_us && joined.is_some_and(|(told, _)| *told < sent) {
                findings.add(
                    Check::C11,
                    format!("the seek of event {sent} is accepted while member {} reads", id.0),
                );
            }
        }
    }

    pub(super) fn check_all_are_read(&self, partitions: &BTreeSet<GroupPartition>, findings: &mut Findings) {
        for partition in partitions {
            if self.reader(*partition, findings.at_us).is_none() {
                findings.add(
                    Check::C13,
                    format!("no member reads {} although the faults are over", name(*partition)),
                );
            }
        }
    }

    fn reader(&self, partition: GroupPartition, now_us: u64) -> Option<MemberId> {
        let mut leases = self.leases.iter();
        leases
            .find(|(_, (read, until_us))| *until_us > now_us && read.contains(&partition))
            .map(|(id, _)| *id)
    }
}
