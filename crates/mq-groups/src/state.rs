//! The replicated state of a coordinator: its groups, as the facts in the log have made them.

pub(crate) mod charges;
pub(crate) mod classic_consumer;
pub(crate) mod group;
pub(crate) mod keys;
pub(crate) mod places;
pub(crate) mod subscription;
pub(crate) mod transactions;

use bytes::Bytes;
use charges::Charges;
use group::Group;
use keys::Keys;
use mq_model::groups::facts::{Command, Fact, GroupFacts};
use mq_model::invariants::Check;
use prost::Message;
use std::collections::BTreeMap;
use std::sync::Arc;
use transactions::Transactions;

/// How many keys are decoded at a time for a snapshot.
const KEYS_PER_PAGE: usize = 1_024;

/// The groups of one coordinator. A clone shares each group with the original until one of them changes it.
#[derive(Clone, Default)]
pub struct State {
    pub(crate) groups: BTreeMap<String, Arc<Group>>,
    pub(crate) transactions: Transactions,
    pub(crate) charges: Charges,
    /// Keys have a limit of their own, so that they never take the room of groups.
    pub(crate) keys: Keys,
    /// The revision of the newest image that any fact rests on. What an older image lacks may be new, not deleted.
    pub(crate) metadata_seen: u64,
    size_bytes: usize,
}

impl State {
    /// About how much memory the groups and transactions take, and more than their snapshot does.
    pub(crate) fn size_bytes(&self) -> usize {
        self.size_bytes + self.transactions.size_bytes + self.charges.size_bytes
    }

    /// The memory of all groups, transactions and idempotency keys.
    pub fn memory_bytes(&self) -> usize {
        self.size_bytes() + self.keys.size_bytes()
    }

    /// The memory of the group and of the transactional id with this name.
    pub(crate) fn size_bytes_of(&self, name: &str) -> usize {
        self.groups.get(name).map_or(0, |group| group.size_bytes()) + self.transactions.size_bytes_of(name)
    }

    /// Stores the facts of an entry or a snapshot.
    pub fn apply_command(&mut self, command: &Command) {
        self.metadata_seen = command.metadata_seen;
        for group in &command.groups {
            group.facts().for_each(|fact| self.apply(&group.group, fact));
            self.groups.get(&group.group).into_iter().for_each(|group| group.assert_counts(Check::ALWAYS));
        }
    }

    /// Stores a fact. Any facts in any order give a valid state, so bytes that decode cannot stop a replica.
    pub(crate) fn apply(&mut self, name: &str, fact: &Fact) {
        if let Fact::Charged(user) = fact {
            let named_bytes = self.size_bytes_of(name);
            self.charges.set(name, user, named_bytes);
            return;
        }
        let before_bytes = self.size_bytes();
        self.store(name, fact);
        let after_bytes = self.size_bytes();
        self.charges.resize(name, before_bytes, after_bytes);
    }

    fn store(&mut self, name: &str, fact: &Fact) {
        if self.keys.apply(fact) || self.transactions.apply(name, fact) {
            return;
        }
        let group = match self.groups.get_mut(name) {
            Some(group) => {
                self.size_bytes -= group.size_bytes();
                group
            }
            None => self.groups.entry(name.to_owned()).or_default(),
        };
        if let Fact::Deleted(()) = fact {
            self.groups.remove(name);
        } else {
            Arc::make_mut(group).apply(fact);
            self.size_bytes += group.size_bytes();
        }
    }

    /// The state as one command.
    pub fn snapshot(&self) -> Bytes {
        self.charges.assert_sizes(|name| self.size_bytes_of(name));
        let mut bytes = Command::new(self.metadata_seen, Vec::new()).encode_to_vec();
        // Protobuf messages that follow each other read as one. So only one group at a time is copied.
        let groups = self.groups.iter().map(|(name, group)| GroupFacts::new(name, group.facts()));
        let others = self.transactions.facts().chain(self.charges.facts());
        for facts in groups.chain(others.map(|(name, facts)| GroupFacts::new(name, facts))) {
            bytes.extend(Command { groups: vec![facts], ..Command::default() }.encode_to_vec());
        }
        let mut keys = self.keys.facts().peekable();
        while keys.peek().is_some() {
            let page = GroupFacts::new("", keys.by_ref().take(KEYS_PER_PAGE));
            bytes.extend(Command { groups: vec![page], ..Command::default() }.encode_to_vec());
        }
        bytes.into()
    }

    /// Asserts that the counts which the groups keep are those of what they count.
    pub fn recount(&self) {
        self.groups.values().for_each(|group| group.assert_counts(Check::Recount));
    }
}
