//! The generations of one classic group: each has one leader, one list of members and one set of assignments, and
//! commits end with it.

use crate::history::MemberId;
use crate::violation::{Check, Findings};
use std::collections::{BTreeMap, BTreeSet};

/// What the members of one classic group were told.
#[derive(Debug, Default)]
pub(super) struct Generations(BTreeMap<i32, Generation>);

#[derive(Debug)]
struct Generation {
    /// The event at which the first member heard of the generation.
    told: u32,
    leader: MemberId,
    members: Option<BTreeSet<MemberId>>,
    plan: Option<u64>,
}

impl Generations {
    /// Whether the group is not known to be a classic one.
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn join(
        &mut self,
        number: i32,
        leader: MemberId,
        members: Option<&BTreeSet<MemberId>>,
        findings: &mut Findings,
    ) {
        let first = Generation { told: findings.event, leader, members: None, plan: None };
        let known = self.0.entry(number).or_insert(first);
        let has_other_members =
            members.is_some_and(|members| known.members.get_or_insert_with(|| members.clone()) != members);
        if known.leader != leader || has_other_members {
            let text =
                format!("generation {number} has another leader or other members since event {}", known.told);
            findings.add(Check::C11, text);
        }
    }

    pub(super) fn sync(&mut self, number: i32, member: MemberId, plan: Option<u64>, findings: &mut Findings) {
        let problem = match (self.0.get_mut(&number), plan) {
            (None, _) => "which nobody has joined",
            (Some(_), None) => "but not what the leader has assigned to it",
            (Some(known), Some(plan)) => {
                if *known.plan.get_or_insert(plan) == plan {
                    return;
                }
                "but from another plan than was handed out before"
            }
        };
        findings.add(
            Check::C11,
            format!("member {} gets an assignment of generation {number}, {problem}", member.0),
        );
    }

    /// Checks that nobody had heard of a later generation when an accepted commit was sent, at the event `sent`.
    pub(super) fn check_commit(&self, (member, number): (MemberId, i32), sent: u32, findings: &mut Findings) {
        if let Some((later, known)) = self.0.range(number + 1..).find(|(_, known)| known.told < sent) {
            let text = format!(
                "member {} commits in generation {number}, after generation {later} at event {}",
                member.0, known.told
            );
            findings.add(Check::C11, text);
        }
    }
}
