//! The commands about recurring schedules.

use clap::{ArgGroup, Args, Subcommand, builder::NonEmptyStringValueParser};

use crate::examples::schedule as examples;
use crate::key_values::key_value;
use crate::output::OutputArgs;
use crate::units::interval_ms;

/// Recurring schedules.
#[derive(Debug, Subcommand)]
pub enum Schedule {
    /// Create a schedule, or replace its definition
    #[command(after_help = examples::SET)]
    Set(ScheduleSet),
    /// List schedules with their last and next runs
    #[command(after_help = examples::LIST)]
    List {
        /// Only the schedules of this topic
        #[arg(short, long)]
        topic: Option<String>,
        #[command(flatten)]
        output: OutputArgs,
    },
    /// Show a schedule with its record
    #[command(after_help = examples::DESCRIBE)]
    Describe(OneSchedule),
    /// Stop a schedule until it is resumed
    #[command(after_help = examples::PAUSE)]
    Pause(OneSchedule),
    /// End a pause
    #[command(after_help = examples::PAUSE)]
    Resume(OneSchedule),
    /// Append a schedule's record now
    #[command(after_help = examples::RUN)]
    Run(OneSchedule),
    /// Delete a schedule, and keep the records that it has appended
    #[command(after_help = examples::DELETE)]
    Delete(ScheduleDelete),
}

/// The arguments of every command about one schedule.
#[derive(Debug, Args)]
pub struct OneSchedule {
    /// The schedule's name, which is unique in the cluster
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub name: String,
    #[command(flatten)]
    pub output: OutputArgs,
}

/// `schedule set`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("timing").args(["cron", "every"]).required(true))]
pub struct ScheduleSet {
    #[command(flatten)]
    pub schedule: OneSchedule,
    /// The topic that gets the record at each tick
    pub topic: String,
    /// The record's value [default: null]
    pub value: Option<String>,
    /// Fire at these times: five fields, six with leading seconds, or a nickname such as @daily
    #[arg(long, value_name = "EXPRESSION")]
    pub cron: Option<String>,
    /// The IANA time zone of --cron, e.g. Europe/Berlin [default: UTC]
    #[arg(long, conflicts_with = "every")]
    pub zone: Option<String>,
    /// Fire at this interval, e.g. 90s or 1h, beginning one interval from now
    #[arg(long, value_name = "DURATION", value_parser = interval_ms)]
    pub every: Option<i64>,
    /// The record's key
    #[arg(short, long)]
    pub key: Option<String>,
    /// A header of the record
    #[arg(short = 'H', long = "header", value_name = "KEY=VALUE", value_parser = key_value)]
    pub headers: Vec<(String, String)>,
    /// After an outage, wait for the next tick [default: fire the last missed tick]
    #[arg(long)]
    pub skip_missed: bool,
    /// Skip a tick while a queue of the topic has not finished the previous job
    #[arg(long)]
    pub skip_if_unfinished: bool,
    /// Fail if a schedule has this name, instead of replacing it
    #[arg(long)]
    pub create_only: bool,
    /// Only check the schedule, and show when it would fire next
    #[arg(long)]
    pub dry_run: bool,
}

/// `schedule delete`.
#[derive(Debug, Args)]
pub struct ScheduleDelete {
    #[command(flatten)]
    pub schedule: OneSchedule,
    /// Do not ask for confirmation
    #[arg(short, long)]
    pub yes: bool,
    /// Only show what would be done
    #[arg(long)]
    pub dry_run: bool,
}
