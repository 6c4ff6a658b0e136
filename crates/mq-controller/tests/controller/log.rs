//! The log of quorum 0 as a controller sees it: committed entries, one after the other.

use crate::images::register;
use bytes::Bytes;
use mq_controller::{Command, Controller, Options};
use mq_model::api::{Outcome, RequestId};
use mq_types::{EntryKind, EntryMeta, Index, Offset, Term};

pub(crate) fn meta(kind: EntryKind, index: u64, term: u64, appended_at_ms: i64) -> EntryMeta {
    EntryMeta {
        kind,
        index: Index(index),
        term: Term(term),
        span: 0,
        base_offset: Offset(0),
        appended_at_ms,
        producer: None,
        transaction: None,
    }
}

/// A controller and the index of its last entry.
pub(crate) struct Log {
    pub(crate) controller: Controller,
    pub(crate) last: u64,
}

impl Log {
    /// A controller with one registered broker.
    pub(crate) fn new(options: Options) -> Log {
        let controller = Controller::recover(&Controller::new_cluster_snapshot(), options).unwrap();
        let mut log = Log { controller, last: 1 };
        assert!(log.apply(&register(1, ""), 1, 0).is_none());
        log
    }

    pub(crate) fn apply(&mut self, command: &Command, term: u64, at_ms: i64) -> Option<(RequestId, Outcome)> {
        self.last += 1;
        self.controller.apply(&meta(EntryKind::Command, self.last, term, at_ms), &command.encode())
    }

    pub(crate) fn no_op(&mut self, term: u64) -> Option<(RequestId, Outcome)> {
        self.last += 1;
        self.controller.apply(&meta(EntryKind::NoOp, self.last, term, 0), &Bytes::new())
    }

    /// Registers a request whose command is `ahead` entries after the last applied one.
    pub(crate) fn add_pending(&mut self, id: u64, ahead: u64, term: u64) {
        self.controller.add_pending(RequestId(id), Index(self.last + ahead), Term(term));
    }
}
