//! Changes of the cluster metadata: what the broker checks and charges before the node takes them to the controller.

use crate::api::Error;
use crate::clients::shared_limits::charged_user;
use mq_model::controller::{Reply, Request};
use mq_node::Node;
use mq_node::forward::Caller;

/// The moves of keys to other partitions that a client accepts when it adds partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyMoves {
    /// The client has accepted no moves.
    Unconfirmed,
    /// The keys of a compacted topic may move, as they do in Kafka.
    AsInKafka,
    /// Any keys may move, because the producers are stopped.
    Confirmed,
}

pub(crate) async fn change_metadata(node: &Node, caller: &Caller, request: Request) -> Result<Reply, Error> {
    crate::amqp::check_added_partitions(&node.images.current(), &request)?;
    if request.enables_tiering() {
        mq_node::open_archive(&node.router, caller, request.is_validate_only()).await?;
    }
    node.router.change_metadata(caller, charged_user(node, caller), request).await
}
