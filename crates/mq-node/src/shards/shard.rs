//! The thread of a shard, which gives the engine all waiting inputs in one turn, and carries out the effects in order.

use crate::clock::{self, Clock};
use crate::local::Local;
use crate::options::{FatalError, FatalHook};
use crate::peers::Peers;
use crate::replicas::Replicas;
use crate::security::Security;
use crate::shards::events;
use crate::shards::inbox::{ClientRequest, CloseOnDrop, Inbox, InboxContents, Permits, StopMode};
use crate::shards::loans;
use crate::shards::read_pacer::ReadPacer;
use crate::shards::writer::Writer;
use crate::upkeep::compaction::{self, CompactionJob};
use crate::upkeep::corrupt_ranges::CorruptRanges;
use crate::upkeep::healing::HealingJob;
use mq_engine::{Effect, Engine, Event, Input, LogReadId};
use mq_log::{OsDisk, PersistError, ReadError, Reader};
use mq_model::Now;
use mq_model::api::{self, Reply, RequestId};
use mq_types::compaction::CompactionReport;
use mq_types::{Index, QuorumId, ReplicaId, ShardId};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::{Sender, SyncSender};
use std::time::Instant;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

/// An engine, and everything that its thread needs to run it.
pub(crate) struct Shard {
    pub(crate) shard: ShardId,
    pub(crate) engine: Engine,
    pub(crate) writer: Writer,
    pub(crate) peers: Arc<Peers>,
    pub(crate) security: Arc<Security>,
    pub(crate) read_pacer: Arc<ReadPacer>,
    pub(crate) compaction_orders: SyncSender<CompactionJob>,
    pub(crate) healing_jobs: Sender<HealingJob>,
    /// Called when the disk has failed.
    pub(crate) fatal: FatalHook,
    pub(crate) scans: Arc<crate::reads::scans::ScanReader>,
    pub(crate) replicas: Arc<Replicas>,
    pub(crate) corrupt_ranges: Arc<CorruptRanges>,
    pub(crate) clock: Arc<Clock>,
    /// Runs the log reads that the engine asks for.
    pub(crate) runtime: Handle,
    /// The zero point of the engine's monotonic time.
    pub(crate) started_at: Instant,
    pub(crate) pending: PendingRequests,
}

/// Client requests that the engine has received and not replied to yet.
#[derive(Default)]
pub(crate) struct PendingRequests {
    last_request: u64,
    requests: BTreeMap<RequestId, PendingRequest>,
    /// The permits of batches that have their reply before they are written (`Acks::None`). They are kept until the
    /// round ends, or a slow disk would let more batches into memory than the budget allows.
    unwritten: Vec<Permits>,
}

struct PendingRequest {
    reply_to: oneshot::Sender<api::Outcome>,
    /// The partition of the batch to append, and its size in bytes; `None` for other requests.
    batch: Option<(QuorumId, u64)>,
    permits: Permits,
    submitted_at: Instant,
}

impl Shard {
    /// Runs until the shard has stopped as its `StopMode` says, or until the disk fails.
    pub(crate) fn run(mut self) -> Result<(), PersistError> {
        let inbox = Arc::clone(self.inbox());
        let _close = CloseOnDrop(Arc::clone(&inbox));
        let result = self.run_turns(&inbox);
        let result = result.and_then(|()| self.writer.close());
        if let Err(error) = &result {
            // Requests that wait in the inbox fail now. The hook normally does not return, so `_close` would come too
            // late for them. Requests that depend on the failed write stay without a reply.
            inbox.close();
            (self.fatal)(FatalError { shard: self.shard, error });
        }
        result
    }

    /// Alternates between turns of the engine and rounds of writes. Inputs that come during a round wait for the next
    /// turn, and their writes share the next round. Writing on a second thread would let turns and rounds overlap, but
    /// turns are short, and two more thread switches for every reply cost more.
    fn run_turns(&mut self, inbox: &Inbox) -> Result<(), PersistError> {
        let mut stop: Option<StopMode> = None;
        // The first turn has no inputs. In it, the engine acts on what recovery has found.
        let mut contents = InboxContents::default();
        let (mut hand_over, mut received) = (None, Vec::new());
        loop {
            if stop.is_some() && self.pending.requests.is_empty() {
                // A follower would never be quiet while its leader sends more.
                contents.inputs.retain(|input| !matches!(input, Input::Peer(_)));
            }
            stop = contents.stop.or(stop);
            hand_over = contents.hand_over.take().or(hand_over);
            received.append(&mut contents.received);
            self.turn(contents);
            hand_over.take_if(|_| self.engine.has_handed_over());
            if self.should_stop(stop) {
                return Ok(());
            }
            let delay = self.writer.round_delay();
            if !delay.is_zero() {
                #[expect(clippy::disallowed_methods, reason = "the inputs of this time should share a turn")]
                std::thread::sleep(delay);
                contents = inbox.take_now();
                continue;
            }
            let done = self.writer.round()?;
            self.pending.unwritten.clear();
            received.clear();
            contents = if done.is_empty() { inbox.take() } else { inbox.take_now() };
            contents.inputs.splice(0..0, done);
        }
    }

    fn should_stop(&self, stop: Option<StopMode>) -> bool {
        match stop {
            None => false,
            Some(StopMode::Now) => true,
            Some(StopMode::Drain(_)) if self.engine.is_quiet() => {
                let requests = self.pending.requests.len();
                assert_eq!(requests, 0, "a quiet engine has replied to all requests");
                true
            }
            Some(StopMode::Drain(deadline)) if Instant::now() >= deadline => {
                let requests = self.pending.requests.len();
                tracing::warn!(shard = %self.shard, requests, "stopping with requests in flight");
                true
            }
            Some(StopMode::Drain(_)) => false,
        }
    }

    /// One turn of the engine, and further ones for the results of its scans and for a stop.
    fn turn(&mut self, contents: InboxContents) {
        self.replicas.metrics.observe_turn(self.shard, contents.requests.len() + contents.inputs.len());
        let (state_before, alarmed_before) = (self.engine.state_bytes(), self.engine.alarmed_brokers());
        let mut inputs = contents.inputs;
        for input in &inputs {
            if let Input::Image(image) = input {
                self.writer.follow(image);
            }
        }
        inputs.extend(contents.requests.into_iter().map(|client| self.pending.register(client)));
        let effects = self.engine.turn(self.now(), inputs);
        let scanned = self.carry_out(effects);
        if !scanned.is_empty() {
            // New records are delivered now, instead of after the sync of the next round.
            let effects = self.engine.turn(self.now(), scanned);
            let scanned = self.carry_out(effects);
            self.inbox().push(scanned);
        }
        self.replicas.metrics.set_sleeping(self.shard, self.engine.sleeping_count());
        if self.engine.state_bytes() != state_before {
            self.replicas.memory.gauge.set_state(self.shard, self.engine.state_bytes());
        }
        if self.shard == ShardId(0) && self.engine.alarmed_brokers() != alarmed_before {
            self.replicas.memory.gauge.set_alarmed_brokers(self.engine.alarmed_brokers());
        }
        if contents.stop.is_none() {
            return;
        }
        // The stop has a turn of its own, so that requests which came before it are still handled.
        let effects = self.engine.turn(self.now(), vec![Input::Stop]);
        let scanned = self.carry_out(effects);
        self.inbox().push(scanned);
    }

    /// Hands a job to the compaction thread. If too many arrive at once, a pass fails, and a hurried pass keeps its place.
    fn compact(&self, job: CompactionJob) {
        if self.compaction_orders.try_send(job.clone()).is_err()
            && let CompactionJob::Pass(order) = job
        {
            compaction::tell_engine(&self.replicas.inboxes, &order, CompactionReport::Failed);
        }
    }

    /// Runs a task until it ends or the broker stops.
    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.runtime.spawn(self.replicas.stopping.clone().run_until_cancelled_owned(task));
    }

    fn local(&self) -> Arc<Local> {
        Arc::clone(&self.scans.router.local)
    }

    /// Returns the results of the scans that were done at once.
    fn carry_out(&mut self, effects: Vec<Effect>) -> Vec<Input> {
        let (mut messages, mut to_wake, mut scans) = (Vec::new(), Vec::new(), Vec::new());
        for effect in effects {
            match effect {
                // The write is only queued here. It is made after this turn, and the engine holds back whatever depends
                // on it until it receives `Persisted`.
                Effect::Persist { number, write } => {
                    self.replicas.views.timestamps.note(&write);
                    self.writer.push(number, write);
                }
                Effect::Send { to, message } => messages.push((to, message)),
                Effect::ReadLog { quorum, replica, read, from, until, size_bytes_max } => {
                    self.spawn_read((quorum, replica), read, from..until, size_bytes_max);
                }
                Effect::Compact(order) => self.compact(CompactionJob::Pass(order)),
                Effect::HurryCompaction { quorum, replica } => {
                    self.compact(CompactionJob::Hurry { quorum, replica });
                }
                Effect::Verify { quorum, replica } => self.heal(HealingJob::Verify { quorum, replica }),
                Effect::Heal(order) => self.heal(HealingJob::Heal(order)),
                Effect::Supply { quorum, replica, entries } => {
                    self.heal(HealingJob::Supply { quorum, replica, entries });
                }
                Effect::Scan(scan) => scans.push(scan),
                Effect::Borrow(borrowing) => {
                    self.spawn(loans::borrow(Arc::clone(&self.scans.router), borrowing));
                }
                Effect::Upload(order) => self.spawn(crate::archive::upload(self.local(), order)),
                Effect::Inspect(order) => self.spawn(crate::archive::inspect(self.local(), order)),
                Effect::AskGroups { quorum, settled_until } => {
                    self.replicas.views.cleanups.add(quorum, settled_until);
                }
                Effect::Queues { quorum, summaries } => self.replicas.views.queues.publish(quorum, summaries),
                Effect::Publish { quorum, view } => to_wake.push(self.replicas.views.publish(quorum, view)),
                Effect::Reply { id, outcome } => self.reply(id, outcome),
                Effect::Image(image) => {
                    self.writer.follow(&image);
                    self.security.follow(&self.replicas.images.current(), &image);
                    self.peers.follow_access(&image);
                    self.scans.cache.follow(&self.replicas.images.current(), &image);
                    self.replicas.images.publish(Arc::clone(&image));
                    for (shard, inbox) in self.replicas.inboxes.iter().enumerate() {
                        if shard != usize::from(self.shard.0) {
                            inbox.image(Arc::clone(&image));
                        }
                    }
                }
                Effect::ReplicaDeleted { quorum } => self.replicas.views.remove(quorum),
                Effect::NoteClock(note) => self.clock.store(note),
                Effect::Event(Event::MessageRefused { from, .. })
                    if !self.peers.refused_message(from.broker()) => {}
                Effect::Event(Event::LimitsNear { quorum, warnings }) => {
                    self.replicas.views.near_limits.set(quorum, warnings);
                }
                Effect::Event(event) => {
                    if matches!(event, Event::BecameLeader { .. }) {
                        self.replicas.metrics.leader_changes.inc();
                    }
                    self.corrupt_ranges.follow(&event);
                    events::log(&event, &self.replicas.images.current());
                }
            }
        }
        drop(to_wake);

        // Sent before this shard's round, so that the disks of all brokers sync at the same time.
        self.peers.send(messages);
        self.scans.scan(scans, self.inbox(), &self.runtime)
    }

    fn inbox(&self) -> &Arc<Inbox> {
        &self.replicas.inboxes[usize::from(self.shard.0)]
    }

    fn heal(&self, job: HealingJob) {
        // The thread outlives the shards, unless it has panicked. The replica then stays damaged, and health says so.
        let _ = self.healing_jobs.send(job);
    }

    /// Reads log entries on the blocking pool: a read from the disk is slow, and the shard's other quorums must not
    /// wait.
    fn spawn_read(
        &self,
        (quorum, replica): (QuorumId, ReplicaId),
        read: LogReadId,
        range: std::ops::Range<Index>,
        size_bytes_max: usize,
    ) {
        let reader = self.replicas.views.reader_of(quorum, replica);
        let inbox = Arc::clone(self.inbox());
        let corrupt_ranges = Arc::clone(&self.corrupt_ranges);
        // Followers that lag share the cost: each of them needs all that producers write.
        let view = self.replicas.views.view(quorum);
        let lagging_count =
            view.map_or(0, |view| view.members.iter().filter(|member| !member.in_sync).count());
        let work = move || {
            let read_entries = |reader: Reader<OsDisk>| {
                let entries = reader.entries(range.start, range.end, size_bytes_max);
                match &entries {
                    Err(ReadError::Corrupt(range)) => corrupt_ranges.record(&reader, range),
                    Err(error) => tracing::error!(%quorum, %error, "could not read log entries"),
                    Ok(_) => {}
                }
                entries.ok()
            };
            let entries = reader.and_then(read_entries);
            let size_bytes: usize = entries.iter().flatten().map(|entry| entry.body.len_bytes()).sum();
            inbox.push([Input::LogRead { quorum, replica, read, entries }]);
            size_bytes / lagging_count.max(1)
        };
        if quorum == QuorumId::CONTROLLER {
            self.runtime.spawn_blocking(work); // a broker can do nothing until it has the metadata
        } else {
            let read_pacer = Arc::clone(&self.read_pacer);
            self.runtime.spawn(async move { read_pacer.pace(work).await });
        }
    }

    fn reply(&mut self, id: RequestId, outcome: api::Outcome) {
        let pending = self.pending.requests.remove(&id);
        let pending = pending.unwrap_or_else(|| panic!("request {} has two replies, or never came", id.0));
        if let (Ok(Reply::Produced(produced)), Some((quorum, size_bytes))) = (&outcome, pending.batch) {
            let has_waited = produced.durability == api::Durability::MajorityFsync;
            let commit_took = has_waited.then(|| pending.submitted_at.elapsed());
            self.replicas.metrics.count_produced(
                quorum,
                produced.record_count.into(),
                size_bytes,
                commit_took,
            );
            self.read_pacer.count_produced(size_bytes, commit_took);
            if produced.durability == api::Durability::None {
                self.pending.unwritten.push(pending.permits);
            }
        }
        // The client may have gone, after a timeout or because its connection was closed.
        let _ = pending.reply_to.send(outcome);
    }

    fn now(&self) -> Now {
        let monotonic_ms =
            u64::try_from(self.started_at.elapsed().as_millis()).expect("a process lives no 2^64 ms");
        Now { monotonic_ms, wall_ms: clock::wall_ms() }
    }
}

impl PendingRequests {
    fn register(&mut self, client: ClientRequest) -> Input {
        let ClientRequest { request, reply_to, permits, submitted_at } = client;
        self.last_request += 1;
        let id = RequestId(self.last_request);
        let batch = match &request {
            api::Request::Produce(produce) => {
                Some((produce.quorum, produce.batch.batch().len_bytes() as u64))
            }
            _ => None,
        };
        self.requests.insert(id, PendingRequest { reply_to, batch, permits, submitted_at });
        Input::Request { id, request }
    }
}

#[cfg(test)]
mod tests;
