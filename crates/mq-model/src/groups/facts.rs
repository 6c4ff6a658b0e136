//! The format of a coordinator's log entries and snapshots.
//!
//! An entry holds *facts*: what the leader has decided, not what it was asked. Replicas only store them, so brokers
//! with different rules, options or metadata cannot diverge. A snapshot is the facts that build the state from nothing.
//!
//! The format is protobuf, and tags are never renumbered or reused. Facts 16 to 31 are for classic groups, and 32 to 63
//! are for transactions and idempotency keys. A fact or a kind of group that this version does not know is refused.

pub use crate::store::groups::fact_field::Fact;
pub use crate::store::groups::{
    Assignments, Command, FactField, FirstSubscribed, Generation, GroupFacts, GroupInfo, Holding, KeyClock,
    KeyRun, KeyStored, Member, Moves, NewOffsets, PackedKeys, Partitions, Place, Removal, Replaced, Staged,
    StagedRank, Step,
};

use super::{GroupKind, Protocol, TopicPartition, TransactionPhase};
use crate::wire::DecodeError;
use bytes::Bytes;
use prost::Message;

/// Must be raised for a change that code of this version would misread.
const FORMAT_VERSION: u32 = 1;

impl Command {
    /// An entry of this version.
    pub fn new(metadata_seen: u64, groups: Vec<GroupFacts>) -> Command {
        Command { version: FORMAT_VERSION, metadata_seen, groups }
    }

    /// Decodes an entry or a snapshot.
    ///
    /// # Errors
    /// The bytes have a version, a fact or a kind that this version does not know.
    pub fn from_bytes(bytes: &[u8]) -> Result<Command, DecodeError> {
        let command = Command::decode(bytes)?;
        if command.version != FORMAT_VERSION {
            return Err(DecodeError::Version { found: command.version });
        }
        for field in command.groups.iter().flat_map(|group| &group.facts) {
            match &field.fact {
                None => return Err(DecodeError::Missing { field: "a fact about a group" }),
                Some(Fact::Group(info)) if !GroupKind::is_valid(info.kind) => {
                    return Err(DecodeError::Missing { field: "a group" });
                }
                Some(Fact::Transaction(info)) if !TransactionPhase::is_valid(info.phase) => {
                    return Err(DecodeError::Missing { field: "a transaction" });
                }
                Some(_) => {}
            }
        }
        Ok(command)
    }
}

impl GroupFacts {
    /// Facts about one group.
    pub fn new(group: &str, facts: impl IntoIterator<Item = Fact>) -> GroupFacts {
        GroupFacts { group: group.to_owned(), facts: facts.into_iter().map(FactField::from).collect() }
    }

    /// The facts, in order.
    pub fn facts(&self) -> impl Iterator<Item = &Fact> {
        self.facts.iter().filter_map(|field| field.fact.as_ref())
    }
}

impl From<Fact> for FactField {
    fn from(fact: Fact) -> FactField {
        FactField { fact: Some(fact) }
    }
}

impl Member {
    /// Whether the member uses Kafka's classic protocol.
    pub fn is_classic(&self) -> bool {
        !self.protocol_type.is_empty()
    }

    /// A classic member's metadata for a protocol; `None`: it does not support that one.
    pub fn metadata(&self, protocol: &str) -> Option<&Bytes> {
        self.protocols.iter().find(|Protocol { name, .. }| name == protocol).map(|found| &found.metadata)
    }

    /// Whether a request with this epoch can be from the member's present session.
    pub fn has_had(&self, epoch: i32) -> bool {
        !self.is_away && (self.first_epoch..=self.epoch).contains(&epoch)
    }
}

impl Holding {
    /// The member that should have the partition; empty: none.
    pub fn target(&self) -> &str {
        if self.revoked_epoch.is_some() { &self.successor } else { &self.member }
    }
}

impl Staged {
    /// See [`StagedRank`].
    pub fn rank(&self, partition: TopicPartition) -> u64 {
        self.ranks.binary_search_by_key(&partition, |it| it.partition).map_or(0, |at| self.ranks[at].rank)
    }

    /// Whether the producer's transaction of this number has ended.
    pub fn has_passed(&self, number: i32) -> bool {
        self.number > number || (self.number == number && self.has_ended)
    }
}
