//! A coordinator's transactional ids, and the offsets that transactions have staged in its groups. Only facts change
//! them.

use super::group::GROUP_BYTES;
use super::places::Places;
use mq_model::groups::facts::{Fact, Staged};
use mq_model::groups::{Participants, TopicPartition, TransactionInfo, TransactionPhase};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The memory that a transactional id, or a producer in a group, is charged with, besides its name.
pub(crate) const TRANSACTION_BYTES: usize = 320;
/// The memory that a partition or a group of a transaction is charged with, besides its text.
pub(crate) const PARTICIPANT_BYTES: usize = 96;

#[derive(Clone, Default)]
pub(crate) struct Transaction {
    pub(crate) info: TransactionInfo,
    /// Both sets are empty while the id is idle.
    pub(crate) partitions: BTreeSet<TopicPartition>,
    pub(crate) groups: BTreeSet<String>,
    /// The size of their names.
    groups_bytes: usize,
}

#[derive(Clone, Default)]
pub(crate) struct Transactions {
    pub(crate) by_id: BTreeMap<String, Arc<Transaction>>,
    /// By group and producer id. The group need not exist.
    pub(crate) staged: BTreeMap<(String, i64), Arc<Staged>>,
    /// How many of `staged` have ended.
    pub(crate) ended_count: usize,
    pub(crate) size_bytes: usize,
}

impl Transaction {
    fn size_bytes(&self, id: &str) -> usize {
        TRANSACTION_BYTES
            + id.len()
            + (self.partitions.len() + self.groups.len()) * PARTICIPANT_BYTES
            + self.groups_bytes
    }
}

impl Transactions {
    /// Stores a fact. Returns false if the fact is not about transactions.
    pub(crate) fn apply(&mut self, name: &str, fact: &Fact) -> bool {
        match fact {
            Fact::Transaction(info) => self.change(name, |transaction| {
                if info.phase() == TransactionPhase::Idle {
                    *transaction = Transaction::default();
                }
                transaction.info = *info;
            }),
            Fact::Enlisted(Participants { partitions, groups }) => self.change(name, |transaction| {
                transaction.partitions.extend(partitions);
                for group in groups {
                    transaction.groups_bytes +=
                        if transaction.groups.insert(group.clone()) { group.len() } else { 0 };
                }
            }),
            Fact::TransactionExpired(()) => drop(self.take(name)),
            Fact::Staged(staged) => {
                let (old, mut staged) = (self.unstage(name, staged.producer_id), staged.clone());
                if let Some(old) = old.filter(|old| old.number == staged.number && !staged.has_ended) {
                    let all = Arc::unwrap_or_clone(old).offsets.into_iter().chain(staged.offsets);
                    staged.offsets =
                        BTreeMap::from_iter(all.map(|it| (it.partition, it))).into_values().collect();
                }
                self.size_bytes += staged_bytes(&staged, name);
                self.ended_count += usize::from(staged.has_ended);
                self.staged.insert((name.to_owned(), staged.producer_id), Arc::new(staged));
            }
            Fact::StagedForgotten(producer_id) => drop(self.unstage(name, *producer_id)),
            _ => return false,
        }
        true
    }

    /// The facts that build this state from nothing, with the names that they are about.
    pub(crate) fn facts(&self) -> impl Iterator<Item = (&str, Vec<Fact>)> {
        let ids = self.by_id.iter().map(|(id, transaction)| {
            let Transaction { info, partitions, groups, .. } = Transaction::clone(transaction);
            let all = Participants { partitions: Vec::from_iter(partitions), groups: Vec::from_iter(groups) };
            (id.as_str(), vec![Fact::Transaction(info), Fact::Enlisted(all)])
        });
        let staged = self.staged.iter();
        ids.chain(
            staged.map(|((group, _), staged)| (group.as_str(), vec![Fact::Staged(Staged::clone(staged))])),
        )
    }

    /// What transactions that have not ended have staged in a group.
    pub(crate) fn staged_in(&self, group: &str) -> impl Iterator<Item = &Staged> {
        let of_group = self.staged.range((group.to_owned(), i64::MIN)..=(group.to_owned(), i64::MAX));
        of_group.map(|(_, staged)| &**staged).filter(|staged| !staged.has_ended)
    }

    /// The memory of the transactional id with this name, and of what is staged in the group with this name.
    pub(crate) fn size_bytes_of(&self, name: &str) -> usize {
        let staged = self.staged.range((name.to_owned(), i64::MIN)..=(name.to_owned(), i64::MAX));
        let offsets_bytes: usize = staged.map(|(_, staged)| staged_bytes(staged, name)).sum();
        offsets_bytes + self.by_id.get(name).map_or(0, |transaction| transaction.size_bytes(name))
    }

    fn change(&mut self, id: &str, change: impl FnOnce(&mut Transaction)) {
        let mut transaction = self.take(id).unwrap_or_default();
        change(Arc::make_mut(&mut transaction));
        self.size_bytes += transaction.size_bytes(id);
        self.by_id.insert(id.to_owned(), transaction);
    }

    fn take(&mut self, id: &str) -> Option<Arc<Transaction>> {
        self.by_id.remove(id).inspect(|old| self.size_bytes -= old.size_bytes(id))
    }

    fn unstage(&mut self, group: &str, producer_id: i64) -> Option<Arc<Staged>> {
        let old = self.staged.remove(&(group.to_owned(), producer_id))?;
        self.size_bytes -= staged_bytes(&old, group);
        self.ended_count -= usize::from(old.has_ended);
        Some(old)
    }
}

/// A marker cannot be refused, so this includes all that a commit may add: the group and its offsets.
pub(crate) fn staged_bytes(staged: &Staged, group: &str) -> usize {
    let committed_bytes = GROUP_BYTES + Places::default().growth_bytes(&staged.offsets, false);
    let open_bytes = committed_bytes + size_of_val(staged.ranks.as_slice());
    TRANSACTION_BYTES + group.len() + if staged.has_ended { 0 } else { open_bytes }
}
