//! Opens the logs in the data directory, and reports the progress if they have to be converted from format 1.

use super::{DataDir, DataDirError};
use crate::clock;
use crate::options::StartError;
use crate::upkeep::space::Space;
use mq_engine::ClockNote;
use mq_log::format_1::{self, ConvertError, Progress};
use mq_log::quarantine::KeptFile;
use mq_log::{OpenError, OpenedShard, OsDisk};
use std::io;
use std::time::{Duration, Instant};

/// How often the log says how far a conversion has come.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

impl DataDir {
    /// Recovers the logs, and returns a store for each shard.
    pub(crate) fn open_logs(
        &self,
        disk: &OsDisk,
        options: &mq_log::Options,
        space: &Space,
    ) -> Result<Vec<OpenedShard<OsDisk>>, StartError> {
        let mut reported_at = None;
        let mut open =
            || format_1::open(disk, options.clone(), &mut |progress| report(progress, &mut reported_at));
        let opened = match open() {
            Err(ConvertError::NoRoom { .. }) if space.release_ballast() => open(),
            other => other,
        };
        let shards = opened.map_err(|error| self.start_error(error))?;
        if reported_at.is_some() {
            self.write_first_clock_note(&shards)?;
            tracing::info!("the data directory is converted to format 2");
        }
        shards.iter().for_each(report_damage);
        Ok(shards)
    }

    /// Format 1 had no note of when the broker last ran, and without one nothing is deleted by age for a day. The newest
    /// entry tells it nearly as well.
    fn write_first_clock_note(&self, shards: &[OpenedShard<OsDisk>]) -> Result<(), DataDirError> {
        if self.path.join(clock::NAME).exists() {
            return Ok(());
        }
        let replicas = shards.iter().flat_map(|shard| &shard.recovered);
        let last_ran_ms = replicas.map(|replica| replica.last_appended_at_ms).max().unwrap_or(0);
        self.write_file(clock::NAME, &clock::encode(&ClockNote::believed(last_ran_ms.min(clock::wall_ms()))))
    }

    fn start_error(&self, error: ConvertError) -> StartError {
        let path = self.path.clone();
        match error {
            ConvertError::NoRoom { needed_bytes, available_bytes } => {
                DataDirError::NoRoomToConvert { path, needed_bytes, available_bytes }.into()
            }
            ConvertError::Open(error) => match &error {
                OpenError::Io { source, .. } if source.kind() == io::ErrorKind::StorageFull => {
                    StartError::DiskFull { path, error }
                }
                _ => StartError::Log { path, error },
            },
        }
    }
}

fn report_damage(shard: &OpenedShard<OsDisk>) {
    for damage in &shard.damaged_journals {
        tracing::warn!(
            replicas = damage.quorums.len(),
            "{damage}, so replicas on this broker may lack acknowledged records; whatever remains of the file is now in \
             quarantine/. If the file was only moved, stop the broker and put it back before any repair. Otherwise check \
             the disk, and run `mqctl cluster health`"
        );
    }
    if !shard.restored_logs.is_empty() {
        tracing::warn!(
            replicas = shard.restored_logs.len(),
            "a journal that was put back has restored records to lost replicas, which remain lost until they are repaired \
             or replaced. Run `mqctl cluster health`"
        );
    }
    for KeptFile { from, to } in &shard.kept_files {
        tracing::warn!(
            "{} may hold data that exists nowhere else, and was moved to {}. See \"Files that were put back\" in the \
             troubleshooting guide",
            from.display(),
            to.display()
        );
    }
    for replica in shard.recovered.iter().filter(|replica| replica.lost_tail_term.is_some()) {
        tracing::warn!(
            quorum = %replica.quorum,
            next_offset = %replica.next_offset,
            "the end of a log may be missing; the replica does not vote until it has fetched that from a leader"
        );
    }
}

fn report(Progress { done_bytes, total_bytes }: Progress, reported_at: &mut Option<Instant>) {
    match reported_at {
        None => tracing::info!(
            total_bytes,
            "converting the data directory from format 1, after which the mq that wrote it cannot open it; a stop \
             loses nothing, and the next start continues"
        ),
        Some(at) if at.elapsed() >= PROGRESS_INTERVAL => {
            let percent = done_bytes * 100 / total_bytes.max(1);
            tracing::info!(done_bytes, total_bytes, "converting the data directory: {percent}%");
        }
        Some(_) => return,
    }
    *reported_at = Some(Instant::now());
}
