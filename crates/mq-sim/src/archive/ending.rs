//! The end of a run with an archive, on a cluster that has settled: A6, A7 and A9.

use super::operator::RESTORED;
use crate::broker::broker_index;
use crate::clients::MAIN;
use crate::faults::Kill;
use crate::sometimes;
use crate::world::World;
use mq_model::config::TopicConfig;
use mq_model::controller::ArchiveAction;
use mq_model::image::{Image, Schedule};

const STEP_US: u64 = 500_000;
/// The keeper's longest pause, late writes, and several passes of the collector.
const STEPS_COUNT_MAX: u32 = 120;
const LAST: &str = "last";

pub(crate) fn check(world: &mut World) -> Result<(), String> {
    world.lulls.begin_last();
    repeat(world, "A7: no backup is completed", |world, image| {
        world.tell_controller(ArchiveAction::Schedule(Schedule::default()));
        if image.catalog.wanted_name.is_empty() {
            world.tell_controller(ArchiveAction::Want(LAST.to_owned()));
        }
        let last = image.catalog.backups.iter().find(|backup| backup.name == LAST);
        if last.is_some_and(|last| !last.lacks.is_empty()) {
            return Err(format!("A7: {last:?} is incomplete although the faults are over"));
        }
        Ok(last.is_some() && !image.catalog.is_scheduled())
    })?;
    repeat(world, "A7: no restore is completed", |world, image| {
        world.restore_topic(image)?;
        reads_whole(world, RESTORED)
    })?;
    // The rules of healing count on a replica with complete state.
    if !world.config.heals() && world.random.one_in(2) {
        lose_lists(world);
    }
    repeat(world, "A9: the main topic cannot be read", |world, _| reads_whole(world, MAIN))?;
    // After a jump of its clock, a broker deletes nothing for a day.
    if world.config.are_clocks_believed() {
        repeat(world, "A7: garbage stays", |world, image| {
            world.purge_restored();
            let named = image.catalog.backups.iter().find(|backup| !backup.name.is_empty());
            named
                .into_iter()
                .for_each(|backup| world.tell_controller(ArchiveAction::Delete(backup.name.clone())));
            Ok(named.is_none() && world.context.archive().judge.garbage().is_none())
        })?;
    }
    let judge = &mut world.context.archive.as_mut().expect("this run has an archive").judge;
    judge.check_backups(world.context.history.batches(), &world.clients.transactions.books)?;
    judge.check_objects()
}

/// Takes a step again and again, until it returns true.
fn repeat(
    world: &mut World,
    what: &str,
    step: impl Fn(&mut World, &Image) -> Result<bool, String>,
) -> Result<(), String> {
    for _ in 0..STEPS_COUNT_MAX {
        if step(world, &world.newest_image())? {
            return Ok(());
        }
        world.run_until(world.context.now_us() + STEP_US)?;
    }
    let problems = problems(world);
    Err(format!(
        "{what} although the faults are over: {problems:?}; not listed: {:?}",
        world.context.archive().judge.garbage()
    ))
}

/// Why the keeper's last attempts have failed.
pub(super) fn problems(world: &World) -> Vec<String> {
    let statuses =
        world.brokers.iter().filter_map(|broker| Some(broker.process.as_ref()?.archive.as_ref()?.status()));
    let problems = statuses.flat_map(|it| [it.backup.problem, it.restore.problem, it.collector.problem]);
    problems.filter(|problem| !problem.is_empty()).collect()
}

fn reads_whole(world: &World, topic: &str) -> Result<bool, String> {
    (0..world.brokers.len()).try_fold(true, |so_far, broker| Ok(so_far && world.check_topic(topic, broker)?))
}

/// Corrupts the snapshots of all replicas of a tiered partition, and restarts their brokers.
fn lose_lists(world: &mut World) {
    let image = world.newest_image();
    let Some(topic) = image.topic(MAIN).filter(|topic| TopicConfig::is_tiered(&topic.configs)) else {
        return;
    };
    sometimes!("archive: all replicas lost their list");
    for replica in topic.partitions[0].assignment.ids() {
        let broker = broker_index(replica.broker());
        let disk = &mut world.brokers[broker].disk;
        let mem = disk.mem().clone();
        disk.bit_flips.flip_snapshot(&mem, (topic.partitions[0].quorum, replica), &mut world.random);
        world.kill(Kill { broker, is_power_loss: false, loses_disk: false, down_us: STEP_US });
    }
}
