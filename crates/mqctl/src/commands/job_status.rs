//! Waits for a job, prints its status or result, and turns the status into an exit code.

use std::io::{self, IsTerminal, Write};

use anyhow::Context;
use mq_client::{
    ClientError, JobError, JobHandle,
    v1::{JobState, JobStatus},
};
use mq_notation::job_status::{Status, state_name};
use mq_types::printable::printable_except;
use serde::Serialize;

use super::{backup::status_text, group::time_text, schedule::bytes_text};
use crate::{
    cli::job::Wait,
    exit::{Exit, usage},
    output::{NOT_PRINTED, print_message},
    session::{ErrorWithHint, Session},
};

/// Refuses a contradiction that clap cannot see, because `-o` may also stand before the command.
pub(super) fn check_output(session: &Session, wait: Wait) -> anyhow::Result<()> {
    if wait.result && session.output.is_json() {
        return Err(usage("--result and -o json are mutually exclusive: leave one of them out"));
    }
    Ok(())
}

/// The job's status; with `--wait`, when the job has ended or the time is up.
pub(super) async fn get(session: &Session, job: &JobHandle, wait: Wait) -> anyhow::Result<JobStatus> {
    // `Session::call` would report a job that takes long as a slow broker.
    if let Some(timeout) = wait.wait {
        match job.wait(timeout).await {
            Ok(status) => return Ok(status),
            Err(JobError::Client(error)) => return Err(with_hint(session, error).await),
            Err(JobError::TimedOut { .. }) => {}
            Err(error) => return Err(error.into()),
        }
    }
    current(session, job).await
}

/// The job's status now.
pub(super) async fn current(session: &Session, job: &JobHandle) -> anyhow::Result<JobStatus> {
    match session.wait_for(job.status()).await {
        Ok(status) => Ok(status),
        Err(error) => Err(with_hint(session, error).await),
    }
}

async fn with_hint(session: &Session, error: ClientError) -> anyhow::Error {
    if let ClientError::Refused(failure) = &error
        && failure.metadata.get("field").is_some_and(|field| field == "group")
    {
        let hint = "--queue takes one of the groups that mqctl queue list shows".to_owned();
        return ErrorWithHint { error, hint }.into();
    }
    session.with_hint(error).await
}

/// Prints the status or the result. `json` is what `-o json` prints instead.
pub(super) fn report(
    session: &Session,
    job: &JobHandle,
    status: &JobStatus,
    wait: Wait,
    json: &impl Serialize,
) -> anyhow::Result<Exit> {
    let is_result_missing = wait.result && !status.error.is_empty();
    let has_failed = wait.wait.is_some() && (status.state() != JobState::Succeeded || is_result_missing);

    if wait.result {
        print_result(status.result.as_deref().unwrap_or_default()).context(NOT_PRINTED)?;
    } else {
        session.output.print(json, |_| description(&Status::from(status)))?;
    }

    if has_failed {
        print_message(&format!("mqctl: {}", sentence(job, status)));
        return Ok(Exit::Error);
    }
    Ok(Exit::Ok)
}

/// How a message names the job.
pub(super) fn subject(job: &JobHandle) -> String {
    match (job.id(), job.partition().zip(job.offset())) {
        (None, Some((partition, offset))) => {
            format!("the job at offset {offset} of {}/{partition}", job.topic())
        }
        (id, _) => format!("the job {}", id.unwrap_or_default()),
    }
}

/// The job's state and its error, for a message.
pub(super) fn sentence(job: &JobHandle, status: &JobStatus) -> String {
    let state = state_name(status.state());
    let predicate = match status.state() {
        JobState::Waiting | JobState::Delayed | JobState::Running => format!("is still {state}"),
        JobState::Unknown => "does not exist, or its outcome is not kept".to_owned(),
        JobState::Succeeded => "has succeeded".to_owned(),
        _ => format!("has ended as {state}"),
    };
    let separator = if status.error.is_empty() { "" } else { ": " };
    format!("{} {predicate}{separator}{}", subject(job), status.error)
}

fn description(status: &Status<'_>) -> String {
    let time = |ms: i64| time_text(Some(ms));
    let lines = [
        ("state", Some(status.state.to_owned())),
        ("partition", status.partition.map(|partition| partition.to_string())),
        ("offset", status.offset.map(|offset| offset.to_string())),
        ("attempt", status.attempt.map(|attempt| attempt.to_string())),
        ("worker", status.worker.map(str::to_owned)),
        ("progress", status.progress.map(str::to_owned)),
        ("due", status.due_at_ms.map(time)),
        ("ended", status.ended_at_ms.map(time)),
        ("result", status.result.map(|result| bytes_text(Some(result)))),
        ("error", status.error.map(str::to_owned)),
    ];
    status_text(&Vec::from_iter(lines.into_iter().filter_map(|(name, text)| Some((name, text?)))))
}

/// A pipe or file gets the bytes unchanged. On a terminal they are escaped, or a worker could command it.
fn print_result(result: &[u8]) -> io::Result<()> {
    let mut out = io::stdout().lock();
    if out.is_terminal() {
        let text = String::from_utf8_lossy(result);
        writeln!(out, "{}", printable_except(text.trim_end_matches('\n'), &['\n', '\t']))?;
    } else {
        out.write_all(result)?;
    }
    out.flush()
}
