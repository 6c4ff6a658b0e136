//! Brokers with a store, and a client process.

use anyhow::{Result, ensure};
use mq_benches::bench::{CLIENT, Run};
use mq_benches::cluster::Cluster;
use mq_benches::helper::Helper;
use mq_benches::task::{Load, Sample, Task};
use mq_store::Access;
use mq_tests::minio::Minio;
use mq_types::store::Store;
use std::process::Command;
use std::sync::Arc;

/// With their 1 KiB, these records make a batch of a quarter MiB.
pub(crate) const BATCH_RECORDS: u32 = 256;
pub(crate) const WINDOW_REQUESTS: u32 = 16;
pub(crate) const MB: f64 = 1e6;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum StoreKind {
    Directory,
    Minio,
    /// MinIO with its data in memory: it shares the processors with the broker, but not the disk.
    MinioInMemory,
    MinioBehindLink,
}

pub(crate) struct Rig {
    pub(crate) minio: Option<Minio>,
    pub(crate) store: Arc<dyn Store>,
    pub(crate) client: Helper,
    pub(crate) cluster: Cluster,
    _store_dir: tempfile::TempDir,
}

impl Rig {
    /// `None`: there is no broker to measure, or no MinIO.
    pub(crate) fn start(run: &Run, kind: StoreKind, size: usize) -> Result<Option<Rig>> {
        let Some(program) = run.broker()? else { return Ok(None) };
        let mut cluster = Cluster::start(run, &program, size)?;
        let store_dir =
            if kind == StoreKind::MinioInMemory { tempfile::tempdir_in("/dev/shm")? } else { run.new_dir()? };
        let minio = (kind != StoreKind::Directory).then(|| Minio::start(store_dir.path())).flatten();
        let url = match (kind, &minio) {
            (StoreKind::Directory, _) => store_dir.path().display().to_string(),
            (StoreKind::MinioBehindLink, Some(minio)) => {
                let relay = cluster.runtime.block_on(crate::link::start(minio.address))?;
                minio.url.replace(&minio.address.to_string(), &relay.to_string())
            }
            (_, Some(minio)) => minio.url.clone(),
            (_, None) => return Ok(None),
        };
        let access = Access {
            credentials_file: minio.as_ref().map(|it| it.credentials_file.clone()),
            ..Access::default()
        };
        for broker in &mut cluster.brokers {
            broker.set_variable("MQ__STORE__URL", &url);
            broker.set_variable(
                "MQ__STORE__CREDENTIALS_FILE",
                access.credentials_file.clone().unwrap_or_default(),
            );
            broker.set_variable("MQ__RETENTION__INTERVAL", "1s");
        }
        let store = url
            .parse()
            .and_then(|location| mq_store::open(&location, &access))
            .map_err(anyhow::Error::msg)?;
        let mut rig = Rig { minio, store, client: Helper::start(CLIENT)?, cluster, _store_dir: store_dir };
        rig.restart().map(|()| Some(rig))
    }

    pub(crate) fn restart(&mut self) -> Result<()> {
        self.cluster
            .brokers
            .iter_mut()
            .try_for_each(|broker| broker.kill().and_then(|()| broker.start_again()))?;
        self.cluster.wait_until_ready()
    }

    /// Runs `mqctl`, and returns its JSON.
    pub(crate) fn mqctl(&self, line: &str) -> Result<serde_json::Value> {
        let line = format!("--brokers {} --output json {line}", self.cluster.brokers[0].grpc);
        let ran =
            Command::new(self.cluster.program.with_file_name("mqctl")).args(line.split(' ')).output()?;
        ensure!(
            ran.status.success(),
            "mqctl {line}: {}",
            String::from_utf8_lossy(&[ran.stdout, ran.stderr].concat())
        );
        Ok(serde_json::from_slice(&ran.stdout)?)
    }

    /// Produces this many batches to partition 0, as fast as possible.
    pub(crate) fn fill(&mut self, topic: &str, requests: u32) -> Result<Sample> {
        let load = Load::one_stream(topic, 1, requests, BATCH_RECORDS, WINDOW_REQUESTS);
        self.client.call(&Task::Produce { server: self.cluster.brokers[0].grpc, load })
    }

    pub(crate) fn uploaded_bytes(&self) -> Result<f64> {
        self.cluster.brokers.iter().map(|broker| broker.metric("mq_uploaded_bytes_total")).sum()
    }
}

pub(crate) fn mb_per_second(sample: &Sample) -> f64 {
    sample.bytes as f64 / MB / sample.seconds
}
