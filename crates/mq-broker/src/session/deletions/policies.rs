//! Says how many messages a change of an AMQP policy can delete. One mistyped pattern reaches every queue of a virtual host.

use super::{Affected, Configs, DeletionCalls, Deletions, TOPICS_CONCURRENT_MAX_COUNT, hazards};
use crate::amqp::DeadLetterExchange;
use crate::api::Error;
use crate::queueing::ResolvedQueue;
use futures::{StreamExt, stream};
use mq_model::amqp::{DerivedConfigs, PolicyTarget, QueueType, stored};
use mq_model::image::{DeclaredQueue, Policy, Topic};

/// A queue whose configs follow the change.
struct Follower {
    queue: ResolvedQueue,
    has_adopted_topic: bool,
    old: DerivedConfigs,
    new: DerivedConfigs,
    /// The dead-letter exchange after the change.
    exchange: Option<DeadLetterExchange>,
}

impl DeletionCalls<'_> {
    /// For setting a valid policy, or with `None` for deleting it.
    pub async fn of_policy(
        &self,
        host: &str,
        name: &str,
        policy: Option<&Policy>,
    ) -> Result<Deletions, Error> {
        self.client.authority().authorize_policy_maker(self.client.session(), host)?;
        let followers = self.followers(host, name, policy);

        let counts = stream::iter(followers).map(|follower| self.count_in_follower(follower));
        let mut counts = counts.buffer_unordered(TOPICS_CONCURRENT_MAX_COUNT);
        let mut deletions = Deletions::default();
        while let Some(found) = counts.next().await {
            for (cause, affected) in found {
                deletions.add(cause, &affected);
            }
        }
        Ok(deletions)
    }

    fn followers(&self, host: &str, name: &str, policy: Option<&Policy>) -> Vec<Follower> {
        let image = self.client.node().images.current();
        let Some(host) = image.topology.hosts.get(host) else { return Vec::new() };
        let mut policies = host.policies.clone();
        match policy {
            Some(policy) => policies.insert(name.to_owned(), policy.clone()),
            None => policies.remove(name),
        }

        let mut followers = Vec::new();
        for (queue_name, declared) in host.queues.iter() {
            if declared.policy != name && !policies.matches(name, queue_name) {
                continue;
            }
            let target = PolicyTarget::Queue(QueueType::of(&stored(&declared.arguments)));
            let arguments =
                declared.arguments_with(policies.applying_to(queue_name, target).map(|(_, policy)| policy));
            let old = DerivedConfigs::of(&host.arguments_in_force(declared), declared.is_auto_delete);
            let new = DerivedConfigs::of(&arguments, declared.is_auto_delete);

            if old != new
                && let Some(topic) = image.topics.get(&declared.topic())
                && let Ok(queue) = ResolvedQueue::of(topic, DeclaredQueue::GROUP)
            {
                let exchange = DeadLetterExchange::by_arguments(topic, declared, &arguments);
                followers.push(Follower {
                    queue,
                    has_adopted_topic: declared.has_adopted_topic,
                    old,
                    new,
                    exchange,
                });
            }
        }
        followers
    }

    async fn count_in_follower(&self, follower: Follower) -> Vec<(&'static str, Affected)> {
        let Follower { queue, has_adopted_topic, old, new, exchange } = follower;
        let mut counts = Vec::new();

        let configs = followed(queue.configs(), &old.of_queue, &new.of_queue);
        let of_queue =
            hazards::of_queue(queue.configs(), &configs, self.may_lack_route(&configs, exchange).await);
        if !of_queue.is_empty() {
            counts = self.count_in_queue(&queue, &configs, of_queue).await;
        }

        // A policy never changes the configs of an adopted topic.
        if !has_adopted_topic {
            let topic = &queue.topic;
            let configs = followed(&topic.configs, &old.of_topic, &new.of_topic);
            for hazard in hazards::of_topic(topic, &Topic { configs, ..Topic::clone(topic) }) {
                counts.push((hazard.cause, self.count_in_topic(topic, hazard.affects).await));
            }
        }
        counts
    }
}

fn followed(configs: &Configs, old: &Configs, new: &Configs) -> Configs {
    let mut configs = configs.clone();
    DerivedConfigs::replace_differing(&mut configs, old, new);
    configs
}
