//! The examples below the help texts of the commands about single jobs.

pub(crate) const JOB: &str = "\
Examples:
  mqctl job enqueue reminders pay --id invoice:42 --delay 1h
  mqctl job status reminders invoice:42
  mqctl job cancel reminders invoice:42";

pub(crate) const ENQUEUE: &str = "\
Examples:
  mqctl job enqueue reminders pay --id invoice:42 --delay 1h
  mqctl job enqueue reindex shop-7 --id shop-7 --replace --delay 30s
  mqctl job enqueue resize --file photo.png --wait 30s --result > thumbnail.png

Prints the job's ID, or with --wait its status. To enqueue many jobs without IDs, use mqctl produce.";

pub(crate) const STATUS: &str = "\
Examples:
  mqctl job status reminders invoice:42
  mqctl job status reminders invoice:42 --queue mailers --wait 5m -o json
  mqctl job status reminders -p 0 --offset 17

An unfinished job is waiting, delayed or running. It ends as succeeded, dead, cancelled, expired, purged, filtered or \
deleted. The state is unknown if there is no such job, or its outcome is no longer kept (outcome.ttl.ms). A job without \
an ID keeps its outcome only if a wait began before it ended.";

pub(crate) const CANCEL: &str = "\
Examples:
  mqctl job cancel reminders invoice:42
  mqctl job cancel reminders invoice:42 -o json
  mqctl job cancel reminders -p 0 --offset 17

A worker that is running the job is told to stop, unless it polls for its jobs.";

pub(crate) const RESCHEDULE: &str = "\
Examples:
  mqctl job reschedule reminders invoice:42 --delay 1d
  mqctl job reschedule reminders invoice:42 --at 2026-01-31T12:00
  mqctl job reschedule reminders -p 0 --offset 17 --delay 0

The time applies in all queues of the topic. A job that is running or has ended cannot be rescheduled.";
