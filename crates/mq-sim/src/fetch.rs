//! How a simulated broker serves fetches: by the rules of `mq_engine::fetch`, as `mq-node` does.
//!
//! Where `mq-node` would forward a fetch, the simulated client is refused and asks another broker.

use crate::broker::{Broker, ExitReason};
use crate::client_api::{ClientResponse, FetchError, Fetched};
use crate::context::{Outgoing, SimContext};
use crate::event_queue::{BrokerIndex, CallId, Event, Incarnation};
use crate::random::Random;
use crate::sometimes;
use mq_engine::PartitionView;
use mq_engine::fetch::{
    FetchStart, confirmed_start, fetch_start, follower_can_read, serving_view, trimmed_error,
};
use mq_log::{ReadBatches, ReadError};
use mq_model::api::{Error, Outcome, RETRY_SOON_MS, Reply, Request};
use mq_types::{Batch, Offset, QuorumId, Term};

/// One fetch in `WAIT_EVERY` waits for a free thread, for up to `WAIT_US_MAX` microseconds. The log may be trimmed or
/// replaced in the meantime.
const WAIT_EVERY: u64 = 50;
const WAIT_US_MAX: u64 = 300_000;

/// A client's fetch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Fetch {
    pub(crate) quorum: QuorumId,
    pub(crate) from: Offset,
    pub(crate) bytes_max: usize,
    pub(crate) from_any: bool,
}

impl Fetch {
    /// The term to report with a response: the leader's, or 0 if any replica could answer.
    fn term_of(&self, view: &PartitionView) -> Term {
        if self.from_any { Term(0) } else { view.term }
    }
}

/// Where an engine's reply goes.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ReplyTo {
    /// To the client, unchanged.
    Client,
    /// To the client, with the term of the leader where the checker needs it.
    ClientWithTerm(QuorumId),
    /// To a fetch that waits for the leader to confirm the end of the partition.
    Fetch(Fetch),
    /// To a task of this process.
    Task(BrokerIndex, Incarnation),
    /// To the scheduler of this process.
    Scheduler,
    Nobody,
}

/// A fetch that waits for the disk.
#[derive(Debug)]
pub(crate) struct PendingRead {
    call: CallId,
    pub(crate) fetch: Fetch,
    /// The view when the fetch began.
    pub(crate) view: PartitionView,
}

impl PendingRead {
    pub(crate) fn finish(&self, read: Result<ReadBatches, Error>, context: &mut SimContext) {
        let PendingRead { call, fetch, view } = self;
        let found = read.map(|read| fetched(fetch, view, read.batches, read.next_offset));
        respond(*call, found.map_err(|error| FetchError { error, term: fetch.term_of(view) }), context);
    }
}

impl Broker {
    /// Serves a fetch, possibly after the disk or the engine has answered.
    pub(crate) fn fetch(&mut self, call: CallId, fetch: Fetch, context: &mut SimContext) {
        let view = match self.readable(&fetch) {
            Ok(view) => view,
            Err(error) => return refuse(call, error, Term(0), context),
        };
        if fetch.from_any && !view.serving {
            sometimes!("a fetch read a replica that does not lead");
        }
        match fetch_start(&view, fetch.from.as_i64()) {
            Ok(FetchStart::At(_)) => self.schedule_log_read(call, fetch, view, context),
            Ok(FetchStart::Unconfirmed(_)) => {
                let request = Request::ReadIndex { quorum: fetch.quorum };
                self.request_engine(fetch.quorum, request, (call, ReplyTo::Fetch(fetch)), context);
            }
            Err(error) => refuse(call, error, fetch.term_of(&view), context),
        }
    }

    /// Continues a fetch above the published high watermark, after the leader has confirmed the end of the partition.
    pub(crate) fn fetch_confirmed(
        &mut self,
        call: CallId,
        fetch: Fetch,
        outcome: Outcome,
        context: &mut SimContext,
    ) {
        let (log_start, high_watermark, term) = match outcome {
            Ok(Reply::ReadIndex { log_start, high_watermark, term }) => (log_start, high_watermark, term),
            Ok(other) => panic!("not a reply to a read index: {other:?}"),
            Err(error) => return refuse(call, error, Term(0), context),
        };
        let confirmed = self.readable(&fetch).and_then(|view| {
            confirmed_start(&view, fetch.from, log_start, high_watermark)?;
            Ok(view)
        });
        match confirmed {
            Ok(view) => self.schedule_log_read(call, fetch, view, context),
            Err(error) => refuse(call, error, term, context),
        }
    }

    /// Reads from an offset that the view covers, or responds at once if there is no record from there on.
    fn schedule_log_read(
        &mut self,
        call: CallId,
        fetch: Fetch,
        view: PartitionView,
        context: &mut SimContext,
    ) {
        if fetch.from == view.high_watermark {
            return respond(call, Ok(fetched(&fetch, &view, Vec::new(), fetch.from)), context);
        }
        let read = Box::new(PendingRead { call, fetch, view });
        let event = Event::ClientLogRead { broker: self.index, incarnation: self.incarnation, read };
        context.schedule_after(wait_us(call, context.now_us()) + self.disk.read_us(), event);
    }

    /// Completes a fetch with the records that the disk holds.
    pub(crate) fn read_for_client(
        &mut self,
        pending: PendingRead,
        context: &mut SimContext,
    ) -> Result<(), ExitReason> {
        let PendingRead { call, fetch, ref view } = pending;
        let Some(process) = &self.process else { return Ok(()) };
        let no_leader = Error::NoLeader { retry_after_ms: RETRY_SOON_MS };
        let Some(reader) = process.readers.get(&fetch.quorum) else {
            refuse(call, no_leader, Term(0), context);
            return Ok(());
        };
        let read = match fetch.from < view.archive.evicted_below {
            true => Err(ReadError::Evicted),
            false => reader.read(fetch.from, view.high_watermark, fetch.bytes_max),
        };
        let found = match read {
            Ok(read) => Ok(read),
            Err(ReadError::BelowStart { log_start }) => {
                sometimes!("a fetch met records that had just been trimmed");
                Err(trimmed_error(process.views.get(&fetch.quorum), fetch.from, log_start))
            }
            Err(ReadError::Evicted) => {
                let newest = process.views.get(&fetch.quorum).unwrap_or(view).archive.clone();
                self.shell().read(pending, newest);
                return self.run_tasks(context);
            }
            Err(ReadError::Deleted) => Err(no_leader),
            Err(ReadError::Corrupt(place)) => {
                sometimes!("a flipped bit was found by a read");
                let (of, what) = ((reader.quorum(), reader.replica()), place.to_string());
                self.report_corruption(of, &place, context)?;
                Err(Error::CorruptLog { offset: place.offset, what })
            }
            Err(ReadError::Io { .. }) => Err(Error::Internal { what: "the disk refused a read" }),
        };
        pending.finish(found, context);
        Ok(())
    }

    /// The view to serve a fetch from, or why this broker cannot serve it.
    fn readable(&self, fetch: &Fetch) -> Result<PartitionView, Error> {
        let process = self.process.as_ref().ok_or(Error::NoLeader { retry_after_ms: RETRY_SOON_MS })?;
        let topic = process.image.partition(fetch.quorum).map(|(topic, _)| topic);
        if topic.is_none_or(|topic| topic.deleted_at_ms.is_some()) {
            return Err(Error::UnknownTopic { topic: format!("of quorum {}", fetch.quorum) });
        }
        let view = process.views.get(&fetch.quorum).cloned();
        if view.as_ref().is_some_and(|view| fetch.from > view.high_watermark) {
            sometimes!("a consumer's position was above a replica's high watermark");
        }
        match view {
            Some(view) if fetch.from_any && follower_can_read(&view, fetch.from) => Ok(view),
            view => serving_view(view, &process.image),
        }
    }
}

/// How long a fetch waits for a free thread, in microseconds.
fn wait_us(call: CallId, now_us: u64) -> u64 {
    let mut random = Random::new(now_us ^ call.0.rotate_left(32), "reads");
    if random.one_in(WAIT_EVERY) { random.scaled(1_000..=WAIT_US_MAX) } else { 0 }
}

fn fetched(fetch: &Fetch, view: &PartitionView, batches: Vec<Batch>, next_offset: Offset) -> Fetched {
    let PartitionView { log_start, high_watermark, .. } = *view;
    Fetched { batches, next_offset, term: fetch.term_of(view), log_start, high_watermark }
}

fn refuse(call: CallId, error: Error, term: Term, context: &mut SimContext) {
    respond(call, Err(FetchError { error, term }), context);
}

fn respond(call: CallId, found: Result<Fetched, FetchError>, context: &mut SimContext) {
    context.outgoing.push(Outgoing::ClientResponse(call, Box::new(ClientResponse::Fetched(found))));
}
