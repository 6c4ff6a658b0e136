//! A disk without a free byte: records are refused, everything else still works, and the broker recovers by itself.
//!
//! The data directory is a small ext4, XFS or btrfs of its own. That needs root, loop devices and the file system's
//! tools; where they are missing, the test says so.

use mq_log::{Disk, DiskFile, OsDisk};
use mq_proto::v1::CheckHealthRequest;
use mq_proto::v1::cluster_service_client::ClusterServiceClient;
use mq_tests::file_system::{FileSystem, Filler};
use mq_tests::process::{Mqd, scratch};
use mq_tests::recorded::{RecordedTopic, reason};
use mq_wait::{eventually, require, wait_at_most};
use std::path::Path;
use std::time::{Duration, Instant};
use tonic::Code;
use tonic::transport::Channel;

/// The most free space that a file system begins with.
const SIZE_BYTES: u64 = 96 << 20;
/// Ends a test that hangs. Filling the disk takes thousands of syncs, which are slow beside other tests.
const LIMIT: Duration = Duration::from_secs(120);
/// More records than the file system can hold.
const RECORDS_MAX: usize = 1_000;
/// A few blocks, which may be freed while the test looks.
const HARDLY_ANY_BYTES: u64 = 1 << 20;
const SMALL_BYTES: usize = 1_000;
const LARGE_BYTES: usize = 400_000;

#[derive(Clone, Copy, Debug)]
enum Kind {
    Ext4,
    Xfs,
    Btrfs,
}

/// Runs a test on a small file system, if this machine can mount one.
async fn run_on(kind: Kind, test: impl AsyncFnOnce(&FileSystem)) {
    let dir = scratch();
    let (image, at) = (dir.path().join("image"), dir.path().join("data"));
    let mounted = match kind {
        Kind::Ext4 => FileSystem::ext4(&image, &at, SIZE_BYTES),
        Kind::Xfs => FileSystem::xfs(&image, &at, 300 << 20),
        Kind::Btrfs => FileSystem::btrfs(&image, &at, SIZE_BYTES + (80 << 20)),
    };
    match mounted {
        Ok(disk) => {
            disk.shrink_to(SIZE_BYTES);
            test(&disk).await;
        }
        Err(why) => mq_tests::print_always(&format!("skipped: no {kind:?} can be mounted here: {why}")),
    }
}

macro_rules! tests_on {
    ($name:ident, $kind:expr) => {
        mod $name {
            use super::{Kind, filled_by_others, filled_by_the_broker, run_on};

            #[tokio::test(flavor = "multi_thread")]
            #[ignore = "needs root: cargo xtask ci"]
            async fn on_a_disk_filled_by_others_the_broker_works_and_restarts_with_its_ballast() {
                run_on($kind, filled_by_others).await;
            }

            #[tokio::test(flavor = "multi_thread")]
            #[ignore = "needs root: cargo xtask ci"]
            async fn a_broker_that_filled_the_disk_accepts_records_again_after_a_trim_and_a_deletion() {
                run_on($kind, filled_by_the_broker).await;
            }
        }
    };
}

tests_on!(ext4, Kind::Ext4);
tests_on!(xfs, Kind::Xfs);
tests_on!(btrfs, Kind::Btrfs);

/// The size of the ballast, and that of the reserve: a twentieth of the file system each.
fn part_bytes(disk: &FileSystem) -> u64 {
    disk.total_bytes() / 20
}

/// The value of a metric.
fn metric(mqd: &Mqd, name: &str) -> u64 {
    let (_, text) = mqd.admin_get("/metrics");
    let line =
        text.lines().find(|line| line.strip_prefix(name).is_some_and(|rest| rest.starts_with([' ', '{'])));
    let value = line.and_then(|line| line.rsplit(' ').next()).and_then(|value| value.parse().ok());
    value.unwrap_or_else(|| panic!("{name} is not among the metrics:\n{text}"))
}

fn ballast_bytes(mqd: &Mqd) -> u64 {
    metric(mqd, "mq_disk_ballast_bytes")
}

/// Waits until the ballast is complete. Returns its size, in bytes.
fn wait_for_ballast(mqd: &Mqd, whole_bytes: Option<u64>) -> u64 {
    wait_at_most(LIMIT, || {
        let bytes = ballast_bytes(mqd);
        if bytes > 0 && whole_bytes.is_none_or(|whole| whole == bytes) {
            return Ok(bytes);
        }
        Err(format!("the ballast has {bytes} bytes; the log:\n{}", mqd.log()))
    })
}

/// Asserts that the reserve has been enough. The log is checked too, because released ballast is soon refilled.
fn assert_ballast_unused(mqd: &Mqd, whole_bytes: u64) {
    let log = mqd.log();
    assert_eq!(ballast_bytes(mqd), whole_bytes, "the log:\n{log}");
    assert!(!log.contains("ballast was released"), "{log}");
}

/// Waits until every shard has noticed that the disk is full. Each measures the free space for itself, now and then.
fn wait_for_all_shards(mqd: &Mqd) {
    wait_at_most(LIMIT, || {
        let (_, text) = mqd.admin_get("/metrics");
        let series = |name: &'static str| text.lines().filter(move |line| line.starts_with(name));
        let full = series("mq_disk_full{").filter(|line| line.ends_with(" 1")).count();
        let shards_count = series("mq_inbox_depth{").count();
        require(full == shards_count, format!("{full} shards have noticed that the disk is full:\n{text}"))
    });
}

/// Sends records until one is refused, which must be because the disk is full. Returns the number of accepted records.
async fn send_until_refused(topic: &mut RecordedTopic, channel: &Channel, size_bytes: usize) -> usize {
    let begun = Instant::now();
    for taken in 0.. {
        let Err(status) = topic.send(channel, size_bytes).await else {
            assert!(taken < RECORDS_MAX || size_bytes < LARGE_BYTES, "more than the disk holds was taken");
            assert!(begun.elapsed() < LIMIT, "records are still taken");
            continue;
        };
        assert_eq!((reason(&status), status.code()), ("DISK_FULL", Code::ResourceExhausted), "{status}");
        return taken;
    }
    unreachable!("the loop ends by returning")
}

/// Sends records until one is accepted again. Until then each must be refused because the disk is full.
async fn send_until_taken(topic: &mut RecordedTopic, channel: &Channel, mqd: &Mqd) {
    eventually(async || {
        let Err(status) = topic.send(channel, SMALL_BYTES).await else { return Ok(()) };
        assert_eq!(reason(&status), "DISK_FULL", "{status}");
        Err(format!("writing does not resume; the log:\n{}", mqd.log()))
    })
    .await;
}

async fn filled_by_others(disk: &FileSystem) {
    let mut mqd = Mqd::start(disk.path());
    let channel = mqd.channel().await;
    let mut kept = RecordedTopic::create(&channel, "kept").await;
    let altered = RecordedTopic::create(&channel, "altered").await;
    let mut trimmed = RecordedTopic::create(&channel, "trimmed").await;
    for _ in 0..20 {
        kept.send(&channel, SMALL_BYTES).await.expect("there is room");
        trimmed.send(&channel, LARGE_BYTES / 4).await.expect("there is room");
    }
    let whole_bytes = wait_for_ballast(&mqd, None);
    assert_eq!(whole_bytes, part_bytes(disk));

    let mut fillers = vec![disk.fill("somebody-elses-file")];
    send_until_refused(&mut kept, &channel, SMALL_BYTES).await;
    assert!(disk.available_bytes() < HARDLY_ANY_BYTES, "nothing was given up for records");
    assert_eq!(ballast_bytes(&mqd), whole_bytes, "the log:\n{}", mqd.log());
    wait_for_all_shards(&mqd);
    assert!(mqd.admin_get("/metrics").1.contains("mq_disk_full{shard=\"0\"} 1"), "the metrics tell");
    kept.check(&channel).await;
    let refused = RecordedTopic::try_create(&channel, "more").await.expect_err("topics take room");
    assert_eq!(reason(&refused), "DISK_FULL", "{refused}");
    assert_eq!(ballast_bytes(&mqd), whole_bytes);
    let left_bytes = alter_until_use(&altered, &channel, &mqd, whole_bytes).await;
    assert!(left_bytes > 0, "a part is kept for a start on the full disk");
    trimmed.trim(&channel).await.expect("trims go on");
    altered.purge(&channel).await.expect("deletions go on");

    mqd.kill();
    fillers.push(disk.fill("somebody-elses-second-file"));
    assert!(disk.available_bytes() < HARDLY_ANY_BYTES);
    let mut mqd = Mqd::start(disk.path());
    let channel = mqd.channel().await;
    kept.check(&channel).await;
    assert!(ballast_bytes(&mqd) < left_bytes, "the start needed it");
    let taken = send_until_refused(&mut kept, &channel, SMALL_BYTES).await;
    assert_eq!(taken, 0, "a broker that starts on a full disk knows it from the beginning");
    trimmed.purge(&channel).await.expect("deletions go on");

    fillers.into_iter().for_each(Filler::remove);
    send_until_taken(&mut kept, &channel, &mqd).await;
    wait_for_ballast(&mqd, Some(whole_bytes));
    kept.send(&channel, LARGE_BYTES).await.expect("there is room");
    mqd.kill();
    let mqd = Mqd::start(disk.path());
    let acknowledged = kept.check(&mqd.channel().await).await;
    assert!(acknowledged > 20, "{acknowledged} records were acknowledged");
}

/// Lets the controller write, which is never refused, until it needs a part of the ballast. Returns the remaining size.
async fn alter_until_use(topic: &RecordedTopic, channel: &Channel, mqd: &Mqd, whole_bytes: u64) -> u64 {
    let begun = Instant::now();
    for segment_ms in 1_000_000_u64.. {
        let altered = topic.alter(channel, "segment.ms", &segment_ms.to_string()).await;
        assert!(altered.is_ok(), "{altered:?}; the log:\n{}", mqd.log());
        let bytes = ballast_bytes(mqd);
        if bytes < whole_bytes {
            return bytes;
        }
        assert!(begun.elapsed() < LIMIT, "the ballast is not used; the log:\n{}", mqd.log());
    }
    unreachable!("the loop ends by returning")
}

async fn filled_by_the_broker(disk: &FileSystem) {
    let mut mqd = Mqd::start(disk.path());
    let channel = mqd.channel().await;
    let mut kept = RecordedTopic::create(&channel, "kept").await;
    let mut bulk = RecordedTopic::create(&channel, "bulk").await;
    kept.send(&channel, SMALL_BYTES).await.expect("there is room");
    let whole_bytes = wait_for_ballast(&mqd, None);

    let taken = send_until_refused(&mut bulk, &channel, LARGE_BYTES).await;
    assert!(taken * LARGE_BYTES > SIZE_BYTES as usize / 2, "{taken} records is too little for this disk");
    assert!(disk.available_bytes() < 2 * part_bytes(disk), "records are refused only near the reserve");
    assert!(disk.available_bytes() > 0, "the reserve is not used up by records");
    wait_for_all_shards(&mqd);
    let taken = send_until_refused(&mut kept, &channel, SMALL_BYTES).await;
    assert!(taken < 10, "{taken} records were taken by another partition");
    bulk.check(&channel).await;
    bulk.trim(&channel).await.expect("trims go on");
    send_until_taken(&mut kept, &channel, &mqd).await;

    send_until_refused(&mut bulk, &channel, LARGE_BYTES).await;
    bulk.purge(&channel).await.expect("deletions go on");
    send_until_taken(&mut kept, &channel, &mqd).await;
    assert_ballast_unused(&mqd, whole_bytes);
    mqd.kill();
    let mqd = Mqd::start(disk.path());
    let acknowledged = kept.check(&mqd.channel().await).await;
    assert!(acknowledged >= 3, "{acknowledged} records were acknowledged");
}

#[tokio::test]
#[ignore = "needs root: cargo xtask ci"]
async fn the_free_space_of_a_btrfs_follows_allocations_between_its_commits() {
    run_on(Kind::Btrfs, async |file_system: &FileSystem| {
        file_system.set_commit_interval(LIMIT);
        let disk = OsDisk::new(file_system.path());
        let writer = disk.for_writer();
        let initial_bytes = file_system.available_bytes();

        for mebibytes in 1..=80_u64 {
            let file = writer.create(Path::new(&mebibytes.to_string())).expect("there is room");
            file.allocate(1 << 20).expect("there is room");
            let reported_bytes = disk.capacity().expect("it is mounted").available_bytes;
            let free_bytes = initial_bytes - (mebibytes << 20);
            assert!(reported_bytes * 3 / 4 <= free_bytes, "{reported_bytes} reported, {free_bytes} free");
        }
    })
    .await;
}

/// Waits until health has exactly these findings about the disk.
async fn wait_for_disk_findings(channel: &Channel, wanted: &[&str]) {
    eventually(async || {
        let health = ClusterServiceClient::new(channel.clone()).check_health(CheckHealthRequest {}).await;
        let findings = health.expect("the broker answers").into_inner().findings;
        let codes = findings.iter().map(|finding| finding.code.as_str());
        let is_as_wanted = codes.filter(|code| code.starts_with("DISK_")).eq(wanted.iter().copied());
        require(is_as_wanted, format!("not {wanted:?}: {findings:?}"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root: cargo xtask ci"]
async fn health_warns_of_a_nearly_full_disk_while_records_are_still_accepted() {
    run_on(Kind::Ext4, async |disk: &FileSystem| {
        let mqd = Mqd::start(disk.path());
        let channel = mqd.channel().await;
        let mut kept = RecordedTopic::create(&channel, "kept").await;
        kept.send(&channel, SMALL_BYTES).await.expect("there is room");
        wait_for_ballast(&mqd, None);
        wait_for_disk_findings(&channel, &[]).await;

        let filler = disk.fill_but("somebody-elses-file", 3 * part_bytes(disk));
        wait_for_disk_findings(&channel, &["DISK_NEARLY_FULL"]).await;
        kept.send(&channel, SMALL_BYTES).await.expect("more than the reserve is free");
        filler.remove();
        wait_for_disk_findings(&channel, &[]).await;
    })
    .await;
}
