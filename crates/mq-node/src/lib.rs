//! One broker's part of the cluster: the tokio shell around the engine, with its threads, disk, clock and peers.
//!
//! A [`Node`] offers appends, reads and calls, which it carries out here or at the leader, and shows the image and the
//! views. It checks no permission: that is left to `mq-broker`. The rules of the log, of replication and of topics are
//! in `mq-engine`.
//!
//! Reading order:
//! 1. `node`, `start` and `shutdown`.
//! 2. A shard: `inbox`, `shard` (the thread that runs an engine), `writer`, `views`.
//! 3. `local`, all that is done without another broker: `replicas`, `append`, `group_requests`, `queue_requests`, `fetch`.
//! 4. `peers` and [`forward`] (other brokers), and the calls that choose their way: `produce`, `reads`, `metadata`.
//! 5. Records: `logs` reads them from this broker's disk, `copies` from other replicas, `scans` and `records` for queues.
//! 6. The disk: `data_dir`, `space`, `deletion`, `compaction`, `scrub`, `corrupt_ranges`, `healing`; and [`health`].
//! 7. `archive`: the store, for backups and tiered topics.

mod append;
mod archive;
mod checkpoints;
mod clock;
mod compaction;
mod condition;
mod copies;
mod copy_reads;
mod corrupt_ranges;
mod cuts;
mod data_dir;
mod deletion;
mod events;
mod fetch;
mod finding;
mod flipped_byte;
pub mod forward;
mod group_requests;
mod healing;
pub mod health;
mod inbox;
mod led_queues;
mod local;
mod logs;
mod lost_majority;
mod metadata;
mod metrics;
mod near_limits;
mod near_reads;
mod node;
mod options;
mod partition;
mod peers;
mod produce;
mod queue_requests;
mod read_pacer;
mod readiness;
mod reads;
mod record_cache;
mod records;
mod refusals;
mod replicas;
pub mod routing;
mod scans;
mod scrub;
mod security;
mod shard;
mod shutdown;
mod space;
mod start;
mod tails;
mod ticker;
pub mod timestamp_index;
mod traffic;
mod unsent_records;
mod unused_files;
mod views;
mod waiting_readers;
mod writer;

pub use append::{Append, deadline_after};
pub use archive::{StoreOptions, Stores, archive_findings, ask_stores, open_archive, report_verified};
pub use clock::wall_ms;
pub use data_dir::{ConfiguredFiles, DataDirError, Meta};
pub use events::partition_name;
pub use group_requests::{group_request_bytes, is_large_join};
pub use led_queues::{LedQueues, may_need_maintenance};
pub use local::{BrokerReport, Local, REPORT_WAIT, ReportRequest, Services};
pub use lost_majority::{RecoverError, SurvivingBroker};
pub use metrics::Metrics;
pub use mq_log::ScrubOptions;
pub use mq_store::{Access as StoreAccess, Location as StoreLocation};
pub use near_limits::NearLimits;
pub use near_reads::near_follower;
pub use node::Node;
pub use options::{CompactionOptions, FatalError, FatalHook, Limits, Options, StartError, StopError};
pub use partition::{Bounds, Fetched, FoundOffset, OffsetSpec, ResolvedPartition, TopicPartition, WhenFull};
pub use peers::{PeerStatus, Peers};
pub use records::{RecordReader, detached};
pub use refusals::{NO_LEADER, RETRY_SOON_MS, acquire};
pub use replicas::Replicas;
pub use security::Security;
pub use start::{Collectors, Starting};
pub use tails::{Position, Tail};
pub use traffic::{PartitionTraffic, Traffic};
pub use unsent_records::{FetchedRecords, UnsentRecords, record_bytes};
pub use views::Views;
