//! The queues of a partition on its leader: opens and closes them as the image says, and hands each its requests.
//!
//! The leader keeps no draft of the state. A record that a command names is *taken* until the command is applied, like one
//! that is locked. So nothing is delivered by a status that could still be lost, and the next record of a key waits for
//! the commit of the ack before it.

mod acks;
mod conditions;
mod consumers;
pub(crate) mod context;
mod credit;
mod death_times;
mod decisions;
mod deferred_locks;
mod deliveries;
mod fair_turns;
mod filter;
mod fullness;
mod halves;
mod inspection;
mod job_changes;
mod job_status;
mod job_waits;
mod kept_locks;
mod key_handover;
mod key_order;
mod key_rates;
mod leases;
mod lender;
mod limits;
mod lookahead;
mod losses;
mod naming;
mod obstacles;
mod outcomes;
mod parked;
mod permits;
mod pollers;
mod pulls;
mod queue;
mod retries;
mod scans;
mod signatures;
mod surplus;
mod sweeps;
pub(crate) mod taken;
mod tally;
mod turns;
mod wait_clock;
mod waiting_pulls;
mod wishes;
mod woken;

use super::state::Transitions;
use super::{QueueState, Scan, Scanned};
use crate::job_table::NO_QUEUE;
use crate::listing::{Listing, QueueOfTopic};
use conditions::change_if;
use context::{Output, PartitionTurn, TurnContext};
use deferred_locks::DeferredLocks;
use fullness::Fullness;
use halves::{resolve, roll_back_provisionally};
use inspection::{describe, list_records, summary_of};
use job_waits::JobWaits;
use mq_model::Alarm;
use mq_model::api::{Error, RequestId};
use mq_model::image::DeclaredQueue;
use mq_model::invariants::Check;
use mq_model::queues::{Change, Operation, QueueCommands, Reply, Request, Summary, TtlChange};
use mq_types::{BrokerId, Index, Offset, Term};
use naming::NamesInFlight;
use queue::{OpenQueues, Queue};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use sweeps::Sweeps;

/// How often the shell is told how the queues stand, in ms.
const SUMMARY_INTERVAL_MS: u64 = 500;

/// A reply that waits for the commands that were given before it.
struct Answer {
    id: RequestId,
    reply: Reply,
    is_repeatable: bool,
}

/// The leader of a partition's queues, for one term.
#[derive(Default)]
pub struct Leader {
    /// The term in which it leads.
    pub term: Term,
    /// The queues that the image listed when the leader last looked.
    listed: Option<Arc<[QueueOfTopic]>>,
    /// The listed queues that are open.
    queues: OpenQueues,
    /// The other listed queues, each with the offset at which it is about to begin.
    unopened: Vec<(QueueOfTopic, Offset)>,
    /// The id of the listed queue that is an AMQP stream.
    stream: Option<u64>,
    /// The entry that opens, closes or restarts queues. Until it is applied, requests for such queues wait.
    opening: Option<Index>,
    postponed: Vec<(RequestId, Request)>,
    sweeps: Sweeps,
    /// The recalls that are not applied yet, each with its entry.
    recalling: BTreeMap<Offset, Index>,
    scanned: Vec<(Scan, Result<Scanned, String>)>,
    names: NamesInFlight,
    waits: JobWaits,
    /// See [`TurnContext::last_tracking`].
    last_tracking: Index,
    /// The first entry that this leader may have proposed.
    first_entry: Index,
    /// The newest entry with commands, or with the batch that they announce.
    last_entry: Index,
    deferred: DeferredLocks,
    fullness: Fullness,
    answers: VecDeque<(Index, Answer)>,
    /// When the next summaries are due; `None`: nothing has happened since the last ones.
    summaries_due_ms: Option<u64>,
    summaries: Vec<Summary>,
}

impl Leader {
    /// A leader that has yet to open its queues.
    pub fn new(term: Term, first_entry: Index) -> Leader {
        Leader { term, first_entry, ..Leader::default() }
    }

    /// Whether a request other than a pull waits for its reply, or a lock for an entry.
    pub fn is_busy(&self) -> bool {
        let has_requests = !self.postponed.is_empty() || !self.sweeps.is_empty() || !self.answers.is_empty();
        has_requests || !self.deferred.is_empty()
    }

    /// Whether pulls wait for records, or queries for jobs. [`Leader::alarm`] covers their deadlines.
    pub fn has_pulls(&self) -> bool {
        !self.waits.is_empty()
            || self
                .queues
                .values()
                .any(|queue| !queue.pulls.is_empty() || queue.handover.waiting_requests().next().is_some())
    }

    /// The commands that wait for another write. The replica must propose them as the entry with this index.
    pub fn take_deferred(&mut self, entry: Index) -> Option<QueueCommands> {
        self.deferred.take().inspect(|_| self.last_entry = entry)
    }

    /// Asserts that the counts which the queues keep are those of what they count.
    pub fn recount(&self) {
        self.queues.values().for_each(|queue| queue.assert_counts(Check::Recount));
    }

    /// Whether a queue is about to begin at, or return to, an offset that must stay in the log.
    pub fn is_restarting(&self) -> bool {
        self.opening.is_some() || self.sweeps.is_redriving()
    }

    /// True if the queue with this id is an AMQP stream, whose consumers read the log and settle nothing.
    pub fn is_stream(&self, queue: u64) -> bool {
        self.stream == Some(queue)
    }

    /// Whether the leader has looked at this state of the topic.
    pub fn has_followed(&self, topic: Listing<'_>) -> bool {
        self.listed.as_ref().is_some_and(|listed| Arc::ptr_eq(listed, topic.queues))
    }

    /// When the leader has something to do although nothing has come.
    pub fn alarm(&self, topic: Listing<'_>) -> Alarm {
        if !self.has_followed(topic) || !self.sweeps.is_empty() || !self.deferred.is_empty() {
            return Alarm::NOW;
        }
        let due_ms = self.summaries_due_ms.into_iter().chain(self.waits.next_deadline_ms()).min();
        let own = Alarm { monotonic_ms: due_ms.unwrap_or(u64::MAX), ..Alarm::NEVER };
        self.queues.values().map(|queue| turns::alarm(queue)).fold(own, Alarm::earlier)
    }

    /// Takes the outcome of a scan, for the next run.
    pub fn scanned(&mut self, scan: Scan, outcome: Result<Scanned, String>) {
        self.scanned.push((scan, outcome));
    }

    /// Returns whether any queue has consumers, whose leases may have ended now.
    pub fn peer_down(&mut self, broker: BrokerId) -> bool {
        for queue in self.queues.values_mut() {
            queue.consumers.end_leases(broker);
            queue.taken.excuse(broker);
        }
        self.queues.values().any(|queue| !queue.consumers.all.is_empty())
    }

    /// Notes below which location the records of each queue should be appended again. Returns whether the shell must be told.
    pub fn set_pinning(&mut self, below_by_queue: &BTreeMap<u64, Offset>) -> bool {
        let mut has_news = false;
        for (id, queue) in &mut self.queues {
            let below = below_by_queue.get(id).copied();
            has_news |= queue.pinning_below.is_some() || below.is_some();
            queue.pinning_below = below;
        }
        has_news
    }

    /// How many more records the fullest queue takes, and its group; `None`: no queue refuses any.
    pub fn room(&self, state: &QueueState, next_offset: Offset) -> Option<(u64, &str)> {
        let room = |queue: &Queue| queue.room(state.backlogs.get(&queue.id)?, next_offset);
        let open = self.queues.values().filter_map(|queue| Some((room(queue)?, queue.name.as_str())));
        let unopened = self.unopened.iter().filter_map(|(listed, from)| {
            let ready_records_max =
                listed.config.ready_records_max.filter(|_| listed.config.refuses_overflow)?;
            Some((ready_records_max.saturating_sub(next_offset - *from), listed.name.as_str()))
        });
        open.chain(unopened).min()
    }

    /// Until when the room of a queue may grow, because the consumers of the last leader are yet to tell their credit.
    pub fn room_unknown_until_ms(&self) -> Option<u64> {
        let refusing = self.queues.values().filter(|queue| queue.config.refuses_overflow);
        refusing.filter_map(|queue| queue.drops_from_ms).max()
    }

    /// An entry of this term was applied to the state.
    pub fn applied(
        &mut self,
        state: &QueueState,
        index: Index,
        commands: &QueueCommands,
        transitions: &Transitions,
    ) {
        if self.opening.take_if(|opening| *opening <= index).is_some() {
            self.listed = None;
        }
        self.sweeps.applied(index);
        self.names.applied(index);
        self.waits.applied(commands, transitions);
        self.recalling.retain(|_, entry| index < *entry);
        let restarts = commands.commands.iter().filter(|it| matches!(it.change, Some(Change::Restart(_))));
        let restarted = BTreeSet::from_iter(restarts.map(|command| command.queue));
        for (id, queue) in &mut self.queues {
            let Some(backlog) = state.backlogs.get(id) else { continue };
            if restarted.contains(id) {
                queue.restarted(backlog);
            }
            queue.applied(backlog, index, transitions.get(id).map_or(&[], Vec::as_slice));
        }
    }

    /// How many records are locked, or wait for a command.
    pub fn taken_count(&self) -> usize {
        self.queues.values().map(|queue| queue.taken.len()).sum()
    }

    /// The memory of the offsets that wait behind stuck keys.
    pub fn surplus_bytes(&self) -> usize {
        self.queues.values().map(|queue| queue.lookahead.surplus_bytes()).sum()
    }

    /// How many records the queues have scanned ahead or set aside.
    pub fn scanned_count(&self) -> usize {
        self.queues
            .values()
            .map(|queue| queue.lookahead.known_count as usize + queue.filter.aside.len())
            .sum()
    }

    /// Handles all that has come, and returns the commands to propose.
    pub fn run(
        &mut self,
        topic: Listing<'_>,
        requests: Vec<(RequestId, Request)>,
        turn: PartitionTurn<'_>,
        outputs: &mut Vec<Output>,
    ) -> Option<QueueCommands> {
        let context = &mut TurnContext::new(self.term, turn, outputs);
        self.follow(topic, context);
        for queue in self.queues.values_mut() {
            queue.note_subscribers(context.now_ms());
            queue.record_ttl(context);
        }
        context.locks_left = context.limits.locks_max_count.saturating_sub(self.taken_count());
        context.surplus_until_ms = outcomes::surplus_until_ms(context.state, &context.limits);
        context.last_tracking = self.last_tracking;
        self.fullness.measure(context);
        for (scan, outcome) in std::mem::take(&mut self.scanned) {
            if let Some(queue) = self.queues.get_mut(&scan.queue) {
                queue.scanned(&scan, outcome, context);
            }
        }
        self.waits.review(topic, &self.queues, context);
        let mut answers = Vec::new();
        for (id, request) in std::mem::take(&mut self.postponed).into_iter().chain(requests) {
            let is_repeatable = request.is_repeatable();
            match self.handle(id, request, topic, context) {
                Ok(Some(reply)) => answers.push(Answer { id, reply, is_repeatable }),
                Ok(None) => {}
                Err(error) => context.outputs.push(Output::Reply(id, Err(error))),
            }
        }
        for queue in self.queues.values_mut() {
            // No record is delivered between two steps of a purge.
            let mut finished = if self.sweeps.has_begun(queue.id) {
                self.sweeps.advance(queue, context)
            } else {
                Vec::new()
            };
            turns::run(queue, context);
            finished.extend(self.sweeps.advance(queue, context));
            answers.extend(finished.into_iter().map(|(id, reply)| Answer {
                id,
                reply,
                is_repeatable: false,
            }));
        }
        let commands =
            self.deferred.pass(std::mem::take(&mut context.commands).finish(), !answers.is_empty());
        if commands.is_some() {
            self.last_entry = context.entry;
        }
        self.last_tracking = context.last_tracking;
        self.fullness.note_proposed(self.last_entry, context);
        self.answers.extend(answers.into_iter().map(|answer| (self.last_entry, answer)));
        let applied =
            if mq_types::planted!("ack_answered_before_commit") { self.last_entry } else { context.applied };
        while let Some((_, answer)) = self.answers.pop_front_if(|(entry, _)| *entry <= applied) {
            context.reply(answer.id, answer.reply);
        }
        self.summarize(context);
        commands
    }

    /// Opens, closes and configures queues as the topic lists them.
    fn follow(&mut self, topic: Listing<'_>, context: &mut TurnContext<'_>) {
        if self.has_followed(topic) {
            return;
        }
        self.listed = Some(Arc::clone(topic.queues));
        self.stream = stream_of(topic, context);
        let opened_here = BTreeSet::from_iter(self.unopened.drain(..).map(|(listed, _)| listed.id));
        let listed_ids = BTreeSet::from_iter(topic.queues.iter().map(|listed| listed.id));
        let is_listed = |id: &u64| listed_ids.contains(id);
        for (_, queue) in
            self.queues.extract_if(.., |id, _| !is_listed(id) || !context.state.backlogs.contains_key(id))
        {
            let error = Error::UnknownQueue { group: queue.name.clone(), topic: topic.name.clone() };
            self.sweeps.refuse(queue.id, &error, context.outputs);
            queue.abandon(&error, context.outputs);
        }
        // A queue's id is above the revisions of all images that are older than the queue.
        let ended = context.state.backlogs.keys().filter(|id| !is_listed(id) && **id <= topic.revision.0);
        let mut changes = Vec::from_iter(ended.map(|id| (*id, Change::Close(()))));
        for listed in topic.queues.iter() {
            match (self.queues.get_mut(&listed.id), context.state.backlogs.get(&listed.id)) {
                (Some(queue), Some(_)) => queue.configure(listed, context),
                (None, Some(_)) => {
                    let queue = Queue::new(listed, !opened_here.contains(&listed.id), context);
                    let queue = self.queues.entry(listed.id).or_insert(Box::new(queue));
                    leases::restore_locks(queue, context);
                    queue.paused_until =
                        self.recalling.values().copied().fold(self.names.last_replacement, Index::max);
                }
                (_, None) => {
                    let from = opening_offset(listed, context);
                    changes.push((listed.id, Change::Open(from.0)));
                    skip_older_copies(listed.id, from, context);
                    let ttl_ms = listed.config.ttl_ms;
                    let first = TtlChange { ttl_ms, initial_ttl_ms: ttl_ms };
                    changes.push((listed.id, Change::SetTtl(first)));
                    self.unopened.push((listed.clone(), from));
                }
            }
        }
        for (id, change) in changes {
            context.commands.add_for_queue(id, change);
            self.opening = Some(context.entry);
        }
    }

    /// Returns the reply if it is to wait for the commands so far; `None` if the request is answered otherwise.
    fn handle(
        &mut self,
        id: RequestId,
        request: Request,
        topic: Listing<'_>,
        context: &mut TurnContext<'_>,
    ) -> Result<Option<Reply>, Error> {
        if self.postpones(&request, context) {
            self.postponed.push((id, request));
            return Ok(None);
        }
        match request.operation {
            Some(Operation::Recall(recall)) => Ok(Some(Reply::Changed(self.recall(recall, context)?))),
            Some(Operation::FindJobs(new)) => {
                Ok(Some(Reply::FoundJobs(self.names.find_jobs(&new, context.state))))
            }
            Some(Operation::ChangeJob(change)) => {
                Ok(Some(Reply::Changed(self.change_job(&change, context)?)))
            }
            Some(Operation::QueryJobs(query))
                if request.queue == NO_QUEUE || self.queues.contains_key(&request.queue) =>
            {
                self.waits.query(id, request.queue, query, &self.queues, context);
                Ok(None)
            }
            _ => self.handle_in_queue(id, request, topic, context),
        }
    }

    /// The part of [`Leader::handle`] for the requests that need an open queue.
    fn handle_in_queue(
        &mut self,
        id: RequestId,
        request: Request,
        topic: Listing<'_>,
        context: &mut TurnContext<'_>,
    ) -> Result<Option<Reply>, Error> {
        let Some(queue) = self.queues.get_mut(&request.queue) else {
            if topic.queues.iter().any(|listed| listed.id == request.queue) {
                self.postponed.push((id, request));
                return Ok(None);
            }
            return Err(context.unlisted(request.queue, topic));
        };
        if matches!(&request.operation, Some(Operation::Acknowledge(acks)) if queue.awaits_key(acks, context))
        {
            self.postponed.push((id, request));
            return Ok(None);
        }
        let at_once = match request.operation.ok_or_else(unknown_request)? {
            Operation::Pull(pull) => return queue.pull(id, pull, context),
            Operation::Acknowledge(acks) => {
                return Ok(Some(Reply::Acknowledged(queue.acknowledge(&acks, context))));
            }
            Operation::Settle(which) => {
                return Ok(Some(Reply::Changed(queue.cancel(&which.offsets, context)?)));
            }
            Operation::Discard(which) => {
                return Ok(Some(Reply::Changed(queue.discard_dead(&which, context))));
            }
            Operation::ReleaseLocks(which) => {
                return Ok(Some(Reply::Changed(queue.release_locks(&which.offsets, context))));
            }
            Operation::Redrive(which) => return Ok(self.sweeps.redrive(id, queue, which.offsets, context)),
            Operation::Purge(only_dead) => return Ok(self.sweeps.purge(id, queue, only_dead, context)),
            Operation::ChangeIf(change) => return change_if(id, change, queue, &mut self.sweeps, context),
            Operation::Restart(from) => {
                queue.restart(Offset(from), context)?;
                self.opening = Some(context.entry);
                return Ok(Some(Reply::Changed(0)));
            }
            Operation::CountDiscards(discards) => {
                queue.count_discards(discards, context);
                Reply::Changed(0)
            }
            Operation::Resolve(decision) => {
                return Ok(Some(Reply::Changed(resolve(queue, decision, context)?)));
            }
            Operation::RollBackProvisionally(rollback) => {
                return Ok(Some(Reply::Changed(roll_back_provisionally(queue, rollback, context)?)));
            }
            Operation::Recall(_)
            | Operation::FindJobs(_)
            | Operation::ChangeJob(_)
            | Operation::QueryJobs(_) => {
                unreachable!("the leader itself has taken this request")
            }
            Operation::ReportProgress(note) => {
                job_status::note_progress(queue, note).map(|()| Reply::Changed(1))?
            }
            Operation::WantFilter(text) => Reply::Changed(queue.grant_filter(text, context.now_ms()).into()),
            Operation::Describe(is_use) => Reply::Described(Box::new(describe(queue, is_use, context))),
            Operation::SetPrefetch(change) => queue.set_prefetch(&change, context),
            Operation::Borrow(borrow) => Reply::Lent(queue.lend(borrow, context)),
            Operation::Lend(loan) => Reply::Changed(queue.permits.take_loan(loan, context)),
            Operation::Peek(peek) => Reply::Peeked(list_records(queue, &peek, context)),
        };
        context.reply(id, at_once);
        Ok(None)
    }

    /// Tells the shell how the queues stand: now and then, and at once when there are new records to pass on.
    fn summarize(&mut self, context: &mut TurnContext<'_>) {
        let now_ms = context.now_ms();
        let news = self.queues.values_mut().map(|queue| std::mem::take(&mut queue.has_more_to_pass_on));
        let is_urgent = news.fold(false, |any, has_news| any | has_news);
        if *self.summaries_due_ms.get_or_insert(now_ms + SUMMARY_INTERVAL_MS) > now_ms && !is_urgent {
            return;
        }
        self.summaries_due_ms = None;
        let summaries = Vec::from_iter(self.queues.values_mut().map(|queue| summary_of(queue, context)));
        if summaries != self.summaries || is_urgent {
            self.summaries.clone_from(&summaries);
            context.outputs.push(Output::Summaries(summaries));
        }
    }

    /// Refuses all requests that wait.
    pub fn abandon(mut self, refusal: &Error, outputs: &mut Vec<Output>) {
        let unknown =
            Error::OutcomeUnknown { why: "this replica stopped leading before the change was committed" };
        for (_, Answer { id, is_repeatable, .. }) in self.answers {
            outputs
                .push(Output::Reply(id, Err(if is_repeatable { refusal.clone() } else { unknown.clone() })));
        }
        self.postponed.into_iter().for_each(|(id, _)| outputs.push(Output::Reply(id, Err(refusal.clone()))));
        self.waits.refuse(refusal, outputs);
        for queue in self.queues.into_values() {
            self.sweeps.refuse(queue.id, refusal, outputs);
            queue.abandon(refusal, outputs);
        }
    }
}

/// The refusal of a request from a broker of a later version.
fn unknown_request() -> Error {
    Error::Unimplemented { what: "this request about a queue".to_owned() }
}

/// The id of the topic's queue that is an AMQP stream.
fn stream_of(listing: Listing<'_>, context: &TurnContext<'_>) -> Option<u64> {
    let topic = context.image.topic(listing.name)?;
    let declared = context.image.declared_queue(topic)?;
    declared.is_stream().then(|| topic.queues[DeclaredQueue::GROUP].id)
}

/// Keeps a new queue from delivering the records before its start that were carried forward for other queues.
fn skip_older_copies(queue: u64, from: Offset, context: &mut TurnContext<'_>) {
    // A replica that has missed entries may be opening the very queue for which the copies were made.
    if context.state.is_complete() {
        for copies in context.state.copies_of_records_below(from) {
            context.commands.add(queue, Change::Settle(()), copies);
        }
    }
}

/// The offset at which a queue without a backlog in this partition begins.
fn opening_offset(listed: &QueueOfTopic, context: &TurnContext<'_>) -> Offset {
    // A replica that has missed entries may have missed the queue's opening, and must skip no record.
    if context.quorum >= listed.later_quorums_from || !context.state.is_complete() {
        return context.offsets.start;
    }
    match listed.start_offsets.get(&context.quorum.0) {
        Some(offset) => Offset(*offset).min(context.offsets.end).max(context.offsets.start),
        None if listed.config.starts_at_latest => context.offsets.end,
        None => context.offsets.start,
    }
}
