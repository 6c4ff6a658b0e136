//! Checks changes of queues and of AMQP's topology, and places the topics that they create.

use super::hosts::{self, LIMIT_ADVICE};
use super::partition_count::check_partition_count;
use crate::apply::queues::COMPANION_QUEUE_CONFIGS;
use crate::options::Options;
use crate::placement::{LeaderView, place_replicas};
use crate::{ClusterCommand, Command, apply};
use mq_model::api::{Error, invalid};
use mq_model::config::QueueConfig;
use mq_model::controller::{AddCompanion, Configure, Declare, QueueAction, QueueChange};
use mq_model::image::{
    Companion, DELAYED_MESSAGES_TOPIC, DELAYED_ROUTING, DeclaredQueue, GroupConfigs, Image,
    QUEUES_PER_TOPIC_MAX_COUNT, Topic, UNRESOLVED_GROUP,
};
use mq_model::wire::brokers_to_wire;
use mq_types::TopicId;
use mq_types::name::{NAME_BYTES_MAX, check_group_name, check_topic_name};
use prost::Message;
use std::collections::BTreeMap;

/// What a batch has besides the body of an AMQP message, at most, in bytes.
const MESSAGE_OVERHEAD_BYTES: u64 = 256 << 10;

/// Checks what a client may get wrong, and places a new topic.
pub(super) fn plan_queue_change(
    mut change: QueueChange,
    image: &Image,
    view: &LeaderView,
    options: &Options,
) -> Result<QueueChange, Error> {
    let size_bytes = change.encoded_len();
    let host = image.topology.hosts.get(&change.host);
    if matches!(change.action, Some(QueueAction::CreateHost(_) | QueueAction::CreatePolicy(_))) {
        image.require(hosts::CREATIONS)?;
    }
    match &mut change.action {
        None => return Err(Error::Unimplemented { what: "this change of queues".to_owned() }),
        Some(QueueAction::Configure(configure)) => check_configure(image, &change.name, configure)?,
        Some(QueueAction::ConfigureGroup(configs)) => {
            check_group_configs(configs, image, &change.name, options)?;
        }
        Some(QueueAction::Declare(declare)) => {
            QueueConfig::check(&declare.configs).map_err(|error| invalid("arguments", error))?;
            let bytes_max = (options.request_bytes_max + MESSAGE_OVERHEAD_BYTES).min(1 << 30);
            declare.topic_configs.insert("max.message.bytes".to_owned(), bytes_max.to_string());
            if !declare.queue.has_adopted_topic && image.topology.queue(&change.host, &change.name).is_none()
            {
                place_topic(image, view, options, declare)?;
            }
        }
        Some(QueueAction::AddCompanion(add)) => plan_companion(add, image, view, options)?,
        Some(QueueAction::SetHost(settings) | QueueAction::CreateHost(settings)) => {
            hosts::check_host(&change.host, settings)?;
            hosts::check_room(&image.topology, usize::from(host.is_none()), 0, options)?;
        }
        Some(QueueAction::SetPolicy(policy) | QueueAction::CreatePolicy(policy)) => {
            hosts::check_policy(&change.name, policy)?;
            let is_new = host.is_none_or(|host| !host.policies.contains_key(&change.name));
            hosts::check_room(&image.topology, 0, usize::from(is_new), options)?;
        }
        Some(_) => {}
    }

    let bytes_max = options.topology_bytes_max;
    if image.topology.size_bytes() + size_bytes > bytes_max && enlarges_topology(&change, image) {
        let problem =
            format_args!("exchanges, queues and bindings may have {bytes_max} bytes in all; {LIMIT_ADVICE}");
        return Err(invalid("arguments", problem));
    }
    Ok(change)
}

/// True if the change adds to the topology. Other changes pass above the limit, which a stored topology may exceed.
fn enlarges_topology(change: &QueueChange, image: &Image) -> bool {
    let may_grow = matches!(
        change.action,
        Some(
            QueueAction::Declare(_)
                | QueueAction::DeclareExchange(_)
                | QueueAction::Bind(_)
                | QueueAction::SetHost(_)
                | QueueAction::CreateHost(_)
                | QueueAction::SetPolicy(_)
                | QueueAction::CreatePolicy(_)
        )
    );
    if !may_grow {
        return false;
    }

    let command = Command::Cluster(ClusterCommand::ChangeQueues(change.clone()));
    let mut after = image.clone();
    apply(&mut after, &command, image.revision.next(), 0).is_ok()
        && after.topology.size_bytes() > image.topology.size_bytes()
}

fn check_configure(image: &Image, group: &str, configure: &Configure) -> Result<(), Error> {
    check_group_name(group).map_err(|error| invalid("group", error))?;
    QueueConfig::features(&configure.set).try_for_each(|feature| image.require(feature))?;
    let topic = TopicId::from_slice(&configure.topic_id).and_then(|id| image.topics.get(&id));
    let Some(topic) = topic else { return Ok(()) }; // refused when it is applied
    check_companion_configs(topic, group, configure)?;
    let mut configs = match topic.queues.get(group) {
        Some(queue) => queue.configs.clone(),
        None if group == DeclaredQueue::GROUP => {
            return Err(invalid(
                "group",
                "\"amqp\" is reserved for the queues that AMQP clients declare; use another name",
            ));
        }
        None if topic.queues.len() >= QUEUES_PER_TOPIC_MAX_COUNT => {
            let problem = format_args!("a topic may have {QUEUES_PER_TOPIC_MAX_COUNT} queues; delete one");
            return Err(invalid("group", problem));
        }
        None => BTreeMap::new(),
    };
    for key in configure.unset.iter().filter(|key| configs.remove(*key).is_none()) {
        QueueConfig::check_key(key).map_err(|error| invalid("unset", error))?;
    }
    configs.extend(configure.set.clone());
    if QueueConfig::dead_letter_topic(&configs) == Some(&topic.name) {
        return Err(invalid(
            "set",
            "dead.letter.topic names the queue's own topic, which would create a dead-letter loop",
        ));
    }
    QueueConfig::check(&configs).map_err(|error| invalid("set", error))?;
    QueueConfig::check_honoured(&configure.set, &configs).map_err(|error| invalid("set", error))
}

fn place_topic(
    image: &Image,
    view: &LeaderView,
    options: &Options,
    declare: &mut Declare,
) -> Result<(), Error> {
    check_topic_name(&declare.topic).map_err(|error| invalid("queue", error))?;
    check_partition_count(image, options, 1, 1)?;
    (declare.brokers, declare.replication_factor) = match declare.queue.owner {
        Some(owner) => (vec![owner.broker], 1),
        None => {
            let default = options.replication_factor_default;
            let factor = match declare.replication_factor {
                0 => default,
                wish => wish.min(default.max(image.brokers.len() as u32)),
            };
            (brokers_to_wire(&place_replicas(image, view, 1, factor)?[0]), factor)
        }
    };
    Ok(())
}

fn check_group_configs(
    change: &GroupConfigs,
    image: &Image,
    group: &str,
    options: &Options,
) -> Result<(), Error> {
    check_group_name(group).map_err(|error| invalid("group", error))?;
    if group == DeclaredQueue::GROUP {
        return Err(invalid("group", "AMQP queues must be configured individually"));
    }
    let is_new = !change.set.is_empty() && !image.group_configs.contains_key(group);
    let groups_max = options.configured_groups_max;
    if is_new && image.group_configs.len() >= groups_max {
        let problem = format_args!("{groups_max} groups may have configs; delete those of unused groups");
        return Err(invalid("set", problem));
    }
    QueueConfig::check_honoured(&change.set, &change.set).map_err(|error| invalid("set", error))?;
    change.check(image, group)
}

fn plan_companion(
    add: &mut AddCompanion,
    image: &Image,
    view: &LeaderView,
    options: &Options,
) -> Result<(), Error> {
    let kind = add.kind();
    if add.is_for_exchanges {
        image.require(DELAYED_ROUTING)?;
        if image.topic(DELAYED_MESSAGES_TOPIC).is_none() {
            check_partition_count(image, options, 1, 1)?;
            add.replication_factor = options.replication_factor_default;
            add.brokers = brokers_to_wire(&place_replicas(image, view, 1, add.replication_factor)?[0]);
        }
        return Ok(());
    }
    let without = image.topics.get(&add.topic()).filter(|topic| image.companion(topic.id, kind).is_none());
    let Some(topic) = without else { return Ok(()) };
    let bytes_max = NAME_BYTES_MAX - kind.suffix().len();
    if topic.name.len() > bytes_max || image.is_unlisted(topic) {
        let problem = format!(
            "{} need a topic that is no exclusive queue, with a name of at most {bytes_max} bytes",
            kind.contents()
        );
        return Err(invalid("topic", problem));
    }
    check_partition_count(image, options, 1, 1)?;
    add.brokers = brokers_to_wire(&place_replicas(image, view, 1, topic.replication_factor)?[0]);
    Ok(())
}

/// Any other config could discard a half message, or pass it on without a commit.
fn check_companion_configs(topic: &Topic, group: &str, configure: &Configure) -> Result<(), Error> {
    let is_known = |key: &String| COMPANION_QUEUE_CONFIGS.iter().any(|(known, _)| key == known);
    match Companion::named(&topic.name) {
        None => Ok(()),
        Some(Companion::Scheduled) => {
            Err(invalid("set", "scheduled records have one queue, whose configs are fixed"))
        }
        Some(Companion::Halves) if group == UNRESOLVED_GROUP && configure.set.keys().all(is_known) => Ok(()),
        Some(Companion::Halves) => Err(invalid(
            "set",
            "half messages have one queue, \"unresolved\", with attempts.max, backoff.ms and lock.ms",
        )),
    }
}
