//! Syncs that wait for the disk at the same time: which ones do, and what the real disk's threads guarantee.

use crate::journal::{Logs, assert_recovers, power_cut};
use crate::watched_disk::WatchedDisk;
use mq_log::disk::{Fault, SyncError, SyncJob};
use mq_log::{Disk, MemDisk, OsDisk, PersistError};
use std::collections::{BTreeSet, HashSet};
use std::sync::{Arc, Condvar, Mutex};
use std::thread::{self, ThreadId};
use std::time::Duration;

/// Only a test that fails waits so long.
const PATIENCE: Duration = Duration::from_secs(60);
/// A batch with so many records is too large for the journal.
const LARGE: u32 = 4_000;

/// Records the threads that arrive, and lets them wait for each other.
#[derive(Default)]
struct Meeting {
    arrivals: Mutex<Vec<ThreadId>>,
    has_grown: Condvar,
}

impl Meeting {
    fn arrive_and_wait_for(&self, count: usize) {
        let mut arrivals = self.arrivals.lock().expect("no sync has panicked");
        arrivals.push(thread::current().id());
        self.has_grown.notify_all();
        let (arrivals, _) = self
            .has_grown
            .wait_timeout_while(arrivals, PATIENCE, |it| it.len() < count)
            .expect("no sync has panicked");
        assert!(arrivals.len() >= count, "only {} of {count} syncs ran at once", arrivals.len());
    }
}

fn real_disk(files_max: usize, threads_count: usize) -> OsDisk {
    OsDisk::with_open_files_max(env!("CARGO_TARGET_TMPDIR"), files_max)
        .with_sync_threads(threads_count)
        .for_writer()
}

fn syncs(
    count: usize,
    sync: impl Fn(usize) -> Result<(), SyncError> + Clone + Send + 'static,
) -> Vec<SyncJob> {
    let job = |at| {
        let sync = sync.clone();
        Box::new(move || sync(at)) as SyncJob
    };
    (0..count).map(job).collect()
}

#[test]
fn each_sync_runs_once_on_as_many_threads_as_both_limits_allow() {
    for (files_max, threads_count, at_once_count) in
        [(usize::MAX, 5, 6), (16, 5, 3), (4, 5, 1), (usize::MAX, 0, 1)]
    {
        let meeting = Arc::new(Meeting::default());
        let shared = Arc::clone(&meeting);
        let jobs = syncs(40, move |_| {
            shared.arrive_and_wait_for(at_once_count);
            Ok(())
        });
        real_disk(files_max, threads_count).sync_together(jobs).unwrap();

        let arrivals = Arc::into_inner(meeting).expect("all syncs have ended").arrivals.into_inner().unwrap();
        assert_eq!(arrivals.len(), 40);
        assert_eq!(arrivals.into_iter().collect::<HashSet<_>>().len(), at_once_count);
    }
}

#[test]
fn a_failure_on_any_thread_reaches_the_caller_and_is_not_retried() {
    let disk = real_disk(usize::MAX, 7);
    for failing in 0..8 {
        let meeting = Arc::new(Meeting::default());
        let shared = Arc::clone(&meeting);
        let jobs = syncs(8, move |at| {
            shared.arrive_and_wait_for(8);
            if at == failing {
                return Err(SyncError {
                    path: at.to_string().into(),
                    source: std::io::Error::other("it fails"),
                });
            }
            Ok(())
        });
        assert_eq!(disk.sync_together(jobs).unwrap_err().path.to_str(), Some(&*failing.to_string()));
        assert_eq!(
            Arc::into_inner(meeting).expect("all syncs have ended").arrivals.into_inner().unwrap().len(),
            8
        );
    }
}

#[test]
#[should_panic(expected = "on a helper")]
fn a_panic_on_another_thread_reaches_the_caller() {
    let caller = thread::current().id();
    let meeting = Arc::new(Meeting::default());
    let _ = real_disk(usize::MAX, 1).sync_together(syncs(2, move |_| {
        meeting.arrive_and_wait_for(2);
        assert_eq!(thread::current().id(), caller, "on a helper");
        Ok(())
    }));
}

#[test]
fn a_writer_does_not_wait_for_threads_that_hang_in_the_syncs_of_another() {
    let disk = real_disk(usize::MAX, 2);
    let meetings = Arc::new([Meeting::default(), Meeting::default()]);
    let shared = Arc::clone(&meetings);
    let hanging = syncs(3, move |_| {
        shared.iter().for_each(|meeting| meeting.arrive_and_wait_for(4));
        Ok(())
    });
    thread::scope(|scope| {
        scope.spawn(|| disk.sync_together(hanging).unwrap());
        meetings[0].arrive_and_wait_for(4);
        disk.for_writer().sync_together(syncs(5, |_| Ok(()))).unwrap();
        meetings[1].arrive_and_wait_for(4);
    });
}

#[test]
fn rounds_and_checkpoints_sync_their_files_together() {
    let disk = WatchedDisk::new(&MemDisk::new());
    let mut logs = Logs::new(&disk, 3, &[1]);
    assert_eq!(disk.take_sync_counts(), [3, 4], "the segments, and then their directories and the parent");
    logs.append(&[LARGE]);
    assert_eq!(disk.take_sync_counts(), [3]);

    logs.append(&[1]);
    disk.take_sync_counts();
    logs.checkpoint().unwrap();
    assert_eq!(disk.take_sync_counts(), [3]);
}

#[test]
fn a_round_fails_and_loses_nothing_acknowledged_whichever_sync_fails_first() {
    let mut first_synced = BTreeSet::new();
    for shift in 0..3 {
        let start = || {
            let disk = MemDisk::new();
            let mut logs = Logs::new(&disk, 3, &[1]);
            logs.append(&[1]);
            // The number of earlier operations decides the order of the syncs.
            (0..shift).for_each(|_| disk.sync_all().unwrap());
            (disk, logs)
        };
        let (trial, mut written) = start();
        written.append(&[LARGE]);

        let (disk, mut logs) = start();
        disk.plan_fault(trial.operations() - 3, Fault::Io);
        let failed = logs.try_append(&[LARGE]);
        let Err(PersistError::Io { action: "sync", path, .. }) = failed else { panic!("{failed:?}") };
        first_synced.insert(path);
        assert!(matches!(logs.try_append(&[1]), Err(PersistError::Failed)));
        assert_recovers(&power_cut(&disk), 1, &logs.models);
    }
    assert_eq!(first_synced.len(), 3);
}
