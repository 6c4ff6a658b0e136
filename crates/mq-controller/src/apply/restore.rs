//! The steps of a restore.
//!
//! The topics of a restore are *closed* while they are loaded: like those in the trash they have replicas and serve nobody,
//! but they hold on to their names. One command opens them all, so clients see the whole backup or nothing.

use super::allocation::{allocate_partitions, check_placement};
use super::amqp_topics::change_host;
use super::policies::{follow_policies, set_policy};
use super::topics::{check_name_free, remove_topic};
use crate::rejection::Rejection;
use mq_model::api::invalid;
use mq_model::controller::{ClosedQueue, ClosedTopic, FinishRestore, NewGaps};
use mq_model::image::identifiers::term_at;
use mq_model::image::{DeclaredQueue, Image, PartitionInfo, QueueInfo, Restore, Restored, Schedule, Topic};
use mq_model::old_levels::{CHANGED_DEFAULTS, UNIQUE_IDENTIFIERS};
use mq_types::{Term, TopicId, planted};
use std::collections::BTreeMap;
use std::sync::Arc;

pub(super) fn restore_with(image: &Image, token: u64) -> Result<&Restore, Rejection> {
    image
        .catalog
        .restore
        .as_ref()
        .filter(|it| it.token == token)
        .ok_or_else(|| refused("backup", "the restore has ended"))
}

pub(crate) fn begin_restore(image: &mut Image, restore: &Restore) -> Result<(), Rejection> {
    image.catalog.check_not_standby().map_err(Rejection::Archive)?;
    if image.catalog.restore.is_some() {
        return Err(refused(
            "backup",
            "another restore is in progress; wait for it, or run `mqctl backup restore --cancel`",
        ));
    }
    if restore.archive_id == image.catalog.archive_id && !image.catalog.keeps(restore.backup.id()) {
        return Err(refused(
            "backup",
            format_args!("backup {} has expired, or was not completed", restore.backup.number),
        ));
    }
    if let Some(name) = image.names.keys().next().filter(|_| restore.is_full()) {
        let problem = format_args!(
            "the cluster is not empty: it has topic {name:?}; restore into a new cluster, or restore single topics"
        );
        return Err(refused("backup", problem));
    }
    check_name_free(image, &restore.new_name)?;
    let catalog = Arc::make_mut(&mut image.catalog);
    catalog.restore = Some(restore.clone());
    catalog.promoted = None;
    catalog.restore_gaps.clear();
    Ok(())
}

pub(crate) fn add_gaps(image: &mut Image, new: &NewGaps) -> Result<(), Rejection> {
    restore_with(image, new.token)?;
    Arc::make_mut(&mut image.catalog).add_gaps(&new.gaps).map_err(Rejection::Archive)
}

pub(crate) fn add_closed_topic(image: &mut Image, closed: &ClosedTopic, at_ms: i64) -> Result<(), Rejection> {
    restore_with(image, closed.token)?;
    let (id, placement) = (topic_id(&closed.topic_id), closed.placement());
    if image.topics.contains_key(&id) || id == Topic::COORDINATORS_ID {
        return Ok(());
    }
    check_placement(image, &placement)?;
    let ClosedTopic { name, configs, replication_factor, charged_to, stored_below, ends, .. } =
        closed.clone();
    let replication_factor = replication_factor.max(placement[0].len() as u32);
    let mut partitions = allocate_partitions(image, 0, replication_factor, &placement);
    raise_terms(image, &mut partitions, Term(closed.base_term), at_ms);
    let restored = Some(Arc::new(Restored { stored_below, opened_at_ms: None, ends }));
    let queues = BTreeMap::new();
    let deleted_at_ms = Some(at_ms);
    image.topics.insert(Arc::new(Topic {
        id,
        name,
        configs,
        defaults: image.topic_defaults(),
        replication_factor,
        partitions,
        deleted_at_ms,
        queues,
        charged_to,
        restored,
        isolated_for: closed.isolated_for.clone().map(Arc::from),
        earlier_partition_counts: closed.earlier_partition_counts.clone(),
    }));
    Ok(())
}

/// Lets the new partitions of a closed topic begin above the terms of their originals, and at least in `term_min`.
pub(super) fn raise_terms(image: &Image, new: &mut [PartitionInfo], term_min: Term, at_ms: i64) {
    if image.has(UNIQUE_IDENTIFIERS) && !planted!("standby_reuses_terms") {
        for partition in new {
            partition.assignment.base_term = term_min.max(term_at(at_ms));
        }
    }
}

pub(crate) fn add_closed_queue(image: &mut Image, closed: &ClosedQueue) -> Result<(), Rejection> {
    let (topic_id, id) = (topic_id(&closed.topic_id), image.revision.next().0);
    if !image.topics.get(&topic_id).is_some_and(|topic| topic.is_closed()) {
        return Err(Rejection::UnknownTopic { topic_id });
    }

    image.topics.change_queues(topic_id, |queues| {
        queues.entry(closed.group.clone()).or_insert_with(|| QueueInfo { id, ..closed.info.clone() });
    });
    Ok(())
}

pub(crate) fn finish_restore(image: &mut Image, finish: &FinishRestore, at_ms: i64) -> Result<(), Rejection> {
    let is_full = restore_with(image, finish.token)?.is_full();
    let saved = Image::decode(&finish.saved).map_err(|error| refused("backup", error))?;
    let closed = Vec::from_iter(image.closed_topics().cloned());
    if let Some(taken) = closed.iter().find_map(|topic| image.topic(&topic.name)) {
        return Err(Rejection::NameTaken { name: taken.name.clone(), topic_id: taken.id });
    }
    if is_full {
        add_saved_hosts(image, &saved);
    }
    for topic in closed {
        image.names.insert(topic.name.clone(), topic.id);
        image.topics.change(topic.id, |topic| {
            topic.deleted_at_ms = None;
            topic.restored.iter_mut().for_each(|restored| Arc::make_mut(restored).opened_at_ms = Some(at_ms));
        });
        note_inherited_ends(image, &topic);
        declare_again(image, &saved, &topic);
    }
    if is_full {
        add_saved(image, &saved);
    }
    super::schedules::add_saved(image, &saved);
    let catalog = Arc::make_mut(&mut image.catalog);
    catalog.restore = None;
    catalog.finished_restore = finish.token;
    if let Some(schedule) = finish.schedule
        && !catalog.is_scheduled()
    {
        catalog.schedule = Schedule { since_ms: at_ms, ..schedule };
    }
    Ok(())
}

/// Clients that have read the original come with its leader epochs, and must be told where the two logs diverge.
fn note_inherited_ends(image: &mut Image, closed: &Topic) {
    if image.has(UNIQUE_IDENTIFIERS) {
        image.topics.change(closed.id, |topic| {
            for partition in &mut topic.partitions {
                partition.assignment.inherited_end = closed.restored_end(partition.id.0);
            }
        });
    }
}

/// Makes a topic the AMQP queue that it was, with its bindings to the exchanges that exist.
fn declare_again(image: &mut Image, saved: &Image, topic: &Topic) {
    let Some(QueueInfo { amqp_host: Some(host), amqp_name: name, .. }) =
        topic.queues.get(DeclaredQueue::GROUP)
    else {
        return;
    };
    let Some(queue) = saved.topology.queue(host, name).filter(|_| image.topology.queue(host, name).is_none())
    else {
        return image.topics.change(topic.id, |topic| drop(topic.queues.remove(DeclaredQueue::GROUP)));
    };
    let saved_host = &saved.topology.hosts[host];
    let bindings = saved_host.bindings.to_queue(name);
    change_host(image, host, |host| {
        // No client could reach the queue in a host that was deleted since.
        host.settings = host.settings.take().or_else(|| saved_host.settings.clone());
        host.queues
            .insert(name.clone(), DeclaredQueue { topic_id: topic.id.0.to_vec().into(), ..queue.clone() });
        bindings.into_iter().for_each(|binding| host.bind(&binding));
    });
    follow_policies(image, host, name, saved_host.policy_of(queue));
}

/// Adds the saved virtual hosts and their policies. They come before the queues, which would otherwise lose their policies.
fn add_saved_hosts(image: &mut Image, saved: &Image) {
    for (host, old) in &saved.topology.hosts {
        change_host(image, host, |host| {
            host.settings = host.settings.take().or_else(|| old.settings.clone());
        });
        for (name, policy) in old.policies.iter() {
            if image.topology.hosts.get(host).is_none_or(|host| !host.policies.contains_key(name)) {
                set_policy(image, host, name, Some(policy));
            }
        }
    }
}

/// Adds all that belongs to no topic. What this cluster has stays, so its administrator is not locked out.
fn add_saved(image: &mut Image, saved: &Image) {
    if image.has(UNIQUE_IDENTIFIERS) && !planted!("standby_reuses_producer_ids") {
        image.next_producer_id = image.next_producer_id.max(saved.next_producer_id);
    }
    for (name, old) in &saved.topology.hosts {
        change_host(image, name, |host| {
            for (name, exchange) in old.exchanges.iter() {
                if !host.exchanges.contains_key(name) {
                    host.exchanges.insert(name.clone(), exchange.clone());
                }
            }
            old.bindings.iter().for_each(|binding| host.bind(binding));
        });
    }
    for (group, configs) in &saved.group_configs {
        image.group_configs.entry(group.clone()).or_insert_with(|| configs.clone());
    }
    if let Some(defaults) = saved.broker_configs.get(&None).filter(|_| image.has(CHANGED_DEFAULTS)) {
        let own = Arc::make_mut(&mut image.broker_configs).entry(None).or_default();
        *own = defaults.clone().into_iter().chain(std::mem::take(own)).collect();
        image.spread_topic_defaults();
    }
    if !saved.access.users.is_empty() {
        image.access = Arc::new(image.access.with_saved(&saved.access));
    }
}

pub(crate) fn cancel_restore(image: &mut Image) -> Result<(), Rejection> {
    if image.catalog.restore.is_none() {
        return Err(refused("backup", "no restore is in progress"));
    }
    for id in Vec::from_iter(image.closed_topics().map(|topic| topic.id)) {
        remove_topic(image, id);
    }
    let catalog = Arc::make_mut(&mut image.catalog);
    catalog.restore = None;
    catalog.restore_gaps.clear();
    Ok(())
}

pub(crate) fn topic_id(bytes: &[u8]) -> TopicId {
    TopicId::from_slice(bytes).unwrap_or(Topic::COORDINATORS_ID)
}

pub(super) fn refused(field: &'static str, problem: impl std::fmt::Display) -> Rejection {
    Rejection::Archive(invalid(field, problem))
}
