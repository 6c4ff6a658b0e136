//! Committed entries stay committed: durable on a majority, the same on every replica, and in the log of every later
//! leader.

use super::log::ReplicaLog;
use super::{Quorum, started};
use crate::violation::{Check, Findings};
use mq_types::persist::Membership;
use mq_types::{Index, Offset, ReplicaId, Term};
use std::ops::Bound;

/// The number of newest memberships that may have decided whether an entry is committed. A change takes effect when
/// it is applied, which may be after later entries were committed, and a joint change has two steps.
const DECIDING_MEMBERSHIPS_MAX: usize = 3;

/// The term at `index`, from the first index of each term.
pub(super) fn term_in(runs: &[(Index, Term)], index: Index) -> Option<Term> {
    let after = runs.partition_point(|run| run.0 <= index);
    after.checked_sub(1).map(|run| runs[run].1)
}

/// Checks the first entry of a term. It shows where the new leader's log ended, and that log must have everything
/// that was committed in earlier terms.
pub(super) fn check_new_term(
    quorum: &Quorum,
    term: Term,
    first: Index,
    previous: Term,
    findings: &mut Findings,
) {
    let earlier = quorum.committed_by.iter().rev().find(|(_, by)| *by < term);
    let Some(&(last, _)) = earlier else { return };
    let Some(last_term) = term_in(&quorum.committed_runs, last) else { return };
    check_complete(quorum, (term, first, previous), (last, last_term), findings);
}

/// Leader completeness: the log of `term`, which begins at entry `first` after an entry of term `previous`, must have
/// every entry that an earlier leader has committed. The term of the committed entry itself may be older.
fn check_complete(
    quorum: &Quorum,
    (term, first, previous): (Term, Index, Term),
    (committed, committed_term): (Index, Term),
    findings: &mut Findings,
) {
    let found = quorum.terms.term_below(previous, committed);
    if first <= committed || found.is_some_and(|found| found != committed_term) {
        let leader =
            quorum.leaders.get(&term).map_or_else(String::new, |leader| format!(" (leader {})", leader.0));
        let event = quorum.committed_event;
        let text = format!(
            "term {term}{leader} begins at entry {first}, after one of term {previous}, and so lacks entry \
             {committed} of term {committed_term}, which is committed (event {event} or before)"
        );
        findings.add(Check::C15, text);
    }
}

impl Quorum {
    /// Records that a replica takes every entry up to `through` for committed.
    pub(crate) fn commit(&mut self, replica: ReplicaId, through: Index, findings: &mut Findings) {
        let Some(state) = started(&mut self.replicas, replica, findings) else { return };
        if through <= state.log.prev_index {
            return; // an install snapshot covers the entry
        }
        let Some(term) = state.log.term(through) else {
            let last = state.log.last;
            let text =
                format!("replica {replica} takes entry {through} for committed; its log ends at {last}");
            findings.add(Check::C15, text);
            return;
        };
        let shared = through.min(self.committed);
        let (mine, theirs) = (state.log.term(shared), term_in(&self.committed_runs, shared));
        if let (Some(mine), Some(theirs)) = (mine, theirs)
            && shared > state.log.prev_index
            && mine != theirs
        {
            let event = self.committed_event;
            let text = format!(
                "replica {replica} takes entry {shared} of term {mine} for committed; it is committed in term \
                 {theirs} (event {event} or before)"
            );
            findings.add(Check::C15, text);
            return;
        }
        if through <= self.committed {
            return;
        }
        if !self.majority_has(through, term) {
            let text = format!(
                "replica {replica} takes entry {through} of term {term} for committed, but no majority has it \
                 durably: {}",
                self.describe_disks(through, term)
            );
            findings.add(Check::C8, text);
        }
        self.extend_committed(replica, through, findings);
    }

    /// Extends the committed log, and checks that no later leader lacks the newly committed entries.
    fn extend_committed(&mut self, replica: ReplicaId, through: Index, findings: &mut Findings) {
        let from = self.committed;
        let Some(state) = self.replicas.get(&replica) else { return };
        // The entries were committed by the leader of this term or of an earlier one.
        let by = state.vote.term.max(state.published.map_or(Term(0), |published| published.term));
        match self.committed_by.last_mut().filter(|last| last.1 == by) {
            Some(last) => last.0 = through,
            None => self.committed_by.push((through, by)),
        }
        let first_run = state.log.runs().partition_point(|run| run.0 <= from.next()).saturating_sub(1);
        let new_runs: Vec<(Index, Term)> =
            state.log.runs()[first_run..].iter().copied().take_while(|run| run.0 <= through).collect();
        (self.committed, self.committed_event) = (through, findings.event);
        if state.log.prev_index > from.next() {
            self.committed_runs.clear(); // the terms in between are not known
        }
        for (i, (first, term)) in new_runs.iter().enumerate() {
            if self.committed_runs.last().is_none_or(|run| run.1 < *term) {
                self.committed_runs.push(((*first).max(from.next()), *term));
            }
            let last = new_runs.get(i + 1).map_or(through, |next| next.0.previous());
            if last <= from {
                continue;
            }
            for (later, log) in self.terms.terms.range((Bound::Excluded(by.max(*term)), Bound::Unbounded)) {
                check_complete(self, (*later, log.first, log.previous), (last, *term), findings);
            }
        }
    }

    /// Checks a high watermark that is higher than all published before.
    pub(super) fn verify(&mut self, replica: ReplicaId, high_watermark: Offset, findings: &mut Findings) {
        let log = &self.replicas[&replica].log;
        let Some(index) = self.entry_reaching(log, high_watermark) else {
            let text =
                format!("replica {replica} publishes high watermark {high_watermark}, its log ends before");
            findings.add(Check::C8, text);
            return;
        };
        let term = log.term(index).expect("it was found there");
        if !log.has_durable(index, term) || !self.majority_has(index, term) {
            let text = format!(
                "replica {replica} publishes high watermark {high_watermark}, but entry {index} of term {term}, \
                 which ends there, is not durable both with it and with a majority: {}",
                self.describe_disks(index, term)
            );
            findings.add(Check::C8, text);
        }
        self.verified_high_watermark = high_watermark; // do not report the same again
    }

    /// The first entry of a log that ends at offset `end` or later. The index before the log if an install snapshot
    /// stands for everything.
    fn entry_reaching(&self, log: &ReplicaLog, end: Offset) -> Option<Index> {
        let reaches = |index: Index| {
            let term = log.term(index)?;
            self.terms.end_offset(index, term).map(|its_end| its_end >= end)
        };
        if log.last == log.prev_index {
            return Some(log.prev_index); // an install snapshot covers everything
        }
        if reaches(log.last) != Some(true) {
            return None;
        }
        let (mut below, mut at) = (log.prev_index, log.last);
        while below.next() < at {
            let middle = Index(below.0.midpoint(at.0));
            if reaches(middle) == Some(true) {
                at = middle;
            } else {
                below = middle;
            }
        }
        Some(at)
    }

    /// Whether a majority of the voters has this entry durably. Several memberships may have been in force; one with
    /// a majority is enough.
    fn majority_has(&self, index: Index, term: Term) -> bool {
        let has = |voters: &[ReplicaId]| {
            let count = voters.iter().filter(|voter| self.disk_has(**voter, index, term)).count();
            voters.is_empty() || count > voters.len() / 2
        };
        let decides = |membership: &Membership| has(&membership.voters) && has(&membership.voters_outgoing);
        let mut newest = self.memberships.values().rev().take(DECIDING_MEMBERSHIPS_MAX);
        self.memberships.is_empty() || newest.any(|(membership, _)| decides(membership))
    }

    fn disk_has(&self, replica: ReplicaId, index: Index, term: Term) -> bool {
        self.replicas.get(&replica).is_some_and(|state| state.log.has_durable(index, term))
            || self.logs_before_loss.iter().any(|(of, log)| *of == replica && log.has_durable(index, term))
    }

    fn describe_disks(&self, index: Index, term: Term) -> String {
        let Some((membership, _)) = self.memberships.values().next_back() else { return String::new() };
        let mut voters: Vec<ReplicaId> = membership.voters.clone();
        voters.extend(&membership.voters_outgoing);
        let one = |voter: &ReplicaId| {
            let has = if self.disk_has(*voter, index, term) { "has it" } else { "has not" };
            let durable = self.replicas.get(voter).map_or(Index(0), |state| state.log.durable);
            format!("{voter} {has} (durable up to {durable})")
        };
        voters.iter().map(one).collect::<Vec<String>>().join(", ")
    }
}
