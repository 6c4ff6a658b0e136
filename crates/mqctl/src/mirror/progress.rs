//! What a running mirror tells its operator: its lag, its warnings and its problems.

use std::{
    cell::{Cell, RefCell},
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    rc::{Rc, Weak},
    time::Duration,
};

use tokio::time::Instant;

use crate::{
    kafka::Kafka,
    output::{Spinner, counted, print_message},
    session::Session,
};

const SPINNER_INTERVAL: Duration = Duration::from_millis(200);
/// How often the progress is printed without a terminal, if it has changed.
const LINE_INTERVAL: Duration = Duration::from_secs(10);
/// The least time between two problems of one subject. All partitions of a topic usually have the same.
const PROBLEM_INTERVAL: Duration = Duration::from_secs(60);
/// For how long a partition counts as caught up after Kafka last confirmed it. A pass normally takes a second.
const CAUGHT_UP_AGE_MAX: Duration = Duration::from_secs(8);

pub(super) struct Progress<'a> {
    session: &'a Session,
    spinner: Option<Spinner>,
    copied_count: Cell<i64>,
    lags: RefCell<Vec<Weak<Lag>>>,
    said: RefCell<BTreeSet<String>>,
    problems_at: RefCell<BTreeMap<String, Instant>>,
}

/// One partition's part of the offsets that are left, until it is dropped.
#[derive(Default)]
pub(super) struct Lag {
    offsets_left: Cell<i64>,
    measured_at: Cell<Option<Instant>>,
}

impl Lag {
    pub(super) fn set(&self, offsets_left: i64) {
        self.offsets_left.set(offsets_left);
        self.measured_at.set(Some(Instant::now()));
    }

    /// Operators cut over at a lag of 0, so that value expires: producers may still reach a Kafka that the mirror cannot.
    fn is_known(&self) -> bool {
        self.offsets_left.get() > 0
            || self.measured_at.get().is_some_and(|at| at.elapsed() < CAUGHT_UP_AGE_MAX)
    }
}

impl<'a> Progress<'a> {
    pub(super) fn new(session: &'a Session) -> Progress<'a> {
        Progress {
            session,
            spinner: if session.quiet { None } else { Spinner::on_terminal() },
            copied_count: Cell::default(),
            lags: RefCell::default(),
            said: RefCell::default(),
            problems_at: RefCell::default(),
        }
    }

    /// The total lag is unknown until the new part is set or dropped.
    pub(super) fn new_lag(&self) -> Rc<Lag> {
        let lag = Rc::new(Lag::default());
        self.lags.borrow_mut().push(Rc::downgrade(&lag));
        lag
    }

    pub(super) fn count_copied(&self, count: i64) {
        self.copied_count.set(self.copied_count.get() + count);
    }

    pub(super) async fn keep_showing(&self, is_verifying: bool, kafka: &Kafka) -> Infallible {
        let mut shown = String::new();
        loop {
            tokio::time::sleep(if self.spinner.is_some() { SPINNER_INTERVAL } else { LINE_INTERVAL }).await;
            let mut line = self.status_line(is_verifying);
            let throttled_seconds = kafka.quotas.throttled_total().as_secs();
            if throttled_seconds > 0 {
                line += &format!("; Kafka's quotas have throttled the mirror for {throttled_seconds} s");
            }
            match &self.spinner {
                Some(spinner) => spinner.show(&line),
                None if line != shown => self.session.say(&line),
                None => {}
            }
            shown = line;
        }
    }

    fn status_line(&self, is_verifying: bool) -> String {
        self.lags.borrow_mut().retain(|lag| lag.strong_count() > 0);
        let lags = Vec::from_iter(self.lags.borrow().iter().filter_map(Weak::upgrade));
        let offsets_left: i64 = lags.iter().map(|lag| lag.offsets_left.get()).sum();

        let left = counted(offsets_left, "offset");
        let copied = counted(self.copied_count.get(), "record");
        if is_verifying {
            format!("at most {left} left to compare")
        } else if lags.iter().all(|lag| lag.is_known()) {
            format!("copied {copied}; {left} behind Kafka")
        } else if offsets_left > 0 {
            format!("copied {copied}; at least {left} behind Kafka")
        } else {
            format!("copied {copied}; the lag is unknown")
        }
    }

    pub(super) fn say(&self, message: &str) {
        if !self.session.quiet {
            self.warn(message);
        }
    }

    pub(super) fn say_once(&self, message: &str) {
        if !self.session.quiet {
            self.warn_once(message);
        }
    }

    pub(super) fn warn_once(&self, message: &str) {
        if self.said.borrow_mut().insert(message.to_owned()) {
            self.warn(message);
        }
    }

    pub(super) fn report_problem(&self, subject: &str, error: &anyhow::Error, consequence: &str) {
        let mut problems_at = self.problems_at.borrow_mut();
        let key = format!("{consequence} {subject}");
        if problems_at.get(&key).is_none_or(|at| at.elapsed() >= PROBLEM_INTERVAL) {
            problems_at.insert(key, Instant::now());
            self.warn(&format!("{consequence}: {error:#}"));
        }
    }

    /// Warnings and problems are printed despite `--quiet`.
    pub(super) fn warn(&self, message: &str) {
        match &self.spinner {
            Some(spinner) => spinner.print_above(message),
            None => print_message(message),
        }
    }
}
