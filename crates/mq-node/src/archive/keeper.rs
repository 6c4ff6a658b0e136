//! Watches the store, and runs the keeper while this broker leads the controller. Both wait until the cluster uses a store.

use crate::clock::{self, Clock};
use crate::forward::{Caller, Router, calls};
use crate::node::Node;
use crate::peers::Peers;
use crate::refusals::NO_LEADER;
use futures::future::BoxFuture;
use mq_archive::{ArchiveError, Cluster, Deleted, Keeper, Prospects, RemoteReader, Status};
use mq_auth::Session;
use mq_model::Now;
use mq_model::api::{self, Error, Reply, Request};
use mq_model::image::{Image, Restore, Standby};
use mq_types::QuorumId;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How often a broker looks for the archive, while it is there and while it is not.
const LOOK_INTERVAL: Duration = Duration::from_secs(10);
const LOOK_AGAIN_INTERVAL: Duration = Duration::from_secs(1);

/// How often the cache of downloads is swept, and damage is passed on.
const UPKEEP_INTERVAL: Duration = Duration::from_secs(1);

/// How often a broker checks whether it leads, besides when it is told. Its replica of the controller may be replaced.
const LEADERSHIP_INTERVAL: Duration = Duration::from_secs(1);

struct Shell {
    router: Arc<Router>,
    peers: Arc<Peers>,
    clock: Arc<Clock>,
    started_at: Instant,
}

/// Never ends.
pub(crate) fn run(node: &Node) -> impl Future<Output = ()> + use<> {
    let shell = Arc::new(Shell::of(node));
    async move {
        tokio::join!(shell.watch_store(), shell.tend_reads(), shell.keep());
    }
}

/// The state that a promotion of this standby would yield now.
///
/// # Errors
/// Not even a forced promotion can succeed.
pub fn promotion_prospects(
    node: &Node,
    restore: Restore,
    standby: Standby,
) -> BoxFuture<'static, Result<Prospects, ArchiveError>> {
    let shell = Shell::of(node);
    let source = node.local.stores.archive_with(&restore.archive_id);
    Box::pin(async move { mq_archive::promotion_prospects(&shell, &restore, &standby, source).await })
}

impl Shell {
    fn of(node: &Node) -> Shell {
        Shell {
            router: Arc::clone(&node.router),
            peers: Arc::clone(&node.peers),
            clock: Arc::clone(&node.clock),
            started_at: Instant::now(),
        }
    }

    async fn until(&self, holds: impl Fn(&Image) -> bool) {
        let mut image = self.image();
        while !holds(&image) {
            image = self.router.local.replicas.images.after(image.revision).await;
        }
    }

    async fn watch_store(&self) {
        self.until(|image| image.catalog.is_open()).await;
        let local = &self.router.local;
        loop {
            let is_seen = local.stores.look(&local.replicas.inboxes).await.is_ok();
            tokio::time::sleep(if is_seen { LOOK_INTERVAL } else { LOOK_AGAIN_INTERVAL }).await;
        }
    }

    async fn tend_reads(&self) {
        self.until(|image| image.catalog.is_open()).await;
        let local = &self.router.local;
        // Created only now, so that a cluster without a store leaves this memory to the other caches.
        let mut spare = local.replicas.memory.cache_parts(RemoteReader::USUAL_SPARE_BYTES, 1).remove(0);
        loop {
            tokio::time::sleep(UPKEEP_INTERVAL).await;
            local.stores.remote.sweep();
            spare.fit(|bytes_max| local.stores.remote.limit_spare(bytes_max));
            Box::pin(super::damage::report_damage(&self.router)).await;
        }
    }

    async fn keep(self: &Arc<Self>) {
        let stores = &self.router.local.stores;
        let keeper = Keeper {
            cluster: Arc::clone(self) as _,
            store: stores.own.clone(),
            restore_store: stores.foreign.clone().or_else(|| stores.own.clone()),
            notice_store: stores.unwatched_foreign.clone(),
            collect_interval_ms: stores.collect_interval_ms,
        };
        let is_needed = |image: &Image| image.catalog.is_open() || image.catalog.restore.is_some();
        loop {
            self.until(is_needed).await;
            self.until_leading(true).await;
            tokio::select! {
                () = Box::pin(keeper.run()) => {}
                () = self.until_leading(false) => {}
                () = self.until(|image| !is_needed(image)) => {}
            }
            *stores.status.lock() = Status::default();
        }
    }

    async fn until_leading(&self, is_wanted: bool) {
        let views = &self.router.local.replicas.views;
        loop {
            let changed = views.leader_changed(QuorumId::CONTROLLER);
            if views.with_view(QuorumId::CONTROLLER, |view| view.serving).unwrap_or(false) == is_wanted {
                return;
            }
            let _ = tokio::time::timeout(LEADERSHIP_INTERVAL, changed).await;
        }
    }
}

impl Cluster for Shell {
    fn call(&self, request: Request) -> BoxFuture<'_, api::Outcome> {
        Box::pin(async move {
            let (router, caller) = (&self.router, &Caller::new(Session::local("archive")));
            match request {
                Request::Controller(_) => {
                    router.local.replicas.submit_and_wait(QuorumId::CONTROLLER, request).await
                }
                Request::Archive { quorum, request } => {
                    // A purged partition never gets a leader again, and waiting for one would delay the whole backup.
                    tokio::select! {
                        biased;
                        reply = router.call_leader(caller, calls::Archive { quorum, request }) => reply.map(Reply::Archive),
                        () = self.until(|image| image.partition(quorum).is_none()) => Err(NO_LEADER),
                    }
                }
                Request::Mark { quorum, marker } => {
                    router.call_leader(caller, calls::Mark { quorum, marker }).await.map(|()| Reply::Marked)
                }
                Request::Group { quorum, charged_to, request } => router
                    .call_leader(caller, calls::Group { quorum, charged_to, request })
                    .await
                    .map(Reply::Group),
                _ => Err(Error::MISROUTED),
            }
        })
    }

    fn image(&self) -> Arc<Image> {
        self.router.local.replicas.images.current()
    }

    fn now(&self) -> Now {
        Now { monotonic_ms: self.started_at.elapsed().as_millis() as u64, wall_ms: clock::wall_ms() }
    }

    fn is_clock_believed(&self) -> bool {
        self.clock.note().is_believed() && self.peers.clock_skew_ms().is_none()
    }

    fn sleep(&self, ms: u64) -> BoxFuture<'_, ()> {
        Box::pin(tokio::time::sleep(Duration::from_millis(ms)))
    }

    fn random(&self) -> u64 {
        rand::random()
    }

    fn report(&self, change: &mut dyn FnMut(&mut Status)) {
        let mut status = self.router.local.stores.status.lock();
        let were_stuck = status.jobs().map(|(_, progress)| progress.is_stuck());
        let old_damage = status.damage.clone();
        change(&mut status);

        for ((job, progress), was_stuck) in status.jobs().into_iter().zip(were_stuck) {
            if progress.is_stuck() && !was_stuck {
                tracing::warn!(problem = progress.problem, "{job} keeps failing, and is tried again");
            }
        }
        if status.damage != old_damage && !status.damage.is_empty() {
            tracing::error!("{}", status.damage);
        }
    }

    fn count_deleted(&self, deleted: Deleted) {
        let stores = &self.router.local.stores;
        match deleted {
            Deleted::Object { size_bytes } => {
                stores.deleted_objects.inc();
                stores.deleted_bytes.inc_by(size_bytes);
            }
            Deleted::Manifest => _ = stores.deleted_manifests.inc(),
        }
    }
}
