//! Creates the first administrator of a cluster from the configuration.

use super::{may_pass, pause};
use crate::config::Config;
use anyhow::Context;
use mq_broker::BrokerSession;
use mq_broker::access::{ADMIN_ROLE, Change, CreateUser, Mode};
use mq_broker::auth::Password;
use std::path::Path;

/// The user of `security.admin_password_file`.
const ADMINISTRATOR: &str = "admin";

/// Does nothing if the cluster has users. A password file is then not even read.
pub(super) async fn create(session: &BrokerSession, config: &Config) -> anyhow::Result<()> {
    while session.image().access.users.is_empty() {
        let Some((name, password)) = credentials(config)? else { break };
        let create = CreateUser {
            name: name.to_owned(),
            password: Some(session.authority().derive_keys(password).await),
            roles: vec![ADMIN_ROLE.to_owned()],
            initial_mode: Some(Mode::Enforce.into()),
            ..CreateUser::default()
        };
        match session.access().change(Change::CreateUser(create.into()), false).await {
            Err(error) if may_pass(&error) => pause().await,
            created => created.context("could not create the first administrator")?,
        }
    }
    Ok(())
}

fn credentials(config: &Config) -> anyhow::Result<Option<(&str, Password)>> {
    let security = &config.security;
    let read = |file: &str| {
        let password =
            Password::read_text(Path::new(file)).map_err(anyhow::Error::from).and_then(initial_password);
        password
            .with_context(|| format!("could not create the first administrator with the password in {file}"))
    };
    Ok(Some(if !security.initial_password.is_empty() {
        (&security.initial_user, initial_password(security.initial_password.clone())?)
    } else if !security.initial_password_file.is_empty() {
        (&security.initial_user, read(&security.initial_password_file)?)
    } else if !security.admin_password_file.is_empty() {
        (ADMINISTRATOR, read(&security.admin_password_file)?)
    } else {
        return Ok(None);
    }))
}

/// Accepts a short password too, since the clients of a replaced service already have it.
fn initial_password(text: String) -> anyhow::Result<Password> {
    let password = Password::imported(&text).context("the initial password is not valid")?;
    if let Err(weakness) = Password::new(text) {
        tracing::warn!("the initial password is weak ({weakness}); change it with `mqctl user alter`");
    }
    Ok(password)
}
