//! The controller: the state machine of the cluster's metadata. Commands change an image; snapshots store the image.
//!
//! The modules here know neither the Raft log nor who leads it: `controller_driver` hands the committed commands over.

mod acting_user;
mod apply;
mod apply_cluster;
mod assignment;
mod backup_retention;
mod broker_configs;
mod catalog;
mod cluster_command_wire;
mod command;
mod command_wire;
mod companion;
mod config_def;
#[expect(clippy::module_inception, reason = "a file is named for the noun it holds")]
mod controller;
mod coordinators;
mod cuts;
mod damage;
mod feature;
mod group_configs;
mod image;
mod image_wire;
mod kept_config;
mod layout;
mod namesakes;
mod placement;
mod plan;
mod plan_cluster;
mod plan_configs;
mod queue_change;
mod queue_config;
mod racks;
mod recovery;
mod rejection;
mod request;
mod request_wire;
mod restore;
mod shares;
mod silence;
mod survivors;
mod topic_config;
pub mod topic_defaults;
mod topics;
mod topology;
mod upkeep;
mod wire;

pub use acting_user::ActingUser;
pub use assignment::{Assignment, ReplicaInfo, ReportedHealth};
pub use broker_configs::BrokerConfigs;
pub use catalog::{
    ArchiveAction, ArchiveChange, Backup, BackupId, Backups, Catalog, Forget, NewClaim, Schedule,
};
pub use command::{ClusterCommand, Command, PlannedMove};
pub use companion::{AddCompanion, HALF_MESSAGES, UNRESOLVED_GROUP, topic_of_companion};
pub use config_def::{ConfigDef, ConfigEntry, ConfigError, ValueType};
pub use controller::{Controller, Options, RecoverError};
pub use cuts::Cut;
pub use damage::{DAMAGE, Damage, DamageChange, Fate, Gap, NewGaps};
pub use feature::Feature;
pub use group_configs::GroupConfigs;
pub use image::{BrokerInfo, Drain, Image, InvalidImage, PartitionInfo, Topic};
pub use namesakes::SHARED_TOPICS;
pub use placement::{LeaderView, TooFewBrokers, place_replicas};
pub use plan::Plan;
pub(crate) use queue_change::QueueOfTopic;
pub use queue_change::{Configure, Declare, QUEUES_PER_TOPIC_MAX_COUNT, QueueAction, QueueChange, QueueInfo};
pub use queue_config::QueueConfig;
pub use racks::Racks;
pub use recovery::{RecoverPartition, Recovery};
pub use rejection::Rejection;
pub use request::{Move, Reply, Request};
pub use restore::{ClosedQueue, ClosedTopic, FinishRestore, Restore, Restored, RestoredPartition};
pub use shares::Claim;
pub(crate) use silence::Silence;
pub use survivors::{Answers, GivenUp, HasMajority, Survivors};
pub use topic_config::{CompactionConfig, Tiering, TopicConfig};
pub use topics::Topics;
pub use topology::{
    Binding, BindingMap, BindingSet, Bindings, ByName, DeclaredQueue, Exchange, Host, Topology,
};
pub use wire::DecodeError;
