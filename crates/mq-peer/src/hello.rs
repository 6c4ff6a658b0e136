//! What a broker says about itself in a handshake.

use crate::{DecodeError, PublicKey, wire};
use mq_types::{BrokerId, DirectoryId, Level, Levels, ReplicaId};
use std::collections::{BTreeMap, BTreeSet};

/// The most brokers that a broker connects to.
pub const BROKERS_MAX: usize = 200;
/// The longest cluster id or endpoint.
const TEXT_BYTES_MAX: usize = 255;

/// Who a broker is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Hello {
    /// Empty: the broker belongs to no cluster yet.
    pub cluster_id: String,
    /// The broker's id.
    pub broker: BrokerId,
    /// The id of its data directory.
    pub directory: DirectoryId,
    /// A random number that tells this process from all others.
    pub run: u64,
    /// The age of the data directory when this process started (see [`crate::Roster`]).
    pub age_at_start: u64,
    /// The replica of quorum 0 that the data directory has.
    pub controller_replica: Option<ReplicaId>,
    /// The levels that the broker supports.
    pub levels: Levels,
    /// The cluster's level, if the broker knows it.
    pub cluster_level: Option<Level>,
    /// The host:port at which other brokers reach this one.
    pub endpoint: String,
    /// The seeds that the broker was given.
    pub seeds: BTreeSet<String>,
    /// The endpoints of the brokers that this one is connected to.
    pub contacts: BTreeMap<BrokerId, String>,
    /// Whether this process has got the metadata, which takes a majority of its cluster.
    pub has_had_majority: bool,
    /// The public key of its data directory. Versions below level 16 have none.
    pub key: Option<PublicKey>,
}

impl Hello {
    /// Whether the broker belongs to a cluster.
    pub fn has_cluster(&self) -> bool {
        !self.cluster_id.is_empty()
    }

    /// Whether `other` is another broker of the same cluster.
    pub fn is_peer_of(&self, other: &Hello) -> bool {
        self.has_cluster() && self.cluster_id == other.cluster_id && self.broker != other.broker
    }

    /// What a caller that has not proved who it is may learn. A member that was removed needs the directory and the key
    /// to trust its refusal. `mqd recover` knows the cluster's id, and needs to hear whether this broker has data of it.
    pub fn for_stranger(&self, named_cluster_id: &str) -> Hello {
        let mut shown =
            Hello { broker: self.broker, directory: self.directory, key: self.key, ..Hello::default() };
        if self.cluster_id == named_cluster_id {
            shown.cluster_id.clone_from(&self.cluster_id);
            shown.controller_replica = self.controller_replica;
        }
        shown
    }

    /// The message to send.
    pub fn encode(self) -> wire::Hello {
        wire::Hello {
            cluster_id: self.cluster_id,
            broker: self.broker.0,
            directory: self.directory.0.to_vec(),
            run: self.run,
            age_at_start: self.age_at_start,
            controller_replica: self.controller_replica.map_or(0, |replica| replica.0),
            oldest_level: self.levels.oldest.0,
            newest_level: self.levels.newest.0,
            cluster_level: self.cluster_level.map_or(0, |level| level.0),
            endpoint: self.endpoint,
            seeds: self.seeds.into_iter().collect(),
            contacts: self.contacts.into_iter().map(|(broker, endpoint)| (broker.0, endpoint)).collect(),
            has_had_majority: self.has_had_majority,
            key: self.key.map(Vec::from).unwrap_or_default(),
        }
    }

    /// Reads what a stranger has sent. Afterwards its texts are short, and safe to log.
    ///
    /// # Errors
    /// The message is missing, or has values that no broker sends.
    pub fn decode(hello: Option<wire::Hello>) -> Result<Hello, DecodeError> {
        let hello = hello.filter(|hello| hello.broker > 0).ok_or(DecodeError::Invalid("the broker id"))?;
        let is_plain =
            |text: &String| text.len() <= TEXT_BYTES_MAX && text.bytes().all(|byte| byte.is_ascii_graphic());
        let texts = [&hello.cluster_id, &hello.endpoint].into_iter();
        if hello.seeds.len().max(hello.contacts.len()) > BROKERS_MAX
            || !texts.chain(&hello.seeds).chain(hello.contacts.values()).all(is_plain)
        {
            return Err(DecodeError::Invalid("the cluster id or an endpoint"));
        }
        Ok(Hello {
            cluster_id: hello.cluster_id,
            broker: BrokerId(hello.broker),
            directory: DirectoryId::from_slice(&hello.directory)
                .ok_or(DecodeError::Invalid("the directory id"))?,
            run: hello.run,
            age_at_start: hello.age_at_start,
            controller_replica: (hello.controller_replica > 0).then_some(ReplicaId(hello.controller_replica)),
            levels: Levels { oldest: Level(hello.oldest_level), newest: Level(hello.newest_level) },
            cluster_level: (hello.cluster_level > 0).then_some(Level(hello.cluster_level)),
            endpoint: hello.endpoint,
            seeds: hello.seeds.into_iter().collect(),
            contacts: hello
                .contacts
                .into_iter()
                .map(|(broker, endpoint)| (BrokerId(broker), endpoint))
                .collect(),
            has_had_majority: hello.has_had_majority,
            key: hello.key.try_into().ok(),
        })
    }
}
