//! Keeps what producers and readers know of a topic up to date: its leaders, its partitions and its limits.
//!
//! A background task describes the topic again every [`Options::metadata_refresh_interval`], and at once when an error
//! suggests a change. The task follows the topic's id. If the topic is deleted and another one gets its name, nothing
//! is updated, and the broker refuses requests for the old id.
//!
//! [`Options::metadata_refresh_interval`]: crate::Options::metadata_refresh_interval

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use mq_proto::v1::{ConfigScope, DescribeClusterRequest, DescribeConfigsRequest, ErrorReason, Topic};
use tokio::sync::{Notify, watch};

use crate::{client::Client, error::ClientError};

/// The shortest pause between two refreshes, even if many errors suggest a change.
const REFRESH_PAUSE_MIN: Duration = Duration::from_millis(100);

/// The metadata of a topic that producers and readers need.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct TopicMetadata {
    pub(crate) partition_count: i32,
    /// The topic's `max.message.bytes`; `None` for readers, or if the broker did not return it.
    pub(crate) message_bytes_max: Option<usize>,
}

/// The last known leader of each partition: its epoch and its broker id. A leader is remembered during an election, so
/// that requests still name it, and their refusal names the next one.
#[derive(Clone, Debug, Default)]
struct Leaders {
    last_known: Arc<Mutex<BTreeMap<i32, (i32, i32)>>>,
    /// The partitions that had no leader in the latest description.
    missing: Arc<Mutex<BTreeSet<i32>>>,
}

impl Leaders {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<i32, (i32, i32)>> {
        self.last_known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes a leader, unless a later one is known: a broker that lags must not send the client back.
    fn note(&self, partition: i32, epoch: i32, leader_id: i32) {
        let mut leaders = self.lock();
        if leader_id != 0 && leaders.get(&partition).is_none_or(|&(known, _)| epoch >= known) {
            leaders.insert(partition, (epoch, leader_id));
        }
    }

    fn note_all(&self, topic: &Topic) {
        for partition in &topic.partitions {
            self.note(partition.id, partition.leader_epoch, partition.leader_id);
        }
        let missing = topic.partitions.iter().filter(|partition| partition.leader_id == 0);
        *self.missing.lock().unwrap_or_else(PoisonError::into_inner) = missing.map(|it| it.id).collect();
    }
}

/// The newest metadata of one topic. Clones share the background task, which ends when the last clone is dropped.
#[derive(Clone, Debug)]
pub(crate) struct TopicWatch {
    latest: watch::Receiver<TopicMetadata>,
    leaders: Leaders,
    refresh: Arc<Notify>,
    watched: watch::Sender<Topic>,
}

impl TopicWatch {
    /// Starts to watch a topic. `topic` and `metadata` are from its latest description. Each change notifies `changed`.
    pub(crate) fn begin(
        client: Client,
        topic: &Topic,
        metadata: TopicMetadata,
        changed: Arc<Notify>,
    ) -> TopicWatch {
        let (sender, latest) = watch::channel(metadata);
        let refresh = Arc::new(Notify::new());
        let leaders = Leaders::default();
        leaders.note_all(topic);
        let watched = watch::Sender::new(topic.clone());
        tokio::spawn(keep_fresh(
            client,
            watched.subscribe(),
            sender,
            leaders.clone(),
            Arc::clone(&refresh),
            changed,
        ));
        TopicWatch { latest, leaders, refresh, watched }
    }

    /// Watches the topic that has taken this one's place in another cluster, where leader epochs begin again.
    pub(crate) fn move_to(&self, successor: &Topic) {
        self.watched.send_replace(successor.clone());
        self.leaders.lock().clear();
        self.leaders.note_all(successor);
    }

    /// The newest metadata.
    pub(crate) fn latest(&self) -> TopicMetadata {
        *self.latest.borrow()
    }

    /// The last known leader of a partition; 0: none.
    pub(crate) fn leader_id(&self, partition: i32) -> i32 {
        self.leaders.lock().get(&partition).map_or(0, |&(_, leader_id)| leader_id)
    }

    /// The partitions that had no leader in the latest description.
    pub(crate) fn leaderless(&self) -> BTreeSet<i32> {
        self.leaders.missing.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Whether a broker has refused a partition that exists. Its metadata lags, so the request can be sent again.
    pub(crate) fn is_stale_refusal(&self, partition: i32, error: &ClientError) -> bool {
        error.reason() == ErrorReason::UnknownPartition
            && (0..self.latest().partition_count).contains(&partition)
    }

    pub(crate) fn refresh_soon(&self) {
        self.refresh.notify_one();
    }

    /// Notes the leader that an error names, and refreshes the metadata if the error suggests a change.
    pub(crate) fn note_error(&self, partition: i32, error: &ClientError) {
        let number = |key| error.failure()?.metadata(key)?.parse().ok();
        if let (Some(epoch), Some(leader_id)) = (number("leader_epoch"), number("leader_id")) {
            self.leaders.note(partition, epoch, leader_id);
        }
        let may_have_changed = matches!(
            error.reason(),
            ErrorReason::UnknownTopic
                | ErrorReason::UnknownPartition
                | ErrorReason::TopicIdMismatch
                | ErrorReason::BatchTooLarge
                | ErrorReason::OutOfOrderSequence
        );
        if may_have_changed || error.is_about_leader() {
            self.refresh_soon();
        }
    }
}

async fn keep_fresh(
    client: Client,
    watched: watch::Receiver<Topic>,
    metadata: watch::Sender<TopicMetadata>,
    leaders: Leaders,
    refresh: Arc<Notify>,
    changed: Arc<Notify>,
) {
    let interval = client.options().metadata_refresh_interval.max(REFRESH_PAUSE_MIN);
    let refreshing = async {
        for turn in 0..usize::MAX {
            tokio::time::sleep(REFRESH_PAUSE_MIN).await;
            // Without an error, this times out after the interval.
            let _ = tokio::time::timeout(interval - REFRESH_PAUSE_MIN, refresh.notified()).await;
            let known = *metadata.borrow();
            let topic = watched.borrow().clone();
            // An error is ignored here, because the producer or reader will get and report it too.
            let Some(described) = client.describe_in_turn(&topic, turn).await else { continue };
            leaders.note_all(&described);
            let message_bytes_max = match known.message_bytes_max {
                Some(before) => client.message_bytes_max(&topic.name).await.or(Some(before)),
                None => None,
            };
            // Partitions are never removed, so a lower count comes from a broker that lags.
            let partition_count = described.partition_count.max(known.partition_count);
            let now = TopicMetadata { partition_count, message_bytes_max };
            if now != known {
                metadata.send_replace(now);
                changed.notify_one();
            }
        }
    };
    tokio::select! {
        () = refreshing => {}
        () = metadata.closed() => {}
    }
}

impl Client {
    /// Describes a topic again; `None` if the topic was deleted or cannot be described. Each turn asks another broker,
    /// because one that is cut off from the others never learns of new leaders.
    async fn describe_in_turn(&self, topic: &Topic, turn: usize) -> Option<Topic> {
        let up = self.brokers.up();
        // The only broker counts as down from any failed call until its next probe. The refresh must not be lost then.
        let broker = turn.checked_rem(up.len()).map_or_else(|| self.brokers.best(), |at| up[at].clone());
        let request = DescribeClusterRequest { topics: vec![topic.name.clone()], omit_replicas: true };
        let mut cluster = broker.cluster();
        let response =
            tokio::time::timeout(self.options().silence_timeout, cluster.describe_cluster(request));
        let topics = response.await.ok()?.ok()?.into_inner().topics;
        topics.into_iter().find(|described| described.topic_id == topic.topic_id)
    }

    /// The present `max.message.bytes` of a topic; `None` if the broker does not return it. The broker checks every
    /// batch anyway.
    pub(crate) async fn message_bytes_max(&self, topic: &str) -> Option<usize> {
        let request = DescribeConfigsRequest {
            scope: ConfigScope::Topic.into(),
            name: topic.to_owned(),
            keys: vec!["max.message.bytes".to_owned()],
        };
        self.describe_configs(request).await.ok()?.first()?.value.parse().ok()
    }
}
