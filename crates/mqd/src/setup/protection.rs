//! Checks, before clients are served, that the cluster is no more open than this broker's configuration says.

use super::{catch_up, until_done};
use crate::config::{Config, Declared};
use anyhow::{Context, ensure};
use mq_broker::BrokerSession;
use mq_broker::access::{Change, Mode};

const SET_A_PASSWORD: &str =
    "set MQ__SECURITY__INITIAL_PASSWORD, and MQ__SECURITY__INITIAL_USER unless it is \"admin\"";

/// # Errors
/// The cluster has no credentials, and the configuration requires logins or does not allow anonymous clients.
pub(super) async fn check(
    session: &BrokerSession,
    config: &Config,
    declared: &Declared,
) -> anyhow::Result<()> {
    // A cluster with credentials is open only because an administrator has chosen that mode.
    let is_enforcing = || session.authority().mode() == Mode::Enforce;
    let has_credentials = || is_enforcing() || !session.image().access.users.is_empty();
    let needs_credentials = declared.logins_origin.is_some() || !config.security.allow_anonymous;
    if needs_credentials && !has_credentials() {
        catch_up(session).await?;
    }

    if let Some(origin) = &declared.logins_origin {
        ensure!(
            has_credentials(),
            "{origin} asks for authentication, but the cluster has no users; {SET_A_PASSWORD}"
        );
        if !is_enforcing() {
            let enforce = || session.access().change(Change::SetMode(Mode::Enforce.into()), false);
            until_done(enforce).await.with_context(|| format!("could not enforce logins for {origin}"))?;
        }
    }
    ensure!(
        has_credentials() || config.security.allow_anonymous,
        "the cluster has no credentials, so anyone who can connect could read and delete all data. To require logins, \
         {SET_A_PASSWORD} (or set RABBITMQ_DEFAULT_USER and RABBITMQ_DEFAULT_PASS). To run without logins, set \
         MQ__SECURITY__ALLOW_ANONYMOUS=true (or name a PLAINTEXT listener in KAFKA_ADVERTISED_LISTENERS)"
    );
    Ok(())
}
