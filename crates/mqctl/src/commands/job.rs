//! `mqctl job`: enqueues, cancels and reschedules a job. `job_status` waits for a job, and prints its status.

use std::{
    fs::File,
    io::{self, IsTerminal, Read},
    path::Path,
    time::{Duration, UNIX_EPOCH},
};

use anyhow::{Context, ensure};
use bytes::Bytes;
use mq_client::{
    EnqueueOptions, JobHandle, ProducerRecord,
    v1::{Header, JobState},
};
use mq_notation::job_status::state_name;
use mq_types::queue_header::DELIVER_AT_HEADER;

use super::{group::time_text, job_status};
use crate::{
    cli::job::{Due, Job, JobEnqueue, JobReschedule, JobStatus, OneJob},
    exit::{Exit, usage},
    json::job::{Cancelled, Enqueued, Rescheduled, Status},
    output::print_message,
    queue_headers,
    session::Session,
    units::ms_from_now,
};

/// Reading a value is given up at this size, in bytes. Brokers take less, unless they are configured otherwise.
const VALUE_BYTES_MAX: u64 = 256 << 20;

pub(super) async fn run(session: &Session, command: Job) -> anyhow::Result<Exit> {
    match command {
        Job::Enqueue(args) => enqueue(session, args).await,
        Job::Status(args) => status(session, args).await,
        Job::Cancel(args) => cancel(session, args).await,
        Job::Reschedule(args) => reschedule(session, args).await,
    }
}

async fn enqueue(session: &Session, args: JobEnqueue) -> anyhow::Result<Exit> {
    job_status::check_output(session, args.wait)?;
    let record = record(session, &args)?;
    let id = args.id.unwrap_or_else(|| format!("{:032x}", rand::random::<u128>()));
    let options = EnqueueOptions::default()
        .with_id(&id)
        .with_replace(args.replace)
        .with_group(args.queue.unwrap_or_default());

    let job = session.call(session.client.enqueue(&args.topic, record, options)).await?;
    let (partition, offset) = job.partition().zip(job.offset()).context("the job has no position")?;
    let position = format!("{}/{partition} at offset {offset}", args.topic);
    if job.existed() {
        session.say(&format!("nothing was stored: the job {id} is unfinished, in {position}"));
    } else {
        session.say(&format!("enqueued the job {id} in {position}"));
    }

    let mut enqueued = Enqueued { id: &id, partition, offset, existed: job.existed(), status: None };
    if args.wait.wait.is_none() {
        session.output.print(&enqueued, |_| id.clone())?;
        return Ok(Exit::Ok);
    }

    let status = job_status::get(session, &job, args.wait).await;
    let status =
        status.with_context(|| format!("the job {id} is enqueued, but its status is not available"))?;
    enqueued.status = Some(Status::from(&status));
    job_status::report(session, &job, &status, args.wait, &enqueued)
}

async fn status(session: &Session, args: JobStatus) -> anyhow::Result<Exit> {
    job_status::check_output(session, args.wait)?;
    let job = handle(session, args.job).await?;
    let status = job_status::get(session, &job, args.wait).await?;
    job_status::report(session, &job, &status, args.wait, &Status::from(&status))
}

async fn cancel(session: &Session, args: OneJob) -> anyhow::Result<Exit> {
    let job = handle(session, args).await?;
    if session.call(job.cancel()).await? {
        session.say(&format!("{} is cancelled", job_status::subject(&job)));
        session.output.print_json(&Cancelled { cancelled: true, state: state_name(JobState::Cancelled) })?;
        return Ok(Exit::Ok);
    }

    let status = job_status::current(session, &job).await;
    let status = status.context("nothing was cancelled, because the job has ended or is unknown")?;
    print_message(&format!("mqctl: nothing was cancelled: {}", job_status::sentence(&job, &status)));
    session.output.print_json(&Cancelled { cancelled: false, state: state_name(status.state()) })?;
    Ok(Exit::Error)
}

async fn reschedule(session: &Session, args: JobReschedule) -> anyhow::Result<Exit> {
    let job = handle(session, args.job).await?;
    let due_at_ms = due_at_ms(args.due).expect("--delay or --at is required");
    let due_at = UNIX_EPOCH + Duration::from_millis(due_at_ms.unsigned_abs());
    session.call(job.reschedule_at(due_at)).await?;

    session.say(&format!("{} is due at {}", job_status::subject(&job), time_text(Some(due_at_ms))));
    session.output.print_json(&Rescheduled { due_at_ms })?;
    Ok(Exit::Ok)
}

async fn handle(session: &Session, args: OneJob) -> anyhow::Result<JobHandle> {
    let job = match args.offset {
        Some(offset) => {
            let partition = session.partition_or_only(&args.topic, args.partition).await?;
            session.client.job_at(&args.topic, partition, offset)
        }
        None => session.client.job(&args.topic, &args.id.expect("an ID or --offset is required")),
    };
    Ok(job.with_group(args.queue.unwrap_or_default()))
}

fn due_at_ms(due: Due) -> Option<i64> {
    due.at.or(due.delay.map(ms_from_now))
}

fn record(session: &Session, args: &JobEnqueue) -> anyhow::Result<ProducerRecord> {
    let mut headers = queue_headers::normalized(queue_headers::from_flags(&args.headers))?;
    if due_at_ms(args.due).is_some() && headers.iter().any(|header| header.key == DELIVER_AT_HEADER) {
        return Err(usage(format!("--delay and --at set {DELIVER_AT_HEADER}: leave the header out")));
    }

    let value = match (&args.value, args.file.as_deref().filter(|path| *path != Path::new("-"))) {
        (Some(value), _) => Bytes::from(value.clone()),
        (None, Some(path)) => {
            let value = File::open(path).map_err(Into::into).and_then(read_value);
            value.with_context(|| format!("could not read {}", path.display()))?
        }
        (None, None) => {
            if io::stdin().is_terminal() {
                session.say("type the job's value; ctrl-D sends it");
            }
            read_value(io::stdin()).context("could not read stdin")?
        }
    };

    // The delay begins only now, because reading stdin may have taken long.
    if let Some(due_at_ms) = due_at_ms(args.due) {
        headers.push(Header { key: DELIVER_AT_HEADER.to_owned(), value: Some(due_at_ms.to_string().into()) });
    }
    Ok(ProducerRecord { key: args.key.clone().map(Bytes::from), headers, ..ProducerRecord::value(value) })
}

fn read_value(input: impl Read) -> anyhow::Result<Bytes> {
    let mut value = Vec::new();
    let size_bytes = input.take(VALUE_BYTES_MAX + 1).read_to_end(&mut value)?;
    ensure!(
        size_bytes as u64 <= VALUE_BYTES_MAX,
        "it has more than {VALUE_BYTES_MAX} bytes; nothing was sent"
    );
    Ok(value.into())
}
