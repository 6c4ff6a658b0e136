//! Healing gives a damaged segment its entries back, whatever is corrupt in it and whatever interrupts the pass.

use crate::fixture::*;
use crate::sized_log::*;
use crate::watched_disk::WatchedDisk;
use mq_log::disk::{Crash, Fault};
use mq_log::healing::{HealingError, HealingOptions, HealingPass, HealingState};
use mq_log::{CorruptRange, ReadError};
use mq_types::healing::{HealReport, Hole, Place};
use mq_types::persist::{ReplicaHealth, ReplicaWrite, TrimPoint};
use mq_types::{Batch, Body, Entry, Index, Offset, SegmentNumber, Term};

const OPTIONS: HealingOptions = HealingOptions { step_bytes_max: 150, free_bytes_min: 0 };
/// The segment that the tests damage. It has the indexes 4 to 9.
const SECOND: SegmentNumber = SegmentNumber(2);

/// How a pass has ended.
#[derive(Debug, Default)]
struct Outcome {
    /// The indexes of the entries that were supplied.
    supplied: Vec<u64>,
    is_healed: bool,
    error: Option<HealingError>,
}

impl SizedLog {
    /// Three committed segments. The second has batches, a no-op and a command, of two terms.
    fn mixed() -> SizedLog {
        let mut log = SizedLog::empty();
        for (term, sizes, roll) in [(2, &[1, 1][..], true), (3, &[2, 0, 0], false), (4, &[1, 3, 1], true)] {
            let entries = log.model.next_entries(term, sizes);
            log.change(|write| (write.entries, write.roll) = (entries, roll));
        }
        let entries = log.model.next_entries(4, &[1]);
        log.change(|write| (write.entries, write.commit) = (entries, Index(9)));
        log
    }

    fn scrub(&self) -> Vec<CorruptRange> {
        let (mut bad, mut cursor) = (Vec::new(), None);
        loop {
            let report = self.reader().scrub(cursor, 1 << 20).expect("the disk answers");
            bad.extend(report.bad);
            cursor = report.next;
            if cursor.is_none() {
                return bad;
            }
        }
    }

    fn pass(&self, segment: SegmentNumber) -> HealingPass<WatchedDisk> {
        HealingPass::new(self.reader(), segment, OPTIONS, [self.disk.operations() as u8; 16])
    }

    fn heal(&mut self, segment: SegmentNumber) -> Outcome {
        self.heal_beside(segment, |_, _| {})
    }

    /// Runs a pass, and supplies the model's entries one by one. Calls `interfere` after each step, before the store
    /// hears of it.
    fn heal_beside(
        &mut self,
        segment: SegmentNumber,
        mut interfere: impl FnMut(u32, &mut SizedLog),
    ) -> Outcome {
        let (mut pass, mut outcome, entries) =
            (self.pass(segment), Outcome::default(), self.model.entries.clone());
        let entry = |index| entries.iter().find(|entry| entry.index == index).expect("the log has it");
        for number in 0..1_000 {
            let step = pass.step();
            interfere(number, self);
            match step.report {
                Some(HealReport::Needs(hole)) => {
                    let offsets = (entry(hole.from).base_offset, entry(hole.until).base_offset);
                    assert_eq!((hole.base_offset, hole.end_offset), offsets);
                    outcome.supplied.push(hole.from.0);
                    pass.supply(Some(vec![entry(hole.from).clone()]));
                }
                Some(HealReport::Rewritten(swap)) if self.store.reader(PARTITION).is_some() => {
                    let write = ReplicaWrite { swap: Some(swap), ..self.model.write() };
                    if self.store.persist_round(vec![write]).is_err() {
                        return outcome;
                    }
                }
                _ => {}
            }
            if pass.state() == HealingState::Ended {
                return Outcome { is_healed: step.is_healed, error: step.error, ..outcome };
            }
        }
        panic!("the pass does not end");
    }

    fn entries_between(&self, from: u64, until: u64) -> Result<Vec<Entry>, ReadError> {
        read_entries(&self.reader(), Index(from), Index(until))
    }

    fn assert_whole(&self, case: impl std::fmt::Debug) {
        assert_eq!((self.scrub(), self.problems("")), (vec![], vec![]), "{case:?}");
        let read = self.entries_between(2, self.model.last_index().next().0);
        assert_eq!(read.expect("it can be read"), self.model.entries, "{case:?}");
    }
}

/// Steps up to the next report.
fn next_report(pass: &mut HealingPass<WatchedDisk>) -> (HealReport, Option<HealingError>) {
    let step = (0..1_000).map(|_| pass.step()).find(|step| step.report.is_some()).expect("it reports");
    (step.report.expect("it was looked for"), step.error)
}

#[test]
fn a_flip_at_any_byte_of_a_segment_or_its_index_is_found_and_healed_with_at_most_one_entry() {
    for file in [segment(4, 2), segment(4, 2).with_extension("idx")] {
        for at in 0..SizedLog::mixed().len_bytes(&file) {
            let mut log = SizedLog::mixed();
            log.disk.flip_bit(&file, at * 8 + at % 8).expect("it exists");
            let found = log.scrub();
            assert!(found.len() == 1 && found[0].place == Place::Segment(SECOND), "{at}: {found:?}");
            assert!(found[0].file == file && log.reader().has_file_of(&found[0]));
            let outcome = log.heal(SECOND);
            let is_in_entry = !found[0].is_in_index() && found[0].position.0 > 0;
            assert!(
                outcome.is_healed && outcome.supplied.len() == usize::from(is_in_entry),
                "{at}: {outcome:?}"
            );
            assert!(!log.reader().has_file_of(&found[0]));
            log.assert_whole(at);
            recover(&crash_process(&log.disk), &log.model);
        }
    }
}

#[test]
fn only_the_corrupt_entries_are_needed_and_a_peer_gets_all_others_meanwhile() {
    for corrupt in [vec![4, 9], vec![5, 6, 8], (4..=9).collect()] {
        let mut log = SizedLog::mixed();
        corrupt.iter().rev().for_each(|index| log.damage_frame(*index));
        for entry in &log.model.entries {
            let read = log.reader().entries(entry.index, Index(11), 1 << 20).ok();
            let good = log.model.entries[entry.index.0 as usize - 2..].iter();
            let good = Vec::from_iter(good.take_while(|entry| !corrupt.contains(&entry.index.0)).cloned());
            assert_eq!(read, (!good.is_empty()).then_some(good), "from {}", entry.index);
        }
        assert_eq!(log.heal(SECOND).supplied, corrupt);
        log.assert_whole(corrupt);
    }
}

#[test]
fn a_file_of_zeros_a_short_one_and_one_with_misplaced_frames_heal() {
    let changes: [fn(&mut Vec<u8>); 4] = [
        |bytes| bytes.fill(0),
        |bytes| bytes.truncate(2_500),
        |bytes| bytes.copy_within(136..1_136, 2_136),
        |bytes| bytes.copy_within(3_136..4_136, 1_136),
    ];
    for (case, change) in changes.into_iter().enumerate() {
        let mut log = SizedLog::of(&[1_000; 5]);
        log.roll();
        log.append(2, &[1_000]);
        log.change(|write| write.commit = Index(7));
        log.damage(&first_segment(), change);
        assert!(log.heal(SegmentNumber(1)).is_healed);
        log.assert_whole(case);
    }
}

#[test]
fn a_header_that_replaces_a_corrupt_one_lists_the_terms_since_the_last_trim() {
    let mut log = SizedLog::four_segments();
    log.change(trim_to(4));
    log.change(|write| write.commit = Index(13));
    let size_bytes = log.len_bytes(&segment(8, 3));
    log.damage(&segment(8, 3), |bytes| bytes[100] ^= 1);
    assert!(log.heal(SegmentNumber(3)).is_healed);
    assert_eq!(log.len_bytes(&segment(8, 3).with_extension("1.seg")), size_bytes - 24, "one term less");
    assert_eq!((log.scrub(), log.problems("")), (vec![], vec![]));
    assert_eq!(log.entries_between(5, 14).expect("it can be read"), log.model.entries[3..]);
}

#[test]
fn emptied_entries_of_a_compacted_peer_become_a_gap_which_the_next_pass_copies() {
    let mut log = SizedLog::mixed();
    for index in [8, 7] {
        log.damage_frame(index);
        let entry = &mut log.model.entries[index as usize - 2];
        entry.body = Body::Data(Batch::emptied(entry.base_offset, entry.body.span(), entry.term));
        entry.appended_at_ms = 5_000; // the peer's gap reaches further than the hole
    }
    assert_eq!(log.heal(SECOND).supplied, [7, 8]);
    log.model.entries[5..7].iter_mut().for_each(|entry| entry.appended_at_ms = 1_009);
    log.assert_whole("filled");
    log.damage_frame(9);
    assert_eq!(log.heal(SECOND.rewritten()).supplied, [9]);
    log.assert_whole("copied");
}

#[test]
fn the_padding_of_a_restored_log_does_not_become_a_gap() {
    let mut log = SizedLog::mixed();
    log.damage_frame(8);
    let entry = &mut log.model.entries[6];
    let mut padding = Batch::padding(entry.base_offset, entry.body.span());
    padding.stamp(entry.base_offset, entry.term);
    entry.body = Body::Data(padding);
    assert_eq!(log.heal(SECOND).supplied, [8]);
    assert_eq!(log.entries_between(8, 9).expect("it can be read"), log.model.entries[6..7]);
}

#[test]
fn entries_that_do_not_fit_or_none_at_all_end_the_pass_and_change_nothing() {
    let log = SizedLog::mixed();
    log.damage_frame(8);
    let (files, good) = (partition_files(&log.disk, ""), &log.model.entries[6]);
    let with_batch =
        |offset, count| Entry { body: Body::Data(batch(offset, good.term, count, "x")), ..good.clone() };
    let misfits = [
        vec![Entry { index: Index(7), ..good.clone() }],
        vec![Entry { term: Term(3), ..good.clone() }],
        vec![Entry { term: Term(5), ..good.clone() }],
        vec![Entry { base_offset: Offset(6), ..with_batch(Offset(6), 2) }],
        vec![with_batch(Offset(4), 3)],
        vec![with_batch(Offset(5), 2)],
        vec![with_batch(Offset(5), 4)],
        log.model.entries[6..8].to_vec(),
    ];
    for entries in misfits.into_iter().map(Some).chain([None]) {
        let mut pass = log.pass(SECOND);
        let hole = Hole { from: Index(8), until: Index(9), base_offset: Offset(5), end_offset: Offset(8) };
        assert_eq!(next_report(&mut pass).0, HealReport::Needs(hole));
        pass.supply(entries.clone());
        let (report, error) = next_report(&mut pass);
        assert_eq!((report, pass.state()), (HealReport::Failed, HealingState::Ended));
        assert_eq!(matches!(error, Some(HealingError::Misfit { .. })), entries.is_some(), "{entries:?}");
        assert_eq!(partition_files(&log.disk, ""), files);
    }
}

#[test]
fn a_pass_leaves_the_reserve_and_the_active_segment_alone() {
    let log = SizedLog::mixed();
    let files = partition_files(&log.disk, "");
    assert!(matches!(next_report(&mut log.pass(SegmentNumber(3))), (HealReport::Failed, None)));
    log.disk.set_capacity_bytes(log.disk.space_bytes() + 10_000);
    let options = HealingOptions { free_bytes_min: 9_900, ..OPTIONS };
    let ended = next_report(&mut HealingPass::new(log.reader(), SECOND, options, [7; 16]));
    assert!(matches!(ended, (HealReport::Failed, Some(HealingError::Write { .. }))), "{ended:?}");
    assert_eq!(partition_files(&log.disk, ""), files);
}

#[test]
fn a_crash_or_an_error_at_any_operation_loses_no_good_entry() {
    let start = || {
        let log = SizedLog::mixed();
        log.damage_frame(7);
        log
    };
    let mut trial = start();
    let first = trial.disk.operations();
    assert!(trial.heal(SECOND).is_healed && trial.disk.operations() - first > 10);
    for operation in first..=trial.disk.operations() {
        let power_cuts = (0..4).map(|seed| (Fault::Stop, Crash::Machine { seed: operation * 4 + seed }));
        let errors = [Fault::Stop, Fault::Io, Fault::Full].map(|fault| (fault, Crash::Process));
        for (fault, crash) in power_cuts.chain(errors) {
            let mut log = start();
            log.disk.plan_fault(operation, fault);
            log.heal(SECOND);
            log.disk = log.disk.crash(crash);
            log.calls = WatchedDisk::new(&log.disk);
            let found = log.restart();
            assert!(
                !matches!(found.health, ReplicaHealth::Lost(_)) && found.segments.len() == 3,
                "{found:?}"
            );
            assert_eq!(partition_files(&log.disk, ".seg").len(), 3);
            if found.segments[1].number == SECOND {
                assert_eq!(log.heal(SECOND).supplied, [7]);
            }
            assert_eq!(log.scrub(), [], "{fault:?} at operation {operation}, {crash:?}");
            assert_eq!(log.entries_between(2, 11).expect("it can be read"), log.model.entries);
        }
    }
}

#[test]
fn a_trim_an_install_snapshot_or_a_deletion_after_any_step_leaves_no_file_behind() {
    let start = TrimPoint {
        prev_index: Index(50),
        prev_term: Term(4),
        base_offset: Offset(10),
        log_start: Offset(10),
        ..TrimPoint::INITIAL
    };
    let nothing = SizedLog::mixed().model.write();
    let mut trim = nothing.clone();
    trim_to(9)(&mut trim);
    let install = ReplicaWrite { install: Some((start, membership(1, &[1]))), ..nothing.clone() };
    for write in [trim, install, ReplicaWrite { delete: true, ..nothing }] {
        for at in 0.. {
            let (mut log, mut has_interfered) = (SizedLog::mixed(), false);
            log.damage_frame(7);
            log.store.set_allocates_ahead(false); // files are deleted at once
            let outcome = log.heal_beside(SECOND, |number, log| {
                if number == at {
                    log.store.persist_round(vec![write.clone()]).expect("nothing fails");
                    has_interfered = true;
                }
            });
            assert!(outcome.error.is_none(), "after step {at}: {outcome:?}");
            if !has_interfered {
                break;
            }
            assert!(write.delete || partition_files(&log.disk, "").len() == 2, "after step {at}");
        }
    }
}

#[test]
fn a_read_error_that_repeats_at_one_block_is_corruption() {
    let mut log = SizedLog::of(&[1_000; 12]);
    log.roll();
    log.append(2, &[1_000]);
    log.change(|write| write.commit = Index(14));
    log.calls.break_block(&first_segment(), 4_096..8_192);
    let found = log.scrub();
    assert_eq!(Vec::from_iter(found.iter().map(|range| (range.offset.0, range.end_offset.0))), [(3, 9)]);
    assert_eq!(log.heal(SegmentNumber(1)).supplied, Vec::from_iter(5..=10));
    log.assert_whole("healed");
}

#[test]
fn zeros_that_a_power_cut_leaves_in_an_index_are_no_corruption() {
    let log = SizedLog::of(&[17_000; 40]);
    for block in [0, 1, 2] {
        let whole = bytes_of(&log.disk, &first_index_file());
        log.damage(&first_index_file(), |bytes| bytes[block * 512..][..512].fill(0));
        assert_eq!(log.scrub(), [], "block {block}");
        log.damage(&first_index_file(), |bytes| *bytes = whole);
    }
    log.damage(&first_index_file(), |bytes| bytes[1_000] ^= 1);
    assert_eq!(Vec::from_iter(log.scrub().iter().map(|range| range.position.0)), [992]);
}

#[test]
fn a_roll_replaces_an_empty_segment_only_if_it_is_corrupt() {
    for file in [segment(3, 2), segment(3, 2).with_extension("idx")] {
        let mut log = SizedLog::of(&[1_000]);
        log.roll();
        log.roll();
        log.damage(&file, |bytes| bytes[20] ^= 1);
        assert_eq!(log.scrub().len(), 1);
        log.roll();
        assert_eq!(partition_files(&log.disk, ".seg"), [first_segment(), segment(3, 3)]);
        log.assert_whole(file);
    }
}

#[test]
fn a_corrupt_or_missing_snapshot_is_found_and_written_again_under_its_index() {
    for is_missing in [false, true] {
        let mut log = SizedLog::mixed();
        log.change(snapshot_at(9, "image"));
        let file = partition_files(&log.disk, ".snap").pop().expect("there is one");
        match is_missing {
            true => log.remove(&file),
            false => log.damage(&file, |bytes| bytes[50] ^= 1),
        }
        assert_eq!(Vec::from_iter(log.scrub().iter().map(|range| range.place)), [Place::Snapshot]);
        log.change(|write| write.health = Some(ReplicaHealth::Damaged));
        log.change(snapshot_at(9, "image"));
        log.change(|write| write.health = Some(ReplicaHealth::Sound));
        log.assert_whole(is_missing);
        let found = log.restart();
        assert_eq!((found.health, found.snapshot), (ReplicaHealth::Sound, log.model.snapshot));
    }
}
