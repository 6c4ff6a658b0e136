//! AwaitJobs: many waits on one stream. Those that arrive together and concern one partition share their queries.

use super::{JOBS_MAX_COUNT, address, status, wait_time};
use crate::call::Call;
use crate::services::paced_requests::PacedRequests;
use crate::services::response_stream::{self, Responses, client_gone, until_stopped};
use crate::status::{Answer, item_error};
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use mq_broker::api::{Error, invalid};
use mq_broker::memory::Permit;
use mq_broker::{JobAnswers, JobWatch};
use mq_proto::v1;
use prost::Message;
use std::collections::BTreeMap;
use tokio::sync::mpsc;
use tonic::Streaming;

/// How many waits of a stream may be open before it reads no more.
const OPEN_MAX_COUNT: usize = 100_000;
/// How many waits share their queries at most.
const WATCHED_MAX_COUNT: usize = 256;
/// The memory of a query that waits, with its reply, and of each of its jobs.
pub(super) const WATCH_BYTES: usize = 4 << 10;
const WAIT_BYTES: usize = 512;
/// A response takes no more answers once it has this size.
const RESPONSE_BYTES_MAX: usize = 1 << 20;

struct Watching {
    watch: JobWatch,
    _permit: Permit,
}

struct Waits {
    call: Call,
    responses: mpsc::Sender<v1::AwaitJobsResponse>,
    queries: FuturesUnordered<BoxFuture<'static, (Watching, JobAnswers)>>,
    /// How many waits have no answer in `unsent` or at the client.
    open_count: usize,
    unsent: Vec<v1::JobAnswer>,
    unsent_bytes: usize,
}

pub(super) async fn await_jobs(
    call: &Call,
    requests: Streaming<v1::AwaitJobsRequest>,
) -> Answer<Responses<v1::AwaitJobsResponse>> {
    Ok(response_stream::stream(call, 1, |responses| {
        let waits = Waits {
            call: call.clone(),
            responses,
            queries: FuturesUnordered::new(),
            open_count: 0,
            unsent: Vec::new(),
            unsent_bytes: 0,
        };
        until_stopped(call.clone(), waits.run(PacedRequests::new(requests)))
    }))
}

impl Waits {
    async fn run(mut self, mut requests: PacedRequests<v1::AwaitJobsRequest>) -> Answer<()> {
        let mut is_reading = true;
        while is_reading || !self.queries.is_empty() {
            tokio::select! {
                request = requests.message(), if is_reading && self.open_count < OPEN_MAX_COUNT => match request? {
                    Some(request) => {
                        requests.charge(&self.call.broker);
                        self.begin(&request.waits)?;
                    }
                    None => is_reading = false,
                },
                Some(mut queried) = self.queries.next() => loop {
                    self.take(queried).await?;
                    let Some(Some(next)) = self.queries.next().now_or_never() else { break };
                    queried = next;
                },
            }
            self.send().await?;
        }
        Ok(())
    }

    fn begin(&mut self, waits: &[v1::JobWait]) -> Result<(), Error> {
        if waits.len() > JOBS_MAX_COUNT {
            return Err(invalid(
                "waits",
                format!("there are {}; expected {JOBS_MAX_COUNT} at most", waits.len()),
            ));
        }
        self.open_count += waits.len();

        let call = self.call.clone();
        let (no_job, mut together) = (v1::JobRef::default(), BTreeMap::new());
        for wait in waits {
            let located =
                address(wait.job.as_ref().unwrap_or(&no_job)).and_then(|it| call.broker.jobs().locate(&it));
            match located.and_then(|located| Ok((located, wait_time(wait.wait_ms)?))) {
                Ok(((place, job), time)) => {
                    let key = (place.partition.quorum, place.queue.as_ref().map(|queue| queue.id), time);
                    together
                        .entry(key)
                        .or_insert_with(|| (place, Vec::new()))
                        .1
                        .push((wait.correlation_id, job));
                }
                Err(error) => self.answer(0, vec![(wait.correlation_id, Err(error))]),
            }
        }

        for ((.., time), (place, jobs)) in together {
            for jobs in jobs.chunks(WATCHED_MAX_COUNT) {
                match call.shared.waiting.take(WATCH_BYTES + jobs.len() * WAIT_BYTES) {
                    Ok(permit) => {
                        let watch = call.broker.jobs().watch(place.clone(), jobs.to_vec(), time);
                        self.query(Watching { watch, _permit: permit });
                    }
                    Err(error) => {
                        self.answer(
                            0,
                            jobs.iter().map(|(number, _)| (*number, Err(error.clone()))).collect(),
                        );
                    }
                }
            }
        }
        Ok(())
    }

    fn query(&mut self, mut watching: Watching) {
        self.queries.push(Box::pin(async move {
            let answers = watching.watch.next().await;
            (watching, answers)
        }));
    }

    /// Large results are fetched one query at a time, and only as fast as the client reads them.
    async fn take(&mut self, (mut watching, mut answers): (Watching, JobAnswers)) -> Answer<()> {
        loop {
            self.answer(watching.watch.partition(), answers);
            if self.unsent_bytes >= RESPONSE_BYTES_MAX {
                self.send().await?;
            }
            if !watching.watch.has_large_results() {
                break;
            }
            answers = watching.watch.next().await;
        }
        if !watching.watch.is_done() {
            self.query(watching);
        }
        Ok(())
    }

    fn answer(&mut self, partition: u32, answers: JobAnswers) {
        self.open_count -= answers.len();
        for (correlation_id, answer) in answers {
            let error = answer.as_ref().err().map(item_error);
            let answer =
                v1::JobAnswer { correlation_id, status: answer.ok().map(|it| status(partition, it)), error };
            self.unsent_bytes += answer.encoded_len();
            self.unsent.push(answer);
        }
    }

    async fn send(&mut self) -> Answer<()> {
        if !self.unsent.is_empty() {
            self.unsent_bytes = 0;
            let response = v1::AwaitJobsResponse { answers: std::mem::take(&mut self.unsent) };
            self.responses.send(response).await.map_err(|_| client_gone())?;
        }
        Ok(())
    }
}
