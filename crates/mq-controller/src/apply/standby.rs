//! The commands of a standby: a restore whose closed topics follow one backup after another, until it is promoted.

use super::allocation::{allocate_partitions, check_placement};
use super::amqp_topics::undeclare_queue;
use super::restore::{
    add_closed_queue, add_closed_topic, begin_restore, finish_restore, raise_terms, refused, restore_with,
    topic_id,
};
use super::topics::{delete_topic, remove_topic};
use crate::rejection::Rejection;
use mq_model::access::Mode;
use mq_model::controller::{
    BeginStep, ClosedQueue, FinishRestore, FollowedTopic, Recopy, StepAction, StepChange,
};
use mq_model::image::{
    Image, Predecessor, Promoted, Promotion, QueueInfo, Restore, Restored, Schedule, Schedules, Standby,
    Step, Successor, Topic,
};
use mq_model::old_levels::FAILOVER;
use mq_model::wire::placement_from_wire;
use mq_types::{QuorumId, Term, TopicId};
use std::sync::Arc;

fn standby_with(image: &Image, token: u64) -> Result<&Standby, Rejection> {
    restore_with(image, token)?.standby.as_deref().ok_or_else(overtaken)
}

fn restore_mut(image: &mut Image) -> &mut Restore {
    Arc::make_mut(&mut image.catalog).restore.as_mut().expect("the caller has found a standby")
}

fn standby_mut(image: &mut Image) -> &mut Standby {
    restore_mut(image).standby.as_mut().expect("the caller has found a standby")
}

fn overtaken() -> Rejection {
    refused("standby", "its state has changed since this command was sent")
}

pub(super) fn begin(image: &mut Image, restore: &Restore, at_ms: i64) -> Result<(), Rejection> {
    if restore.archive_id == image.archive_id() {
        return Err(refused("archive", "it is this cluster's own; name the primary's with --archive"));
    }
    let replaces_cluster = restore.standby.as_ref().is_some_and(|standby| standby.replaces_cluster);
    while let Some((name, id)) =
        image.names.iter().rfind(|(_, id)| image.accompanied_by(&image.topics[*id]).is_none())
    {
        if !replaces_cluster {
            let problem = format_args!(
                "it has topic {name:?}; use an empty cluster, or add --replace to move all topics to the trash"
            );
            return Err(refused("cluster", problem));
        }
        let id = *id;
        delete_topic(image, id, at_ms)?;
    }
    Arc::make_mut(&mut image.catalog).stop_backups();
    if image.has(FAILOVER) {
        Arc::make_mut(&mut image.catalog).dismiss_promotions(at_ms);
    }
    begin_restore(image, restore)?;
    *standby_mut(image) = Standby { replaces_cluster, since_ms: at_ms, ..Standby::default() };
    Ok(())
}

pub(super) fn want_promotion(image: &mut Image, promotion: Promotion) -> Result<(), Rejection> {
    if image.catalog.standby().is_none() {
        return Err(refused("cluster", "it is not a standby"));
    }
    // An operator who repeats the command, for example with another flag, does not take back the fence.
    let standby = standby_mut(image);
    let fences = promotion.fences || standby.promotion.is_some_and(|earlier| earlier.fences);
    standby.promotion = Some(Promotion { fences, ..promotion });
    Ok(())
}

pub(super) fn change_step(image: &mut Image, change: &StepChange, at_ms: i64) -> Result<(), Rejection> {
    let standby = standby_with(image, change.token)?;
    let Some(action) = change.action.as_ref().filter(|it| is_timely(image, standby, change.step, it)) else {
        return Err(overtaken());
    };
    match action {
        StepAction::Begin(begin) => begin_step(image, begin, at_ms),
        StepAction::Topic(topic) => follow_topic(image, topic, at_ms)?,
        StepAction::Queue(queue) => follow_queue(image, queue)?,
        StepAction::Recopy(recopy) => replace_partition(image, recopy, at_ms)?,
        // A late command may have replaced a partition that was loaded.
        StepAction::Finish(next_quorum) if *next_quorum != image.next_quorum => return Err(overtaken()),
        StepAction::Finish(_) => {
            let standby = standby_mut(image);
            standby.finished = standby.begun.clone();
        }
        StepAction::End(()) => standby_mut(image).has_ended = true,
    }
    Ok(())
}

fn is_timely(image: &Image, standby: &Standby, step: u64, action: &StepAction) -> bool {
    if step != standby.begun.number {
        return false;
    }
    match action {
        // A promotion replaces the partitions of lost brokers. After the last step, nothing loads the new ones.
        StepAction::Recopy(_) if image.has(FAILOVER) && standby.promotion.is_some() => {
            !standby.has_ended || standby.is_promotion_forced()
        }
        _ if standby.has_ended => false,
        // The operator has been told which backup the promotion yields.
        StepAction::Begin(begin) => standby.promotion.is_none_or(|wanted| {
            begin.step.backup.number <= wanted.backup_number.max(standby.begun.backup.number)
        }),
        StepAction::End(()) => {
            let is_forced = step > 0 && standby.is_promotion_forced();
            is_forced || standby.is_promotion_due()
        }
        _ => standby.is_within_step(),
    }
}

fn begin_step(image: &mut Image, begin: &BeginStep, at_ms: i64) {
    let mut trashed_ids = std::mem::take(&mut standby_mut(image).trashed_topic_ids);
    for bytes in &begin.dropped_topic_ids {
        let is_copy = |topic: &Arc<Topic>| topic.is_closed() || trashed_ids.contains(bytes);
        if image.topics.get(&topic_id(bytes)).is_some_and(is_copy) {
            remove_topic(image, topic_id(bytes));
        }
    }
    for bytes in &begin.trashed_topic_ids {
        if image.topics.get(&topic_id(bytes)).is_some_and(|topic| topic.is_closed()) {
            move_to_trash(image, topic_id(bytes), at_ms);
            trashed_ids.push(bytes.clone());
        }
    }
    trashed_ids.retain(|bytes| image.topics.contains_key(&topic_id(bytes)));
    standby_mut(image).trashed_topic_ids = trashed_ids;

    let first_quorum = image.next_quorum;
    restore_mut(image).backup = begin.step.backup.clone();
    let standby = standby_mut(image);
    standby.begun = Step { number: standby.begun.number + 1, first_quorum, ..begin.step.clone() };
    if let Some(metadata) = &begin.metadata {
        standby.metadata = metadata.clone();
    }
}

/// Makes a closed topic an ordinary deleted one, whose grace period begins now.
fn move_to_trash(image: &mut Image, id: TopicId, at_ms: i64) {
    undeclare_queue(image, id);
    image.topics.change(id, |topic| {
        topic.deleted_at_ms = Some(at_ms);
        topic.restored = None;
    });
}

fn follow_topic(image: &mut Image, followed: &FollowedTopic, at_ms: i64) -> Result<(), Rejection> {
    let FollowedTopic { topic: closed, dropped_queues } = followed;
    let (id, placement) = (topic_id(&closed.topic_id), closed.placement());
    let Some(old) = image.topics.get(&id).cloned() else { return add_closed_topic(image, closed, at_ms) };
    if !old.is_closed() || old.partitions.len() + placement.len() != closed.ends.len() {
        return Err(overtaken());
    }
    if !placement.is_empty() {
        check_placement(image, &placement)?;
    }

    let mut added =
        allocate_partitions(image, old.partitions.len() as u32, old.replication_factor, &placement);
    raise_terms(image, &mut added, Term(closed.base_term), at_ms);
    image.topics.change(id, |topic| {
        topic.partitions.extend(added);
        topic.configs.clone_from(&closed.configs);
        topic.charged_to.clone_from(&closed.charged_to);
        topic.isolated_for = closed.isolated_for.clone().map(Arc::from);
        topic.earlier_partition_counts.clone_from(&closed.earlier_partition_counts);
        topic.queues.retain(|group, _| !dropped_queues.contains(group));
        topic.restored = Some(Arc::new(Restored { ends: closed.ends.clone(), ..Restored::default() }));
    });
    Ok(())
}

/// A queue keeps its id, also if the primary has created it again, since each step replaces its whole state.
fn follow_queue(image: &mut Image, closed: &ClosedQueue) -> Result<(), Rejection> {
    add_closed_queue(image, closed)?;
    image.topics.change_queues(topic_id(&closed.topic_id), |queues| {
        let info = queues.get_mut(&closed.group).expect("it was added just now");
        *info = QueueInfo { id: info.id, ..closed.info.clone() };
    });
    Ok(())
}

fn replace_partition(image: &mut Image, recopy: &Recopy, at_ms: i64) -> Result<(), Rejection> {
    let found = image.partition(QuorumId(recopy.quorum)).filter(|(topic, _)| topic.is_closed());
    let Some((id, old)) = found.map(|(topic, partition)| (topic.id, partition.clone())) else {
        return Ok(());
    };
    let placement = placement_from_wire(recopy.placement.clone());
    check_placement(image, &placement)?;

    // The standby no longer has all of its backup, so that is applied once more.
    let first_quorum = image.next_quorum;
    let standby = standby_mut(image);
    if !standby.is_within_step() {
        standby.begun.number += 1;
        standby.begun.first_quorum = first_quorum;
    }

    let mut new = allocate_partitions(image, old.id.0, old.replication_factor, &placement[..1]);
    raise_terms(image, &mut new, old.assignment.base_term, at_ms);
    image.topics.change(id, |topic| topic.partitions[old.id.0 as usize] = new.remove(0));
    image.replicas_to_delete.entry(old.quorum).or_default().extend(old.assignment.ids());
    super::cluster::advance_removals(image);
    Ok(())
}

/// The last command of a promotion.
pub(super) fn open(image: &mut Image, token: u64, at_ms: i64) -> Result<(), Rejection> {
    let standby = standby_with(image, token)?.clone();
    if !standby.has_ended {
        return Err(overtaken());
    }
    let primary_archive_id = restore_with(image, token)?.archive_id.clone();
    let finish = FinishRestore { token, saved: standby.metadata.image.clone(), schedule: None };
    if standby.replaces_cluster {
        forget_own(image, &Image::decode(&finish.saved).map_err(|error| refused("backup", error))?);
    }

    let ids = Vec::from_iter(image.closed_topics().map(|topic| topic.id));
    finish_restore(image, &finish, at_ms)?;
    // Retention goes on as on the primary. The pause after a restore would fill the disks of a busy cluster.
    for id in ids {
        image.topics.change(id, |topic| topic.restored = None);
    }
    if image.has(FAILOVER) {
        succeed_primary(image, &standby, primary_archive_id, at_ms);
    }
    let promoted = Promoted { is_incomplete: standby.is_within_step(), backup: standby.begun.backup };
    Arc::make_mut(&mut image.catalog).promoted = Some(promoted);
    assert!(image.topics.values().all(|topic| !topic.is_closed()), "a promotion opens all topics");
    assert_eq!(image.catalog.standby(), None, "a promoted cluster is no standby");
    Ok(())
}

/// Continues the primary's backup schedule, and prepares the notice for its archive.
fn succeed_primary(image: &mut Image, standby: &Standby, archive_id: String, at_ms: i64) {
    let Step { every_ms, keep_ms, is_retired, .. } = standby.begun;
    let fences = standby.promotion.is_some_and(|wanted| wanted.fences);
    let notice = Successor { archive_id: image.archive_id().to_owned(), at_ms, fences };
    let catalog = Arc::make_mut(&mut image.catalog);
    if let Some(schedule) = Schedule::inherited(every_ms, keep_ms) {
        catalog.schedule = Schedule { since_ms: at_ms, ..schedule };
    }

    // The notices in this cluster's own archive are from the time when it was a primary before.
    catalog.dismiss_promotions(at_ms);
    catalog.predecessor =
        Some(Predecessor { archive_id, notice, is_notified: false, was_retired: is_retired });
}

/// A former primary must not bring back the users, passwords and bindings that its successor has removed.
fn forget_own(image: &mut Image, saved: &Image) {
    image.topology = Arc::default();
    image.group_configs.clear();
    image.schedules = Schedules::default();
    Arc::make_mut(&mut image.broker_configs).remove(&None);
    image.spread_topic_defaults();
    if !saved.access.users.is_empty() {
        let mode = if image.access.mode() == Mode::Enforce { image.access.mode } else { saved.access.mode };
        image.access = Arc::clone(&saved.access);
        Arc::make_mut(&mut image.access).mode = mode;
    }
}
