//! The parts that the formats of commands and snapshots share: the version, the errors, and common messages.
//!
//! Both formats are protobuf: tags are never renumbered or reused, and fields with default values take no space.

use super::image::InvalidImage;
use crate::access::Change;
use crate::image::{BrokerInfo, Drain, ReportedHealth};
use crate::store::access::AccessChange as AccessChangeWire;
use crate::store::controller::{Broker as BrokerWire, Brokers};
use mq_types::{BrokerId, DirectoryId, Level, Levels, TopicId};

/// The version of both formats. Must be raised for a change that code of this version would misread.
pub const FORMAT_VERSION: u32 = 1;

/// Why bytes cannot be decoded as a command or an image.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The bytes are not protobuf, or have fields of other types.
    #[error("the bytes are not the message they should be: {0}")]
    Protobuf(#[from] prost::DecodeError),
    /// The bytes have another format version.
    #[error(
        "they have format version {found}; this broker reads {FORMAT_VERSION}: run the version that wrote them"
    )]
    Version {
        /// The version of the bytes.
        found: u32,
    },
    /// A field is missing, or has a value that only a newer version knows.
    #[error("{field} is missing, or of a kind that this version does not know")]
    Missing {
        /// What the field holds.
        field: &'static str,
    },
    /// A random id does not have 16 bytes.
    #[error("{field} has {length_bytes} bytes; it must have 16")]
    IdLength {
        /// What the id names.
        field: &'static str,
        /// How many bytes the id has.
        length_bytes: usize,
    },
    /// An element that must be unique appears twice.
    #[error("{what} {id} appears twice")]
    Duplicate {
        /// The kind of element.
        what: &'static str,
        /// The element's id.
        id: String,
    },
    /// The fields are valid, but the image breaks an invariant.
    #[error(transparent)]
    InvalidImage(#[from] InvalidImage),
}

/// Refuses bytes of another format version.
pub fn check_version(found: u32) -> Result<(), DecodeError> {
    let is_known = found == FORMAT_VERSION || cfg!(mq_next_level) && found == FORMAT_VERSION + 1;
    if is_known { Ok(()) } else { Err(DecodeError::Version { found }) }
}

/// Decodes the id of a topic.
pub fn topic_id(bytes: &[u8]) -> Result<TopicId, DecodeError> {
    TopicId::from_slice(bytes).ok_or(DecodeError::IdLength { field: "topic id", length_bytes: bytes.len() })
}

/// Decodes the id of a data directory.
pub fn directory_id(bytes: &[u8]) -> Result<DirectoryId, DecodeError> {
    DirectoryId::from_slice(bytes)
        .ok_or(DecodeError::IdLength { field: "directory id", length_bytes: bytes.len() })
}

/// Encodes the ids of brokers.
pub fn brokers_to_wire<'a>(brokers: impl IntoIterator<Item = &'a BrokerId>) -> Vec<u32> {
    brokers.into_iter().map(|broker| broker.0).collect()
}

/// Decodes the ids of brokers.
pub fn brokers_from_wire<T: FromIterator<BrokerId>>(numbers: Vec<u32>) -> T {
    numbers.into_iter().map(BrokerId).collect()
}

/// The first level is the default, and is left out.
pub fn level_to_wire(level: Level) -> Option<u32> {
    (level != Level::FIRST).then_some(level.0)
}

/// Decodes a level.
pub fn level_from_wire(number: Option<u32>) -> Level {
    number.map_or(Level::FIRST, Level)
}

/// Encodes a drain.
pub fn drain_to_wire(drain: Drain) -> u32 {
    match drain {
        Drain::Leaders => 1,
        Drain::Replicas => 2,
    }
}

/// Decodes a drain.
pub fn drain_from_wire(number: u32) -> Result<Drain, DecodeError> {
    match number {
        1 => Ok(Drain::Leaders),
        2 => Ok(Drain::Replicas),
        _ => Err(DecodeError::Missing { field: "the drain of a broker" }),
    }
}

/// Encodes a replica's health.
pub fn health_to_wire(health: ReportedHealth) -> u32 {
    match health {
        ReportedHealth::Sound => 0,
        ReportedHealth::Damaged => 1,
        ReportedHealth::Lost => 2,
    }
}

/// Decodes a replica's health.
pub fn health_from_wire(number: u32) -> Result<ReportedHealth, DecodeError> {
    match number {
        0 => Ok(ReportedHealth::Sound),
        1 => Ok(ReportedHealth::Damaged),
        2 => Ok(ReportedHealth::Lost),
        _ => Err(DecodeError::Missing { field: "the health of a replica" }),
    }
}

impl BrokerWire {
    /// Encodes a broker's registration.
    pub fn new(broker: BrokerId, info: &BrokerInfo) -> BrokerWire {
        BrokerWire {
            broker: broker.0,
            directory: info.directory.0.to_vec(),
            grpc_endpoint: info.grpc_endpoint.clone(),
            peer_endpoint: info.peer_endpoint.clone(),
            rack: info.rack.clone(),
            version: info.version.clone(),
            oldest_level: level_to_wire(info.levels.oldest),
            newest_level: level_to_wire(info.levels.newest),
            disk_full: info.disk_full,
            kafka_endpoints: info.kafka_endpoints.clone(),
            remoting_endpoints: info.remoting_endpoints.clone(),
        }
    }

    /// Decodes a broker's registration.
    pub fn into_parts(self) -> Result<(BrokerId, BrokerInfo), DecodeError> {
        let info = BrokerInfo {
            directory: directory_id(&self.directory)?,
            grpc_endpoint: self.grpc_endpoint,
            peer_endpoint: self.peer_endpoint,
            rack: self.rack,
            version: self.version,
            levels: Levels {
                oldest: level_from_wire(self.oldest_level),
                newest: level_from_wire(self.newest_level),
            },
            disk_full: self.disk_full,
            kafka_endpoints: self.kafka_endpoints,
            remoting_endpoints: self.remoting_endpoints,
        };
        Ok((BrokerId(self.broker), info))
    }
}

impl From<Change> for AccessChangeWire {
    fn from(change: Change) -> AccessChangeWire {
        AccessChangeWire { change: Some(change) }
    }
}

impl TryFrom<AccessChangeWire> for Change {
    type Error = DecodeError;

    fn try_from(wire: AccessChangeWire) -> Result<Change, DecodeError> {
        wire.change.ok_or(DecodeError::Missing { field: "the change of access" })
    }
}

/// Encodes the brokers of each partition.
pub fn placement_to_wire(placement: &[Vec<BrokerId>]) -> Vec<Brokers> {
    placement.iter().map(|brokers| Brokers { brokers: brokers_to_wire(brokers) }).collect()
}

/// Decodes the brokers of each partition.
pub fn placement_from_wire(placement: Vec<Brokers>) -> Vec<Vec<BrokerId>> {
    placement.into_iter().map(|brokers| brokers_from_wire(brokers.brokers)).collect()
}
