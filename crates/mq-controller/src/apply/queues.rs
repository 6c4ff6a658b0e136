//! Changes the queues of topics, and AMQP's topology.
//!
//! A declaration changes nothing that exists, and a removal nothing that is missing. So each may be repeated, and the
//! broker that has asked looks at the new image to see whether it has got what its client wanted.

use super::acting_user::{add_successor, follow_acting_user, user_to_store};
use super::amqp_topics::{adopt_topic, change_host, keep_topic, release_topic};
use super::policies::{follow_policies, set_policy};
use super::topics::{create_topic, live_topic_mut, purge_topic};
use crate::rejection::Rejection;
use mq_model::config::{GroupConfig, QueueConfig};
use mq_model::controller::{AddCompanion, Configure, Declare, QueueAction, QueueChange, Reply};
use mq_model::image::{
    Companion, DELAYED_MESSAGES_TOPIC, DeclaredQueue, GroupConfigs, Host, Image, QueueInfo, Topic,
};
use mq_model::old_levels::RABBITMQ_ACCESS;
use mq_types::{BrokerId, TopicId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A half message is measured against the limit of its own topic.
const COMPANION_TOPIC_CONFIGS: [(&str, &str); 3] =
    [("cleanup.policy", "acked"), ("retention.ms", "-1"), ("max.message.bytes", "1073741824")];

/// A check-back is a delivery that nobody acknowledges, so its lock is the pause until the next one.
pub(crate) const COMPANION_QUEUE_CONFIGS: [(&str, &str); 3] =
    [("attempts.max", "15"), ("backoff.ms", "0"), ("lock.ms", "30000")];

pub(crate) fn change_queues(image: &mut Image, change: &QueueChange) -> Result<Reply, Rejection> {
    let QueueChange { name, host, action, needs_created_host } = change;
    if *needs_created_host && image.topology.hosts.get(host).is_none_or(|host| host.settings.is_none()) {
        return Err(Rejection::UnknownHost { host: host.clone() });
    }
    check_nothing_is_replaced(image, change)?;

    let id = image.revision.next().0;
    match action {
        None => {}
        Some(QueueAction::Configure(configure)) => configure_queue(image, name, id, configure)?,
        Some(QueueAction::ConfigureGroup(change)) => configure_group(image, name, change),
        Some(QueueAction::AddCompanion(add)) if add.is_for_exchanges => {
            add_companion_of_exchanges(image, add, id, &change.placement())?;
        }
        Some(QueueAction::AddCompanion(add)) => {
            add_companion(image, add.topic(), add.kind(), id, &change.placement())?;
        }
        Some(QueueAction::Delete(id)) => delete_queue(image, name, *id)?,
        Some(QueueAction::Declare(_)) if image.topology.queue(host, name).is_some() => {}
        Some(QueueAction::Declare(declare)) => declare_queue(image, change, id, declare)?,
        Some(QueueAction::KeepTopic(topic)) => keep_topic(image, TopicId::from_slice(topic)),
        Some(QueueAction::DeclareExchange(exchange)) => {
            change_host(image, host, |host| {
                if !host.exchanges.contains_key(name) {
                    host.exchanges.insert(name.clone(), exchange.clone());
                }
            });
        }
        Some(QueueAction::DeleteExchange(())) => {
            change_host(image, host, |host| host.delete_exchange(name));
        }
        Some(QueueAction::Bind(binding)) => change_host(image, host, |host| host.bind(binding)),
        Some(QueueAction::Unbind(binding)) => {
            change_host(image, host, |host| host.unbind([binding.clone().into()]));
        }
        Some(QueueAction::SetHost(settings) | QueueAction::CreateHost(settings)) => {
            change_host(image, host, |host| host.settings = Some(settings.clone()));
        }
        Some(QueueAction::DeleteHost(())) => delete_host(image, host),
        Some(QueueAction::SetPolicy(policy) | QueueAction::CreatePolicy(policy)) => {
            set_policy(image, host, name, Some(policy));
        }
        Some(QueueAction::DeletePolicy(())) => set_policy(image, host, name, None),
    }
    Ok(Reply::Done)
}

/// Refuses a creation that another has overtaken. An identical one passes, because it may be a repetition.
fn check_nothing_is_replaced(image: &Image, change: &QueueChange) -> Result<(), Rejection> {
    let Some(host) = image.topology.hosts.get(&change.host) else { return Ok(()) };
    match &change.action {
        Some(QueueAction::CreateHost(new)) if host.settings.as_ref().is_some_and(|old| old != new) => {
            Err(Rejection::NameInUse { kind: "virtual host", name: change.host.clone() })
        }
        Some(QueueAction::CreatePolicy(new))
            if host.policies.get(&change.name).is_some_and(|old| !old.is_same(new)) =>
        {
            Err(Rejection::NameInUse { kind: "policy", name: change.name.clone() })
        }
        _ => Ok(()),
    }
}

fn declare_queue(
    image: &mut Image,
    change: &QueueChange,
    id: u64,
    declare: &Declare,
) -> Result<(), Rejection> {
    let Declare { queue, topic, topic_configs, replication_factor, .. } = declare;
    let configs = if queue.has_adopted_topic {
        live_topic_mut(image, queue.topic())?;
        adopt_topic(image, declare)
    } else {
        create_topic(image, queue.topic(), topic, topic_configs, *replication_factor, &change.placement())?;
        declare.configs.clone()
    };
    let info = QueueInfo {
        id,
        later_quorums_from: if configs == declare.configs { 0 } else { image.next_quorum },
        configs,
        start_offsets: Default::default(),
        amqp_host: Some(change.host.clone()),
        amqp_name: change.name.clone(),
        acting_user: declare.acting_user.as_ref().and_then(|user| user_to_store(user, &image.access)),
        successors: Vec::new(),
        raised_ttl_ms: None,
        charged_to: String::new(),
    };
    if !live_topic_mut(image, queue.topic())?.queues.contains_key(DeclaredQueue::GROUP) {
        image
            .topics
            .change_queues(queue.topic(), |queues| queues.insert(DeclaredQueue::GROUP.to_owned(), info));
        change_host(image, &change.host, |host| host.queues.insert(change.name.clone(), queue.clone()));
        follow_policies(image, &change.host, &change.name, None);
    }
    Ok(())
}

fn configure_queue(image: &mut Image, group: &str, id: u64, configure: &Configure) -> Result<(), Rejection> {
    let later_quorums_from = image.next_quorum;
    let Configure { topic_id, set, unset, only_if_new, .. } = configure;
    let configs = GroupConfig::for_queues(&image.configs_of_group(group));
    let access = Arc::clone(&image.access);
    let topic_id = live_topic_mut(image, TopicId::from_slice(topic_id).unwrap_or(Topic::COORDINATORS_ID))?.id;
    // With `only_if_new`, `set` has a consumer's defaults, and the group's configs count before those.
    let mut new = QueueInfo { id, configs: set.clone(), later_quorums_from, ..QueueInfo::default() };
    new.configs.extend(configs);
    new.start_offsets.clone_from(&configure.start_offsets);
    image.topics.change_queues(topic_id, |queues| {
        if configure.adds_successor {
            if let Some((queue, user)) = queues.get_mut(group).zip(configure.acting_user.as_ref()) {
                add_successor(queue, user, &access);
            }
            return;
        }
        let queue = queues.entry(group.to_owned()).or_insert(new);
        if !only_if_new {
            follow_acting_user(queue, configure, &access);
            queue.configs.retain(|key, _| !unset.contains(key));
            queue.configs.extend(set.clone());
        }
    });
    Ok(())
}

/// A partition that sleeps or has no leader may not begin its history of `ttl.ms` before that config changes.
pub(super) fn note_raised_ttls(image: &mut Image) {
    image.topics.change_each(
        |topic| !topic.queues.is_empty(),
        |topic| {
            for queue in topic.queues.values_mut() {
                queue.raised_ttl_ms = Some(QueueConfig::of(&queue.configs).ttl_ms.unwrap_or(-1));
            }
        },
    );
}

fn delete_queue(image: &mut Image, group: &str, id: u64) -> Result<(), Rejection> {
    let has_queue = |topic: &&Arc<Topic>| topic.queues.get(group).is_some_and(|queue| queue.id == id);
    let Some(topic) = image.topics.values().find(has_queue).cloned() else { return Ok(()) };

    let declared = if group == DeclaredQueue::GROUP { image.declared_queue(&topic) } else { None };
    match declared.cloned() {
        Some(declared) => delete_declared_queue(image, &declared)?,
        None => image.topics.change_queues(topic.id, |queues| drop(queues.remove(group))),
    }
    Ok(())
}

fn delete_declared_queue(image: &mut Image, queue: &DeclaredQueue) -> Result<(), Rejection> {
    if image.topics.get(&queue.topic()).is_some_and(|topic| image.ends_with_amqp_queue(topic)) {
        purge_topic(image, queue.topic(), None)?;
    } else {
        release_topic(image, queue.topic(), queue.has_adopted_topic);
    }
    Ok(())
}

fn delete_host(image: &mut Image, name: &str) {
    let Some(host) = image.topology.hosts.get(name).cloned() else { return };
    for queue in host.queues.values() {
        delete_declared_queue(image, queue).expect("a declared queue has a live topic");
    }
    change_host(image, name, |host| *host = Host::default());
    let before = &*image.access;
    if before.revoked_hosts.contains(name) || before.users.values().any(|user| user.refers_to_host(name)) {
        let mut access = before.clone();
        access.forget_host(name);
        if image.has(RABBITMQ_ACCESS) {
            access.keep_restrictions_of(before);
        }
        // The host has no queues left to protect.
        access.revoked_hosts.remove(name);
        image.access = Arc::new(access);
    }
}

pub(crate) fn configure_group(image: &mut Image, group: &str, change: &GroupConfigs) {
    let configs = &mut image.group_configs.entry(group.to_owned()).or_default().set;
    change.apply_to(configs);
    if configs.is_empty() {
        image.group_configs.remove(group);
    }

    let change = GroupConfigs { set: GroupConfig::for_queues(&change.set), ..change.clone() };
    image.topics.change_each(
        |topic| topic.queues.contains_key(group) && !topic.is_companion(),
        |topic| {
            topic.queues.get_mut(group).into_iter().for_each(|queue| change.apply_to(&mut queue.configs));
        },
    );
}

pub(crate) fn add_companion(
    image: &mut Image,
    topic_id: TopicId,
    kind: Companion,
    queue_id: u64,
    placement: &[Vec<BrokerId>],
) -> Result<(), Rejection> {
    if image.companion(topic_id, kind).is_some() {
        return Ok(());
    }
    let topic = live_topic_mut(image, topic_id)?;
    let (name, replication_factor) = (format!("{}{}", topic.name, kind.suffix()), topic.replication_factor);
    create_companion(image, (topic_id, kind), &name, queue_id, replication_factor, placement)
}

fn add_companion_of_exchanges(
    image: &mut Image,
    add: &AddCompanion,
    queue_id: u64,
    placement: &[Vec<BrokerId>],
) -> Result<(), Rejection> {
    if image.topic(DELAYED_MESSAGES_TOPIC).is_some() {
        return Ok(());
    }
    create_companion(
        image,
        (add.topic(), add.kind()),
        DELAYED_MESSAGES_TOPIC,
        queue_id,
        add.replication_factor,
        placement,
    )
}

fn create_companion(
    image: &mut Image,
    (topic_id, kind): (TopicId, Companion),
    name: &str,
    queue_id: u64,
    replication_factor: u32,
    placement: &[Vec<BrokerId>],
) -> Result<(), Rejection> {
    create_topic(
        image,
        kind.counterpart(topic_id),
        name,
        &owned(COMPANION_TOPIC_CONFIGS),
        replication_factor,
        placement,
    )?;
    let queue = QueueInfo { id: queue_id, configs: owned(COMPANION_QUEUE_CONFIGS), ..QueueInfo::default() };
    let companion_id = live_topic_mut(image, kind.counterpart(topic_id))?.id;
    image.topics.change_queues(companion_id, |queues| queues.insert(kind.group().to_owned(), queue));
    Ok(())
}

fn owned(configs: [(&str, &str); 3]) -> BTreeMap<String, String> {
    configs.map(|(key, value)| (key.to_owned(), value.to_owned())).into()
}
