//! The older levels that decide what stored data means.
//!
//! No cluster serves below [`Level::OLDEST_SERVED`], but its controller's log and its backups may be older. A command must
//! have the same result as when it was first applied, and `mqd recover` reads metadata that was never raised.

use crate::Feature;
use mq_types::Level;

/// `mqd recover` records where it has cut the logs.
pub const CUTS: Feature = Feature { name: "moving groups back to a cut", level: Level::THIRD };

/// A restore brings back the defaults of topics.
pub const CHANGED_DEFAULTS: Feature =
    Feature { name: "a default for the configs of topics", level: Level::EIGHTH };

/// A topic that outlives its AMQP queue does not deliver its records again.
pub const SHARED_TOPICS: Feature =
    Feature { name: "sharing a topic between AMQP and other protocols", level: Level::EIGHTH };

/// The restrictions of a RabbitMQ permission outlast it.
pub const RABBITMQ_ACCESS: Feature = Feature { name: "RabbitMQ's access control", level: Level::FOURTEENTH };

/// The quorum ids of a topic need not ascend.
pub const STANDBY: Feature = Feature { name: "a standby cluster", level: Level::FOURTEENTH };

/// The raise to this level notes the `ttl.ms` of each queue.
pub const TTL_HISTORY: Feature =
    Feature { name: "a time to live that spares earlier records", level: Level::FOURTEENTH };

/// A promotion succeeds the primary, and replaces the partitions of lost brokers.
pub const FAILOVER: Feature = Feature { name: "fencing a former primary", level: Level::FIFTEENTH };

/// A manifest with packs has at least this level, even if its image is from before the raise.
pub const PACKS: Feature = Feature { name: "uploading objects in packs", level: Level::FIFTEENTH };

/// The change of a password stores its time.
pub const ROTATION: Feature = Feature { name: "rotating credentials", level: Level::FIFTEENTH };

/// Producer ids, and the terms of restored and recovered partitions, follow from the clock.
pub const UNIQUE_IDENTIFIERS: Feature =
    Feature { name: "identifiers that stay unique across a restore", level: Level::FIFTEENTH };
