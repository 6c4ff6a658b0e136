//! Ends the transactions that coordinators have decided, each with a [`Finisher`].
//!
//! The broker that a producer has called does that before it answers. If it fails, or the transaction has timed out, the
//! leader of the coordinator does.

use crate::api::Error;
use crate::coordination::coordinators::Coordinators;
use crate::tenure::{Tenure, tenure_of};
use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use mq_auth::Session;
use mq_groups::client::finisher::{self, ATTEMPT_MS_MAX, Finisher};
use mq_model::groups::{Action, Ending, Reply, TransactionDescription, TransactionPage};
use mq_node::forward::{Caller, calls};
use mq_node::{Node, RETRY_SOON_MS};
use mq_types::QuorumId;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout_at};

/// How often the leader of a coordinator looks for transactions that are overdue.
const OVERDUE_INTERVAL: Duration = Duration::from_millis(500);
/// How often a request is sent that waits for the transaction before.
const ATTEMPTS_MAX_COUNT: usize = 2;

/// Ends transactions, for their producers and when nobody else does.
pub(crate) struct Transactions {
    pub(crate) node: Arc<Node>,
    pub(crate) coordinators: Arc<Coordinators>,
    pub(crate) guessed_aborts: crate::coordination::orphans::GuessedAborts,
}

impl Transactions {
    /// Calls the coordinator of a transactional id, and ends the transaction that the request waits for.
    ///
    /// # Errors
    /// As for [`Coordinators::call_group`]; OVERLOADED if markers of an earlier transaction are still missing.
    pub(crate) async fn call_transaction(
        &self,
        caller: &Caller,
        id: &str,
        action: Action,
    ) -> Result<Reply, Error> {
        let caller = &Caller { only_leader: None, ..caller.clone() };
        let mut problem = format!("the last transaction of {id:?} is still ending");
        for _ in 0..ATTEMPTS_MAX_COUNT {
            let reply = self.coordinators.call_group(caller, action.clone().on(id)).await?;
            let Reply::Endings(page) = reply else { return Ok(reply) };
            let Some(ending) = page.endings.first() else { break };
            let finished = Box::pin(self.finish(caller, ending)).await;
            // A decision holds even if markers are missing. Told to try again, some clients would write it all once more.
            if let Some(next) = page.ended {
                return Ok(Reply::Producer(next));
            }
            if let Err(error) = finished {
                problem = format!("{problem} ({error})");
                break;
            }
        }
        Err(Error::Overloaded { problem, retry_after_ms: RETRY_SOON_MS })
    }

    /// One coordinator's transactional ids after `after` that `is_wanted` accepts. Stops at the page that reaches `count`.
    pub(crate) async fn transactions_in(
        &self,
        caller: &Caller,
        quorum: QuorumId,
        after: &str,
        count: usize,
        is_wanted: &(dyn Fn(&TransactionDescription) -> bool + Sync),
    ) -> Result<Vec<TransactionDescription>, Error> {
        let (mut after, mut found) = (after.to_owned(), Vec::new());
        while found.len() < count {
            let listed =
                self.coordinators.call_coordinator(caller, quorum, Action::List(()).on(&after)).await?;
            let page: TransactionPage = listed.try_into()?;
            let Some(last) = page.transactions.last() else { break };
            after.clone_from(&last.id);
            found.extend(page.transactions.into_iter().filter(is_wanted));
        }
        Ok(found)
    }

    /// Ends the overdue transactions of the coordinators that this broker leads, for ever.
    pub(crate) async fn end_overdue_transactions(self: Arc<Self>) {
        let caller = Caller::new(Session::local("transactions"));
        loop {
            sleep(OVERDUE_INTERVAL).await;
            let image = self.node.images.current();
            let led =
                image.coordinators().filter_map(|quorum| Some((quorum, tenure_of(&self.node, quorum)?)));
            join_all(led.map(|(quorum, tenure)| self.end_overdue_of(&caller, quorum, tenure))).await;
        }
    }

    async fn end_overdue_of(&self, caller: &Caller, quorum: QuorumId, tenure: Tenure) {
        let (here, mut after) = (caller.without_waiting(), String::new());
        while let Ok(Reply::Endings(page)) =
            self.coordinators.call_coordinator(&here, quorum, Action::Overdue(()).on(&after)).await
            && tenure.lasts(tenure_of(&self.node, quorum))
            && let Some(last) = page.endings.last()
        {
            after.clone_from(&last.id);
            let results = join_all(page.endings.iter().map(|ending| self.finish(caller, ending))).await;
            for (Ending { id, marker, .. }, result) in page.endings.iter().zip(results) {
                match result {
                    Ok(()) => {
                        tracing::info!(id, committed = marker.is_commit, "ended an overdue transaction");
                    }
                    Err(error) => tracing::debug!(id, %error, "could not end a transaction yet"),
                }
            }
        }
    }

    /// Sends the last request of a call with an idempotency key, and ends its transaction. If that fails, a repeat of the
    /// call or the timeout does the work.
    pub(crate) async fn settle(self: Arc<Self>, caller: Caller, request: mq_model::groups::Request) {
        if let Ok(Reply::Key(status)) = self.coordinators.call_group(&caller, request).await
            && let Some(ending) = status.ending
            && let Err(error) = Box::pin(self.finish(&caller, &ending)).await
        {
            tracing::debug!(id = ending.id, %error, "could not end a transaction yet");
        }
    }

    /// Takes the marker of a decided transaction to its partitions and groups.
    pub(crate) async fn finish(&self, caller: &Caller, ending: &Ending) -> Result<(), Error> {
        self.run_finisher(caller, ending, None).await
    }

    /// Finishes a transaction in the background, and waits only for its markers. The coordinator's last entry changes nothing
    /// that a client can read, so a response need not wait for that sync.
    pub(crate) async fn write_markers(self: Arc<Self>, caller: Caller, ending: Ending) {
        let (until_marked, marked) = oneshot::channel();
        tokio::spawn(async move {
            if let Err(error) = self.run_finisher(&caller, &ending, Some(until_marked)).await {
                tracing::debug!(id = ending.id, %error, "could not end a transaction yet");
            }
        });
        _ = marked.await;
    }

    /// Drops `until_marked` when all markers are answered.
    async fn run_finisher(
        &self,
        caller: &Caller,
        ending: &Ending,
        mut until_marked: Option<oneshot::Sender<()>>,
    ) -> Result<(), Error> {
        let send = |request| async move {
            match request {
                finisher::Request::Mark(quorum, marker) => {
                    self.node.router.call_leader(caller, calls::Mark { quorum, marker }).await.map(drop)
                }
                finisher::Request::Coordinator(request) => {
                    self.coordinators.call_group(caller, *request).await.map(drop)
                }
            }
        };
        let (mut finisher, mut in_flight) = (Finisher::new(ending.clone()), FuturesUnordered::new());
        let deadline = Instant::now() + Duration::from_millis(ATTEMPT_MS_MAX);
        loop {
            in_flight.extend(std::iter::from_fn(|| finisher.next_request()).map(&send));
            let Ok(Some(outcome)) = timeout_at(deadline, in_flight.next()).await else {
                return finisher.outcome();
            };
            finisher.answered(outcome);
            until_marked.take_if(|_| finisher.are_markers_answered());
        }
    }
}
