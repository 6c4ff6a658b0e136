//! Compares the topic defaults, topics and queues of a state file with those of the cluster.

use super::StatePlan;
use super::actions::{ConfigChange, StateAction};
use super::export::is_exported;
use crate::place::Place;
use mq_broker::BrokerSession;
use mq_broker::config::{ConfigError, GroupConfig, QueueConfig, TopicConfig};
use mq_broker::controller::Request;
use mq_broker::image::{DeclaredQueue, Image, QUEUES_PER_TOPIC_MAX_COUNT, Topic};
use mq_notation::state_file::{self as file, Configs, Spanned};
use mq_types::name::check_group_name;
use std::collections::BTreeMap;

type ConfigMap = BTreeMap<String, String>;

/// The config of a queue that only its creation can set.
const START: &str = "start";

pub(super) fn plan(plan: &mut StatePlan<'_>, session: &BrokerSession) {
    let (image, limits) = (session.image(), session.settings().controller);
    plan_defaults(plan, &image);

    let mut partitions_counts = BTreeMap::new();
    let mut partitions_count = image.partition_count();
    for topic in &plan.file.topics {
        let name = topic.name.get_ref();
        let Some(place) = plan.begin("topics", name, &topic.name) else { continue };
        let existing = image.topic(name);
        match existing {
            Some(existing) => alter_topic(plan, &place, topic, existing),
            None => create_topic(plan, &place, topic, session),
        }

        let before = existing.map_or(0, |topic| topic.partitions.len());
        let default = if existing.is_some() { 0 } else { limits.partitions_default_count };
        let after = before.max(topic.partitions.as_ref().map_or(default, |it| *it.get_ref()) as usize);
        partitions_counts.insert(name, after);
        let limit = (limits.partitions_per_cluster_max as usize, "limits.cluster_partitions_max");
        add_within(plan, &place, &mut partitions_count, after - before, limit);
    }

    let mut queue_partitions_count = image.topics.queue_partition_count();
    let mut queues_counts = BTreeMap::new();
    for queue in &plan.file.queues {
        let (name, existing) = (queue.topic.get_ref(), image.topic(queue.topic.get_ref()));
        let Some(place) = plan.begin("queues", &format!("{name} {}", queue.group.get_ref()), &queue.topic)
        else {
            continue;
        };
        let Some(added) = partitions_counts.get(name).copied().or(existing.map(|it| it.partitions.len()))
        else {
            plan.report.problem(&place, &"neither the file nor the cluster has this topic");
            continue;
        };
        if existing.is_none_or(|topic| !topic.queues.contains_key(queue.group.get_ref())) {
            let limit = (limits.queue_partitions_max as usize, "limits.queue_partitions_max");
            add_within(plan, &place, &mut queue_partitions_count, added, limit);
            let count = queues_counts.entry(name).or_insert(existing.map_or(0, |topic| topic.queues.len()));
            add_within(plan, &place, count, 1, (QUEUES_PER_TOPIC_MAX_COUNT, "queues per topic"));
        }
        configure_queue(plan, &place, queue, &image);
    }

    report_unlisted(plan, &image);
}

fn plan_defaults(plan: &mut StatePlan<'_>, image: &Image) {
    let before = image.topic_defaults();
    let Some(defaults) = &plan.file.topic_defaults else {
        return before
            .iter()
            .for_each(|(key, value)| plan.report.not_listed(&format_args!("topic default {key}={value}")));
    };

    let place = plan.place("topic_defaults", "*", defaults);
    let stated = read_configs(plan, ("topic_defaults", "*"), defaults.get_ref(), TopicConfig::check);
    let (change, lines) = difference("topic defaults", &before, &stated);
    if !lines.is_empty() {
        plan.add(&place, StateAction::TopicDefaults(change), lines);
    }
}

/// Reports the topics and queues that an export would have and the file lacks.
fn report_unlisted(plan: &mut StatePlan<'_>, image: &Image) {
    for topic in image.names.values().map(|id| &image.topics[id]).filter(|topic| is_exported(image, topic)) {
        if !plan.has("topics", &topic.name) {
            plan.report.not_listed(&format_args!("topic {}", topic.name));
        }
        for group in topic.queues.keys().filter(|group| *group != DeclaredQueue::GROUP) {
            let name = format!("{} {group}", topic.name);
            if !plan.has("queues", &name) {
                plan.report.not_listed(&format_args!("queue {name}"));
            }
        }
    }
}

/// The configs of a topic or queue after the file is applied. An entry without `configs` leaves them to other tools, so
/// they are kept, and reported like objects that the file lacks.
fn resulting(
    plan: &mut StatePlan<'_>,
    subject: &str,
    before: ConfigMap,
    stated: Option<ConfigMap>,
) -> ConfigMap {
    stated.unwrap_or_else(|| {
        for (key, value) in &before {
            plan.report.not_listed(&format_args!("{subject}: {key}={value}"));
        }
        before
    })
}

/// Reports the item with which a count exceeds its limit. The controller checks each item only by itself.
pub(super) fn add_within(
    plan: &mut StatePlan<'_>,
    place: &Place,
    count: &mut usize,
    added: usize,
    (count_max, limit): (usize, &str),
) {
    let before = std::mem::replace(count, *count + added);
    if before <= count_max && *count > count_max {
        plan.report.problem(
            place,
            &format_args!("from this item on, the file exceeds the limit of {count_max} ({limit})"),
        );
    }
}

/// The valid configs of an item. The others are reported with their own lines.
fn read_configs(
    plan: &mut StatePlan<'_>,
    (section, name): (&'static str, &str),
    configs: &Configs,
    check: impl Fn(&str, &str) -> Result<(), ConfigError>,
) -> ConfigMap {
    let mut valid = ConfigMap::new();
    for (key, value) in &configs.0 {
        let (place, key) = (plan.place(section, name, key), key.get_ref());
        if plan.check(&place, check(key, value)).is_some()
            && valid.insert(key.clone(), value.clone()).is_some()
        {
            plan.report.problem(&place, &format_args!("{key} is set twice"));
        }
    }
    valid
}

/// The change from some configs to others, and a line for each config that it concerns.
fn difference(subject: &str, before: &ConfigMap, after: &ConfigMap) -> (ConfigChange, Vec<String>) {
    let (mut change, mut lines) = (ConfigChange::default(), Vec::new());
    for (key, value) in after.iter().filter(|(key, value)| before.get(*key) != Some(value)) {
        let old = before.get(key).map_or("the default", String::as_str);
        lines.push(format!("~ {subject}: {key} from {old} to {value}"));
        change.set.insert(key.clone(), value.clone());
    }
    for (key, old) in before.iter().filter(|(key, _)| !after.contains_key(*key)) {
        lines.push(format!("~ {subject}: {key} from {old} to the default"));
        change.unset.push(key.clone());
    }
    (change, lines)
}

fn creation(subject: &str, properties: impl Iterator<Item = String>, configs: &ConfigMap) -> [String; 1] {
    let all = Vec::from_iter(properties.chain(configs.iter().map(|(key, value)| format!("{key}={value}"))));
    [if all.is_empty() { format!("+ {subject}") } else { format!("+ {subject}: {}", all.join(", ")) }]
}

fn create_topic(plan: &mut StatePlan<'_>, place: &Place, topic: &file::Topic, session: &BrokerSession) {
    let name = topic.name.get_ref();
    let configs =
        topic.configs.as_ref().map(|it| read_configs(plan, ("topics", name), it, TopicConfig::check));
    let configs = configs.unwrap_or_default();
    let [partition_count, factor] =
        [&topic.partitions, &topic.replication_factor].map(|it| it.as_ref().map(|it| *it.get_ref()));
    let properties = [("partitions", partition_count), ("replication_factor", factor)];
    let properties = properties.into_iter().filter_map(|(key, number)| Some(format!("{key}={}", number?)));
    let changes = creation(&format!("topic {name}"), properties, &configs);

    // Only the default may exceed the number of brokers, so that one file serves a single broker and a cluster.
    let replication_factor =
        factor.filter(|factor| *factor != session.settings().controller.replication_factor_default);
    let (name, topic_id) = (name.clone(), session.new_topic_id());
    let request = Request::CreateTopic {
        name,
        topic_id,
        partition_count,
        replication_factor,
        configs,
        validate_only: false,
    };
    plan.add(place, StateAction::Topic(request), changes);
}

fn alter_topic(plan: &mut StatePlan<'_>, place: &Place, topic: &file::Topic, existing: &Topic) {
    let (name, subject) = (&existing.name, format!("topic {}", existing.name));
    let differing =
        |wanted: &Option<Spanned<u32>>, present: u32| wanted.clone().filter(|it| *it.get_ref() != present);
    if let Some(wanted) = differing(&topic.replication_factor, existing.replication_factor) {
        let problem = format_args!(
            "the topic has a replication factor of {}, which a state file cannot change; write that or remove the key, and \
             change the replicas with `mqctl partition move`",
            existing.replication_factor
        );
        plan.report.problem(&plan.place("topics", name, &wanted), &problem);
    }
    if let Some(wanted) = differing(&topic.partitions, existing.partitions.len() as u32) {
        let (name, partition_count) = (name.clone(), *wanted.get_ref());
        let change =
            format!("~ {subject}: partitions from {} to {partition_count}", existing.partitions.len());
        let place = plan.place("topics", &name, &wanted);
        let request = Request::AddPartitions {
            name,
            topic_id: Some(existing.id),
            partition_count,
            validate_only: false,
        };
        plan.add(&place, StateAction::Topic(request), [change]);
    }

    let stated =
        topic.configs.as_ref().map(|it| read_configs(plan, ("topics", name), it, TopicConfig::check));
    let configs = resulting(plan, &subject, existing.configs.clone(), stated);
    if configs != existing.configs {
        let (ConfigChange { set, unset }, changes) = difference(&subject, &existing.configs, &configs);
        let request = Request::AlterTopicConfigs {
            name: name.clone(),
            topic_id: Some(existing.id),
            set,
            unset,
            validate_only: false,
        };
        plan.add(place, StateAction::Topic(request), changes);
    }
}

fn configure_queue(plan: &mut StatePlan<'_>, place: &Place, queue: &file::Queue, image: &Image) {
    let (topic, group) = (queue.topic.get_ref(), queue.group.get_ref());
    plan.check(&plan.place("queues", group, &queue.group), check_group_name(group));
    if group == DeclaredQueue::GROUP {
        return plan
            .report
            .problem(place, &"AMQP queues are declared by their clients, or by RabbitMQ definitions");
    }
    let before = image.topic(topic).and_then(|topic| topic.queues.get(group)).map(|queue| &queue.configs);
    let check = |key: &str, value: &str| QueueConfig::check(&[(key.to_owned(), value.to_owned())].into());
    let stated = queue
        .configs
        .as_ref()
        .map(|it| read_configs(plan, ("queues", &format!("{topic} {group}")), it, check));

    let subject = format!("queue {topic} {group}");
    let (configs, changes) = match before {
        None => {
            let set = stated.unwrap_or_default();
            plan.check(place, QueueConfig::check(&set));
            plan.check(place, QueueConfig::check_honoured(&set, &set));
            let changes = creation(&subject, std::iter::empty(), &set).into();
            (ConfigChange { set, unset: Vec::new() }, changes)
        }
        Some(before) => {
            // The configs of a group reach all its queues, and a state file does not manage them.
            let inherited = GroupConfig::for_queues(&image.configs_of_group(group));
            let mut after = ConfigMap::from_iter(
                inherited.into_iter().filter(|(key, value)| before.get(key) == Some(value)),
            );
            // Unsetting `start` would not move the queue, and would hide where it has started.
            after.extend(before.get(START).map(|start| (START.to_owned(), start.clone())));
            let mut managed = before.clone();
            managed.retain(|key, _| !after.contains_key(key));
            after.extend(resulting(plan, &subject, managed, stated));
            plan.check(place, QueueConfig::check(&after));
            let (change, lines) = difference(&subject, before, &after);
            plan.check(place, QueueConfig::check_honoured(&change.set, &after));
            (change, lines)
        }
    };

    plan.check(place, QueueConfig::features(&configs.set).try_for_each(|feature| image.require(feature)));
    match QueueConfig::dead_letter_topic(&configs.set) {
        Some(target) if target == topic => {
            plan.report.problem(place, &"dead.letter.topic names the queue's own topic");
        }
        Some(target) if image.topic(target).is_none() && !plan.has("topics", target) => {
            plan.report.problem(
                place,
                &format_args!("neither the file nor the cluster has the dead.letter.topic {target:?}"),
            );
        }
        _ => {}
    }
    if !changes.is_empty() {
        plan.add(place, StateAction::Queue { topic: topic.clone(), group: group.clone(), configs }, changes);
    }
}
