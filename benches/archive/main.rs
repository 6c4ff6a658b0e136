//! Measures backups and tiered topics, with a directory and with MinIO as the store.
//!
//! The README of the benchmarks explains the figures.

mod backups;
mod history;
mod link;
mod producing;
mod rig;
mod wide;

use anyhow::{Context, Result};
use mq_benches::bench::{self, Run};
use mq_benches::cluster::BROKERS;
use mq_benches::report::{Entry, Row};
use rig::{Rig, StoreKind};

/// The allocator of the broker. That of glibc is several times slower with large messages.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

type Measure = fn(&Run, &mut Rig) -> Result<Vec<Row>>;

/// Each with its store and its number of brokers.
const MEASUREMENTS: [(&str, StoreKind, usize, Measure); 11] = [
    ("producing, a bucket in memory", StoreKind::MinioInMemory, 1, producing::measure),
    ("producing, MinIO", StoreKind::Minio, 1, producing::measure),
    ("producing, a directory", StoreKind::Directory, 1, producing::measure),
    ("history, MinIO", StoreKind::Minio, 1, history::rates),
    ("history at 2 Gbit/s", StoreKind::MinioBehindLink, 1, history::rates),
    ("history, a directory", StoreKind::Directory, 1, history::rates),
    ("wide readers", StoreKind::Directory, 1, wide::measure),
    ("memory at ten times the size", StoreKind::Directory, 1, history::memory),
    ("move of a tiered partition", StoreKind::Directory, BROKERS, history::moving),
    ("backups of a slow partition", StoreKind::Directory, 1, backups::slow_partition),
    ("backups of 1,000 partitions × 3", StoreKind::Directory, BROKERS, backups::hold),
];

fn main() -> Result<()> {
    bench::main("archive", |run| {
        let wanted = Vec::from_iter(MEASUREMENTS.into_iter().filter(|(name, ..)| run.arguments.wants(name)));
        run.add_steps(wanted.len() as u64);
        let mut entries = Vec::new();
        for (name, kind, size, measure) in wanted {
            run.progress.set_message(name);
            if let Some(mut rig) = Rig::start(run, kind, size)? {
                entries.push(Entry { rows: measure(run, &mut rig).context(name)?, ..Entry::new(name) });
            }
            run.progress.inc(1);
        }
        Ok(entries)
    })
}
