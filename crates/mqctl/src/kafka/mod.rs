//! A client that reads a Kafka cluster and changes nothing in it: topics, configs, records, the offsets of groups, and ACLs.
//!
//! The client supports Kafka 2.1 and later.

mod acls;
mod chunk;
mod connection;
mod groups;
mod login;
mod pacing;
mod partitions;
mod scram;
mod topics;

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    num::NonZeroU64,
    rc::Rc,
    time::Duration,
};

use mq_kafka_wire::{ErrorCode, Request, describe_configs, metadata};
use mq_types::backoff::{Backoff, with_jitter};
use tokio::time::Instant;

pub use self::chunk::Chunk;
pub(crate) use self::{
    acls::acl_text,
    groups::{Commit, Groups, SharePosition},
    login::{Login, Security},
    partitions::Bound,
    topics::{Selection, Topic},
};
use self::{
    connection::Connection,
    pacing::{Quotas, RateLimit, Throttling},
};
use crate::cli::mirror::Bootstrap;
use crate::coalescer::Coalescer;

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

/// A config of a topic, with the value in force.
#[derive(Clone, PartialEq, Eq)]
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
    selection: RefCell<Selection>,
    /// Topics and partitions are sorted.
    metadata: RefCell<metadata::Response>,
    is_offsets_topic_denied: Cell<bool>,
    /// When Kafka last refused to show the offsets of each of these groups.
    groups_denied_at: RefCell<BTreeMap<String, Instant>>,
    pub(crate) quotas: Quotas,
    rate_limit: Option<RateLimit>,
    refreshes: Coalescer<(), (), Result<(), KafkaError>>,
    group_listings: Coalescer<(), (), Result<Rc<Groups>, KafkaError>>,
    /// The names of topics, by the address of the broker that is asked.
    config_listings: Coalescer<String, String, Result<Vec<Config>, KafkaError>>,
    waiting: partitions::Waiting,
    /// Connections without a request, by address.
    idle: RefCell<BTreeMap<String, Vec<Connection>>>,
}

impl Kafka {
    /// Asks the first address that answers for the cluster's metadata.
    pub(crate) async fn connect(
        bootstrap: &Bootstrap,
        security: Security,
        selection: Selection,
        bytes_per_second_max: Option<NonZeroU64>,
    ) -> Result<Kafka, KafkaError> {
        let kafka = Kafka {
            bootstrap: bootstrap.addresses().to_vec(),
            security,
            selection: RefCell::new(selection),
            metadata: RefCell::default(),
            is_offsets_topic_denied: Cell::default(),
            groups_denied_at: RefCell::default(),
            quotas: Quotas::default(),
            rate_limit: bytes_per_second_max.map(RateLimit::new),
            refreshes: Coalescer::default(),
            group_listings: Coalescer::default(),
            config_listings: Coalescer::default(),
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

    /// Whether Kafka may know the client as a user, from whom its ACLs hide topics and groups.
    pub(crate) fn is_secured(&self) -> bool {
        self.security.login.is_some() || self.security.tls.is_some()
    }

    /// The configs of a topic, in the order of Kafka's response.
    pub(crate) async fn configs(&self, topic: &Topic) -> Result<Vec<Config>, KafkaError> {
        self.retry(async || {
            self.check_topic(topic)?;
            // Any broker can answer, so a partition without a leader does not hold up the others.
            let leader = (0..topic.partition_count).find_map(|partition| self.leader(topic, partition).ok());
            let broker = only(leader.into_iter().chain(self.brokers()))?;
            let send = async |names: Vec<String>| self.describe_configs(&broker, &names).await;
            self.config_listings.ask(broker.clone(), topic.name.clone(), send).await
        })
        .await
    }

    /// The answer for each topic. An error of one topic concerns only its own.
    async fn describe_configs(&self, broker: &str, names: &[String]) -> Vec<Result<Vec<Config>, KafkaError>> {
        let resources = names.iter().map(|name| describe_configs::DescribeConfigsResource {
            resource_type: RESOURCE_TOPIC,
            resource_name: name.clone(),
            configuration_keys: None,
        });
        let request = describe_configs::Request { resources: resources.collect(), ..Default::default() };
        let results = match self.call(broker, 4, &request).await {
            Ok(response) => response.results,
            Err(error) => return vec![Err(error); names.len()],
        };

        let answer = |name: &String| {
            let result = only(results.iter().filter(|result| result.resource_name == *name))?;
            check(result.error_code, &format!("the configs of {name}"))?;
            let configs = result.configs.iter().filter_map(|config| {
                let is_own = config.config_source == CONFIG_SOURCE_TOPIC;
                Some(Config { key: config.name.clone(), value: config.value.clone()?, is_own })
            });
            Ok(configs.collect())
        };
        names.iter().map(answer).collect()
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
            tokio::time::sleep(with_jitter(Duration::from_millis(pause_ms), rand::random())).await;
            // Without new metadata the next attempt uses the old, and reports its own error.
            let _ = self.refresh().await;
        }
    }

    /// Every request after the login passes through here, and so honors the broker's throttle time.
    async fn call<R: Request<Response: Throttling>>(
        &self,
        address: &str,
        version_max: i16,
        request: &R,
    ) -> Result<R::Response, KafkaError> {
        self.quotas.wait_for(address).await;
        let idle = self.idle.borrow_mut().get_mut(address).and_then(Vec::pop);
        let mut connection = match idle.filter(Connection::is_fresh) {
            Some(connection) => connection,
            None => Connection::open(address, &self.security).await?,
        };
        let response = connection.call(version_max, request).await;
        let mut idle = self.idle.borrow_mut();
        if let Ok(response) = &response {
            self.quotas.note_throttle_time(address, response.throttle_time());
            idle.entry(address.to_owned()).or_default().push(connection);
        } else {
            idle.remove(address); // the other connections are probably broken too, and each would cost an attempt
        }
        response
    }
}

/// The item of a response to a request for one.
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
        ErrorCode::TOPIC_AUTHORIZATION_FAILED => Err(KafkaError::Failed(format!(
            "{}; the Kafka user needs Read and DescribeConfigs on the topic",
            problem()
        ))),
        _ => Err(KafkaError::Failed(problem())),
    }
}
