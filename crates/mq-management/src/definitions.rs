//! Imports and exports RabbitMQ's files of definitions.
//!
//! Reading order: `file` (its items), `plan` with `plan_topology` and `plan_users` (the check), `namesakes`, `unlisted`,
//! `steps`, `export`. The report and the [`Import`] that carries out the steps are those of state files.

mod export;
mod file;
mod namesakes;
mod plan;
mod plan_topology;
mod plan_users;
mod steps;
mod unlisted;

use bytes::Bytes;
use futures::future::BoxFuture;
use mq_broker::BrokerSession;
use mq_broker::api::Error;
use mq_state_files::{Import, Report, catch_up_as_administrator, on_own_thread};
use std::time::Instant;
use steps::{Action, Step};

/// The client's choices for an import.
pub struct ImportOptions {
    /// The virtual host for a file of a single one.
    pub into_host: Option<String>,
    /// Whether users are merged with existing users of the same name, and queues are attached to existing topics.
    pub allows_collisions: bool,
    /// Whether a broker loads the file from its own configuration. The permissions of the file's users are then complete,
    /// the objects that it lacks are reported, and `guest` is imported like any other user.
    pub is_startup: bool,
    /// Whether a policy that can delete existing messages is a problem.
    pub refuses_deletions: bool,
}

/// Checks a file in UTF-8 or UTF-16.
///
/// # Errors
/// The client is no administrator, or the controller does not answer. What is wrong with the file is in the report.
pub fn check(
    session: &BrokerSession,
    file: Bytes,
    options: ImportOptions,
) -> BoxFuture<'_, Result<Import, Error>> {
    Box::pin(async move {
        catch_up_as_administrator(session).await?;
        let begun = Instant::now();
        let refuses_deletions = options.refuses_deletions;
        let (steps, mut report) =
            on_own_thread(session, move |session| plan::plan(session, &file, options)).await?;
        if refuses_deletions {
            report_deletions(session, &steps, &mut report).await?;
        }
        Ok(Import::new(report, steps, begun))
    })
}

/// Reports as a problem each policy that can delete existing messages.
async fn report_deletions(session: &BrokerSession, steps: &[Step], report: &mut Report) -> Result<(), Error> {
    let counting = session.deletions();
    for Step { place, host, action } in steps {
        let Action::Policy(name, policy) = action else { continue };
        let lines = counting.of_policy(host, name, Some(policy)).await?.of_existing();
        if !lines.is_empty() {
            let advice = "To accept that, set this policy first with `mqctl policy set --yes`";
            report.problem(place, &format!("{}. {advice}", lines.join("; ")));
        }
    }
    Ok(())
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
