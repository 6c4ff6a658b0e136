//! Applies `cluster.state_file`.

use super::declaration::{self, Declaration, Outcome, summary};
use crate::config::{Config, Declared};
use anyhow::{Context, anyhow};
use mq_broker::{Broker, BrokerSession};
use mq_notation::state_file::{self, StateFile, is_json};
use mq_state_files::StateOptions;
use mq_types::FindingCode;
use std::path::Path;

/// # Errors
/// The file cannot be applied, and the cluster is new, or the file has a replaced service's definitions or an open
/// cluster's first users. Otherwise the broker serves without the file, and reports that in health.
pub(super) async fn apply(
    broker: &Broker,
    session: &BrokerSession,
    config: &Config,
    declared: &Declared,
    is_founding: bool,
) -> anyhow::Result<()> {
    let path = Path::new(&config.cluster.state_file);
    if config.cluster.state_file.is_empty() {
        return Ok(());
    }
    if declaration::is_state_from_backup(session, config, is_founding) {
        tracing::info!(
            "{} is not applied, because this cluster gets its state from a backup",
            path.display()
        );
        return Ok(());
    }

    let text = read(path);
    let has_first_users = !session.authority().checks_logins() && text.as_deref().is_ok_and(has_users);
    let is_required = is_founding || declared.has_definitions || has_first_users;
    let applied = async { apply_text(session, config, path, text?, is_founding).await }.await;
    let name = format!("{} (cluster.state_file)", path.display());
    let message = match applied.with_context(|| format!("could not apply {name}")) {
        Ok(Outcome::Current) => return Ok(()),
        Ok(Outcome::Superseded) => format!(
            "{name} is not applied, because the cluster has applied another version since this one; to return to this \
             version, apply it with mqctl"
        ),
        Err(error) if is_required => return Err(error),
        Err(error) => format!("{error:#}"),
    };
    tracing::warn!("{message}");
    broker.report_startup_problem(FindingCode::StateFileNotApplied, message);
    Ok(())
}

fn has_users(text: &str) -> bool {
    if is_json(text) {
        serde_json::from_str::<serde_json::Value>(text).is_ok_and(|file| !file["users"][0].is_null())
    } else {
        StateFile::parse(text.as_bytes()).is_ok_and(|file| !file.users.is_empty())
    }
}

fn read(path: &Path) -> anyhow::Result<String> {
    let bytes = state_file::read(std::fs::File::open(path)?)?;
    Ok(mq_types::text::decode(&bytes)?)
}

async fn apply_text(
    session: &BrokerSession,
    config: &Config,
    path: &Path,
    text: String,
    is_founding: bool,
) -> anyhow::Result<Outcome> {
    let mut options = StateOptions::default();
    let command = if is_json(&text) { "definitions import --skip-unsupported" } else { "apply" };
    if !is_json(&text) {
        let file = StateFile::parse(text.as_bytes()).map_err(|problem| anyhow!(problem))?;
        options.passwords = file.read_passwords(path).map_err(|problems| anyhow!(summary(&problems)))?;
    }

    let declaration = Declaration {
        name: path.display().to_string(),
        text,
        options,
        advice_on_losses: format!("to accept that, run `mqctl {command}`"),
    };
    declaration.apply_if_changed(session, &config.broker.data_dir, is_founding).await
}
