//! Stores whose share of a limit something takes. Only the leader judges whether there is room: see `shares`.

use super::topics::live_topic_mut;
use crate::command::{ClusterCommand, Command};
use mq_model::controller::{QueueAction, QueueChange};
use mq_model::image::Image;
use mq_types::TopicId;
use std::sync::Arc;

/// Stores the user with what a command, which was just applied, has created or enlarged.
pub(crate) fn store_charge(image: &mut Image, user: &str, command: &Command) {
    let charged_to = match command {
        Command::CreateTopic { topic_id, .. } | Command::AddPartitions { topic_id, .. } => {
            live_topic_mut(image, *topic_id).ok().map(|topic| &mut topic.charged_to)
        }
        Command::Cluster(ClusterCommand::ChangeQueues(change)) => {
            if let Some(QueueAction::Declare(declare)) = &change.action
                && !declare.queue.has_adopted_topic
                && let Ok(topic) = live_topic_mut(image, declare.queue.topic())
            {
                user.clone_into(&mut topic.charged_to);
            }
            charge_in_topology(image, user, change);
            charged_to_mut(image, change)
        }
        _ => None,
    };
    if let Some(charged_to) = charged_to {
        user.clone_into(charged_to);
    }
}

/// Where the user is stored for what this change creates outside the topology.
fn charged_to_mut<'a>(image: &'a mut Image, change: &QueueChange) -> Option<&'a mut String> {
    let name = &change.name;
    match change.action.as_ref()? {
        QueueAction::Configure(configure) => {
            let topic = live_topic_mut(image, TopicId::from_slice(&configure.topic_id)?).ok()?;
            Some(&mut topic.queues.get_mut(name)?.charged_to)
        }
        QueueAction::AddCompanion(add) => {
            let id = image.companion(add.topic(), add.kind())?.id;
            Some(&mut live_topic_mut(image, id).ok()?.charged_to)
        }
        QueueAction::ConfigureGroup(_) => Some(&mut image.group_configs.get_mut(name)?.charged_to),
        _ => None,
    }
}

fn charge_in_topology(image: &mut Image, user: &str, QueueChange { name, host, action, .. }: &QueueChange) {
    let Some(host) = Arc::make_mut(&mut image.topology).hosts.get_mut(host) else { return };
    match action {
        Some(QueueAction::Declare(_)) => {
            host.queues.change(name, |it| user.clone_into(&mut it.charged_to));
        }
        Some(QueueAction::DeclareExchange(_)) => {
            host.exchanges.change(name, |it| user.clone_into(&mut it.charged_to));
        }
        Some(QueueAction::Bind(binding)) => host.charge_binding(binding, user),
        _ => {}
    }
}
