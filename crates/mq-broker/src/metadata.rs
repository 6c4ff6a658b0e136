//! Changes of the cluster metadata. The controller makes them, and the call returns when clients can use the result.

use crate::api::Error;
use crate::broker::{Inner, NO_LEADER, ResolvedPartition};
use crate::forward::{Caller, Reply, Request, WRONG_REPLY};
use crate::survey::REPORT_WAIT;
use futures::{StreamExt, stream};
use mq_engine::controller::{self, Image, Topic};
use mq_types::{ErrorReason, Index};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How long a change waits until the other brokers show it. One that hangs or catches up delays each change by this.
const OTHERS_WAIT: Duration = Duration::from_secs(2);
/// How many new partitions are asked for their leader at the same time.
const PARTITIONS_CONCURRENT_MAX_COUNT: usize = 16;

impl Inner {
    pub(crate) async fn change_metadata(
        &self,
        caller: &Caller,
        request: controller::Request,
    ) -> Result<controller::Reply, Error> {
        // Clients do not look for the controller's leader.
        let caller = &Caller { only_leader: None, ..caller.clone() };
        request.feature().map(|feature| self.images.current().require(feature)).transpose()?;
        crate::amqp::check_added_partitions(&self.images.current(), &request)?;
        let creates_partitions = creates_partitions(&request);
        let charged = match self.charged_user(caller) {
            Some(user) => {
                controller::Request::Charged { user: user.to_owned(), request: Box::new(request.clone()) }
            }
            None => request.clone(),
        };
        let (reply, revision) = match self.call_leader(caller, Request::ChangeMetadata(charged)).await {
            Ok(Reply::Changed { reply, revision }) => (reply, revision),
            Ok(_) => return Err(WRONG_REPLY),
            Err(error) => {
                // Of two programs that create a topic at the same time, the second one goes on to use it too.
                if let (ErrorReason::TopicExists, Some(name)) = (error.reason(), new_topic(&request)) {
                    self.wait_for_image(|image| image.topic(name).is_some()).await;
                }
                return Err(error);
            }
        };
        // The client's next call may go to any broker.
        let (others, awaited) = (self.forwarding.connected(), Request::AwaitRevision(revision));
        let others = self.forwarding.ask(others, &caller.session, &awaited, OTHERS_WAIT);
        tokio::join!(others.count(), self.wait_for_image(|image| image.revision >= revision));
        match reply {
            controller::Reply::Topic(topic) if creates_partitions => {
                let here = self.wait_for_leaders(std::slice::from_ref(&topic));
                tokio::join!(here, self.wait_for_leaders_elsewhere(caller, &topic));
                // The newest image also shows which replicas the controller has accepted meanwhile.
                let image = self.images.current();
                let newest = image.topics.get(&topic.id).filter(|_| image.revision >= revision);
                Ok(controller::Reply::Topic(newest.map_or(topic, Arc::clone)))
            }
            reply => Ok(reply),
        }
    }

    /// An image that is at least as new as those of a majority of the controller's voters.
    pub(crate) async fn confirmed_image(&self, caller: &Caller) -> Result<Arc<Image>, Error> {
        let voters =
            Vec::from_iter(self.images.current().controller_voters().iter().map(|voter| voter.broker()));
        let others_count = voters.len() / 2 + 1 - usize::from(voters.contains(&self.meta.broker_id));
        let (request, mut newest) = (Request::AwaitRevision(Index(0)), Index(0));
        let mut replies = pin!(self.forwarding.ask(voters, &caller.session, &request, REPORT_WAIT));
        for _ in 0..others_count {
            let Some((_, Reply::Revision(revision))) = replies.next().await else { return Err(NO_LEADER) };
            newest = newest.max(revision);
        }
        self.wait_for_image(|image| image.revision >= newest).await;
        Some(self.images.current()).filter(|image| image.revision >= newest).ok_or(NO_LEADER)
    }

    /// Waits for an image that `is_wanted`, but no longer than for any request.
    pub(crate) async fn wait_for_image(&self, is_wanted: impl Fn(&Image) -> bool) {
        let mut images = self.images.watch();
        let found = async { drop(images.wait_for(|_| is_wanted(&self.images.current())).await) };
        let _ = tokio::time::timeout(self.limits.request_timeout(), self.stopping.run_until_cancelled(found))
            .await;
    }

    /// The same as [`Inner::wait_for_leaders`], for the partitions without a replica on this broker.
    async fn wait_for_leaders_elsewhere(&self, caller: &Caller, topic: &Arc<Topic>) {
        let deadline = Instant::now() + self.limits.leaders_wait();
        let all = stream::iter(&topic.partitions).for_each_concurrent(
            PARTITIONS_CONCURRENT_MAX_COUNT,
            |info| async move {
                if info.assignment.on(self.meta.broker_id).is_none() {
                    let partition = ResolvedPartition {
                        topic: Arc::clone(topic),
                        partition: info.id.0,
                        quorum: info.quorum,
                    };
                    let _ = self.bounds(caller, &partition).await;
                }
            },
        );
        let _ = tokio::time::timeout_at(deadline, all).await;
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

/// The name of the topic that a request creates.
fn new_topic(request: &controller::Request) -> Option<&str> {
    match request {
        controller::Request::CreateTopic { name, .. } => Some(name),
        controller::Request::Placed { request, .. } => new_topic(request),
        _ => None,
    }
}

fn creates_partitions(request: &controller::Request) -> bool {
    match request {
        controller::Request::CreateTopic { validate_only, .. }
        | controller::Request::AddPartitions { validate_only, .. } => !validate_only,
        controller::Request::Placed { request, .. } => creates_partitions(request),
        controller::Request::RestoreTopic { .. } => true,
        _ => false,
    }
}
