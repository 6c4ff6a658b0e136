//! The broker that front ends call: sessions and their permissions, topics, groups, queues and transactions.
//!
//! Reading order:
//! 1. `session`: what a client can call, and the permission that each call needs. [`reader`], [`responses`] and [`search`] read logs.
//! 2. `broker` (the parts), `start` and `shutdown`.
//! 3. The parts: `coordination` (groups and transactions), `queueing` with [`amqp`], `clients`, `diagnosis`, `figures`.
//!
//! The shards, the disk and the other brokers are in `mq-node`, and the rules in `mq-engine`.

pub mod amqp;
mod audit;
mod broker;
mod census;
mod clients;
mod coordination;
mod diagnosis;
mod each_broker;
mod figures;
mod health_watch;
pub mod kafka_acl;
mod keyed;
mod metadata;
pub mod offload;
mod produce;
mod queue_headers;
mod queueing;
pub mod reader;
pub mod responses;
pub mod schedules;
pub mod search;
mod session;
mod shutdown;
mod start;
mod tenure;
mod weak_list;

pub use broker::{Broker, Settings};
pub use clients::open_connections::{ConnectionId, ListedConnection, PROTOCOLS};
pub use clients::quotas::ReadCharge;
pub use clients::shared_limits::{Connections, CountedConnection};
pub use coordination::group_lag::{GroupStatus, Lag, PartitionLag};
pub use diagnosis::stop_check::{AffectedQuorum, AffectedQuorums, StopCheck};
pub use diagnosis::survey::{BrokerState, MoveProgress, QuorumState, ReplicaState, Survey};
pub use each_broker::Answers;
pub use figures::history::{Metric, SERIES_PER_CALL_MAX};
pub use keyed::{KeyedAnswer, KeyedProduce, SentRecord};
pub use metadata::KeyMoves;
pub use mq_archive::Progress as BackupProgress;
pub use mq_auth::Session;
pub use mq_controller::Options as ControllerOptions;
pub use mq_engine::{ELECTION_TIMEOUT_MS, PartitionView};
pub use mq_groups::client::membership;
pub use mq_groups::{
    KEY_BYTES_MAX, KEY_WINDOW_MS_MAX, Options as GroupOptions, STATE_BYTES_MAX as GROUP_STATE_BYTES_MAX,
};
pub use mq_model::api::Isolation;
pub use mq_model::{access, api, config, controller, groups, image, pattern, queues, shares};
pub use mq_node::health::{Finding, Severity, StartProgress};
pub use mq_node::memory;
pub use mq_node::{
    Acceptor, Bounds, CompactionOptions, ConfiguredFiles, DataDirError, FatalError, FatalHook, Fetched,
    FetchedRecords, FoundOffset, Limits, Metrics, OffsetSpec, Options, PeerStatus, RecoverError,
    ResolvedPartition, ScrubOptions, StartError, StopError, StoreAccess, StoreLocation, StoreOptions,
    SurvivingBroker, TopicPartition, WhenFull, jittered, wall_ms,
};
pub use mq_peer::wire::response::{
    AmqpChannel, AmqpConsumer, AmqpState, Flow, QueueTotals, Resources, TopicTotals,
};
pub use mq_peer::{BROKERS_MAX, Condition, Fault, Objection, RecoveryPlan, Secret, SecretSource};
pub use mq_platform::platform;
pub use mq_queues::client::credit::PULL_BYTES_MAX;
pub use mq_tls as tls;
pub use produce::{Produce, QueuedBatch};
pub use queue_headers::check_queue_headers;
pub use queueing::{
    Credit, DeadLetterRoute, DeadLetterTarget, LockOrigin, Locked, Oversize, QueueDefaults, QueuePartition,
    Receipt, ResolvedQueue, SharedCredit, SubscribeOptions, Subscription, WorkerOptions,
};
pub use session::{
    AccessCalls, BackupCalls, BackupsOverview, BegunPromotion, BegunRestore, BegunStandby, BrokerSession,
    CheckBack, ClientConnection, ConfigCalls, ConnectionFilter, DeletionCalls, Deletions, DiagnosisCalls,
    DiskUse, Enlisted, EnqueuedJob, Fencing, FoundRecord, GroupCalls, GroupLags, GroupProducer, HalfCalls,
    HalfHandle, Held, JobAddress, JobAnswers, JobCalls, JobPlace, JobWatch, KafkaAcls, KeyedCalls,
    KeyedOutcomes, LostStore, OperationCalls, PartitionDiskUse, Permissions, ProducerGroups,
    PromotionOptions, PublishCalls, QueueCalls, QueueFigures, RecoveredPartition, RecoveryOptions,
    RemotingBroker, RestoreRequest, RetentionEffect, RouteCalls, Samples, ScheduleCalls, ScheduleSet,
    ScheduleState, SelectedConnections, SentJob, SeriesName, ShortHandle, StatsCalls, TopicDiskUse,
    TransactionCalls, VisibleSchedule, Watcher, transaction_version,
};
pub use weak_list::WeakList;

/// Logins and quotas. `Permission` is left out on purpose: a front end cannot name one, and so checks none.
pub mod auth {
    pub use mq_auth::{
        AUDIT_TARGET, Audience, AuditedChange, Authority, ConnectionLogins, Credentials, Hash, ImportedHash,
        InvalidHash, Meter, OidcOptions, Options, Password, Signature, Ticket, choose_eviction, sasl,
        yield_to_clients,
    };
}
