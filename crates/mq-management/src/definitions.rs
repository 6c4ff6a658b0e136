//! Imports and exports RabbitMQ's files of definitions, and mq's own state files.
//!
//! An import is checked whole, and then carried out step by step. A step changes nothing that is as the file says, so an
//! import that was cut short can be repeated.
//!
//! Reading order: `file` (its items and their places), `report`, `plan` with `plan_topology` and `plan_users` (the check),
//! `namesakes`, `unlisted`, `steps`, `export`. `state` turns a state file into the same report and steps.

mod export;
mod file;
mod namesakes;
mod plan;
mod plan_topology;
mod plan_users;
mod report;
mod state;
mod steps;
mod unlisted;

pub use report::Report;
pub use state::{StateOptions, export_state};

use bytes::Bytes;
use futures::future::BoxFuture;
use mq_broker::BrokerSession;
use mq_broker::amqp::MANAGEMENT;
use mq_broker::api::Error;
use mq_exchanges::{Exchanges, VirtualHost};
use std::time::{Duration, Instant};
use steps::{Action, Step};
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

/// One file is read or written at a time, since each takes memory of many times its size.
static TURN: Semaphore = Semaphore::const_new(1);
/// The shortest time for which a call of [`Import::apply_for_a_while`] works.
const SLICE_MIN: Duration = Duration::from_secs(2);
/// Each such call checks the file again. It works so many times as long, so that this costs a fixed share.
const SLICE_PER_CHECK: u32 = 8;

/// The client's choices for an import.
pub struct ImportOptions {
    /// The virtual host for a file of a single one.
    pub into_host: Option<String>,
    /// Whether users are merged with existing users of the same name, and queues are attached to existing topics.
    pub allows_collisions: bool,
    /// Whether a broker loads the file from its own configuration. The permissions of the file's users are then complete,
    /// the objects that it lacks are reported, and `guest` is imported like any other user.
    pub is_startup: bool,
}

/// A file of definitions that was checked against the cluster.
pub struct Import {
    /// What the check has found. Nothing may be applied while it has problems.
    pub report: Report,
    steps: Vec<Step>,
    check_took: Duration,
}

impl Import {
    /// Checks a file in UTF-8 or UTF-16.
    ///
    /// # Errors
    /// The client is no administrator, or the cluster's level is too low. What is wrong with the file is in the report.
    pub fn check(
        session: &BrokerSession,
        file: Bytes,
        options: ImportOptions,
    ) -> BoxFuture<'_, Result<Import, Error>> {
        Box::pin(async move {
            catch_up_as_administrator(session).await?;
            on_own_thread(session, move |session| {
                let begun = Instant::now();
                let (steps, report) = plan::plan(session, &file, options)?;
                Ok(Import { report, steps, check_took: begun.elapsed() })
            })
            .await
        })
    }

    /// Reports as a problem each policy that can delete existing messages.
    ///
    /// # Errors
    /// The client may not set policies.
    pub fn refuse_deletions<'a>(
        &'a mut self,
        session: &'a BrokerSession,
    ) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            let counting = session.deletions();
            for Step { place, host, action } in &self.steps {
                let Action::Policy(name, policy) = action else { continue };
                let lines = counting.of_policy(host, name, Some(policy)).await?.of_existing();
                if !lines.is_empty() {
                    let advice = "To accept that, set this policy first with `mqctl policy set --yes`";
                    self.report.problem(place, &format!("{}. {advice}", lines.join("; ")));
                }
            }
            Ok(())
        })
    }

    /// How many steps the import has. The same definitions give the same steps, also when some are done. A state file gives
    /// only the steps that are left.
    pub fn steps_count(&self) -> usize {
        self.steps.len()
    }

    /// Carries out steps from this one on, for some seconds. Returns the number of the next one.
    ///
    /// # Errors
    /// A step has failed, which the error names. Earlier steps and some later ones are done.
    pub fn apply_for_a_while<'a>(
        &'a self,
        session: &'a BrokerSession,
        first: usize,
    ) -> BoxFuture<'a, Result<usize, Error>> {
        assert!(self.report.problems.is_empty(), "a file with problems is not imported");
        let deadline = Instant::now() + SLICE_MIN.max(self.check_took * SLICE_PER_CHECK);
        Box::pin(async move {
            // The step of the first user would be refused too, but only after the steps before it.
            if self.steps.iter().any(|step| step.action.makes_administrator()) {
                session.access().check_first_user().await?;
            }
            steps::apply(session, &self.steps, first, deadline).await
        })
    }
}

/// The definitions of the cluster or of one virtual host, as JSON with an item on each line.
///
/// # Errors
/// The client is no administrator, or there is no such host.
pub fn export(session: &BrokerSession, only_host: Option<String>) -> BoxFuture<'_, Result<String, Error>> {
    Box::pin(async move {
        catch_up_as_administrator(session).await?;
        on_own_thread(session, move |session| export::export(session, only_host.as_deref())).await
    })
}

async fn catch_up_as_administrator(session: &BrokerSession) -> Result<(), Error> {
    let host = VirtualHost::open(&Exchanges::of(session)?, session, "");
    host.administration().authorize_administrator()?;
    host.catch_up().await?;
    session.image().require(MANAGEMENT)
}

/// Does work that would hold up the other connections of this thread.
async fn on_own_thread<T: Send + 'static>(
    session: &BrokerSession,
    work: impl FnOnce(&BrokerSession) -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    let turn = TURN.acquire().await;
    let session = session.clone();
    let working = spawn_blocking(move || {
        let _turn = turn;
        work(&session)
    });
    working.await.map_err(|_| Error::Internal { what: "the work on definitions was interrupted" })?
}
