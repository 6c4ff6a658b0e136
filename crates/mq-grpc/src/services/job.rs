//! JobService: enqueues jobs with IDs, and returns, awaits, cancels and reschedules jobs.

mod waits;

use super::convert::{from_ms, to_ms, topic_name};
use super::group::budget::within_budget;
use super::group::messages::not_negative;
use super::keyed::{has_key, header_key, sent_record};
use super::producer::timeout;
use super::queue::acks::resolve;
use super::response_stream::{Responses, until_stopped};
use crate::call::Call;
use crate::status::{Answer, counted, item_error};
use mq_broker::api::{Error, invalid};
use mq_broker::queues::{JobState, JobStatus, Progress};
use mq_broker::{EnqueuedJob, JobAddress, LockOrigin, SentJob};
use mq_port::grpc::time_left;
use mq_proto::v1;
use mq_proto::v1::job_service_server::JobService;
use std::time::Duration;
use tonic::Streaming;
use waits::await_jobs;

/// The most jobs or waits in one request.
const JOBS_MAX_COUNT: usize = 10_000;
/// The longest wait for a job, in ms.
const WAIT_MS_MAX: i32 = 300_000;
/// The partitions' time is this part shorter than the call's, so that the client hears which of them have timed out.
const DEADLINE_MARGIN_DIVISOR: u32 = 10;
/// The end of the year 9999, in ms since the Unix epoch. A timestamp cannot show a later time.
const TIME_MS_MAX: i64 = 253_402_300_799_999;

/// Serves JobService.
pub(crate) struct Jobs;

service! {
    impl JobService for Jobs;
    enqueue(v1::EnqueueRequest, time_left, header_key) -> v1::EnqueueResponse;
    get_job(v1::GetJobRequest, time_left) -> v1::GetJobResponse;
    await_jobs(Streaming<v1::AwaitJobsRequest>) -> Responses<v1::AwaitJobsResponse>;
    cancel_job(v1::CancelJobRequest) -> v1::CancelJobResponse;
    reschedule_job(v1::RescheduleJobRequest) -> v1::RescheduleJobResponse;
    report_progress(v1::ReportProgressRequest) -> v1::ReportProgressResponse;
}

async fn enqueue(
    call: &Call,
    request: v1::EnqueueRequest,
    time_left: Option<Duration>,
    header_key: Result<String, Error>,
) -> Answer<v1::EnqueueResponse> {
    let v1::EnqueueRequest { topic, mut jobs, timeout_ms } = request;
    if !(1..=JOBS_MAX_COUNT).contains(&jobs.len()) {
        return Err(
            invalid("jobs", format!("there are {}; expected 1 to {JOBS_MAX_COUNT}", jobs.len())).into()
        );
    }
    if has_key(&header_key) {
        let key = header_key?;
        jobs.iter_mut()
            .filter(|job| job.idempotency_key.is_empty())
            .for_each(|job| job.idempotency_key.clone_from(&key));
    }
    let timeout = within(timeout(&call.shared.limits, timeout_ms)?, time_left);
    call.hold_after_pause().await;

    let sent = jobs.into_iter().map(|job| {
        let record = sent_record(job.record.unwrap_or_default(), 0, None)?;
        Ok(SentJob { id: job.id, record, replaces: job.replace, idempotency_key: job.idempotency_key })
    });
    let outcomes =
        call.broker.jobs().enqueue(&topic_name(topic)?, sent.collect(), timeout).await.map_err(counted)?;
    let jobs = outcomes.into_iter().map(|outcome| match outcome {
        Ok(EnqueuedJob { partition, offset, existed }) => v1::EnqueuedJob {
            error: None,
            partition: partition.cast_signed(),
            offset: offset.as_i64(),
            existed,
        },
        Err(error) => v1::EnqueuedJob { error: Some(item_error(&error)), ..v1::EnqueuedJob::default() },
    });
    Ok(v1::EnqueueResponse { jobs: jobs.collect() })
}

fn within(limit: Duration, time_left: Option<Duration>) -> Duration {
    time_left.map_or(limit, |left| limit.min(left - left / DEADLINE_MARGIN_DIVISOR))
}

async fn get_job(
    call: &Call,
    request: v1::GetJobRequest,
    time_left: Option<Duration>,
) -> Answer<v1::GetJobResponse> {
    let wait = within(wait_time(request.wait_ms)?, time_left);
    let jobs = call.broker.jobs();
    let (place, job) = jobs.locate(&address(&request.job.unwrap_or_default())?).map_err(counted)?;
    let _admitted = call.shared.waiting.take(waits::WATCH_BYTES)?;

    let partition = place.partition.partition;
    let found =
        until_stopped(call.clone(), async { jobs.status(place, job, wait).await.map_err(counted) }).await?;
    let response = v1::GetJobResponse { status: Some(status(partition, found)) };
    within_budget(call, 0, || std::future::ready(Ok(response.clone()))).await
}

async fn cancel_job(call: &Call, request: v1::CancelJobRequest) -> Answer<v1::CancelJobResponse> {
    let job = request.job.unwrap_or_default();
    let (partition, found) = call.broker.jobs().cancel(&address(&job)?).await.map_err(counted)?;
    Ok(v1::CancelJobResponse { status: Some(status(partition, found)) })
}

async fn reschedule_job(call: &Call, request: v1::RescheduleJobRequest) -> Answer<v1::RescheduleJobResponse> {
    let due_ms = to_ms("due_at", &request.due_at.ok_or_else(|| invalid("due_at", "it is missing"))?)?;
    let job = request.job.unwrap_or_default();
    call.broker.jobs().reschedule(&address(&job)?, due_ms).await.map_err(counted)?;
    Ok(v1::RescheduleJobResponse {})
}

async fn report_progress(
    call: &Call,
    request: v1::ReportProgressRequest,
) -> Answer<v1::ReportProgressResponse> {
    let (origin, token) = LockOrigin::decode(&request.lock_token)?;
    let of = resolve(&call.broker, &request.group, origin).map_err(counted)?;
    call.broker
        .jobs()
        .report_progress(&of, Progress { token, text: request.progress })
        .await
        .map_err(counted)?;
    Ok(v1::ReportProgressResponse {})
}

fn wait_time(wait_ms: i32) -> Result<Duration, Error> {
    if wait_ms > WAIT_MS_MAX {
        return Err(invalid(
            "wait_ms",
            format!("it is {wait_ms}; expected {WAIT_MS_MAX} at most: wait again afterwards"),
        ));
    }
    Ok(Duration::from_millis(not_negative("wait_ms", wait_ms)?))
}

fn address(job: &v1::JobRef) -> Result<JobAddress<'_>, Error> {
    Ok(JobAddress {
        topic: &job.topic,
        group: &job.group,
        id: &job.id,
        partition: job.partition.into(),
        offset: job.offset.map(|offset| not_negative("offset", offset)).transpose()?,
    })
}

fn status(partition: u32, status: JobStatus) -> v1::JobStatus {
    let state = match status.state() {
        JobState::Unknown => v1::JobState::Unknown,
        JobState::Waiting => v1::JobState::Waiting,
        JobState::Delayed => v1::JobState::Delayed,
        JobState::Running => v1::JobState::Running,
        JobState::Succeeded => v1::JobState::Succeeded,
        JobState::Dead => v1::JobState::Dead,
        JobState::Cancelled => v1::JobState::Cancelled,
        JobState::Expired => v1::JobState::Expired,
        JobState::Purged => v1::JobState::Purged,
        JobState::Filtered => v1::JobState::Filtered,
        JobState::Deleted => v1::JobState::Deleted,
    };
    v1::JobStatus {
        state: state.into(),
        partition: partition.cast_signed(),
        offset: status.offset.map_or(-1, u64::cast_signed),
        attempt: status.attempt.try_into().unwrap_or(i32::MAX),
        worker: status.worker,
        progress: status.progress,
        due_at: status.due_ms.map(|due_ms| from_ms(due_ms.min(TIME_MS_MAX))),
        ended_at: status.ended_at_ms.map(from_ms),
        result: status.result.map(Into::into),
        error: status.error,
    }
}
