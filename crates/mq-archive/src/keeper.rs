//! The *keeper* runs on the broker that leads the controller, and does what the catalog asks for. It keeps nothing that
//! matters, so it may end at any moment, and the next leader's goes on. A deposed one does no harm.

use crate::status::restore_job;
use crate::{Archive, ArchiveError, Cluster, Progress, Status, backup, collector, restore};
use futures::future::{Either, join3, select};
use mq_engine::controller::Catalog;
use mq_types::store::Store;
use std::pin::pin;
use std::sync::Arc;

/// How often the catalog is looked at, in ms.
const LOOK_MS: u64 = 100;

/// The pause after a failure doubles between these times, in ms.
const PAUSE_MS_MIN: u64 = 100;
const PAUSE_MS_MAX: u64 = 10_000;

/// How often the cluster renews its claim, in ms.
const CLAIM_INTERVAL_MS: u64 = 60_000;

/// See the module.
pub struct Keeper {
    /// The cluster.
    pub cluster: Arc<dyn Cluster>,
    /// This broker's store.
    pub store: Option<Arc<dyn Store>>,
    /// The store with the backups of other clusters.
    pub restore_store: Option<Arc<dyn Store>>,
    /// How often the collector runs, and for how long garbage stays at least.
    pub collect_interval_ms: u64,
}

impl Keeper {
    /// Never ends.
    pub async fn run(&self) {
        join3(self.take_backups(), self.restore(), self.collect()).await;
    }

    fn archive(&self, id: &str) -> Result<Archive, ArchiveError> {
        let image = self.cluster.image();
        let store = if id == image.catalog.archive_id || id == image.cluster_id {
            &self.store
        } else {
            &self.restore_store
        };
        let missing = || {
            ArchiveError::Refused(
                "the broker that leads the controller has no store; set store.url on all brokers".to_owned(),
            )
        };
        Ok(Archive { store: store.clone().ok_or_else(missing)?, id: id.to_owned() })
    }

    fn catalog(&self) -> Arc<Catalog> {
        Arc::clone(&self.cluster.image().catalog)
    }

    fn is_backup_due(&self, catalog: &Catalog) -> bool {
        let (last, interval_ms) = match catalog.is_scheduled() {
            true => (catalog.last_backup(), catalog.schedule.every_ms),
            false => (catalog.backups.last(), self.collect_interval_ms),
        };
        let is_time =
            last.is_none_or(|last| self.cluster.now().wall_ms.abs_diff(last.taken_at_ms) >= interval_ms);
        catalog.is_open() && (is_time || catalog.wants_lists || !catalog.wanted_name.is_empty())
    }

    async fn take_backups(&self) {
        let mut failures_count = 0;
        loop {
            let catalog = self.catalog();
            let outcome = match self.is_backup_due(&catalog).then(|| self.archive(&catalog.archive_id)) {
                Some(Ok(archive)) => backup::take(&*self.cluster, &archive, failures_count).await,
                other => other.transpose().map(drop),
            };
            let is_same = |now: &Catalog| now.wanted_name == catalog.wanted_name;
            failures_count =
                self.rest(&catalog.wanted_name, outcome, |status| &mut status.backup, is_same).await;
        }
    }

    async fn restore(&self) {
        loop {
            let (image, catalog) = (self.cluster.image(), self.catalog());
            let is_same = |now: &Catalog| now.restore == catalog.restore;
            let work = pin!(async {
                let Some(restore) = &catalog.restore else { return Ok(()) };
                let own =
                    self.archive(if catalog.is_open() { &catalog.archive_id } else { &image.cluster_id });
                restore::run(&*self.cluster, restore, &self.archive(&restore.archive_id)?, own).await
            });
            let outcome = match select(work, pin!(self.wait_while(u64::MAX, is_same))).await {
                Either::Left((outcome, _)) => outcome,
                Either::Right(_) => Ok(()),
            };
            self.rest(&restore_job(&catalog), outcome, |status| &mut status.restore, is_same).await;
        }
    }

    async fn collect(&self) {
        let mut next_ms = 0;
        loop {
            self.wait_while(u64::MAX, |catalog| !catalog.is_open()).await;
            let work = async {
                let archive = self.archive(&self.catalog().archive_id)?;
                let is_own = collector::claim(&*self.cluster, &archive).await?;
                if is_own && self.cluster.now().monotonic_ms >= next_ms {
                    collector::collect(&*self.cluster, &archive, self.collect_interval_ms).await?;
                    next_ms = self.cluster.now().monotonic_ms + self.collect_interval_ms;
                }
                Ok(())
            };
            if self.rest("", work.await, |status| &mut status.collector, |_| true).await == 0 {
                let before = self.catalog().claimed_at_ms;
                self.wait_while(CLAIM_INTERVAL_MS.min(self.collect_interval_ms), |now| {
                    now.claimed_at_ms == before
                })
                .await;
            }
        }
    }

    /// Reports an outcome, and pauses. Returns how many attempts at the same job have failed in a row.
    async fn rest(
        &self,
        job: &str,
        outcome: Result<(), ArchiveError>,
        of: fn(&mut Status) -> &mut Progress,
        is_same: impl Fn(&Catalog) -> bool,
    ) -> u32 {
        let mut failures_count = 0;
        if let Err(error) = &outcome {
            self.cluster.report(&mut |status| {
                failures_count = of(status).failures_count.saturating_add(1);
                job.clone_into(&mut of(status).failed_job);
                (of(status).problem, of(status).failures_count) = (error.to_string(), failures_count);
            });
            self.wait_while((PAUSE_MS_MIN << failures_count.min(10)).min(PAUSE_MS_MAX), &is_same).await;
        }
        if outcome.is_ok() || !is_same(&self.catalog()) {
            self.cluster.report(&mut |status| *of(status) = Progress::default());
            self.cluster.sleep(LOOK_MS).await;
            return 0;
        }
        failures_count
    }

    async fn wait_while(&self, wait_ms_max: u64, holds: impl Fn(&Catalog) -> bool) {
        let until_ms = self.cluster.now().monotonic_ms.saturating_add(wait_ms_max);
        while holds(&self.catalog()) && self.cluster.now().monotonic_ms < until_ms {
            self.cluster.sleep(LOOK_MS).await;
        }
    }
}
