//! Consume: the broker is a member of a group on behalf of its client, and pushes the records of its partitions.
//!
//! Each stream has one task, in which four things go on side by side, so that none can hold up another: a heartbeat
//! that the coordinator holds (`membership`), a round of commits (`round`), a read ([`Readers`]), and sending
//! (`outbox`). Their results and the client's requests change the states of the `partitions`.

mod membership;
mod outbox;
mod partitions;
mod receive;
mod round;

pub(super) use self::receive::receive;

use self::membership::{Membership, subscription};
use self::outbox::{Outbox, Response};
use self::partitions::Partitions;
use self::round::{Outcome, Round};
use super::consumer::partition_request;
use super::convert::partition;
use super::paced_requests::PacedRequests;
use super::readers::{Next, ReadLimit, Readers, correlation_id, credit_bytes};
use super::response_stream::{Responses, stream_with_permits};
use crate::call::Call;
use crate::status::{Answer, Failure, counted, rejected, stopping};
use futures::future::{BoxFuture, OptionFuture};
use mq_broker::api::{Error, invalid};
use mq_broker::jittered;
use mq_broker::reader::OnError;
use mq_port::ResponsePermit;
use mq_proto::v1;
use mq_proto::v1::consume_request::Action;
use mq_proto::v1::consume_response::Event;
use std::pin::pin;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tonic::Streaming;

/// How long the last commits and their results may take when the broker stops.
const STOPPING_PATIENCE: Duration = Duration::from_millis(500);
/// The pause before offsets to begin at are looked for again, as when a partition has no leader.
const START_RETRY_PAUSE: Duration = Duration::from_millis(200);
/// The requests of a cancelled call end like those of a half-closed one. Within this time the task of a cancelled call
/// is dropped, so that its member does not leave.
const HALF_CLOSE_PAUSE: Duration = Duration::from_millis(20);
/// The most memory for a `subscribe`, in bytes. It is held, outside all budgets, until the coordinator has answered.
const SUBSCRIBE_BYTES_MAX: usize = 16 << 10;

struct Stream {
    call: Call,
    requests: PacedRequests<v1::ConsumeRequest>,
    membership: Membership,
    partitions: Partitions,
    outbox: Outbox,
    /// Records that were read, and wait for the events in the outbox, for the lease and for the client.
    fetched: Option<(Box<v1::FetchedPartition>, ResponsePermit)>,
    /// Credit that the readers have yet to get, in bytes.
    granted_bytes: i64,
    round: Option<BoxFuture<'static, Outcome>>,
    /// What has come in since `round` began.
    next_round: Round,
    start_at: Instant,
    phase: Phase,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// The first response is not known yet. Requests wait, since they may be about partitions that the member has kept.
    Joining,
    Open,
    HalfClosed,
    Leaving {
        coming_back: bool,
    },
    Stopping,
}

/// A stream's settings besides its `subscribe`.
struct Options {
    client_id: String,
    on_break: OnBreak,
    /// For a client of Receive.
    read_limit: Option<watch::Receiver<ReadLimit>>,
}

/// The treatment of a member whose stream ends before the member has left.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OnBreak {
    /// The member keeps its partitions for the session timeout.
    Stay,
    /// The member stays only if this broker has told the client to continue on another one.
    LeaveUnlessRedirected,
    /// No later stream can continue as this member.
    Leave,
}

/// Serves one stream until its member leaves or is fenced, the client cancels the call, or the broker stops.
pub(super) async fn consume(
    call: &Call,
    requests: Streaming<v1::ConsumeRequest>,
    client_id: String,
) -> Answer<Responses<v1::ConsumeResponse>> {
    let requests = PacedRequests::new(requests);
    let on_break =
        if call.flags.leaves_on_disconnect { OnBreak::LeaveUnlessRedirected } else { OnBreak::Stay };
    let options = Options { client_id, on_break, read_limit: None };
    Ok(stream_with_permits(call, |responses| serve(call.clone().for_reading(), requests, responses, options)))
}

async fn serve(
    call: Call,
    requests: PacedRequests<v1::ConsumeRequest>,
    responses: mpsc::Sender<Response>,
    Options { client_id, on_break, read_limit }: Options,
) -> Answer<()> {
    let opened = call.until_stopping(Stream::open(call.clone(), requests, client_id, responses));
    let (mut stream, mut readers) = opened.await?;
    stream.membership.leaves_when_dropped = on_break != OnBreak::Stay;
    if let Some(limit) = read_limit {
        readers.limit_reads(limit);
    }

    let ended = call.shared.stopping.run_until_cancelled(stream.run(readers)).await;
    let is_redirected = match &ended {
        None => true,
        Some(Err(Failure::Counted(error))) => error.reason().retriable(),
        Some(_) => false,
    };
    if is_redirected {
        stream.membership.leaves_when_dropped = on_break == OnBreak::Leave;
    }
    if let Some(ended) = ended {
        return ended;
    }

    stream.phase = Phase::Stopping;
    if let Ok(Err(failure)) = timeout(STOPPING_PATIENCE, stream.finish()).await {
        failure.count(&call.broker);
    }
    Err(stopping())
}

impl Stream {
    async fn open(
        call: Call,
        mut requests: PacedRequests<v1::ConsumeRequest>,
        client_id: String,
        responses: mpsc::Sender<Response>,
    ) -> Answer<(Stream, Readers)> {
        let Some(Action::Subscribe(subscribe)) = requests.message().await?.and_then(|request| request.action)
        else {
            return Err(invalid("action", "the first message of Consume must be `subscribe`").into());
        };
        check_size(&subscribe)?;
        let call = call.with_isolation(subscribe.isolation_level)?;
        let readers =
            Readers::new(call.clone(), OnError::ReportAndRetry, subscribe.format, subscribe.credit_bytes)?;
        let stream = Stream {
            partitions: Partitions::new(&subscribe, call.stream_bytes_max())?,
            membership: Membership::new(&call, subscribe, client_id)?,
            outbox: Outbox::new(responses, call.clone()),
            call,
            requests,
            fetched: None,
            granted_bytes: 0,
            round: None,
            next_round: Round::default(),
            start_at: Instant::now(),
            phase: Phase::Joining,
        };
        Ok((stream, readers))
    }

    async fn run(&mut self, mut readers: Readers) -> Answer<()> {
        let joined = self.membership.answered(Vec::new).await;
        self.reconcile(joined)?;
        while self.is_reading() {
            readers.grant(std::mem::take(&mut self.granted_bytes));
            self.partitions.update(&mut readers)?;
            // A read is not broken off for a change: a client that keeps granting credit would never get records.
            match self.step_during(readers.next_response(), |_| false).await? {
                Some(Next::Response(fetched, permit)) => {
                    self.fetched = self.partitions.admit(&fetched).then_some((fetched, permit));
                    self.step_during(std::future::pending::<()>(), |stream| stream.fetched.is_none()).await?;
                }
                Some(Next::Wait) => {
                    let has_changes =
                        |stream: &Stream| stream.granted_bytes > 0 || stream.partitions.has_changes();
                    self.step_during(readers.wait(), has_changes).await?;
                }
                None => {}
            }
        }
        self.finish().await
    }

    fn is_reading(&self) -> bool {
        matches!(self.phase, Phase::Joining | Phase::Open)
    }

    /// Stores the last commits, leaves the group if the client wants to, and sends the remaining events.
    async fn finish(&mut self) -> Answer<()> {
        self.fetched = None;
        while self.round.is_some() || !self.next_round.is_empty() {
            self.step().await?;
        }
        if self.phase == Phase::HalfClosed {
            sleep(HALF_CLOSE_PAUSE).await;
            self.phase = Phase::Leaving { coming_back: false };
        }
        let left = match self.phase {
            Phase::Leaving { coming_back } if !self.outbox.is_closed() => {
                self.membership.leave(coming_back).await
            }
            _ => Ok(()),
        };
        self.outbox.flush().await;
        left.map_err(counted)
    }

    /// Takes steps until `work` is done. `None`: `is_over` said so before, or the client is leaving.
    async fn step_during<T>(
        &mut self,
        work: impl Future<Output = T>,
        is_over: fn(&Stream) -> bool,
    ) -> Answer<Option<T>> {
        let mut work = pin!(work);
        while self.is_reading() && !is_over(self) {
            tokio::select! {
                biased;
                done = &mut work => return Ok(Some(done)),
                stepped = self.step() => stepped?,
            }
        }
        Ok(None)
    }

    /// Waits for one thing to happen, and handles it. The future can be dropped at any time.
    async fn step(&mut self) -> Answer<()> {
        if let Some((stale, _)) = self.fetched.take_if(|(fetched, _)| self.partitions.is_stale(fetched)) {
            self.grant(stale.credit_bytes.into());
            return Ok(());
        }
        let has_room = self.outbox.has_room();
        let wants_starts = self.phase == Phase::Joining
            || (self.phase == Phase::Open && has_room && self.partitions.may_need_starts());
        if self.round.is_none() {
            self.begin_round(wants_starts && self.start_at <= Instant::now());
        }
        let can_send = !self.outbox.is_empty() || (self.fetched.is_some() && self.membership.has_lease());
        tokio::select! {
            slot = self.outbox.reserve(has_room), if can_send => {
                let slot = slot?;
                let fetched = || {
                    let (fetched, permit) = self.fetched.take_if(|_| self.membership.has_lease())?;
                    Some((v1::ConsumeResponse { event: Some(Event::Fetched(*fetched)) }, permit))
                };
                if let Some(response) = self.outbox.pop().or_else(fetched) {
                    slot.send(response);
                }
            }
            request = self.requests.message(), if self.phase == Phase::Open && has_room => self.handle(request?)?,
            answered = self.membership.answered(|| self.partitions.owned()) => self.reconcile(answered)?,
            Some(outcome) = OptionFuture::from(self.round.as_mut()) => self.end_round(outcome)?,
            () = sleep_until(self.start_at), if wants_starts && self.round.is_none() => {}
        }
        Ok(())
    }

    /// Handles a request of the client, or the end of its requests.
    fn handle(&mut self, request: Option<v1::ConsumeRequest>) -> Result<(), Error> {
        let Some(request) = request else {
            self.phase = Phase::HalfClosed;
            return Ok(());
        };
        if !matches!(request.action, Some(Action::Credit(_))) {
            self.requests.charge(&self.call.broker);
        }
        let unknown = || Error::Unimplemented { what: "this action of Consume".to_owned() };
        match request.action.ok_or_else(unknown)? {
            Action::Subscribe(changed) => {
                check_size(&changed)?;
                self.membership.subscribe(subscription(changed.topics, changed.topic_pattern));
            }
            Action::Credit(credit) => self.grant(credit_bytes(credit)?),
            Action::Commit(commit) => {
                let result = self.outbox.expect_result(&commit);
                let check = |offset| self.partitions.to_commit(offset, self.membership.member());
                let offsets: Result<Vec<_>, _> = commit.offsets.into_iter().map(check).collect();
                if offsets.as_ref().is_ok_and(|offsets| self.partitions.note_commit(offsets)) {
                    self.membership.note_progress();
                }
                let offsets = offsets.map_err(|error| rejected(&self.call.broker, error));
                self.next_round.add_commit(result, offsets);
            }
            Action::Seek(seek) => {
                let correlation_id = correlation_id(&seek)?;
                for item in seek.partitions {
                    self.partitions
                        .seek(&partition_request(item, self.call.stream_bytes_max())?, correlation_id);
                }
            }
            Action::Release(release) => {
                for item in release.partitions {
                    self.next_round.releases.extend(self.partitions.release(&partition(Some(item))?));
                }
            }
            Action::Leave(v1::Leave { coming_back }) => self.phase = Phase::Leaving { coming_back },
        }
        Ok(())
    }

    fn grant(&mut self, bytes: i64) {
        self.granted_bytes = self.granted_bytes.saturating_add(bytes);
    }

    /// Follows the assignment after the answer to a heartbeat.
    fn reconcile(&mut self, answered: Result<(), Error>) -> Answer<()> {
        answered.map_err(counted)?;
        let assignment = match self.phase {
            Phase::Joining => &self.partitions.inherited(self.membership.assignment()),
            _ => self.membership.assignment(),
        };
        for revoked in self.partitions.reconcile(assignment, &mut self.next_round.releases) {
            self.outbox.push(Event::Revoked(revoked));
        }
        Ok(())
    }

    fn begin_round(&mut self, with_starts: bool) {
        if with_starts {
            self.next_round.starts = self.partitions.take_starts();
        }
        if with_starts || !self.next_round.is_empty() {
            let round = std::mem::take(&mut self.next_round);
            self.round = Some(Box::pin(round.run(self.membership.member().clone())));
        }
    }

    fn end_round(&mut self, Outcome { results, releases, started }: Outcome) -> Answer<()> {
        self.round = None;
        self.outbox.push_results(results);
        if !releases.is_empty() {
            self.partitions.remove(&releases);
            self.membership.beat_now();
        }
        let started = started.map_err(counted)?;
        if started.is_incomplete {
            self.partitions.retry_starts();
            self.start_at = Instant::now() + jittered(START_RETRY_PAUSE);
        }
        let (added, resets) = self.partitions.begin_reading(started.offsets);
        if self.phase == Phase::Joining || !added.is_empty() {
            let member = self.membership.member();
            self.outbox.push(Event::Assigned(v1::Assigned {
                member_id: member.id.clone(),
                member_epoch: member.epoch,
                added,
            }));
        }
        resets.into_iter().for_each(|reset| self.outbox.push(Event::OffsetReset(reset)));
        if self.phase == Phase::Joining {
            self.phase = Phase::Open;
            self.reconcile(Ok(()))?; // revokes what was inherited only to be released
        }
        Ok(())
    }
}

fn check_size(subscribe: &v1::Subscribe) -> Result<(), Error> {
    let bytes = prost::Message::encoded_len(subscribe) + size_of_val(subscribe.topics.as_slice());
    if bytes > SUBSCRIBE_BYTES_MAX {
        let problem =
            format!("it takes {bytes} bytes; the limit is {SUBSCRIBE_BYTES_MAX}: use a topic_pattern");
        return Err(invalid("subscribe", problem));
    }
    Ok(())
}
