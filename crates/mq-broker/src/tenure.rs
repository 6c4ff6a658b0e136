//! Tells the background tasks of a leader whether their leadership lasts. [`Tenure`] has the rule.

use mq_node::Node;
pub(crate) use mq_queues::client::tenure::Tenure;
use mq_types::QuorumId;

/// `None`: this broker does not lead the quorum.
pub(crate) fn tenure_of(node: &Node, quorum: QuorumId) -> Option<Tenure> {
    node.views.with_view(quorum, |view| Tenure::of(view.term, view.serving))?
}
