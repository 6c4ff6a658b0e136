//! A tiered topic grows to ten times the size of its brokers' file systems.

use crate::fixtures::brokers::{Clients, wait_for, wait_until};
use crate::fixtures::subjects::records::{batch, values};
use crate::fixtures::subjects::topics;
use mq_proto::v1;
use mq_tests::cluster::{Cluster, Port};
use mq_tests::file_system::FileSystem;
use mq_tests::print_always;
use mq_tests::process::{program, scratch};
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

const DISK_BYTES: usize = 24 << 20;
const VALUE_BYTES: usize = 256 << 10;
const RECORDS_COUNT: usize = 10 * DISK_BYTES / VALUE_BYTES;

fn value(offset: usize) -> String {
    format!("{offset:08}").repeat(VALUE_BYTES / 8)
}

/// After each third of the records, kills the leader and starts it again.
fn disturb(brokers: &mut Cluster, offset: usize) {
    if offset > 0 && offset.is_multiple_of(RECORDS_COUNT / 3) {
        let leader =
            || topics::partitions(&brokers.grpc(0)).into_iter().find_map(|it| Some(it.partition?.leader_id));
        let id = wait_until(leader, |id| *id > Some(0)).expect("it is known");
        brokers.kill(id as usize - 1);
        brokers.start_all();
    }
}

/// The reader waits for its pipe, so it has most of the records before it when the first leader is killed.
fn read_with(brokers: &mut Cluster, program: &str, arguments: &str) {
    let mut command = Command::new("timeout");
    command.args(["600", program]).args(arguments.split(' ')).stdin(Stdio::null()).stdout(Stdio::piped());
    let (mut reader, mut offset) = (command.spawn().expect("timeout starts"), 0);
    for line in BufReader::new(reader.stdout.take().expect("it is piped")).lines() {
        assert!(
            line.expect("it is text") == format!("{offset}:{}", value(offset)),
            "{program} is wrong at offset {offset}"
        );
        disturb(brokers, offset);
        offset += 1;
    }
    assert_eq!((offset, reader.wait().expect("it ends").code()), (RECORDS_COUNT, Some(0)), "{program}");
}

#[test]
#[ignore = "needs root and kcat: cargo xtask ci"]
fn a_topic_of_ten_disks_is_read_while_leaders_are_killed_and_leaves_no_objects() {
    let dir = scratch();
    let mount = |id| {
        FileSystem::ext4(
            &dir.path().join(format!("{id}.img")),
            &dir.path().join(format!("broker-{id}")),
            DISK_BYTES as u64,
        )
    };
    let _disks: Vec<_> = match (1..=3).map(mount).collect() {
        Ok(disks) => disks,
        Err(why) => return print_always(&format!("skipped: {why}")),
    };
    let mut brokers = super::brokers(dir.path(), 3);
    brokers.start_all();
    // The clients below are anonymous.
    brokers.ok("auth open");
    // The default of the local retention is far beyond these disks.
    brokers.ok("topic create long -p 1 -c remote.storage.enable=true");
    let producer_id = brokers.grpc(0).call(&v1::InitProducerRequest::default()).producer_id;
    for offset in 0..RECORDS_COUNT {
        if offset == RECORDS_COUNT / 5 {
            brokers.ok("topic alter long --set local.retention.bytes=4000000");
        }
        let producer =
            Some(v1::ProducerIdentity { producer_id, producer_epoch: 0, base_sequence: offset as i32 });
        let request = v1::ProduceRequest {
            producer,
            compression: v1::Compression::None.into(),
            ..batch("long", 0, values(&[&value(offset)]))
        };
        let grpc = brokers.grpc_as(0, None);
        wait_for(|| Some(grpc.outcome(&request)).filter(|outcome| outcome != "OK").map_or(Ok(()), Err));
        disturb(&mut brokers, offset);
    }
    let objects = || super::files(&dir.path().join("store"), "/logs/");
    let stored_bytes: u64 = objects().iter().flat_map(|path| path.metadata()).map(|it| it.len()).sum();
    assert!(stored_bytes > 9 * DISK_BYTES as u64, "{stored_bytes}");

    let [grpc, kafka] = [Port::Grpc, Port::Kafka].map(|port| brokers.endpoints(port).join(","));
    read_with(
        &mut brokers,
        &program("mqctl").to_string_lossy(),
        &format!("--brokers {grpc} consume long -o start:end -f %o:%v\\n"),
    );
    match Command::new("kcat").arg("-V").output() {
        Ok(_) => read_with(
            &mut brokers,
            "kcat",
            &format!("-b {kafka} -C -t long -o 0 -e -E -q -f %o:%s\\n -X auto.offset.reset=error"),
        ),
        Err(error) => print_always(&format!("skipped: kcat: {error}")),
    }
    brokers.ok("topic delete long --purge --yes");
    // The directory keeps the unfinished file of a killed broker for an hour.
    wait_until(objects, |left| left.iter().all(|path| path.to_string_lossy().contains("/.unfinished-")));
}

#[test]
#[ignore = "needs root: cargo xtask ci"]
fn backups_on_the_own_disk_leave_room_for_producers() {
    let dir = scratch();
    let mounted = dir.path().join("disk");
    let _disk = match FileSystem::ext4(&dir.path().join("disk.img"), &mounted, DISK_BYTES as u64) {
        Ok(disk) => disk,
        Err(why) => return print_always(&format!("skipped: {why}")),
    };
    let mut brokers = super::brokers(&mounted, 1);
    brokers.start_all();
    brokers.ok("topic create t -p 1");
    brokers.ok("backup enable --every 1h --keep 2h");
    // A backup that is still under way would upload the records below.
    wait_until(|| brokers.ok("backup list").lines().count(), |count| *count > 1);
    brokers.ok("backup disable");

    // The records take 40 % of the disk, and their objects would take as much again.
    for offset in 0..DISK_BYTES * 2 / 5 / VALUE_BYTES {
        let request = v1::ProduceRequest {
            compression: v1::Compression::None.into(),
            ..batch("t", 0, values(&[&value(offset)]))
        };
        assert_eq!(brokers.grpc(0).outcome(&request), "OK");
    }
    brokers.refused("backup create --dry-run", "do not fit");
    brokers.refused("backup enable", "do not fit");
    brokers.ok("produce t more");
}
