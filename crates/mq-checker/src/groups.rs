//! C11: consumer groups. `members` checks who holds which partition, `generations` what the members of classic
//! groups are told, and `offsets` what is committed.
//!
//! Calls are ordered by the numbers of their events: a call that has ended before another was sent took effect first.

mod generations;
mod members;
mod offsets;
mod running_time;

use crate::history::{CallId, GroupFact, GroupId, GroupPartition, MemberId};
use crate::violation::{Check, Findings};
use generations::Generations;
use members::Members;
use mq_types::{Offset, QuorumId, Term, TopicId};
use offsets::Commits;
use running_time::RunningTime;
use std::collections::{BTreeMap, BTreeSet};

/// All groups of a history.
#[derive(Debug, Default)]
pub(crate) struct Groups {
    groups: BTreeMap<GroupId, Group>,
    coordinators: BTreeMap<QuorumId, RunningTime>,
    /// Topics whose deletion was requested. Groups may forget them.
    pub(crate) deleted: BTreeSet<TopicId>,
}

#[derive(Debug, Default)]
struct Group {
    members: Members,
    generations: Generations,
    commits: BTreeMap<GroupPartition, Commits>,
    /// The calls without an answer, and the events at which they were sent.
    calls: BTreeMap<CallId, (u32, Call)>,
}

#[derive(Debug)]
enum Call {
    Heartbeat(MemberId),
    Commit { by: Option<(MemberId, i32)>, offsets: BTreeMap<GroupPartition, Offset> },
    Offsets,
}

impl Groups {
    pub(crate) fn tick(&mut self, quorum: QuorumId, term: Term, findings: &Findings) {
        self.coordinators.entry(quorum).or_default().tick(term, findings.event, findings.at_us);
    }

    pub(crate) fn judge(&mut self, group: GroupId, fact: &GroupFact, findings: &mut Findings) {
        findings.quorum = None;
        let (group, event) = (self.groups.entry(group).or_default(), findings.event);
        match fact {
            GroupFact::HeartbeatSent { call, member } => {
                group.calls.insert(*call, (event, Call::Heartbeat(*member)));
            }
            GroupFact::OffsetsAsked { call } => {
                group.calls.insert(*call, (event, Call::Offsets));
            }
            GroupFact::CommitSent { call, by, offsets } => {
                for (partition, offset) in offsets {
                    group.commits(*partition).send(*offset, by.is_none(), event);
                }
                group.calls.insert(*call, (event, Call::Commit { by: *by, offsets: offsets.clone() }));
            }
            GroupFact::HeartbeatAnswered { call, .. }
            | GroupFact::CommitEnded { call, .. }
            | GroupFact::OffsetsAnswered { call, .. } => group.end(*call, fact, &self.deleted, findings),
            GroupFact::Expelled { member, coordinator, timeout_us } => {
                let leaders = self.coordinators.entry(*coordinator).or_default();
                group.members.expel(*member, *timeout_us, leaders, findings);
            }
            GroupFact::Reads { member, partitions, until_us } => {
                group.members.read(*member, partitions, *until_us, findings);
            }
            GroupFact::Delivered { member, partition, offsets } => {
                member.inspect(|member| group.members.check_delivery(*member, *partition, findings));
                group.commits(*partition).deliver(offsets, findings);
            }
            GroupFact::Joined { generation, leader, members } => {
                group.generations.join(*generation, *leader, members.as_ref(), findings);
            }
            GroupFact::Synced { generation, member, plan } => {
                group.generations.sync(*generation, *member, *plan, findings);
            }
            GroupFact::Settled { partitions } => group.members.check_all_are_read(partitions, findings),
        }
    }
}

impl Group {
    fn commits(&mut self, partition: GroupPartition) -> &mut Commits {
        self.commits.entry(partition).or_insert_with(|| Commits::new(partition))
    }

    fn end(&mut self, call: CallId, fact: &GroupFact, deleted: &BTreeSet<TopicId>, findings: &mut Findings) {
        match (self.calls.remove(&call), fact) {
            (
                Some((sent, Call::Heartbeat(member))),
                GroupFact::HeartbeatAnswered { epoch, assignment, .. },
            ) => {
                self.members.answer((member, *epoch), sent, assignment.as_ref(), findings);
            }
            (Some((sent, Call::Commit { by, offsets })), GroupFact::CommitEnded { is_accepted, .. }) => {
                for (partition, offset) in offsets {
                    self.commits(partition).end(offset, sent, *is_accepted, findings);
                    match by {
                        _ if !is_accepted => {}
                        Some(by) if !self.generations.is_empty() => {
                            self.generations.check_commit(by, sent, findings);
                        }
                        Some(by) => self.members.check_commit(by, partition, sent, findings),
                        None => self.members.check_seek(sent, findings),
                    }
                }
            }
            (Some((asked, Call::Offsets)), GroupFact::OffsetsAnswered { offsets, .. }) => {
                for (partition, offset) in offsets {
                    if offset.is_some() || !deleted.contains(&partition.0) {
                        self.commits(*partition).fetch(*offset, asked, findings);
                    }
                }
            }
            _ => findings
                .add(Check::History, format!("call {} ends, but was not begun or ended before", call.0)),
        }
    }
}

fn name((topic, partition): GroupPartition) -> String {
    format!("partition {topic}/{partition}")
}
