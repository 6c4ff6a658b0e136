//! JobService on real brokers: partitions, batches, permissions, and waits through other brokers.

use crate::queues::{ack, configure};
use crate::running::{Connected, item_reason, record, start, start_three};
use futures::StreamExt;
use mq_proto::v1;
use mq_proto::v1::job_service_client::JobServiceClient;
use mq_proto::v1::{AckAction, JobState};
use mq_testkit::within;
use std::collections::BTreeMap;

pub(crate) fn job(id: &str) -> v1::NewJob {
    v1::NewJob { id: id.into(), record: Some(record(None, id)), ..Default::default() }
}

pub(crate) fn named(id: &str) -> v1::JobRef {
    v1::JobRef { topic: "t".into(), id: id.into(), ..Default::default() }
}

fn waits(ids: impl IntoIterator<Item = i64>) -> v1::AwaitJobsRequest {
    let wait =
        |id: i64| v1::JobWait { correlation_id: id, job: Some(named(&id.to_string())), wait_ms: 60_000 };
    v1::AwaitJobsRequest { waits: ids.into_iter().map(wait).collect() }
}

impl Connected {
    pub(crate) async fn enqueue(&self, user: &str, jobs: Vec<v1::NewJob>) -> Vec<v1::EnqueuedJob> {
        let request = v1::EnqueueRequest { topic: "t".into(), jobs, timeout_ms: 0 };
        self.ask::<v1::EnqueueResponse>(user, "JobService/Enqueue", request).await.expect("it may write").jobs
    }

    async fn job_state(&self, user: &str, job: v1::JobRef) -> Result<JobState, String> {
        let request = v1::GetJobRequest { job: Some(job), wait_ms: 0 };
        let response: v1::GetJobResponse = self.ask(user, "JobService/GetJob", request).await?;
        Ok(response.status.expect("there is a status").state())
    }

    async fn await_jobs(&self, request: v1::AwaitJobsRequest) -> tonic::Streaming<v1::AwaitJobsResponse> {
        let requests = futures::stream::iter([request]);
        JobServiceClient::new(self.channel()).await_jobs(requests).await.expect("it is served").into_inner()
    }
}

async fn answers(responses: tonic::Streaming<v1::AwaitJobsResponse>) -> BTreeMap<i64, v1::JobStatus> {
    let responses = within(responses.collect::<Vec<_>>()).await;
    let answers = responses.into_iter().flat_map(|response| response.expect("the stream ends well").answers);
    answers.map(|answer| (answer.correlation_id, answer.status.expect("no wait fails"))).collect()
}

#[tokio::test]
async fn the_jobs_of_one_request_count_in_order_and_fail_alone() {
    let running = start().await;
    running.create("t", 4).await;
    running.enqueue("", vec![job("old")]).await;

    let keyed = v1::NewJob { record: Some(record(Some("k"), "")), ..job("keyed") };
    let replacing = v1::NewJob { replace: true, record: Some(record(None, "last")), ..job("a") };
    let jobs =
        running.enqueue("", vec![job("a"), job("old"), job(""), replacing, keyed, job("b"), job("b")]).await;
    let shown = Vec::from_iter(jobs.iter().map(|job| (job.error.is_some(), job.existed)));
    let (new, existed, refused) = ((false, false), (false, true), (true, false));
    assert_eq!(shown, [new, existed, refused, new, refused, new, existed]);
    assert_eq!(item_reason(jobs[4].error.as_ref()), v1::ErrorReason::InvalidRequest);

    let mut values =
        Vec::from_iter(running.pull("t", 3).await.into_iter().map(|it| it.record.unwrap().value.unwrap()));
    values.sort();
    assert_eq!(values, ["b", "last", "old"]);
    assert!(running.enqueue("", vec![job("a")]).await[0].existed);
}

#[tokio::test]
async fn an_id_stays_in_its_partition_when_partitions_are_added() {
    let running = start().await;
    running.create("t", 2).await;
    let jobs = || Vec::from_iter((0..20).map(|id| job(&id.to_string())));
    running.enqueue("", jobs()).await;

    let growth = v1::AddPartitionsRequest { topic: "t".into(), partition_count: 7, ..Default::default() };
    running.admin().add_partitions(growth).await.unwrap();
    assert!(running.enqueue("", jobs()).await.iter().all(|job| job.existed));
}

#[tokio::test]
async fn many_large_results_reach_a_stream_on_any_broker() {
    let brokers = start_three().await;
    brokers[0].create("t", 2).await;
    let ids = 0..150;
    brokers[0].enqueue("", ids.clone().map(|id| job(&id.to_string())).collect()).await;
    let deliveries = brokers[0].pull("t", 150).await;
    let mut streams = Vec::new();
    for broker in &brokers {
        broker.local().catch_up().await.unwrap();
        streams.push(broker.await_jobs(waits(ids.clone())).await);
    }

    let result = |id: &[u8]| id.iter().copied().cycle().take(65_536).collect::<bytes::Bytes>();
    let accept = |delivery: &v1::Delivery| v1::Ack {
        result: Some(result(delivery.record.as_ref().unwrap().value.as_ref().unwrap())),
        ..ack(AckAction::Accept, std::slice::from_ref(delivery))
    };
    let acks = deliveries.chunks(50).map(|part| brokers[1].acknowledge(part.iter().map(accept).collect()));
    assert_eq!(futures::future::join_all(acks).await.concat(), []);
    for stream in streams {
        let answers = answers(stream).await;
        assert_eq!(answers.len(), 150);
        assert!(answers.iter().all(|(id, status)| status.result == Some(result(id.to_string().as_bytes()))));
    }
}

#[tokio::test]
async fn the_deletion_of_a_queue_or_a_topic_ends_its_waits() {
    for deletes_topic in [false, true] {
        let running = start().await;
        running.create("t", 1).await;
        running.queues().configure_queue(configure("g", "lock.ms", "1000")).await.unwrap();
        running.enqueue("", vec![job("1")]).await;

        // The answer to the unknown job shows that the waits have begun.
        let mut stream = running.await_jobs(waits([0, 1])).await;
        let first = stream.message().await.unwrap().unwrap().answers.remove(0);
        assert_eq!(first.status.unwrap().state(), JobState::Unknown);
        if deletes_topic {
            running.delete("t").await;
        } else {
            running.delete_queue("t").await;
        }
        assert_eq!(answers(stream).await[&1].state(), JobState::Deleted);
    }
}

#[tokio::test]
async fn each_queue_has_its_own_outcome_and_the_id_is_taken_until_all_have_one() {
    let running = start().await;
    running.create("t", 1).await;
    running.queues().configure_queue(configure("other", "lock.ms", "1000")).await.unwrap();
    running.enqueue("", vec![job("a")]).await;
    running.acknowledge(vec![ack(AckAction::Accept, &running.pull("t", 1).await)]).await;

    let seen_by = |group: &str| running.job_state("", v1::JobRef { group: group.into(), ..named("a") });
    assert_eq!(seen_by("").await.unwrap_err(), "INVALID_REQUEST");
    assert_eq!(
        [seen_by("g").await, seen_by("other").await],
        [Ok(JobState::Succeeded), Ok(JobState::Waiting)]
    );
    assert!(running.enqueue("", vec![job("a")]).await[0].existed);
}

#[tokio::test]
async fn a_writer_sees_and_cancels_only_its_own_jobs() {
    let running = start().await;
    running.create("t", 1).await;
    running.queues().configure_queue(configure("g", "lock.ms", "1000")).await.unwrap();
    running.enforce().await;
    let all = ["write topic:t", "read topic:t", "read group:g"];
    for (user, permissions) in [("owner", &all[..1]), ("writer", &all[..2]), ("app", &all[..])] {
        running.create_user(user, &[]).await;
        running.allow(user, permissions).await;
    }
    running.enqueue("owner", vec![job("a")]).await;

    let position = v1::JobRef { offset: Some(0), ..named("") };
    let cancel = async |user: &str, job: &v1::JobRef| {
        let request = v1::CancelJobRequest { job: Some(job.clone()) };
        let response = running.ask::<v1::CancelJobResponse>(user, "JobService/CancelJob", request).await;
        response.map(|response| response.status.unwrap().state())
    };
    let forbidden = Err("FORBIDDEN".to_owned());
    for job in [named("a"), position.clone()] {
        assert_eq!(running.job_state("writer", job.clone()).await, forbidden);
        assert_eq!(cancel("writer", &job).await, forbidden);
    }
    assert_eq!(cancel("app", &position).await, forbidden);
    for user in ["owner", "app"] {
        assert_eq!(running.job_state(user, named("a")).await, Ok(JobState::Waiting));
    }
    assert_eq!(cancel("owner", &named("a")).await, Ok(JobState::Cancelled));
}
