//! The format of a coordinator's log entries and snapshots.
//!
//! An entry holds *facts*: what the leader has decided, not what it was asked. Replicas only store them, so brokers
//! with different rules, options or metadata cannot diverge. A snapshot is the facts that build the state from nothing.
//!
//! The format is protobuf, and tags are never renumbered or reused. Facts 16 to 31 are for classic groups, and 32 to 63
//! are for transactions. A fact or a kind of group that this version does not know is refused.

pub(super) use crate::store::groups::fact_field::Fact;
pub(super) use crate::store::groups::{
    Assignments, Command, FactField, FirstSubscribed, Generation, GroupFacts, GroupInfo, Holding, Member,
    Moves, NewOffsets, Partitions, Place, Removal, Replaced, Staged, StagedRank, Step,
};

use super::{GroupKind, TransactionPhase};
use crate::controller::DecodeError;
use prost::Message;

/// Must be raised for a change that code of this version would misread.
const FORMAT_VERSION: u32 = 1;

impl Command {
    pub(super) fn new(metadata_seen: u64, groups: Vec<GroupFacts>) -> Command {
        Command { version: FORMAT_VERSION, metadata_seen, groups }
    }

    pub(super) fn from_bytes(bytes: &[u8]) -> Result<Command, DecodeError> {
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
    pub(super) fn new(group: &str, facts: impl IntoIterator<Item = Fact>) -> GroupFacts {
        GroupFacts { group: group.to_owned(), facts: facts.into_iter().map(FactField::from).collect() }
    }

    pub(super) fn facts(&self) -> impl Iterator<Item = &Fact> {
        self.facts.iter().filter_map(|field| field.fact.as_ref())
    }
}

impl From<Fact> for FactField {
    fn from(fact: Fact) -> FactField {
        FactField { fact: Some(fact) }
    }
}
