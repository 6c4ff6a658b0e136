//! Applies a state that a broker's configuration declares, if it differs from the one with which the broker last started.
//!
//! A restart must undo nothing that operators have changed since, but a reverted file must take effect. So each broker keeps
//! the digest of its last version in its data directory. A broker without one, such as a new or replaced broker, may have
//! been given an old version. It consults the cluster's list of applied versions instead, and applies none of them again.

use super::last_start::LastStartFile;
use super::{may_pass, pause};
use crate::config::Config;
use anyhow::ensure;
use mq_broker::BrokerSession;
use mq_broker::access::Change;
use mq_broker::api::Error;
use mq_broker::auth::Hash;
use mq_management::definitions::{self, ImportOptions};
use mq_notation::json_record::encode_hex;
use mq_notation::state_file::is_json;
use mq_state_files::{Import, Report, StateOptions, check_state};
use std::path::Path;
use std::time::{Duration, Instant};

/// For how long a cluster that is in use waits for its controller, before the declaration counts as failed.
const PATIENCE: Duration = Duration::from_secs(60);
/// How often a refused change is tried again. It may only have crossed the same change from another broker.
const CONFLICTS_MAX_COUNT: usize = 3;
/// How many lines of a report a message names.
const SHOWN_LINES_COUNT: usize = 5;
/// The file in the data directory that has the digest of the last version.
const DIGEST_FILE: &str = ".last-state-file";
/// Stands for the digest until a version is applied completely, so that a return to the previous version is applied too.
const INCOMPLETE: &str = "incomplete";

/// One version of a declared state.
pub(super) struct Declaration {
    /// What the log calls the source.
    pub(super) name: String,
    /// A state file in TOML, or RabbitMQ definitions in JSON.
    pub(super) text: String,
    /// The passwords of a text in TOML.
    pub(super) options: StateOptions,
    /// What an operator can do if the state can delete records, or has definitions that mq does not support.
    pub(super) advice_on_losses: String,
}

/// What has become of a [`Declaration`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// The declaration was applied, now or earlier.
    Current,
    /// The broker has no digest of its own, and the cluster has applied a later declaration than this one.
    Superseded,
}

/// True for a standby and for a restore. Both need an empty cluster and bring the state with them, so nothing may be applied.
pub(super) fn is_state_from_backup(session: &BrokerSession, config: &Config, is_founding: bool) -> bool {
    session.image().catalog.restore.is_some() || (is_founding && !config.store.restore_url.is_empty())
}

impl Declaration {
    /// # Errors
    /// The state is invalid or has losses, or the controller does not answer. The next start tries again.
    pub(super) async fn apply_if_changed(
        &self,
        session: &BrokerSession,
        data_dir: &Path,
        is_founding: bool,
    ) -> anyhow::Result<Outcome> {
        let digest = self.digest_with_passwords(&session.image().cluster_id);
        let digest_file = LastStartFile::new(session, data_dir, DIGEST_FILE);
        if !is_founding && digest_file.read()?.is_some_and(|last| last == digest) {
            return Ok(Outcome::Current);
        }

        let begun = Instant::now();
        let mut conflicts_count = 0;
        let outcome = loop {
            let error = match self.attempt(session, &digest_file).await {
                Ok(outcome) => break outcome,
                Err(error) => error,
            };
            match error.downcast_ref::<Error>() {
                Some(error) if may_pass(error) && (is_founding || begun.elapsed() < PATIENCE) => {}
                Some(_) if conflicts_count < CONFLICTS_MAX_COUNT => conflicts_count += 1,
                _ => return Err(error),
            }
            pause().await;
        };
        digest_file.write(&digest)?;
        Ok(outcome)
    }

    /// Identifies the text in the cluster's list, however an editor has ended its lines.
    fn version(&self) -> u64 {
        let lines = Vec::from_iter(self.text.trim_end().lines().map(str::trim_end));
        let hash = Hash::Sha256.of(lines.join("\n").as_bytes());
        u64::from_be_bytes(*hash.first_chunk().expect("a hash has 32 bytes"))
    }

    /// Differs also if only a password has changed, so that a restart rotates it.
    fn digest_with_passwords(&self, salt: &str) -> String {
        let mut secret = self.version().to_be_bytes().to_vec();
        for password in self.options.passwords.values() {
            secret.extend(Hash::Sha256.of(password.as_bytes()));
        }
        encode_hex(&Hash::Sha256.of_secret(&secret, salt.as_bytes()))
    }

    async fn attempt(&self, session: &BrokerSession, digest_file: &LastStartFile) -> anyhow::Result<Outcome> {
        // The check comes first, because it brings this broker's metadata up to date.
        let import = self.check(session).await?;
        let version = self.version();
        let access = session.image().access.clone();
        if digest_file.read()?.is_none() && access.applied_files.contains(&version) {
            let is_matched = import.steps_count() == 0 && import.report.problems.is_empty();
            let is_current = is_matched || access.applied_files.last() == Some(&version);
            return Ok(if is_current { Outcome::Current } else { Outcome::Superseded });
        }

        digest_file.write(INCOMPLETE)?;
        let Report { problems, losses, .. } = &import.report;
        ensure!(problems.is_empty(), "{}", summary(problems));
        ensure!(losses.is_empty(), "{}; {}", summary(losses), self.advice_on_losses);
        self.log(&import.report);

        let mut next = 0;
        while next < import.steps_count() {
            next = import.apply_for_a_while(session, next).await?;
            tracing::info!("{}: {next} of {} steps are done", self.name, import.steps_count());
        }
        session.access().change(Change::NoteAppliedFile(version), false).await?;
        Ok(Outcome::Current)
    }

    async fn check(&self, session: &BrokerSession) -> Result<Import, Error> {
        let file = self.text.clone().into();
        if !is_json(&self.text) {
            return check_state(session, file, self.options.clone()).await;
        }
        // As in RabbitMQ, definitions that are loaded at startup replace the users of the same names.
        let options = ImportOptions {
            into_host: None,
            allows_collisions: true,
            is_startup: true,
            refuses_deletions: true,
        };
        definitions::check(session, file, options).await
    }

    fn log(&self, report: &Report) {
        report.notes.iter().for_each(|note| tracing::info!("{}: {note}", self.name));
        if !report.unlisted.is_empty() {
            tracing::warn!(
                "{} lacks these objects, which are kept: {}",
                self.name,
                summary(&report.unlisted)
            );
        }
    }
}

/// The first lines of a report, as one line.
pub(super) fn summary(lines: &[String]) -> String {
    let (shown, others) = lines.split_at(lines.len().min(SHOWN_LINES_COUNT));
    let more = if others.is_empty() { String::new() } else { format!("; and {} more", others.len()) };
    shown.join("; ") + &more
}
