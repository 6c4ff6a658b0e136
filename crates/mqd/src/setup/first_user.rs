//! Creates the first administrator of a cluster from the configuration.

use super::until_done;
use crate::config::{Config, InitialPassword};
use anyhow::Context;
use mq_broker::BrokerSession;
use mq_broker::access::{ADMIN_ROLE, Change, CreateUser, Mode};
use mq_broker::auth::Password;

/// Does nothing if the cluster has users. A password file is then not even read.
pub(super) async fn create(session: &BrokerSession, config: &Config) -> anyhow::Result<()> {
    let has_users = || !session.image().access.users.is_empty();
    let Some((name, source)) = config.first_administrator().filter(|_| !has_users()) else { return Ok(()) };
    let password = source.read().map_err(anyhow::Error::from).and_then(initial_password);
    let password = password.with_context(|| match source {
        InitialPassword::Text(_) => "could not create the first administrator".to_owned(),
        InitialPassword::File(file) => {
            format!("could not create the first administrator with the password in {file}")
        }
    })?;

    let user = CreateUser {
        name: name.to_owned(),
        password: Some(session.authority().derive_keys(password).await),
        roles: vec![ADMIN_ROLE.to_owned()],
        initial_mode: Some(Mode::Enforce.into()),
        ..CreateUser::default()
    };
    let create = || async {
        if has_users() {
            return Ok(());
        }
        session.access().change(Change::CreateUser(user.clone().into()), false).await
    };
    until_done(create).await.context("could not create the first administrator")
}

/// Accepts a short password too, since the clients of a replaced service already have it.
fn initial_password(text: String) -> anyhow::Result<Password> {
    let password = Password::imported(&text).context("the initial password is not valid")?;
    if let Err(weakness) = Password::new(text) {
        tracing::warn!("the initial password is weak ({weakness}); change it with `mqctl user alter`");
    }
    Ok(password)
}
