//! The world of one run: brokers, network, clients and faults, driven by one event queue.
//!
//! A run stays on one thread and in virtual time, so the same seed always gives the same run.

use crate::broker::{Broker, ExitReason, broker_id, broker_index};
use crate::clients::{ClientIo, Clients};
use crate::context::{Outgoing, SimContext};
use crate::disk_loss::DiskLossPolicy;
use crate::event_queue::{BrokerIndex, Event, EventQueue};
use crate::failover::report_down;
use crate::faults::{FaultInjector, Kill};
use crate::history::History;
use crate::named_jobs::JobJudge;
use crate::network::Network;
use crate::queue_judge::QueueJudge;
use crate::random::Random;
use crate::run_config::RunConfig;
use crate::run_stats::RunStats;
use crate::schedules::TickJudge;
use crate::sleep::Lulls;
use crate::sometimes;
use crate::trace;
use crate::transcript::{Transcript, TranscriptDetail};
use mq_engine::Recipient;
use mq_log::MemDisk;
use std::sync::Arc;

/// The world of one run.
pub(crate) struct World {
    pub(crate) config: Arc<RunConfig>,
    pub(crate) context: SimContext,
    pub(crate) brokers: Vec<Broker>,
    pub(crate) network: Network,
    pub(crate) clients: Clients,
    pub(crate) faults: FaultInjector,
    pub(crate) lulls: Lulls,
    /// Draws restart delays and whom clients and brokers hear from.
    pub(crate) random: Random,
}

impl World {
    /// A world before its first event: no process runs, and all disks are empty.
    pub(crate) fn new(config: RunConfig, detail: TranscriptDetail) -> World {
        let config = Arc::new(config);
        let is_printed = detail == TranscriptDetail::Print;
        let context = SimContext {
            queue: EventQueue::default(),
            transcript: Transcript::new(detail),
            history: History::new(
                config.deadlines(),
                is_printed,
                config.compaction.is_some(),
                config.archive.is_some()
                    || config.has_keyed_calls
                    || config.has_schedules
                    || config.named_jobs.is_some(),
            ),
            archive: config.archive.map(|options| crate::archive::ArchiveWorld::new(config.seed, options)),
            queue_judge: config.jobs.map(|options| QueueJudge::new(&config, options)),
            tick_judge: config.has_schedules.then(TickJudge::default),
            job_judge: config.named_jobs.map(|options| JobJudge::new(&config, options)),
            disk_loss: DiskLossPolicy::new(config.moves),
            newest_image: Arc::default(),
            waiting_cleanups: Default::default(),
            borrowings: Vec::new(),
            stats: RunStats { seeds: 1, ..RunStats::default() },
            outgoing: Vec::new(),
        };
        let brokers = (0..config.brokers).map(|broker| Broker::new(broker, &config, MemDisk::new()));
        World {
            brokers: brokers.collect(),
            network: Network::new(config.brokers, config.network, Random::new(config.seed, "network")),
            clients: Clients::new(&config),
            faults: FaultInjector::new(&config),
            lulls: Lulls::draw(&config),
            random: Random::new(config.seed, "world"),
            context,
            config,
        }
    }

    /// Schedules the first events.
    pub(crate) fn start(&mut self) {
        self.start_brokers();
        self.clients.start(&mut self.context);
        self.start_faults();
    }

    pub(crate) fn start_brokers(&mut self) {
        for broker in 0..self.brokers.len() {
            let delay_us = self.random.below(300_000);
            self.context.schedule_after(delay_us, Event::ProcessStart { broker, incarnation: 0 });
        }
    }

    pub(crate) fn start_faults(&mut self) {
        if self.config.lasting_faults.is_some() {
            self.context.schedule_after(0, Event::Look);
        }
        // A quarter of the runs have faults while the cluster is being created.
        let from_us = if self.random.one_in(4) { 0 } else { 6_000_000 };
        self.faults.start(from_us, self.config.clock_jumps, &mut self.context);
    }

    /// Processes events until the given time, or until a violation.
    pub(crate) fn run_until(&mut self, until_us: u64) -> Result<(), String> {
        while let Some(event) = self.context.queue.next(until_us) {
            self.context.queue.check_progress(&event)?;
            self.context.stats.events += 1;
            self.context.step(&trace::event_numbers(&event), || trace::event_text(&event));
            self.happen(event)?;
            if let Some(violation) =
                self.context.history.violation().or_else(|| self.clients.violation.take())
            {
                return Err(violation);
            }
        }
        Ok(())
    }

    /// Ends all faults.
    pub(crate) fn heal(&mut self) {
        self.context.step(&[100], || "the faults are over".to_owned());
        self.context.archive.iter_mut().for_each(|archive| archive.store.heal());
        self.faults.heal(&mut self.brokers, &mut self.network, &mut self.context);
    }

    fn happen(&mut self, event: Event) -> Result<(), String> {
        if let Some(end_us) = self.lulls.postpones(&event, self.context.now_us()) {
            self.context.schedule_at(end_us, event);
            return Ok(());
        }
        match event {
            Event::ProducerTurn { number } => self.with_clients(|clients, io| clients.produce(number, io)),
            Event::ConsumerTurn { number } => self.with_clients(|clients, io| clients.consume(number, io)),
            Event::GroupsTurn => self.with_clients(Clients::run_groups),
            Event::TransactionsTurn => {
                self.with_clients(Clients::run_transactions);
                self.read_ledger_somewhere();
                return self.judge_transactions();
            }
            Event::JobsTurn => {
                self.with_clients(Clients::run_jobs);
                return self.judge_queues();
            }
            Event::PublishersTurn => {
                let io = &mut ClientIo { network: &mut self.network, context: &mut self.context };
                return self.clients.run_publishers(&self.brokers, io);
            }
            Event::DecisionsTurn => {
                let io = &mut ClientIo { network: &mut self.network, context: &mut self.context };
                let quorums = self.clients.run_decisions(&self.brokers, io)?;
                return quorums.into_iter().try_for_each(|quorum| self.compare_queue_states(quorum));
            }
            Event::SchedulesTurn => return self.run_schedules(),
            Event::NamedJobsTurn => return self.run_named_jobs(),
            Event::Tick { .. } => return self.in_broker(event).and_then(|()| self.judge_ticks()),
            Event::Look => self.look(),
            Event::AdminTurn => self.administer(),
            Event::ArchiveTurn => return self.run_archive(),
            Event::StoreCall { broker, incarnation, call } => self.call_store(broker, incarnation, *call),
            Event::LeaderCall { broker, incarnation, call } => self.call_leader(broker, incarnation, call),
            Event::ClientResponse { call, response } => {
                self.with_clients(|clients, io| clients.handle_response(call, *response, io));
            }
            Event::ClientTimeout { call } => self.clients.timeout(call, &mut self.context),
            Event::FaultBegins { kind } => {
                let (brokers, network) = (&mut self.brokers, &mut self.network);
                let kills = self.faults.begin(kind, brokers, network, &mut self.context);
                kills.into_iter().for_each(|kill| self.kill(kill));
            }
            Event::FaultEnds { fault } => {
                let (brokers, network) = (&mut self.brokers, &mut self.network);
                if let Some(kill) = self.faults.end(fault, brokers, network, &mut self.context) {
                    self.kill(kill);
                }
            }
            Event::PeerDown { broker, peer } => {
                let input = || mq_engine::Input::PeerDown { broker: broker_id(peer) };
                self.brokers[broker].deliver_to_all(input, &mut self.context);
            }
            Event::ClientRequest { broker, call, request } => {
                self.brokers[broker].call(call, *request, &mut self.context);
                self.route(broker);
            }
            Event::Unreachable { broker, incarnation, to } => {
                if incarnation == self.brokers[broker].incarnation {
                    self.connection_lost(broker, to);
                }
            }
            Event::PeerFrame { broker, incarnation, frame } => {
                return self.receive(broker, incarnation, &frame);
            }
            event => return self.in_broker(event),
        }
        Ok(())
    }

    fn judge_transactions(&self) -> Result<(), String> {
        let all = &self.clients.transactions;
        let violation = all.books.violation.as_ref().or(all.callers.judge.violation.as_ref());
        violation.cloned().map_or(Ok(()), Err)
    }

    fn administer(&mut self) {
        let broker = self.random.below(self.brokers.len() as u64) as BrokerIndex;
        if let Some(process) = &self.brokers[broker].process {
            self.clients.observe_image(&process.image, &mut self.context);
        }
        self.with_clients(Clients::administer);
        self.replace_removed_broker(broker);
    }

    pub(crate) fn with_clients<T>(&mut self, act: impl FnOnce(&mut Clients, &mut ClientIo<'_>) -> T) -> T {
        act(&mut self.clients, &mut ClientIo { network: &mut self.network, context: &mut self.context })
    }

    /// Handles an event of a broker's process.
    fn in_broker(&mut self, event: Event) -> Result<(), String> {
        let (index, incarnation) = match &event {
            Event::ProcessStart { broker, incarnation }
            | Event::Tick { broker, incarnation }
            | Event::Turn { broker, incarnation, .. }
            | Event::ResumeTurn { broker, incarnation, .. }
            | Event::RoundDone { broker, incarnation, .. }
            | Event::PeerLogRead { broker, incarnation, .. }
            | Event::Scan { broker, incarnation, .. }
            | Event::DeleteFiles { broker, incarnation }
            | Event::Wake { broker, incarnation, .. }
            | Event::HealingStep { broker, incarnation }
            | Event::ClientLogRead { broker, incarnation, .. } => (*broker, *incarnation),
            other => panic!("not an event of a process: {other:?}"),
        };
        let broker = &mut self.brokers[index];
        if incarnation != broker.incarnation {
            return Ok(());
        }
        let Some(event) = broker.defer_if_stalled(event) else { return Ok(()) };
        let context = &mut self.context;
        let ended = match event {
            Event::ProcessStart { .. } => broker.start(context),
            Event::Tick { .. } => broker.tick(context).and_then(|()| broker.compact(context)),
            Event::Turn { shard, .. } => broker.turn(shard, context),
            Event::ResumeTurn { shard, .. } => broker.resume_turn(shard, context),
            Event::RoundDone { shard, .. } => {
                broker.end_round(shard, context).and_then(|()| broker.compact(context))
            }
            Event::HealingStep { .. } => broker.step_healing(context),
            Event::Wake { wake, .. } => {
                wake.decisions().for_each(|marker| self.clients.transactions.books.decided(marker));
                broker.shell().wake(*wake);
                broker.run_tasks(context)
            }
            Event::DeleteFiles { .. } => broker.delete_files(),
            Event::PeerLogRead { shard, log_read, .. } => broker.read_for_peer(shard, &log_read, context),
            Event::Scan { shard, scan, .. } => broker.scan(shard, *scan, context),
            Event::ClientLogRead { read, .. } => broker.read_for_client(*read, context),
            other => panic!("not an event of a process: {other:?}"),
        };
        let is_down = broker.process.is_none();
        self.route(index);
        match ended {
            Ok(()) => Ok(()),
            Err(ExitReason::Violation(what)) => Err(format!("broker {}: {what}", broker_id(index))),
            Err(end) => {
                if is_down {
                    sometimes!("a broker crashed while it recovered");
                }
                // A failed write ends the process, not the machine.
                let is_power_loss = matches!(end, ExitReason::Stopped) && self.random.one_in(2);
                let down_us = self.random.scaled(50_000..=4_000_000);
                self.end_process(Kill { broker: index, is_power_loss, loses_disk: false, down_us });
                Ok(())
            }
        }
    }

    /// Destroys the disk of a broker that is removed according to the image of `informed`. The broker then joins again.
    fn replace_removed_broker(&mut self, informed: BrokerIndex) {
        let Some(process) = &self.brokers[informed].process else { return };
        let is_removed =
            |broker: &Broker| broker.process.is_some() && process.image.is_removed(broker.directory);
        if let Some(broker) = self.brokers.iter().position(is_removed) {
            sometimes!("a broker was removed");
            let down_us = self.random.scaled(50_000..=4_000_000);
            self.kill(Kill { broker, is_power_loss: true, loses_disk: true, down_us });
        }
    }

    /// Kills the process of a broker, if one runs.
    pub(crate) fn kill(&mut self, kill: Kill) {
        if self.brokers[kill.broker].process.is_some() {
            self.end_process(kill);
        }
    }

    fn end_process(&mut self, kill: Kill) {
        let Kill { broker: index, is_power_loss, loses_disk, down_us } = kill;
        let what = match (is_power_loss, loses_disk) {
            (_, true) => "loses its disk",
            (true, _) => "loses its power",
            _ => "is killed",
        };
        let numbers = [101, index as u64, u64::from(is_power_loss), u64::from(loses_disk)];
        self.context.step(&numbers, || format!("b{} {what}", index + 1));
        if !is_power_loss {
            report_down(index, self.brokers.len(), &mut self.random, &mut self.context);
        }
        let broker = &mut self.brokers[index];
        broker.crash(is_power_loss);
        if loses_disk {
            broker.lose_disk();
            self.context.disk_loss.disk_lost();
            self.context.history.disk_lost(self.context.queue.now_us(), broker_id(index));
        }
        self.context
            .schedule_after(down_us, Event::ProcessStart { broker: index, incarnation: broker.incarnation });
    }

    /// Sends the messages that a broker has produced.
    fn route(&mut self, from: BrokerIndex) {
        let now_us = self.context.now_us();
        for outgoing in std::mem::take(&mut self.context.outgoing) {
            match outgoing {
                Outgoing::PeerMessage(Recipient::Broker(to), message) => {
                    self.post(from, broker_index(to), *message);
                }
                Outgoing::PeerMessage(Recipient::ControllerLeader, message) => {
                    (0..self.brokers.len()).for_each(|to| self.post(from, to, (*message).clone()));
                }
                Outgoing::ClientResponse(call, response) => {
                    let clients = self.network.clients();
                    if let Some(arrival_us) = self.network.call(from, clients, now_us) {
                        self.context.schedule_at(arrival_us, Event::ClientResponse { call, response });
                    }
                }
            }
        }
        self.flush(from);
    }

    /// Lets a broker notice, after a while, that its messages to another one are lost.
    pub(crate) fn report_loss(&mut self, from: BrokerIndex, to: BrokerIndex) {
        let is_down = self.brokers[to].process.is_none();
        if self.network.reports_loss(from, to, is_down, self.context.now_us()) {
            let after_us = self.random.scaled(1_000..=2_000_000);
            let event = Event::Unreachable { broker: from, incarnation: self.brokers[from].incarnation, to };
            self.context.schedule_after(after_us, event);
        }
    }
}
