//! The session of a share group's member with one broker: the partitions that it fetches, and the records that it holds.
//!
//! Clients acknowledge by offset, so the session keeps the tokens. It belongs to its connection, as in Kafka. However
//! it ends, its records are released, which counts as an attempt unless a broker is to blame.

use crate::call::Call;
use crate::refusal::{Refusal, Result};
use futures::future::join_all;
use mq_broker::access::{Operation, ResourceType};
use mq_broker::config::QueueConfig;
use mq_broker::queues::{Ack, Token, Verdict};
use mq_broker::{BrokerSession, Locked, QueuePartition};
use mq_kafka_wire::share_acknowledge::{AcknowledgeTopic, AcknowledgementBatch};
use mq_kafka_wire::share_fetch::Request;
use mq_kafka_wire::{ErrorCode, Uuid};
use mq_port::FollowedPartitions;
use mq_types::name::{NAME_BYTES_MAX, check_group_name};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::Instant;

/// How often a session asks where the throttled records are. That takes a request to each partition of the topic.
const WAIT_LIMIT_INTERVAL: Duration = Duration::from_millis(500);
/// The epoch of a request that begins a session.
pub(super) const FIRST_EPOCH: i32 = 0;
/// The epoch of a request that ends a session.
pub(super) const LAST_EPOCH: i32 = -1;
/// How many records a session may hold. It gets no more until it acknowledges some, or their locks expire.
const HELD_RECORDS_MAX_COUNT: usize = 4_096;
// What a client can say about an offset.
const GAP: i8 = 0;
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;
const RENEW: i8 = 4;

/// A partition as these requests name it: by the id of its topic, and its number.
pub(super) type PartitionKey = (Uuid, i32);

/// A share session.
pub(crate) struct ShareSession {
    pub(super) group: String,
    pub(super) partitions: BTreeSet<PartitionKey>,
    /// How long the newest locks last.
    pub(super) lock_ms: u32,
    member: String,
    next_epoch: i32,
    held: BTreeMap<PartitionKey, Held>,
    followed: FollowedPartitions,
    /// The last result of [`ShareSession::wait_max`], and until when it is used.
    wait_limit: Option<(Option<Duration>, Instant)>,
    broker: BrokerSession,
}

/// The records that a session holds in one partition.
struct Held {
    of: QueuePartition,
    lock_time: Duration,
    /// The locks by offset, each with the time by which it has expired.
    locks: BTreeMap<u64, (Token, Instant)>,
}

impl ShareSession {
    /// The session for a request with this epoch. The connection has none until [`ShareSession::suspend`].
    pub(super) fn resume(
        call: &Call,
        group: Option<String>,
        member: Option<String>,
        epoch: i32,
    ) -> Result<ShareSession> {
        let (group, member) = (group.unwrap_or_default(), member.unwrap_or_default());
        if check_group_name(&group).is_err() || !(1..=NAME_BYTES_MAX).contains(&member.len()) {
            return Err(Refusal::new(ErrorCode::INVALID_REQUEST, "expected the ids of a group and a member"));
        }
        let kept = call.client.state().share_session.take();
        call.broker.refuse_early(Operation::Read, ResourceType::Group, &group)?;
        let mut session = match kept.filter(|kept| kept.group == group && kept.member == member) {
            _ if epoch == FIRST_EPOCH => ShareSession::new(call, group, member),
            Some(kept) if epoch == kept.next_epoch || epoch == LAST_EPOCH => kept,
            Some(kept) => {
                let message = format!("expected epoch {}, got {epoch}; begin a new session", kept.next_epoch);
                return Err(Refusal::new(ErrorCode::INVALID_SHARE_SESSION_EPOCH, message));
            }
            None => {
                let message = "this connection has no session of this member; begin one";
                return Err(Refusal::new(ErrorCode::SHARE_SESSION_NOT_FOUND, message));
            }
        };
        session.next_epoch = epoch.checked_add(1).unwrap_or(1);
        session.broker = call.broker.clone();
        Ok(session)
    }

    /// The longest that a fetch from these partitions may wait, because librdkafka asks one broker at a time.
    pub(super) async fn wait_max(&mut self, from: &[QueuePartition]) -> Option<Duration> {
        if let Some((wait, until)) = self.wait_limit
            && Instant::now() < until
        {
            return wait;
        }

        let wait = self.broker.queues().wait_beside_throttled(from).await;
        self.wait_limit = Some((wait, Instant::now() + WAIT_LIMIT_INTERVAL));
        wait
    }

    fn new(call: &Call, group: String, member: String) -> ShareSession {
        ShareSession {
            group,
            partitions: BTreeSet::new(),
            lock_ms: QueueConfig::of(&BTreeMap::new()).lock_ms,
            member,
            next_epoch: FIRST_EPOCH,
            held: BTreeMap::new(),
            followed: FollowedPartitions::default(),
            wait_limit: None,
            broker: call.broker.clone(),
        }
    }

    /// Leaves the session for the next request or, after the last one, releases its records.
    pub(super) async fn suspend(mut self, call: &Call, epoch: i32) {
        match epoch {
            LAST_EPOCH => self.release_all().await,
            _ => call.client.state().share_session = Some(self),
        }
    }

    /// Adds and removes the partitions that a fetch names. Records of removed ones can still be acknowledged.
    pub(super) fn update(&mut self, call: &Call, request: &Request) -> Result<()> {
        self.partitions.extend(named_in(&request.topics));
        for topic in &request.forgotten_topics_data {
            topic.partitions.iter().for_each(|number| _ = self.partitions.remove(&(topic.topic_id, *number)));
        }
        if self.followed.count() > self.partitions.len() {
            self.followed = FollowedPartitions::default();
        }
        let missing = self.partitions.len().saturating_sub(self.followed.count());
        let followed = call.budget.follow(missing, &mut self.followed);
        followed.map_err(|error| Refusal::new(ErrorCode::SHARE_SESSION_LIMIT_REACHED, error))
    }

    /// Room for up to `wanted` more records. Expired locks are forgotten only to make room, since a late ack may count.
    pub(super) fn make_room(&mut self, wanted: usize) -> usize {
        let room = |held: &BTreeMap<_, Held>| {
            HELD_RECORDS_MAX_COUNT.saturating_sub(held.values().map(|held| held.locks.len()).sum())
        };
        if room(&self.held) < wanted {
            let now = Instant::now();
            self.held.values_mut().for_each(|held| held.locks.retain(|_, (_, until)| *until > now));
            self.held.retain(|_, held| !held.locks.is_empty());
        }
        room(&self.held).min(wanted)
    }

    /// Notes that the client gets these of the locked records.
    pub(super) fn hold(&mut self, locked: &Locked, tokens: impl Iterator<Item = Token>) {
        let lock_time = Duration::from_millis(locked.lock_ms.into());
        // A token means nothing to a queue that was deleted and created again.
        let old =
            self.held.remove(&key_of(&locked.from)).filter(|old| old.of.queue.id == locked.from.queue.id);
        let (mut locks, until) = (old.map(|old| old.locks).unwrap_or_default(), Instant::now() + lock_time);
        locks.extend(tokens.map(|token| (token.offset, (token, until))));
        self.held.insert(key_of(&locked.from), Held { of: locked.from.clone(), lock_time, locks });
        self.lock_ms = locked.lock_ms;
    }

    /// Carries out the acks of a request. Returns a result for each partition that has some.
    pub(super) async fn acknowledge(
        &mut self,
        call: &Call,
        topics: Vec<AcknowledgeTopic>,
    ) -> BTreeMap<PartitionKey, Result<()>> {
        let mut asked = BTreeMap::<PartitionKey, Vec<AcknowledgementBatch>>::new();
        for topic in topics {
            for partition in topic.partitions.into_iter().filter(|it| !it.acknowledgement_batches.is_empty())
            {
                let key = (topic.topic_id, partition.partition_index);
                asked.entry(key).or_default().extend(partition.acknowledgement_batches);
            }
        }
        let broker = &self.broker;
        let acknowledging = self.held.iter_mut().filter_map(|(key, held)| {
            let batches = asked.remove(key)?;
            Some(async move { (*key, held.acknowledge(broker, &batches).await) })
        });
        let mut results = BTreeMap::from_iter(join_all(Vec::from_iter(acknowledging)).await);
        results
            .extend(asked.into_keys().map(|key| (key, call.readable_topic("", key.0).and(Err(not_held())))));
        self.held.retain(|_, held| !held.locks.is_empty());
        results
    }

    /// If a release fails, the locks expire.
    fn release_all(&mut self) -> impl Future<Output = ()> + use<> {
        let (broker, held) = (self.broker.clone(), std::mem::take(&mut self.held));
        async move {
            let releases = held.values().map(|held| {
                let tokens = held.locks.values().map(|(token, _)| *token).collect();
                broker.queues().release_left_behind(&held.of, tokens)
            });
            join_all(Vec::from_iter(releases)).await;
        }
    }
}

impl Drop for ShareSession {
    fn drop(&mut self) {
        if let (false, Ok(runtime)) = (self.held.is_empty(), tokio::runtime::Handle::try_current()) {
            runtime.spawn(self.release_all());
        }
    }
}

impl Held {
    /// Acks of records that are held count even if others are refused. After a failure they can be repeated.
    async fn acknowledge(&mut self, broker: &BrokerSession, batches: &[AcknowledgementBatch]) -> Result<()> {
        check_batches(batches)?;
        let has_renewal = batches.iter().any(|batch| batch.acknowledge_types.contains(&RENEW));
        if has_renewal && !broker.queues().allows_renewal(&self.of.queue) {
            let message =
                "locks cannot be renewed, because the group has share.renew.acknowledge.enable=false";
            return Err(Refusal::new(ErrorCode::INVALID_RECORD_STATE, message));
        }

        let (mut acks, mut named_count) = (Vec::<Ack>::new(), 0);
        for AcknowledgementBatch { first_offset, last_offset, acknowledge_types: types } in batches {
            let (first, last) = (first_offset.cast_unsigned(), last_offset.cast_unsigned());
            named_count += last - first + 1;
            for (offset, (token, _)) in self.locks.range(first..=last) {
                let verdict = verdict_of(*types.get((offset - first) as usize).unwrap_or(&types[0]))?;
                match acks.iter_mut().find(|ack| ack.verdict() == verdict) {
                    Some(ack) => ack.tokens.push(*token),
                    None => acks.push(Ack::new(verdict, vec![*token])),
                }
            }
        }
        let found_count: usize = acks.iter().map(|ack| ack.tokens.len()).sum();
        let lost = match broker.queues().acknowledge(&self.of, acks.clone()).await.map_err(Refusal::from) {
            Err(gone) if gone.code == ErrorCode::GROUP_ID_NOT_FOUND => {
                self.locks.clear();
                return Err(not_held());
            }
            other => other?,
        };
        let until = Instant::now() + self.lock_time;
        for ack in acks {
            match ack.verdict() {
                Verdict::Renew => self.locks.extend(ack.tokens.iter().map(|it| (it.offset, (*it, until)))),
                _ => ack.tokens.iter().for_each(|token| _ = self.locks.remove(&token.offset)),
            }
        }
        lost.iter().for_each(|token| _ = self.locks.remove(&token.offset));
        if lost.is_empty() && found_count as u64 == named_count { Ok(()) } else { Err(not_held()) }
    }
}

fn check_batches(batches: &[AcknowledgementBatch]) -> Result<()> {
    let mut before = -1;
    for AcknowledgementBatch { first_offset, last_offset, acknowledge_types } in batches {
        let is_in_order = before < *first_offset && first_offset <= last_offset;
        let last_index = acknowledge_types.len() as i64 - 1;
        if !is_in_order || ![0, last_offset - first_offset].contains(&last_index) {
            let message =
                "expected ascending ranges of offsets, each with one type or with one for each offset";
            return Err(Refusal::new(ErrorCode::INVALID_REQUEST, message));
        }
        before = *last_offset;
    }
    Ok(())
}

fn verdict_of(kind: i8) -> Result<Verdict> {
    match kind {
        ACCEPT => Ok(Verdict::Accept),
        RELEASE => Ok(Verdict::Release),
        // Every offset that a client gets has a record. If it has seen none, the record must not pass for done.
        REJECT | GAP => Ok(Verdict::Reject),
        RENEW => Ok(Verdict::Renew),
        _ => Err(Refusal::new(ErrorCode::INVALID_REQUEST, format!("there is no acknowledge type {kind}"))),
    }
}

fn not_held() -> Refusal {
    let message = "the member does not hold some of these records; their locks may have expired";
    Refusal::new(ErrorCode::INVALID_RECORD_STATE, message)
}

pub(super) fn named_in(topics: &[AcknowledgeTopic]) -> impl Iterator<Item = PartitionKey> {
    topics.iter().flat_map(|topic| topic.partitions.iter().map(|it| (topic.topic_id, it.partition_index)))
}

pub(super) fn key_of(partition: &QueuePartition) -> PartitionKey {
    (Uuid(partition.queue.topic.id.0), partition.partition as i32)
}
