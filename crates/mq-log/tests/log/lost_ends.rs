//! Files that have lost their end, or were replaced by an older copy: the loss is noticed, it affects only the logs that it
//! may have touched, and no evidence is deleted.

use crate::fixture::*;
use crate::journal::{Logs, PAGE_BYTES, assert_recovers, healths, journal_file, options, power_cut};
use mq_log::disk::Crash;
use mq_log::{Disk, MemDisk, OpenError, OpenedShard, Options, repair};
use mq_types::persist::{LostReason, ReplicaHealth, ReplicaWrite};
use mq_types::{Index, QuorumId, Term};
use std::path::{Path, PathBuf};

const SOUND: ReplicaHealth = ReplicaHealth::Sound;
const LOST: ReplicaHealth = ReplicaHealth::Lost(LostReason::CorruptEnd);
const RECEIPTS: &str = "state/0/receipts";

fn with_receipts(count: u64, voters: &[u32]) -> (MemDisk, Logs<MemDisk>) {
    let disk = MemDisk::new();
    let mut logs = Logs::new(&disk, count, voters);
    logs.store.allow_receipts();
    (disk, logs)
}

/// The disk after a kill, with damage to these files.
fn harmed(disk: &MemDisk, files: &[PathBuf], harm: impl Fn(&mut Vec<u8>)) -> MemDisk {
    let killed = crash_process(&disk.fork());
    files.iter().for_each(|file| killed.damage(file, &harm).expect("it exists"));
    killed
}

/// The disk after a kill, with files that are truncated, zeroed or replaced so that they hold only what the `older` copy did.
fn set_back(disk: &MemDisk, files: &[PathBuf], older: &[u8]) -> [MemDisk; 3] {
    let newer = bytes_of(disk, &files[0]);
    let end = newer.iter().zip(older).take_while(|(new, old)| new == old).count();
    [
        harmed(disk, files, |bytes| bytes.truncate(end)),
        harmed(disk, files, |bytes| bytes[end..].fill(0)),
        harmed(disk, files, |bytes| *bytes = older.to_vec()),
    ]
}

fn without_journal(disk: &MemDisk) -> MemDisk {
    let disk = power_cut(disk);
    disk.unlink(&journal_file(&disk).expect("it is in use")).expect("it exists");
    disk
}

fn open_as_broker(disk: &MemDisk) -> OpenedShard<MemDisk> {
    open(disk, Options { fetches_lost_tails: true, ..options(1) }).remove(0)
}

fn quarantined(disk: &MemDisk) -> Vec<String> {
    disk.names(Path::new("quarantine")).unwrap_or_default()
}

fn state_copies() -> [PathBuf; 2] {
    ["state/0/1.a", "state/0/1.b"].map(PathBuf::from)
}

#[test]
fn a_journal_that_is_set_back_in_any_lap_costs_its_users_and_no_other_log() {
    let (disk, mut logs) = with_receipts(3, &[1]);
    for round in 0..12 {
        logs.append_to(0..2, &[1]);
        let file = [journal_file(&disk).unwrap()];
        let older = bytes_of(&disk, &file[0]);
        logs.append_to(0..2, &[1]);

        for disk in set_back(&disk, &file, &older) {
            let damage = open(&disk, options(1)).remove(0).damaged_journals;
            assert_eq!(
                (&damage[0].file, &damage[0].quorums[..]),
                (&file[0], &[PARTITION, QuorumId(1025)][..])
            );
            assert_eq!(healths(&disk), [LOST, LOST, SOUND], "round {round}");
            assert!(matches!(&quarantined(&disk)[..], [name] if name.ends_with(".journal")));
        }
        logs.checkpoint().unwrap();
    }
}

#[test]
fn a_truncated_journal_is_noticed_even_if_a_power_cut_has_taken_the_receipts() {
    let (disk, mut logs) = with_receipts(2, &[1]);
    logs.append(&[1]);
    logs.append(&[1]);
    let file = [journal_file(&disk).unwrap()];
    for (pages_count, health) in [(2, LOST), (4, SOUND)] {
        let short = harmed(&power_cut(&disk), &file, |bytes| bytes.truncate(pages_count * PAGE_BYTES));
        assert_eq!(healths(&short), [health; 2]);
    }
}

#[test]
fn a_bad_page_costs_only_the_logs_that_it_held() {
    let (disk, mut logs) = with_receipts(6, &[1]);
    for first in [0, 2, 4] {
        logs.append_to(first..first + 2, &[1]);
    }
    let file = [journal_file(&disk).unwrap()];
    let spoiled = harmed(&disk, &file, |bytes| bytes[2 * PAGE_BYTES..][..PAGE_BYTES].fill(0xAB));
    assert_eq!(healths(&spoiled), [SOUND, SOUND, LOST, LOST, SOUND, SOUND]);

    // Without any table of a block, only a later append proves that a log had nothing there.
    let spoiled = harmed(&disk, &file, |bytes| bytes[PAGE_BYTES..][..2 * PAGE_BYTES].fill(0xAB));
    assert_eq!(healths(&spoiled), [LOST, LOST, LOST, LOST, SOUND, SOUND]);
}

#[test]
fn a_log_leaves_the_journal_when_it_is_idle_and_its_segment_has_its_frames() {
    let (disk, mut logs) = with_receipts(3, &[1]);
    logs.append(&[1]);
    for idle_health in [LOST, SOUND] {
        for _ in 0..2 {
            logs.append_to(0..2, &[1]);
            assert!(logs.store.drop_idle_journal_users().unwrap());
        }
        disk.sync_all().unwrap();
        assert_eq!(healths(&without_journal(&disk)), [LOST, LOST, idle_health]);
        logs.checkpoint().unwrap();
    }
    logs.append(&[1]);
    assert_eq!(healths(&without_journal(&disk)), [LOST; 3]);
}

#[test]
fn nothing_new_is_stored_before_receipts_are_allowed_and_earlier_users_stay_suspect() {
    let disk = MemDisk::new();
    let mut logs = Logs::new(&disk, 3, &[1, 2, 3]);
    logs.append(&[1]);
    assert!(disk.open(Path::new(RECEIPTS)).is_err());
    let found = open_as_broker(&without_journal(&disk)).recovered;
    assert!(found.iter().all(|replica| (replica.health, replica.lost_tail_term) == (LOST, None)));

    logs.store.allow_receipts();
    logs.append_to(0..2, &[1]);
    assert_recovers(&power_cut(&disk), 1, &logs.models);
    assert_eq!(healths(&without_journal(&disk)), [LOST; 3]);
}

#[test]
fn a_newest_segment_that_is_set_back_is_noticed() {
    let (disk, mut logs) = with_receipts(2, &[1]);
    logs.append_to(0..1, &[1]);
    let file = partition_files(&disk, ".seg");
    let older = bytes_of(&disk, &file[0]);
    logs.append_to(0..1, &[1]);
    for disk in set_back(&disk, &file, &older) {
        assert_eq!(healths(&disk), [LOST, SOUND]);
    }

    // The same after a checkpoint in a shard that is never idle.
    let older = bytes_of(&disk, &file[0]);
    (0..8).for_each(|_| logs.append_to(0..2, &[1]));
    let step = logs.store.next_checkpoint_step().expect("it is half full");
    logs.store.finish_checkpoint_step(step.run()).unwrap();
    for disk in set_back(&disk, &file, &older) {
        assert_eq!(healths(&disk), [LOST, SOUND]);
    }
}

#[test]
fn state_logs_that_have_both_forgotten_a_vote_are_noticed() {
    for voters in [&[1][..], &[1, 2, 3]] {
        let (disk, mut logs) = with_receipts(1, voters);
        let older = bytes_of(&disk, &state_copies()[0]);
        logs.store
            .persist_round(vec![ReplicaWrite { vote: Some(vote(5)), ..logs.models[0].write() }])
            .unwrap();

        for disk in set_back(&disk, &state_copies()[..1], &older) {
            assert_eq!(open_as_broker(&disk).recovered[0].vote, vote(5));
        }
        for disk in set_back(&disk, &state_copies(), &older) {
            if voters.len() == 1 {
                assert!(matches!(mq_log::open(disk, options(1)), Err(OpenError::StateUnknown { .. })));
            } else {
                assert_eq!(healths(&disk), [ReplicaHealth::Lost(LostReason::UnknownState)]);
                assert_eq!(quarantined(&disk), ["state-0-1.a", "state-0-1.b"]);
            }
        }
    }
}

#[test]
fn stale_or_damaged_receipts_raise_no_alarm() {
    let (disk, mut logs) = with_receipts(3, &[1]);
    for first in [0, 1, 0] {
        logs.append_to(first..first + 2, &[1]);
        logs.append_to(2..3, &[1]);
    }
    let file = [PathBuf::from(RECEIPTS)];
    let flipped = (0..128).step_by(3).map(|at| harmed(&disk, &file, |bytes| bytes[at] ^= 0x40));
    for disk in flipped.chain((0..20).map(|seed| disk.fork().crash(Crash::Machine { seed }))) {
        assert_recovers(&disk, 2, &logs.models);
        assert_eq!((healths(&disk), quarantined(&disk).len()), (vec![SOUND; 3], 0));
    }
}

#[test]
fn an_unreadable_block_of_the_journal_or_of_one_state_log_does_not_prevent_a_start() {
    let (disk, mut logs) = with_receipts(2, &[1]);
    logs.append(&[1]);
    let trial = power_cut(&disk);
    let first_read = trial.reads();
    drop(open(&trial, options(1)));

    // A file is read whole, then its length, and then block by block.
    let mut survived_count = 0;
    for read in first_read..trial.reads() {
        let disk = power_cut(&disk);
        disk.plan_read_error(read);
        disk.plan_read_error(read + 2);
        if mq_log::open(disk.clone(), options(1)).is_ok() {
            survived_count += 1;
            assert_recovers(&disk, 1, &logs.models);
        }
    }
    assert_eq!(survived_count, 3);
}

#[test]
fn a_replica_with_peers_keeps_its_log_and_is_uncertain_until_it_has_an_entry_of_a_later_term() {
    let (disk, mut logs) = with_receipts(2, &[1, 2, 3]);
    logs.append(&[1, 2]);
    logs.checkpoint().unwrap();
    let mut model = logs.models[0].clone();
    logs.append(&[1]);

    let disk = without_journal(&disk);
    let found = open_as_broker(&disk).recovered.remove(0);
    assert_eq!((found.health, found.last_index), (SOUND, Index(3)));
    assert_eq!((found.lost_tail_term, found.vote.term), (Some(Term(2)), Term(3)));
    assert_eq!(healths(&power_cut(&disk)), [LOST; 2], "for the tools, which have no leader to ask");

    let disk = power_cut(&disk);
    let mut restarted = open_as_broker(&disk);
    let write = ReplicaWrite { entries: model.next_entries(4, &[1]), ..model.write() };
    model.apply(&write);
    restarted.store.persist_round(vec![write]).unwrap();

    let found = found_on(&[open_as_broker(&power_cut(&disk))]);
    assert_eq!((found[&PARTITION].0.lost_tail_term, &found[&PARTITION].1), (None, &model.entries));
    assert!(found[&QuorumId(1025)].0.lost_tail_term.is_some());
}

#[test]
fn an_uncertain_tail_outlasts_a_repair_and_only_a_new_loss_raises_its_term() {
    let (disk, mut logs) = with_receipts(2, &[1, 2, 3]);
    logs.append(&[1]);
    logs.checkpoint().unwrap();
    let models = logs.models.clone();
    logs.append(&[1]);
    let disk = without_journal(&disk);
    let outcomes = repair::apply(disk.clone(), options(1), &repair::plan(&disk).unwrap()).unwrap();
    assert_eq!(outcomes[0].health, LOST);

    let assert_uncertain = |disk: &MemDisk, term| {
        let OpenedShard { store, recovered, .. } = open_as_broker(disk);
        let found = &recovered[0];
        assert_eq!(
            (found.health, found.lost_tail_term, found.vote.term),
            (SOUND, Some(Term(term)), Term(term + 1))
        );
        store
    };
    drop(assert_uncertain(&disk, 2));
    let mut logs = Logs { store: assert_uncertain(&disk, 2), models };
    logs.store.allow_journal();
    logs.append(&[1]);
    drop(assert_uncertain(&without_journal(&disk), 3));
}

#[test]
fn a_sole_voter_and_a_replica_that_was_reported_as_lost_stay_lost() {
    for voters in [&[1][..], &[1, 2, 3]] {
        let (disk, mut logs) = with_receipts(2, voters);
        logs.append(&[1]);
        logs.store.idle().unwrap();
        disk.sync_all().unwrap();
        let disk = without_journal(&disk);
        if voters.len() > 1 {
            assert_eq!(healths(&disk), [LOST; 2]);
        }
        assert_eq!(open_as_broker(&disk).recovered[0].health, LOST);
    }
}

#[test]
fn files_that_no_state_record_explains_are_kept() {
    let disk = MemDisk::new();
    let mut store = fresh(&disk);
    let without_replica = bytes_of(&disk, &state_copies()[0]);
    let mut model = create_partition(&mut store);
    let with_one_segment = bytes_of(&disk, &state_copies()[0]);
    for roll in [true, false, false] {
        let write = ReplicaWrite { entries: model.next_entries(2, &[1]), roll, ..model.write() };
        model.apply(&write);
        store.persist_round(vec![write]).unwrap();
    }
    let name = partition_dir().to_string_lossy().replace('/', "-");

    let outdated = harmed(&disk, &state_copies(), |bytes| bytes.clone_from(&with_one_segment));
    assert_eq!(healths(&outdated), [LOST]);
    assert_eq!(partition_files(&outdated, ".seg"), partition_files(&disk, ".seg"));

    let outdated = harmed(&disk, &state_copies(), |bytes| bytes.clone_from(&without_replica));
    assert_eq!((healths(&outdated), quarantined(&outdated)), (Vec::new(), vec![name.clone()]));

    for _ in 0..2 {
        disk.create(&partition_dir().join("copy")).unwrap();
        assert_eq!(healths(&disk), [SOUND]);
    }
    assert_eq!(quarantined(&disk), [format!("{name}-copy"), format!("{name}-copy.2")]);
}

#[test]
fn the_bytes_of_receipts_and_of_the_list_of_users_are_pinned() {
    let (disk, mut logs) = with_receipts(3, &[1]);
    logs.append_to(0..2, &[1]);
    logs.append_to(2..3, &[1]);
    let (receipts, state) = (bytes_of(&disk, Path::new(RECEIPTS)), bytes_of(&disk, &state_copies()[0]));
    let salt = bytes_of(&disk, &journal_file(&disk).unwrap())[8..16].try_into().unwrap();

    let slots = [[1, 1, state.len() as u64, u64::from_le_bytes(salt), 2], [1, 1026, replica(1).0, 1, 2]];
    let slots = slots.map(|fields| {
        let fields = fields.map(u64::to_le_bytes).concat();
        [&fields[..], &crc32fast::hash(&fields).to_le_bytes(), &[0; 20]].concat()
    });
    assert_eq!(receipts, slots.concat());
    assert!(state.ends_with(&[0x12, 6, 0x0a, 4, 0x80, 8, 0x81, 8]), "the quorums 1024 and 1025");
}
