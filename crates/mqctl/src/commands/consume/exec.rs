//! `mqctl consume --exec`: runs a command for one record at a time, and turns its exit status into an outcome.
//!
//! The first ctrl-C or SIGTERM lets the running command finish, and the second ends it. So does the end of its lock.

use std::{ffi::OsString, future::pending, os::unix::ffi::OsStringExt, time::Duration};

use anyhow::Context;
use mq_client::{
    JobSignal,
    v1::{Delivery, Record, TopicPartition},
};
use tokio::{
    signal::unix::{SignalKind, signal},
    sync::watch,
    time::sleep,
};

use super::{
    INTERRUPTED_EXIT_CODE, TERMINATE_PATIENCE,
    printer::Printer,
    process::{KILL_DELAY, Process, describe},
    report_lost_broker,
};
use crate::{
    cli::Consume,
    exit::{Exit, usage},
    output::{print_message, stdout_closed},
    record_format::timestamp_ms,
    session::Session,
};

const HOLD_TIME_DEFAULT: Duration = Duration::from_secs(30 * 60);
/// The exit status with which a command rejects its record: `EX_DATAERR` of sysexits.h.
const REJECT_STATUS: i32 = 65;
/// The exit statuses with which a shell says that a program is not executable, or does not exist.
const NOT_RUNNABLE_STATUSES: [i32; 2] = [126, 127];
/// The longest key that is passed in a variable. A command with too large an environment could not be started.
const KEY_VARIABLE_BYTES_MAX: usize = 32 << 10;

/// The result of running the command for one record. A failure has its cause, and the end of the error output.
pub(super) enum Outcome {
    Done,
    /// Another attempt may succeed.
    Failed(String),
    /// No attempt can succeed.
    Rejected(String),
    /// The record was cancelled or may be with another worker, so the command was ended.
    Lost,
}

/// Runs the command, and knows when to stop.
pub(super) struct Executor {
    line: String,
    hold_time: Duration,
    /// How many more runs `--count` allows; `None`: there is no limit.
    remaining: Option<u64>,
    has_failed: bool,
    /// The command cannot be run, so continuing would use up the attempts of every record.
    is_broken: bool,
    signals_count: watch::Receiver<u32>,
}

impl Executor {
    pub(super) fn new(line: &str, args: &Consume) -> anyhow::Result<Executor> {
        // A shell succeeds without a command, so an unset variable in a script would discard every record.
        if line.trim().is_empty() {
            return Err(usage("the command of --exec is empty"));
        }
        let hold_time = args.hold_time.unwrap_or(HOLD_TIME_DEFAULT);
        if hold_time.is_zero() {
            return Err(usage("--hold-time is 0: give the command time to run, such as 30m"));
        }

        Ok(Executor {
            line: line.to_owned(),
            hold_time,
            remaining: args.count,
            has_failed: false,
            is_broken: false,
            signals_count: watch::channel(0).1,
        })
    }

    /// The longest time that one record can take.
    pub(super) fn run_time_max(&self) -> Duration {
        self.hold_time.saturating_add(KILL_DELAY)
    }

    /// Takes over ctrl-C and SIGTERM. `not_closed` is printed if the program must end before it has closed its consumer.
    pub(super) fn handle_signals(&mut self, not_closed: &'static str) -> anyhow::Result<()> {
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut terminate = signal(SignalKind::terminate())?;
        let (sender, receiver) = watch::channel(0);
        self.signals_count = receiver;

        tokio::spawn(async move {
            for count in 1..=2 {
                tokio::select! {
                    _ = interrupt.recv() => {}
                    _ = terminate.recv() => {}
                }
                sender.send_replace(count);
            }
            sleep(KILL_DELAY + TERMINATE_PATIENCE).await;
            print_message(not_closed);
            std::process::exit(INTERRUPTED_EXIT_CODE);
        });
        Ok(())
    }

    /// True if no further command may be started.
    pub(super) fn is_finished(&self) -> bool {
        self.is_broken || self.remaining == Some(0) || *self.signals_count.borrow() > 0
    }

    /// Returns the exit code once no further command may be started. Reports outages until then.
    pub(super) async fn until_finished(&self, session: &Session) -> Exit {
        if !self.is_finished() {
            tokio::select! {
                () = self.until_signals(1) => {}
                // The commands share stdout, and would all fail.
                () = stdout_closed() => {}
                never = report_lost_broker(session) => match never {},
            }
        }

        match self.remaining {
            _ if self.is_broken => Exit::Error,
            Some(0) if self.has_failed => Exit::Error,
            Some(0) | None => Exit::Ok,
            Some(_) => {
                session.say("interrupted before the end");
                Exit::Error
            }
        }
    }

    async fn until_signals(&self, count: u32) {
        let mut signals_count = self.signals_count.clone();
        signals_count
            .wait_for(|seen| *seen >= count)
            .await
            .expect("the signals are handled until the program ends");
    }

    /// Runs the command for a record. `delivery` is its delivery by a queue, with the signal of its lock.
    pub(super) async fn run(
        &mut self,
        session: &Session,
        printer: &Printer,
        named: &TopicPartition,
        record: &Record,
        delivery: Option<(&Delivery, JobSignal)>,
    ) -> anyhow::Result<Outcome> {
        let (delivery, signal) = delivery.unzip();
        let TopicPartition { topic, partition, .. } = named;
        let input = printer.formatted(session, named, record).await?;
        let process = Process::start(&self.line, variables(named, record, delivery), input);
        let mut process = process.context("could not start /bin/sh for --exec")?;

        let interrupted = async {
            self.until_signals(1).await;
            session.say("waiting for the running command; a second ctrl-C or SIGTERM ends it");
            self.until_signals(2).await;
        };
        let lost = async {
            match &signal {
                Some(signal) => signal.raised().await,
                None => pending().await,
            }
        };
        let ended = tokio::select! {
            biased;
            status = process.wait() => Ok(status?),
            () = sleep(self.hold_time) => Err(format!("exceeded --hold-time {}", humantime::format_duration(self.hold_time))),
            () = interrupted => Err("interrupted".to_owned()),
            cause = lost => {
                print_message(&format!("mqctl: ending the command on offset {} of {topic}/{partition}: {cause}", record.offset));
                process.end().await?;
                return Ok(Outcome::Lost);
            }
        };
        if ended.is_err() {
            process.end().await?;
        }

        let error_text = process.error_text().await;
        self.remaining = self.remaining.map(|remaining| remaining - 1);
        let (code, cause) = match ended {
            Ok(status) if status.success() => return Ok(Outcome::Done),
            Ok(status) => (status.code(), describe(status)),
            Err(cause) => (None, cause),
        };

        self.has_failed = true;
        self.is_broken = code.is_some_and(|code| NOT_RUNNABLE_STATUSES.contains(&code));
        print_message(&format!(
            "mqctl: the command failed on offset {} of {topic}/{partition}: {cause}",
            record.offset
        ));
        if self.is_broken {
            print_message("mqctl: stopping, because a program of --exec is missing or not executable");
        }

        let reason = if error_text.is_empty() { cause } else { format!("{cause}: {error_text}") };
        Ok(if code == Some(REJECT_STATUS) { Outcome::Rejected(reason) } else { Outcome::Failed(reason) })
    }
}

/// The metadata of a record. `None` keeps a command from inheriting the value of an enclosing `--exec`.
fn variables(
    named: &TopicPartition,
    record: &Record,
    delivery: Option<&Delivery>,
) -> Vec<(&'static str, Option<OsString>)> {
    let number = |number: i64| OsString::from(number.to_string());
    let key = record.key.as_ref().filter(|key| key.len() <= KEY_VARIABLE_BYTES_MAX && !key.contains(&0));
    vec![
        ("MQ_TOPIC", Some(named.topic.clone().into())),
        ("MQ_PARTITION", Some(number(named.partition.into()))),
        ("MQ_OFFSET", Some(number(record.offset))),
        ("MQ_TIMESTAMP_MS", Some(number(timestamp_ms(record.timestamp.as_ref())))),
        ("MQ_KEY", key.map(|key| OsString::from_vec(key.to_vec()))),
        ("MQ_ATTEMPT", delivery.map(|delivery| number(delivery.attempt.into()))),
        ("MQ_FENCE_EPOCH", delivery.map(|delivery| number(delivery.fence_epoch))),
        ("MQ_FENCE_NUMBER", delivery.map(|delivery| number(delivery.fence_number))),
    ]
}
