//! Changes of the cluster metadata. The controller makes them, and the call returns when clients can use the result.

use crate::api::{self, Error, Reply};
use crate::broker::Inner;
use mq_engine::controller::{self, Topic};
use mq_types::QuorumId;
use std::sync::Arc;
use std::time::Duration;

impl Inner {
    pub(crate) async fn change_metadata(
        &self,
        request: controller::Request,
    ) -> Result<controller::Reply, Error> {
        let creates_partitions = creates_partitions(&request);
        match self.submit_and_wait(QuorumId::CONTROLLER, api::Request::Controller(request)).await? {
            Reply::Controller(reply) => {
                let controller::Reply::Topic(topic) = reply else { return Ok(reply) };
                if !creates_partitions {
                    return Ok(controller::Reply::Topic(topic));
                }
                self.wait_for_leaders(std::slice::from_ref(&topic)).await;
                // The newest image also shows which replicas the controller has accepted meanwhile.
                let newest = self.images.current().topics.get(&topic.id).map(Arc::clone);
                Ok(controller::Reply::Topic(newest.unwrap_or(topic)))
            }
            _ => Err(Error::Internal { what: "the controller was answered by something else" }),
        }
    }

    /// Waits until this broker's partitions of these topics have leaders, so that a client's first request does not
    /// fail. Not for ever: one broken partition must not withhold the others, and its clients can retry.
    pub(crate) async fn wait_for_leaders(&self, topics: &[Arc<Topic>]) {
        let partitions = topics.iter().flat_map(|topic| &topic.partitions);
        let here = partitions.filter(|partition| partition.assignment.on(self.meta.broker_id).is_some());
        let all = async {
            for partition in here {
                self.views.wait_for_leader(partition.quorum).await;
            }
        };
        let waited_ms = self.limits.leaders_wait_ms;
        if tokio::time::timeout(Duration::from_millis(waited_ms), all).await.is_err() {
            tracing::warn!(
                waited_ms,
                "not all partitions have a leader yet; `mqctl cluster health` names them"
            );
        }
    }
}

fn creates_partitions(request: &controller::Request) -> bool {
    match request {
        controller::Request::CreateTopic { validate_only, .. }
        | controller::Request::AddPartitions { validate_only, .. } => !validate_only,
        controller::Request::RestoreTopic { .. } => true,
        _ => false,
    }
}
