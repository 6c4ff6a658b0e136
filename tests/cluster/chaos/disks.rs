//! Scenarios in which disks lose their power, are wiped, slow or full.

use super::history::PARTITIONS;
use super::run::{Run, faults, others};
use mq_proto::v1;
use mq_tests::cluster::{BROKERS, Cluster};
use mq_tests::file_system::FileSystem;
use mq_tests::print_always;
use mq_tests::process::scratch;
use mq_wait::require;
use rustix::process::Signal;
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Instant;

/// Holds the records of many hours. An image takes space only where something is written.
const LARGE_DISK_BYTES: u64 = 2 << 30;
const SMALL_DISK_BYTES: u64 = 96 << 20;
const SYNC_DELAY_MS: u32 = 600;
/// A disk stays slow for at least so many syncs, which take longer than an election timeout.
const DELAYED_SYNCS_MIN: usize = 10;

/// Gives each broker a file system of its own.
fn mount_disks(cluster: &Cluster, size_bytes: u64) -> Result<Vec<FileSystem>, String> {
    cluster.data_dirs().map(|data_dir| FileSystem::ext4(&image(data_dir), data_dir, size_bytes)).collect()
}

fn image(data_dir: &Path) -> PathBuf {
    data_dir.with_extension("image")
}

/// The broker whose disk is an XFS during power cuts. The others have ext4.
const XFS_BROKER: usize = 1;

fn mount_ext4_and_xfs(cluster: &Cluster) -> Result<Vec<FileSystem>, String> {
    let mount = |(broker, data_dir): (usize, &Path)| {
        let create = if broker == XFS_BROKER { FileSystem::xfs } else { FileSystem::ext4 };
        create(&image(data_dir), data_dir, LARGE_DISK_BYTES)
    };
    cluster.data_dirs().enumerate().map(mount).collect()
}

fn remount(disks: Vec<FileSystem>) -> Result<Vec<FileSystem>, String> {
    let remount = |(broker, disk): (usize, FileSystem)| {
        let path = disk.path().to_owned();
        drop(disk);
        let mount = if broker == XFS_BROKER { FileSystem::mount_xfs } else { FileSystem::mount_ext4 };
        mount(&image(&path), &path)
    };
    disks.into_iter().enumerate().map(remount).collect()
}

fn has_journal(data_dir: &Path) -> bool {
    let files = fs::read_dir(data_dir.join("state/0")).into_iter().flatten().flatten();
    files.map(|file| file.path()).any(|path| path.extension().is_some_and(|it| it == "journal"))
}

#[test]
#[ignore = "needs root: cargo xtask ci"]
fn power_cuts_of_all_brokers_lose_nothing_acknowledged() {
    let dir = scratch();
    let mut cluster = Cluster::new(dir.path());
    // A majority writes directly, except right after a read.
    for host in &mut cluster.hosts[1..] {
        host.environment.extend(
            ["MQ__LOG__DIRECT_WRITE_BYTES", "MQ__LOG__CACHED_BYTES"].map(|key| (key, "1".to_owned())),
        );
    }
    // All logs share one journal, which goes round often.
    for host in &mut cluster.hosts {
        let small_journal = [("MQ__BROKER__SHARDS", "1"), ("MQ__LOG__JOURNAL_BYTES", "256KiB")];
        host.environment.extend(small_journal.map(|(key, value)| (key, value.to_owned())));
    }
    let tried = mount_ext4_and_xfs(&cluster).and_then(|disks| disks[0].cut_power().and(remount(disks)));
    let mut disks = match tried {
        Ok(disks) => disks,
        Err(why) => {
            return print_always(&format!("skipped: power cuts need ext4 and XFS on loop devices: {why}"));
        }
    };
    let mut run = Run::start("power cuts", cluster);
    let (cuts, mut lost_files) = (faults(5, 100), 0);
    for round in 0..cuts {
        let unsynced = |disk: &FileSystem| disk.path().join(format!(".unsynced-{round}"));
        let data_dirs = run.cluster.live_files("the power is to be cut while journals are in use");
        run.wait_for(|_| {
            require(data_dirs.iter().all(|dir| has_journal(dir)), "a broker has no journal yet")
        });
        run.before_fault();
        (0..BROKERS).for_each(|broker| run.cluster.process(broker).signal(Signal::STOP));
        for (broker, disk) in disks.iter().enumerate() {
            run.wait_for(|cluster| require(cluster.process(broker).is_paused(), "a broker still runs"));
            fs::write(unsynced(disk), "never synced").expect("there is room");
            disk.cut_power().expect("it has worked before");
        }
        run.cluster.kill_all();
        disks = remount(disks).expect("it has worked before");
        lost_files +=
            disks.iter().filter(|disk| fs::read(unsynced(disk)).unwrap_or_default().is_empty()).count();
        (0..BROKERS).for_each(|broker| run.cluster.start(broker));
        run.wait_for_acks(0..PARTITIONS);
        run.recover();
    }
    // The kernel may write a file back at any time, so a few can survive.
    assert!(lost_files > cuts * BROKERS / 2, "{cuts} power cuts have lost only {lost_files} unsynced files");
    run.finish();
}

#[test]
fn wiped_disks_get_new_replicas_with_all_records() {
    let dir = scratch();
    let mut run = Run::start("wiped disks", Cluster::new(dir.path()));
    // After three rounds, no disk is left to which the first records were written.
    for broker in (0..BROKERS).cycle().take(faults(3, 15)) {
        run.before_fault();
        run.cluster.kill(broker);
        let old = replicas(run.cluster.data_dir(broker));
        fs::remove_dir_all(run.cluster.data_dir(broker)).expect("nobody uses the directory");
        run.wait_for_acks(0..PARTITIONS);
        run.cluster.start(broker);
        // An operator goes on to the next broker as soon as this one is ready.
        run.cluster.wait_until_ready();
        let new = replicas(&run.cluster.live_files("a ready broker must have all its replicas")[broker]);
        assert!(new.len() == old.len() && new.is_disjoint(&old), "{old:?} were replaced by {new:?}");
        run.recover();
    }
    run.finish();
}

/// The names of the replicas in a data directory, which contain their ids.
fn replicas(data_dir: &Path) -> BTreeSet<OsString> {
    let entries = fs::read_dir(data_dir.join("quorums")).into_iter().flatten().flatten();
    entries.map(|entry| entry.file_name()).collect()
}

#[test]
#[ignore = "needs root: cargo xtask ci"]
fn full_disks_of_a_majority_make_the_leader_say_so_until_there_is_room() {
    let dir = scratch();
    let cluster = Cluster::new(dir.path());
    let disks = match mount_disks(&cluster, SMALL_DISK_BYTES) {
        Ok(disks) => disks,
        Err(why) => return print_always(&format!("skipped: full disks need ext4 on loop devices: {why}")),
    };
    let mut run = Run::start("pairs of full disks", cluster);
    // With more rounds, the records alone would fill the disks.
    for _ in 0..faults(1, 10).min(10) {
        let leader = run.any_leader();
        run.before_fault();
        let [first, second] =
            others(leader.broker).map(|follower| disks[follower].fill("somebody-elses-file"));
        let now = Instant::now();
        run.wait_for_clients(leader.partition, "a refusal with DISK_FULL", |progress| {
            progress.failed_sent_at.get(&v1::ErrorReason::DiskFull) > Some(&now)
        });
        first.remove();
        run.wait_for_acks([leader.partition]);
        second.remove();
        run.recover();
    }
    run.finish();
}

#[test]
#[ignore = "needs strace: cargo xtask ci"]
fn slow_syncs_of_a_leader_or_of_all_brokers_stop_no_partition() {
    let dir = scratch();
    let mut run = Run::start("times of slow syncs", Cluster::new(dir.path()));
    for round in 0..faults(2, 10) {
        let brokers = if round % 2 == 0 { vec![run.any_leader().broker] } else { (0..BROKERS).collect() };
        run.before_fault();
        let slow = match SlowSyncs::begin(&mut run, &brokers, &dir.path().join(format!("syncs-{round}"))) {
            Ok(slow) => slow,
            Err(why) if round == 0 => {
                return print_always(&format!("skipped: slow syncs need strace: {why}"));
            }
            Err(why) => panic!("strace has worked before: {why}"),
        };
        run.wait_for_acks(0..PARTITIONS);
        drop(slow);
        run.recover();
    }
    run.finish();
}

/// An `strace` that delays each sync of some brokers, until it is dropped.
pub(crate) struct SlowSyncs(Child);

impl SlowSyncs {
    /// Returns at once. strace writes to `output`.
    pub(crate) fn attach(cluster: &Cluster, brokers: &[usize], output: &Path) -> Result<SlowSyncs, String> {
        let calls = "fsync,fdatasync,syncfs";
        let mut strace = Command::new("strace");
        strace.args([
            "-f",
            "-qq",
            &format!("--trace={calls}"),
            &format!("--inject={calls}:delay_enter={SYNC_DELAY_MS}ms"),
        ]);
        strace.args(brokers.iter().map(|broker| format!("--attach={}", cluster.process(*broker).id())));
        strace
            .stdin(Stdio::null())
            .stderr(fs::File::create(output).expect("the scratch directory is writable"));
        strace.spawn().map(SlowSyncs).map_err(|error| error.to_string())
    }

    /// Returns when the syncs have been slow for a while.
    fn begin(run: &mut Run, brokers: &[usize], output: &Path) -> Result<SlowSyncs, String> {
        let mut slow = SlowSyncs::attach(&run.cluster, brokers, output)?;
        let printed = || fs::read_to_string(output).expect("it was created");
        let has_ended = run.wait_for(|_| {
            let has_ended = slow.0.try_wait().expect("a child can be asked").is_some();
            let delayed = printed().matches("(DELAYED)").count();
            require(
                has_ended || delayed >= DELAYED_SYNCS_MIN * brokers.len(),
                format!("only {delayed} syncs were delayed"),
            )?;
            Ok(has_ended)
        });
        if has_ended { Err(printed()) } else { Ok(slow) }
    }
}

impl Drop for SlowSyncs {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
