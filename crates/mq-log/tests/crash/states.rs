//! Checks every state that a crash of the machine may leave. The scenario is stopped inside each disk operation. Then
//! every subset of the unsynced changes survives; where there are too many subsets, every subset of the newest
//! changes and a random sample of all.
//!
//! Each state is opened once and compared with what the store must hold. In a sample of the states, the machine
//! crashes again during recovery. Crashes of the process alone are followed by a crash of the machine. None of this
//! may change the result.

use crate::fixture::known::Known;
use crate::fixture::*;
use crate::scenario::{Shards, run_appends_until, run_journal_until, run_until, run_whole};
use mq_log::disk::{Crash, Fault, UnsyncedChange};
use mq_log::{Disk, MemDisk, OpenedShard};
use mq_types::SegmentNumber;
use mq_types::persist::RecoveredReplica;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};
use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::PathBuf;

/// With up to this many unsynced changes, every subset is tried. With more, every subset of the newest
/// `NEWEST_CHANGES` is tried, with all and with none of the older changes, and `DRAWN_SUBSETS` random subsets.
const ALL_SUBSETS_CHANGES_MAX: usize = 9;
const NEWEST_CHANGES: usize = 6;
const DRAWN_SUBSETS: usize = 48;
/// One in this many states crashes a second time, during its recovery.
const SECOND_CRASH_INTERVAL: u64 = 12;
/// The number of random subsets tried for a second crash, besides all changes and none.
const SECOND_CRASH_SUBSETS: usize = 3;

/// What the search has tried so far.
#[derive(Default)]
struct Tally {
    /// Hashes of the disk's contents with the moment of the scenario, for every state that was opened.
    seen: BTreeSet<(u64, u64)>,
    states: u64,
    second_crashes: u64,
    process_crashes: u64,
    unsynced_max: usize,
}

struct Search {
    random: ChaCha8Rng,
    tally: Tally,
}

impl Search {
    fn stopped_at(&mut self, (disk, known): (MemDisk, Known)) -> Result<(), String> {
        let unsynced = disk.unsynced();
        self.tally.unsynced_max = unsynced.len().max(self.tally.unsynced_max);
        for kept in self.subsets(&unsynced) {
            let crashed = disk.fork().crash_keeping(kept.iter().copied());
            if !self.tally.seen.insert((fingerprint(&crashed), known.moment)) {
                continue;
            }
            self.tally.states += 1;
            let outcome = match self.tally.states % SECOND_CRASH_INTERVAL {
                0 => self.second_crash(&crashed, &known),
                _ => open_and_check(&crashed, &known).map(drop),
            };
            outcome.map_err(|what| format!("{what}\nkept {kept:#?}\nof {unsynced:#?}"))?;
        }
        self.process_crash(&disk, &known)
    }

    /// The subsets of unsynced changes to try, each of which survives a crash.
    fn subsets<'a>(&mut self, unsynced: &'a [UnsyncedChange]) -> Vec<Vec<&'a UnsyncedChange>> {
        let count = unsynced.len();
        let every = |newest: usize, older: bool| {
            (0..1_u32 << newest).map(move |bits| {
                let is_kept = move |at: usize| match (at + newest).checked_sub(count) {
                    Some(bit) => bits & (1 << bit) != 0,
                    None => older,
                };
                (0..count).filter(|at| is_kept(*at)).map(|at| &unsynced[at]).collect()
            })
        };
        if count <= ALL_SUBSETS_CHANGES_MAX {
            return every(count, false).collect();
        }
        let newest = every(NEWEST_CHANGES, false).chain(every(NEWEST_CHANGES, true));
        let drawn = (0..DRAWN_SUBSETS).map(|_| self.draw(unsynced));
        newest.chain(drawn).collect()
    }

    fn draw<'a>(&mut self, unsynced: &'a [UnsyncedChange]) -> Vec<&'a UnsyncedChange> {
        unsynced.iter().filter(|_| self.random.next_u32().is_multiple_of(2)).collect()
    }

    /// Opens a state, then opens it again after a crash of the machine during that recovery and after one at its end.
    fn second_crash(&mut self, crashed: &MemDisk, known: &Known) -> Result<(), String> {
        let whole = crashed.fork();
        let before = whole.operations();
        let found = open_and_check(&whole, known)?;
        let operations = whole.operations() - before;
        self.same_after(&whole, &found)?;
        let stopped = crashed.fork();
        stopped.plan_fault(before + self.random.next_u64() % operations, Fault::Stop);
        let opened = mq_log::open(stopped.clone(), options());
        assert!(opened.is_err(), "it was stopped before its end");
        let unsynced = stopped.unsynced();
        let mut subsets = vec![Vec::new(), unsynced.iter().collect()];
        subsets.extend((0..SECOND_CRASH_SUBSETS).map(|_| self.draw(&unsynced)));
        for kept in subsets {
            self.tally.second_crashes += 1;
            let again = open_and_check(&stopped.fork().crash_keeping(kept), known)?;
            same(&found, &again)?;
        }
        Ok(())
    }

    /// Kills only the process, and then the next one during its recovery, followed by a crash of the machine.
    /// Everything that the first recovery has reported must have become durable.
    fn process_crash(&mut self, disk: &MemDisk, known: &Known) -> Result<(), String> {
        self.tally.process_crashes += 1;
        let killed = disk.fork().crash(Crash::Process);
        let whole = killed.fork();
        let before = whole.operations();
        let found = open_and_check(&whole, known)?;
        let operations = whole.operations() - before;
        self.same_after(&whole, &found)?;
        let stopped = killed;
        stopped.plan_fault(before + self.random.next_u64() % operations, Fault::Stop);
        let opened = mq_log::open(stopped.clone(), options());
        assert!(opened.is_err(), "it was stopped before its end");
        let unsynced = stopped.unsynced();
        let kept = self.draw(&unsynced);
        open_and_check(&stopped.crash_keeping(kept), known).map(drop)
    }

    /// Checks that a crash of the machine right after an open loses nothing that the open has reported.
    fn same_after(&mut self, opened: &MemDisk, found: &[RecoveredReplica]) -> Result<(), String> {
        let unsynced = opened.unsynced();
        for kept in [Vec::new(), self.draw(&unsynced)] {
            let crashed = opened.fork().crash_keeping(kept);
            same(found, &recovered(&open_shards(&crashed)?))?;
        }
        Ok(())
    }
}

fn options() -> mq_log::Options {
    small_options(2, 200)
}

fn open_shards(disk: &MemDisk) -> Result<Vec<OpenedShard<MemDisk>>, String> {
    mq_log::open(disk.clone(), options()).map_err(|error| format!("the store does not open: {error}"))
}

fn open_and_check(disk: &MemDisk, known: &Known) -> Result<Vec<RecoveredReplica>, String> {
    let shards = open_shards(disk)?;
    known.settle(&shards)?;
    if let Ok(kept) = disk.names(std::path::Path::new("quarantine")) {
        return Err(format!("a crash has put {kept:?} into the quarantine"));
    }
    Ok(recovered(&shards))
}

/// The recovered replicas without the numbers of their segments, since recovery skips numbers that a crashed process
/// has used.
fn recovered(shards: &[OpenedShard<MemDisk>]) -> Vec<RecoveredReplica> {
    let mut found: Vec<_> = shards.iter().flat_map(|shard| shard.recovered.clone()).collect();
    for segment in found.iter_mut().flat_map(|replica| &mut replica.segments) {
        segment.number = SegmentNumber(0);
    }
    found
}

fn same(before: &[RecoveredReplica], after: &[RecoveredReplica]) -> Result<(), String> {
    if before == after {
        return Ok(());
    }
    Err(format!("a second recovery found something else\nfirst {before:#?}\nthen {after:#?}"))
}

/// A hash of all names and bytes on a disk.
fn fingerprint(disk: &MemDisk) -> u64 {
    let mut hasher = DefaultHasher::new();
    let mut directories = vec![PathBuf::new()];
    while let Some(directory) = directories.pop() {
        for entry in disk.list(&directory).expect("it exists") {
            let path = directory.join(entry.name);
            path.hash(&mut hasher);
            if entry.is_dir {
                directories.push(path);
            } else {
                bytes_of(disk, &path).hash(&mut hasher);
            }
        }
    }
    hasher.finish()
}

/// Tries all crash states of the scenario. A failure begins with a one-line summary; the details follow.
fn search(shards: Shards) {
    let (disk, _) = run_whole(shards);
    let mut search = Search { random: ChaCha8Rng::seed_from_u64(7), tally: Tally::default() };
    for operation in 0..disk.operations() {
        if let Err(what) = search.stopped_at(run_until(operation, shards)) {
            panic!("broken after {} crash states: {what}\nin operation {operation}", search.tally.states);
        }
    }
    let Tally { states, second_crashes, process_crashes, unsynced_max, .. } = search.tally;
    println!(
        "{states} crash states of {} operations, with {unsynced_max} unsynced changes at most; {second_crashes} \
         crashes in a recovery, {process_crashes} of the process alone",
        disk.operations()
    );
    assert!(states > 5_000 && second_crashes > states / 4, "too little was tried");
}

#[test]
fn every_state_that_a_crash_may_leave_is_what_was_written() {
    search([1, 1, 1]);
}

/// Tries all crash states of a run that ends with `None`.
fn search_run(run_until: fn(u64) -> Option<(MemDisk, Known)>, states_min_count: u64) {
    let mut search = Search { random: ChaCha8Rng::seed_from_u64(1), tally: Tally::default() };
    for (operation, stopped) in (0..).map_while(run_until).enumerate() {
        if let Err(what) = search.stopped_at(stopped) {
            panic!("broken after {} crash states: {what}\nin operation {operation}", search.tally.states);
        }
    }
    println!("{} crash states", search.tally.states);
    assert!(search.tally.states > states_min_count, "only {} states", search.tally.states);
}

#[test]
fn direct_writes_and_waiting_index_points_leave_only_states_that_recover() {
    search_run(run_appends_until, 500);
}

#[test]
fn journal_and_checkpoints_leave_only_states_that_recover() {
    search_run(run_journal_until, 2_000);
}
