//! Changes of queues, of their records, and of AMQP's topology in words.

use super::arguments::{amqp_arguments, configs, list, quoted, set_and_unset};
use crate::queueing::QueuePartition;
use mq_model::controller::{Declare, QueueAction, QueueChange};
use mq_model::image::{Binding, DeclaredQueue, Exchange, Image, Topic};
use mq_model::queues::{ConditionalAction, ConditionalChange, Operation};
use mq_types::TopicId;

pub(super) fn queue_change(image: &Image, change: &QueueChange) -> String {
    let QueueChange { name, host, .. } = change;
    let Some(action) = &change.action else { return "change queues".to_owned() };
    match action {
        QueueAction::Configure(configure) => {
            let topic = TopicId::from_slice(&configure.topic_id).and_then(|id| image.topics.get(&id));
            let named = topic.map_or_else(|| format!("queue {}", quoted(name)), |topic| queue(topic, name));
            if configure.only_if_new {
                return format!("create {named} with configs {}", configs(&configure.set));
            }
            if configure.adds_successor {
                return format!("become a successor of the acting user of {named}");
            }
            let exists = topic.is_some_and(|topic| topic.queues.contains_key(name));
            let verb = match (exists, configure.takes_over) {
                (true, true) => "take over",
                (true, false) => "configure",
                (false, _) => "create",
            };
            format!("{verb} {named}: {}", set_and_unset(&configure.set, &configure.unset))
        }
        QueueAction::ConfigureGroup(change) => {
            format!("configure group {}: {}", quoted(name), set_and_unset(&change.set, &change.unset))
        }
        QueueAction::AddCompanion(add) if add.is_for_exchanges => {
            "keep the delayed messages of exchanges".to_owned()
        }
        QueueAction::AddCompanion(add) => {
            format!(
                "keep {} of topic {}",
                add.kind().contents(),
                image.topics.get(&add.topic()).map_or("(deleted)", |it| &it.name)
            )
        }
        QueueAction::KeepTopic(_) => format!("let topic {name} outlive its AMQP queue"),
        QueueAction::Delete(id) => deletion(image, name, *id),
        QueueAction::Declare(declare) => queue_declaration(declare, name, host),
        QueueAction::DeclareExchange(exchange) => exchange_declaration(exchange, name, host),
        QueueAction::DeleteExchange(()) => format!("delete {}", in_host("exchange", name, host)),
        QueueAction::Bind(it) => format!("bind {}", binding(it, "to", host)),
        QueueAction::Unbind(it) => format!("unbind {}", binding(it, "from", host)),
        QueueAction::SetHost(settings) | QueueAction::CreateHost(settings) => format!(
            "set vhost {}: default queue type {}, tags {}",
            quoted(host),
            quoted(&settings.default_queue_type),
            list(settings.tags.iter().map(|tag| quoted(tag)))
        ),
        QueueAction::DeleteHost(()) => {
            let queues_count = image.topology.hosts.get(host).map_or(0, |host| host.queues.len());
            format!("delete vhost {} with {queues_count} queues", quoted(host))
        }
        QueueAction::SetPolicy(policy) | QueueAction::CreatePolicy(policy) => format!(
            "set {}: pattern {}, for {}, priority {}, definition {}",
            in_host("policy", name, host),
            quoted(&policy.pattern),
            quoted(&policy.apply_to),
            policy.priority,
            amqp_arguments(&policy.definition)
        ),
        QueueAction::DeletePolicy(()) => format!("delete {}", in_host("policy", name, host)),
    }
}

fn queue_declaration(declare: &Declare, name: &str, host: &str) -> String {
    let queue = &declare.queue;
    let flags = flags([
        ("durable", queue.is_durable),
        ("exclusive", queue.owner.is_some()),
        ("auto-delete", queue.is_auto_delete),
    ]);
    format!(
        "declare {} on the {} topic {}: flags {flags}, arguments {}",
        in_host("queue", name, host),
        if queue.has_adopted_topic { "existing" } else { "new" },
        declare.topic,
        amqp_arguments(&queue.arguments)
    )
}

fn exchange_declaration(exchange: &Exchange, name: &str, host: &str) -> String {
    let flags = flags([
        ("durable", exchange.is_durable),
        ("internal", exchange.is_internal),
        ("auto-delete", exchange.is_auto_delete),
    ]);
    format!(
        "declare {}: type {}, flags {flags}, arguments {}",
        in_host("exchange", name, host),
        quoted(&exchange.kind),
        amqp_arguments(&exchange.arguments)
    )
}

/// What an operation does to the records of a queue. `None`: the operation only reads, or is a client's daily work.
pub(crate) fn records_change(of: &QueuePartition, operation: &Operation) -> Option<String> {
    let queue = || format!("{}/{}", queue(&of.queue.topic, &of.queue.group), of.partition);
    Some(match operation {
        Operation::Settle(it) => format!("cancel records of {}: offsets {}", queue(), list(&it.offsets)),
        Operation::Redrive(it) if it.offsets.is_empty() => format!("redrive {}: all dead letters", queue()),
        Operation::Redrive(it) => format!("redrive {}: offsets {}", queue(), list(&it.offsets)),
        Operation::ReleaseLocks(it) if it.offsets.is_empty() => format!("release locks of {}: all", queue()),
        Operation::ReleaseLocks(it) => format!("release locks of {}: offsets {}", queue(), list(&it.offsets)),
        Operation::Purge(true) => format!("purge {}: all dead letters", queue()),
        Operation::Purge(false) => format!("purge {}: all waiting records", queue()),
        Operation::ChangeIf(change) => conditional_change(change, &queue()),
        Operation::Restart(offset) => format!("restart {} at offset {offset}", queue()),
        Operation::Pull(_)
        | Operation::Acknowledge(_)
        | Operation::Describe(_)
        | Operation::Peek(_)
        | Operation::CountDiscards(_)
        | Operation::Discard(_)
        | Operation::WantFilter(_)
        | Operation::Recall(_)
        | Operation::Resolve(_)
        | Operation::RollBackProvisionally(_)
        | Operation::Borrow(_)
        | Operation::Lend(_)
        | Operation::FindJobs(_)
        | Operation::QueryJobs(_)
        | Operation::ChangeJob(_)
        | Operation::ReportProgress(_)
        | Operation::SetPrefetch(_) => return None,
    })
}

fn conditional_change(change: &ConditionalChange, queue: &str) -> String {
    let verb = match change.action() {
        ConditionalAction::Unknown => "change",
        ConditionalAction::Settle => "cancel records of",
        ConditionalAction::Redrive => "redrive",
        ConditionalAction::ReleaseLocks => "release locks of",
        ConditionalAction::PurgeDead => "purge dead letters of",
    };
    let conditions = [
        Some(if change.offsets.is_empty() {
            "all".to_owned()
        } else {
            format!("offsets {}", list(&change.offsets))
        }),
        (!change.versions.is_empty()).then(|| "if unchanged".to_owned()),
        change.as_of_ms.map(|at_ms| format!("as of the time {at_ms} ms")),
        change.filter.cause.map(|_| format!("with the cause {:?}", change.filter.cause())),
        change.filter.reason.as_ref().map(|reason| format!("with the reason {}", quoted(reason))),
    ];
    format!("{verb} {queue}: {}", Vec::from_iter(conditions.into_iter().flatten()).join(", "))
}

/// The AMQP queue on this topic, as its clients know it.
pub(super) fn amqp_queue(topic: &Topic) -> Option<String> {
    let info = topic.queues.get(DeclaredQueue::GROUP)?;
    Some(in_host("queue", &info.amqp_name, info.amqp_host.as_ref()?))
}

/// Ends with the name of the topic.
fn queue(topic: &Topic, group: &str) -> String {
    let declared = amqp_queue(topic).filter(|_| group == DeclaredQueue::GROUP);
    format!("{} of topic {}", declared.unwrap_or_else(|| format!("queue {}", quoted(group))), topic.name)
}

fn deletion(image: &Image, group: &str, id: u64) -> String {
    let topic = image.topics.values().find(|topic| topic.queues.get(group).is_some_and(|it| it.id == id));
    let Some(topic) = topic else { return format!("delete queue {} with id {id}", quoted(group)) };
    let purges = group == DeclaredQueue::GROUP && image.ends_with_amqp_queue(topic);
    format!("delete {}{}", queue(topic, group), if purges { ", and purge the topic" } else { "" })
}

fn binding(binding: &Binding, preposition: &str, host: &str) -> String {
    format!(
        "{} {} {preposition} {}: key {}, arguments {}",
        if binding.is_to_exchange { "exchange" } else { "queue" },
        quoted(&binding.destination),
        in_host("exchange", &binding.source, host),
        quoted(&binding.key),
        amqp_arguments(&binding.arguments)
    )
}

fn in_host(kind: &str, name: &str, host: &str) -> String {
    format!("{kind} {} in vhost {}", quoted(name), quoted(host))
}

fn flags(flags: [(&str, bool); 3]) -> String {
    list(flags.into_iter().filter_map(|(name, is_set)| is_set.then_some(name)))
}
