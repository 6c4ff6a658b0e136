//! Keeps the configs of AMQP's queues in step with the policies of their virtual host.
//!
//! A queue that gets another policy changes only the configs in which the two differ. So what an operator has set on the
//! queue stays, until a policy says something new about it.

use super::amqp_topics::change_host;
use mq_model::amqp::{DerivedConfigs, PolicyTarget, QueueType, stored};
use mq_model::image::{DeclaredQueue, Image, Policy};
use std::sync::Arc;

/// Adds or replaces a policy, or with `None` removes it. The queues that it affects follow in the same command.
pub(super) fn set_policy(image: &mut Image, host: &str, name: &str, policy: Option<&Policy>) {
    let before = Arc::clone(&image.topology);
    let revision = image.revision.next().0;
    change_host(image, host, |host| match policy {
        Some(policy) => host.policies.insert(name.to_owned(), Policy { revision, ..policy.clone() }),
        None => host.policies.remove(name),
    });

    let after = Arc::clone(&image.topology);
    let (Some(before), Some(after)) = (before.hosts.get(host), after.hosts.get(host)) else { return };
    for (queue_name, queue) in before.queues.iter() {
        if queue.policy == name || after.policies.matches(name, queue_name) {
            follow_policies(image, host, queue_name, before.policy_of(queue));
        }
    }
}

/// Gives a queue the policy that applies to it now. Its configs have followed `previous` so far.
pub(super) fn follow_policies(image: &mut Image, host: &str, name: &str, previous: Option<&Policy>) {
    let Some(declared_in) = image.topology.hosts.get(host) else { return };
    let Some(queue) = declared_in.queues.get(name) else { return };
    if declared_in.policies.is_empty() && queue.policy.is_empty() {
        return;
    }

    let target = PolicyTarget::Queue(QueueType::of(&stored(&queue.arguments)));
    let applying = declared_in.policies.applying_to(name, target);
    let policy_name = applying.map_or("", |(name, _)| name).to_owned();
    let old = DerivedConfigs::of(&queue.arguments_with(previous), queue.is_auto_delete);
    let new =
        DerivedConfigs::of(&queue.arguments_with(applying.map(|(_, policy)| policy)), queue.is_auto_delete);
    let (topic_id, has_adopted_topic) = (queue.topic(), queue.has_adopted_topic);

    change_host(image, host, |host| host.queues.change(name, |queue| queue.policy = policy_name));
    if old == new {
        return;
    }
    image.topics.change(topic_id, |topic| {
        if let Some(info) = topic.queues.get_mut(DeclaredQueue::GROUP) {
            DerivedConfigs::replace_differing(&mut info.configs, &old.of_queue, &new.of_queue);
        }
        // An adopted topic has other readers, whose records no policy may delete.
        if !has_adopted_topic {
            DerivedConfigs::replace_differing(&mut topic.configs, &old.of_topic, &new.of_topic);
        }
    });
}
