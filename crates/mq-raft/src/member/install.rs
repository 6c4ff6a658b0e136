//! Replacing a log by an install snapshot.
//!
//! The `raft` crate must receive nothing between accepting a snapshot and having it applied. So this member ignores
//! all input from the message with the snapshot until the write of the snapshot is durable. Peers send again what was
//! ignored.

use super::Member;
use mq_types::persist::InstallSnapshot;
use mq_types::{Index, Message};
use raft::Ready;

/// An install snapshot that the `raft` crate has accepted.
pub(super) struct PendingInstall {
    snapshot: InstallSnapshot,
    /// The write that contains the snapshot; `None` until the owner is given it.
    number: Option<u64>,
}

impl Member {
    /// Whether an install snapshot is replacing the log. This member ignores all input until the snapshot is durable.
    pub fn is_installing(&self) -> bool {
        self.pending_install.is_some()
    }

    /// Whether a message would replace the log while a write is in flight or a membership change is being recorded.
    /// Such a snapshot is dropped, because what the disk holds then would be uncertain. The leader sends it again.
    pub(super) fn must_not_install(&self, message: &Message) -> bool {
        let log = &self.node.raft.raft_log;
        let is_busy = !self.writes_in_flight.is_empty()
            || !log.unstable_entries().is_empty()
            || self.pending_change.is_some();
        is_busy && message.snapshot.as_deref().is_some_and(|offered| self.would_replace_log(offered))
    }

    /// Whether the `raft` crate would accept this snapshot in place of the log.
    pub(super) fn would_replace_log(&self, offered: &InstallSnapshot) -> bool {
        let (index, term) = (offered.start.prev_index, offered.start.prev_term);
        let log = &self.node.raft.raft_log;
        index.0 >= log.committed && !log.match_term(index.0, term.0)
    }

    /// Remembers the snapshot if the `raft` crate has just accepted it.
    pub(super) fn note_accepted_snapshot(&mut self, offered: InstallSnapshot) {
        if let Some(accepted) = self.node.snap() {
            assert_eq!(accepted.get_metadata().index, offered.start.prev_index.0);
            self.pending_install = Some(Box::new(PendingInstall { snapshot: offered, number: None }));
        }
    }

    /// Whether the write that replaces the log is in flight.
    pub(super) fn is_install_in_flight(&self) -> bool {
        self.pending_install.as_ref().is_some_and(|install| install.number.is_some())
    }

    /// Replaces the log in memory, if the `Ready` contains a snapshot.
    pub(super) fn begin_install(&mut self, ready: &Ready) -> Option<InstallSnapshot> {
        if ready.snapshot().is_empty() {
            return None;
        }
        let install = self.pending_install.as_mut().expect("accepted snapshots are remembered");
        assert_eq!(ready.snapshot().get_metadata().index, install.snapshot.start.prev_index.0);
        assert!(self.writes_in_flight.is_empty(), "a snapshot was accepted while a write was in flight");
        install.number = Some(ready.number());
        let snapshot = install.snapshot.clone();
        let index = snapshot.start.prev_index;
        assert!(
            index >= self.delivered,
            "an install snapshot of entry {index} replaces entry {}, which was delivered",
            self.delivered
        );
        self.node.mut_store().install(&snapshot);
        (self.committed, self.delivered) = (index, index);
        Some(snapshot)
    }

    /// Counts the snapshot as applied if the writes up to `number` include it.
    pub(super) fn complete_install(&mut self, number: u64) {
        let is_durable =
            |install: &mut Box<PendingInstall>| install.number.is_some_and(|waits| waits <= number);
        if let Some(install) = self.pending_install.take_if(is_durable) {
            let index: Index = install.snapshot.start.prev_index;
            self.node.advance_apply_to(index.0);
            self.update_peer_limits();
        }
    }
}
