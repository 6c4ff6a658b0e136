//! An error of the disk is passed on. It is never taken for a full disk or a missing file, and for damage only if it
//! repeats at the same place (see `healing`). Only a sealed segment's index is rebuilt instead, since it is a cache.

use crate::sized_log::*;
use mq_log::disk::Fault;
use mq_log::inspect::{Item, Problem, inspect};
use mq_log::repair::{self, RepairError};
use mq_log::{MemDisk, OpenError, Options, PersistError, ReadError, deletion};
use mq_types::Offset;
use std::io::{self, ErrorKind};
use std::path::Path;

/// The error number of a planned fault.
const EIO: i32 = 5;

#[test]
fn an_error_at_any_operation_of_a_round_fails_that_round() {
    // With this limit, the rounds also compact the state log.
    let start = || SizedLog::with(Options { state_log_size_bytes_max: 0, ..defaults() });
    let rounds = |log: &mut SizedLog| {
        let entries = log.entries(2, &[70_000]);
        log.try_change(|write| write.entries = entries)?;
        log.try_change(snapshot_at(2, "image"))?;
        log.try_change(trim_to(2))?;
        log.try_change(|write| write.delete = true)
    };
    let mut trial = start();
    let first = trial.disk.operations();
    rounds(&mut trial).expect("nothing fails");
    for operation in first..trial.disk.operations() {
        let mut log = start();
        log.disk.plan_fault(operation, Fault::Io);
        let failed = rounds(&mut log);
        assert!(matches!(failed, Err(PersistError::Io { .. })), "operation {operation}: {failed:?}");
    }
}

/// Four segments and a snapshot.
fn with_snapshot() -> SizedLog {
    let mut log = SizedLog::four_segments();
    log.change(snapshot_at(3, "image"));
    log
}

/// Lets each read of `act` fail in turn. `act` must return that error, except for the sealed indexes that it uses.
fn fails_at_every_read(
    indexes_count: usize,
    start: impl Fn() -> SizedLog,
    act: impl Fn(&SizedLog) -> Option<io::Error>,
) {
    let trial = start();
    let first = trial.disk.reads();
    assert!(act(&trial).is_none() && trial.disk.reads() > first);
    let mut survived = Vec::new();
    for read in first..trial.disk.reads() {
        let log = start();
        log.disk.plan_read_error(read);
        match act(&log) {
            Some(error) => assert_eq!(error.kind(), io::Error::from_raw_os_error(EIO).kind(), "read {read}"),
            None => survived.push(read),
        }
    }
    assert_eq!(survived.len(), 2 * indexes_count, "only opening and mapping an index may fail: {survived:?}");
}

fn source_of(error: ReadError) -> io::Error {
    let ReadError::Io { source, .. } = error else { panic!("{error}") };
    source
}

#[test]
fn an_error_at_any_read_fails_the_open() {
    fails_at_every_read(3, with_snapshot, |log| match mq_log::open(log.disk.clone(), defaults()).err()? {
        OpenError::Io { source, .. } => Some(source),
        other => panic!("{other}"),
    });
}

#[test]
fn an_error_at_any_read_fails_the_plan_of_a_repair() {
    let lost = || {
        let log = with_snapshot();
        log.remove(&segment(8, 3));
        log.damage(&segment(11, 4), |bytes| bytes.truncate(1_000));
        log
    };
    fails_at_every_read(2, lost, |log| match repair::plan(&log.disk).err()? {
        RepairError::Open(OpenError::Io { source, .. }) => Some(source),
        other => panic!("{other}"),
    });
}

#[test]
fn an_error_at_any_read_fails_a_search_a_scrub_and_the_list_of_deletions() {
    fails_at_every_read(1, with_snapshot, |log| log.reader().meta_at(Offset(1)).err().map(source_of));
    fails_at_every_read(0, with_snapshot, |log| log.reader().scrub(None, 5_000).err().map(source_of));
    fails_at_every_read(0, with_snapshot, |log| deletion::list(&log.disk).err());
}

#[test]
fn an_error_at_any_read_of_an_inspection_fails_it_or_is_a_finding() {
    fails_at_every_read(0, with_snapshot, |log| {
        let mut found = None;
        let mut take = |item| {
            if let Item::Finding(finding) = item
                && let Problem::Unreadable(kind) = finding.problem
            {
                found = Some(kind.into());
            }
        };
        inspect(&log.disk, Path::new(""), &mut take).err().or(found)
    });
}

#[test]
fn a_segment_that_vanishes_without_a_trim_is_an_error() {
    let log = SizedLog::four_segments();
    log.remove(&segment(5, 2));
    let reader = log.reader();
    let before = reader.read(Offset(0), Offset(12), 1 << 20).expect("what lies before it is returned");
    assert_eq!(before.next_offset, Offset(3));
    let cursor = reader.scrub(None, 1 << 20).expect("the first segment is sound").next;
    for error in [reader.read(Offset(3), Offset(12), 1).err(), reader.scrub(cursor, 1).err()] {
        assert_eq!(error.map(|error| source_of(error).kind()), Some(ErrorKind::NotFound));
    }
}

#[test]
fn a_directory_that_was_never_opened_needs_no_repair() {
    assert_eq!(repair::plan(&MemDisk::new()).expect("nothing fails"), repair::Plan::default());
}
