//! Changes of the queues that topics have, and of AMQP's topology: how they are planned, and how they are applied.
//!
//! A declaration changes nothing that exists, and a removal nothing that is missing. So each may be repeated, and the
//! broker that has asked looks at the new image to see whether it has got what its client wanted.

pub use crate::store::controller::queue_change::Action as QueueAction;
pub use crate::store::controller::{Configure, Declare, QueueChange, QueueInfo};

use super::namesakes::SHARED_TOPICS;
use super::plan::check_partition_count;
use super::topology::{DeclaredQueue, Host};
use super::wire::{brokers_from_wire, brokers_to_wire};
use super::{Image, LeaderView, Options, QueueConfig, Rejection, Reply, Topic, place_replicas};
use crate::api::{Error, invalid};
use mq_types::name::{check_group_name, check_topic_name};
use mq_types::partitioner::murmur2;
use mq_types::{BrokerId, TopicId};
use prost::Message;
use std::collections::BTreeMap;
use std::sync::Arc;

/// How many queues a topic may have. The leader of each partition looks at all of them in each turn.
pub const QUEUES_PER_TOPIC_MAX_COUNT: usize = 4_096;
/// What a batch has besides the body of an AMQP message, at most, in bytes.
const MESSAGE_OVERHEAD_BYTES: u64 = 256 << 10;

impl QueueInfo {
    /// Tells the queue's filter from its others; 0: it has none.
    pub fn filter_hash(&self) -> u32 {
        self.configs
            .get(QueueConfig::FILTER)
            .map_or(0, |text| murmur2(text.as_bytes()).cast_unsigned().max(1))
    }
}

/// A queue as the partitions of its topic need it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct QueueOfTopic {
    pub(crate) id: u64,
    pub(crate) name: String,
    pub(crate) config: QueueConfig,
    pub(crate) filter: Option<Arc<mq_condition::Condition>>,
    pub(crate) filter_hash: u32,
    pub(crate) later_quorums_from: mq_types::QuorumId,
}

impl QueueChange {
    /// The brokers of the partition that the change creates.
    pub(crate) fn placement(&self) -> Vec<Vec<BrokerId>> {
        match &self.action {
            Some(QueueAction::Declare(it)) if !it.brokers.is_empty() => {
                vec![brokers_from_wire(it.brokers.clone())]
            }
            Some(QueueAction::AddCompanion(it)) if !it.brokers.is_empty() => {
                vec![brokers_from_wire(it.brokers.clone())]
            }
            _ => Vec::new(),
        }
    }

    /// Checks what a client may get wrong, and places a new topic.
    pub(super) fn plan(
        mut self,
        image: &Image,
        view: &LeaderView,
        options: &Options,
    ) -> Result<QueueChange, Error> {
        let grows = matches!(
            self.action,
            Some(QueueAction::Declare(_) | QueueAction::DeclareExchange(_) | QueueAction::Bind(_))
        );
        let bytes_max = options.topology_bytes_max;
        if grows && image.topology.size_bytes() + self.encoded_len() > bytes_max {
            let problem =
                format_args!("exchanges, queues and bindings may have {bytes_max} bytes in all; delete some");
            return Err(invalid("arguments", problem));
        }
        self.action.iter_mut().try_for_each(|action| action.plan_acting_user(image))?;
        match &mut self.action {
            None => return Err(Error::Unimplemented { what: "this change of queues".to_owned() }),
            Some(QueueAction::Configure(configure)) => check_configure(image, &self.name, configure)?,
            Some(QueueAction::ConfigureGroup(change)) => change.check(image, &self.name)?,
            Some(QueueAction::Declare(declare)) => {
                QueueConfig::check(&declare.configs).map_err(|error| invalid("arguments", error))?;
                if !declare.queue.has_adopted_topic || image.has(SHARED_TOPICS) {
                    let bytes_max = (options.request_bytes_max + MESSAGE_OVERHEAD_BYTES).min(1 << 30);
                    declare.topic_configs.insert("max.message.bytes".to_owned(), bytes_max.to_string());
                }
                if !declare.queue.has_adopted_topic && image.topology.queue(&self.host, &self.name).is_none()
                {
                    place_topic(image, view, options, declare)?;
                }
            }
            Some(QueueAction::KeepTopic(_)) => image.require(SHARED_TOPICS)?,
            Some(QueueAction::AddCompanion(add)) => add.plan(image, view, options)?,
            Some(_) => {}
        }
        Ok(self)
    }
}

fn check_configure(image: &Image, group: &str, configure: &Configure) -> Result<(), Error> {
    check_group_name(group).map_err(|error| invalid("group", error))?;
    QueueConfig::features(&configure.set).try_for_each(|feature| image.require(feature))?;
    let topic = TopicId::from_slice(&configure.topic_id).and_then(|id| image.topics.get(&id));
    let Some(topic) = topic else { return Ok(()) }; // refused when it is applied
    topic.check_companion_configs(group, configure)?;
    let mut configs = match topic.queues.get(group) {
        Some(queue) => queue.configs.clone(),
        None if group == DeclaredQueue::GROUP => {
            return Err(invalid(
                "group",
                "\"amqp\" is kept for the queues that AMQP's clients declare; use another name",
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
            "dead.letter.topic names the queue's own topic, where dead letters would die again",
        ));
    }
    QueueConfig::check(&configs).map_err(|error| invalid("set", error))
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

impl Image {
    /// Whether this is the topic of an exclusive AMQP queue, which lists leave out.
    pub fn is_exclusive(&self, topic: &Topic) -> bool {
        self.declared_queue(topic).is_some_and(|queue| queue.owner.is_some())
    }

    /// Whether lists of topics and the patterns of subscriptions leave this topic out.
    pub fn is_unlisted(&self, topic: &Topic) -> bool {
        self.is_exclusive(topic) || topic.is_companion()
    }

    /// The AMQP queue on this topic.
    pub fn declared_queue(&self, topic: &Topic) -> Option<&DeclaredQueue> {
        let info = topic.queues.get(DeclaredQueue::GROUP)?;
        self.topology.queue(info.amqp_host.as_ref()?, &info.amqp_name)
    }

    pub(super) fn change_queues(&mut self, change: &QueueChange) -> Result<Reply, Rejection> {
        let QueueChange { name, host, action } = change;
        let id = self.revision.next().0;
        match action {
            None => {}
            Some(QueueAction::Configure(configure)) => self.configure_queue(name, id, configure)?,
            Some(QueueAction::ConfigureGroup(change)) => self.configure_group(name, change),
            Some(QueueAction::AddCompanion(add)) => {
                self.add_companion(add.topic(), id, &change.placement())?;
            }
            Some(QueueAction::Delete(id)) => self.delete_queue(name, *id)?,
            Some(QueueAction::Declare(_)) if self.topology.queue(host, name).is_some() => {}
            Some(QueueAction::Declare(declare)) => self.declare_queue(change, id, declare)?,
            Some(QueueAction::KeepTopic(topic)) => self.keep_topic(TopicId::from_slice(topic)),
            Some(QueueAction::DeclareExchange(exchange)) => {
                self.change_host(host, |host| {
                    if !host.exchanges.contains_key(name) {
                        host.exchanges.insert(name.clone(), exchange.clone());
                    }
                });
            }
            Some(QueueAction::DeleteExchange(())) => {
                self.change_host(host, |host| host.delete_exchange(name));
            }
            Some(QueueAction::Bind(binding)) => self.change_host(host, |host| host.bind(binding)),
            Some(QueueAction::Unbind(binding)) => {
                self.change_host(host, |host| host.unbind([binding.clone().into()]));
            }
        }
        Ok(Reply::Done)
    }

    fn declare_queue(&mut self, change: &QueueChange, id: u64, declare: &Declare) -> Result<(), Rejection> {
        let Declare { queue, topic, topic_configs, replication_factor, .. } = declare;
        let configs = if queue.has_adopted_topic {
            self.live_topic_mut(queue.topic())?;
            self.adopt_topic(declare)
        } else {
            self.create_topic(queue.topic(), topic, topic_configs, *replication_factor, &change.placement())?;
            declare.configs.clone()
        };
        let info = QueueInfo {
            id,
            later_quorums_from: if configs == declare.configs { 0 } else { self.next_quorum },
            configs,
            amqp_host: Some(change.host.clone()),
            amqp_name: change.name.clone(),
            acting_user: declare.acting_user.as_ref().and_then(|user| user.to_store(&self.access)),
            charged_to: String::new(),
        };
        let queues = &mut self.live_topic_mut(queue.topic())?.queues;
        if !queues.contains_key(DeclaredQueue::GROUP) {
            queues.insert(DeclaredQueue::GROUP.to_owned(), info);
            self.change_host(&change.host, |host| host.queues.insert(change.name.clone(), queue.clone()));
        }
        Ok(())
    }

    fn configure_queue(&mut self, group: &str, id: u64, configure: &Configure) -> Result<(), Rejection> {
        let later_quorums_from = self.next_quorum;
        let Configure { topic_id, set, unset, only_if_new, .. } = configure;
        let (configs, access) = (self.configs_of_group(group), Arc::clone(&self.access));
        let topic = self.live_topic_mut(TopicId::from_slice(topic_id).unwrap_or(Topic::COORDINATORS_ID))?;
        // With `only_if_new`, `set` has a consumer's defaults, and the group's configs count before those.
        let mut new = QueueInfo { id, configs: set.clone(), later_quorums_from, ..QueueInfo::default() };
        new.configs.extend(configs);
        let queue = topic.queues.entry(group.to_owned()).or_insert(new);
        if !only_if_new {
            queue.follow_acting_user(configure, &access);
            queue.configs.retain(|key, _| !unset.contains(key));
            queue.configs.extend(set.clone());
        }
        Ok(())
    }

    fn delete_queue(&mut self, group: &str, id: u64) -> Result<(), Rejection> {
        let has_queue = |topic: &&Arc<Topic>| topic.queues.get(group).is_some_and(|queue| queue.id == id);
        let Some(topic) = self.topics.values().find(has_queue).cloned() else { return Ok(()) };
        match self.declared_queue(&topic).filter(|_| group == DeclaredQueue::GROUP) {
            Some(declared) if declared.ends_with_topic() => drop(self.purge_topic(topic.id, None)?),
            Some(declared) => self.release_topic(topic.id, declared.has_adopted_topic),
            None => self.topics.change(topic.id, |topic| drop(topic.queues.remove(group))),
        }
        Ok(())
    }

    /// Ends the AMQP queue on this topic, if there is one, with its bindings.
    pub(super) fn undeclare_queue(&mut self, topic_id: TopicId) {
        let topic =
            self.topics.get_mut(&topic_id).filter(|topic| topic.queues.contains_key(DeclaredQueue::GROUP));
        let removed = topic.and_then(|topic| Arc::make_mut(topic).queues.remove(DeclaredQueue::GROUP));
        if let Some(QueueInfo { amqp_host: Some(host), amqp_name, .. }) = removed {
            self.change_host(&host, |host| host.delete_queue(&amqp_name));
        }
    }

    pub(super) fn change_host(&mut self, name: &str, change: impl FnOnce(&mut Host)) {
        let hosts = &mut Arc::make_mut(&mut self.topology).hosts;
        change(hosts.entry(name.to_owned()).or_default());
        hosts.retain(|_, host| host.size_bytes() > 0);
    }
}
