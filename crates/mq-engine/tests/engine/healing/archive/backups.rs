//! A backup waits only for new records, whatever else is happening to the partition's objects.

use super::Scene;
use mq_model::api::{self, Request};
use mq_model::archive::{self, Object, Reply, SavedPartition, Upload};
use mq_model::controller::{self, ArchiveAction};
use mq_model::image::Schedule;
use mq_types::{BrokerId, Offset};

/// The time after which a replica has sealed its segment and compacted it, in ms.
const PASS_MS: u64 = 14_000;

impl Scene {
    /// A compacted partition whose ten records are in backup 1. Uploads in the background do not end.
    fn compacted() -> Scene {
        let configs = [("cleanup.policy", "compact"), ("delete.retention.ms", "0")];
        let mut scene = Scene::with_archived(&configs);
        scene.schedule(10_000);
        scene.hold_background(true);
        assert_eq!(ranges(&scene.back_up(1).objects), [(0, 10)]);
        scene
    }

    fn schedule(&mut self, every_ms: u64) {
        let keep_ms = 2 * every_ms;
        self.change_archive(ArchiveAction::Schedule(Schedule { every_ms, keep_ms, ..Schedule::default() }));
        self.cluster.pass(500);
    }

    fn hold_background(&mut self, is_held: bool) {
        for shard in self.cluster.brokers.iter_mut().flat_map(|broker| &mut broker.shards) {
            let released = std::mem::replace(&mut shard.held_uploads, is_held.then(Vec::new));
            shard.inputs.extend(released.into_iter().flatten());
        }
        self.cluster.pass(500);
    }

    fn pause_compaction(&mut self, is_paused: bool) {
        for broker in &mut self.cluster.brokers {
            broker.shards[0].passes.as_mut().expect("they run").is_compaction_paused = is_paused;
        }
    }

    /// Takes the uploads that were ordered since the last call.
    fn take_uploads(&mut self) -> Vec<Upload> {
        self.cluster.brokers.iter_mut().flat_map(|broker| broker.shards[0].uploads.drain(..)).collect()
    }

    fn step(&mut self, request: archive::Request) -> Result<Reply, api::Error> {
        let leader = self.cluster.leader(self.quorum);
        let id = self.cluster.brokers[leader].ask(Request::Archive { quorum: self.quorum, request });
        self.cluster.settle();
        self.cluster.brokers[leader].replies.remove(&id).expect("it is answered").and_then(Reply::try_from)
    }

    /// Takes a backup without letting time pass.
    #[track_caller]
    fn back_up(&mut self, backup: u64) -> SavedPartition {
        assert_eq!(self.step(archive::Request::CatchUp(())), Ok(Reply::Done(())));
        self.cut(backup);
        self.save(backup)
    }

    fn cut(&mut self, backup: u64) {
        self.ask_archive(archive::Request::Note(backup));
        self.ask_archive(archive::Request::Cut(backup));
    }

    #[track_caller]
    fn save(&mut self, backup: u64) -> SavedPartition {
        let mut reply = self.step(archive::Request::Save(backup));
        if matches!(reply, Ok(Reply::Waiting(_))) {
            reply = self.step(archive::Request::Save(backup));
        }
        let Ok(Reply::Saved(saved)) = reply else { panic!("the backup is not saved: {reply:?}") };
        *saved
    }

    /// Appends a record, and checks that the next backup waits for no other.
    #[track_caller]
    fn back_up_one_record(&mut self, backup: u64, offset: u64) -> SavedPartition {
        self.produce(offset..offset + 1);
        let saved = self.back_up(backup);
        let awaited = self.take_uploads().into_iter().rfind(|upload| !upload.is_background);
        assert_eq!(awaited.map(|upload| upload.offsets), Some(Offset(offset)..Offset(offset + 1)));
        saved
    }

    fn leader_batches_count(&self) -> usize {
        self.batches(self.roles()[0]).len()
    }

    fn change_leader(&mut self) {
        let to = Some(BrokerId(self.roles()[1] as u32 + 1));
        self.ask_leader(Request::TransferLeader { quorum: self.quorum, to, validate_only: false });
        self.cluster.pass(500);
    }
}

fn ranges(objects: &[Object]) -> Vec<(u64, u64)> {
    objects.iter().map(|object| (object.base_offset, object.end_offset)).collect()
}

#[test]
fn a_backup_does_not_wait_for_an_unfinished_pass() {
    let mut scene = Scene::compacted();
    scene.pause_compaction(true);
    scene.cluster.pass(PASS_MS);

    assert_eq!(ranges(&scene.back_up_one_record(2, 10).objects), [(0, 10), (10, 11)]);

    scene.cut(3);
    scene.pause_compaction(false);
    scene.cluster.pass(500);
    assert_eq!(scene.leader_batches_count(), 2);
    scene.save(3);
}

#[test]
fn outdated_objects_serve_backups_and_keep_tombstones_until_they_are_replaced() {
    let mut scene = Scene::compacted();
    scene.cluster.pass(PASS_MS + 3_000);
    assert_eq!(scene.leader_batches_count(), 1);
    let replacement = scene.take_uploads().pop().expect("the pass has ended");
    assert!(replacement.is_background);

    let saved = scene.back_up_one_record(2, 10);
    assert_eq!(ranges(&saved.objects), [(0, 10), (10, 11)]);
    assert!(saved.floor <= replacement.name, "the collector must spare the replacement");
    assert_eq!(saved.expired_below, 0);

    scene.hold_background(false);
    let saved = scene.back_up(3);
    assert_eq!(ranges(&saved.objects), [(0, 10), (10, 11)]);
    assert_eq!(saved.objects[0].name, replacement.name);
    assert!(saved.floor > replacement.name);
    assert_eq!(saved.expired_below, 10);
}

#[test]
fn a_new_leader_replaces_objects_in_the_background() {
    let mut scene = Scene::compacted();
    scene.cluster.pass(PASS_MS);
    scene.change_leader();
    let outdated = scene.back_up_one_record(2, 10).objects[0];
    assert!(!outdated.is_final);

    scene.hold_background(false);
    let saved = scene.back_up(3);
    assert_eq!(saved.objects[0].name.term, saved.cut.expect("it is a backup").term);
    assert_eq!(saved.objects.last().map(|last| last.end_offset), Some(11));
}

#[test]
fn a_backup_holds_back_only_a_pass_that_reaches_beyond_its_note() {
    for (later_count, batches_count) in [(0, 1), (1, 11)] {
        let mut scene = Scene::compacted();
        scene.cut(2);
        scene.produce(10..10 + later_count);
        scene.cluster.pass(PASS_MS);

        assert_eq!(scene.leader_batches_count(), batches_count);
        scene.save(2);
        scene.cluster.pass(2_000);
        assert_eq!(scene.leader_batches_count(), 1);
    }
}

#[test]
fn a_replacement_outlasts_later_passes_and_the_next_one_waits_for_the_schedule() {
    let mut scene = Scene::compacted();
    scene.schedule(60_000);
    scene.cluster.pass(PASS_MS);
    scene.produce(10..20);
    scene.cluster.pass(PASS_MS);
    assert_eq!(scene.leader_batches_count(), 1);

    scene.hold_background(false);
    scene.cluster.pass(2_000);
    let saved = scene.back_up(2);
    assert_eq!((ranges(&saved.objects), saved.expired_below), (vec![(0, 10), (10, 20)], 10));

    scene.cluster.pass(20_000);
    let saved = scene.back_up(3);
    assert_eq!((ranges(&saved.objects), saved.expired_below), (vec![(0, 20)], 20));
}

#[test]
fn outdated_objects_are_dropped_if_no_backup_is_expected() {
    let mut scene = Scene::compacted();
    scene.cluster.pass(PASS_MS);
    scene.schedule(0);
    scene.cluster.pass(2_000);
    assert_eq!(scene.archive(scene.roles()[0]).listed_end, Offset(0));
}

#[test]
fn a_topic_that_turns_tiered_is_backed_up_at_once_and_evicts_only_for_replacements() {
    let mut scene = Scene::compacted();
    scene.cluster.pass(PASS_MS);
    let request = controller::Request::AlterTopicConfigs {
        name: "a".to_owned(),
        topic_id: None,
        set: [("cleanup.policy".to_owned(), "delete".to_owned())].into(),
        unset: Vec::new(),
        validate_only: false,
    };
    scene.cluster.control(&request).expect("the policy can be changed");
    scene.enable_tiering(1);
    scene.cluster.pass(2_000);

    scene.back_up_one_record(2, 10);
    assert_eq!([0, 1, 2].map(|at| scene.archive(at).evicted_below.0), [0; 3]);

    scene.hold_background(false);
    scene.cluster.pass(2_000);
    assert_eq!([0, 1, 2].map(|at| scene.archive(at).evicted_below.0), [10; 3]);
}

#[test]
fn a_backup_waits_for_a_damaged_object_but_not_for_the_whole_log() {
    let mut scene = Scene::with_archive();
    scene.schedule(10_000);
    scene.back_up(1);
    scene.back_up_one_record(2, 10);
    let damaged = scene.back_up_one_record(3, 11).objects[1];

    scene.ask_archive(archive::Request::Distrust(damaged.name));
    let saved = scene.back_up(4);

    assert_eq!(ranges(&saved.objects), [(0, 10), (10, 11), (11, 12)]);
    assert_ne!(saved.objects[1].name, damaged.name);
    assert_eq!(Vec::from_iter(scene.take_uploads().into_iter().map(|it| it.offsets)), [damaged.offsets()]);
}
