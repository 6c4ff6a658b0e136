//! The final check of a run, after all faults have ended: every partition acknowledges, every consumer reaches the
//! end, damaged replicas heal, idle partitions stop writing, and all replicas of a partition hold the same records.

use crate::broker::broker_id;
use crate::clients::Publishers;
use crate::event_queue::BrokerIndex;
use crate::history::running_hash;
use crate::time::TICK_US;
use crate::world::World;
use crate::{keyed_calls, named_jobs, payload, redundancy, schedules, upgrade};
use mq_checker::Deadlines;
use mq_checker::history::{Fact, FinalContent, FinalLog, GroupFact, PlacedRecord, RunningHash};
use mq_engine::PartitionView;
use mq_log::ReadError;
use mq_model::api::Isolation;
use mq_model::image::{Assignment, Drain};
use mq_types::persist::ReplicaHealth;
use mq_types::{BrokerId, Index, Offset, QuorumId};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// How often to check a condition, in microseconds.
const STEP_US: u64 = 200_000;
/// How long each condition may take to become true, in microseconds.
const REST_US_MAX: u64 = 20_000_000;
const EQUAL_US_MAX: u64 = 30_000_000;
const MEMBERS_US_MAX: u64 = 30_000_000;
const HEALED_US_MAX: u64 = 30_000_000;
const GROUPS_US_MAX: u64 = 30_000_000;
/// The transactions' timeout, the pause between two searches for overdue ones, and the time for their markers.
const TRANSACTIONS_US_MAX: u64 = 4_000_000;
/// The lease of a consumer that has died, and then some locks and delays.
const QUEUES_US_MAX: u64 = 40_000_000;
/// How many bytes of a log to read at once.
const READ_BYTES: usize = 1 << 20;
/// How often a wait gets its time anew while compaction advances, unless the backlog needs more.
const COMPACTION_WAITS: u64 = 10;

/// The quorums that do not meet a condition yet, each with the reason.
pub(crate) type Awaited = BTreeMap<QuorumId, String>;

/// Waits until the healed cluster has settled, then checks its final state.
pub(crate) fn check(world: &mut World) -> Result<(), String> {
    let healed_at_us = world.context.now_us();
    world.clients.healed_at_us = Some(healed_at_us);
    let (partitions, readers) = (world.clients.undeleted_partitions(), world.clients.readers());
    world.context.history.fact(healed_at_us, Fact::Healed { partitions, readers });

    let Deadlines { acknowledged_us_max, read_us_max } = world.config.deadlines();
    let until_us = healed_at_us + acknowledged_us_max;
    wait(world, until_us, "some partitions do not acknowledge", all_acknowledge)?;
    upgrade::wait_for_last_level(world)?;
    world.clients.is_draining = true;
    wait(world, healed_at_us + read_us_max, "some consumers do not reach the end", all_is_read)?;
    if world.config.groups.members > 0 {
        settle_groups(world, "main")?;
        // No member comes or goes any more, so only the new topic itself can make patterns match it.
        settle_groups(world, "side-last")?;
    }
    if world.config.heals() {
        // A replica heals only from one that has compacted as far as itself.
        wait_behind_compaction(world, HEALED_US_MAX, "replicas do not heal (H6)", World::unsound_quorums)?;
    }
    let until_us = world.context.now_us() + MEMBERS_US_MAX;
    wait(world, until_us, "membership does not settle", membership_is_settled)?;
    schedules::wait_for_ticks(world)?;
    named_jobs::wait_for_endings(world)?;
    if world.config.has_keyed_calls {
        keyed_calls::wait_for_answer(world, healed_at_us)?;
    }
    if world.config.groups.has_transactions {
        world.clients.transactions.has_stopped = true;
        world.run_until(world.context.now_us() + TRANSACTIONS_US_MAX)?;
        wait(world, 0, "transactions hang", World::transactions_have_ended)?;
        world.read_whole_ledger()?;
    }
    if world.config.has_keyed_calls {
        keyed_calls::judge(world)?;
    }
    if world.config.jobs.is_some() {
        wait_for_queues(world)?;
    }
    if world.config.publishers.is_some() {
        let until_us = world.context.now_us() + QUEUES_US_MAX;
        let are_drained =
            |world: &World| world.clients.publishers.as_ref().map_or(Ok(()), Publishers::are_drained);
        wait(world, until_us, "publishers do not finish", are_drained)?;
    }
    if world.config.has_decisions {
        // With a low delivery bound, the queue that is created now gets one record for each pull.
        let until_us = world.context.now_us() + 3 * QUEUES_US_MAX;
        wait(world, until_us, "decisions are not carried out", |world| {
            world.clients.decisions.are_carried_out()
        })?;
    }
    // While a leader appends, its followers are an entry behind, and only chance would show them equal.
    wait_for_rest(world)?;
    let until_us = world.context.now_us() + EQUAL_US_MAX;
    wait(world, until_us, "replicas do not converge", |world| {
        replicas_are_equal(world).and_then(|()| producer_tables_are_equal(world))
    })?;
    world.judge_queues()?;
    world.clients.publishers.as_ref().map_or(Ok(()), |all| all.check_logs(&world.brokers))?;
    for quorum in world.clients.partitions() {
        world.compare_queue_states(quorum)?; // a queue may be opened on any topic
        if world.config.compaction.is_some() {
            for broker in &world.brokers {
                broker.record_compacted_log(quorum, &mut world.context);
            }
        }
        for log in final_logs(world, quorum)? {
            world.context.history.fact(world.context.queue.now_us(), Fact::FinalLog(log));
        }
    }
    world.context.history.violation().map_or(Ok(()), Err)
}

/// Waits until this topic exists and the groups have shared out their partitions.
fn settle_groups(world: &mut World, topic: &str) -> Result<(), String> {
    let until_us = world.context.now_us() + GROUPS_US_MAX;
    let mut is_settled = false;
    while !is_settled && world.context.now_us() < until_us {
        world.run_until(world.context.now_us() + STEP_US)?;
        is_settled = world.with_clients(|clients, io| {
            clients.ensure_topic(topic, io) && clients.are_groups_settled(io.context.now_us())
        });
    }
    for (group, partitions) in world.clients.subscribed() {
        let fact = Fact::Group { group, fact: GroupFact::Settled { partitions } };
        world.context.history.fact(world.context.queue.now_us(), fact);
    }
    let unsettled =
        || (!is_settled).then(|| "C13: the groups do not settle although the faults are over".to_owned());
    world.context.history.violation().or_else(unsettled).map_or(Ok(()), Err)
}

/// Waits until the queues have drained. Records with one key are delivered one at a time, and each may have to be read from
/// the store. So in a run with a store, the time begins anew if every backlog has shrunk.
fn wait_for_queues(world: &mut World) -> Result<(), String> {
    // A session whose broker has failed keeps its jobs for two leases.
    let has_sessions = world.config.jobs.is_some_and(|jobs| jobs.has_sessions);
    let sessions_us = if has_sessions { 2 * mq_model::queues::LEASE_MS * 1_000 } else { 0 };
    let mut until_us = world.context.now_us() + sessions_us + QUEUES_US_MAX;
    let mut before = world.clients.queue_backlogs();
    loop {
        step(world)?;
        let Err(why) = world.clients.queues_are_drained() else { return Ok(()) };
        if world.context.now_us() < until_us {
            continue;
        }

        let backlogs = world.clients.queue_backlogs();
        let has_shrunk = |(now, before): (u64, u64)| now < before || now == 0;
        let has_progress = backlogs != before && backlogs.into_iter().zip(before).all(has_shrunk);
        if world.config.archive.is_none() || !has_progress {
            return Err(overdue("queues do not drain", &why));
        }
        until_us += QUEUES_US_MAX;
        before = backlogs;
    }
}

fn all_acknowledge(world: &World) -> Result<(), String> {
    let partitions = world.clients.partitions();
    if partitions.is_empty() {
        return Err("there are no partitions".to_owned());
    }
    let silent: Vec<QuorumId> =
        partitions.into_iter().filter(|quorum| !world.clients.alive.contains(quorum)).collect();
    silent.is_empty().then_some(()).ok_or(format!("{silent:?}"))
}

fn all_is_read(world: &World) -> Result<(), String> {
    if !world.clients.is_every_produce_answered() {
        return Err("a produce request has no response yet".to_owned());
    }
    let mut behind = Vec::new();
    for quorum in world.clients.partitions() {
        // A leader that is being removed counts too: the new members may not have its high watermark yet.
        let processes = world.brokers.iter().filter_map(|broker| broker.process.as_ref());
        let views = processes.filter_map(|process| process.views.get(&quorum));
        let end = views.map(|view| view.high_watermark).max();
        let next_offset = world.clients.slowest_next_offset(quorum);
        if end.is_none_or(|end| next_offset < end) {
            behind.push((quorum, next_offset, end));
        }
    }
    behind.is_empty().then_some(()).ok_or(format!("{behind:?}"))
}

fn membership_is_settled(world: &World) -> Result<(), String> {
    let image = redundancy::settled_image(&world.brokers, &world.context.history)?;
    let stays = |broker: &&BrokerId| image.drained.get(broker) != Some(&Drain::Replicas);
    for (_, partition) in image.partitions() {
        let possible = image.brokers.keys().filter(stays).count().min(partition.replication_factor as usize);
        if partition.assignment.brokers().iter().filter(stays).count() != possible {
            return Err(format!(
                "{possible} replicas should be on brokers that are not drained: {partition:?}"
            ));
        }
    }
    // All members are in place now, and most replicas of each quorum are sound, so a sound one must lead.
    let is_led_by_damaged = |quorum: &QuorumId| {
        let views = views(world, *quorum);
        views.iter().any(|(_, view)| view.serving && view.health == ReplicaHealth::Damaged)
    };
    let badly_led = world.clients.partitions().into_iter().find(is_led_by_damaged);
    badly_led.map_or(Ok(()), |quorum| Err(format!("a damaged replica of quorum {quorum} leads")))
}

/// Waits until each partition has been at rest, and then until all are at once. That can take longer: after a clock was
/// ahead, each notes the present time once, whenever that has caught up with its own log.
fn wait_for_rest(world: &mut World) -> Result<(), String> {
    // With an archive, tombstones wait for an upload, and the smaller log may be uploaded again. Each takes a pass.
    let rest_us = REST_US_MAX * if world.context.archive.is_some() { 3 } else { 1 };
    let restless = RefCell::new(world.clients.partitions());
    wait_behind_compaction(world, rest_us, "idle partitions keep writing", |world| {
        remove_resting(world, &mut restless.borrow_mut())
    })?;

    let writing = |world: &World| remove_resting(world, &mut world.clients.partitions());
    if writing(world).is_empty() {
        return Ok(());
    }
    wait_behind_compaction(world, rest_us, "idle partitions write in turn", writing)
}

/// Removes the partitions that have committed nothing for longer than it takes from one pass of retention to the next.
/// Returns the others.
fn remove_resting(world: &World, busy: &mut Vec<QuorumId>) -> Awaited {
    let quiet_us_min = world.config.retention_interval_ms * 1_000 + 2 * TICK_US;
    let quiet_us = |quorum| world.context.now_us() - world.context.history.last_commit_at_us(quorum);
    busy.retain(|quorum| quiet_us(*quorum) < quiet_us_min);
    busy.iter().map(|quorum| (*quorum, format!("committed {} us ago", quiet_us(*quorum)))).collect()
}

fn replicas_are_equal(world: &World) -> Result<(), String> {
    let mut unequal = Vec::new();
    for quorum in world.clients.partitions() {
        let (views, assignment) = (views(world, quorum), assignment(world, quorum));
        let bounds: Vec<_> =
            views.iter().map(|(broker, view)| (*broker, view.log_start, view.high_watermark)).collect();
        let is_complete = assignment.is_some_and(|assignment| {
            assignment.removing.is_empty() && assignment.replicas.len() == views.len()
        });
        if !is_complete || bounds.iter().any(|(_, start, end)| (*start, *end) != (bounds[0].1, bounds[0].2)) {
            unequal.push((quorum, assignment, bounds));
        }
    }
    unequal.is_empty().then_some(()).ok_or(format!("{unequal:?}"))
}

fn producer_tables_are_equal(world: &World) -> Result<(), String> {
    for quorum in world.clients.partitions() {
        let processes =
            views(world, quorum).into_iter().filter_map(|(broker, _)| world.brokers[broker].process.as_ref());
        let tables = processes
            .flat_map(|process| &process.shards)
            .filter_map(|shard| shard.engine.producer_table(quorum));
        let complete: Vec<_> = tables.filter(|table| table.is_complete()).collect();
        if let Some(pair) = complete.windows(2).find(|pair| pair[0] != pair[1]) {
            return Err(format!("the producer tables of quorum {quorum} differ: {pair:?}"));
        }
    }
    Ok(())
}

/// Waits for something that comes after compaction. With a tiny key map that takes many passes, so the time begins anew
/// while the awaited quorums advance. A quorum that is awaited for a whole period must advance itself, unless its pass was
/// queued when the period began, on a broker that has since finished another one.
fn wait_behind_compaction(
    world: &mut World,
    time_us: u64,
    what: &str,
    find_awaited: impl Fn(&World) -> Awaited,
) -> Result<(), String> {
    // Each retention interval has a pass, and each pass compacts at least one record.
    let backlog_us = compaction_backlog(world) * world.config.retention_interval_ms * 1_000;
    for _ in 0..backlog_us.div_ceil(time_us).max(COMPACTION_WAITS) {
        let ends_before = clean_ends(world);
        let mut queued = queued_passes(world);
        let steps_count = time_us / STEP_US;
        let mut awaited_steps = BTreeMap::<QuorumId, u64>::new();
        for _ in 0..steps_count {
            step(world)?;
            let awaited = find_awaited(world);
            if awaited.is_empty() {
                return Ok(());
            }
            for quorum in awaited.into_keys() {
                *awaited_steps.entry(quorum).or_default() += 1;
            }
        }

        let mut ends = clean_ends(world);
        ends.retain(|replica, end| *end > ends_before.get(replica).copied().unwrap_or_default());
        queued.retain(|(_, broker)| ends.keys().any(|(_, advancing)| advancing == broker));
        let advanced = BTreeSet::from_iter(ends.into_keys().chain(queued).map(|(quorum, _)| quorum));
        let is_any_stuck =
            awaited_steps.iter().any(|(quorum, count)| *count == steps_count && !advanced.contains(quorum));
        if is_any_stuck || !awaited_steps.keys().any(|quorum| advanced.contains(quorum)) {
            break;
        }
    }
    Err(overdue(what, &format!("{:?}", find_awaited(world))))
}

/// The largest number of records that a replica has yet to compact.
fn compaction_backlog(world: &World) -> u64 {
    let processes = world.brokers.iter().filter_map(|broker| broker.process.as_ref());
    let backlogs = processes.flat_map(|process| {
        process.healing.clean_ends.iter().filter_map(|(quorum, clean_end)| {
            Some(process.views.get(quorum)?.high_watermark.0.saturating_sub(clean_end.0))
        })
    });
    backlogs.max().unwrap_or(0)
}

/// The offset below which each replica is compacted.
fn clean_ends(world: &World) -> BTreeMap<(QuorumId, BrokerIndex), Offset> {
    let mut ends = BTreeMap::new();
    for broker in &world.brokers {
        let own = broker.process.iter().flat_map(|process| &process.healing.clean_ends);
        ends.extend(own.map(|(quorum, end)| ((*quorum, broker.index), *end)));
    }
    ends
}

/// The replicas whose pass has not begun, because a broker compacts one log at a time.
fn queued_passes(world: &World) -> Vec<(QuorumId, BrokerIndex)> {
    let mut queued = Vec::new();
    for broker in &world.brokers {
        let orders = broker.process.iter().flat_map(|process| &process.compaction).flat_map(|it| &it.waiting);
        queued.extend(orders.map(|order| (order.quorum, broker.index)));
    }
    queued
}

/// Runs the simulation until the condition holds, or fails at the deadline.
pub(crate) fn wait(
    world: &mut World,
    until_us: u64,
    what: &str,
    holds: impl Fn(&World) -> Result<(), String>,
) -> Result<(), String> {
    loop {
        step(world)?;
        let Err(why) = holds(world) else { return Ok(()) };
        if world.context.now_us() >= until_us {
            return Err(overdue(what, &why));
        }
    }
}

fn step(world: &mut World) -> Result<(), String> {
    if world.config.heals() {
        world.scrub_corrupt_logs();
    }
    world.run_until(world.context.now_us() + STEP_US)
}

fn overdue(what: &str, why: &str) -> String {
    format!("C13: {what} although the faults are over: {why}")
}

/// The assignment of a quorum according to the newest metadata.
fn assignment(world: &World, quorum: QuorumId) -> Option<&Assignment> {
    let processes = world.brokers.iter().filter_map(|broker| broker.process.as_ref());
    let newest = processes.max_by_key(|process| process.image.revision)?;
    newest.image.assignment(quorum)
}

/// The views of all replicas that are assigned to a partition.
pub(crate) fn views(world: &World, quorum: QuorumId) -> Vec<(BrokerIndex, PartitionView)> {
    let processes = world.brokers.iter().filter_map(|broker| Some((broker.index, broker.process.as_ref()?)));
    let is_assigned = |broker: BrokerIndex| {
        assignment(world, quorum).is_some_and(|assignment| assignment.on(broker_id(broker)).is_some())
    };
    processes
        .filter(|(broker, _)| is_assigned(*broker))
        .filter_map(|(broker, process)| Some((broker, process.views.get(&quorum)?.clone())))
        .collect()
}

/// Consecutive records that a replica can read.
struct ReadableRange {
    from: Offset,
    records: Vec<PlacedRecord>,
    to: Offset,
}

impl ReadableRange {
    fn hashed(self) -> (Range<Offset>, RunningHash) {
        (self.from..self.to, running_hash(&self.records))
    }
}

/// The logs of all replicas of a partition. A log may miss only what flipped bits have made unreadable, and one
/// replica must hold everything.
fn final_logs(world: &World, quorum: QuorumId) -> Result<Vec<FinalLog>, String> {
    let mut logs = Vec::new();
    // The checker needs the records of one replica only. For the others, a hash shows that they are equal.
    let mut has_records = false;
    for (broker, view) in views(world, quorum) {
        let PartitionView { replica, log_start, high_watermark, .. } = view;
        let mut ranges = read_all(world, broker, quorum, &view)?;
        let content = match ranges.len() {
            1 if !has_records || world.config.compaction.is_some() => {
                has_records = true;
                FinalContent::Records(ranges.remove(0).records)
            }
            1 => FinalContent::Hash(running_hash(&ranges[0].records)),
            _ => FinalContent::Parts(ranges.into_iter().map(ReadableRange::hashed).collect()),
        };
        // An earlier step has waited until all replicas had applied the same entries.
        logs.push(FinalLog { quorum, replica, applied: Index(1), log_start, high_watermark, content });
    }
    if !has_records {
        return Err(format!("C3: no replica of quorum {quorum} can read the whole log"));
    }
    Ok(logs)
}

/// All records that a replica can read.
fn read_all(
    world: &World,
    broker: BrokerIndex,
    quorum: QuorumId,
    view: &PartitionView,
) -> Result<Vec<ReadableRange>, String> {
    let PartitionView { replica, log_start, high_watermark, .. } = *view;
    let broker = &world.brokers[broker];
    let process = broker.process.as_ref().expect("only a running process has views");

    let range = |from| ReadableRange { from, records: Vec::new(), to: from };
    let mut ranges = vec![range(log_start)];
    let mut next = log_start;
    while next < high_watermark {
        let failed = |what: &str| format!("replica {replica} of quorum {quorum} at offset {next}: {what}");
        let read = match process.read_either_tier(
            quorum,
            next..high_watermark,
            READ_BYTES,
            Isolation::Uncommitted,
        ) {
            Ok(read) => read,
            Err(ReadError::Corrupt(place))
                if broker.disk.bit_flips.explains(&place) && place.end_offset > next =>
            {
                next = place.end_offset;
                ranges.push(range(next));
                continue;
            }
            Err(error) => return Err(failed(&error.to_string())),
        };
        if read.next_offset <= next {
            return Err(failed("there is no record below the high watermark"));
        }
        let range = ranges.last_mut().expect("the list begins with one range");
        for batch in &read.batches {
            let found = payload::records(batch).map_err(|error| failed(&error.to_string()))?;
            let wanted = found.into_iter().filter(|(offset, _)| *offset >= log_start);
            range.records.extend(wanted.map(|(offset, identity)| PlacedRecord { offset, identity }));
        }
        next = read.next_offset;
        range.to = next;
    }
    Ok(ranges)
}
