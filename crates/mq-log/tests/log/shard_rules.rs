//! Journals that were written under one division of the replicas among shards, and are recovered under another.

use crate::fixture::*;
use crate::journal::{Logs, assert_recovers, journal_file, options, power_cut};
use mq_log::disk::{Crash, Fault};
use mq_log::{Disk, MemDisk, Options};
use mq_types::persist::ReplicaHealth;
use mq_types::{QuorumId, ShardRule};

const RULES: [ShardRule; 2] = [ShardRule::Modulo, ShardRule::Scattered];

/// A disk on which two shards have entries only in their journals, and the logs of each shard.
fn journaled(shard_rule: ShardRule, has_receipts: bool) -> (MemDisk, Vec<Vec<Model>>) {
    let disk = MemDisk::new();
    let mut models = Vec::new();
    for mut shard in open(&disk, Options { shard_rule, ..options(2) }) {
        if has_receipts {
            shard.store.allow_receipts();
        }
        let id = shard.store.shard();
        let quorums = (PARTITION.0..).take(8).map(QuorumId).filter(|it| shard_rule.shard(*it, 2) == id);
        let mut logs = Logs::in_store(shard.store, quorums, &[1]);
        assert_eq!(logs.append(&[1, 2]).journaled_count, 4);
        models.push(logs.models);
    }
    (disk, models)
}

fn all_divisions() -> impl Iterator<Item = Options> {
    (1..=3).flat_map(|shards| RULES.map(|shard_rule| Options { shard_rule, ..options(shards) }))
}

#[test]
fn journals_are_replayed_under_any_rule_and_number_of_shards() {
    for (disk, models) in RULES.map(|rule| journaled(rule, false)) {
        for options in all_divisions() {
            let opened = open(&power_cut(&disk), options.clone());

            let found = found_on(&opened);
            for model in models.iter().flatten() {
                let (replica, entries) = &found[&model.quorum];
                assert_eq!(model.matches(replica, entries), Ok(()));
                let shard = options.shard_rule.shard(model.quorum, options.shards);
                assert!(opened[usize::from(shard.0)].store.reader(model.quorum).is_some());
            }
        }
    }
}

#[test]
fn a_power_cut_at_any_point_of_the_first_start_with_another_rule_loses_nothing() {
    let (disk, models) = journaled(ShardRule::Modulo, true);
    let scattered = Options { shard_rule: ShardRule::Scattered, ..options(2) };
    let whole = power_cut(&disk);
    let first = whole.operations();
    open(&whole, scattered.clone());

    for operation in first..whole.operations() {
        let disk = power_cut(&disk);
        disk.plan_fault(operation, Fault::Stop);
        assert!(mq_log::open(disk.clone(), scattered.clone()).is_err(), "operation {operation}");
        assert_recovers(&disk.crash(Crash::Machine { seed: operation }), 2, &models.concat());
    }
}

#[test]
fn a_lost_journal_costs_the_logs_that_used_it_under_any_rule_and_number_of_shards() {
    for has_receipts in [false, true] {
        for (disk, models) in RULES.map(|rule| journaled(rule, has_receipts)) {
            let users = Vec::from_iter(models[0].iter().map(|model| model.quorum));
            for options in all_divisions() {
                let disk = power_cut(&disk);
                disk.unlink(&journal_file(&disk).unwrap()).unwrap();

                let opened = open(&disk, options);
                assert_eq!(opened[0].damaged_journals[0].quorums, users);
                for replica in opened.iter().flat_map(|shard| &shard.recovered) {
                    assert_eq!(replica.health != ReplicaHealth::Sound, users.contains(&replica.quorum));
                }
            }
        }
    }
}
