//! Keeps the keyless records of a call away from unavailable partitions, if this library has made up its idempotency key.
//!
//! A broker sends such records to the partition that the key selects, and lets them wait there. Healthy traffic relies on that,
//! and needs no description of its topic. After a call has failed, the topic is described, and calls name an available
//! partition until a description shows that the outage is over.

use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use mq_proto::v1::{DescribeTopicRequest, Partition, ProduceOnceRequest, ProduceOnceResponse};
use prost::Message;
use tokio::time::{Instant, timeout};
use uuid::Uuid;

use crate::{connection::Connection, error::ClientError, shared_calls};

/// How long a partition may fail before its waiting records without a key go elsewhere. An election is shorter.
pub(crate) const DIVERT_AFTER: Duration = Duration::from_secs(3);
/// How long the description of a topic with an outage is trusted.
const DESCRIPTION_AGE_MAX: Duration = Duration::from_secs(10);
/// A larger call never moves, because it could need longer than [`DIVERT_AFTER`] on a slow link.
const MOVABLE_BYTES_MAX: usize = 900_000;
/// The most topics whose outages a client remembers.
const TOPICS_COUNT_MAX: usize = 10_000;

/// The topics to which a call has failed, by name.
#[derive(Debug, Default)]
pub(crate) struct TopicOutages(Mutex<BTreeMap<String, Outage>>);

#[derive(Debug)]
struct Outage {
    /// Empty until the topic is described, and while no partition is available.
    available: Vec<i32>,
    describe_at: Instant,
}

impl TopicOutages {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Outage>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes the next call to the topic describe it.
    fn suspect(&self, topic: &str) {
        let mut topics = self.lock();
        if topics.len() >= TOPICS_COUNT_MAX {
            topics.clear();
        }
        let describe_at = Instant::now();
        let unknown = Outage { available: Vec::new(), describe_at };
        topics.entry(topic.to_owned()).or_insert(unknown).describe_at = describe_at;
    }

    /// True if the caller must describe the topic. Other calls use the present description meanwhile.
    fn take_due_description(&self, topic: &str) -> bool {
        let mut topics = self.lock();
        let Some(outage) = topics.get_mut(topic).filter(|outage| outage.describe_at <= Instant::now()) else {
            return false;
        };
        outage.describe_at = Instant::now() + DESCRIPTION_AGE_MAX;
        true
    }

    /// Ignores a failure, which the call itself will get and report.
    async fn describe(&self, broker: &Connection, topic: &str, time_limit: Duration) {
        let mut admin = broker.admin();
        let request = DescribeTopicRequest { topic: topic.to_owned() };
        let Ok(Ok(response)) = timeout(time_limit, admin.describe_topic(request)).await else { return };
        let partitions = response.into_inner().topic.unwrap_or_default().partitions;

        let available = Vec::from_iter(partitions.iter().filter(|it| is_available(it)).map(|it| it.id));
        if available.len() == partitions.len() {
            self.lock().remove(topic);
        } else {
            let describe_at = Instant::now() + DESCRIPTION_AGE_MAX;
            self.lock().insert(topic.to_owned(), Outage { available, describe_at });
        }
    }

    /// A random available partition, unless `present` is available or none is known to be.
    fn better_partition(&self, topic: &str, present: Option<i32>) -> Option<i32> {
        let topics = self.lock();
        let available = &topics.get(topic)?.available;
        if present.is_some_and(|partition| available.contains(&partition)) {
            return None;
        }
        let random = Uuid::new_v4().as_u128() as usize;
        Some(available[random.checked_rem(available.len())?])
    }
}

fn is_available(partition: &Partition) -> bool {
    partition.leader_id != 0 && partition.replicas.iter().any(|replica| replica.in_sync)
}

/// The attempts of one call whose key this library has made up.
pub(crate) struct SteeredCall<'a> {
    outages: &'a TopicOutages,
    request: ProduceOnceRequest,
    /// The indexes of the records that have neither a key nor a partition from the application.
    keyless_indexes: Vec<usize>,
    /// `None`: the idempotency key selects it.
    keyless_partition: Option<i32>,
    /// True if all records go to one partition, so that a refusal proves that none is stored, and the call is small.
    is_movable: bool,
    /// True once an attempt may have stored records. The request must then stay as it is.
    is_fixed: bool,
    /// True while the last attempt has no outcome, or has failed as calls to an unavailable partition do.
    suspects_outage: bool,
}

impl<'a> SteeredCall<'a> {
    pub(crate) fn new(outages: &'a TopicOutages, request: ProduceOnceRequest) -> SteeredCall<'a> {
        let is_keyless = |index: &usize| {
            request.records[*index].key.is_none() && request.partitions.get(*index).is_none_or(|it| *it == -1)
        };
        let keyless_indexes = Vec::from_iter((0..request.records.len()).filter(is_keyless));
        let is_movable =
            keyless_indexes.len() == request.records.len() && request.encoded_len() <= MOVABLE_BYTES_MAX;
        SteeredCall {
            outages,
            is_fixed: keyless_indexes.is_empty(),
            request,
            keyless_indexes,
            keyless_partition: None,
            is_movable,
            suspects_outage: false,
        }
    }

    /// Makes the next attempt. The future may be dropped.
    pub(crate) async fn attempt(
        &mut self,
        broker: &Connection,
        time_left: Duration,
    ) -> Result<ProduceOnceResponse, ClientError> {
        let deadline = Instant::now() + time_left;
        if !self.is_fixed {
            self.choose_partition(broker, DIVERT_AFTER.min(time_left / 2)).await;
        }
        let may_move_afterwards = self.is_movable && !self.is_fixed;
        let time_left = deadline.saturating_duration_since(Instant::now());
        let time_limit = if may_move_afterwards { time_left.min(DIVERT_AFTER) } else { time_left };

        self.is_fixed = true;
        self.suspects_outage = true;
        let outcome = shared_calls::send(broker, &self.request, time_limit).await;

        let error = outcome.as_ref().err();
        self.is_fixed = !(may_move_afterwards && error.is_some_and(ClientError::retriable));
        self.suspects_outage = error.is_some_and(|error| error.is_about_leader() || error.outcome_unknown());
        self.report_suspicion();
        outcome
    }

    async fn choose_partition(&mut self, broker: &Connection, time_limit: Duration) {
        let topic = &self.request.topic;
        if self.outages.take_due_description(topic) || self.suspects_outage {
            self.outages.describe(broker, topic, time_limit).await;
        }
        let Some(partition) = self.outages.better_partition(topic, self.keyless_partition) else { return };

        // Other partitions make this another call, which must not be compared with the refused one.
        self.request.idempotency_key = Uuid::new_v4().to_string();
        self.request.partitions.resize(self.request.records.len(), -1);
        for &index in &self.keyless_indexes {
            self.request.partitions[index] = partition;
        }
        self.keyless_partition = Some(partition);
    }

    fn report_suspicion(&self) {
        if self.suspects_outage && !self.keyless_indexes.is_empty() {
            self.outages.suspect(&self.request.topic);
        }
    }
}

/// The application's own timeout may end each call to an unavailable partition before the broker does.
impl Drop for SteeredCall<'_> {
    fn drop(&mut self) {
        self.report_suspicion();
    }
}
