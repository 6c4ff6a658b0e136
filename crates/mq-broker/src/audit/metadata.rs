//! Requests to the controller in words.

use super::arguments::{configs, cut, list, set_and_unset};
use super::queues::{amqp_queue, queue_change};
use mq_model::controller::{ArchiveAction, RecoverPartition, Request};
use mq_model::image::{BrokerConfigs, Image};
use mq_model::schedules::{ScheduleAction, ScheduleChange, ScheduleDefinition};
use mq_node::partition_name;
use mq_types::{QuorumId, ReplicaId, TopicId};

/// What a request to the controller is about to do.
pub(super) fn metadata_change(image: &Image, request: &Request) -> String {
    match request {
        Request::CreateTopic {
            name, topic_id, partition_count, replication_factor, configs: set, ..
        } => {
            let or_default = |count: &Option<u32>| count.map_or("default".to_owned(), |it| it.to_string());
            format!(
                "create topic {} with id {topic_id}, partitions {}, replication factor {} and configs {}",
                cut(name),
                or_default(partition_count),
                or_default(replication_factor),
                configs(set)
            )
        }
        Request::AlterTopicConfigs { name, set, unset, .. } => {
            format!("alter {}: {}", topic(image, name), set_and_unset(set, unset))
        }
        Request::AddPartitions { name, partition_count, .. } => {
            format!("raise {} to {partition_count} partitions", topic(image, name))
        }
        Request::Placed { request, placement } => {
            format!("{}, on brokers {}", metadata_change(image, request), list(placement.iter().map(list)))
        }
        Request::Charged { request, .. } => metadata_change(image, request),
        Request::DeleteTopic { name, topic_id, purge, .. } => {
            let id = topic_id.filter(|_| name.is_empty());
            let named = id.map_or_else(|| topic(image, name), |id| topic_with_id(image, id));
            format!("{} {named}", if *purge { "purge" } else { "delete" })
        }
        Request::RestoreTopic { topic_id } => format!("restore {}", topic_with_id(image, *topic_id)),
        Request::ReassignPartition { topic, partition, brokers, .. } => {
            format!("move {}/{partition} to brokers {}", cut(topic), list(brokers))
        }
        Request::ConfigureBroker { change: BrokerConfigs { broker, set, unset }, .. } => {
            let brokers = broker.map_or("all brokers".to_owned(), |broker| format!("broker {broker}"));
            format!("configure {brokers}: {}", set_and_unset(set, unset))
        }
        Request::DrainBroker { broker, leaders_only, .. } => {
            format!(
                "drain broker {broker} of {}",
                if *leaders_only { "leaders" } else { "leaders and replicas" }
            )
        }
        Request::UndrainBroker { broker, .. } => format!("undrain broker {broker}"),
        Request::RemoveBroker { broker, .. } => format!("remove broker {broker}"),
        Request::Rebalance { .. } => "rebalance the cluster".to_owned(),
        Request::RaiseLevel { level, .. } => {
            let to = level.map_or("the newest that all brokers support".to_owned(), |it| it.to_string());
            format!("raise the cluster's level from {} to {to}", image.level)
        }
        Request::ChangeAccess { change, .. } => change.to_string(),
        Request::ChangeArchive { change, .. } => archive_change(change.action.as_ref()),
        Request::ChangeQueues(change) => queue_change(image, change),
        Request::ChangeSchedule { change, .. } => schedule_change(change),
        Request::RecoverPartition { recovery, .. } => partition_recovery(image, recovery),
        Request::RecordCuts(_) => "record the cuts of a repair".to_owned(),
        Request::CreateCoordinators => "create the coordinators".to_owned(),
        Request::AllocateProducerIds => "allocate producer ids".to_owned(),
    }
}

/// The record is left out, because readers of the audit log need not be allowed to read the topic.
fn schedule_change(change: &ScheduleChange) -> String {
    let ScheduleDefinition { name, topic, cron, every_ms, zone, .. } = &change.definition;
    let subject = format!("schedule {} of topic {}", cut(name), cut(topic));
    match change.action {
        Some(ScheduleAction::Set(_) | ScheduleAction::Create(_)) if cron.is_empty() => {
            format!("set {subject} to every {every_ms} ms")
        }
        Some(ScheduleAction::Set(_) | ScheduleAction::Create(_)) => {
            format!("set {subject} to cron {cron:?} in zone {zone:?}")
        }
        Some(ScheduleAction::Pause(true)) => format!("pause {subject}"),
        Some(ScheduleAction::Pause(false)) => format!("resume {subject}"),
        Some(ScheduleAction::Delete(())) | None => format!("delete {subject}"),
    }
}

fn partition_recovery(image: &Image, recovery: &RecoverPartition) -> String {
    let name = partition_name(image, QuorumId(recovery.quorum))
        .unwrap_or_else(|| format!("quorum {}", recovery.quorum));
    match recovery.survivor {
        Some(id) => format!(
            "recover {name} from its replica on broker {}, with high watermark {}",
            ReplicaId(id).broker(),
            recovery.cut_offset
        ),
        None => format!("give up {name} with all its records"),
    }
}

/// The topic of an AMQP queue may have a name that nobody has chosen, so the queue is named too.
fn topic(image: &Image, name: &str) -> String {
    match image.topic(name).and_then(|topic| amqp_queue(topic)) {
        Some(queue) => format!("topic {name} ({queue})"),
        None => format!("topic {}", cut(name)),
    }
}

/// Several topics in the trash may have one name.
fn topic_with_id(image: &Image, id: TopicId) -> String {
    match image.topics.get(&id) {
        Some(topic) => format!("topic {} with id {id}", topic.name),
        None => format!("topic {id}"),
    }
}

/// The name of a topic, or its id if the image does not have it.
pub(super) fn topic_name(image: &Image, id: TopicId) -> String {
    image.topics.get(&id).map_or_else(|| id.to_string(), |topic| topic.name.clone())
}

fn archive_change(action: Option<&ArchiveAction>) -> String {
    match action {
        Some(ArchiveAction::Want(name)) => format!("create backup {}", cut(name)),
        Some(ArchiveAction::Delete(name)) => format!("delete backup {}", cut(name)),
        Some(ArchiveAction::Schedule(it)) => {
            format!("schedule backups every {} ms, kept for {} ms", it.every_ms, it.keep_ms)
        }
        Some(ArchiveAction::BeginRestore(it)) if it.standby.is_some() => {
            let replaces = it.standby.as_ref().is_some_and(|standby| standby.replaces_cluster);
            let how = if replaces { ", and delete all topics" } else { "" };
            format!("become a standby of archive {}{how}", cut(&it.archive_id))
        }
        Some(ArchiveAction::Promote(it)) => {
            let how = if it.accepts_incomplete { ", even if incomplete" } else { "" };
            let fence = if it.fences { ", and fence the former primary" } else { "" };
            format!("promote the standby{how}{fence}")
        }
        Some(ArchiveAction::FencePredecessor(())) => "fence the former primary".to_owned(),
        Some(ArchiveAction::HandOver(_)) => "hand over to the standby".to_owned(),
        Some(ArchiveAction::CancelHandOver(())) => "cancel the hand-over".to_owned(),
        Some(ArchiveAction::BeginRestore(it)) => {
            let what = if it.is_full() {
                "the cluster".to_owned()
            } else {
                format!("topic {} as {}", it.topic, it.new_name)
            };
            let how = if it.skips_damage { ", past damage" } else { "" };
            format!("restore {what} from backup {} of archive {}{how}", it.backup.number, cut(&it.archive_id))
        }
        Some(ArchiveAction::CancelRestore(())) => "cancel the restore".to_owned(),
        Some(ArchiveAction::Claimed(())) => "claim the archive".to_owned(),
        Some(ArchiveAction::Adopt(it)) => format!("adopt {} backups", it.backups.len()),
        Some(ArchiveAction::Forget(it)) => format!("give up {} backups and saved lists", it.backups.len()),
        _ => "change the archive".to_owned(),
    }
}
