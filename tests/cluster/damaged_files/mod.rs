//! Each kind of damage to each kind of file in the data directories of killed brokers. An operator follows the printed advice.
//!
//! * The read-only commands change no file.
//! * One bad disk of three loses nothing.
//! * Otherwise only records of the damaged file may be lost, and both `mqctl log verify` and the broker must report that.
//!
//! A cluster is filled once, and each cell begins with a copy of its directories. `MQ_CELLS=Journal/Zeroed,Roster` selects cells.

mod files;
mod operator;

use files::{Damage, Files, Kind};
use mq_tests::cluster::Cluster;
use mq_tests::process::{program, scratch};
use mq_tests::secured::{mqctl, stdout};
use mq_wait::require;
use operator::Operator;
use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::process::{Command, Output};

const CREATE_TOPIC: &str = "topic create t -p 3 -c segment.bytes=65536";
const PARTITIONS_COUNT: usize = 3;
/// A group of the coordinator with quorum 4.
const GROUP: &str = "abc";
const COMMITTED_OFFSET: u64 = 2;

const DAMAGES: [Damage; 6] = [
    Damage::Truncated,
    Damage::Missing,
    Damage::Zeroed,
    Damage::Garbled,
    Damage::Unreadable,
    Damage::OlderCopy,
];
/// The files of partitions and coordinators.
const LOG_KINDS: [Kind; 8] = [
    Kind::Journal,
    Kind::NewestSegment,
    Kind::SealedSegment,
    Kind::Indexes,
    Kind::Snapshot,
    Kind::WholeReplica,
    Kind::GroupsSegment,
    Kind::GroupsSnapshot,
];
const BROKER_KINDS: [Kind; 8] = [
    Kind::MetadataSegment,
    Kind::MetadataSnapshot,
    Kind::OneStateCopy,
    Kind::BothStateCopies,
    Kind::Receipts,
    Kind::BrokerMeta,
    Kind::Roster,
    Kind::Expendable,
];

/// Runs `mqctl` against the last broker, which is the last to be damaged.
fn ask(cluster: &Cluster, line: &str) -> Output {
    mqctl(&format!("--brokers {} {line}", cluster.hosts[cluster.count() - 1].grpc))
}

fn said(ran: &Output) -> String {
    String::from_utf8_lossy(&[&ran.stdout[..], &ran.stderr].concat()).into_owned()
}

/// A killed cluster, and what it has acknowledged.
struct Scene {
    cluster: Cluster,
    /// The partition and the key of each record.
    records: Vec<(usize, String)>,
    /// Each broker's files at the kill, and before the last records.
    files: Vec<Files>,
    older_files: Vec<Files>,
    _scratch: tempfile::TempDir,
}

impl Scene {
    fn of(brokers_count: usize) -> Scene {
        let scratch = scratch();
        let mut cluster = Cluster::of(scratch.path(), brokers_count);
        cluster.set("MQ__BROKER__SHARDS", "1");
        cluster.set("MQ__LIMITS__DISK_BALLAST_BYTES", "1MiB");
        cluster.set("MQ__LOG__JOURNAL_BYTES", "1MiB");
        cluster.set("MQ__LOG__PREALLOCATE_BYTES", "1MiB");
        cluster.set("MQ__LOG__SYNCFS", "false");
        cluster.set("MQ__SCRUB__INTERVAL", "1s");
        cluster.start_all();
        let mut scene = Scene {
            cluster,
            records: Vec::new(),
            files: Vec::new(),
            older_files: Vec::new(),
            _scratch: scratch,
        };

        scene.run(CREATE_TOPIC);
        scene.run(&format!("group seek {GROUP} -t t --to 0"));
        scene.cluster.wait_for(|cluster| {
            let health = said(&ask(cluster, "cluster health"));
            require(
                !["REPLICA", "BROKER", "MOVING", "LEADERLESS"].iter().any(|code| health.contains(code)),
                health,
            )
        });
        // A trim makes the partition store a snapshot.
        scene.run("produce t -p 0 trimmed");
        scene.run("topic trim t --partition 0 --to 1 --yes");
        (0..8).for_each(|_| scene.produce(20_000));
        scene.older_files = scene.copy_files();

        scene.run(&format!("group seek {GROUP} -t t --to {COMMITTED_OFFSET}"));
        scene.run("topic create later -p 1");
        mq_wait::wait_for(|| {
            scene.cluster.start_all();
            (0..6).for_each(|_| scene.produce(100));
            scene.cluster.kill_all();
            scene.files = scene.copy_files();
            require(
                scene.files.iter().all(|files| files.holds(Kind::Journal, "key-")),
                "a journal has no records",
            )
        });
        scene
    }

    fn run(&self, line: &str) {
        stdout(&ask(&self.cluster, line));
    }

    /// Sends one record to each partition, all at once, so that they share a round and go to the journal.
    fn produce(&mut self, value_bytes: usize) {
        let mut lines = String::new();
        for partition in 0..PARTITIONS_COUNT {
            let key = format!("key-{:04}", self.records.len());
            lines += &format!("{partition},{key},{}\n", "x".repeat(value_bytes));
            self.records.push((partition, key));
        }
        let file = self.cluster.scratch_path("records");
        fs::write(&file, lines).expect("it is writable");
        self.run(&format!("produce t -f %p,%k,%v\\n --file {}", file.display()));
    }

    fn copy_files(&self) -> Vec<Files> {
        let directories =
            self.cluster.live_files("an older copy is taken from a running broker, as by a careless backup");
        directories.iter().map(|dir| Files::read(dir)).collect()
    }

    /// Damages the first `damaged_count` brokers, and checks what the operator ends up with.
    fn check(&mut self, damaged_count: usize, kind: Kind, damage: Damage) {
        let mut damaged = Vec::new();
        for (broker, files) in self.files.iter().enumerate() {
            if !self.cluster.has_ended(broker) && self.cluster.is_started(broker) {
                self.cluster.process(broker).signal(rustix::process::Signal::KILL);
                self.cluster.wait_for_end(broker);
            }
            if broker < damaged_count {
                damaged
                    .extend(files.of_kind(kind).iter().map(|file| self.cluster.data_dir(broker).join(file)));
            }
        }
        let mut is_verified = true;
        for (broker, dir) in self.cluster.data_dirs().enumerate() {
            self.files[broker].restore(dir);
            fs::write(dir.with_extension("log"), "").expect("it is writable");
            if broker < damaged_count {
                self.files[broker].damage(dir, kind, damage, &self.older_files[broker]);
                is_verified &= verify_without_writing(dir);
            }
        }

        let has_good_copies = damaged_count < self.cluster.count();
        let mut operator = Operator::new(&mut self.cluster, damaged);
        operator.bring_up();
        let keys = operator.read_keys();
        let lost = Vec::from_iter(self.records.iter().filter(|(_, key)| !keys.contains(key)));
        let has_offset = operator.committed_offset() == Some(COMMITTED_OFFSET);
        let steps = &operator.steps;
        println!(
            "{kind:?}/{damage:?}: {} steps, {} records lost, offset kept: {has_offset}",
            steps.len(),
            lost.len()
        );

        assert!(lost.is_empty() || !is_verified, "log verify has not noticed the loss of {lost:?}");
        if !lost.is_empty() || !has_offset {
            assert!(!has_good_copies, "one bad disk has cost {lost:?} or the offset: {steps:#?}");
            assert!(!steps.is_empty(), "{lost:?} or the offset was lost silently");
        }
        for (partition, key) in lost {
            let is_in = |kind| self.files.iter().any(|files| files.holds(kind, key));
            // Frames in the journal cannot be verified without the salt of their segment.
            let has_lost_segment =
                *partition == 0 && matches!(kind, Kind::NewestSegment | Kind::WholeReplica);
            assert!(
                is_in(kind) || (has_lost_segment && is_in(Kind::Journal)),
                "{key} was intact: {steps:#?}"
            );
        }
    }

    /// Checks all cells, also those after one that fails.
    fn check_all(&mut self, damaged_count: usize, kinds: &[Kind]) {
        let selected = std::env::var("MQ_CELLS").unwrap_or_default();
        let (mut failed, mut cells_count) = (Vec::new(), 0);
        for (kind, damage) in kinds.iter().flat_map(|kind| DAMAGES.map(|damage| (*kind, damage))) {
            let cell = format!("{kind:?}/{damage:?}");
            let is_selected = selected.split(',').any(|part| cell.contains(part));
            cells_count += usize::from(is_selected);
            if is_selected
                && catch_unwind(AssertUnwindSafe(|| self.check(damaged_count, kind, damage))).is_err()
            {
                println!("{cell} has failed");
                failed.push(cell);
            }
        }
        assert!(failed.is_empty(), "repeat with MQ_CELLS={}", failed.join(","));
        if cells_count > 0 {
            let brokers_count = self.cluster.hosts.len();
            eprintln!("survived {cells_count} kinds of damage to {damaged_count} of {brokers_count} brokers");
        }
    }
}

/// Runs every offline command that must not write. Returns whether `log verify` has found nothing.
fn verify_without_writing(dir: &Path) -> bool {
    let before = Files::read(dir);
    let [verified, dumped, planned] = ["verify", "dump --records", "repair --dry-run"]
        .map(|command| mqctl(&format!("log {command} {}", dir.display())));
    let description = format!("--describe={}", dir.with_extension("survivor").display());
    let [previewed, described] = ["--dry-run", &description].map(|flag| {
        Command::new(program("mqd"))
            .args(["recover", flag, "--data-dir"])
            .arg(dir)
            .output()
            .expect("mqd starts")
    });

    for ran in [&verified, &dumped, &planned, &previewed, &described] {
        assert!(matches!(ran.status.code(), Some(0 | 1 | 10)), "{}", said(ran));
    }
    assert!(Files::read(dir) == before, "a read-only command has written to {}", dir.display());
    verified.status.success()
}

#[test]
fn some_damage_to_a_single_broker() {
    let mut scene = Scene::of(1);
    assert!(verify_without_writing(scene.cluster.data_dir(0)), "a kill is no damage");
    scene.check(1, Kind::Journal, Damage::Truncated);
    scene.check(1, Kind::SealedSegment, Damage::Missing);
    scene.check(1, Kind::BothStateCopies, Damage::Zeroed);
    scene.check(1, Kind::MetadataSegment, Damage::Missing);
    scene.check(1, Kind::Expendable, Damage::Missing);
}

#[test]
fn some_damage_to_three_brokers() {
    let mut scene = Scene::of(3);
    scene.check(1, Kind::Journal, Damage::OlderCopy);
    scene.check(3, Kind::SealedSegment, Damage::Truncated);
}

#[test]
#[ignore = "takes minutes: cargo xtask long --only damage"]
fn every_damage_to_a_single_broker() {
    Scene::of(1).check_all(1, &[LOG_KINDS, BROKER_KINDS].concat());
}

#[test]
#[ignore = "takes minutes: cargo xtask long --only damage"]
fn every_damage_to_one_broker_of_three() {
    Scene::of(3).check_all(1, &[LOG_KINDS, BROKER_KINDS].concat());
}

#[test]
#[ignore = "takes minutes: cargo xtask long --only damage"]
fn every_damage_to_all_three_copies_of_a_log() {
    Scene::of(3).check_all(3, &LOG_KINDS);
}
