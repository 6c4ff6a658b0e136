//! The calls that read a partition as a log: records, bounds and offsets.

use super::BrokerSession;
use crate::api::Error;
use crate::clients::quotas::ReadCharge;
use mq_auth::{Meter, Permission};
use mq_model::access::Operation::{Describe, Read};
use mq_model::config::TopicConfig;
use mq_model::image::BrokerInfo;
use mq_node::{Bounds, Fetched, FetchedRecords, FoundOffset, OffsetSpec, ResolvedPartition};
use mq_types::{BrokerId, Offset};
use std::time::Duration;

impl BrokerSession {
    /// Reads committed batches from offset `from` on. Does not wait for new ones: at the high watermark the result is
    /// empty. The markers of transactions are among the batches, but not the copies that were made for queues. All batches
    /// count against the client's quota.
    ///
    /// # Errors
    /// The offset is out of range, the partition has no leader, or the stored log is corrupt there.
    pub async fn fetch(
        &self,
        partition: &ResolvedPartition,
        from: i64,
        bytes_max: usize,
    ) -> Result<Fetched, Error> {
        self.require_topic(Read, &partition.topic.name)?;
        let mut fetched =
            self.count_if_error(self.node().fetch(&self.caller, partition, from, bytes_max).await)?;
        fetched.batches.retain(|batch| !batch.attributes().is_copy());
        self.charge(Meter::BytesOut, ReadCharge::of(&fetched).size_bytes);
        Ok(fetched)
    }

    /// The same as [`BrokerSession::fetch`], for readers of single records. Only the records that `take` takes count
    /// against the quota. The others are kept for the reader's next call, as long as there is memory for them.
    ///
    /// # Errors
    /// As for [`BrokerSession::fetch`], or the error of `take`.
    pub async fn fetch_records<T>(
        &self,
        partition: &ResolvedPartition,
        from: i64,
        bytes_max: usize,
        take: impl FnOnce(&mut FetchedRecords) -> Result<T, Error>,
    ) -> Result<(T, ReadCharge), Error> {
        self.require_topic(Read, &partition.topic.name)?;
        let mut records =
            self.count_if_error(self.node().fetch_records(&self.caller, partition, from, bytes_max).await)?;
        let taken = take(&mut records)?;
        let size_bytes = std::mem::take(&mut records.taken_bytes);
        self.charge(Meter::BytesOut, size_bytes);
        self.node().unsent_records.keep((partition.quorum, self.isolation()), records);
        Ok((taken, ReadCharge { size_bytes }))
    }

    /// Where the partition begins and ends, as its leader says.
    ///
    /// # Errors
    /// The topic was deleted, or the partition has no leader.
    pub async fn bounds(&self, partition: &ResolvedPartition) -> Result<Bounds, Error> {
        self.require_topic(Describe, &partition.topic.name)?;
        self.count_if_error(self.node().router.bounds(&self.caller, partition).await)
    }

    /// The partition's bounds, if this broker knows them without asking: it leads, or readers wait here for the leader's
    /// records. They may be a moment old, and then [`BrokerSession::readable_after`] is about to return. A
    /// client that may not read gets none, so it fetches and is refused even if there is nothing to read.
    pub fn known_bounds(&self, partition: &ResolvedPartition) -> Option<Bounds> {
        if self.may_read(partition) { self.node().known_bounds(&self.caller, partition) } else { None }
    }

    /// The broker that a reader should turn to, if this one leads and is not near it: a near one whose replica is in
    /// sync. A client that may not read is told of none, so it fetches and is refused.
    pub fn near_follower(
        &self,
        partition: &ResolvedPartition,
        is_near: &dyn Fn(&BrokerInfo) -> bool,
    ) -> Option<BrokerId> {
        if self.may_read(partition) { mq_node::near_follower(self.node(), partition, is_near) } else { None }
    }

    /// Completes when a fetch from this offset would not wait for the store. The download goes on if the caller gives up.
    pub async fn prefetch(&self, partition: &ResolvedPartition, from: Offset) {
        if TopicConfig::is_tiered(&partition.topic.configs) && self.may_read(partition) {
            self.node().prefetch(&self.caller, partition, from).await;
        }
    }

    /// The offset below which this broker's replica has evicted its records, or 0; and the end of a tiered partition's objects.
    pub fn tier_ends(&self, partition: &ResolvedPartition) -> Result<(Offset, Option<Offset>), Error> {
        if !TopicConfig::is_tiered(&partition.topic.configs) {
            return Ok((Offset(0), None));
        }
        self.permissions().authorize(Permission::topic(Describe, &partition.topic.name))?;
        let archive = self.node().views.view(partition.quorum).ok_or(mq_node::NO_LEADER)?.archive;
        Ok((archive.evicted_below, archive.finals.last().map(|last| last.offsets().end)))
    }

    /// Follows the leader's bounds for the next seconds, so that [`BrokerSession::known_bounds`] has them.
    pub fn watch_bounds(&self, partition: &ResolvedPartition) {
        self.node().watch_bounds(&self.caller, partition);
    }

    /// Waits until the reader may read beyond `offset`, or the partition's leader, term or log start changes; at most
    /// `wait`. Returns at once when the broker is stopping.
    ///
    /// # Errors
    /// The topic or its leader has gone, or the client's permission to read. Pause before waiting again.
    pub async fn readable_after(
        &self,
        partition: &ResolvedPartition,
        offset: Offset,
        wait: Duration,
    ) -> Result<(), Error> {
        // A failure is not counted: the read that follows meets it too.
        let may_read = || self.permissions().authorize_topic(Read, &partition.topic.name);
        tokio::select! {
            biased;
            error = self.authority().until_refused(may_read) => Err(error),
            waited = self.node().readable_after(&self.caller, partition, offset, wait) => waited,
        }
    }

    /// For each partition, its bounds if it is *at hand*: this broker leads it and needs no store, and the client may read it.
    /// Far cheaper than [`BrokerSession::known_bounds`] for each. [`BrokerSession::any_readable_after`] can wait for those.
    pub fn bounds_at_hand(&self, partitions: &[&ResolvedPartition]) -> Vec<Option<Bounds>> {
        let mut bounds = Vec::with_capacity(partitions.len());
        for of_topic in partitions.chunk_by(|one, next| one.topic.id == next.topic.id) {
            match self.may_read(of_topic[0]) && !TopicConfig::is_tiered(&of_topic[0].topic.configs) {
                true => bounds.extend(self.node().served_bounds(of_topic)),
                false => bounds.extend(of_topic.iter().map(|_| None)),
            }
        }
        bounds
    }

    /// As [`BrokerSession::readable_after`] for each of these, at a fraction of the cost. It has no timeout and may end early.
    ///
    /// # Errors
    /// With the number of a position whose wait has failed.
    pub async fn any_readable_after(
        &self,
        positions: &[(&ResolvedPartition, Offset)],
    ) -> Result<(), (usize, Error)> {
        let may_read = || {
            let mut number = 0;
            for of_topic in positions.chunk_by(|one, next| one.0.topic.id == next.0.topic.id) {
                let allowed = self.permissions().authorize_topic(Read, &of_topic[0].0.topic.name);
                allowed.map_err(|error| (number, error))?;
                number += of_topic.len();
            }
            Ok(())
        };
        tokio::select! {
            biased;
            refused = self.authority().until_refused(may_read) => Err(refused),
            waited = self.node().any_readable_after(&self.caller, positions) => waited,
        }
    }

    /// Finds an offset, with the term and the append time of the record there.
    ///
    /// # Errors
    /// As for [`BrokerSession::fetch`].
    pub async fn find_offset(
        &self,
        partition: &ResolvedPartition,
        spec: OffsetSpec,
    ) -> Result<FoundOffset, Error> {
        self.require_topic(Describe, &partition.topic.name)?;
        let mut found =
            self.count_if_error(self.node().look_up_offset(&self.caller, partition, spec).await)?;
        if spec == OffsetSpec::Latest {
            found.offset = self.isolation().end(found.last_stable, found.high_watermark);
        }
        Ok(found)
    }

    /// The last offset from which a repair, a recovery or a restore has given the partition's offsets to other records.
    pub fn last_cut(&self, partition: &ResolvedPartition) -> Option<mq_types::Offset> {
        self.node().images.current().last_divergence(partition.quorum)
    }

    fn may_read(&self, partition: &ResolvedPartition) -> bool {
        self.permissions().allows(Permission::topic(Read, &partition.topic.name))
    }
}
