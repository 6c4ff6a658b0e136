//! Makes the calls of a bundle within its time, and notes those that fail instead of giving up.

use std::{cell::RefCell, fmt::Display, time::Duration};

use futures::{StreamExt, stream};
use mq_client::ClientError;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::{json::debug::Problem, session::Session};

/// How many items of one list are described at the same time.
const DESCRIPTIONS_CONCURRENT_MAX_COUNT: usize = 8;

/// The calls of one bundle.
pub(super) struct Collector<'session> {
    pub(super) session: &'session Session,
    deadline: Instant,
    problems: RefCell<Vec<Problem>>,
}

impl<'session> Collector<'session> {
    pub(super) fn new(session: &'session Session, timeout: Duration) -> Collector<'session> {
        Collector { session, deadline: Instant::now() + timeout, problems: RefCell::default() }
    }

    /// The response to a call; `None`: it has failed, which is noted.
    pub(super) async fn ask<T>(
        &self,
        part: &'static str,
        call: impl Future<Output = Result<T, impl Display>>,
    ) -> Option<T> {
        match timeout_at(self.deadline, call).await {
            Ok(Ok(response)) => return Some(response),
            Ok(Err(error)) => self.note(part, &error),
            Err(_) => self.note(part, &"no answer before --timeout"),
        }
        None
    }

    /// The description of each item, in their order; `None` for those that have failed, or for which time has run out.
    pub(super) async fn describe_each<'items, Item, T, Call: Future<Output = Result<T, ClientError>>>(
        &self,
        part: &'static str,
        items: &'items [Item],
        name: impl Fn(&Item) -> String,
        describe: impl Fn(&'items Item) -> Call,
    ) -> Vec<Option<T>> {
        let calls = stream::iter(items.iter().enumerate()).map(|(at, item)| {
            let call = describe(item);
            async move { (at, call.await) }
        });
        let answered = calls.buffer_unordered(DESCRIPTIONS_CONCURRENT_MAX_COUNT);
        let answered: Vec<_> = answered.take_until(sleep_until(self.deadline)).collect().await;
        if let late_count @ 1.. = items.len() - answered.len() {
            self.note(part, &format!("{late_count} of {} were not described before --timeout", items.len()));
        }
        let mut described = Vec::from_iter(items.iter().map(|_| None));
        for (at, answer) in answered {
            described[at] =
                answer.map_err(|error| self.note(part, &format!("{}: {error}", name(&items[at])))).ok();
        }
        described
    }

    pub(super) fn note(&self, part: &'static str, problem: &dyn Display) {
        self.problems.borrow_mut().push(Problem { part, message: problem.to_string() });
    }

    /// What was noted, by part.
    pub(super) fn into_problems(self) -> Vec<Problem> {
        let mut problems = self.problems.into_inner();
        problems.sort_by_key(|problem| problem.part);
        problems
    }
}
