//! Applies `cluster.state_file`.
//!
//! The cluster remembers each version of the file that it has applied, and never applies one again. So a broker that
//! restarts with an old file undoes no later change, and brings back nothing that was deleted.

use super::{may_pass, pause};
use crate::config::Config;
use anyhow::{Context, anyhow, ensure};
use mq_broker::access::{APPLIED_FILES, Change};
use mq_broker::api::Error;
use mq_broker::auth::Hash;
use mq_broker::{Broker, BrokerSession};
use mq_management::definitions::{Import, ImportOptions, Report};
use mq_notation::state_file::{self, StateFile, is_json};
use mq_types::FindingCode;
use std::path::Path;
use std::time::{Duration, Instant};

/// For how long a cluster that is in use waits for its controller, before the broker serves without the file.
const PATIENCE: Duration = Duration::from_secs(60);
/// How often a refused change is tried again. It may only have crossed the same change from another broker.
const CONFLICTS_MAX_COUNT: usize = 3;
/// How many problems of a file a message names.
const SHOWN_PROBLEMS_COUNT: usize = 5;

/// # Errors
/// The file cannot be applied, and the cluster is new. Any other cluster serves without it, and reports that in health.
pub(super) async fn apply(
    broker: &Broker,
    session: &BrokerSession,
    config: &Config,
    is_founding: bool,
) -> anyhow::Result<()> {
    let path = Path::new(&config.cluster.state_file);
    if config.cluster.state_file.is_empty() {
        return Ok(());
    }
    // A standby and a restore need an empty cluster, and bring the state with them.
    if session.image().catalog.restore.is_some() || (is_founding && !config.store.restore_url.is_empty()) {
        tracing::info!(
            "{} is not applied, because this cluster gets its state from a backup",
            path.display()
        );
        return Ok(());
    }

    let applied = apply_once(session, path, is_founding).await;
    match applied.with_context(|| format!("could not apply {} (cluster.state_file)", path.display())) {
        Err(error) if !is_founding => {
            let message = format!("{error:#}");
            tracing::warn!("{message}");
            broker.report_startup_problem(FindingCode::StateFileNotApplied, message);
            Ok(())
        }
        applied => applied,
    }
}

async fn apply_once(session: &BrokerSession, path: &Path, is_founding: bool) -> anyhow::Result<()> {
    let bytes = state_file::read(std::fs::File::open(path)?)?;
    let text = mq_types::text::decode(&bytes)?;
    session.require_feature(APPLIED_FILES)?;

    let digest = digest(&text);
    let begun = Instant::now();
    let mut conflicts_count = 0;
    while !session.image().access.applied_files.contains(&digest) {
        let Err(error) = attempt(session, path, &text, digest, is_founding).await else { break };
        match error.downcast_ref::<Error>() {
            Some(error) if may_pass(error) && (is_founding || begun.elapsed() < PATIENCE) => {}
            Some(_) if conflicts_count < CONFLICTS_MAX_COUNT => conflicts_count += 1,
            _ => return Err(error),
        }
        pause().await;
    }
    Ok(())
}

/// Identifies a version of the file, however an editor has ended its lines.
fn digest(text: &str) -> u64 {
    let lines = Vec::from_iter(text.trim_end().lines().map(str::trim_end));
    let hash = Hash::Sha256.of(lines.join("\n").as_bytes());
    u64::from_be_bytes(*hash.first_chunk().expect("a hash has 32 bytes"))
}

async fn attempt(
    session: &BrokerSession,
    path: &Path,
    text: &str,
    digest: u64,
    is_founding: bool,
) -> anyhow::Result<()> {
    let mut import = check(session, path, text).await?;
    // The check has brought this broker's metadata up to date.
    if session.image().access.applied_files.contains(&digest) {
        return Ok(());
    }
    let Report { problems, losses, .. } = &import.report;
    ensure!(problems.is_empty(), "{}", summary(problems));
    let command = if is_json(text) { "definitions import --skip-unsupported" } else { "apply" };
    ensure!(losses.is_empty(), "{}; to accept that, run `mqctl {command}`", summary(losses));
    if is_founding {
        import.enforce_logins(&session.image().access);
    }
    import.report.notes.iter().for_each(|note| tracing::info!("{}: {note}", path.display()));

    let mut next = 0;
    while next < import.steps_count() {
        next = import.apply_for_a_while(session, next).await?;
        tracing::info!("{}: {next} of {} steps are done", path.display(), import.steps_count());
    }
    Ok(session.access().change(Change::NoteAppliedFile(digest), false).await?)
}

async fn check(session: &BrokerSession, path: &Path, text: &str) -> anyhow::Result<Import> {
    if is_json(text) {
        // As in RabbitMQ, definitions that are loaded at startup replace the users of the same names.
        let options = ImportOptions { into_host: None, allows_collisions: true };
        let mut import = Import::check(session, text.to_owned().into(), options).await?;
        import.refuse_deletions(session).await?;
        return Ok(import);
    }
    let file = StateFile::parse(text.as_bytes()).map_err(|problem| anyhow!(problem))?;
    let passwords = file.read_passwords(path).map_err(|problems| anyhow!(summary(&problems)))?;
    Ok(Import::check_state(session, text.to_owned().into(), passwords).await?)
}

fn summary(lines: &[String]) -> String {
    let (shown, others) = lines.split_at(lines.len().min(SHOWN_PROBLEMS_COUNT));
    let more = if others.is_empty() { String::new() } else { format!("; and {} more", others.len()) };
    shown.join("; ") + &more
}
