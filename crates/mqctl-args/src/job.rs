//! The commands about single jobs.

use std::{path::PathBuf, time::Duration};

use clap::{ArgGroup, Args, Subcommand, ValueHint, builder::NonEmptyStringValueParser};
use mq_notation::time::parse_duration;

use crate::examples::job as examples;
use crate::key_values::key_value;
use crate::output::OutputArgs;
use crate::units::due_ms;

/// Jobs.
#[derive(Debug, Subcommand)]
pub enum Job {
    /// Enqueue a job, unless one with its ID is unfinished
    #[command(after_help = examples::ENQUEUE)]
    Enqueue(JobEnqueue),
    /// Show a job's state and result
    #[command(after_help = examples::STATUS)]
    Status(JobStatus),
    /// Cancel a job in all queues of its topic; exit with 1 if it has ended otherwise, or is unknown
    #[command(after_help = examples::CANCEL)]
    Cancel(OneJob),
    /// Change when a waiting or delayed job is due
    #[command(after_help = examples::RESCHEDULE)]
    Reschedule(JobReschedule),
}

/// `job enqueue`.
#[derive(Debug, Args)]
pub struct JobEnqueue {
    /// The topic to write to
    pub topic: String,
    /// The job's value [default: all of stdin]
    pub value: Option<String>,
    /// Read the value from this file; - means stdin
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, conflicts_with = "value")]
    pub file: Option<PathBuf>,
    /// The job's ID, of up to 255 bytes [default: a random one]
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    pub id: Option<String>,
    /// Replace an unfinished job with this ID; if that is running, this job starts after it
    #[arg(long, requires = "id")]
    pub replace: bool,
    #[command(flatten)]
    pub due: Due,
    /// The record's key; only in a topic with one partition, because the ID chooses the partition
    #[arg(short, long)]
    pub key: Option<String>,
    /// A header of the record
    #[arg(short = 'H', long = "header", value_name = "KEY=VALUE", value_parser = key_value)]
    pub headers: Vec<(String, String)>,
    #[command(flatten)]
    pub wait: Wait,
    /// The group of the queue that --wait watches [default: that of the topic's only queue]
    #[arg(long, value_name = "GROUP", requires = "wait")]
    pub queue: Option<String>,
    #[command(flatten)]
    pub output: OutputArgs,
}

/// The arguments of every command about an existing job.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("job").args(["id", "offset"]).required(true))]
pub struct OneJob {
    /// The job's topic
    pub topic: String,
    /// The job's ID
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub id: Option<String>,
    /// Instead of an ID, the offset of the job's record; needs -p if the topic has several partitions
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i64).range(0..))]
    pub offset: Option<i64>,
    /// The partition of --offset
    #[arg(short, long, value_name = "N", conflicts_with = "id", allow_negative_numbers = true,
        value_parser = clap::value_parser!(i32).range(0..))]
    pub partition: Option<i32>,
    /// The group of the queue whose view is wanted [default: that of the topic's only queue]
    #[arg(long, value_name = "GROUP")]
    pub queue: Option<String>,
    #[command(flatten)]
    pub output: OutputArgs,
}

/// When a job is due.
#[derive(Clone, Copy, Debug, Args)]
pub struct Due {
    /// Deliver the job after this time, e.g. 90s or 1h
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, conflicts_with = "at")]
    pub delay: Option<Duration>,
    /// Deliver the job at this time: 2026-01-31T12:00 (local time), 2026-01-31T12:00:00Z, or s or ms since 1970
    #[arg(long, value_name = "TIME", value_parser = due_ms)]
    pub at: Option<i64>,
}

/// Whether to wait for a job's end, and what to print then.
#[derive(Clone, Copy, Debug, Args)]
pub struct Wait {
    /// Wait this long for the job to end, and exit with 1 unless it has succeeded; a timeout does not cancel it
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    pub wait: Option<Duration>,
    /// With --wait, print only the result's bytes, and exit with 1 if it was too large to be kept
    #[arg(long, requires = "wait")]
    pub result: bool,
}

/// `job status`.
#[derive(Debug, Args)]
pub struct JobStatus {
    #[command(flatten)]
    pub job: OneJob,
    #[command(flatten)]
    pub wait: Wait,
}

/// `job reschedule`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("when").args(["delay", "at"]).required(true))]
pub struct JobReschedule {
    #[command(flatten)]
    pub job: OneJob,
    #[command(flatten)]
    pub due: Due,
}
