//! The configs of topics, queues and groups: their types, defaults, bounds and documentation.

mod definition;
mod group;
mod iso_duration;
mod kept;
mod queue;
mod rate;
mod topic;
pub mod topic_defaults;

pub use definition::{ConfigDef, ConfigEntry, ConfigError, ValueType};
pub use group::{GroupConfig, MemberTiming};
pub use kept::MIN_INSYNC_REPLICAS;
pub use queue::{KeyLimits, QueueConfig, Throttle};
pub use rate::{NS_PER_MS, Rate};
pub use topic::{BrokerDefaults, CompactionConfig, Tiering, TopicConfig};
