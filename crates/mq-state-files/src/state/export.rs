//! Writes the state of the cluster as a state file. Passwords cannot be exported, since only keys are stored.

use super::plan_schedules::timing_entries;
use super::resource;
use crate::import::{catch_up_as_administrator, on_own_thread};
use futures::future::BoxFuture;
use mq_broker::access::{Access, Origin, Quota};
use mq_broker::api::Error;
use mq_broker::image::{DeclaredQueue, Image, Topic};
use mq_broker::schedules::{ScheduleDefinition, ScheduleHeader};
use mq_broker::{BrokerSession, VisibleSchedule};
use mq_notation::json_record::encode_hex;
use mq_notation::state_file::quoted;
use std::collections::{BTreeMap, BTreeSet};

const HEADING: &str = "# The state of an mq cluster, for `mqctl apply`. To set a user's password, add password_file or password_env.\n";

/// The cluster's topic defaults, topics, queues, schedules, roles, users, ACLs and quotas.
///
/// # Errors
/// The client is no administrator.
pub fn export_state(session: &BrokerSession) -> BoxFuture<'_, Result<String, Error>> {
    Box::pin(async move {
        catch_up_as_administrator(session).await?;
        on_own_thread(session, |session| {
            let mut text = HEADING.to_owned();
            write_topics(&mut text, &session.image());
            for schedule in session.schedules().visible() {
                write_schedule(&mut text, &schedule);
            }
            write_access(&mut text, &*session.access().all_to_describe()?);
            Ok(text)
        })
        .await
    })
}

fn write_table<'a>(text: &mut String, header: &str, entries: impl IntoIterator<Item = (&'a str, String)>) {
    text.extend(["\n", header, "\n"]);
    entries.into_iter().for_each(|(key, value)| text.extend([key, " = ", &value, "\n"]));
}

fn inline_table(entries: impl Iterator<Item = (String, String)>) -> String {
    let entries = Vec::from_iter(entries.map(|(key, value)| format!("{key} = {value}")));
    if entries.is_empty() { "{}".to_owned() } else { format!("{{ {} }}", entries.join(", ")) }
}

fn configs(configs: &BTreeMap<String, String>) -> String {
    inline_table(configs.iter().map(|(key, value)| (quoted(key), quoted(value))))
}

fn list<'a>(texts: impl IntoIterator<Item = &'a String>) -> String {
    format!("[{}]", Vec::from_iter(texts.into_iter().map(|text| quoted(text))).join(", "))
}

/// The topics that the broker creates for AMQP queues and other purposes are left out.
pub(super) fn is_exported(image: &Image, topic: &Topic) -> bool {
    let is_of_amqp =
        topic.isolated_for.is_some() || image.declared_queue(topic).is_some_and(|it| !it.has_adopted_topic);
    !is_of_amqp && !topic.is_companion() && !topic.is_closed()
}

fn write_topics(text: &mut String, image: &Image) {
    let defaults =
        Vec::from_iter(image.topic_defaults().iter().map(|(key, value)| (quoted(key), quoted(value))));
    write_table(text, "[topic_defaults]", defaults.iter().map(|(key, value)| (key.as_str(), value.clone())));

    let topics = image.names.values().map(|id| &image.topics[id]).filter(|topic| is_exported(image, topic));
    for topic in topics {
        let entries = [
            ("name", quoted(&topic.name)),
            ("partitions", topic.partitions.len().to_string()),
            ("replication_factor", topic.replication_factor.to_string()),
            ("configs", configs(&topic.configs)),
        ];
        write_table(text, "[[topics]]", entries);
        for (group, queue) in topic.queues.iter().filter(|(group, _)| *group != DeclaredQueue::GROUP) {
            let entries = [
                ("topic", quoted(&topic.name)),
                ("group", quoted(group)),
                ("configs", configs(&queue.configs)),
            ];
            write_table(text, "[[queues]]", entries);
        }
    }
}

fn write_schedule(text: &mut String, visible: &VisibleSchedule) {
    let definition = &visible.schedule.definition;
    let mut entries = vec![("name", quoted(&definition.name)), ("topic", quoted(&definition.topic))];
    entries.extend(timing_entries(definition));
    if visible.schedule.is_paused {
        entries.push(("paused", "true".to_owned()));
    }

    // Without this mark, the entry would stand for a null record, and replace the real one.
    if visible.is_record_hidden {
        entries.push(("record_hidden", "true # the exporting user may not read the topic".to_owned()));
    } else {
        entries.extend(record_entries(definition));
    }
    write_table(text, "[[schedules]]", entries);
}

fn record_entries(definition: &ScheduleDefinition) -> Vec<(&'static str, String)> {
    let mut entries = Vec::new();
    entries.extend(definition.key.as_deref().map(|key| bytes_entry("key", "key_hex", key)));
    entries.extend(definition.value.as_deref().map(value_entry));
    if !definition.headers.is_empty() {
        let headers = Vec::from_iter(definition.headers.iter().map(header_table));
        entries.push(("headers", format!("[{}]", headers.join(", "))));
    }
    entries
}

fn header_table(header: &ScheduleHeader) -> String {
    let entries = [Some(("key", quoted(&header.key))), header.value.as_deref().map(value_entry)];
    inline_table(entries.into_iter().flatten().map(|(key, value)| (key.to_owned(), value)))
}

fn value_entry(value: &[u8]) -> (&'static str, String) {
    bytes_entry("value", "value_hex", value)
}

fn bytes_entry(text_key: &'static str, hex_key: &'static str, bytes: &[u8]) -> (&'static str, String) {
    match str::from_utf8(bytes) {
        Ok(text) => (text_key, quoted(text)),
        Err(_) => (hex_key, quoted(&encode_hex(bytes))),
    }
}

fn limits(quota: Quota) -> [(&'static str, String); 4] {
    [
        ("bytes_in", quota.bytes_in_per_second),
        ("bytes_out", quota.bytes_out_per_second),
        ("requests", quota.requests_per_second),
        ("connections", quota.connections_per_second),
    ]
    .map(|(key, limit)| (key, limit.to_string()))
}

fn write_access(text: &mut String, access: &Access) {
    access.roles.iter().for_each(|role| write_table(text, "[[roles]]", [("name", quoted(role))]));
    for (name, user) in &access.users {
        let kind = if user.is_placeholder() {
            ("kafka_principal", "true".to_owned())
        } else {
            ("roles", list(&user.roles))
        };
        let quota =
            inline_table(user.quota.into_iter().flat_map(limits).map(|(key, limit)| (key.to_owned(), limit)));
        write_table(text, "[[users]]", [("name", quoted(name)), kind, ("quota", quota)]);
    }

    let mut acls = BTreeMap::<_, [BTreeSet<String>; 2]>::new();
    for rule in access.rules.iter() {
        let resource = resource::write(&rule.resource);
        let operations =
            acls.entry((&rule.subject, resource, &rule.host, rule.origin() == Origin::Kafka)).or_default();
        operations[usize::from(rule.deny)].insert(rule.operation().to_string());
    }
    for ((principal, resource, host, is_from_kafka), [allowed, denied]) in acls {
        let entries = [
            Some(("principal", quoted(principal))),
            Some(("resource", quoted(&resource))),
            (!allowed.is_empty()).then(|| ("allow", list(&allowed))),
            (!denied.is_empty()).then(|| ("deny", list(&denied))),
            (!host.is_empty()).then(|| ("host", quoted(host))),
            is_from_kafka.then(|| ("kafka", "true".to_owned())),
        ];
        write_table(text, "[[acls]]", entries.into_iter().flatten());
    }
    if let Some(quota) = access.default_quota {
        write_table(text, "[default_quota]", limits(quota));
    }
}
