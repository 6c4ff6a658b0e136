//! Requests that wait until their log entry is durable or committed.
//!
//! Each request holds the index and the term of its entry. If an entry of the same term is committed at that index, it
//! is the request's own entry. If an entry of a later term is committed first, the request's own entry never will be:
//! terms do not fall within a log. So a deposed leader learns the outcome from its successor's entries. Only if these
//! do not arrive in time is the client told that the outcome is unknown.

use crate::WriteNumber;
use mq_model::api::{Acks, RequestId};
use mq_types::{EntryMeta, Index, Offset, Term};
use std::collections::VecDeque;

/// A request that waits for its log entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use = "a request that is dropped leaves a client without a reply"]
pub(super) struct PendingRequest {
    /// The request.
    pub(super) id: RequestId,
    /// The entry's index.
    pub(super) index: Index,
    /// The entry's term.
    pub(super) term: Term,
    /// The content of the entry.
    pub(super) kind: ProposalKind,
}

/// The content of a proposed entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ProposalKind {
    /// Records of a produce request.
    Records {
        /// When to reply.
        acks: Acks,
        /// The first record's offset.
        base_offset: Offset,
        /// The number of records.
        record_count: u32,
        /// Whether the entry is that of an earlier request with the same batch.
        is_duplicate: bool,
    },
    /// A new log start, for a request to delete records or for retention.
    LogStart,
    /// The marker of a transaction.
    Marker,
    /// Batches of a restore, which end at this offset.
    Loaded(Offset),
    /// A seal or a fence.
    ListChanged,
    /// The last entry of a standby.
    Promoted,
    /// So many copies of records.
    Copies(u32),
    /// A tick of a schedule, with its record unless it is skipped.
    Tick,
}

/// The waiting requests of one partition. Each list is in the order of the entries: by term, then by index.
#[derive(Debug, Default)]
pub(super) struct PendingRequests {
    /// Requests that wait until their entry is durable on this broker.
    sync: VecDeque<PendingRequest>,
    /// Requests that wait until their entry is committed.
    commit: VecDeque<PendingRequest>,
    /// Requests to delete records whose new log start is committed, and that wait for the write that makes it durable
    /// on this broker.
    trim: VecDeque<(WriteNumber, RequestId)>,
}

impl PendingRequests {
    /// Adds a request whose entry is in flight. A duplicate waits for an older entry than the requests before it.
    pub(super) fn add(&mut self, pending: PendingRequest) {
        let list = match pending.kind {
            ProposalKind::Records { acks: Acks::Leader, .. } => &mut self.sync,
            _ => &mut self.commit,
        };
        let at = list.partition_point(|other| (other.term, other.index) <= (pending.term, pending.index));
        list.insert(at, pending);
    }

    /// Lets a request to delete records wait for the write that makes the new log start durable.
    pub(super) fn await_trim(&mut self, number: WriteNumber, id: RequestId) {
        self.trim.push_back((number, id));
    }

    /// Takes out the requests that wait until their entry is durable here: all entries up to `last_index` are.
    pub(super) fn synced(&mut self, last_index: Index) -> Vec<PendingRequest> {
        let mut released = Vec::new();
        while let Some(pending) = self.sync.pop_front_if(|pending| pending.index <= last_index) {
            released.push(pending);
        }
        released
    }

    /// Takes out the next request whose outcome follows from this committed entry. It has succeeded if it has the
    /// entry's term, and has failed otherwise.
    pub(super) fn settled_by(&mut self, meta: &EntryMeta) -> Option<PendingRequest> {
        let pending =
            self.commit.pop_front_if(|pending| (pending.term, pending.index) <= (meta.term, meta.index))?;
        assert!(
            pending.term < meta.term || pending.index == meta.index,
            "entries are committed one after another"
        );
        Some(pending)
    }

    /// This replica no longer leads, so all requests wait for a commit. What becomes durable at their index from now on
    /// may be another leader's entry.
    pub(super) fn deposed(&mut self) {
        if !self.sync.is_empty() {
            self.commit.append(&mut self.sync);
            self.commit.make_contiguous().sort_by_key(|pending| (pending.term, pending.index));
        }
    }

    /// The term of the oldest entry that a request waits for.
    pub(super) fn oldest_term(&self) -> Option<Term> {
        self.commit.front().or(self.sync.front()).map(|pending| pending.term)
    }

    /// Takes out the requests to delete records whose new log start is durable with this write.
    pub(super) fn trimmed(&mut self, number: WriteNumber) -> Vec<RequestId> {
        let mut released = Vec::new();
        while let Some((_, id)) = self.trim.pop_front_if(|waiting| waiting.0 <= number) {
            released.push(id);
        }
        released
    }

    /// Takes out the requests of the terms in which this replica no longer leads.
    pub(super) fn abandoned(&mut self, leads_in: Option<Term>) -> Vec<PendingRequest> {
        let mut abandoned = Vec::new();
        for list in [&mut self.sync, &mut self.commit] {
            while let Some(pending) = list.pop_front_if(|pending| Some(pending.term) != leads_in) {
                abandoned.push(pending);
            }
        }
        abandoned
    }

    /// Whether no request is waiting.
    pub(super) fn is_empty(&self) -> bool {
        self.sync.is_empty() && self.commit.is_empty() && self.trim.is_empty()
    }
}
