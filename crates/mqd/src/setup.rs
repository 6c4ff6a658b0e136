//! Sets a cluster up from the configuration before this broker serves clients: its first user, its state file, and what
//! a replaced service declares.
//!
//! Every broker of a cluster may do this at the same time, and any may be killed midway. So each step can be repeated.

mod declaration;
mod first_user;
mod last_start;
mod protection;
mod state_file;
mod variables;

use crate::config::{Config, Declared, first_start};
use anyhow::Context;
use mq_broker::api::Error;
use mq_broker::{Broker, BrokerSession, Session};
use mq_types::{ErrorReason, QuorumId};
use std::time::Duration;

/// The longest pause before the controller is asked again. An attempt can plan a whole file, so it is longer than that of
/// a request.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Notes in a new data directory how it is first started. Must come before anything else is stored there.
pub(crate) fn mark_new_directory(config: &Config) -> anyhow::Result<()> {
    if !config.has_initial_password() && config.cluster.state_file.is_empty() && !config.broker.drop_in {
        return Ok(());
    }
    let data_dir = &config.broker.data_dir;
    let marked = first_start::mark_if_new(data_dir);
    marked.with_context(|| format!("could not write to {} (broker.data_dir)", data_dir.display()))
}

/// # Errors
/// A step that the broker must not serve without has failed, or the cluster is more open than the configuration allows.
pub(crate) async fn run(broker: &Broker, config: &Config, declared: &Declared) -> anyhow::Result<()> {
    let session = broker.with_session(Session::configuration());

    // A new broker may also join a cluster that is in use.
    let image = session.image();
    let is_unused = image.next_quorum <= QuorumId::FIRST_PARTITION.0 && image.coordinators_topic.is_none();
    let is_founding = is_unused && first_start::is_pending(&config.broker.data_dir);

    first_user::create(&session, config).await?;
    state_file::apply(broker, &session, config, declared, is_founding).await?;
    if config.broker.drop_in && !declaration::is_state_from_backup(&session, config, is_founding) {
        variables::apply(&session, config, declared).await?;
    }
    protection::check(&session, config, declared).await?;
    first_start::complete(&config.broker.data_dir).context("could not complete the first start")
}

fn may_pass(error: &Error) -> bool {
    error.reason().retriable() || error.reason() == ErrorReason::OutcomeUnknown
}

/// Waits until this broker's metadata has all that the controller has committed. That of a joining broker may lag.
async fn catch_up(session: &BrokerSession) -> anyhow::Result<()> {
    until_done(|| session.catch_up()).await.context("could not read the cluster's metadata")
}

/// Repeats a change until it succeeds or is refused for good.
async fn until_done<T, F: Future<Output = Result<T, Error>>>(attempt: impl Fn() -> F) -> Result<T, Error> {
    loop {
        match attempt().await {
            Err(error) if may_pass(&error) => pause().await,
            outcome => return outcome,
        }
    }
}

/// Waits before the next attempt. The jitter parts brokers whose changes have crossed.
async fn pause() {
    tokio::time::sleep(mq_broker::jittered(RETRY_PAUSE)).await;
}
