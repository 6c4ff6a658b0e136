//! The state that all parts of a run share: the event queue, the recorded history, and messages on their way out.

use crate::archive::ArchiveWorld;
use crate::client_api::ClientResponse;
use crate::disk_loss::DiskLossPolicy;
use crate::event_queue::{CallId, Event, EventQueue};
use crate::history::History;
use crate::named_jobs::JobJudge;
use crate::queue_judge::QueueJudge;
use crate::run_stats::RunStats;
use crate::schedules::TickJudge;
use crate::transcript::Transcript;
use mq_engine::{PeerMessage, Recipient};
use mq_model::image::Image;
use mq_types::{Offset, QuorumId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A message that leaves a broker.
#[derive(Debug)]
pub(crate) enum Outgoing {
    /// To another broker, or to the engine of another shard.
    PeerMessage(Recipient, Box<PeerMessage>),
    /// To a client.
    ClientResponse(CallId, Box<ClientResponse>),
}

/// The shared state of a run, without brokers, network and clients.
#[derive(Debug)]
pub(crate) struct SimContext {
    pub(crate) queue: EventQueue,
    pub(crate) transcript: Transcript,
    pub(crate) history: History,
    pub(crate) queue_judge: Option<QueueJudge>,
    pub(crate) tick_judge: Option<TickJudge>,
    pub(crate) job_judge: Option<JobJudge>,
    pub(crate) archive: Option<ArchiveWorld>,
    pub(crate) disk_loss: DiskLossPolicy,
    /// The newest metadata that any broker has had, even if no process that runs now has it.
    pub(crate) newest_image: Arc<Image>,
    /// For each partition whose cleanup waits for the offsets of groups, the offset below which its records are settled.
    pub(crate) waiting_cleanups: BTreeMap<QuorumId, Offset>,
    /// The requests for permits that wait for the client which carries them to the lender.
    pub(crate) borrowings: Vec<mq_queues::Borrowing>,
    pub(crate) stats: RunStats,
    /// Messages that the current event has produced.
    pub(crate) outgoing: Vec<Outgoing>,
}

impl SimContext {
    pub(crate) fn archive(&mut self) -> &mut ArchiveWorld {
        self.archive.as_mut().expect("this run has an archive")
    }

    /// Leaves a cleanup for the client that asks the coordinators.
    pub(crate) fn await_groups(&mut self, quorum: QuorumId, settled_until: Offset) {
        self.waiting_cleanups.insert(quorum, settled_until);
    }

    /// The virtual time, in microseconds.
    pub(crate) fn now_us(&self) -> u64 {
        self.queue.now_us()
    }

    /// Schedules an event after a delay, in microseconds.
    pub(crate) fn schedule_after(&mut self, delay_us: u64, event: Event) {
        self.queue.schedule_after(delay_us, event);
    }

    /// Schedules an event at a time that must not have passed.
    pub(crate) fn schedule_at(&mut self, time_us: u64, event: Event) {
        self.queue.schedule_at(time_us, event);
    }

    /// Adds one step to the transcript.
    pub(crate) fn step(&mut self, numbers: &[u64], text: impl FnOnce() -> String) {
        self.transcript.step(self.queue.now_us(), numbers, text);
    }
}
