//! The term of every entry of a log, as runs of equal terms. Kafka calls this the leader epoch cache.
//!
//! A log has few terms, so they fit in memory and `term(index)` needs no scan of the log.

use crate::{Index, Offset, Term};

/// A run of entries with the same term. It ends where the next run begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TermRun {
    /// The term.
    pub term: Term,
    /// The first index of the run.
    pub first_index: Index,
    /// The offset of the term's first record, or the offset that it will have. A trim moves `first_index`, but not
    /// this.
    pub base_offset: Offset,
}

/// The terms of a log, from the entry before its first one to its last.
///
/// Invariant: terms and first indexes strictly increase.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TermHistory {
    runs: Vec<TermRun>,
}

impl TermHistory {
    /// The runs of an empty log. The entry before it has this index and term.
    pub fn starting_at(prev_index: Index, prev_term: Term, base_offset: Offset) -> TermHistory {
        TermHistory { runs: vec![TermRun { term: prev_term, first_index: prev_index, base_offset }] }
    }

    /// Frees the room for further runs.
    pub fn shrink_to_fit(&mut self) {
        self.runs.shrink_to_fit();
    }

    /// Checks runs that were stored; `None` if they are empty or not in order.
    pub fn from_stored(runs: Vec<TermRun>) -> Option<TermHistory> {
        let ordered = runs.windows(2).all(|pair| {
            pair[0].term < pair[1].term
                && pair[0].first_index < pair[1].first_index
                && pair[0].base_offset <= pair[1].base_offset
        });
        (ordered && !runs.is_empty()).then_some(TermHistory { runs })
    }

    /// The runs, oldest first.
    pub fn runs(&self) -> &[TermRun] {
        &self.runs
    }

    /// The term of the newest run.
    pub fn last_term(&self) -> Term {
        self.runs.last().map_or(Term(0), |run| run.term)
    }

    /// Adds the entry at `index`, whose first offset is `base_offset`.
    pub fn append(&mut self, index: Index, term: Term, base_offset: Offset) {
        if let Some(last) = self.runs.last() {
            assert!(term >= last.term, "terms never fall: {term} after {} at index {index}", last.term);
            assert!(index > last.first_index, "indexes grow: {index} after {}", last.first_index);
            assert!(
                base_offset >= last.base_offset,
                "offsets never fall: {base_offset} after {} at index {index}",
                last.base_offset
            );
            if term == last.term {
                return;
            }
        }
        self.runs.push(TermRun { term, first_index: index, base_offset });
    }

    /// The term at `index`; `None` below the first run. For an index beyond the last entry this is the last term,
    /// because the end of the log is not known here.
    pub fn term(&self, index: Index) -> Option<Term> {
        let after = self.runs.partition_point(|run| run.first_index <= index);
        after.checked_sub(1).map(|at| self.runs[at].term)
    }

    /// The highest term up to `term` in the log, and the offset at which it ends. A reader whose last record was of
    /// `term` compares its next offset with this one, and so notices that the log was cut below it (KIP-320).
    ///
    /// `next_offset` is the end of the log. For a term older than all known ones, returns that term and the offset at
    /// which the first known one begins. For a newer one than all, returns `None`.
    pub fn end_of_term(&self, term: Term, next_offset: Offset) -> Option<(Term, Offset)> {
        let after = self.runs.partition_point(|run| run.term <= term);
        let known = after.checked_sub(1).map(|at| self.runs[at].term);
        match (known, self.runs.get(after)) {
            (known, Some(next)) => Some((known.unwrap_or(term), next.base_offset)),
            (Some(last), None) if last == term => Some((last, next_offset)),
            (_, None) => None,
        }
    }

    /// Removes everything from `index` on.
    pub fn cut(&mut self, index: Index) {
        let kept = self.runs.partition_point(|run| run.first_index < index);
        assert!(kept > 0, "a cut at index {index} would leave no term at all");
        self.runs.truncate(kept);
    }

    /// Removes the runs that end before `prev_index`, which becomes the first known index. Nothing happens if
    /// `prev_index` is before the first run.
    pub fn trim(&mut self, prev_index: Index) {
        let after = self.runs.partition_point(|run| run.first_index <= prev_index);
        if let Some(first) = after.checked_sub(1) {
            self.runs.drain(..first);
            self.runs[0].first_index = prev_index;
        }
    }
}
