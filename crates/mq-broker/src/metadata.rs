//! Changes of the cluster metadata: what the broker checks and charges before the node takes them to the controller.

use crate::api::Error;
use crate::broker::Inner;
use mq_engine::controller::{Reply, Request};
use mq_node::forward::Caller;

impl Inner {
    pub(crate) async fn change_metadata(&self, caller: &Caller, request: Request) -> Result<Reply, Error> {
        crate::amqp::check_added_partitions(&self.images.current(), &request)?;
        self.node.change_metadata(caller, self.charged_user(caller), request).await
    }
}
