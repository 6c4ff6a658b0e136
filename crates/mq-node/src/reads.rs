//! Decides where a client's read is served: by this broker as the leader, by its `follower` replica, or by the leader.
//! What the leader cannot read from its disk is left to `copies`.

pub(crate) mod copies;
pub(crate) mod copy_reads;
pub(crate) mod fetch;
pub(crate) mod follower;
pub(crate) mod logs;
pub(crate) mod record_cache;
pub(crate) mod records;
pub(crate) mod rereads;
pub(crate) mod scans;
pub(crate) mod threads;
pub mod timestamp_index;
pub(crate) mod unsent_records;
mod upcoming;

use crate::forward::{Caller, calls};
use crate::node::Node;
use crate::partition::{Bounds, Fetched, FoundOffset, OffsetSpec, ResolvedPartition};
use crate::reads::copies::is_unreadable;
use crate::reads::follower::FOLLOWER_WAIT_MAX;
use crate::reads::unsent_records::FetchedRecords;
use crate::routing;
use futures::future::BoxFuture;
use mq_engine::PartitionView;
use mq_model::api::Error;
use mq_types::{ErrorReason, Offset, QuorumId};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

impl Node {
    /// When the record at this location was appended; `None`: there is none. This broker must have a replica.
    pub async fn appended_at_ms(&self, quorum: QuorumId, location: u64) -> Result<Option<i64>, Error> {
        self.scans.appended_at_ms(quorum, location).await
    }

    /// Reads committed batches from offset `from` on. Does not wait for new ones.
    pub async fn fetch(
        &self,
        caller: &Caller,
        partition: &ResolvedPartition,
        from: i64,
        bytes_max: usize,
    ) -> Result<Fetched, Error> {
        let bytes_max = bytes_max.min(self.limits.fetch_bytes_max);
        if let Some(view) = follower::view(self, caller, partition)
            && let Some(fetched) = follower::fetch(self, caller, partition, view, from, bytes_max).await
        {
            return Ok(fetched);
        }
        let request =
            calls::Fetch { partition: partition.clone(), from, bytes_max, isolation: caller.isolation };
        match self.router.call_leader(caller, request).await {
            Err(error) if is_unreadable(&error) => {
                self.router.fetch_from_copies(caller, partition, from, bytes_max, error).await
            }
            outcome => outcome,
        }
    }

    /// Completes when a fetch from this offset would not wait for this broker's store. The download goes on if the caller
    /// gives up.
    pub async fn prefetch(&self, caller: &Caller, partition: &ResolvedPartition, from: Offset) {
        let if_evicted = |view: &PartitionView| {
            (view.log_start..view.archive.evicted_below).contains(&from).then(|| view.clone())
        };
        if let Some(view) = self.views.with_view(partition.quorum, if_evicted).flatten() {
            Box::pin(self.local.stores.prefetch(&caller.session, partition.quorum, &view, from)).await;
        }
    }

    /// Finds an offset at the leader, or else in another replica.
    pub fn look_up_offset<'a>(
        &'a self,
        caller: &'a Caller,
        partition: &'a ResolvedPartition,
        spec: OffsetSpec,
    ) -> BoxFuture<'a, Result<FoundOffset, Error>> {
        Box::pin(async move {
            match self
                .router
                .call_leader(caller, calls::FindOffset { partition: partition.clone(), spec })
                .await
            {
                Err(error) if is_unreadable(&error) => {
                    Box::pin(self.router.find_in_copies(caller, partition, spec, error)).await
                }
                outcome => outcome,
            }
        })
    }

    /// Has the leader delete records. If the leader cannot search its log for a time, another replica does.
    pub fn trim<'a>(
        &'a self,
        caller: &'a Caller,
        partition: &'a ResolvedPartition,
        before: OffsetSpec,
        validate_only: bool,
    ) -> BoxFuture<'a, Result<Offset, Error>> {
        Box::pin(async move {
            let request =
                |before| calls::DeleteRecords { partition: partition.clone(), before, validate_only };
            match self.router.call_leader(caller, request(before)).await {
                Err(error)
                    if error.reason() == ErrorReason::CorruptLog
                        && matches!(before, OffsetSpec::TimeMs(_)) =>
                {
                    let found =
                        Box::pin(self.router.find_in_copies(caller, partition, before, error)).await?;
                    self.router.call_leader(caller, request(OffsetSpec::Offset(found.offset.as_i64()))).await
                }
                outcome => outcome,
            }
        })
    }

    /// The same as [`Node::fetch`], for readers of single records. Continues with those kept in `unsent_records`.
    pub async fn fetch_records(
        &self,
        caller: &Caller,
        partition: &ResolvedPartition,
        from: i64,
        bytes_max: usize,
    ) -> Result<FetchedRecords, Error> {
        let offset = u64::try_from(from).ok().map(Offset);
        if let Some(mut kept) =
            offset.and_then(|offset| self.unsent_records.take((partition.quorum, caller.isolation), offset))
            && let Ok(bounds) = self.router.bounds(&caller.without_waiting(), partition).await
            && bounds.log_start <= kept.next_offset
            // A recovery begins a new term, and may have given these offsets to other records.
            && bounds.term == kept.bounds.term
        {
            kept.bounds.raise_to(bounds);
            return Ok(kept);
        }
        let fetched = self.fetch(caller, partition, from, bytes_max).await?;
        let from = offset.ok_or(Error::Internal { what: "a negative offset was read" })?;
        Ok(FetchedRecords::new(fetched, from, self.limits.decompressed_bytes_max, Arc::clone(&self.metrics)))
    }

    /// The partition's bounds, if this broker knows them without asking.
    pub fn known_bounds(&self, caller: &Caller, partition: &ResolvedPartition) -> Option<Bounds> {
        self.check_running().ok()?;
        routing::check_live(&self.images.current(), partition).ok()?;
        if let Some(view) = follower::preferred_view(self, caller, partition) {
            return Some(Bounds::of(&view));
        }
        let own = self.views.with_view(partition.quorum, |view| view.serving.then(|| Bounds::of(view)));
        let watched = || self.forwarding.watches.bounds(partition.quorum).filter(|_| caller.follows_leader());
        own.flatten().or_else(watched)
    }

    /// For partitions of one topic: the bounds of those that this broker serves, at a fraction of the cost of
    /// [`Node::known_bounds`].
    pub fn served_bounds(&self, of_topic: &[&ResolvedPartition]) -> Vec<Option<Bounds>> {
        let is_live = |partition| routing::check_live(&self.images.current(), partition).is_ok();
        match self.check_running().is_ok() && of_topic.first().copied().is_some_and(is_live) {
            true => self.views.served_bounds(of_topic.iter().map(|partition| partition.quorum)),
            false => vec![None; of_topic.len()],
        }
    }

    /// Follows the leader's bounds for the next seconds, so that [`Node::known_bounds`] has them.
    pub fn watch_bounds(&self, caller: &Caller, partition: &ResolvedPartition) {
        if self.needs_watch(caller, partition) {
            drop(self.router.watch_leader(caller, partition));
        }
    }

    /// Whether the caller learns of new records from another broker.
    fn needs_watch(&self, caller: &Caller, partition: &ResolvedPartition) -> bool {
        caller.follows_leader() && !self.serves(partition)
    }

    /// Whether this broker's replica leads the partition, and serves its clients.
    pub fn serves(&self, partition: &ResolvedPartition) -> bool {
        self.views.with_view(partition.quorum, |view| view.serving).unwrap_or(false)
    }

    /// Waits until the caller may read beyond one of these offsets, in partitions that this broker serves. Also ends if it
    /// no longer does, and may end for less.
    ///
    /// # Errors
    /// With the number of a position whose wait has failed.
    pub async fn any_readable_after(
        &self,
        caller: &Caller,
        positions: &[(&ResolvedPartition, Offset)],
    ) -> Result<(), (usize, Error)> {
        self.check_running().map_err(|error| (0, error))?;
        // Subscribe before reading the present state, so that no change is missed in between.
        let mut images = self.images.watch();
        let image = self.images.current();
        let mut number = 0;
        for of_topic in positions.chunk_by(|one, next| one.0.topic.id == next.0.topic.id) {
            routing::check_live(&image, of_topic[0].0).map_err(|error| (number, error))?;
            number += of_topic.len();
        }
        drop(image);

        let signal = Arc::new(Notify::new());
        let offsets = positions.iter().map(|(partition, offset)| (partition.quorum, *offset));
        if !self
            .views
            .wait_for_bounds(offsets, &signal, |offset, bounds| bounds.end(caller.isolation) > offset)
        {
            return Ok(());
        }
        tokio::select! {
            () = signal.notified() => {}
            _ = images.changed() => {}
            () = self.stopping.cancelled() => {}
        }
        Ok(())
    }

    /// Waits until the caller may read beyond `offset`, or the leader, term or log start changes; at most `wait`.
    pub async fn readable_after(
        &self,
        caller: &Caller,
        partition: &ResolvedPartition,
        offset: Offset,
        wait: Duration,
    ) -> Result<(), Error> {
        self.check_running()?;
        let mut first = None;
        let mut should_wake = |now: Bounds| {
            let before = *first.get_or_insert(now);
            now.end(caller.isolation) > offset || (now.term, now.log_start) != (before.term, before.log_start)
        };
        if !self.needs_watch(caller, partition) {
            return self.local.reads.wait_here(partition, wait, should_wake).await;
        }
        if follower::preferred_view(self, caller, partition).is_some() {
            let has_news = |view: &PartitionView| should_wake(Bounds::of(view));
            return self.local.reads.wait_for_view(partition, wait.min(FOLLOWER_WAIT_MAX), has_news).await;
        }
        let mut bounds = self.router.watch_leader(caller, partition);
        let woken = bounds.wait_for(|now| now.is_some_and(&mut should_wake));
        match tokio::time::timeout(wait, woken).await {
            Ok(Err(_)) => Err(self.unavailable_error(partition)),
            Ok(Ok(_)) | Err(_) => Ok(()),
        }
    }
}
