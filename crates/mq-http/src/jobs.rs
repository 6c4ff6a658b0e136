//! The short routes of a job that has an ID: they enqueue it, return its status, cancel it and reschedule it.

use crate::produce::kept_headers;
use crate::query::Query;
use crate::read::WAIT_MS_MAX;
use crate::refusal::Refusal;
use crate::respond::{self, JSON};
use crate::route::JobAction;
use crate::{Request, Response, body};
use bytes::Bytes;
use mq_broker::api::Error;
use mq_grpc::Services;
use mq_notation::job_status::Status;
use mq_notation::time::{parse_duration, timestamp_of_ms};
use mq_notation::units::{due_ms, duration_ms, ms_from_now};
use mq_proto::v1;
use mq_proto::v1::job_service_client::JobServiceClient;
use mq_types::queue_header::DELIVER_AT_HEADER;
use serde::Serialize;

#[derive(Serialize)]
struct Enqueued<'a> {
    partition: i32,
    offset: i64,
    existed: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    status: Option<Status<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    wait_error: Option<&'a str>,
}

pub(crate) async fn call(
    services: &Services,
    request: Request,
    topic: String,
    id: String,
    action: JobAction,
) -> Result<Response, Refusal> {
    // In the API an empty ID refers to a position, so an unset variable in a script could cancel another job.
    if id.is_empty() {
        return Err(Refusal::invalid("path", "the job's ID is empty"));
    }

    let job = v1::JobRef { topic, id, ..Default::default() };
    match action {
        JobAction::Enqueue => enqueue(services, request, job).await,
        JobAction::Status => status(services, request, job).await,
        JobAction::Cancel => cancel(services, request, job).await,
        JobAction::Reschedule => reschedule(services, request, job).await,
    }
}

async fn enqueue(services: &Services, request: Request, job: v1::JobRef) -> Result<Response, Refusal> {
    let query = Query::of(&request, &["replace", "delay", "at", "key", "headers", "wait", "group"])?;
    let job = narrowed(job, &query)?;
    let wait_ms = wait_ms(&query)?;
    if wait_ms.is_none() && !job.group.is_empty() {
        return Err(Refusal::invalid(
            "group",
            "it applies only to `wait`; every queue of the topic gets the job",
        ));
    }
    let replace = query.get("replace")?.unwrap_or(false);
    let idempotency_key = mq_grpc::header_key(request.headers())?;
    let headers = record_headers(&request, &query)?;

    services.wait_to_produce().await;
    let (value, _) = body::read(services, request).await?;
    let key = query.bytes("key").map(Bytes::copy_from_slice);
    let record = v1::Record { key, value: Some(value), headers, ..Default::default() };
    let jobs = vec![v1::NewJob { id: job.id.clone(), record: Some(record), replace, idempotency_key }];
    let enqueue = v1::EnqueueRequest { topic: job.topic.clone(), jobs, ..Default::default() };
    let mut response = client(services).enqueue(enqueue).await?.into_inner();
    let v1::EnqueuedJob { error, partition, offset, existed } =
        response.jobs.pop().ok_or(Error::WRONG_REPLY)?;
    if let Some(error) = error {
        return Err(error.into());
    }

    // The job is stored, so a failed wait must not fail the request: the client would enqueue the job again.
    let waited = match wait_ms {
        Some(wait_ms) => Some(get(services, v1::JobRef { offset: Some(offset), ..job }, wait_ms).await),
        None => None,
    };
    let (status, wait_error) = match &waited {
        Some(Ok(status)) => (Some(status.into()), None),
        Some(Err(refusal)) => (None, Some(refusal.message())),
        None => (None, None),
    };
    Ok(json(services, &Enqueued { partition, offset, existed, status, wait_error }))
}

async fn status(services: &Services, request: Request, job: v1::JobRef) -> Result<Response, Refusal> {
    let query = Query::of(&request, &["wait", "group", "offset"])?;
    let status = get(services, narrowed(job, &query)?, wait_ms(&query)?.unwrap_or(0)).await?;
    Ok(json(services, &Status::from(&status)))
}

async fn cancel(services: &Services, request: Request, job: v1::JobRef) -> Result<Response, Refusal> {
    let query = Query::of(&request, &["group", "offset"])?;
    let cancel = v1::CancelJobRequest { job: Some(narrowed(job, &query)?) };
    body::expect_none(services, request, "a cancellation has none; group and offset belong in the query")
        .await?;

    let status = client(services).cancel_job(cancel).await?.into_inner().status.ok_or(Error::WRONG_REPLY)?;
    Ok(json(services, &Status::from(&status)))
}

async fn reschedule(services: &Services, request: Request, job: v1::JobRef) -> Result<Response, Refusal> {
    let query = Query::of(&request, &["delay", "at", "group", "offset"])?;
    let job = narrowed(job, &query)?;
    body::expect_none(services, request, "this route has none; delay and at belong in the query").await?;
    let due_at_ms = due_at_ms(&query)?
        .ok_or_else(|| Refusal::invalid("query", "expected a delay such as delay=1h, or a time as `at`"))?;

    let reschedule = v1::RescheduleJobRequest { job: Some(job), due_at: Some(timestamp_of_ms(due_at_ms)) };
    client(services).reschedule_job(reschedule).await?;
    Ok(json(services, &serde_json::json!({"due_at_ms": due_at_ms})))
}

async fn get(services: &Services, job: v1::JobRef, wait_ms: i32) -> Result<v1::JobStatus, Refusal> {
    let response = client(services).get_job(v1::GetJobRequest { job: Some(job), wait_ms }).await?;
    Ok(response.into_inner().status.ok_or(Error::WRONG_REPLY)?)
}

/// Adds the queue and the offset that the query names.
fn narrowed(job: v1::JobRef, query: &Query) -> Result<v1::JobRef, Refusal> {
    Ok(v1::JobRef { group: query.get("group")?.unwrap_or_default(), offset: query.get("offset")?, ..job })
}

fn record_headers(request: &Request, query: &Query) -> Result<Vec<v1::Header>, Refusal> {
    let mut headers = kept_headers(request, query)?;
    let Some(due_at_ms) = due_at_ms(query)? else { return Ok(headers) };
    if request.headers().contains_key(DELIVER_AT_HEADER) {
        return Err(Refusal::invalid(DELIVER_AT_HEADER, "`delay` and `at` set this header; leave it out"));
    }

    headers.push(v1::Header { key: DELIVER_AT_HEADER.to_owned(), value: Some(due_at_ms.to_string().into()) });
    Ok(headers)
}

fn wait_ms(query: &Query) -> Result<Option<i32>, Refusal> {
    let Some(text) = query.get::<String>("wait")? else { return Ok(None) };
    match duration_ms(&text).map(i32::try_from) {
        Some(Ok(wait_ms)) if wait_ms <= WAIT_MS_MAX => Ok(Some(wait_ms)),
        _ => Err(Refusal::invalid(
            "wait",
            format!("expected a duration such as 500ms or 30s, of at most {}s", WAIT_MS_MAX / 1_000),
        )),
    }
}

/// The time that `delay` or `at` names.
fn due_at_ms(query: &Query) -> Result<Option<i64>, Refusal> {
    match (query.get::<String>("delay")?, query.get::<String>("at")?) {
        (None, None) => Ok(None),
        (Some(_), Some(_)) => Err(Refusal::invalid("at", "it contradicts `delay`; leave one of them out")),
        (Some(delay), None) => parse_duration(&delay)
            .map(|delay| Some(ms_from_now(delay)))
            .map_err(|error| Refusal::invalid("delay", error.to_string())),
        (None, Some(at)) => due_ms(&at).map(Some).map_err(|_| {
            Refusal::invalid("at", "expected a time such as 2026-01-31T12:00:00Z, or a number since 1970")
        }),
    }
}

fn json(services: &Services, value: &impl Serialize) -> Response {
    respond::translated(services, JSON, respond::line(value))
}

fn client(services: &Services) -> JobServiceClient<Services> {
    JobServiceClient::new(services.clone())
}
