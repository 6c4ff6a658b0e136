//! The logs of one quorum: the entries of each term, and the terms of which each replica's log consists.
//!
//! A term has one leader, and so one sequence of entries after one entry of an earlier term. This is checked. A log
//! is then determined by its terms alone, and two logs with a common entry have all entries before it in common.

use crate::history::EntryFact;
use mq_types::{EntryKind, Index, Offset, Term};
use std::collections::BTreeMap;

/// The contents of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct EntryContents {
    kind: EntryKind,
    end_offset: Offset,
    hash: u32,
}

/// The entries of one term.
#[derive(Debug)]
pub(crate) struct TermLog {
    pub(crate) first: Index,
    /// The term of the entry before the first.
    pub(crate) previous: Term,
    contents: Vec<EntryContents>,
}

/// The entries of all terms.
#[derive(Debug, Default)]
pub(crate) struct TermLogs {
    pub(crate) terms: BTreeMap<Term, TermLog>,
}

/// How a written entry compares with the logs of other replicas.
#[derive(Debug)]
pub(crate) enum Comparison {
    /// The entry is the first of its term.
    NewTerm,
    /// The entry is the same as in other logs, or the next of its term.
    Consistent,
    /// The entry contradicts another log.
    Contradicts(String),
}

impl TermLogs {
    /// Adds an entry that is written after an entry of term `previous`. A filler need not have the known contents.
    pub(crate) fn note(&mut self, entry: &EntryFact, previous: Term, is_filler: bool) -> Comparison {
        let EntryFact { index, term, kind, end_offset, hash } = *entry;
        let contents = EntryContents { kind, end_offset, hash };
        let Some(log) = self.terms.get_mut(&term) else {
            self.terms.insert(term, TermLog { first: index, previous, contents: vec![contents] });
            return Comparison::NewTerm;
        };
        let expected = if index == log.first { log.previous } else { term };
        if index < log.first || previous != expected {
            let (first, before) = (log.first, log.previous);
            return Comparison::Contradicts(format!(
                "entry {index} of term {term} follows on term {previous}, but term {term} begins at entry {first}, \
                 after one of term {before}"
            ));
        }
        match log.contents.get((index.0 - log.first.0) as usize) {
            Some(known) if *known == contents || is_filler => Comparison::Consistent,
            Some(known) => Comparison::Contradicts(format!(
                "entry {index} of term {term} is {contents:?}, another log has {known:?}"
            )),
            None if index.0 == log.first.0 + log.contents.len() as u64 => {
                log.contents.push(contents);
                Comparison::Consistent
            }
            None => Comparison::Contradicts(format!(
                "entry {index} of term {term} follows on one that nobody wrote"
            )),
        }
    }

    fn contents(&self, index: Index, term: Term) -> Option<&EntryContents> {
        let log = self.terms.get(&term)?;
        log.contents.get(index.0.checked_sub(log.first.0)? as usize)
    }

    /// The first offset after this entry, if the entry is known.
    pub(crate) fn end_offset(&self, index: Index, term: Term) -> Option<Offset> {
        self.contents(index, term).map(|contents| contents.end_offset)
    }

    pub(crate) fn is_membership(&self, index: Index, term: Term) -> bool {
        self.contents(index, term).is_some_and(|contents| contents.kind == EntryKind::Membership)
    }

    /// The term at `index` in every log whose last entry is of `term`, if it is known.
    pub(crate) fn term_below(&self, mut term: Term, index: Index) -> Option<Term> {
        loop {
            let log = self.terms.get(&term)?;
            if log.first <= index {
                return Some(term);
            }
            if log.previous >= term {
                return None; // the quorum was created in this term
            }
            term = log.previous;
        }
    }
}

/// The log of one replica.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReplicaLog {
    /// The index before the first entry, and the first index of each later term.
    runs: Vec<(Index, Term)>,
    pub(crate) prev_index: Index,
    pub(crate) last: Index,
    /// The last index that the disk has synced; 0 if not even the start of the log is durable.
    pub(crate) durable: Index,
    /// Membership entries that may not be committed yet.
    pub(crate) memberships: Vec<Index>,
}

impl ReplicaLog {
    /// Creates a log from the first index of each term. The first run begins at the index before the log.
    pub(crate) fn new(runs: Vec<(Index, Term)>, last: Index, durable: Index) -> ReplicaLog {
        let prev_index = runs.first().map_or(Index(0), |run| run.0);
        ReplicaLog { runs, prev_index, last, durable, memberships: Vec::new() }
    }

    /// The term at `index`; `None` if the log does not have the entry.
    pub(crate) fn term(&self, index: Index) -> Option<Term> {
        let after = self.runs.partition_point(|run| run.0 <= index);
        let run = after.checked_sub(1).filter(|_| index <= self.last)?;
        Some(self.runs[run].1)
    }

    pub(crate) fn runs(&self) -> &[(Index, Term)] {
        &self.runs
    }

    /// Removes all entries from `index` on.
    pub(crate) fn cut(&mut self, index: Index) {
        self.runs.retain(|run| run.0 < index);
        self.last = index.previous();
        self.durable = self.durable.min(self.last);
        self.memberships.retain(|membership| *membership < index);
    }

    /// Appends an entry that continues the log.
    pub(crate) fn append(&mut self, index: Index, term: Term) {
        if self.runs.last().is_none_or(|run| run.1 != term) {
            self.runs.push((index, term));
        }
        self.last = index;
    }

    /// Records that the write ending with this entry is durable. Entries that a later leader has written over it
    /// since are not durable by that.
    pub(crate) fn sync(&mut self, last: Index, term: Term) {
        let after = self.runs.partition_point(|run| run.1 <= term);
        let replaced = self.runs.get(after).map_or(self.last, |run| run.0.previous());
        self.durable = self.durable.max(last.min(replaced).min(self.last));
    }

    /// Whether the disk has this entry, or a start that stands for it.
    pub(crate) fn has_durable(&self, index: Index, term: Term) -> bool {
        self.durable >= index && (index <= self.prev_index || self.term(index) == Some(term))
    }
}
