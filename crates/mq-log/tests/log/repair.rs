//! Offline repair. A plan changes nothing and reports the loss, applying it keeps everything else, and a crash at any
//! point leaves the directory either as it was or repaired.

use crate::fixture::*;
use crate::sized_log::*;
use mq_log::disk::{Crash, Disk, Fault};
use mq_log::repair::{self, Cut, Plan, Refusal, RepairAction, RepairError, StateVerdict};
use mq_log::{MemDisk, ShardStore};
use mq_types::persist::{LostReason, NewReplica, ReplicaHealth, ReplicaWrite, Snapshot, TrimPoint};
use mq_types::{Body, Index, Offset, Position, QuorumId, Term};
use std::path::{Path, PathBuf};

fn plan(disk: &MemDisk) -> Plan {
    let operations = disk.operations();
    let plan = repair::plan(disk).expect("it can be planned");
    assert_eq!(disk.operations(), operations, "a plan changes nothing");
    plan
}

/// The cut of a plan that contains nothing else.
fn cut_of(plan: &Plan) -> &Cut {
    assert_eq!((&plan.state, plan.replicas.len()), (&None, 1), "{plan:?}");
    match &plan.replicas[0].action {
        RepairAction::Cut(cut) => cut,
        RepairAction::Refused(refusal) => panic!("{refusal:?}"),
    }
}

fn refusal_of(plan: &Plan) -> Refusal {
    match plan.replicas.as_slice() {
        [replica] => match &replica.action {
            RepairAction::Refused(refusal) => *refusal,
            RepairAction::Cut(cut) => panic!("{cut:?}"),
        },
        other => panic!("{other:?}"),
    }
}

fn apply(disk: &MemDisk, plan: &Plan) -> Vec<ReplicaHealth> {
    let outcomes = repair::apply(disk.clone(), small_options(7, 60), plan).expect("nothing fails");
    outcomes.iter().map(|outcome| outcome.health).collect()
}

/// The model of a log that was cut after `last_index`.
fn cut_model(model: &Model, last_index: Index) -> Model {
    let mut cut = model.clone();
    cut.entries.retain(|entry| entry.index <= last_index);
    cut.commit = cut.commit.min(last_index);
    // The commit index may have been stored only in a frame that was cut off.
    cut.commit_on_disk = cut.commit_on_disk.min(Index(last_index.0.saturating_sub(1)));
    cut.membership.conf_index = cut.membership.conf_index.min(last_index);
    cut
}

/// Opens the disk. Its partition must be sound, match the model, and accept more records.
fn opens_as(disk: &MemDisk, model: &Model) {
    let shards = open(disk, small_options(1, 61));
    let (found, entries) = found_on(&shards)[&PARTITION].clone();
    let mut model = Model { vote: found.vote, ..model.clone() };
    model.matches(&found, &entries).unwrap_or_else(|error| panic!("{error}"));
    let highest = model.entries.iter().map(|entry| entry.term).max().unwrap_or(Term(0));
    assert!(found.vote.term >= highest);
    let mut store: ShardStore<MemDisk> = shards.into_iter().next().expect("there is one shard").store;
    append(&mut store, &mut model, found.vote.term.0 + 1, &[1, 2]);
    store.close().expect("nothing fails");
    let (found, entries) = found_on(&open(disk, small_options(1, 62)))[&PARTITION].clone();
    model.matches(&found, &entries).unwrap_or_else(|error| panic!("{error}"));
    assert_eq!(plan(disk), Plan::default());
}

/// Persists a write with one change.
fn change(store: &mut ShardStore<MemDisk>, model: &mut Model, change: impl FnOnce(&mut ReplicaWrite)) {
    let mut write = model.write();
    change(&mut write);
    persist(store, model, &write);
}

/// A cleanly stopped partition with one segment: entries 2 to 10, one per round, committed up to index 8.
fn nine_entries(disk: &MemDisk) -> Model {
    let mut store = fresh(disk);
    let mut model = create_partition(&mut store);
    let write = ReplicaWrite { segment_size_bytes_max: Some(1 << 20), ..model.write() };
    persist(&mut store, &mut model, &write);
    for number in 2..=10u64 {
        let commit = Index((number - 1).min(8));
        let write = ReplicaWrite { commit, entries: model.next_entries(2, &[2]), ..model.write() };
        persist(&mut store, &mut model, &write);
    }
    store.close().expect("nothing fails");
    model
}

/// A cleanly stopped partition with many small segments.
fn many_segments(disk: &MemDisk) -> Model {
    let mut store = fresh(disk);
    let mut model = create_partition(&mut store);
    for number in 0..30 {
        let commit = model.last_index();
        let entries = model.next_entries(2 + number / 10, &[1]);
        let write = ReplicaWrite { commit, entries, ..model.write() };
        persist(&mut store, &mut model, &write);
    }
    store.close().expect("nothing fails");
    model
}

/// Damages the frame header of the entry whose first record has this text. The byte 100 bytes
/// before the text lies in that header.
fn damage_entry(disk: &MemDisk, file: &Path, text: &str) {
    let change = |bytes: &mut Vec<u8>| {
        let text = text.as_bytes();
        let at = bytes.windows(text.len()).position(|window| window == text).expect("it is there");
        bytes[at - 100] ^= 1;
    };
    disk.damage(file, change).expect("it exists");
}

fn quarantine() -> PathBuf {
    PathBuf::from(format!("quarantine/{PARTITION}-{}", replica(1)))
}

fn names(disk: &MemDisk, directory: &Path) -> Vec<String> {
    disk.list(directory).map_or(Vec::new(), |entries| entries.into_iter().map(|entry| entry.name).collect())
}

#[test]
fn a_log_is_cut_at_a_bad_frame_near_its_end_and_the_plan_reports_the_loss() {
    let disk = MemDisk::new();
    let model = nine_entries(&disk);
    let file = partition_files(&disk, ".seg").remove(0);
    damage_entry(&disk, &file, "7 of term 2");
    // Remove the indexes. Otherwise recovery begins at an index point after the damage.
    for file in partition_files(&disk, ".idx") {
        disk.unlink(&file).expect("it exists");
    }
    let bytes = bytes_of(&disk, &file);
    let plan = plan(&disk);
    assert_eq!(plan.replicas[0].health, ReplicaHealth::Lost(LostReason::CorruptEnd));
    let cut = cut_of(&plan).clone();
    assert_eq!((cut.file.clone(), cut.last_index, cut.next_offset), (file.clone(), Index(6), Offset(10)));
    assert_eq!(
        (cut.loss.last_index, cut.loss.end_offset, cut.loss.commit, cut.loss.synced),
        (Index(10), Offset(18), Index(8), Index(10))
    );
    // The log was stopped cleanly and has no other members, so all of its entries had been acknowledged.
    assert_eq!((cut.lost_entries(), cut.lost_records(), cut.lost_committed_entries()), (4, 8, 4));
    assert_eq!((cut.quarantined_files.len(), cut.drops_snapshot), (0, false));
    assert_eq!(apply(&disk, &plan), [ReplicaHealth::Sound]);
    assert_eq!(bytes_of(&disk, &file), bytes, "the old bytes stay as they are");
    assert_eq!(partition_files(&disk, ".seg").len(), 2);
    opens_as(&disk, &cut_model(&model, Index(6)));
}

/// The process was killed before the synced index was recorded, so the last entry may have been acknowledged.
#[test]
fn a_rotten_last_entry_after_a_kill_needs_an_approved_cut() {
    let disk = MemDisk::new();
    let mut store = fresh(&disk);
    let mut model = create_partition(&mut store);
    append(&mut store, &mut model, 2, &[1]);
    append(&mut store, &mut model, 2, &[1]);
    drop(store);
    let disk = crash_process(&disk);
    let file = partition_files(&disk, ".seg").remove(0);
    damage_entry(&disk, &file, "3 of term 2");
    let plan = plan(&disk);
    assert_eq!(plan.replicas[0].health, ReplicaHealth::Lost(LostReason::CorruptEnd));
    let cut = cut_of(&plan);
    assert_eq!((cut.last_index, cut.lost_entries(), cut.lost_committed_entries()), (Index(2), 1, 0));
    assert_eq!(apply(&disk, &plan), [ReplicaHealth::Sound]);
    opens_as(&disk, &cut_model(&model, Index(2)));
}

#[test]
fn a_replica_that_was_already_recorded_as_lost_can_be_cut() {
    let disk = MemDisk::new();
    let model = nine_entries(&disk);
    let file = partition_files(&disk, ".seg").remove(0);
    let end = frames_end(&disk, &file) as usize;
    disk.damage(&file, |bytes| bytes.truncate(end - 10)).expect("it exists");
    for start in 63..66 {
        let found = &open(&disk, small_options(1, start))[0].recovered[0];
        assert_eq!(found.health, ReplicaHealth::Lost(LostReason::CorruptEnd));
    }
    // The synced index stays on record, so the plan still reports the lost entry.
    let plan = plan(&disk);
    assert_eq!((cut_of(&plan).last_index, cut_of(&plan).loss.last_index), (Index(9), Index(10)));
    assert_eq!(apply(&disk, &plan), [ReplicaHealth::Sound]);
    opens_as(&disk, &cut_model(&model, Index(9)));
}

#[test]
fn a_log_is_cut_at_a_missing_or_headless_segment_and_later_ones_are_quarantined() {
    let disk = MemDisk::new();
    let model = many_segments(&disk);
    let files = partition_files(&disk, ".seg");
    assert!(files.len() > 4);
    for (number, file) in files.iter().enumerate() {
        for headless in [false, true] {
            let disk = disk.fork();
            match headless {
                true => destroy_header(&disk, file),
                false => disk.unlink(file).expect("it exists"),
            }
            let name = file.file_name().and_then(|name| name.to_str()).expect("it has a name");
            let first = Index(name[..20].parse().expect("it begins with its first index"));
            let plan = plan(&disk);
            let cut = cut_of(&plan).clone();
            assert_eq!((&cut.file, cut.position), (file, Position(0)));
            assert_eq!(cut.last_index, first.previous());
            // If the newest segment has no valid header, the synced index still tells how many entries are lost, but
            // not how many records.
            assert_eq!(cut.loss.last_index, model.last_index());
            let is_newest = number + 1 == files.len();
            assert!(is_newest || cut.loss.end_offset == model.next_offset(), "{cut:?}");
            assert_eq!(apply(&disk, &plan), [ReplicaHealth::Sound]);
            let aside: Vec<_> =
                cut.quarantined_files.iter().map(|path| path.file_name().expect("a name")).collect();
            assert!(aside.len() >= 2 * (files.len() - number) - 1, "segments and indexes from there on");
            assert_eq!(names(&disk, &quarantine()), {
                let mut sorted: Vec<_> = aside.iter().map(|name| name.to_string_lossy()).collect();
                sorted.sort();
                sorted
            });
            opens_as(&disk, &cut_model(&model, first.previous()));
        }
    }
}

#[test]
fn a_cut_keeps_segments_with_a_corrupt_header_unless_it_needs_their_terms() {
    for (header_of, corrupt_bytes, last_index, health) in [
        (segment(5, 2), 100, 10, ReplicaHealth::Damaged),
        (segment(8, 3), 1, 10, ReplicaHealth::Damaged),
        (segment(8, 3), 100, 7, ReplicaHealth::Sound),
    ] {
        let mut log = SizedLog::four_segments();
        log.damage(&header_of, |bytes| bytes[..corrupt_bytes].iter_mut().for_each(|byte| *byte ^= 0xAB));
        log.remove(&segment(11, 4));
        let plan = plan(&log.disk);
        assert_eq!(cut_of(&plan).last_index, Index(last_index));
        assert_eq!(apply(&log.disk, &plan), [health]);
        assert_eq!(log.restart().term_history.term(Index(4)), Some(Term(2)));
    }
}

#[test]
fn a_partitions_bad_snapshot_needs_no_repair() {
    let disk = MemDisk::new();
    let mut store = fresh(&disk);
    let mut model = create_partition(&mut store);
    append(&mut store, &mut model, 2, &[1, 1, 1]);
    let snapshot = Some(Snapshot { index: Index(3), data: "producers".into() });
    persist(&mut store, &mut model.clone(), &ReplicaWrite { commit: Index(3), snapshot, ..model.write() });
    store.close().expect("nothing fails");
    let file = partition_files(&disk, ".snap").remove(0);
    disk.flip_bit(&file, 8 * 50).expect("it exists");
    assert_eq!(plan(&disk).replicas.len(), 0);
    model.commit = Index(3);
    opens_as(&disk, &model);
}

#[test]
fn deleted_records_stay_deleted_after_a_cut() {
    let disk = MemDisk::new();
    let mut model = nine_entries(&disk);
    let (mut store, _) = reopen(&disk, 5);
    let trim = Some(mq_types::persist::Trim::Offset(Offset(12)));
    change(&mut store, &mut model, |write| write.trim = trim);
    drop(store);
    let disk = crash_process(&disk);
    let file = partition_files(&disk, ".seg").remove(0);
    damage_entry(&disk, &file, "5 of term 2");
    for file in partition_files(&disk, ".idx") {
        disk.unlink(&file).expect("it exists");
    }
    let plan = plan(&disk);
    assert_eq!((cut_of(&plan).last_index, cut_of(&plan).next_offset), (Index(4), Offset(12)));
    assert_eq!(apply(&disk, &plan), [ReplicaHealth::Sound]);
    let found = &open(&disk, small_options(1, 66))[0].recovered[0];
    assert_eq!((found.start.log_start, found.next_offset), (Offset(12), Offset(12)));
    assert_eq!(found.last_index, Index(4));
}

#[test]
fn a_replica_that_no_cut_can_repair_is_refused_with_the_reason() {
    // The quorum has other members.
    let disk = MemDisk::new();
    let mut model = nine_entries(&disk);
    let (mut store, _) = reopen(&disk, 5);
    let members = Some(membership(8, &[1, 2]));
    change(&mut store, &mut model, |write| write.membership = members);
    store.close().expect("nothing fails");
    let file = partition_files(&disk, ".seg").remove(0);
    destroy_header(&disk, &file);
    assert_eq!(refusal_of(&plan(&disk)), Refusal::OtherMembers);
    // The replica's directory is missing.
    let disk = MemDisk::new();
    nine_entries(&disk);
    disk.rename(&partition_dir(), Path::new("elsewhere")).expect("it exists");
    assert_eq!(refusal_of(&plan(&disk)), Refusal::DirectoryMissing);
    // The replica may have forgotten a promise, or the damage lies below the end of the log.
    for (health, refusal) in [
        (ReplicaHealth::Lost(LostReason::ShorterThanAcknowledged), Refusal::UncertainPromises),
        (ReplicaHealth::Damaged, Refusal::DamagedBelowEnd),
    ] {
        let disk = MemDisk::new();
        let mut model = nine_entries(&disk);
        let (mut store, _) = reopen(&disk, 5);
        change(&mut store, &mut model, |write| write.health = Some(health));
        drop(store);
        let plan = plan(&disk);
        assert_eq!(refusal_of(&plan), refusal);
        assert_eq!(apply(&disk, &plan), [health], "a refused replica stays as it is");
    }
    // The replica holds the cluster's metadata.
    let disk = MemDisk::new();
    let mut store = fresh(&disk);
    create_with_snapshot(&mut store, CONTROLLER);
    store.close().expect("nothing fails");
    let file = PathBuf::from(format!("quorums/0-{}/00000000000000000002-1.seg", replica(1)));
    destroy_header(&disk, &file);
    assert_eq!(refusal_of(&plan(&disk)), Refusal::Metadata);
}

#[test]
fn the_log_of_a_coordinator_is_cut_only_if_it_keeps_its_snapshot() {
    let disk = MemDisk::new();
    let mut store = fresh(&disk);
    create_with_snapshot(&mut store, QuorumId(1));
    store.close().expect("nothing fails");
    let dir = PathBuf::from(format!("quorums/1-{}", replica(1)));
    destroy_header(&disk, &dir.join("00000000000000000002-1.seg"));
    assert_eq!(cut_of(&plan(&disk)).last_index, Index(1));
    disk.flip_bit(&dir.join("00000000000000000001.snap"), 8 * 50).expect("it exists");
    assert_eq!(refusal_of(&plan(&disk)), Refusal::GroupsWithoutSnapshot);
}

#[test]
fn the_log_of_a_coordinator_is_cut_at_a_corrupt_entry_of_an_older_segment() {
    let disk = MemDisk::new();
    let mut store = fresh(&disk);
    let mut model = create_with_snapshot(&mut store, QuorumId(1));
    change(&mut store, &mut model, |write| write.roll = true);
    append(&mut store, &mut model, 2, &[0, 0]);
    store.close().expect("nothing fails");
    let file = PathBuf::from(format!("quorums/1-{}/00000000000000000002-1.seg", replica(1)));
    disk.flip_bit(&file, 8 * (frames_end(&disk, &file) - 1)).expect("it exists");
    let plan = plan(&disk);
    assert_eq!(cut_of(&plan).last_index, Index(2));
    assert_eq!(apply(&disk, &plan), [ReplicaHealth::Sound]);
}

/// Creates the only replica of a quorum of commands, with a few entries.
fn create_with_snapshot(store: &mut ShardStore<MemDisk>, quorum: QuorumId) -> Model {
    let snapshot = Some(Snapshot { index: Index(1), data: "image".into() });
    let create =
        NewReplica { start: TrimPoint::INITIAL, membership: membership(1, &[1]), accepted: true, snapshot };
    let mut model = Model::of(&create, quorum, replica(1));
    let write = ReplicaWrite { create: Some(create), ..ReplicaWrite::new(quorum, replica(1)) };
    store.persist_round(vec![write]).expect("nothing fails");
    append(store, &mut model, 2, &[0, 0]);
    model
}

#[test]
fn an_outdated_plan_changes_nothing() {
    let disk = MemDisk::new();
    nine_entries(&disk);
    let file = partition_files(&disk, ".seg").remove(0);
    let end = frames_end(&disk, &file) as usize;
    disk.damage(&file, |bytes| bytes.truncate(end - 10)).expect("it exists");
    let plan = plan(&disk);
    disk.damage(&file, |bytes| bytes.truncate(end - 400)).expect("it exists");
    assert_eq!(apply(&disk, &plan), [ReplicaHealth::Lost(LostReason::CorruptEnd)]);
}

/// Quorum 0 and a partition in one state log. Only the first block lists the partition; the later ones list quorum
/// 0. Returns the positions of the blocks.
fn several_records(disk: &MemDisk) -> (Vec<Model>, Vec<usize>) {
    let mut store = fresh(disk);
    create_with_snapshot(&mut store, CONTROLLER);
    let mut first = create_partition(&mut store);
    append(&mut store, &mut first, 2, &[1, 2]);
    store.close().expect("nothing fails");
    let (mut store, _) = reopen(disk, 3);
    let mut controller = Model { quorum: CONTROLLER, ..first.clone() };
    for term in 5..8 {
        change(&mut store, &mut controller, |write| write.vote = Some(vote(term)));
    }
    store.close().expect("nothing fails");
    let bytes = bytes_of(disk, &state_log(disk, "a"));
    let blocks = (0..bytes.len() - 4).filter(|at| bytes[*at..at + 4] == *b"mqst").collect();
    (vec![controller, first], blocks)
}

fn state_log(disk: &MemDisk, ending: &str) -> PathBuf {
    let mut names = names(disk, Path::new("state/0"));
    names.retain(|name| name.ends_with(ending));
    assert_eq!(names.len(), 1);
    Path::new("state/0").join(&names[0])
}

/// Damages a block in both copies of the state log.
fn damage_block(disk: &MemDisk, at: usize) {
    for (ending, bit) in [("a", 1), ("b", 3)] {
        disk.flip_bit(&state_log(disk, ending), at as u64 * 8 + 8 * 30 + bit).expect("it exists");
    }
}

#[test]
fn a_replica_survives_damaged_state_logs_if_its_newest_state_can_be_proven() {
    let disk = MemDisk::new();
    let (models, blocks) = several_records(&disk);
    damage_block(&disk, blocks[1]);
    mq_log::open(disk.fork(), small_options(1, 4)).expect_err("the state is not known");
    let plan = plan(&disk);
    let state = plan.state.clone().expect("it is bad");
    assert_eq!(state.files.len(), 1);
    let confirmed = StateVerdict::Confirmed { term: Term(3) };
    let expected = [(CONTROLLER, replica(1), StateVerdict::Current), (PARTITION, replica(1), confirmed)];
    assert_eq!((state.verdicts.as_slice(), plan.replicas.len()), (expected.as_slice(), 0));
    assert_eq!(apply(&disk, &plan), [ReplicaHealth::Sound; 2]);
    assert_eq!(names(&disk, Path::new("quarantine")).len(), 2, "both copies are kept");
    let (_, found) = reopen(&disk, 4);
    assert_eq!(found[0].vote, models[0].vote);
    assert_eq!((found[1].vote.term, found[1].vote.voted_for), (Term(3), None));
    opens_as(&disk, &models[1]);
}

#[test]
fn a_replica_whose_newest_state_cannot_be_proven_becomes_lost() {
    // A segment that the last readable record does not list proves that there was a newer record.
    let disk = MemDisk::new();
    let (_, blocks) = several_records(&disk);
    damage_block(&disk, blocks[1]);
    disk.create(&partition_dir().join("00000000000000000004-2.seg")).expect("it is new");
    let plan = plan(&disk);
    let verdicts = &plan.state.as_ref().expect("it is bad").verdicts;
    assert_eq!(verdicts[1], (PARTITION, replica(1), StateVerdict::Lost));
    assert_eq!(apply(&disk, &plan), [ReplicaHealth::Sound, ReplicaHealth::Lost(LostReason::UnknownState)]);
    // The replica's files stay, and no cut makes the replica sound again.
    assert_eq!(partition_files(&disk, ".seg").len(), 2);
    assert_eq!(refusal_of(&repair::plan(&disk).expect("it can be planned")), Refusal::UncertainPromises);
}

#[test]
fn a_replica_with_other_members_becomes_lost_when_its_state_is_uncertain() {
    let disk = MemDisk::new();
    let mut store = fresh(&disk);
    let mut model = create_partition(&mut store);
    append(&mut store, &mut model, 2, &[1, 1]);
    let members = Some(membership(2, &[1, 2, 3]));
    let write = ReplicaWrite { membership: members, commit: Index(2), ..model.write() };
    persist(&mut store, &mut model, &write);
    for term in 5..8 {
        change(&mut store, &mut model, |write| write.vote = Some(vote(term)));
    }
    store.close().expect("nothing fails");
    let bytes = bytes_of(&disk, &state_log(&disk, "a"));
    let blocks: Vec<_> = (0..bytes.len() - 4).filter(|at| bytes[*at..at + 4] == *b"mqst").collect();
    damage_block(&disk, blocks[3]);
    let plan = plan(&disk);
    assert_eq!(
        plan.state.clone().expect("it is bad").verdicts,
        [(PARTITION, replica(1), StateVerdict::Lost)]
    );
    assert_eq!(refusal_of(&plan), Refusal::OtherMembers);
    assert_eq!(apply(&disk, &plan), [ReplicaHealth::Lost(LostReason::UnknownState)]);
}

#[test]
fn a_directory_that_no_record_lists_is_quarantined_and_not_deleted() {
    let disk = MemDisk::new();
    let (_, blocks) = several_records(&disk);
    damage_block(&disk, blocks[1]);
    let unknown = PathBuf::from("quorums/1025-4294967298");
    disk.create_dir(&unknown).expect("it is new");
    disk.create(&unknown.join("00000000000000000002-1.seg")).expect("it is new");
    let plan = plan(&disk);
    let verdicts = &plan.state.as_ref().expect("it is bad").verdicts;
    assert_eq!(verdicts[2], (QuorumId(1025), replica(2), StateVerdict::Quarantined));
    apply(&disk, &plan);
    assert_eq!(names(&disk, Path::new("quarantine/1025-4294967298")), ["00000000000000000002-1.seg"]);
    assert!(!names(&disk, Path::new("quorums")).contains(&"1025-4294967298".to_owned()));
}

#[test]
fn state_logs_without_a_readable_first_block_cannot_be_repaired() {
    let disk = MemDisk::new();
    let (_, blocks) = several_records(&disk);
    damage_block(&disk, blocks[0]);
    let refused = repair::plan(&disk);
    assert!(matches!(refused, Err(RepairError::StateUnrecoverable { .. })), "{refused:?}");
    let refused = repair::apply(disk.clone(), small_options(1, 60), &Plan::default());
    assert!(matches!(refused, Err(RepairError::StateUnrecoverable { .. })), "{refused:?}");
}

/// Stops the repair at every disk operation. Afterwards the directory must be either unchanged, and then the repair
/// succeeds when it is run again, or repaired.
fn crash_everywhere(broken: &MemDisk, after: &Model) {
    let planned = plan(broken);
    let trial = broken.fork();
    let before = trial.operations();
    apply(&trial, &planned);
    let steps = trial.operations() - before;
    assert!(steps > 10, "{steps} operations");
    let mut again = 0;
    for step in 0..steps {
        for crash in [Crash::Process, Crash::Machine { seed: step }, Crash::Machine { seed: step + 1000 }] {
            let disk = broken.fork();
            disk.plan_fault(disk.operations() + step, Fault::Stop);
            repair::apply(disk.clone(), small_options(1, 60), &planned).expect_err("it is stopped");
            let disk = disk.crash(crash);
            let plan = plan(&disk);
            if plan != Plan::default() {
                assert_eq!(plan.replicas, planned.replicas, "step {step}, {crash:?}");
                // The broker may have been started before the repair is run again, if it starts at all.
                drop(mq_log::open(disk.clone(), small_options(1, 59)));
                let plan = repair::plan(&disk).expect("it can be planned");
                apply(&disk, &plan);
                again += 1;
            }
            opens_as(&disk, after);
        }
    }
    assert!(again > 5 && again < 3 * steps, "{again} of {steps}");
}

#[test]
fn a_crash_at_any_operation_of_a_cut_leaves_the_log_uncut_or_cut() {
    let disk = MemDisk::new();
    let model = many_segments(&disk);
    let files = partition_files(&disk, ".seg");
    let file = &files[files.len() - 2];
    destroy_header(&disk, file);
    let last_index = cut_of(&plan(&disk)).last_index;
    assert!(last_index > Index(10) && last_index < model.last_index());
    crash_everywhere(&disk, &cut_model(&model, last_index));
}

#[test]
fn a_crash_at_any_operation_of_a_state_repair_leaves_it_undone_or_complete() {
    let disk = MemDisk::new();
    let (models, blocks) = several_records(&disk);
    damage_block(&disk, blocks[1]);
    crash_everywhere(&disk, &models[1]);
}

#[test]
fn the_state_record_alone_proves_entries_terms_and_numbers_of_missing_segments() {
    let mut log = SizedLog::four_segments();
    for file in [segment(5, 2), segment(8, 3), segment(11, 4)] {
        log.remove(&file);
        log.remove(&file.with_extension("idx"));
    }
    let plan = plan(&log.disk);
    let loss = cut_of(&plan).loss;
    assert_eq!(
        (loss.last_index, loss.synced, loss.end_offset, loss.term),
        (Index(10), Index(10), Offset(9), Term(4))
    );
    assert_eq!(log.versions(), [4]);
    apply(&log.disk, &plan);
    assert_eq!(log.versions(), [5]);
    assert_eq!(partition_files(&log.disk, ".seg"), [segment(2, 1), segment(5, 5)]);
    assert_eq!(log.restart().vote.term, Term(4));
}

#[test]
fn a_cut_keeps_the_vote_and_does_not_count_frames_that_were_replaced_before() {
    let mut log = SizedLog::of(&[1_000; 6]);
    log.change(|write| write.vote = Some(vote(9)));
    log.cut(4);
    log.remove(&segment(4, 2));
    let plan = plan(&log.disk);
    assert_eq!((cut_of(&plan).last_index, cut_of(&plan).lost_entries()), (Index(3), 1));
    apply(&log.disk, &plan);
    assert_eq!(log.restart().vote, vote(9));
}

#[test]
fn a_cut_drops_a_snapshot_only_if_it_cuts_off_its_index() {
    for (index, is_dropped) in [(3, false), (4, false), (5, true)] {
        let mut log = SizedLog::four_segments();
        log.change(snapshot_at(index, "image"));
        log.remove(&segment(5, 2));
        let plan = plan(&log.disk);
        assert_eq!(cut_of(&plan).drops_snapshot, is_dropped, "index {index}");
        assert_eq!(apply(&log.disk, &plan), [ReplicaHealth::Sound]);
        let disk = log.disk.crash_keeping([]);
        assert!(
            names(&disk, &quarantine()).contains(&"00000000000000000008-3.seg".to_owned()),
            "it is durable"
        );
        assert_eq!(reopen(&disk, 2).1[0].snapshot.is_none(), is_dropped, "index {index}");
    }
}

/// Leaves a hole in the state log after all records so far, followed by a record of quorum 2000. Returns the verdicts.
fn verdicts_after_a_hole(log: &mut SizedLog) -> Vec<StateVerdict> {
    let position = log.len_bytes(state_copies()[0]);
    let accept = ReplicaWrite { create: None, accept: true, ..creation(2000) };
    for write in [creation(2000), accept] {
        log.store.persist_round(vec![write]).expect("nothing fails");
    }
    log.damage_state(position);
    plan(&log.disk).state.expect("it is bad").verdicts.iter().map(|verdict| verdict.2).collect()
}

#[test]
fn a_record_before_a_hole_is_not_confirmed_if_the_log_has_newer_members() {
    let confirmed = StateVerdict::Confirmed { term: Term(3) };
    for (recorded, verdict) in [(2, StateVerdict::Lost), (3, confirmed)] {
        let mut log = SizedLog::of(&[1_000]);
        log.append_body(Body::Membership("members".into()));
        log.append(2, &[1_000]);
        log.change(|write| (write.commit, write.membership) = (Index(3), Some(membership(recorded, &[1]))));
        log.vote();
        assert_eq!(verdicts_after_a_hole(&mut log), [verdict, StateVerdict::Current]);
        apply(&log.disk, &plan(&log.disk));
        assert_eq!(log.versions(), [4, 2], "only the record that has changed gets a new version");
    }
}

#[test]
fn a_record_before_a_hole_is_not_confirmed_if_the_replica_is_corrupt_or_was_not_accepted() {
    let mut log = SizedLog::of(&[1_000; 2]);
    log.damage_frame(3);
    log.store.persist_round(vec![creation(1025)]).expect("nothing fails");
    assert_eq!(
        verdicts_after_a_hole(&mut log),
        [StateVerdict::Lost, StateVerdict::Lost, StateVerdict::Current]
    );
}

#[test]
fn a_record_before_a_hole_without_a_directory_counts_as_deleted() {
    let mut log = SizedLog::empty();
    log.remove_directory();
    assert_eq!(verdicts_after_a_hole(&mut log), [StateVerdict::Current]);
}

#[test]
fn a_quarantined_directory_does_not_replace_earlier_ones_of_its_name() {
    let mut log = SizedLog::empty();
    for directory in ["quorums/7-7", "quarantine", "quarantine/7-7", "quarantine/7-7.2"] {
        log.disk.create_dir(Path::new(directory)).expect("it is new");
    }
    assert_eq!(verdicts_after_a_hole(&mut log)[2], StateVerdict::Quarantined);
    apply(&log.disk, &plan(&log.disk));
    assert_eq!(
        names(&log.disk, Path::new("quarantine")),
        ["7-7", "7-7.2", "7-7.3", "state-0-1.a", "state-0-1.b"]
    );
}
