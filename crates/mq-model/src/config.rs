//! The configs of topics and queues: their types, defaults, bounds and documentation.

mod definition;
mod kept;
mod queue;
mod topic;
pub mod topic_defaults;

pub use definition::{ConfigDef, ConfigEntry, ConfigError, ValueType};
pub use kept::MIN_INSYNC_REPLICAS;
pub use queue::QueueConfig;
pub use topic::{CompactionConfig, Tiering, TopicConfig};
