//! The tokio shell around the engine: threads, the disk, the clock and metrics, and the handle that front ends call.
//!
//! Reading order: [`BrokerSession`] (what a client can call), [`Broker`], `start` (recovery, threads, background
//! tasks), `inbox` (what waits for a shard), `shard` (the thread that runs an engine), `writer` (persists what the
//! engine wants written), `views` and `fetch` (reads, which bypass the engine), `peers` and `forward` (other brokers),
//! `coordinators` and `group_lag` (consumer groups), `queueing` and `amqp` (queues), `security` (certificates, and the authority of
//! `mq-auth`), `shutdown`. The shell only carries out what
//! the engine decides: the rules of the log, of replication and of topics are in `mq-engine`.

pub mod amqp;
mod audit;
mod broker;
mod classic_members;
mod clock;
mod compaction;
mod coordinators;
mod copies;
mod corrupt_ranges;
pub mod cursor;
mod cuts;
mod data_dir;
mod deletion;
mod diagnosis;
mod each_broker;
mod events;
mod fetch;
mod flipped_byte;
mod forward;
mod group_lag;
mod healing;
mod health;
mod held_back;
mod inbox;
mod lost_majority;
mod metadata;
mod metrics;
mod open_connections;
mod options;
mod orphans;
mod peers;
mod produce;
mod producer_ids;
mod queueing;
mod read_pacer;
mod readiness;
mod reads;
mod reports;
mod routing;
mod scrub;
mod security;
mod session;
mod shard;
mod shared_limits;
mod shutdown;
mod space;
mod start;
mod stop_check;
mod survey;
mod ticker;
mod timestamp_index;
mod transactions;
mod unsent_records;
mod views;
mod writer;

pub use broker::{
    Bounds, Broker, Fetched, FoundOffset, OffsetSpec, Produce, ResolvedPartition, TopicPartition, WhenFull,
};
pub use clock::wall_ms;
pub use compaction::CompactionOptions;
pub use data_dir::{ConfiguredFiles, DataDirError};
pub use each_broker::Answers;
pub use group_lag::{GroupStatus, PartitionLag};
pub use health::{Finding, Severity, StartProgress};
pub use lost_majority::{RecoverError, SurvivingBroker};
pub use metrics::Metrics;
pub use mq_auth::{self as auth, Session};
pub use mq_engine::fetch::Isolation;
pub use mq_engine::partition::RESUMING_PRODUCERS;
pub use mq_engine::{PartitionView, access, api, controller, groups, queues, shares};
pub use mq_log::ScrubOptions;
pub use mq_peer::{BROKERS_MAX, Objection, RecoveryPlan};
pub use mq_tls as tls;
pub use open_connections::{ConnectionId, ListedConnection, PROTOCOLS};
pub use options::{FatalError, FatalHook, Limits, Options, Settings, StartError, StopError};
pub use peers::PeerStatus;
pub use produce::QueuedBatch;
pub use queueing::{
    Credit, DeadLetterRoute, DeadLetterTarget, Locked, Oversize, QueueDefaults, QueuePartition, Receipt,
    ResolvedQueue, SharedCredit, SubscribeOptions, Subscription,
};
pub use session::{
    AccessCalls, BrokerSession, ClientConnection, ConnectionFilter, DiagnosisCalls, DiskUse, Enlisted,
    FoundRecord, GroupCalls, OperationCalls, PartitionDiskUse, Permissions, Publisher, QueueCalls,
    RecoveredPartition, RecoveryOptions, SelectedConnections, TopicDiskUse, TransactionCalls,
};
pub use shared_limits::{Connections, CountedConnection};
pub use stop_check::{AffectedQuorum, AffectedQuorums, StopCheck};
pub use survey::{BrokerState, MoveProgress, QuorumState, ReplicaState, Survey};
pub use unsent_records::FetchedRecords;

#[cfg(test)]
mod tests;
