//! The file `scrub.progress`. A pass over a large disk takes days, so a broker that began again at each start might never
//! verify its last logs.
//!
//! The file is a cache, and is not synced. If it is missing, old or corrupt, some logs are verified twice.
//!
//! ```text
//! little endian:  0 magic "mqscrub1"    8 quorum u64    16 replica u64    24 segment u64    32 crc32 of 0..32, as u64
//! ```

use mq_log::ScrubProgress;
use mq_types::{QuorumId, ReplicaId, SegmentNumber};
use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use tokio::task::spawn_blocking;

const MAGIC: [u8; 8] = *b"mqscrub1";
const FILE_BYTES: usize = 40;
/// The least time between two saves, in ms.
const SAVE_INTERVAL_MS: u64 = 1_000;

pub(super) struct ProgressFile {
    path: PathBuf,
    stored: Option<ScrubProgress>,
    /// The time before which nothing is saved, in ms.
    next_save_ms: u64,
}

impl ProgressFile {
    pub(super) fn new(data_dir: &Path) -> ProgressFile {
        ProgressFile { path: data_dir.join(ScrubProgress::FILE_NAME), stored: None, next_save_ms: 0 }
    }

    /// The progress of the pass that the last process did not finish.
    pub(super) async fn load(&mut self) -> Option<ScrubProgress> {
        let path = self.path.clone();
        let bytes = spawn_blocking(move || fs::read(path)).await.ok()?.ok()?;
        self.stored = decode(&bytes);
        self.stored
    }

    pub(super) async fn save(&mut self, now_ms: u64, progress: ScrubProgress) {
        if self.stored != Some(progress) && now_ms >= self.next_save_ms {
            self.next_save_ms = now_ms + SAVE_INTERVAL_MS;
            self.write(Some(progress)).await;
        }
    }

    /// Lets the next process begin with the first log.
    pub(super) async fn clear(&mut self) {
        if self.stored.is_some() {
            self.write(None).await;
        }
    }

    async fn write(&mut self, progress: Option<ScrubProgress>) {
        self.stored = progress;
        let path = self.path.clone();
        let bytes = progress.map_or(vec![0; FILE_BYTES], encode);

        // Overwriting in place needs no free space, and a power cut cannot leave the file empty.
        let write =
            move || File::options().write(true).create(true).truncate(false).open(path)?.write_all(&bytes);
        if let Ok(Err(error)) = spawn_blocking(write).await {
            tracing::debug!(%error, "could not save the progress of the scrub");
        }
    }
}

fn encode(ScrubProgress { quorum, replica, segment }: ScrubProgress) -> Vec<u8> {
    let mut bytes =
        [MAGIC, quorum.0.to_le_bytes(), replica.0.to_le_bytes(), segment.0.to_le_bytes()].concat();
    bytes.extend(u64::from(crc32fast::hash(&bytes)).to_le_bytes());
    assert_eq!(bytes.len(), FILE_BYTES);
    bytes
}

fn decode(bytes: &[u8]) -> Option<ScrubProgress> {
    let ([_, quorum, replica, segment, ..], _) = bytes.as_chunks() else { return None };
    let progress = ScrubProgress {
        quorum: QuorumId(u64::from_le_bytes(*quorum)),
        replica: ReplicaId(u64::from_le_bytes(*replica)),
        segment: SegmentNumber(u64::from_le_bytes(*segment)),
    };
    bytes.starts_with(&encode(progress)).then_some(progress)
}
