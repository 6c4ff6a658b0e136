//! Requests to the controller in words, for the audit log.

use super::{BrokerConfigs, Configure, GroupConfigs, QueueAction, QueueChange, Request, Topic};
use mq_types::TopicId;
use std::fmt;

/// The request for the audit log.
impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Request::CreateTopic { name, topic_id, configs, .. } => {
                write!(f, "create topic {name} with id {topic_id} and configs {configs:?}")
            }
            Request::AlterTopicConfigs { name, set, unset, .. } => {
                write!(f, "alter topic {name}: set {set:?}, unset {unset:?}")
            }
            Request::AddPartitions { name, partition_count, .. } => {
                write!(f, "raise topic {name} to {partition_count} partitions")
            }
            Request::DeleteTopic { name, topic_id, purge, .. } => {
                let topic = topic_id.filter(|_| name.is_empty()).map_or(name.clone(), |id| id.to_string());
                write!(f, "{} topic {topic}", if *purge { "purge" } else { "delete" })
            }
            Request::ReassignPartition { topic, partition, brokers, .. } => {
                let brokers = Vec::from_iter(brokers.iter().map(|broker| broker.0));
                write!(f, "move {topic}/{partition} to brokers {brokers:?}")
            }
            Request::Placed { request, .. } => write!(f, "{request}, on chosen brokers"),
            Request::ConfigureBroker { change: BrokerConfigs { broker, set, unset }, .. } => {
                let brokers = broker.map_or("all brokers".to_owned(), |broker| format!("broker {broker}"));
                write!(f, "configure {brokers}: set {set:?}, unset {unset:?}")
            }
            Request::RestoreTopic { topic_id } => write!(f, "restore topic {topic_id}"),
            Request::CreateCoordinators => f.write_str("create the coordinators"),
            Request::DrainBroker { broker, .. } => write!(f, "drain broker {broker}"),
            Request::UndrainBroker { broker, .. } => write!(f, "undrain broker {broker}"),
            Request::RemoveBroker { broker, .. } => write!(f, "remove broker {broker}"),
            Request::Rebalance { .. } => f.write_str("rebalance the cluster"),
            Request::ChangeAccess { change, .. } => change.fmt(f),
            Request::ChangeQueues(change) => change.fmt(f),
            Request::AllocateProducerIds => f.write_str("allocate producer ids"),
            Request::RaiseLevel { .. } => f.write_str("raise the cluster's level"),
        }
    }
}

/// The change for the audit log.
impl fmt::Display for QueueChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let QueueChange { name, host, action } = self;
        match action {
            None => f.write_str("change queues"),
            Some(QueueAction::Configure(Configure { topic_id, set, unset, .. })) => {
                let topic = TopicId::from_slice(topic_id).unwrap_or(Topic::COORDINATORS_ID);
                write!(f, "configure queue {name:?} of topic {topic}: set {set:?}, unset {unset:?}")
            }
            Some(QueueAction::ConfigureGroup(GroupConfigs { set, unset })) => {
                write!(f, "configure group {name:?}: set {set:?}, unset {unset:?}")
            }
            Some(QueueAction::Delete(id)) => write!(f, "delete queue {name:?} with id {id}"),
            Some(QueueAction::Declare(it)) => {
                write!(f, "declare queue {name:?} in {host:?} on topic {}", it.topic)
            }
            Some(QueueAction::DeclareExchange(_)) => write!(f, "declare exchange {name:?} in {host:?}"),
            Some(QueueAction::DeleteExchange(())) => write!(f, "delete exchange {name:?} in {host:?}"),
            Some(QueueAction::Bind(it)) => {
                write!(f, "bind {:?} to {:?} in {host:?}", it.destination, it.source)
            }
            Some(QueueAction::Unbind(it)) => {
                write!(f, "unbind {:?} from {:?} in {host:?}", it.destination, it.source)
            }
        }
    }
}
