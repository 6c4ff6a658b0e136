//! C15, and the part of C8 that needs the replicas' disks: leaders, logs, terms, votes and members of one quorum.
//!
//! Only what is recorded can be checked. A quorum without any recorded replica is not checked.

mod commits;
mod log;
mod votes;

use crate::history::{EntryFact, StartedReplica};
use crate::violation::{Check, Findings};
use log::{Comparison, ReplicaLog, TermLogs};
use mq_types::persist::{Membership, ReplicaHealth, TrimPoint, Vote};
use mq_types::{Index, Offset, ReplicaId, Term};
use std::collections::{BTreeMap, BTreeSet};
pub(crate) use votes::SentMessage;

/// One replica.
#[derive(Debug)]
struct Replica {
    /// The log, as it was given to the replica's disk.
    log: ReplicaLog,
    /// The last index that the disk has synced. A later cut does not lower it, because the cut may not be durable
    /// yet.
    synced: Index,
    /// The term and vote that the disk has synced.
    vote: Vote,
    /// Whether the replica is lost, and so must neither vote nor acknowledge.
    is_lost: bool,
    is_deleted: bool,
    /// Whether the replica has written and sent nothing since it was created. It has promised nothing then.
    is_unused: bool,
    /// Whether the disk is lost with everything on it. What is seen under the replica's id since is ignored.
    has_lost_disk: bool,
    /// The index of the last membership entry that the replica has applied.
    conf_index: Index,
    /// The last view that the replica has published since it was started.
    published: Option<Published>,
}

/// A view that a replica publishes to its readers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Published {
    pub(crate) replica: ReplicaId,
    pub(crate) term: Term,
    pub(crate) leader: Option<ReplicaId>,
    pub(crate) serving: bool,
    pub(crate) log_start: Offset,
    pub(crate) high_watermark: Offset,
}

/// One quorum.
#[derive(Debug, Default)]
pub(crate) struct Quorum {
    terms: TermLogs,
    replicas: BTreeMap<ReplicaId, Replica>,
    /// The empty entries that healing has put in the place of committed ones, by index.
    fillers: BTreeMap<Index, Vec<EntryFact>>,
    /// The replicas that have been given an install snapshot. No others may be sent fillers.
    installed: BTreeSet<ReplicaId>,
    /// The logs of replicas before they lost their tails. A leader may still commit by their acknowledgements.
    logs_before_loss: Vec<(ReplicaId, ReplicaLog)>,
    /// The leader of each term, and the event that showed it.
    leaders: BTreeMap<Term, (ReplicaId, u32)>,
    /// The candidate for which each replica has voted in each term, as its messages show.
    votes_heard: BTreeMap<(ReplicaId, Term), ReplicaId>,
    /// The members after each membership entry, by its index, and the event that showed them.
    memberships: BTreeMap<Index, (Membership, u32)>,
    /// The first committed index of each term.
    committed_runs: Vec<(Index, Term)>,
    /// How far each leader, or earlier ones, have committed: last index, and the leader's term.
    committed_by: Vec<(Index, Term)>,
    committed: Index,
    committed_event: u32,
    /// The highest published high watermark. A majority was checked to have everything below it.
    verified_high_watermark: Offset,
}

impl Quorum {
    /// The highest high watermark that a client may be told; `None` if nothing is known of this quorum's disks.
    pub(crate) fn high_watermark_max(&self) -> Option<Offset> {
        (!self.replicas.is_empty()).then_some(self.verified_high_watermark)
    }

    /// Records that a replica starts with what its disk has.
    pub(crate) fn start(&mut self, started: &StartedReplica, findings: &mut Findings) {
        let is_lost = matches!(started.health, ReplicaHealth::Lost(_) | ReplicaHealth::Deleted);
        // A replica that has promised nothing may be created again, with the original or with newer contents.
        if let Some(before) = self.replicas.get(&started.replica).filter(|before| !before.is_unused) {
            if before.has_lost_disk {
                return;
            }
            if before.is_deleted {
                let text = format!("replica {} was deleted and is back under the same id", started.replica);
                findings.add(Check::C15, text);
            }
            if before.is_lost && !is_lost {
                let text = format!("replica {} was lost and is back under the same id", started.replica);
                findings.add(Check::C15, text);
            }
            if !is_lost {
                votes::check_restarted(started, before.vote, findings);
            }
        }
        let runs: Vec<(Index, Term)> =
            started.term_history.runs().iter().map(|run| (run.first_index, run.term)).collect();
        let was_unused = self.replicas.get(&started.replica).is_none_or(|before| before.is_unused);
        let is_unused = was_unused && started.last_index == started.start.prev_index;
        self.forget_terms_led_alone(started);
        self.check_recovered(started.replica, &runs, started.last_index, findings);
        if let Some(before) = self.replicas.get_mut(&started.replica).filter(|_| is_lost) {
            // What the replica had durably still counts: others may learn later that it is committed.
            (before.is_lost, before.published) = (true, None);
            return;
        }
        let durable = if is_lost { Index(0) } else { started.last_index };
        let mut log = ReplicaLog::new(runs, started.last_index, durable);
        let uncommitted = self.committed.max(log.prev_index).0 + 1..=log.last.0;
        let is_membership =
            |index: &Index| log.term(*index).is_some_and(|term| self.terms.is_membership(*index, term));
        log.memberships = uncommitted.map(Index).filter(is_membership).collect();
        let replica = Replica {
            log,
            synced: durable,
            vote: started.vote,
            is_lost,
            is_deleted: false,
            is_unused,
            has_lost_disk: false,
            conf_index: started.membership.conf_index,
            published: None,
        };
        if let Some(before) = self.replicas.insert(started.replica, replica)
            && started.has_uncertain_tail
        {
            self.logs_before_loss.push((started.replica, before.log));
        }
        if !is_lost {
            self.note_membership(started.replica, &started.membership, findings);
        }
    }

    /// Forgets the terms that a sole voter has led without a durable vote.
    ///
    /// A sole voter leads as soon as it votes for itself. If a power cut comes before the vote is durable, no other
    /// replica has heard of the term. The sole voter may then lead the same term again, with other entries.
    fn forget_terms_led_alone(&mut self, started: &StartedReplica) {
        let synced = self.replicas.get(&started.replica).map_or(Term(0), |before| before.vote.term);
        let held = started.term_history.runs().last().map_or(Term(0), |run| run.term);
        let known = synced.max(held).max(started.vote.term);
        let leaders =
            self.leaders.iter().filter(|(term, (leader, _))| **term > known && *leader == started.replica);
        for term in leaders.map(|(term, _)| *term).collect::<Vec<_>>() {
            self.leaders.remove(&term);
            self.terms.terms.remove(&term);
        }
    }

    /// Checks that a recovered log consists of entries that were written before.
    fn check_recovered(
        &self,
        replica: ReplicaId,
        runs: &[(Index, Term)],
        last: Index,
        findings: &mut Findings,
    ) {
        for (i, (first, term)) in runs.iter().enumerate() {
            let run_last = runs.get(i + 1).map_or(last, |next| next.0.previous());
            let before = i.checked_sub(1).map(|before| runs[before].1);
            let known = self.terms.terms.get(term);
            let begins = before
                .is_none_or(|before| known.is_some_and(|log| (log.first, log.previous) == (*first, before)));
            let is_start = before.is_none() && run_last == *first; // the entry before the log
            if !begins || !is_start && self.terms.end_offset(run_last, *term).is_none() {
                let text = format!(
                    "replica {replica} recovered entries {first} to {run_last} of term {term}, after one of term \
                     {}; nobody wrote that",
                    before.unwrap_or_default()
                );
                findings.add(Check::C15, text);
            }
        }
    }

    /// Records that a replica is deleted for good. What it had durably still counts: others may learn later that it is
    /// committed.
    pub(crate) fn delete(&mut self, replica: ReplicaId) {
        if let Some(replica) = self.replicas.get_mut(&replica) {
            replica.is_deleted = true;
        }
    }

    /// Records that a replica's disk is lost. What it had durably still counts: others may learn later that it is
    /// committed. A replica that had promised nothing may be created again.
    pub(crate) fn lose_disk(&mut self, replica: ReplicaId) {
        if self.replicas.get(&replica).is_some_and(|replica| replica.is_unused) {
            self.replicas.remove(&replica);
        } else if let Some(replica) = self.replicas.get_mut(&replica) {
            (replica.has_lost_disk, replica.is_lost) = (true, true);
        }
    }

    /// Records that a replica gives its disk a change of its log.
    pub(crate) fn write(
        &mut self,
        replica: ReplicaId,
        install: Option<TrimPoint>,
        entries: &[EntryFact],
        findings: &mut Findings,
    ) {
        let Some(state) = started(&mut self.replicas, replica, findings) else { return };
        state.is_unused = false;
        if let Some(start) = install {
            self.installed.insert(replica);
            state.log =
                ReplicaLog::new(vec![(start.prev_index, start.prev_term)], start.prev_index, Index(0));
        }
        if let Some(first) = entries.first().map(|entry| entry.index)
            && first <= state.log.last
            && first > state.log.prev_index
        {
            self.cut(replica, first, findings);
        }
        for entry in entries {
            if !self.append(replica, entry, findings) {
                return;
            }
        }
    }

    /// Records fillers. Those for entries that are not committed get no licence to be replicated.
    pub(crate) fn fill(&mut self, entries: &[EntryFact]) {
        for entry in entries.iter().filter(|entry| entry.index <= self.committed) {
            self.fillers.entry(entry.index).or_default().push(*entry);
        }
    }

    /// Cuts a replica's log. The cut must not remove committed entries.
    fn cut(&mut self, replica: ReplicaId, first: Index, findings: &mut Findings) {
        let state = self.replicas.get_mut(&replica).expect("it writes");
        let is_committed =
            first <= self.committed && state.log.term(first) == commits::term_in(&self.committed_runs, first);
        if is_committed {
            let (committed, event) = (self.committed, self.committed_event);
            let text = format!(
                "replica {replica} cuts its log before entry {first}, but entries up to {committed} are committed \
                 (event {event})"
            );
            findings.add(Check::C15, text);
        }
        state.log.cut(first);
    }

    /// Appends an entry to a replica's log. Returns false if the entry cannot follow on the log; the entries after it
    /// are not checked then.
    fn append(&mut self, replica: ReplicaId, entry: &EntryFact, findings: &mut Findings) -> bool {
        let EntryFact { index, term, .. } = *entry;
        let state = self.replicas.get_mut(&replica).expect("it writes");
        let (last, last_term) = (state.log.last, state.log.term(state.log.last).unwrap_or_default());
        if index != last.next() || term < last_term {
            let text = format!(
                "replica {replica} appends entry {index} of term {term} after entry {last} of term {last_term}"
            );
            findings.add(Check::C15, text);
            return false;
        }
        let is_filler = self.installed.contains(&replica)
            && self.fillers.get(&index).is_some_and(|fillers| fillers.contains(entry));
        match self.terms.note(entry, last_term, is_filler) {
            Comparison::Consistent => {}
            Comparison::Contradicts(how) => findings.add(Check::C15, format!("replica {replica}: {how}")),
            Comparison::NewTerm => commits::check_new_term(self, term, index, last_term, findings),
        }
        let state = self.replicas.get_mut(&replica).expect("it writes");
        state.log.append(index, term);
        if self.terms.is_membership(index, term) {
            let committed = self.committed;
            state.log.memberships.retain(|membership| *membership > committed);
            if let Some(other) = state.log.memberships.last() {
                let text = format!(
                    "replica {replica} appends a membership change at entry {index} while the one at entry {other} \
                     is not committed (everything up to {committed} is)"
                );
                findings.add(Check::C15, text);
            }
            state.log.memberships.push(index);
        }
        true
    }

    /// Records that a replica's disk has synced its log.
    pub(crate) fn sync_log(
        &mut self,
        replica: ReplicaId,
        (last, term): (Index, Term),
        findings: &mut Findings,
    ) {
        let Some(state) = started(&mut self.replicas, replica, findings) else { return };
        state.log.sync(last, term);
        state.synced = last;
    }

    /// Records that members are in force at a replica.
    pub(crate) fn apply_membership(
        &mut self,
        replica: ReplicaId,
        membership: &Membership,
        findings: &mut Findings,
    ) {
        let Some(state) = started(&mut self.replicas, replica, findings) else { return };
        let index = membership.conf_index;
        if index < state.conf_index {
            let text = format!(
                "replica {replica} goes back from the members of entry {} to those of {index}",
                state.conf_index
            );
            findings.add(Check::C15, text);
        }
        state.conf_index = index;
        // An install snapshot may bring members that are newer than its last entry.
        let claims_commit = index <= state.log.last;
        self.note_membership(replica, membership, findings);
        if claims_commit {
            self.commit(replica, index, findings);
        }
    }

    fn note_membership(&mut self, replica: ReplicaId, membership: &Membership, findings: &mut Findings) {
        if membership.voters.is_empty() {
            return; // the replica waits for its install snapshot
        }
        let mut sorted = membership.clone();
        for members in
            [&mut sorted.voters, &mut sorted.learners, &mut sorted.voters_outgoing, &mut sorted.learners_next]
        {
            members.sort_unstable();
        }
        let entry = self.memberships.entry(sorted.conf_index);
        let (known, event) = entry.or_insert_with(|| (sorted.clone(), findings.event));
        if *known != sorted {
            let text = format!("replica {replica} has members {sorted:?}; event {event} showed {known:?}");
            findings.add(Check::C15, text);
        }
    }
}

/// The state of a replica. Reports a replica that was never started. Returns `None` for that, and for a replica whose
/// disk is lost.
fn started<'a>(
    replicas: &'a mut BTreeMap<ReplicaId, Replica>,
    replica: ReplicaId,
    findings: &mut Findings,
) -> Option<&'a mut Replica> {
    let state = replicas.get_mut(&replica);
    if state.is_none() {
        findings.add(Check::History, format!("replica {replica} was never started"));
    }
    state.filter(|state| !state.has_lost_disk)
}
