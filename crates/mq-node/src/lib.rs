//! One broker's part of the cluster: the tokio shell around the engine, with its threads, disk, clock and peers.
//!
//! A [`Node`] offers appends, reads and calls, which it carries out here or at the leader, and shows the image and the
//! views. It checks no permission: that is left to `mq-broker`. The rules of the log, of replication and of topics are
//! in `mq-engine`.
//!
//! Reading order:
//! 1. `node`, `start` and `shutdown`.
//! 2. `shards`, the threads that run the engines, and `replicas`, which is how all other threads see and reach them.
//! 3. `local`, all that is done without another broker; `peers` and [`forward`], for the other brokers.
//! 4. The calls that choose between the two: `produce`, `reads`, `metadata`. Concurrent calls share requests in [`lanes`].
//! 5. The disk: `data_dir` and `upkeep`; [`memory`]; and [`health`].
//! 6. `archive`: the store, for backups and tiered topics.

mod acceptor;
mod archive;
mod clock;
mod data_dir;
pub mod forward;
pub mod health;
pub mod lanes;
mod local;
pub mod memory;
mod metadata;
mod metrics;
mod node;
mod options;
mod partition;
mod peers;
mod produce;
mod reads;
mod refusals;
mod replicas;
pub mod routing;
mod security;
mod shards;
mod shutdown;
mod start;
mod upkeep;

pub use acceptor::Acceptor;
pub use archive::{
    StoreOptions, Stores, archive_findings, ask_stores, open_archive, promotion_prospects, report_verified,
};
pub use clock::wall_ms;
pub use data_dir::lost_majority::{RecoverError, SurvivingBroker};
pub use data_dir::{ConfiguredFiles, DataDirError, Meta};
pub use local::{BrokerReport, Local, REPORT_WAIT, ReportRequest, Services};
pub use metrics::Metrics;
pub use mq_log::ScrubOptions;
pub use mq_store::{Access as StoreAccess, Location as StoreLocation};
pub use node::Node;
pub use options::{CompactionOptions, FatalError, FatalHook, Limits, Options, StartError, StopError};
pub use partition::{Bounds, Fetched, FoundOffset, OffsetSpec, ResolvedPartition, TopicPartition, WhenFull};
pub use peers::{PeerStatus, Peers};
pub use reads::follower::near_follower;
pub use reads::record_cache::detached;
pub use reads::records::RecordReader;
pub use reads::timestamp_index;
pub use reads::unsent_records::{FetchedRecords, UnsentRecords, record_bytes};
pub use refusals::{NO_LEADER, RETRY_PAUSE, RETRY_SOON_MS, jittered};
pub use replicas::Replicas;
pub use replicas::append::{Append, deadline_after};
pub use replicas::group_requests::{group_request_bytes, is_large_join};
pub use replicas::led_queues::{LedQueues, may_need_maintenance};
pub use replicas::near_limits::NearLimits;
pub use replicas::tails::{Position, Tail};
pub use replicas::traffic::{PartitionTraffic, Traffic};
pub use replicas::views::Views;
pub use security::Security;
pub use shards::events::partition_name;
pub use start::{Collectors, Starting};
