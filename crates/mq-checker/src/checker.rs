//! The checker reads a history event by event and reports what is wrong with it.

use crate::found_records::RecordSource;
use crate::groups::Groups;
use crate::history::{CallId, Event, Fact, FetchAnswer, ProduceOutcome};
use crate::liveness::{Deadlines, Liveness};
use crate::partition::{Latest, Partition, Produce, acknowledged};
use crate::raft::{Published, Quorum, SentMessage};
use crate::reads::{Bounds, Fetch, Readers};
use crate::violation::{Check, Findings, Violation};
use mq_types::{Offset, QuorumId, Term};
use std::collections::BTreeMap;

/// Checks one history. Time and memory grow with the history's length alone.
#[derive(Debug, Default)]
pub struct Checker {
    deadlines: Deadlines,
    findings: Findings,
    calls: BTreeMap<CallId, Call>,
    partitions: BTreeMap<QuorumId, Partition>,
    quorums: BTreeMap<QuorumId, Quorum>,
    readers: Readers,
    groups: Groups,
    liveness: Liveness,
    counts: Counts,
}

/// A client call without an answer yet.
#[derive(Clone, Copy, Debug)]
enum Call {
    Produce(Produce),
    Fetch(Fetch),
    Latest(Latest),
    Delete { quorum: QuorumId, before: Option<Offset> },
}

/// How much was checked. A check of an empty history proves nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Events.
    pub events: u64,
    /// Batches that were acknowledged as durable on a majority.
    pub acknowledged: u64,
    /// Records that were read.
    pub read: u64,
}

impl Checker {
    /// Creates a checker with these deadlines for the time after the faults have ended.
    #[must_use]
    pub fn new(deadlines: Deadlines) -> Checker {
        Checker { deadlines, ..Checker::default() }
    }

    /// Checks the next event. Returns the violations that the event shows.
    pub fn observe(&mut self, event: &Event) -> &[Violation] {
        let before = self.findings.kept.len();
        self.findings.event =
            u32::try_from(self.counts.events).expect("a history has fewer than 2^32 events");
        self.counts.events += 1;
        if event.at_us < self.findings.at_us {
            self.findings.add(Check::History, "time goes back".to_owned());
        } else {
            self.findings.at_us = event.at_us;
        }
        self.liveness.check(&self.deadlines, false, &mut self.findings);
        self.judge(&event.fact);
        &self.findings.kept[before..]
    }

    /// Ends the history and returns all violations, also those returned before. Of very many only the first are kept.
    #[must_use]
    pub fn finish(mut self) -> Vec<Violation> {
        self.findings.event =
            u32::try_from(self.counts.events).expect("a history has fewer than 2^32 events");
        self.liveness.check(&self.deadlines, true, &mut self.findings);
        for (quorum, partition) in &self.partitions {
            self.findings.quorum = Some(*quorum);
            partition.finish(&mut self.findings);
        }
        self.findings.kept
    }

    /// How much was checked so far.
    #[must_use]
    pub fn counts(&self) -> Counts {
        self.counts
    }

    /// How many violations were found so far, including those that were not kept.
    #[must_use]
    pub fn violation_count(&self) -> u64 {
        self.findings.count
    }

    fn judge(&mut self, fact: &Fact) {
        match fact {
            Fact::Policy { .. }
            | Fact::Deleted { .. }
            | Fact::ProduceSent(_)
            | Fact::ProduceEnded { .. }
            | Fact::LatestAsked { .. }
            | Fact::LatestAnswered { .. }
            | Fact::DeleteAsked { .. }
            | Fact::DeleteDone { .. }
            | Fact::Healed { .. }
            | Fact::FinalLog(_) => self.judge_partition(fact),
            Fact::Compaction(quorum, fact) => {
                let (partition, findings) = self.partition_and_findings(*quorum);
                partition.keys.judge(fact, findings);
            }
            Fact::FetchAsked { call, session, quorum, replica, next_offset } => {
                let partition = self.partition(*quorum);
                let done = (partition.acknowledged, partition.log_start.last_deletion);
                let asked = (*replica, *next_offset);
                let fetch = self.readers.ask(*session, *quorum, asked, done, &mut self.findings);
                self.begin(*call, Call::Fetch(fetch));
            }
            Fact::FetchAnswered { call, answer } => self.answer_fetch(*call, answer),
            Fact::Seek { session, quorum, next_offset } => self.readers.seek(*session, *quorum, *next_offset),
            Fact::Group { group, fact } => self.groups.judge(*group, fact, &mut self.findings),
            Fact::CoordinatorTicked { quorum, term } => self.groups.tick(*quorum, *term, &self.findings),
            Fact::TopicDeleted(topic) => _ = self.groups.deleted.insert(*topic),
            _ => self.judge_replica(fact),
        }
    }

    /// Checks facts about a partition and its clients, except for fetches.
    fn judge_partition(&mut self, fact: &Fact) {
        match fact {
            Fact::Policy { quorum, retention } => self.partition(*quorum).log_start.set_retention(*retention),
            Fact::Deleted { quorum } => {
                self.partition(*quorum).delete();
                self.liveness.forget(*quorum);
            }
            Fact::ProduceSent(sent) => {
                let (partition, findings) = self.partition_and_findings(sent.quorum);
                if let Some(produce) = partition.send(sent, findings) {
                    self.begin(sent.call, Call::Produce(produce));
                }
            }
            Fact::ProduceEnded { call, outcome } => self.end_produce(*call, outcome),
            Fact::LatestAsked { call, quorum } => {
                let latest = self.partition(*quorum).ask_latest(*quorum);
                self.begin(*call, Call::Latest(latest));
            }
            Fact::LatestAnswered { call, latest } => {
                if let Some(Call::Latest(asked)) = self.end(*call, |call| matches!(call, Call::Latest(_))) {
                    Partition::answer_latest(asked, *latest, &mut self.findings);
                    self.check_high_watermark(asked.quorum, *latest, "LATEST");
                }
            }
            Fact::DeleteAsked { call, quorum, before } => {
                self.partition(*quorum).log_start.request(*before);
                self.begin(*call, Call::Delete { quorum: *quorum, before: *before });
            }
            Fact::DeleteDone { call, log_start, term } => self.end_delete(*call, *log_start, *term),
            Fact::Healed { partitions, readers } => {
                let ends = readers.iter().map(|reader| {
                    let end = self.partitions.get(&reader.1).map_or(Offset(0), Partition::acknowledged_end);
                    (*reader, end)
                });
                self.liveness.heal(partitions, ends, &self.findings);
            }
            Fact::FinalLog(log) => {
                let (partition, findings) = self.partition_and_findings(log.quorum);
                partition.add_final(log, findings);
            }
            _ => unreachable!("`judge` hands over only facts about partitions"),
        }
    }

    /// Checks facts about one replica.
    fn judge_replica(&mut self, fact: &Fact) {
        match fact {
            Fact::Published { quorum, replica, term, leader, serving, log_start, high_watermark } => {
                let (partition, findings) = self.partition_and_findings(*quorum);
                partition.log_start.check(*log_start, "a replica", findings);
                let published = Published {
                    replica: *replica,
                    term: *term,
                    leader: *leader,
                    serving: *serving,
                    log_start: *log_start,
                    high_watermark: *high_watermark,
                };
                let (quorum, findings) = self.quorum_and_findings(*quorum);
                quorum.publish(published, findings);
            }
            Fact::Started(started) => {
                let (quorum, findings) = self.quorum_and_findings(started.quorum);
                quorum.start(started, findings);
            }
            Fact::ReplicaDeleted { quorum, replica } => self.quorum_and_findings(*quorum).0.delete(*replica),
            Fact::DiskLost { quorum, replica } => self.quorum_and_findings(*quorum).0.lose_disk(*replica),
            Fact::Written { quorum, replica, install, entries } => {
                let (quorum, findings) = self.quorum_and_findings(*quorum);
                quorum.write(*replica, *install, entries, findings);
            }
            Fact::Filled { quorum, entries } => self.quorum_and_findings(*quorum).0.fill(entries),
            Fact::LogDurable { quorum, replica, last, term } => {
                let (quorum, findings) = self.quorum_and_findings(*quorum);
                quorum.sync_log(*replica, (*last, *term), findings);
            }
            Fact::VoteDurable { quorum, replica, vote } => {
                let (quorum, findings) = self.quorum_and_findings(*quorum);
                quorum.sync_vote(*replica, *vote, findings);
            }
            Fact::MembershipApplied { quorum, replica, membership } => {
                let (quorum, findings) = self.quorum_and_findings(*quorum);
                quorum.apply_membership(*replica, membership, findings);
            }
            Fact::Committed { quorum, replica, through } => {
                let (quorum, findings) = self.quorum_and_findings(*quorum);
                quorum.commit(*replica, *through, findings);
            }
            Fact::MessageSent { quorum, from, to, kind, term, index, reject } => {
                let (quorum, findings) = self.quorum_and_findings(*quorum);
                let (from, to, kind) = (*from, *to, *kind);
                let message = SentMessage { from, to, kind, term: *term, index: *index, reject: *reject };
                quorum.send(message, findings);
            }
            _ => unreachable!("`judge` hands over only facts about replicas"),
        }
    }

    fn end_produce(&mut self, call: CallId, outcome: &ProduceOutcome) {
        let Some(Call::Produce(produce)) = self.end(call, |call| matches!(call, Call::Produce(_))) else {
            return;
        };
        let (partition, findings) = self.partition_and_findings(produce.quorum);
        if let Some(placed) = acknowledged(outcome) {
            partition.end(&produce, placed, findings);
            self.liveness.acknowledge(produce.quorum, produce.sent_event);
            self.counts.acknowledged += 1;
        } else if !matches!(outcome, ProduceOutcome::Ok { .. } | ProduceOutcome::Info) {
            partition.fail(&produce, outcome, findings);
        }
    }

    fn end_delete(&mut self, call: CallId, log_start: Offset, term: Term) {
        let Some(Call::Delete { quorum, before }) =
            self.end(call, |call| matches!(call, Call::Delete { .. }))
        else {
            return;
        };
        let (partition, findings) = self.partition_and_findings(quorum);
        partition.log_start.delete(before, log_start, term, findings);
    }

    fn answer_fetch(&mut self, call: CallId, answer: &FetchAnswer) {
        let Some(Call::Fetch(fetch)) = self.end(call, |call| matches!(call, Call::Fetch(_))) else {
            return;
        };
        let Some(bounds) = Bounds::of(answer) else { return };
        let (partition, findings) = self.partition_and_findings(fetch.quorum);
        let has_gaps = partition.keys.is_compacted();
        partition.log_start.check(bounds.log_start, "an answer to a fetch", findings);
        if let FetchAnswer::Records { records, .. } = answer {
            partition.find(records, RecordSource::Read, findings);
            self.counts.read += records.len() as u64;
        }
        self.check_high_watermark(fetch.quorum, bounds.high_watermark, "an answer to a fetch");
        if let Some(next_offset) = self.readers.answer(call, &fetch, answer, has_gaps, &mut self.findings) {
            self.liveness.at_end(fetch.session, fetch.quorum, next_offset);
        }
    }

    /// C8: no client is told a higher high watermark than a majority has durably.
    fn check_high_watermark(&mut self, quorum: QuorumId, told: Offset, source: &str) {
        let allowed = self.quorums.get(&quorum).and_then(Quorum::high_watermark_max);
        if let Some(allowed) = allowed.filter(|allowed| told > *allowed) {
            let text =
                format!("{source} says that the high watermark is {told}; only {allowed} was ever published");
            self.findings.add(Check::C8, text);
        }
    }

    /// The state of the partition that the event is about.
    fn partition(&mut self, quorum: QuorumId) -> &mut Partition {
        self.partition_and_findings(quorum).0
    }

    /// The state of the partition that the event is about, and where to report violations.
    fn partition_and_findings(&mut self, quorum: QuorumId) -> (&mut Partition, &mut Findings) {
        self.findings.quorum = Some(quorum);
        (self.partitions.entry(quorum).or_default(), &mut self.findings)
    }

    /// The state of the quorum that the event is about, and where to report violations.
    fn quorum_and_findings(&mut self, quorum: QuorumId) -> (&mut Quorum, &mut Findings) {
        self.findings.quorum = Some(quorum);
        (self.quorums.entry(quorum).or_default(), &mut self.findings)
    }

    fn begin(&mut self, id: CallId, call: Call) {
        if self.calls.insert(id, call).is_some() {
            self.findings.add(Check::History, format!("call {} was begun twice", id.0));
        }
    }

    /// Removes and returns a call that was begun, if it is of the kind that can end with this event.
    fn end(&mut self, id: CallId, is_kind: impl Fn(&Call) -> bool) -> Option<Call> {
        let call = self.calls.remove(&id).filter(is_kind);
        if call.is_none() {
            self.findings
                .add(Check::History, format!("call {} ends, but was not begun or ended before", id.0));
        }
        call
    }
}
