//! The leader of a quorum.

use mq_engine::PartitionView;
use mq_types::{BrokerId, Term};

/// The broker that leads a quorum in a term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leader {
    /// The broker.
    pub broker: BrokerId,
    /// The term.
    pub term: Term,
}

impl Leader {
    pub(super) fn of(view: &PartitionView) -> Option<Leader> {
        view.leader.map(|leader| Leader { broker: leader.broker(), term: view.term })
    }
}
