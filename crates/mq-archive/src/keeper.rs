//! The *keeper* runs on the broker that leads the controller, and does what the catalog asks for. It keeps nothing that
//! matters, so it may end at any moment, and the next leader's goes on. A deposed one does no harm.

use crate::backup::Failures;
use crate::claims::Claims;
use crate::standby::Follower;
use crate::status::restore_job;
use crate::{
    Archive, ArchiveError, Cluster, Progress, Status, backup, collector, damage, restore, succession,
};
use futures::future::{Either, join5, select};
use mq_model::image::{Catalog, Image};
use mq_types::Backoff;
use mq_types::store::Store;
use std::pin::pin;
use std::sync::Arc;

/// How often the catalog is looked at, in ms.
const LOOK_MS: u64 = 100;

/// The pause after a failure.
const RETRY_BACKOFF: Backoff = Backoff { first_ms: 100, max_ms: 10_000 };

/// How often the cluster renews its claim, and how often while a partition lists a damaged object, in ms.
const CLAIM_INTERVAL_MS: u64 = 60_000;
const DAMAGE_INTERVAL_MS: u64 = 10_000;

/// How often a cluster that has a backup reads its fence object, in ms. A fenced primary must stop writing within 5 s.
const FENCE_INTERVAL_MS: u64 = 2_000;

/// A check of the fence is given up after this time, in ms. A request that hangs in an outage must not delay those after it.
const FENCE_CHECK_MS_MAX: u64 = 4_000;

/// Takes backups, restores them, and collects garbage.
pub struct Keeper {
    /// This broker must lead the cluster's controller, or all changes of the catalog fail.
    pub cluster: Arc<dyn Cluster>,
    /// The store with the cluster's own archive; `None`: this broker was started without one.
    pub store: Option<Arc<dyn Store>>,
    /// The store with the archives of other clusters, for reading them.
    pub restore_store: Option<Arc<dyn Store>>,
    /// The same store, for the notice of a promotion. Its failures do not count as those of the cluster's store, since it may
    /// be read-only, or lost together with the former primary.
    pub notice_store: Option<Arc<dyn Store>>,
    /// How often the collector runs, and for how long garbage stays at least.
    pub collect_interval_ms: u64,
}

/// The keeper's jobs, which run side by side.
#[derive(Clone, Copy)]
enum Job {
    Backup,
    Restore,
    Collector,
}

impl Job {
    fn progress(self, status: &mut Status) -> &mut Progress {
        match self {
            Job::Backup => &mut status.backup,
            Job::Restore => &mut status.restore,
            Job::Collector => &mut status.collector,
        }
    }

    /// Tells one backup or restore from the next.
    fn name(self, catalog: &Catalog) -> String {
        match self {
            Job::Backup => catalog.wanted_name.clone(),
            Job::Restore => restore_job(catalog),
            Job::Collector => String::new(),
        }
    }
}

impl Keeper {
    /// Never ends.
    pub async fn run(&self) {
        let claims = Claims::default();
        join5(
            self.take_backups(&claims),
            self.run_restores(),
            self.run_collector(&claims),
            self.notify_predecessor(),
            self.watch_for_fence(),
        )
        .await;
    }

    /// A failure changes nothing: an outage of the store must not stop a healthy primary.
    async fn watch_for_fence(&self) {
        loop {
            let image = self.cluster.image();
            let next_at_ms = self.cluster.now().monotonic_ms + FENCE_INTERVAL_MS;
            if image.catalog.may_be_fenced()
                && let Ok(archive) = self.own_archive(&image)
            {
                let check = pin!(succession::check_fence(&*self.cluster, &archive));
                select(check, self.cluster.sleep(FENCE_CHECK_MS_MAX)).await;
            }
            self.cluster.sleep(next_at_ms.saturating_sub(self.cluster.now().monotonic_ms)).await;
        }
    }

    async fn notify_predecessor(&self) {
        let pending = |catalog: &Catalog| catalog.predecessor.clone().filter(|it| !it.is_notified);
        let mut failures_count = 0;
        loop {
            self.wait_while(u64::MAX, |catalog| pending(catalog).is_none()).await;
            let Some(predecessor) = pending(&self.cluster.image().catalog) else { continue };
            let store = self.notice_store.clone();
            failures_count =
                match succession::notify(&*self.cluster, store, &predecessor, failures_count).await {
                    Ok(()) => 0,
                    Err(_) => failures_count.saturating_add(1),
                };
            // The former primary may return together with its store, and accepts writes until it has the notice.
            self.cluster.sleep(RETRY_BACKOFF.nth_ms(failures_count).min(FENCE_INTERVAL_MS)).await;
        }
    }

    async fn take_backups(&self, claims: &Claims) {
        let mut failures = Failures::default();
        loop {
            let image = self.cluster.image();
            let mut outcome = Ok(());
            if image.catalog.is_attempt_due(self.cluster.now().wall_ms, self.collect_interval_ms) {
                outcome = async {
                    backup::take(&*self.cluster, &self.own_archive(&image)?, claims, &mut failures).await
                }
                .await;
            }
            failures.attempts_count = self.report_and_pause(Job::Backup, &image.catalog, outcome).await;
        }
    }

    async fn run_restores(&self) {
        let mut follower = Follower::default();
        loop {
            let image = self.cluster.image();
            let work = pin!(self.restore(&image, &mut follower));
            let job = restore_job(&image.catalog);
            let replaced = pin!(self.wait_while(u64::MAX, |now| restore_job(now) == job));
            let outcome = match select(work, replaced).await {
                Either::Left((outcome, _)) => outcome,
                Either::Right(_) => Ok(()),
            };
            self.report_and_pause(Job::Restore, &image.catalog, outcome).await;
        }
    }

    async fn restore(&self, image: &Image, follower: &mut Follower) -> Result<(), ArchiveError> {
        let Some(restore) = &image.catalog.restore else {
            *follower = Follower::default();
            return Ok(());
        };
        let source = if restore.archive_id == image.archive_id() {
            self.own_archive(image)?
        } else {
            let store = self.restore_store.clone().ok_or(ArchiveError::NoStore)?;
            Archive { store, id: restore.archive_id.clone() }
        };
        if let Some(standby) = &restore.standby {
            return follower.advance(&*self.cluster, restore, standby, &source).await;
        }
        restore::run(&*self.cluster, restore, &source, self.own_archive(image).ok()).await
    }

    async fn run_collector(&self, claims: &Claims) {
        let mut collect_at_ms = 0;
        loop {
            self.wait_while(u64::MAX, |catalog| !catalog.is_open()).await;
            let before = Arc::clone(&self.cluster.image().catalog);
            let outcome = self.tend_archive(claims, &mut collect_at_ms).await;
            if self.report_and_pause(Job::Collector, &before, outcome).await > 0 {
                continue;
            }

            let after = Arc::clone(&self.cluster.image().catalog);
            let is_listed = after.damage.iter().any(|damage| damage.last_backup.is_none());
            let interval_ms = if is_listed { DAMAGE_INTERVAL_MS } else { CLAIM_INTERVAL_MS };
            let is_unchanged = |now: &Catalog| {
                now.claimed_at_ms == before.claimed_at_ms && now.damage.len() <= after.damage.len()
            };
            self.wait_while(interval_ms.min(self.collect_interval_ms), is_unchanged).await;
            if self.cluster.image().catalog.claimed_at_ms != before.claimed_at_ms {
                collect_at_ms = 0; // an operator has claimed the archive, or deleted a backup by its number
            }
        }
    }

    /// Renews the claim, follows up on damage, and runs the collector if that is due.
    async fn tend_archive(&self, claims: &Claims, collect_at_ms: &mut u64) -> Result<(), ArchiveError> {
        let cluster = &*self.cluster;
        let archive = self.own_archive(&cluster.image())?;
        let ownership = claims.renew(cluster, &archive).await?;

        // Before the collector, which must know the last backup without damage.
        damage::review(cluster, &archive, None).await?;
        damage::recheck(cluster, &archive).await?;
        damage::distrust_listed(cluster, &cluster.image().catalog).await;

        if let Some(ownership) = ownership
            && cluster.now().monotonic_ms >= *collect_at_ms
        {
            collector::collect(cluster, &archive, ownership, self.collect_interval_ms).await?;
            *collect_at_ms = cluster.now().monotonic_ms + self.collect_interval_ms;
        }
        Ok(())
    }

    fn own_archive(&self, image: &Image) -> Result<Archive, ArchiveError> {
        let store = self.store.clone().ok_or(ArchiveError::NoStore)?;
        Ok(Archive { store, id: image.archive_id().to_owned() })
    }

    /// Returns how many attempts in a row have failed at the job that `catalog` has asked for.
    async fn report_and_pause(&self, job: Job, catalog: &Catalog, outcome: Result<(), ArchiveError>) -> u32 {
        let name = job.name(catalog);
        let is_same_job = |now: &Catalog| job.name(now) == name;

        if let Err(error) = outcome {
            let mut failures_count = 0;
            self.cluster.report(&mut |status| {
                let progress = job.progress(status);
                progress.failures_count = progress.failures_count.saturating_add(1);
                progress.failed_job.clone_from(&name);
                progress.problem = error.to_string();
                failures_count = progress.failures_count;
            });
            let pause_ms = RETRY_BACKOFF.nth_ms(failures_count);
            self.wait_while(pause_ms, is_same_job).await;
            if is_same_job(&self.cluster.image().catalog) {
                return failures_count;
            }
        }

        self.cluster.report(&mut |status| *job.progress(status) = Progress::default());
        self.cluster.sleep(LOOK_MS).await;
        0
    }

    async fn wait_while(&self, wait_ms_max: u64, holds: impl Fn(&Catalog) -> bool) {
        let until_ms = self.cluster.now().monotonic_ms.saturating_add(wait_ms_max);
        while holds(&self.cluster.image().catalog) && self.cluster.now().monotonic_ms < until_ms {
            self.cluster.sleep(LOOK_MS).await;
        }
    }
}
