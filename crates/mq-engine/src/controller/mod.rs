//! The controller: the state machine of the cluster's metadata. Commands change an image; snapshots store the image.
//!
//! The modules here know neither the Raft log nor who leads it: `controller_driver` hands the committed commands over.

mod apply;
mod apply_cluster;
mod assignment;
mod cluster_command_wire;
mod command;
mod command_wire;
#[expect(clippy::module_inception, reason = "a file is named for the noun it holds")]
mod controller;
mod coordinators;
mod image;
mod image_wire;
mod layout;
mod placement;
mod plan;
mod plan_cluster;
mod rejection;
mod request;
mod request_wire;
mod silence;
mod topic_config;
mod upkeep;
mod wire;

pub use assignment::{Assignment, ReplicaInfo, ReportedHealth};
pub use command::{ClusterCommand, Command, PlannedMove};
pub use controller::{Controller, Options, RecoverError};
pub use image::{BrokerInfo, Drain, Image, InvalidImage, PartitionInfo, Topic};
pub use placement::{LeaderView, TooFewBrokers, place_replicas};
pub use plan::Plan;
pub use rejection::Rejection;
pub use request::{Move, Reply, Request};
pub(crate) use silence::Silence;
pub use topic_config::{CompactionConfig, ConfigEntry, ConfigError, TopicConfig};
pub use wire::DecodeError;
