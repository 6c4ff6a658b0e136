//! C16: compaction removes no key's last value, and no deleted key returns.
//!
//! The replicas of a compacted partition differ, so each of them and each read is compared with what was committed.

use crate::violation::{Check, Findings};
use mq_types::{Offset, ReplicaId};
use std::collections::BTreeMap;
use std::ops::Range;

/// What can be seen of a compacted partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CompactionFact {
    /// The next records are committed, from offset 0 on. Only a partition with such facts may have gaps.
    Committed(Vec<KeyedRecord>),
    /// A range of committed offsets was read.
    Read {
        /// The voter whose log was read at this moment; `None`: a client has got an answer, which may be old.
        voter: Option<ReplicaId>,
        /// The range.
        range: Range<Offset>,
        /// The offsets in it that have a record, in order.
        offsets: Vec<Offset>,
    },
}

/// A record, as far as compaction looks at it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyedRecord {
    /// The key.
    pub key: u16,
    /// Whether the record deletes the key.
    pub is_tombstone: bool,
}

/// The keys of one partition.
#[derive(Debug, Default)]
pub(crate) struct Keys {
    /// By offset.
    committed: Vec<KeyedRecord>,
    newest: BTreeMap<u16, Offset>,
    /// The newest tombstone of each key that was removed without a newer record, and the event that showed it.
    expired: BTreeMap<u16, (Offset, u32)>,
}

impl Keys {
    pub(crate) fn is_compacted(&self) -> bool {
        !self.committed.is_empty()
    }

    pub(crate) fn judge(&mut self, fact: &CompactionFact, findings: &mut Findings) {
        match fact {
            CompactionFact::Committed(records) => {
                for record in records {
                    self.newest.insert(record.key, Offset(self.committed.len() as u64));
                    self.committed.push(*record);
                }
            }
            CompactionFact::Read { voter, range, offsets } => {
                self.check_read(*voter, range, offsets, findings);
            }
        }
    }

    fn check_read(
        &mut self,
        voter: Option<ReplicaId>,
        range: &Range<Offset>,
        offsets: &[Offset],
        findings: &mut Findings,
    ) {
        let source = || voter.map_or("an answer to a fetch".to_owned(), |voter| format!("replica {voter}"));
        let mut found = offsets.iter().rev().peekable();
        // Backwards, so that a missing tombstone is known before the values that it deletes.
        for offset in (range.start.0..range.end.0).rev().map(Offset) {
            let Some(&KeyedRecord { key, is_tombstone }) = self.committed.get(offset.0 as usize) else {
                return findings
                    .add(Check::C8, format!("{} reaches offset {offset}, which is not committed", source()));
            };
            if found.next_if_eq(&&offset).is_some() {
                if let Some((tombstone, event)) = self.expired.get(&key)
                    && offset < *tombstone
                    && !is_tombstone
                    && voter.is_some()
                {
                    let text = format!(
                        "{} has a value of key {key} at offset {offset}, but the tombstone at offset {tombstone} is \
                         gone (event {event})",
                        source()
                    );
                    findings.add(Check::C16, text);
                }
            } else if self.newest[&key] == offset && is_tombstone {
                self.expired.insert(key, (offset, findings.event));
            } else if self.newest[&key] == offset {
                findings.add(
                    Check::C16,
                    format!("{} lacks offset {offset}, the last value of key {key}", source()),
                );
            }
        }
    }
}
