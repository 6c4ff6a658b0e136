//! An AMQP queue and its topic, where other protocols use that too.
//!
//! A topic ends with its queue only if it was made for the queue, nobody else has written to it, and no other queue or group
//! reads it. A later queue on a topic that stays begins at its end, so no message comes again.

use mq_model::config::TopicConfig;
use mq_model::controller::Declare;
use mq_model::image::{DeclaredQueue, Host, Image, QueueInfo, QueueName, Topic};
use mq_model::old_levels::SHARED_TOPICS;
use mq_types::TopicId;
use std::collections::BTreeMap;
use std::sync::Arc;

pub(crate) fn keep_topic(image: &mut Image, id: Option<TopicId>) {
    let info = id.and_then(|id| image.topics.get(&id)?.queues.get(DeclaredQueue::GROUP)).cloned();
    let Some((host, name)) = info.and_then(|info| Some((info.amqp_host?, info.amqp_name))) else {
        return;
    };
    change_host(image, &host, |host| {
        if let Some(queue) = host.queues.get(&name).cloned() {
            host.queues.insert(name, DeclaredQueue { has_foreign_records: true, ..queue });
        }
    });
}

/// Prepares a topic that exists for a queue. Returns the queue's configs.
pub(crate) fn adopt_topic(image: &mut Image, declare: &Declare) -> BTreeMap<String, String> {
    let id = declare.queue.topic();
    let mut configs = declare.configs.clone();
    let is_free = |topic: &&std::sync::Arc<Topic>| !topic.queues.contains_key(DeclaredQueue::GROUP);
    let Some(topic) = image.topics.get(&id).filter(is_free) else { return configs };
    if TopicConfig::starts_amqp_at_latest(topic) {
        configs.insert("start".to_owned(), "latest".to_owned());
    }

    let in_force = TopicConfig::of(topic).max_message_bytes;
    let wanted = declare.topic_configs.get(TopicConfig::MAX_MESSAGE_BYTES);
    if let Some(wanted) = wanted.filter(|it| it.parse().is_ok_and(|bytes: u64| bytes > in_force)) {
        image.topics.change(id, |topic| {
            topic.configs.entry(TopicConfig::MAX_MESSAGE_BYTES.to_owned()).or_insert(wanted.clone());
        });
    }
    configs
}

/// Ends the queue of a topic that stays.
pub(crate) fn release_topic(image: &mut Image, id: TopicId, was_adopted: bool) {
    undeclare_queue(image, id);
    if !image.has(SHARED_TOPICS) {
        return;
    }
    image.topics.change(id, |topic| {
        topic.configs.entry("amqp.start".to_owned()).or_insert("latest".to_owned());
        // Or the next queue would settle the records that it skips, and so delete them.
        if let Some(policy) =
            topic.configs.get_mut("cleanup.policy").filter(|it| !was_adopted && *it == "acked")
        {
            "delete".clone_into(policy);
        }
    });
}

/// Ends the AMQP queue on this topic, if there is one, with its bindings.
pub(crate) fn undeclare_queue(image: &mut Image, topic_id: TopicId) {
    if !image.topics.get(&topic_id).is_some_and(|topic| topic.queues.contains_key(DeclaredQueue::GROUP)) {
        return;
    }

    let removed = image.topics.change_queues(topic_id, |queues| queues.remove(DeclaredQueue::GROUP));
    if let Some(QueueInfo { amqp_host: Some(host), amqp_name, .. }) = removed {
        if image.topology.queue(&host, &amqp_name).is_some_and(|queue| queue.is_isolated) {
            let queue = Arc::new(QueueName { host: host.clone(), name: amqp_name.clone() });
            image.topics.change(topic_id, |topic| topic.isolated_for = Some(queue));
        }
        change_host(image, &host, |host| host.delete_queue(&amqp_name));
    }
}

pub(crate) fn change_host(image: &mut Image, name: &str, change: impl FnOnce(&mut Host)) {
    Arc::make_mut(&mut image.topology).change_host(name, change);
}
