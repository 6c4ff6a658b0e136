//! Receive: a Consume stream for which the broker also does the client's part.
//!
//! A correct client of Consume grants credit, commits, and releases revoked partitions after their last commit. A client
//! of Receive only says when it has processed a response. This file runs a Consume stream and translates between the two:
//! `unprocessed` says what to commit and release, and `window` how much to send ahead. A *manual* client commits and
//! releases itself, and is the only one to get notices, which any other would take for records.

mod atomic;
mod batch_probe;
mod positions;
mod unprocessed;
mod window;

use self::atomic::AtomicCommits;
use self::positions::Positions;
use self::unprocessed::Unprocessed;
use self::window::Window;
use super::outbox::Response;
use super::{OnBreak, Options, check_size, serve};
use crate::call::Call;
use crate::services::group::messages::not_negative;
use crate::services::paced_requests::PacedRequests;
use crate::services::readers::ReadLimit;
use crate::services::response_stream::{Responses, client_gone, stream_with_permits};
use crate::status::{Answer, Failure, item_error, item_status, unreadable};
use futures::StreamExt;
use futures::future::OptionFuture;
use mq_broker::api::{Error, invalid};
use mq_broker::jittered;
use mq_port::ResponsePermit;
use mq_proto::v1;
use mq_proto::v1::consume_request::Action;
use mq_proto::v1::consume_response::Event;
use mq_proto::v1::receive_request::Action as ClientAction;
use mq_types::ErrorReason;

use std::collections::VecDeque;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, interval, sleep};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

/// How often a stream looks whether its topics still exist. Consume would wait for them in silence.
const TOPIC_CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// The pause before a stream whose member has lost its place joins again.
const REJOIN_PAUSE: Duration = Duration::from_millis(100);
/// While so many responses are not processed, none without records is sent. Those need no credit.
const UNPROCESSED_COUNT_MAX: usize = 1_024;
/// The longest `max_wait_ms`.
const BATCH_WAIT_MS_MAX: u64 = 30_000;

/// Room for one response to the client.
type Slot = mpsc::OwnedPermit<(v1::ReceiveResponse, ResponsePermit)>;

/// Who is told the result of a commit.
#[derive(PartialEq, Eq)]
enum ResultFor {
    Client,
    Broker,
}

struct Stream {
    call: Call,
    client_id: String,
    subscribe: v1::Subscribe,
    requests: Streaming<v1::ReceiveRequest>,
    responses: mpsc::Sender<(v1::ReceiveResponse, ResponsePermit)>,
    is_manual: bool,
    /// The batches that the client has asked for.
    batches: Option<ReadLimit>,
    unprocessed: Unprocessed,
    positions: Positions,
    /// The commits without a result, oldest first. The Consume stream's outbox bounds them.
    commits: VecDeque<ResultFor>,
    /// `None`: the broker commits.
    atomic: Option<AtomicCommits>,
    window: Window,
    /// The way to the Consume stream; `None`: the client has half-closed.
    actions: Option<mpsc::Sender<v1::ConsumeRequest>>,
    /// Actions that the Consume stream has not taken yet. While any waits, no request of the client is read. To wait for
    /// room instead could deadlock: that stream takes no action while its own events wait.
    waiting_actions: VecDeque<Action>,
    read_limit: watch::Sender<ReadLimit>,
}

/// Serves one stream until the client ends it, a partition fails for good, or the broker stops.
pub(in crate::services) async fn receive(
    call: &Call,
    requests: Streaming<v1::ReceiveRequest>,
    client_id: String,
) -> Answer<Responses<v1::ReceiveResponse>> {
    Ok(stream_with_permits(call, |responses| {
        let call = call.clone().for_reading();
        async move {
            let opened = call.until_stopping(Stream::open(call.clone(), requests, client_id, responses));
            opened.await?.run().await
        }
    }))
}

impl Stream {
    async fn open(
        call: Call,
        mut requests: Streaming<v1::ReceiveRequest>,
        client_id: String,
        responses: mpsc::Sender<(v1::ReceiveResponse, ResponsePermit)>,
    ) -> Answer<Stream> {
        let first = requests.message().await.map_err(unreadable)?;
        let Some(ClientAction::Start(start)) = first.and_then(|request| request.action) else {
            return Err(invalid("action", "the first message of Receive must be `start`").into());
        };
        check_start(&start)?;
        let batches = chosen_batches(&start)?;

        let atomic = start.atomic.then(|| AtomicCommits::new(&start.group));
        let subscribe = v1::Subscribe {
            group: start.group,
            topics: start.topics,
            start: start.start,
            member_id: start.member_id,
            stream_number: start.stream_number,
            isolation_level: start.isolation_level,
            rebalance_timeout_ms: start.rebalance_timeout_ms,
            credit_bytes: Window::FIRST_BYTES,
            explicit_release: true,
            ..v1::Subscribe::default()
        };
        check_size(&subscribe)?;

        let window = Window::new(start.atomic, batches);
        let stream = Stream {
            call,
            client_id,
            subscribe,
            requests,
            responses,
            is_manual: start.manual,
            batches,
            unprocessed: Unprocessed::default(),
            positions: Positions::default(),
            commits: VecDeque::new(),
            atomic,
            read_limit: watch::Sender::new(window.read_limit()),
            window,
            actions: None,
            waiting_actions: VecDeque::new(),
        };
        stream.check_topics()?;
        Ok(stream)
    }

    /// Whether several streams, one after the other, can act as the same member.
    fn is_resumable(&self) -> bool {
        !self.subscribe.member_id.is_empty()
    }

    fn check_topics(&self) -> Result<(), Error> {
        for topic in &self.subscribe.topics {
            self.call.broker.topic_or_forbidden(topic)?;
        }
        Ok(())
    }

    async fn run(mut self) -> Answer<()> {
        loop {
            let ended = self.run_as_new_member().await;
            match &ended {
                _ if self.is_manual || self.actions.is_none() => return ended,
                Err(Failure::Counted(error)) if error.is_rebalance_timeout() => {
                    return Err(as_retriable(error));
                }
                Err(Failure::Counted(error)) if is_lost(error.reason()) => {}
                _ => return ended,
            }

            let call = self.call.clone();
            call.until_stopping(self.until_all_is_processed()).await?;
            if self.actions.is_none() {
                return Ok(());
            }

            self.window = Window::new(self.atomic.is_some(), self.batches);
            self.read_limit.send_replace(self.window.read_limit());
            sleep(jittered(REJOIN_PAUSE)).await;
        }
    }

    /// Waits until the client has processed the responses of a member that is gone, or has half-closed. A client that
    /// hangs must not join again: it would take partitions from the others, and stall them.
    async fn until_all_is_processed(&mut self) -> Answer<()> {
        while !self.unprocessed.is_empty() && self.actions.is_some() {
            let request = self.requests.message().await.map_err(unreadable)?;
            self.handle_request(request)?;
            self.forget_member();
        }
        Ok(())
    }

    /// Drops what would speak for a member that is gone.
    fn forget_member(&mut self) {
        self.waiting_actions.clear();
        self.commits.clear();
        self.positions = Positions::new(self.is_resumable());
    }

    /// Runs one Consume stream to its end.
    async fn run_as_new_member(&mut self) -> Answer<()> {
        let (actions, requests) = mpsc::channel(1);
        self.actions = Some(actions);
        self.forget_member();
        self.act(Action::Subscribe(self.subscribe.clone()));

        let (responses, mut events) = mpsc::channel(1);
        let requests = PacedRequests::new(ReceiverStream::new(requests).map(Ok));
        let options = Options {
            client_id: self.client_id.clone(),
            on_break: if self.is_resumable() { OnBreak::Stay } else { OnBreak::Leave },
            read_limit: Some(self.read_limit.subscribe()),
        };
        let consume = serve(self.call.clone(), requests, responses, options);

        // The two run side by side: heartbeats must go on while a response waits for the client.
        tokio::select! {
            ended = consume => ended?,
            failure = self.translate(&mut events) => return Err(failure),
        }

        // The last commit may have failed.
        while let Ok(response) = events.try_recv() {
            let slot = self.responses.clone().reserve_owned().await.map_err(|_| client_gone())?;
            self.handle_event(response, slot)?;
        }
        Ok(())
    }

    /// Translates in both directions, until something fails.
    async fn translate(&mut self, events: &mut mpsc::Receiver<Response>) -> Failure {
        let mut topic_checks = interval(TOPIC_CHECK_INTERVAL);
        loop {
            let slot = OptionFuture::from(self.actions.clone().map(mpsc::Sender::reserve_owned));
            let has_actions = !self.waiting_actions.is_empty();
            let handled = tokio::select! {
                Some(Ok(slot)) = slot, if has_actions => {
                    slot.send(v1::ConsumeRequest { action: self.waiting_actions.pop_front() });
                    Ok(())
                }
                request = self.requests.message(), if self.actions.is_some() && !has_actions => {
                    request.map_err(unreadable).and_then(|request| self.handle_request(request))
                }
                Some((response, slot)) = next_event(events, self.responses.clone()) => self.handle_event(response, slot),
                _ = topic_checks.tick() => self.check_topics().map_err(Failure::from),
            };
            if let Err(failure) = handled {
                return failure;
            }
        }
    }

    fn act(&mut self, action: Action) {
        if self.actions.is_some() {
            self.waiting_actions.push_back(action);
        }
    }

    /// Handles a request of the client, or the end of its requests.
    fn handle_request(&mut self, request: Option<v1::ReceiveRequest>) -> Answer<()> {
        let Some(request) = request else {
            self.actions = None;
            return Ok(());
        };
        match request.action {
            Some(ClientAction::Processed(_)) => Ok(self.processed()?),
            Some(ClientAction::Commit(commit)) => Ok(self.commit_for_client(commit)?),
            Some(ClientAction::Release(release)) if self.is_manual => {
                self.release(release.partitions);
                Ok(())
            }
            Some(ClientAction::Release(_)) => Err(invalid("action", "`release` requires `manual`").into()),
            Some(ClientAction::Start(_)) => Err(invalid("action", "`start` comes once").into()),
            _ => Err(Error::Unimplemented { what: "this action of Receive".to_owned() }.into()),
        }
    }

    fn processed(&mut self) -> Result<(), Error> {
        let too_many = || invalid("processed", "no response is open; send it once for each response");
        let processed = self.unprocessed.pop().ok_or_else(too_many)?;

        if self.atomic.is_some() {
            // The Consume stream does not see this client's commits, and must hear of its progress.
            if self.unprocessed.has_releases() {
                self.send_commit(v1::CommitOffsets::default(), ResultFor::Broker);
            }
        } else if let Some(offset) = processed.commit
            && !self.is_manual
            && !self.positions.is_overtaken(&offset)
        {
            self.commit(offset);
        }
        if let Some(partition) = processed.release
            && !self.is_manual
        {
            self.release(vec![partition]);
        }

        self.window.processed(Instant::now());
        self.follow_window();
        Ok(())
    }

    fn follow_window(&mut self) {
        self.read_limit.send_replace(self.window.read_limit());
        let bytes = self.window.take_credit();
        if bytes > 0 {
            self.act(Action::Credit(v1::Credit { bytes }));
        }
    }

    fn commit(&mut self, offset: v1::CommittedOffset) {
        self.send_commit(v1::CommitOffsets { correlation_id: 0, offsets: vec![offset] }, ResultFor::Broker);
    }

    fn commit_for_client(&mut self, mut commit: v1::CommitOffsets) -> Result<(), Error> {
        if self.atomic.is_some() && !commit.offsets.is_empty() {
            return Err(invalid("commit", "with `atomic`, offsets are committed by ProduceAtomic"));
        }
        for offset in &mut commit.offsets {
            self.positions.adjust(offset)?;
        }
        self.send_commit(commit, if self.is_manual { ResultFor::Client } else { ResultFor::Broker });
        Ok(())
    }

    fn send_commit(&mut self, commit: v1::CommitOffsets, result_for: ResultFor) {
        commit.offsets.iter().for_each(|offset| self.positions.committing(offset));
        self.commits.push_back(result_for);
        self.act(Action::Commit(commit));
    }

    fn release(&mut self, partitions: Vec<v1::TopicPartition>) {
        self.positions.release(&partitions);
        self.act(Action::Release(v1::Release { partitions }));
    }

    fn handle_event(&mut self, (response, permit): Response, slot: Slot) -> Answer<()> {
        let mut notice = v1::ReceiveResponse::default();
        match response.event {
            Some(Event::Fetched(fetched)) => return self.pass_on(fetched, permit, slot),
            Some(Event::Assigned(assigned)) => {
                self.positions.assigned(&assigned.added);
                if let Some(atomic) = &mut self.atomic {
                    atomic.assigned(assigned.clone());
                }
                notice.assigned = Some(assigned);
            }
            Some(Event::Revoked(revoked)) => {
                self.revoked(&revoked);
                notice.revoked = Some(revoked);
            }
            Some(Event::Committed(result)) => {
                if self.commits.pop_front().expect("each result has its commit") == ResultFor::Broker {
                    let error = result.error.filter(|error| !is_harmless(error));
                    return error.map_or(Ok(()), |error| Err(Failure::Status(item_status(error))));
                }
                notice.committed = Some(result);
            }
            Some(Event::OffsetReset(_)) | None => return Ok(()),
        }

        if self.is_manual {
            slot.send((notice, permit));
        }
        Ok(())
    }

    fn revoked(&mut self, v1::Revoked { partitions, lost }: &v1::Revoked) {
        if let Some(atomic) = &mut self.atomic {
            atomic.revoked(partitions);
        }
        if *lost {
            self.unprocessed.lose(partitions);
            self.positions.remove(partitions);
            return;
        }

        self.positions.revoke(partitions);
        let idle = self.unprocessed.revoke(partitions.clone());
        if !self.is_manual {
            self.release(idle);
        }
    }

    fn pass_on(&mut self, fetched: v1::FetchedPartition, permit: ResponsePermit, slot: Slot) -> Answer<()> {
        match fetched.error {
            // The Consume stream keeps trying, and the other partitions go on. After NOT_LEADER, which only a call with
            // `mq-no-forward` gets, it waits for a seek instead, and this client has none.
            Some(error) if error.retriable && error.reason() != v1::ErrorReason::NotLeader => return Ok(()),
            Some(error) => return Err(Failure::Status(item_status(error))),
            None if self.actions.is_none() => return Ok(()),
            None => {}
        }

        let is_caught_up = self.positions.read(&fetched);
        let v1::FetchedPartition { topic_partition, records, next_offset, leader_epoch, .. } = fetched;
        let offset =
            v1::CommittedOffset { topic_partition, next_offset, leader_epoch, metadata: String::new() };
        let mut response = v1::ReceiveResponse::default();
        if let Some(atomic) = &mut self.atomic {
            if records.is_empty() && self.unprocessed.len() >= UNPROCESSED_COUNT_MAX {
                return Ok(());
            }
            let partition = offset.topic_partition.as_ref().ok_or(Error::WRONG_REPLY)?;
            let Some(commit) = atomic.advance(partition, next_offset) else { return Ok(()) };
            response.commit = Some(commit);
        } else if records.is_empty() {
            let skipped = if self.is_manual {
                is_caught_up.then_some(offset)
            } else {
                self.unprocessed.skip_to(offset)
            };
            if let Some(offset) = skipped {
                self.commit(offset);
            }
            return Ok(());
        }

        response.topic_partition.clone_from(&offset.topic_partition);
        response.records = records;
        response.next_offset = next_offset;

        self.window.sent(fetched.credit_bytes.into(), response.records.len(), Instant::now());
        self.follow_window();
        self.unprocessed.push(offset);
        slot.send((response, permit));
        Ok(())
    }
}

/// Takes an event only when the client has room for it, so that its requests are read while it is too busy to receive.
async fn next_event(
    events: &mut mpsc::Receiver<Response>,
    responses: mpsc::Sender<(v1::ReceiveResponse, ResponsePermit)>,
) -> Option<(Response, Slot)> {
    let slot = responses.reserve_owned().await.ok()?;
    Some((events.recv().await?, slot))
}

fn check_start(start: &v1::ReceiveStart) -> Result<(), Error> {
    if start.topics.is_empty() {
        return Err(invalid("topics", "none is named; expected at least one"));
    }
    if !start.member_id.is_empty() && (!start.manual || start.atomic) {
        return Err(invalid("member_id", "it requires `manual`, and cannot be used with `atomic`"));
    }
    if start.member_id.is_empty() && start.stream_number != 0 {
        return Err(invalid("stream_number", "it requires `member_id`"));
    }
    Ok(())
}

fn chosen_batches(start: &v1::ReceiveStart) -> Result<Option<ReadLimit>, Error> {
    let count: usize = not_negative("max_records", start.max_records)?;
    let wait_ms: u64 = not_negative("max_wait_ms", start.max_wait_ms)?;
    if wait_ms > BATCH_WAIT_MS_MAX {
        return Err(invalid("max_wait_ms", format!("it is {wait_ms}; expected {BATCH_WAIT_MS_MAX} at most")));
    }
    if wait_ms > 0 && count == 0 {
        return Err(invalid("max_wait_ms", "it requires `max_records`, the batch size to wait for"));
    }
    Ok((count > 0).then_some(ReadLimit::Records { count, wait: Duration::from_millis(wait_ms) }))
}

/// A client that is not manual calls again only after UNAVAILABLE, and would stop for good at UNKNOWN_MEMBER.
fn as_retriable(error: &Error) -> Failure {
    let reason = v1::ErrorReason::NoLeader.into();
    Failure::Status(item_status(v1::ItemError { reason, retriable: true, ..item_error(error) }))
}

/// Whether the member is no longer in its group. A new one can take its place.
fn is_lost(reason: ErrorReason) -> bool {
    matches!(reason, ErrorReason::UnknownMember | ErrorReason::FencedEpoch)
}

/// Whether a stream goes on after this failure of a commit: the next commit covers it, or the partition is another's.
fn is_harmless(error: &v1::ItemError) -> bool {
    use v1::ErrorReason::{FencedEpoch, OutcomeUnknown, UnknownMember};
    matches!(error.reason(), FencedEpoch | OutcomeUnknown | UnknownMember)
}
