//! How jobs share requests and waits share a stream, against a fake broker whose responses each test chooses.

#![allow(clippy::unwrap_used, reason = "a test ends where it cannot go on")]

use std::time::Duration;

use futures::future::join_all;
use mq_client::{
    Client, ClientError, EnqueueOptions, JobError, JobHandle, Options, ProducerRecord,
    v1::{
        self, ErrorReason, JobState,
        job_service_server::{JobService, JobServiceServer},
    },
};
use tokio::{
    net::TcpListener,
    sync::{mpsc, oneshot},
    task::JoinHandle,
};
use tokio_stream::wrappers::TcpListenerStream;
use tonic::{Request, Response, Status, Streaming};

use crate::peer::{Call, Responses, hand_over, run};

const CALLS_MAX: usize = 16;

type Reply = oneshot::Sender<Result<Vec<v1::EnqueuedJob>, Status>>;
type AwaitCall = Call<v1::AwaitJobsRequest, v1::AwaitJobsResponse>;

struct FakeBroker {
    requests: mpsc::Sender<(Vec<v1::NewJob>, Reply)>,
    streams: mpsc::Sender<AwaitCall>,
}

#[tonic::async_trait]
impl JobService for FakeBroker {
    async fn enqueue(
        &self,
        request: Request<v1::EnqueueRequest>,
    ) -> Result<Response<v1::EnqueueResponse>, Status> {
        let (reply, jobs) = oneshot::channel();
        self.requests.send((request.into_inner().jobs, reply)).await.unwrap();
        Ok(Response::new(v1::EnqueueResponse { jobs: jobs.await.unwrap()? }))
    }

    async fn await_jobs(
        &self,
        request: Request<Streaming<v1::AwaitJobsRequest>>,
    ) -> Result<Response<Responses<v1::AwaitJobsResponse>>, Status> {
        Ok(Response::new(hand_over(&self.streams, request.into_inner())))
    }
}

struct Scene {
    client: Client,
    requests: mpsc::Receiver<(Vec<v1::NewJob>, Reply)>,
    streams: mpsc::Receiver<AwaitCall>,
}

impl Scene {
    async fn start() -> Scene {
        let (request_sender, requests) = mpsc::channel(CALLS_MAX);
        let (stream_sender, streams) = mpsc::channel(CALLS_MAX);
        let service = JobServiceServer::new(FakeBroker { requests: request_sender, streams: stream_sender });
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let server = tonic::transport::Server::builder().add_service(service);
        tokio::spawn(server.serve_with_incoming(TcpListenerStream::new(listener)));

        Scene { client: Client::connect([address], Options::default()).await.unwrap(), requests, streams }
    }

    /// Enqueues jobs with these IDs concurrently. The value of each is its index.
    fn enqueue(
        &self,
        ids: impl IntoIterator<Item = impl ToString>,
    ) -> JoinHandle<Vec<Result<JobHandle, ClientError>>> {
        let calls = ids.into_iter().enumerate().map(|(index, id)| {
            let client = self.client.clone();
            let options = EnqueueOptions::default().with_id(id.to_string());
            async move { client.enqueue("t", ProducerRecord::value(index.to_string()), options).await }
        });
        tokio::spawn(tokio::task::unconstrained(join_all(calls)))
    }

    async fn next(&mut self) -> (Vec<v1::NewJob>, Reply) {
        self.requests.recv().await.unwrap()
    }

    fn wait(&self, id: &str, timeout: Duration) -> JoinHandle<Result<v1::JobStatus, JobError>> {
        let job = self.client.job("t", id);
        tokio::spawn(async move { job.wait(timeout).await })
    }
}

/// Stores a job at the offset that is its value.
fn stored(job: &v1::NewJob) -> v1::EnqueuedJob {
    let offset = str::from_utf8(job.record.as_ref().unwrap().value()).unwrap().parse().unwrap();
    v1::EnqueuedJob { offset, ..Default::default() }
}

fn item_error(reason: ErrorReason) -> v1::ItemError {
    v1::ItemError { reason: reason.into(), retriable: reason == ErrorReason::NoLeader, ..Default::default() }
}

fn failed(reason: ErrorReason) -> v1::EnqueuedJob {
    v1::EnqueuedJob { error: Some(item_error(reason)), ..Default::default() }
}

fn refusal(reason: &'static str) -> Status {
    let mut status = Status::invalid_argument("a planned failure");
    status.metadata_mut().insert("mq-reason", reason.parse().unwrap());
    status
}

async fn answer(stream: &AwaitCall, wait: &v1::JobWait, outcome: Result<JobState, ErrorReason>) {
    let status =
        outcome.ok().map(|state| v1::JobStatus { state: state.into(), offset: 7, ..Default::default() });
    let answer =
        v1::JobAnswer { correlation_id: wait.correlation_id, status, error: outcome.err().map(item_error) };
    stream.respond(v1::AwaitJobsResponse { answers: vec![answer] }).await;
}

#[tokio::test]
async fn jobs_share_requests_and_one_that_spoils_its_request_fails_alone() {
    let mut scene = Scene::start().await;
    let mut enqueuing = scene.enqueue(0..2_500);

    let mut sizes = Vec::new();
    let outcomes = loop {
        let (jobs, reply) = tokio::select! {
            outcomes = &mut enqueuing => break outcomes.unwrap(),
            request = scene.next() => request,
        };
        sizes.push(jobs.len());
        let is_spoilt = jobs.iter().any(|job| job.id == "1234");
        reply
            .send(if is_spoilt {
                Err(refusal("BATCH_TOO_LARGE"))
            } else {
                Ok(jobs.iter().map(stored).collect())
            })
            .unwrap();
    };

    assert!(sizes.len() < 30 && sizes.iter().max() == Some(&1_000), "{sizes:?}");
    for (index, outcome) in (0..).zip(outcomes) {
        let expected = if index == 1234 { Err(ErrorReason::BatchTooLarge) } else { Ok(Some(index)) };
        assert_eq!(outcome.map(|job| job.offset()).map_err(|error| error.reason()), expected);
    }
}

#[test]
fn a_retry_keeps_its_key_and_its_place_before_the_next_job_with_its_id() {
    run(async {
        let mut scene = Scene::start().await;
        let enqueuing = scene.enqueue(["a", "a"]);

        let (first, reply) = scene.next().await;
        reply.send(Ok(vec![failed(ErrorReason::OutcomeUnknown)])).unwrap();
        for outcome in [failed(ErrorReason::NoLeader), failed(ErrorReason::Forbidden)] {
            let (retry, reply) = scene.next().await;
            assert_eq!(retry, first);
            reply.send(Ok(vec![outcome])).unwrap();
        }

        let (second, reply) = scene.next().await;
        assert_ne!(second[0].idempotency_key, first[0].idempotency_key);
        reply.send(Ok(vec![stored(&second[0])])).unwrap();

        let outcomes = enqueuing.await.unwrap();
        assert!(outcomes[0].as_ref().is_err_and(ClientError::outcome_unknown), "{outcomes:?}");
        assert_eq!(outcomes[1].as_ref().unwrap().offset(), Some(1));
    });
}

#[test]
fn a_long_wait_is_renewed_and_sent_again_for_the_job_that_it_has_found() {
    run(async {
        let mut scene = Scene::start().await;
        let waiting = scene.wait("a", Duration::MAX);
        let mut stream = scene.streams.recv().await.unwrap();
        let wait = stream.next().await.waits.remove(0);
        assert!(
            (1..=60_000).contains(&wait.wait_ms) && wait.job.as_ref().unwrap().offset.is_none(),
            "{wait:?}"
        );

        answer(&stream, &wait, Ok(JobState::Running)).await;
        let renewed = stream.next().await.waits.remove(0);
        assert_eq!(renewed.job.as_ref().unwrap().offset, Some(7));
        answer(&stream, &renewed, Err(ErrorReason::NoLeader)).await;
        assert_eq!(stream.next().await.waits[0].job, renewed.job);

        stream.break_off().await;
        let mut stream = scene.streams.recv().await.unwrap();
        let resent = stream.next().await.waits.remove(0);
        assert_eq!(resent.job, renewed.job);
        answer(&stream, &resent, Ok(JobState::Dead)).await;
        assert_eq!(waiting.await.unwrap().unwrap().state(), JobState::Dead);
    });
}

#[test]
fn a_permanent_error_ends_all_waits_of_the_stream_but_not_later_ones() {
    run(async {
        let mut scene = Scene::start().await;
        let first = scene.wait("a", Duration::MAX);
        let mut stream = scene.streams.recv().await.unwrap();
        stream.next().await;
        let second = scene.wait("b", Duration::MAX);
        assert_eq!(stream.next().await.waits.len(), 1);

        stream.end_with(refusal("UNAUTHENTICATED")).await;
        for waiting in [first, second] {
            let error = waiting.await.unwrap().unwrap_err();
            assert!(matches!(&error, JobError::Client(it) if it.name() == "UNAUTHENTICATED"), "{error}");
        }

        let later = scene.wait("c", Duration::MAX);
        let mut stream = scene.streams.recv().await.unwrap();
        let wait = stream.next().await.waits.remove(0);
        answer(&stream, &wait, Ok(JobState::Succeeded)).await;
        assert_eq!(later.await.unwrap().unwrap().state(), JobState::Succeeded);
    });
}
