//! Changes of the cluster metadata. The controller makes them, and the call returns when clients can use the result.

use crate::forward::{Caller, Router, calls};
use crate::local::REPORT_WAIT;
use crate::partition::ResolvedPartition;
use crate::refusals::NO_LEADER;
use crate::replicas::Replicas;
use futures::future::BoxFuture;
use futures::{StreamExt, stream};
use mq_model::api::Error;
use mq_model::controller;
use mq_model::image::{Image, Topic};
use mq_types::{ErrorReason, Index};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

/// How long a change waits until the other brokers show it. One that is slow or catches up delays each change by this.
const OTHERS_WAIT: Duration = Duration::from_secs(2);
/// How many new partitions are asked for their leader at the same time.
const PARTITIONS_CONCURRENT_MAX_COUNT: usize = 16;

impl Router {
    /// Changes the cluster metadata, and returns when clients can use the result. The change takes from the share of
    /// the user `charged_to`.
    pub fn change_metadata<'a>(
        &'a self,
        caller: &'a Caller,
        charged_to: Option<&'a str>,
        request: controller::Request,
    ) -> BoxFuture<'a, Result<controller::Reply, Error>> {
        Box::pin(async move {
            // Clients do not look for the controller's leader.
            let caller = &Caller { only_leader: None, ..caller.clone() };
            let creates_partitions = creates_partitions(&request);
            let charged = match charged_to {
                Some(user) => {
                    controller::Request::Charged { user: user.to_owned(), request: Box::new(request.clone()) }
                }
                None => request.clone(),
            };
            let (reply, revision) = match self.call_leader(caller, calls::ChangeMetadata(charged)).await {
                Ok(changed) => changed,
                Err(error) => {
                    // Of two programs that create a topic at the same time, the second one goes on to use it too.
                    if let (ErrorReason::TopicExists, Some(name)) = (error.reason(), new_topic(&request)) {
                        self.local.replicas.wait_for_image(|image| image.topic(name).is_some()).await;
                    }
                    return Err(error);
                }
            };
            // The client's next call may go to any broker.
            let (others, awaited) = (self.forwarding.connected(), calls::AwaitRevision(revision));
            let others = self.forwarding.ask(others, &caller.session, &awaited, OTHERS_WAIT);
            tokio::join!(
                others.count(),
                self.local.replicas.wait_for_image(|image| image.revision >= revision)
            );
            match reply {
                controller::Reply::Topic(topic) if creates_partitions => {
                    let here = self.local.replicas.wait_for_leaders(std::slice::from_ref(&topic));
                    tokio::join!(here, self.wait_for_leaders_elsewhere(caller, &topic));
                    // The newest image also shows which replicas the controller has accepted meanwhile.
                    let image = self.local.replicas.images.current();
                    let newest = image.topics.get(&topic.id).filter(|_| image.revision >= revision);
                    Ok(controller::Reply::Topic(newest.map_or(topic, Arc::clone)))
                }
                reply => Ok(reply),
            }
        })
    }

    /// An image that is at least as new as those of a majority of the controller's voters.
    pub fn confirmed_image<'a>(&'a self, caller: &'a Caller) -> BoxFuture<'a, Result<Arc<Image>, Error>> {
        Box::pin(async move {
            let replicas = &self.local.replicas;
            let voters = Vec::from_iter(
                replicas.images.current().controller_voters().iter().map(|voter| voter.broker()),
            );
            let others_count = voters.len() / 2 + 1 - usize::from(voters.contains(&replicas.broker));
            let (request, mut newest) = (calls::AwaitRevision(Index(0)), Index(0));
            let mut replies = pin!(self.forwarding.ask(voters, &caller.session, &request, REPORT_WAIT));
            for _ in 0..others_count {
                let Some((_, revision)) = replies.next().await else { return Err(NO_LEADER) };
                newest = newest.max(revision);
            }
            replicas.wait_for_image(|image| image.revision >= newest).await;
            Some(replicas.images.current()).filter(|image| image.revision >= newest).ok_or(NO_LEADER)
        })
    }

    /// The same as `Replicas::wait_for_leaders`, for the partitions without a replica on this broker.
    async fn wait_for_leaders_elsewhere(&self, caller: &Caller, topic: &Arc<Topic>) {
        let Replicas { broker, limits, .. } = &*self.local.replicas;
        let elsewhere =
            Vec::from_iter(topic.partitions.iter().filter(|info| info.assignment.on(*broker).is_none()));
        let all =
            stream::iter(elsewhere).for_each_concurrent(PARTITIONS_CONCURRENT_MAX_COUNT, |info| async move {
                let partition =
                    ResolvedPartition { topic: Arc::clone(topic), partition: info.id.0, quorum: info.quorum };
                let _ = self.bounds(caller, &partition).await;
            });
        let _ = tokio::time::timeout(limits.leaders_wait(), all).await;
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
