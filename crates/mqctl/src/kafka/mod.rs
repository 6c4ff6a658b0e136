//! A client that reads a Kafka cluster and changes nothing in it: topics, configs, records, the offsets of groups, and ACLs.
//!
//! The client supports Kafka 2.1 and later.

mod acls;
mod chunk;
mod connection;
mod groups;
mod login;
mod partitions;
mod scram;

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
    time::Duration,
};

use mq_kafka_wire::{ErrorCode, Request, Uuid, describe_configs, metadata};
use mq_types::Backoff;
use tokio::time::Instant;

pub use self::chunk::Chunk;
use self::connection::Connection;
pub(crate) use self::{
    acls::acl_text,
    groups::{Commit, Groups},
    login::{Login, Security},
    partitions::Bound,
};
use crate::cli::mirror::Bootstrap;
use crate::coalescer::Coalescer;
use crate::suggest::nearest;

/// For how long a call is repeated after its first failure. Kafka takes less to replace a leader that has died.
const PATIENCE: Duration = Duration::from_secs(60);
const RETRY_BACKOFF: Backoff = Backoff { first_ms: 100, max_ms: 1_000 };
const RESOURCE_TOPIC: i8 = 2;
/// The source of a config that is set on the topic itself.
const CONFIG_SOURCE_TOPIC: i8 = 1;

/// Why a call has failed.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum KafkaError {
    /// The call may succeed later, perhaps at another broker.
    #[error("{0}")]
    Retriable(String),
    /// The partition does not have the offset: its log starts later, or ends earlier.
    #[error("Kafka does not have the offset")]
    OutOfRange,
    /// Kafka does not let the client in.
    #[error("{0}")]
    LoginFailed(String),
    /// Repeating the call does not help.
    #[error("{0}")]
    Failed(String),
}

/// A topic in Kafka.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Topic {
    pub(crate) name: String,
    /// Zero before Kafka 2.8.
    pub(crate) id: Uuid,
    pub(crate) partition_count: i32,
}

/// A config of a topic, with the value in force.
pub(crate) struct Config {
    pub(crate) key: String,
    pub(crate) value: String,
    /// Whether the config is set on the topic. Otherwise the value is the cluster's.
    pub(crate) is_own: bool,
}

/// A client of a cluster. Requests may run concurrently, each on a connection of its own.
pub(crate) struct Kafka {
    bootstrap: Vec<String>,
    security: Security,
    /// Topics and partitions are sorted.
    metadata: RefCell<metadata::Response>,
    refreshes: Coalescer<(), (), Result<(), KafkaError>>,
    group_listings: Coalescer<(), (), Result<Rc<Groups>, KafkaError>>,
    waiting: partitions::Waiting,
    /// Connections without a request, by address.
    idle: RefCell<BTreeMap<String, Vec<Connection>>>,
}

impl Kafka {
    /// Asks the first address that answers for the cluster's metadata.
    pub(crate) async fn connect(bootstrap: &Bootstrap, security: Security) -> Result<Kafka, KafkaError> {
        let kafka = Kafka {
            bootstrap: bootstrap.addresses().to_vec(),
            security,
            metadata: RefCell::default(),
            refreshes: Coalescer::default(),
            group_listings: Coalescer::default(),
            waiting: partitions::Waiting::default(),
            idle: RefCell::default(),
        };
        kafka.refresh().await?;
        Ok(kafka)
    }

    /// The id of the cluster.
    pub(crate) fn cluster_id(&self) -> String {
        self.metadata.borrow().cluster_id.clone().unwrap_or_default()
    }

    /// The names of Kafka's internal topics.
    pub(crate) fn internal_topics(&self) -> Vec<String> {
        let metadata = self.metadata.borrow();
        metadata
            .topics
            .iter()
            .filter(|topic| topic.is_internal)
            .filter_map(|topic| topic.name.clone())
            .collect()
    }

    /// Whether Kafka may know the client as a user, from whom its ACLs hide topics and groups.
    pub(crate) fn is_secured(&self) -> bool {
        self.security.login.is_some() || self.security.tls.is_some()
    }

    /// Fails for the first name that is not in the latest metadata.
    pub(crate) fn check_topics_exist(&self, names: &[String]) -> Result<(), KafkaError> {
        let metadata = self.metadata.borrow();
        let Some(missing) = names.iter().find(|name| find_topic(&metadata, name).is_none()) else {
            return Ok(());
        };
        let all = metadata.topics.iter().filter_map(|topic| topic.name.as_deref());
        let hint = nearest(missing, all).map(|near| format!("; did you mean {near:?}?")).unwrap_or_default();
        Err(KafkaError::Failed(format!("Kafka shows no topic {missing:?}{hint}")))
    }

    /// The named topics in the latest metadata, sorted. Without names, all but Kafka's internal ones.
    pub(crate) fn topics(&self, names: &[String]) -> Vec<Topic> {
        let names = BTreeSet::from_iter(names);
        let mut topics = Vec::new();
        for topic in &self.metadata.borrow().topics {
            let name = topic.name.clone().unwrap_or_default();
            if names.contains(&name) || (names.is_empty() && !topic.is_internal) {
                topics.push(Topic {
                    name,
                    id: topic.topic_id,
                    partition_count: topic.partitions.len() as i32,
                });
            }
        }
        topics
    }

    /// The configs of a topic.
    pub(crate) async fn configs(&self, topic: &Topic) -> Result<Vec<Config>, KafkaError> {
        let resource = describe_configs::DescribeConfigsResource {
            resource_type: RESOURCE_TOPIC,
            resource_name: topic.name.clone(),
            configuration_keys: None,
        };
        let request = describe_configs::Request { resources: vec![resource], ..Default::default() };
        self.retry(async || {
            let result = only(self.call(&self.leader(topic, 0)?, 4, &request).await?.results)?;
            check(result.error_code, &format!("the configs of {}", topic.name))?;
            let configs = result.configs.into_iter().filter_map(|config| {
                let is_own = config.config_source == CONFIG_SOURCE_TOPIC;
                Some(Config { key: config.name, value: config.value?, is_own })
            });
            Ok(configs.collect::<Vec<Config>>())
        })
        .await
    }

    /// Repeats `attempt` with fresh metadata while its errors are retriable, for [`PATIENCE`] at most.
    async fn retry<T>(&self, attempt: impl AsyncFn() -> Result<T, KafkaError>) -> Result<T, KafkaError> {
        let mut first_failure: Option<Instant> = None;
        let mut pause_ms = 0;
        loop {
            let problem = match attempt().await {
                Err(KafkaError::Retriable(problem)) => problem,
                outcome => return outcome,
            };
            if first_failure.get_or_insert_with(Instant::now).elapsed() >= PATIENCE {
                return Err(KafkaError::Retriable(format!("{problem} (tried for {} s)", PATIENCE.as_secs())));
            }
            pause_ms = RETRY_BACKOFF.next_ms(pause_ms);
            tokio::time::sleep(Duration::from_millis(pause_ms)).await;
            // Without new metadata the next attempt uses the old, and reports its own error.
            let _ = self.refresh().await;
        }
    }

    /// Updates the metadata.
    pub(crate) async fn refresh(&self) -> Result<(), KafkaError> {
        self.refreshes.ask((), (), async |callers| vec![self.read_metadata().await; callers.len()]).await
    }

    async fn read_metadata(&self) -> Result<(), KafkaError> {
        let request =
            metadata::Request { topics: None, allow_auto_topic_creation: false, ..Default::default() };
        let mut problems = Vec::new();
        for address in self.bootstrap.iter().cloned().chain(self.brokers()) {
            match self.call(&address, 12, &request).await {
                Ok(mut metadata) => {
                    metadata.topics.sort_by(|one, other| one.name.cmp(&other.name));
                    for topic in &mut metadata.topics {
                        topic.partitions.sort_by_key(|partition| partition.partition_index);
                    }
                    *self.metadata.borrow_mut() = metadata;
                    return Ok(());
                }
                Err(error @ KafkaError::LoginFailed(_)) => return Err(error),
                Err(error) => problems.push(error.to_string()),
            }
        }
        Err(KafkaError::Retriable(problems.join("; ")))
    }

    fn brokers(&self) -> Vec<String> {
        self.metadata.borrow().brokers.iter().map(address_of).collect()
    }

    /// The address of a partition's leader.
    fn leader(&self, topic: &Topic, partition: i32) -> Result<String, KafkaError> {
        let metadata = self.metadata.borrow();
        let known = find_topic(&metadata, &topic.name);
        if let Some(known) = known {
            check(known.error_code, &topic.name)?;
            if known.topic_id != topic.id {
                return Err(KafkaError::Failed(format!(
                    "{} was deleted and created again in Kafka",
                    topic.name
                )));
            }
        }
        let leader = known
            .and_then(|known| known.partitions.get(partition as usize))
            .and_then(|known| metadata.brokers.iter().find(|broker| broker.node_id == known.leader_id));
        leader.map(address_of).ok_or_else(|| {
            KafkaError::Retriable(format!("Kafka has no leader of {}/{partition}", topic.name))
        })
    }

    async fn call<R: Request>(
        &self,
        address: &str,
        version_max: i16,
        request: &R,
    ) -> Result<R::Response, KafkaError> {
        let idle = self.idle.borrow_mut().get_mut(address).and_then(Vec::pop);
        let mut connection = match idle.filter(Connection::is_fresh) {
            Some(connection) => connection,
            None => Connection::open(address, &self.security).await?,
        };
        let response = connection.call(version_max, request).await;
        let mut idle = self.idle.borrow_mut();
        if response.is_ok() {
            idle.entry(address.to_owned()).or_default().push(connection);
        } else {
            idle.remove(address); // the other connections are probably broken too, and each would cost an attempt
        }
        response
    }
}

fn find_topic<'a>(
    metadata: &'a metadata::Response,
    name: &str,
) -> Option<&'a metadata::MetadataResponseTopic> {
    let at = metadata.topics.binary_search_by(|topic| topic.name.as_deref().cmp(&Some(name))).ok()?;
    Some(&metadata.topics[at])
}

fn address_of(broker: &metadata::MetadataResponseBroker) -> String {
    let (host, port) = (&broker.host, broker.port);
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// The item of a response to a request for one. A broker that throttles a fetch answers without any.
fn only<T>(items: impl IntoIterator<Item = T>) -> Result<T, KafkaError> {
    items.into_iter().next().ok_or_else(|| KafkaError::Retriable("Kafka's response is empty".to_owned()))
}

fn check(code: ErrorCode, subject: &str) -> Result<(), KafkaError> {
    let problem = || format!("Kafka answers {code} for {subject}");
    match code {
        ErrorCode::NONE => Ok(()),
        ErrorCode::OFFSET_OUT_OF_RANGE => Err(KafkaError::OutOfRange),
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
        | ErrorCode::UNKNOWN_TOPIC_ID
        | ErrorCode::INCONSISTENT_TOPIC_ID
        | ErrorCode::LEADER_NOT_AVAILABLE
        | ErrorCode::NOT_LEADER_OR_FOLLOWER
        | ErrorCode::FENCED_LEADER_EPOCH
        | ErrorCode::UNKNOWN_LEADER_EPOCH
        | ErrorCode::REPLICA_NOT_AVAILABLE
        | ErrorCode::OFFSET_NOT_AVAILABLE
        | ErrorCode::KAFKA_STORAGE_ERROR
        | ErrorCode::REQUEST_TIMED_OUT
        | ErrorCode::COORDINATOR_LOAD_IN_PROGRESS
        | ErrorCode::COORDINATOR_NOT_AVAILABLE
        | ErrorCode::NOT_COORDINATOR => Err(KafkaError::Retriable(problem())),
        _ => Err(KafkaError::Failed(problem())),
    }
}
