//! What a running mirror tells its operator: its lag, its warnings and its problems.

use std::{
    cell::{Cell, RefCell},
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    time::Duration,
};

use tokio::time::Instant;

use crate::{
    output::{Spinner, counted, print_message},
    session::Session,
};

const SPINNER_INTERVAL: Duration = Duration::from_millis(200);
/// How often the progress is printed without a terminal, if it has changed.
const LINE_INTERVAL: Duration = Duration::from_secs(10);
/// The least time between two problems of one subject. All partitions of a topic usually have the same.
const PROBLEM_INTERVAL: Duration = Duration::from_secs(60);

pub(super) struct Progress<'a> {
    session: &'a Session,
    spinner: Option<Spinner>,
    copied_count: Cell<i64>,
    offsets_left: Cell<i64>,
    said: RefCell<BTreeSet<String>>,
    problems_at: RefCell<BTreeMap<String, Instant>>,
}

/// One partition's part of the offsets that are left, until it is dropped.
pub(super) struct Lag<'a> {
    total: &'a Cell<i64>,
    own: Cell<i64>,
}

impl Lag<'_> {
    pub(super) fn set(&self, offsets_left: i64) {
        self.total.set(self.total.get() + offsets_left - self.own.replace(offsets_left));
    }
}

impl Drop for Lag<'_> {
    fn drop(&mut self) {
        self.set(0);
    }
}

impl<'a> Progress<'a> {
    pub(super) fn new(session: &'a Session) -> Progress<'a> {
        Progress {
            session,
            spinner: if session.quiet { None } else { Spinner::on_terminal() },
            copied_count: Cell::default(),
            offsets_left: Cell::default(),
            said: RefCell::default(),
            problems_at: RefCell::default(),
        }
    }

    pub(super) fn new_lag(&self) -> Lag<'_> {
        Lag { total: &self.offsets_left, own: Cell::default() }
    }

    pub(super) fn count_copied(&self, count: i64) {
        self.copied_count.set(self.copied_count.get() + count);
    }

    pub(super) async fn keep_showing(&self, is_verifying: bool) -> Infallible {
        let mut shown = String::new();
        loop {
            tokio::time::sleep(if self.spinner.is_some() { SPINNER_INTERVAL } else { LINE_INTERVAL }).await;
            let left = counted(self.offsets_left.get(), "offset");
            let line = match is_verifying {
                true => format!("at most {left} left to compare"),
                false => {
                    format!("copied {}; {left} behind Kafka", counted(self.copied_count.get(), "record"))
                }
            };
            match &self.spinner {
                Some(spinner) => spinner.show(&line),
                None if line != shown => self.session.say(&line),
                None => {}
            }
            shown = line;
        }
    }

    pub(super) fn say(&self, message: &str) {
        if !self.session.quiet {
            self.print(message);
        }
    }

    pub(super) fn say_once(&self, message: &str) {
        if !self.session.quiet {
            self.warn_once(message);
        }
    }

    /// Warnings and problems are printed despite `--quiet`.
    pub(super) fn warn_once(&self, message: &str) {
        if self.said.borrow_mut().insert(message.to_owned()) {
            self.print(message);
        }
    }

    pub(super) fn report_problem(&self, subject: &str, error: &anyhow::Error, consequence: &str) {
        let mut problems_at = self.problems_at.borrow_mut();
        let key = format!("{consequence} {subject}");
        if problems_at.get(&key).is_none_or(|at| at.elapsed() >= PROBLEM_INTERVAL) {
            problems_at.insert(key, Instant::now());
            self.print(&format!("{consequence}: {error:#}"));
        }
    }

    fn print(&self, message: &str) {
        match &self.spinner {
            Some(spinner) => spinner.print_above(message),
            None => print_message(message),
        }
    }
}
