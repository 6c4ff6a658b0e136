//! Healing, on real logs in which bits are flipped.

mod archive;

use crate::brokers::{Cluster, new_topic};
use crate::passes::scrub;
use crate::shell::topic_of;
use mq_engine::{Event, Input};
use mq_log::{Disk, MemDisk, Reader};
use mq_model::api::{Acks, Produce, Request};
use mq_model::controller;
use mq_model::image::ReportedHealth;
use mq_types::batch::{BatchBuilder, NewRecord, ValidateOptions, validate};
use mq_types::healing::Place;
use mq_types::persist::ReplicaHealth;
use mq_types::{Body, Compression, Entry, Index, Offset, QuorumId, SegmentNumber};
use std::path::{Path, PathBuf};

/// Three brokers, and a quorum with a replica on each.
struct Scene {
    cluster: Cluster,
    quorum: QuorumId,
}

fn value(offset: u64) -> Vec<u8> {
    format!("the value at {offset:04}").into_bytes()
}

impl Scene {
    /// A partition with ten batches of one record. All records have the same key.
    fn with(configs: &[(&str, &str)]) -> Scene {
        let mut cluster = Cluster::of(3);
        cluster.run_passes();
        let mut request = new_topic(3);
        if let controller::Request::CreateTopic { configs: set, .. } = &mut request {
            set.extend(configs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())));
        }
        let quorum = topic_of(cluster.control(&request)).partitions[0].quorum;
        cluster.pass(3_000);
        let mut scene = Scene { cluster, quorum };
        scene.produce(0..10);
        scene
    }

    fn new() -> Scene {
        Scene::with(&[])
    }

    fn produce(&mut self, offsets: std::ops::Range<u64>) {
        for offset in offsets {
            let (mut builder, value) = (BatchBuilder::new(), value(offset));
            let record = NewRecord { timestamp_ms: 5, key: Some(b"k"), value: Some(&value), headers: &[] };
            builder.push(&record).expect("it is small");
            let limits = ValidateOptions { size_bytes_max: 1 << 20, decompressed_bytes_max: 1 << 20 };
            let batch = validate(&builder.finish(Compression::None), &limits).expect("it is well-formed");
            let expected_next_offset = Some(Offset(offset));
            let produce = Produce { quorum: self.quorum, batch, acks: Acks::Majority, expected_next_offset };
            self.ask_leader(Request::Produce(produce));
        }
        self.cluster.pass(500); // the followers learn of the last commit
    }

    fn ask_leader(&mut self, request: Request) {
        let leader = self.cluster.leader(self.quorum);
        let id = self.cluster.brokers[leader].ask(request);
        self.cluster.settle();
        self.cluster.brokers[leader].replies.remove(&id).expect("it is answered").expect("it is granted");
    }

    fn reader(&self, at: usize) -> Reader<MemDisk> {
        let log = self.cluster.brokers[at].shards[0].log.as_ref().expect("the log is real");
        log.reader(self.quorum).expect("the replica is here")
    }

    fn entries(&self, at: usize) -> Vec<Entry> {
        self.reader(at).entries(Index(2), Index(u64::MAX), 1 << 20).expect("the first entry can be read")
    }

    /// The entries with records.
    fn batches(&self, at: usize) -> Vec<Entry> {
        let has_records =
            |entry: &Entry| matches!(&entry.body, Body::Data(batch) if batch.record_count() > 0);
        self.entries(at).into_iter().filter(has_records).collect()
    }

    fn files(&self, at: usize, suffix: &str) -> Vec<PathBuf> {
        let list = |dir: &Path| {
            let entries = self.cluster.disks[at].list(dir).expect("it exists");
            Vec::from_iter(entries.into_iter().map(|entry| dir.join(entry.name)))
        };
        let prefix = format!("quorums/{}-", self.quorum);
        let dir =
            list(Path::new("quorums")).into_iter().find(|dir| dir.to_string_lossy().starts_with(&prefix));
        let files = list(&dir.expect("the replica is here"));
        files.into_iter().filter(|file| file.to_string_lossy().ends_with(suffix)).collect()
    }

    /// Flips a bit in the first of the replica's files that has these bytes. The broker does not notice.
    fn flip_in(&self, at: usize, suffix: &str, bytes: &[u8]) {
        let disk = &self.cluster.disks[at];
        let find = |file: PathBuf| {
            let position = disk.bytes(&file).ok()?.windows(bytes.len()).position(|window| window == bytes)?;
            Some((file, position as u64))
        };
        let (file, position) = self.files(at, suffix).into_iter().find_map(find).expect("they are stored");
        disk.flip_bit(&file, position * 8).expect("it exists");
    }

    fn flip(&self, at: usize, offset: u64) {
        self.flip_in(at, ".seg", &value(offset));
    }

    fn report(&mut self, at: usize, input: Input) {
        self.cluster.brokers[at].shards[0].inputs.push(input);
    }

    /// Lets each broker find what is corrupt, and this much time pass.
    fn scrub_and_pass(&mut self, ms: u64) {
        for at in 0..3 {
            scrub(&self.reader(at)).into_iter().for_each(|input| self.report(at, input));
        }
        self.cluster.pass(ms);
    }

    fn health(&self, at: usize) -> ReplicaHealth {
        self.cluster.brokers[at].views[&self.quorum].health
    }

    fn count_events(&self, at: usize, is_counted: fn(&Event) -> bool) -> usize {
        self.cluster.brokers[at].events.iter().filter(|event| is_counted(event)).count()
    }

    /// Lets the compaction of other logs take all of a broker's time from now on.
    fn occupy_compactor(&mut self, at: usize) {
        self.cluster.brokers[at].shards[0].passes.as_mut().expect("they run").is_compactor_busy = true;
    }

    /// How many passes of healing a broker has begun, and how many entries it has supplied them with.
    fn work(&self, at: usize) -> (u8, usize) {
        let passes = self.cluster.brokers[at].shards[0].passes.as_ref().expect("they run");
        (passes.ordered_count, passes.supplied_count)
    }

    #[track_caller]
    fn assert_whole(&self) {
        for at in 0..3 {
            assert_eq!(self.health(at), ReplicaHealth::Sound, "at {at}");
            assert!(scrub(&self.reader(at)).is_empty(), "at {at}");
        }
        let replicas = self.cluster.assignment(self.quorum).replicas;
        assert!(replicas.iter().all(|info| info.health == ReportedHealth::Sound), "{replicas:?}");
    }
}

#[test]
fn a_damaged_leader_fetches_the_corrupt_entry_and_leads_again() {
    let mut scene = Scene::new();
    let leader = scene.cluster.leader(scene.quorum);
    let before = scene.batches(leader);
    scene.flip(leader, 4);
    scene.scrub_and_pass(8_000);
    scene.assert_whole();
    assert_eq!(scene.batches(leader), before);
    assert_eq!(scene.work(leader), (1, 1));
    assert_eq!(scene.count_events(leader, |event| matches!(event, Event::Healed { .. })), 1);
    assert_eq!(scene.cluster.leader(scene.quorum), leader);

    let (quorum, replica) = (scene.quorum, scene.reader(leader).replica());
    scene.report(leader, Input::Damaged { quorum, replica, place: Place::Segment(SegmentNumber(1)) });
    scene.cluster.settle();
    assert_eq!(
        scene.count_events(leader, |event| matches!(event, Event::Damaged { .. })),
        1,
        "a late report"
    );
    scene.cluster.restart(leader, |_| ());
    scene.cluster.step();
    assert_eq!(scene.health(leader), ReplicaHealth::Sound);
}

#[test]
fn replicas_heal_each_other_if_each_entry_has_one_good_copy() {
    let mut scene = Scene::new();
    let before = scene.batches(0);
    for (at, offsets) in [[3, 4], [4, 5], [3, 5]].into_iter().enumerate() {
        offsets.into_iter().for_each(|offset| scene.flip(at, offset));
    }
    scene.scrub_and_pass(3_000);
    scene.assert_whole();
    for at in 0..3 {
        assert_eq!((scene.batches(at), scene.work(at)), (before.clone(), (1, 2)));
    }
}

#[test]
fn a_replica_waits_for_room_and_finds_its_damage_again_after_a_restart() {
    let mut scene = Scene::new();
    scene.produce(10..12);
    scene.report(1, Input::DiskRoom { available: false });
    scene.flip(1, 4);
    scene.scrub_and_pass(2_000);
    assert_eq!((scene.health(1), scene.work(1)), (ReplicaHealth::Damaged, (0, 0)));
    assert!(
        scene.cluster.assignment(scene.quorum).replicas.iter().any(|it| it.health == ReportedHealth::Damaged)
    );
    scene.cluster.restart(1, |_| ());
    scene.cluster.pass(6_000);
    scene.assert_whole();
    assert_eq!(scene.batches(1), scene.batches(0));
}

#[test]
fn a_hole_is_filled_when_the_only_member_with_a_good_copy_is_back() {
    let mut scene = Scene::new();
    scene.flip(0, 4);
    scene.flip(1, 4);
    scene.cluster.cut.insert(2);
    scene.scrub_and_pass(15_000);
    assert_eq!((scene.health(0), scene.work(0)), (ReplicaHealth::Damaged, (1, 0)));
    assert_eq!(scene.count_events(0, |event| matches!(event, Event::NoGoodCopy { .. })), 0);
    scene.cluster.cut.clear();
    scene.cluster.pass(20_000);
    scene.assert_whole();
    assert_eq!((scene.batches(0), scene.work(0)), (scene.batches(2), (2, 1)));
}

#[test]
fn a_hole_without_a_good_copy_is_reported_once_and_waits_until_its_records_are_deleted() {
    let mut scene = Scene::new();
    (0..3).for_each(|at| scene.flip(at, 4));
    scene.scrub_and_pass(3_000);
    scene.produce(10..15);
    scene.flip(0, 12);
    scene.scrub_and_pass(10_000);
    assert_eq!((scene.health(0), scene.work(0)), (ReplicaHealth::Damaged, (2, 1)), "the other segment heals");
    assert_eq!(scene.count_events(0, |event| matches!(event, Event::NoGoodCopy { .. })), 1);
    assert_eq!(scene.count_events(0, |event| matches!(event, Event::SegmentHealed { .. })), 1);

    let before = Some(Offset(5));
    scene.ask_leader(Request::DeleteRecords { quorum: scene.quorum, before, validate_only: false });
    scene.cluster.pass(12_000);
    scene.assert_whole();
    assert_eq!(scene.batches(0).len(), 14);
}

#[test]
fn a_corrupt_entry_that_the_others_have_trimmed_is_replaced_by_a_filler() {
    let mut scene = Scene::new();
    scene.flip(1, 1);
    scene.flip(2, 2);
    scene.scrub_and_pass(3_000); // seals their segments at offset 10
    scene.produce(10..15);
    let before = Some(Offset(10));
    scene.ask_leader(Request::DeleteRecords { quorum: scene.quorum, before, validate_only: false });
    scene.cluster.pass(1_000);
    scene.flip(0, 4);
    scene.scrub_and_pass(3_000);
    scene.assert_whole();
    assert_eq!((scene.batches(0).len(), scene.work(0)), (14, (1, 1)));
}

#[test]
fn new_replicas_get_past_a_corrupt_entry_below_the_log_start_of_the_only_old_one() {
    let mut scene = Scene::new();
    scene.cluster.reassign(&[1]);
    scene.cluster.pass(6_000);
    let before = Some(Offset(5));
    scene.ask_leader(Request::DeleteRecords { quorum: scene.quorum, before, validate_only: false });
    scene.flip(0, 2);
    scene.cluster.reassign(&[1, 2, 3]);
    scene.cluster.pass(10_000);
    scene.assert_whole();
    assert_eq!((scene.batches(0).len(), scene.work(0).1), (9, 1));
    assert_eq!([1, 2].map(|at| scene.cluster.end_of(at, scene.quorum)), [Offset(10); 2]);
}

#[test]
fn a_source_that_is_less_compacted_catches_up_first() {
    let mut scene = Scene::with(&[("cleanup.policy", "compact")]);
    // A broker that does not believe its clock seals no segment by age, and so has none to compact.
    (1..3).for_each(|at| scene.report(at, Input::ClockSkew { is_skewed: true }));
    scene.cluster.pass(14_000);
    assert_eq!([0, 1, 2].map(|at| scene.batches(at).len()), [1, 10, 10]);
    (1..3).for_each(|at| scene.occupy_compactor(at));
    let (disk, segment) = (&scene.cluster.disks[0], scene.files(0, ".seg").into_iter().min());
    let segment = segment.expect("there is one");
    let bytes = disk.bytes(&segment).expect("it exists");
    let last_value = bytes.windows(value(9).len()).position(|window| window == value(9));
    // The frame before that of the last record is the gap of the nine others.
    disk.flip_bit(&segment, (last_value.expect("it is stored") as u64 - 160) * 8).expect("it exists");
    scene.scrub_and_pass(4_000);
    scene.assert_whole();
    assert_eq!((scene.batches(0).len(), scene.work(0).1), (1, 9));
}

#[test]
fn a_damaged_replica_does_not_wait_for_the_compaction_of_other_logs() {
    let mut scene = Scene::with(&[("cleanup.policy", "compact")]);
    scene.occupy_compactor(0);
    scene.cluster.pass(14_000);
    assert_eq!([0, 1, 2].map(|at| scene.batches(at).len()), [10, 1, 1]);

    scene.flip(0, 9);
    scene.scrub_and_pass(4_000);
    scene.assert_whole();
}

#[test]
fn the_controller_heals_by_a_snapshot_from_memory() {
    let mut scene = Scene { quorum: QuorumId::CONTROLLER, ..Scene::new() };
    for suffix in [".seg", ".snap"] {
        (0..3).for_each(|at| scene.flip_in(at, suffix, &[9; 16])); // the topic's id
        scene.scrub_and_pass(3_000);
        scene.assert_whole();
    }
    assert_eq!(scene.count_events(0, |event| matches!(event, Event::Healed { .. })), 2);
    scene.cluster.restart(0, |_| ());
    scene.cluster.pass(4_000);
    assert!(scene.cluster.brokers[0].image.topic("a").is_some());
}
