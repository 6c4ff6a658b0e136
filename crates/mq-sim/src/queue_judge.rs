//! Judges the queues. The judge sees what goes into each engine and what comes out, also replies that never arrive.
//!
//! | rule | |
//! |---|---|
//! | Q1 | A job leaves its queue only by an ack, a death or an operator, however short the built-in retention is. |
//! | Q2 | A job that has ended does not come back. So a leader answers no pull that arrives after it was replaced. |
//! | Q3 | A job has one valid lock, and only that lock's acks count. None counts for a job that was never delivered, or without its secret. |
//! | Q4 | With key order, a job is delivered only after all earlier ones of its key have ended. An accept that waits for its commit has ended nothing. |
//! | Q5 | Attempts never fall, and count only deliveries that a worker has failed: never a broker that is down, a released lock, a postponement, or a job that a resumed session does not name. A job that was released as often as its limit allows does not come back. |
//! | Q6 | A delivery that is not called redelivered is the first. |
//! | Q7 | Nothing is delivered before its time. |
//! | Q8 | What is delivered is at its location, and is no copy taken for a job of its own. |
//! | Q9 | Replicas that have applied the same entries have the same state. |
//! | Q10 | No job expires or is pushed out while a consumer has credit for it. |
//! | Q11 | A job goes to the highest priority that has credit. A single consumer holds jobs alone. |
//! | Q12 | A pull that comes after a job was given back gets no later job before it. |
//! | Q13 | A job is not delivered again after its time to live, however often it was copied. |
//! | Q14 | A leader counts each job that it discards, under a cause that the job had, and all that brokers report. |
//! | Q15 | The jobs that one leader has rejected are in that order by their times of death, and then their offsets. |
//! | Q16 | No batch is refused while a consumer can use its credit, or before a new leader can have heard of the consumers. |
//! | Q17 | A worker is told that its job is accepted only if a leader has said so. |
//! | Q18 | A worker that has given a job back gets no other while it still has the lock. |
//! | Q19 | A job is given up only when its own failures reach the limit, or after four further attempts. |
//! | Q20 | A queue's time to live does not apply to the jobs that were stored before it was set. |
//! | Q21 | A broker withholds jobs from a worker for at most 2 s in 30 s. No worker finds a queue empty whose job has been due, and first of its key, for 2 s. |
//! | Q22 | No lock outlives its session, which ends one lease after its stream is detached or its leader has changed. |
//! | Q23 | A session that is resumed in time keeps the jobs that it names, also at a new leader and against its stale streams. |
//! | Q24 | A lock ends at once if an operator releases it, or a resumed session does not name it. |
//! | Q25 | No job is isolated before its last attempt, or gets more than five further attempts. |
//! | Q26 | Cleanup deletes no record that a group has yet to read. `clients/jobs/cleanup` judges this rule. |
//! | Q27 | A worker's next pull tells it of each lock that it has lost, and of no other. |
//! | Q28 | A job that was given back goes to another worker of the same priority, if one waits. |
//!
//! While injected memory pressure limits a leader's locks or fills its backlogs, Q10, Q16 and Q21 do not expect credit to get
//! jobs. Full backlogs also give no priorities, so Q12 does not expect the order of the jobs that were there meanwhile.
//!
//! A replica from which corruption has hidden entries delivers settled jobs again. Once one has led, only Q9 is judged.

mod account;
mod acks;
mod consumers;
mod deaths;
mod deliveries;
mod losses;
mod memory;
mod refusals;
mod reports;
mod sessions;
mod states;
mod tenure;
mod waits;

use crate::broker::broker_id;
use crate::event_queue::{BrokerIndex, Incarnation};
use crate::job::{JOBS, Job, JobOptions, QUEUES};
use crate::payload;
use crate::run_config::RunConfig;
use account::{Account, DiscardReport, Moment};
use memory::Memory;
use mq_engine::{Effect, Engine, Input, PartitionView};
use mq_log::{MemDisk, Reader};
use mq_model::Now;
use mq_model::api::{self, Outcome, RequestId};
use mq_model::image::Image;
use mq_model::queues::{
    ConditionalAction, ConsumerId, Offsets, Operation, Pull, Pulled, Reply, Role, Selection, Verdict,
};
use mq_types::{BrokerId, QuorumId};
pub(crate) use reports::Report;
use std::collections::{BTreeMap, BTreeSet};
use tenure::Tenure;

/// One turn of an engine with the partition of the jobs.
pub(crate) struct Scene<'a> {
    pub(crate) process: (BrokerIndex, Incarnation),
    pub(crate) now: Now,
    pub(crate) now_us: u64,
    /// The view before the turn.
    pub(crate) view: Option<&'a PartitionView>,
    pub(crate) reader: Option<&'a Reader<MemDisk>>,
}

/// A request that an engine has got and not answered.
#[derive(Debug)]
struct Pending {
    asked: Asked,
    at_us: u64,
    now: Now,
    high_watermark: u64,
    /// The newest term in which a leader had served by then.
    newest_term: u64,
    /// Whether the leader may end this pull because of other news about its consumer.
    may_be_cut_short: bool,
}

#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "most requests are of the large kind")]
enum Asked {
    Produce(Vec<Job>),
    Queue(usize, Operation),
}

#[derive(Debug)]
pub(crate) struct QueueJudge {
    pub(crate) quorum: Option<QuorumId>,
    ids: [Option<u64>; 2],
    is_compacted: bool,
    /// See [`JobOptions::ttl_from`].
    ttl_from: Option<u64>,
    has_ranked_workers: bool,
    has_wrong_clocks: bool,
    are_clocks_believed: bool,
    pending: BTreeMap<((BrokerIndex, Incarnation), RequestId), Pending>,
    /// The queues and offsets of the accepts that the engine of this turn has still not answered at its end.
    waiting_accepts: BTreeSet<(usize, u64)>,
    /// The jobs that were acknowledged or delivered, by offset, and since when that is known.
    jobs: BTreeMap<u64, (Job, u64)>,
    /// When the batch of each job that was acknowledged has reached the leader.
    produced_at_us: BTreeMap<u64, u64>,
    /// When each job with a time to live expires, if it was delivered from its original.
    expires_at_ms: BTreeMap<u64, i64>,
    offsets_by_id: BTreeMap<u16, u64>,
    keys_and_offsets: BTreeSet<(u16, u64)>,
    accounts: [Account; 2],
    /// When each consumer has last left or lost a reply, and when each broker was last said to be down.
    upset_at_us: BTreeMap<ConsumerId, u64>,
    down_at_us: BTreeMap<u32, u64>,
    /// The consumers that have left, and whether each has failed.
    gone: BTreeMap<ConsumerId, bool>,
    memories: BTreeMap<(BrokerIndex, Incarnation), Memory>,
    /// The brokers that any image has assigned the partition to. A leader's image may be an old one.
    assigned_brokers: BTreeSet<BrokerId>,
    election_timeout_ms: u64,
    /// When a leader has last given up all its locks.
    abandoned_at_us: u64,
    /// The latest time that a leader's wall clock has shown.
    wall_ms_max: i64,
    /// The wall time that the leader of each term has last shown; `None`: its clock was set back.
    wall_ms_by_term: BTreeMap<u64, Option<i64>>,
    /// When the leader of each term has first summarized its queues.
    summarized_at_us: BTreeMap<u64, u64>,
    /// Since when the leader of each term has served, by its monotonic clock.
    serves_since_ms: BTreeMap<u64, u64>,
    /// By term.
    tenures: BTreeMap<u64, Tenure>,
    newest_term: u64,
    has_incomplete_leader: bool,
    pub(crate) violation: Option<String>,
}

impl QueueJudge {
    pub(crate) fn new(config: &RunConfig, options: JobOptions) -> QueueJudge {
        QueueJudge {
            quorum: None,
            ids: [None; 2],
            is_compacted: config.compaction.is_some(),
            ttl_from: options.ttl_from,
            has_ranked_workers: options.has_ranked_workers,
            has_wrong_clocks: config.has_wrong_clocks(),
            are_clocks_believed: config.are_clocks_believed(),
            pending: BTreeMap::new(),
            waiting_accepts: BTreeSet::new(),
            jobs: BTreeMap::new(),
            produced_at_us: BTreeMap::new(),
            expires_at_ms: BTreeMap::new(),
            offsets_by_id: BTreeMap::new(),
            keys_and_offsets: BTreeSet::new(),
            accounts: options.queues.map(Account::new),
            upset_at_us: BTreeMap::new(),
            down_at_us: BTreeMap::new(),
            gone: BTreeMap::new(),
            memories: BTreeMap::new(),
            assigned_brokers: BTreeSet::new(),
            election_timeout_ms: config.election_timeout_ms,
            abandoned_at_us: 0,
            wall_ms_max: 0,
            wall_ms_by_term: BTreeMap::new(),
            summarized_at_us: BTreeMap::new(),
            serves_since_ms: BTreeMap::new(),
            tenures: BTreeMap::new(),
            newest_term: 0,
            has_incomplete_leader: false,
            violation: None,
        }
    }

    /// Returns the partition of the jobs if this is the first image that has it.
    pub(crate) fn observe_image(&mut self, image: &Image) -> Option<QuorumId> {
        let topic = image.topic(JOBS)?;
        for (id, name) in self.ids.iter_mut().zip(QUEUES) {
            *id = id.or(topic.queues.get(name).map(|queue| queue.id));
        }
        let quorum = topic.partitions[0].quorum;
        let replicas = image.assignment(quorum).into_iter().flat_map(|assignment| &assignment.replicas);
        self.assigned_brokers.extend(replicas.map(|assigned| assigned.replica.broker()));
        self.quorum.replace(quorum).is_none().then_some(quorum)
    }

    pub(crate) fn before_turn(&mut self, scene: &Scene<'_>, inputs: &[Input]) {
        for input in inputs {
            self.note_pressure(input, scene);
            match input {
                Input::PeerDown { broker } => {
                    self.down_at_us.insert(broker.0, scene.now_us);
                    self.note_cut_short(|presence| presence.consumer.broker == broker.0);
                }
                // Jobs that cannot be read wait for the disk.
                Input::Scanned { outcome: Err(_), .. } => {
                    self.tenures.values_mut().for_each(|tenure| tenure.ready_since_ms.clear());
                }
                Input::Request { id, request } if Some(request.quorum()) == self.quorum => {
                    let Some(asked) = self.arrived(request, scene) else { continue };
                    let high_watermark = scene.view.map_or(0, |view| view.high_watermark.0);
                    let (at_us, now, newest_term) = (scene.now_us, scene.now, self.newest_term);
                    let pending =
                        Pending { asked, at_us, now, high_watermark, newest_term, may_be_cut_short: false };
                    self.pending.insert((scene.process, *id), pending);
                }
                _ => {}
            }
        }
    }

    /// Notes what a request may do from now on, even if it is never answered.
    fn arrived(&mut self, request: &api::Request, scene: &Scene<'_>) -> Option<Asked> {
        let request = match request {
            api::Request::Produce(produce) => {
                return Some(Asked::Produce(
                    payload::decoded(produce.batch.batch()).map(|it| Job::of(&it)).collect(),
                ));
            }
            api::Request::DeleteRecords { before: Some(before), .. } => {
                self.accounts
                    .iter_mut()
                    .for_each(|account| account.purged_below = account.purged_below.max(before.0));
                return None;
            }
            api::Request::Queue { request, .. } => request,
            _ => return None,
        };
        let (queue, operation) =
            (self.ids.iter().position(|id| *id == Some(request.queue))?, request.operation.clone()?);
        // A redrive is judged by what it may do, and a condition only narrows that.
        let operation = match operation {
            Operation::ChangeIf(change) if change.action() == ConditionalAction::Redrive => {
                Operation::Redrive(Offsets { offsets: change.offsets })
            }
            other => other,
        };
        if let Operation::Acknowledge(acks) = &operation {
            let term = scene.view.filter(|view| view.serving).map(|view| view.term.0);
            self.note_returns(queue, acks, Moment { at_us: scene.now_us, now: scene.now, term });
        }
        self.accounts[queue].arrived(&operation);
        if let Operation::SetPrefetch(change) = &operation {
            self.note_cut_short(|presence| presence.consumer == change.consumer);
        }
        if let Operation::Pull(pull) = &operation
            && let Some(presence) = &pull.presence
        {
            self.accounts[queue].session_arrived(presence, scene.now_us);
            self.note_cut_short(|other| {
                other.consumer == presence.consumer
                    || other.session.zip(presence.session).is_some_and(|(other, own)| other.id == own.id)
            });
        }
        if let Operation::Pull(pull) = &operation
            && let Some(presence) = &pull.presence
            && (presence.role() == Role::Gone || presence.answered + 1 < presence.sequence)
        {
            self.upset_at_us.insert(presence.consumer, scene.now_us);
            self.gone.extend(
                (presence.role() == Role::Gone).then_some((presence.consumer, !presence.is_interrupted)),
            );
        }
        Some(Asked::Queue(queue, operation))
    }

    pub(crate) fn after_turn(&mut self, scene: &Scene<'_>, engine: &Engine, effects: &[Effect]) {
        let Some(quorum) = self.quorum else { return };
        let mut view = scene.view;
        for effect in effects {
            match effect {
                Effect::Publish { quorum: of, view: new } if *of == quorum => view = Some(new),
                Effect::Queues { summaries, .. } if summaries.is_empty() => {
                    self.abandoned_at_us = scene.now_us;
                }
                _ => {}
            }
        }
        let views = [scene.view, view].into_iter().flatten();
        if let Some(serving) = views.clone().rfind(|view| view.serving) {
            self.newest_term = self.newest_term.max(serving.term.0);
            self.serves_since_ms.entry(serving.term.0).or_insert(scene.now.monotonic_ms);
            let wall_ms = scene.now.wall_ms;
            let shown_ms = self.wall_ms_by_term.entry(serving.term.0).or_insert(Some(wall_ms));
            *shown_ms = shown_ms.is_some_and(|before_ms| before_ms <= wall_ms).then_some(wall_ms);
            self.wall_ms_max = self.wall_ms_max.max(scene.now.wall_ms);
            self.has_incomplete_leader |=
                engine.queue_state(quorum).is_some_and(|state| !state.is_complete());
        }
        let end = views.map(|view| view.high_watermark.0).max().unwrap_or(0);
        self.note_waiting(scene, effects, end);
        let steady =
            scene.view.zip(view).filter(|(old, new)| old.serving && new.serving && old.term == new.term);
        let moment = Moment { at_us: scene.now_us, now: scene.now, term: steady.map(|(old, _)| old.term.0) };
        self.follow_tenure(scene, effects, moment);
        self.follow_shortages(scene, engine, quorum);
        for effect in effects {
            let judged = match effect {
                Effect::Reply { id, outcome } => {
                    let pending =
                        self.pending.remove(&(scene.process, *id)).filter(|_| !self.has_incomplete_leader);
                    pending.map_or(Ok(()), |pending| self.answered(&pending, outcome, moment, scene))
                }
                Effect::Queues { quorum: of, summaries } if *of == quorum && !self.has_incomplete_leader => {
                    if let Some(term) = moment.term {
                        self.summarized_at_us.entry(term).or_insert(moment.at_us);
                    }
                    summaries.iter().try_for_each(|summary| self.check_discards(summary, moment))
                }
                _ => Ok(()),
            };
            if let Err(what) = judged {
                self.violation.get_or_insert(format!("{what} (broker {})", broker_id(scene.process.0)));
            }
        }
    }

    /// Notes what the requests may have done that wait at this engine, whose committed records end at `end`.
    fn note_waiting(&mut self, scene: &Scene<'_>, effects: &[Effect], end: u64) {
        self.waiting_accepts.clear();
        let of_process = (scene.process, RequestId(0))..=(scene.process, RequestId(u64::MAX));
        for ((_, request), pending) in self.pending.range(of_process) {
            let Asked::Queue(queue, operation) = &pending.asked else { continue };
            self.accounts[*queue].may_reach(operation, end);
            if let Operation::ReleaseLocks(which) = operation {
                self.accounts[*queue].may_unlock(&which.offsets, scene.now_us);
            }
            if let Operation::Acknowledge(acks) = operation
                && !effects.iter().any(|effect| matches!(effect, Effect::Reply { id, .. } if id == request))
            {
                let accepts = acks.acks.iter().filter(|ack| ack.verdict() == Verdict::Accept);
                let tokens = accepts.flat_map(|ack| &ack.tokens);
                self.waiting_accepts.extend(tokens.map(|token| (*queue, token.offset)));
            }
        }
    }

    fn answered(
        &mut self,
        pending: &Pending,
        outcome: &Outcome,
        moment: Moment,
        scene: &Scene<'_>,
    ) -> Result<(), String> {
        let (queue, operation, reply) = match (&pending.asked, outcome) {
            (Asked::Produce(jobs), Ok(api::Reply::Produced(produced))) => {
                let offsets = produced.base_offset.expect("a majority has acknowledged").0..;
                self.produced_at_us
                    .extend(offsets.clone().zip(jobs).map(|(offset, _)| (offset, pending.at_us)));
                return offsets
                    .zip(jobs)
                    .try_for_each(|(offset, job)| self.found(offset, *job, moment.at_us));
            }
            (Asked::Produce(_), Err(api::Error::QueueFull { .. })) => {
                return self.check_refusal(pending, moment);
            }
            (Asked::Queue(queue, operation), Ok(api::Reply::Queue(reply))) => (*queue, operation, reply),
            _ => return Ok(()),
        };
        let judged = match (operation, reply) {
            (Operation::Pull(_), _) if moment.term.is_some_and(|term| term < pending.newest_term) => {
                Err(format!("Q2: a pull is answered at {moment:?}, after term {}", pending.newest_term))
            }
            (Operation::Pull(pull), Reply::Pulled(pulled)) => {
                self.pulled(queue, (pull, pulled), pending, moment, scene)
            }
            (Operation::Acknowledge(acks), Reply::Acknowledged(lost)) => {
                self.note_committed_locks(pending.at_us, moment);
                acks.acks.iter().try_for_each(|ack| {
                    let mut tokens = ack.tokens.iter();
                    tokens.try_for_each(|token| {
                        self.acknowledged(queue, (*token, ack), lost.tokens.contains(token), pending, moment)
                    })
                })
            }
            (Operation::Peek(peek), Reply::Peeked(peeked)) => {
                let listed = peeked.items.iter().try_for_each(|item| {
                    if matches!(peek.selection(), Selection::Ready | Selection::Parked) {
                        self.check_wait(queue, item, moment)?;
                    }
                    self.check_lock_ended(queue, item, moment)?;
                    self.check_spared(queue, item, moment)
                });
                let ordered = listed.and_then(|()| self.check_order_of_deaths(queue, &peeked.items));
                ordered.and_then(|()| self.peeked(queue, peek, &peeked.items, pending.at_us))
            }
            (Operation::CountDiscards(discards), _) => {
                let report =
                    DiscardReport { arrived_at_us: pending.at_us, answered: moment, count: discards.count };
                self.accounts[queue].reported_discards.push(report);
                Ok(())
            }
            (Operation::ReleaseLocks(which), _) => {
                self.note_unlocked(queue, &which.offsets, pending.at_us, moment);
                Ok(())
            }
            (_, Reply::Changed(_)) => {
                self.changed(queue, operation, pending.high_watermark, moment);
                Ok(())
            }
            _ => Ok(()),
        };
        judged.map_err(|what| format!("{what} in queue {:?}", QUEUES[queue]))
    }

    fn pulled(
        &mut self,
        queue: usize,
        (pull, pulled): (&Pull, &Pulled),
        pending: &Pending,
        moment: Moment,
        scene: &Scene<'_>,
    ) -> Result<(), String> {
        self.heard(queue, (pull, pulled), pending, moment);
        self.check_losses(queue, (pull, pulled), pending.at_us, moment)?;
        self.note_empty_pull(queue, (pull, pulled), pending, moment);
        if let Some(presence) = pull.presence.as_ref().filter(|_| !pulled.is_unknown) {
            self.session_heard(queue, presence, pending.at_us, moment);
        }

        pulled.deliveries.iter().try_for_each(|delivery| {
            self.read(delivery, scene)?;
            self.check_expiry(queue, delivery, moment)?;
            self.check_receiver(queue, delivery.token, pull, moment)?;
            self.check_given_back(queue, delivery.token, pull, moment)?;
            self.check_last_holder(queue, delivery.token, pull, moment, scene)?;
            self.check_returned(queue, delivery.token, pending.at_us)?;
            self.delivered(queue, delivery, (pull, pulled), pending.at_us, moment)
        })
    }

    /// Whether the leader of this term has had a job from its append on. One that gives up its locks begins anew.
    fn is_produced_to(&self, term: u64, offset: u64) -> bool {
        let times_us = self.summarized_at_us.get(&term).zip(self.produced_at_us.get(&offset));
        times_us.is_some_and(|(since_us, at_us)| *at_us > self.abandoned_at_us.max(*since_us))
    }

    /// Notes that a job has this offset.
    fn found(&mut self, offset: u64, job: Job, now_us: u64) -> Result<(), String> {
        let (known, _) = *self.jobs.entry(offset).or_insert((job, now_us));
        let known_offset = *self.offsets_by_id.entry(job.id).or_insert(offset);
        self.keys_and_offsets.extend(job.key.map(|key| (key, offset)));
        match (known, known_offset) == (job, offset) {
            true => Ok(()),
            false => Err(format!(
                "Q8: {job:?} of offset {known_offset} turns up at offset {offset}, which has {known:?}"
            )),
        }
    }
}
