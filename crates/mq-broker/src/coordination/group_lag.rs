//! The lag of consumer groups: how far their committed offsets lie behind the ends of the partitions.
//!
//! Each broker is asked once for all offsets, and answers for the partitions that it leads. The log is read only for an
//! offset that lags, and only the first time.

use crate::diagnosis::survey::Surveyor;
use futures::StreamExt;
use mq_auth::Session;
use mq_model::groups::{self, GroupDescription};
use mq_model::image::{Image, Topic};
use mq_node::forward::calls;
use mq_node::{Bounds, Position, REPORT_WAIT, ResolvedPartition, Tail};
use mq_types::Offset;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A group with its lag.
#[derive(Clone, Debug)]
pub struct GroupStatus {
    /// What the coordinator says about the group.
    pub group: GroupDescription,
    /// All partitions of the live topics in which the group has an offset or a member, by name and number.
    pub partitions: Vec<PartitionLag>,
}

/// A group's progress in one partition.
#[derive(Clone, Debug)]
pub struct PartitionLag {
    /// The partition.
    pub partition: ResolvedPartition,
    /// The committed offset. Without one, the lag is the whole log.
    pub committed: Option<Offset>,
    /// When the offset was committed, in ms since the Unix epoch.
    pub committed_at_ms: Option<i64>,
    /// The member that holds the partition.
    pub member: Option<String>,
    /// When the partition was given to the member, or revoked, in ms since the Unix epoch.
    pub assigned_at_ms: Option<i64>,
    /// The partition's bounds; `None`: no leader has answered.
    pub bounds: Option<Bounds>,
    /// The age of the oldest stored record that is not committed, in ms; `None`: unknown.
    pub lag_ms: Option<i64>,
}

impl PartitionLag {
    /// How many stored offsets are not committed; `None`: unknown.
    pub fn lag_records(&self) -> Option<u64> {
        let bounds = self.bounds?;
        let first = self.committed.map_or(bounds.log_start, |committed| committed.max(bounds.log_start));
        bounds.high_watermark.0.checked_sub(first.0)
    }

    /// Whether the committed offset is known to lie outside the log.
    pub fn is_out_of_range(&self) -> bool {
        let known = self.bounds.zip(self.committed);
        known.is_some_and(|(bounds, committed)| {
            !(bounds.log_start..=bounds.high_watermark).contains(&committed)
        })
    }

    fn position(&self) -> Position {
        (self.partition.quorum, self.committed.unwrap_or(Offset(0)))
    }
}

/// How many stored offsets a change skips; negative: how many are read again. As for the lag, a partition without a committed
/// offset counts as being at its log start.
pub(crate) fn skipped_count(change: &groups::OffsetChange, bounds: Bounds) -> i64 {
    let in_log =
        |offset: Option<u64>| Offset(offset.unwrap_or(0)).max(bounds.log_start).min(bounds.high_watermark);
    in_log(change.to).as_i64() - in_log(change.from).as_i64()
}

/// The lag in some partitions together. A figure is `None` if it is unknown for one of them.
#[derive(Clone, Copy, Debug, Default)]
pub struct Lag {
    /// The sum of [`PartitionLag::lag_records`].
    pub records: Option<u64>,
    /// The highest [`PartitionLag::lag_ms`].
    pub ms: Option<u64>,
}

impl Lag {
    pub(crate) fn of(partitions: &[PartitionLag]) -> Lag {
        Lag {
            records: partitions.iter().map(PartitionLag::lag_records).sum(),
            ms: partitions.iter().try_fold(0, |most, lag| Some(lag.lag_ms?.unsigned_abs().max(most))),
        }
    }
}

impl GroupStatus {
    /// The partitions of each topic.
    pub(crate) fn by_topic(&self) -> impl Iterator<Item = &[PartitionLag]> {
        self.partitions.chunk_by(|one, next| one.partition.topic.id == next.partition.topic.id)
    }

    /// A group whose lag is not measured yet.
    pub(crate) fn new(image: &Image, group: GroupDescription) -> GroupStatus {
        let offsets =
            BTreeMap::from_iter(group.offsets.iter().map(|offset| (offset.position.partition, offset)));
        let holders = BTreeMap::from_iter(group.members.iter().flat_map(|member| {
            let all = member.assignment.partitions.iter().chain(&member.assignment.revoking);
            all.map(|held| (held.partition, (&member.id, held.changed_at_ms)))
        }));
        let mut partitions = Vec::new();
        for topic in topics_of(image, &group) {
            partitions.extend(topic.partitions.iter().map(|info| {
                let key = groups::TopicPartition::new(topic.id, info.id);
                let (offset, holder) = (offsets.get(&key), holders.get(&key).copied());
                PartitionLag {
                    partition: ResolvedPartition {
                        topic: Arc::clone(topic),
                        partition: info.id.0,
                        quorum: info.quorum,
                    },
                    committed: offset.map(|offset| Offset(offset.position.offset)),
                    committed_at_ms: offset.map(|offset| offset.committed_at_ms),
                    member: holder.map(|(member, _)| member.clone()),
                    assigned_at_ms: holder.map(|(_, at_ms)| at_ms),
                    bounds: None,
                    lag_ms: None,
                }
            }));
        }
        GroupStatus { group, partitions }
    }
}

/// The live topics in which a group has an offset or a member, by name.
pub(crate) fn topics_of<'a>(image: &'a Image, group: &GroupDescription) -> Vec<&'a Arc<Topic>> {
    let held =
        group.members.iter().flat_map(|it| it.assignment.partitions.iter().chain(&it.assignment.revoking));
    let partitions = group.offsets.iter().map(|it| it.position.partition).chain(held.map(|it| it.partition));
    let mut ids = Vec::from_iter(partitions.map(mq_model::groups::TopicPartition::topic));
    ids.dedup();
    let topics = ids.iter().filter_map(|id| image.topics.get(id));
    let live = topics.filter(|topic| topic.deleted_at_ms.is_none()).map(|topic| (&topic.name, topic));
    BTreeMap::from_iter(live).into_values().collect()
}

impl Surveyor {
    /// Fills in the bounds and the lag. The bounds are newer than the offsets, so a busy group never seems to be ahead.
    pub(crate) async fn measure_lag(&self, session: &Session, groups: &mut [GroupStatus]) {
        self.measure_lag_with(session, groups, &mut BTreeMap::new()).await;
    }

    /// The same as [`Surveyor::measure_lag`], but asks only for the positions that `tails` lacks, and adds them.
    pub(crate) async fn measure_lag_with(
        &self,
        session: &Session,
        groups: &mut [GroupStatus],
        tails: &mut BTreeMap<Position, Tail>,
    ) {
        let positions = groups.iter().flat_map(|group| &group.partitions).map(PartitionLag::position);
        let missing = positions.filter(|position| !tails.contains_key(position)).collect();
        tails.append(&mut self.tails_of_all_brokers(session, missing).await);
        for lag in groups.iter_mut().flat_map(|group| &mut group.partitions) {
            let Some(tail) = tails.get(&lag.position()) else { continue };
            lag.bounds = Some(tail.bounds);
            lag.lag_ms = lag.lag_records().and(tail.age_ms);
        }
    }

    /// The tails at those positions whose leaders answer.
    pub(crate) async fn tails_of_all_brokers(
        &self,
        session: &Session,
        positions: BTreeSet<Position>,
    ) -> BTreeMap<Position, Tail> {
        if positions.is_empty() {
            return BTreeMap::new();
        }
        let _permit = self.permits.acquire().await;
        let request = calls::Tails(positions.clone());
        let others =
            self.node.forwarding.ask(self.node.forwarding.connected(), session, &request, REPORT_WAIT);
        let (mut tails, replies) =
            tokio::join!(self.node.local.tails.at(positions), others.collect::<Vec<_>>());
        for (_, reported) in replies {
            for (position, tail) in reported {
                // A leader of an earlier term is deposed, whether it knows that or not.
                if tails.get(&position).is_none_or(|other| other.bounds.term < tail.bounds.term) {
                    tails.insert(position, tail);
                }
            }
        }
        tails
    }
}
