//! Corruption in tiered and restored partitions.

mod backups;

use super::Scene;

use crate::refill::restart_without_snapshot;
use mq_engine::{Event, Input};
use mq_model::api::{self, Acks, Produce, Request};
use mq_model::archive::{self, ArchiveView, Load, Objects, TimedBatch};
use mq_model::controller::{self, ArchiveAction};
use mq_model::groups::{Marker, Producer};
use mq_model::image::Restore;
use mq_types::batch::{
    BatchBuilder, NewRecord, ProducerIdentity, TransactionPart, ValidateOptions, validate_in,
};
use mq_types::{Batch, BrokerId, Compression, Offset};

impl Scene {
    /// A partition with ten records, in a cluster that has an archive.
    fn with_archive() -> Scene {
        Scene::with_archived(&[])
    }

    fn with_archived(configs: &[(&str, &str)]) -> Scene {
        let mut scene = Scene::with(configs);
        scene.change_archive(ArchiveAction::Open(()));
        (0..3).for_each(|at| scene.report(at, Input::ArchiveSeen { is_seen: true }));
        scene
    }

    /// A tiered partition with ten records, whose replicas keep this many bytes of what is uploaded.
    fn tiered(local_bytes: u64) -> Scene {
        let mut scene = Scene::with_archive();
        scene.enable_tiering(local_bytes);
        scene
    }

    /// A partition that is not tiered, with one final object. So many backups have made it of their partial ones.
    fn backed_up() -> Scene {
        let mut scene = Scene::with_archive();
        scene.change_archive(ArchiveAction::Want("kept".to_owned()));
        for backup in 1..=64 {
            scene.produce(9 + backup..10 + backup);
            for step in [archive::Request::Note, archive::Request::Cut, archive::Request::Save] {
                scene.ask_archive(step(backup));
            }
        }
        scene.ask_archive(archive::Request::Release(64));
        scene.cluster.pass(1_000);
        assert_eq!(scene.listed(0), [(0, 74)]);
        scene
    }

    fn enable_tiering(&mut self, local_bytes: u64) {
        self.ask_for_tiering(local_bytes).expect("the cluster has an archive");
        self.cluster.pass(1_000);
    }

    fn ask_for_tiering(&mut self, local_bytes: u64) -> api::Outcome {
        let set = [
            ("remote.storage.enable".to_owned(), "true".to_owned()),
            ("local.retention.bytes".to_owned(), local_bytes.to_string()),
        ];
        let request = controller::Request::AlterTopicConfigs {
            name: "a".to_owned(),
            topic_id: None,
            set: set.into(),
            unset: Vec::new(),
            validate_only: false,
        };
        self.cluster.control(&request)
    }

    /// The offsets of the final objects that a replica lists.
    fn listed(&self, at: usize) -> Vec<(u64, u64)> {
        self.archive(at).finals.iter().map(|object| (object.base_offset, object.end_offset)).collect()
    }

    /// Tells the leader that its first object is damaged.
    fn distrust_first_object(&mut self) {
        let name = self.archive(self.roles()[0]).finals[0].name;
        self.ask_archive(archive::Request::Distrust(name));
        self.cluster.pass(1_000);
    }

    /// A partition into which a restore has loaded these batches.
    fn restored(batches: &[Batch]) -> Scene {
        let mut scene = Scene::with(&[]);
        let saved = scene.cluster.image();
        let topic = saved.topic("a").expect("the scene has it");
        let restore = Restore {
            token: 1,
            archive_id: "other".to_owned(),
            topic: "a".to_owned(),
            new_name: "b".to_owned(),
            ..Restore::default()
        };
        scene.change_archive(ArchiveAction::BeginRestore(restore.clone()));
        scene.change_archive(ArchiveAction::AddTopic(
            restore.closed_topic(topic, &[controller::RestoredPartition::default()]),
        ));
        scene.cluster.pass(3_000);
        scene.quorum = scene.cluster.image().topics[&restore.new_id(topic.id)].partitions[0].quorum;

        for batch in batches {
            let batches = vec![TimedBatch { batch: batch.to_bytes(), appended_at_ms: 1_000_000 }];
            scene.ask_archive(archive::Request::Load(Load { batches }));
        }
        scene.change_archive(ArchiveAction::FinishRestore(restore.finish(&saved)));
        scene.cluster.pass(1_000);
        scene
    }

    /// Appends a transactional record, and the marker that aborts it.
    fn abort_one_record(&mut self) {
        self.cluster.control(&controller::Request::AllocateProducerIds).expect("the controller has ids");
        self.cluster.pass(1_000);
        let mut builder = BatchBuilder::new();
        builder.push(&NewRecord::default()).expect("it is small");
        let identity = ProducerIdentity { id: 1, epoch: 0, base_sequence: 0 };
        let records =
            builder.finish_as(Some(identity), Compression::None).into_part(TransactionPart::Records);
        let limits = ValidateOptions { size_bytes_max: 1 << 20, decompressed_bytes_max: 1 << 20 };
        let batch = validate_in(Some(1), &records, &limits).expect("it is well-formed");

        let quorum = self.quorum;
        self.ask_leader(Request::Produce(Produce {
            quorum,
            batch,
            acks: Acks::Majority,
            expected_next_offset: None,
        }));
        let marker = Marker { producer: Producer { id: 1, epoch: 0 }, number: 1, is_commit: false };
        self.ask_leader(Request::Mark { quorum, marker });
        self.cluster.pass(500);
    }

    fn change_archive(&mut self, action: ArchiveAction) {
        self.cluster.control(&action.into()).expect("the controller takes the change");
    }

    fn ask_archive(&mut self, request: archive::Request) {
        self.ask_leader(Request::Archive { quorum: self.quorum, request });
    }

    fn archive(&self, at: usize) -> &ArchiveView {
        &self.cluster.brokers[at].views[&self.quorum].archive
    }

    /// The leader's broker, and then those of the followers.
    fn roles(&self) -> [usize; 3] {
        let leader = self.cluster.leader(self.quorum);
        [leader, (leader + 1) % 3, (leader + 2) % 3]
    }

    /// Damages these replicas at an offset and lets them heal, which seals their segments.
    fn seal_segments(&mut self, brokers: &[usize], offset: u64) {
        brokers.iter().for_each(|at| self.flip(*at, offset));
        self.scrub_and_pass(10_000);
        self.assert_whole();
    }

    /// Fills a broker's disk for a while, so that it evicts all that is uploaded.
    fn evict(&mut self, at: usize) {
        self.report(at, Input::DiskRoom { available: false });
        self.cluster.pass(4_000);
        self.report(at, Input::DiskRoom { available: true });
        self.cluster.pass(1_000);
    }
}

#[test]
fn an_idle_leader_uploads_early_for_a_replica_whose_corrupt_entry_the_others_have_evicted() {
    let mut scene = Scene::tiered(1);
    let [leader, follower, damaged] = scene.roles();
    scene.seal_segments(&[leader, follower], 1);
    scene.produce(10..15);
    scene.cluster.pass(3_000);
    assert_eq!([leader, follower, damaged].map(|at| scene.archive(at).evicted_below.0), [10, 10, 0]);

    scene.flip(damaged, 4);
    scene.scrub_and_pass(10_000);

    scene.assert_whole();
    assert_eq!(scene.archive(damaged).evicted_below, Offset(15));
}

#[test]
fn a_rebuilt_list_covers_what_only_a_follower_has_evicted() {
    let mut scene = Scene::tiered(1 << 30);
    let [leader, follower, _] = scene.roles();
    scene.seal_segments(&[leader], 1);
    (0..3).for_each(|at| scene.evict(at));
    scene.produce(10..15);
    scene.seal_segments(&[scene.roles()[0]], 11);
    scene.evict(follower);
    assert_eq!([leader, follower].map(|at| scene.archive(at).evicted_below.0), [10, 15]);
    let objects = scene.archive(leader).finals.to_vec();

    restart_without_snapshot(&mut scene.cluster, &[0, 1, 2], scene.quorum);
    scene.cluster.pass(40_000);
    let to = Some(BrokerId(leader as u32 + 1));
    scene.ask_leader(Request::TransferLeader { quorum: scene.quorum, to, validate_only: false });
    scene.ask_archive(archive::Request::Relist(Objects { objects }));
    scene.cluster.pass(2_000);

    assert_eq!(scene.listed(follower), [(0, 10), (10, 15)]);
}

#[test]
fn replicas_without_their_state_heal_corrupt_padding_and_rebuild_the_state() {
    let paddings = [Batch::padding(Offset(0), 3), Batch::padding(Offset(3), 7)];
    let mut scene = Scene::restored(&paddings);
    scene.produce(10..15);

    for at in 0..3 {
        // The leader stamps the beginning of a batch, and stores its last 40 bytes as they are.
        let padding = paddings[at % 2].to_bytes();
        scene.flip_in(at, ".seg", &padding[padding.len() - 40..]);
        scene.cluster.restart(at, |_| ());
    }
    scene.cluster.pass(30_000);

    scene.assert_whole();
    for at in 0..3 {
        assert_eq!(scene.count_events(at, |event| matches!(event, Event::StateRefilled { .. })), 1);
        assert_eq!(scene.count_events(at, |event| matches!(event, Event::StateGivenUp { .. })), 0);
    }
}

#[test]
fn a_replica_keeps_its_segment_while_the_store_lacks_the_object() {
    let mut scene = Scene::tiered(1 << 30);
    let [leader, follower, _] = scene.roles();
    scene.seal_segments(&[leader, follower], 1);
    scene.evict(leader);
    let lost = scene.archive(leader).finals[0].name;

    scene.cluster.brokers[follower].shards.iter_mut().for_each(|shard| shard.lost_objects.push(lost));
    scene.evict(follower);
    assert_eq!(scene.archive(follower).evicted_below, Offset(0));

    for shard in &mut scene.cluster.brokers[follower].shards {
        shard.lost_objects.clear();
        shard.inputs.append(&mut shard.paused_inputs);
    }
    scene.evict(follower);
    assert_eq!(scene.archive(follower).evicted_below, Offset(10));
}

#[test]
fn a_leader_tells_its_objects_only_when_a_majority_has_confirmed_that_it_leads() {
    let mut scene = Scene::tiered(1 << 30);
    let [leader, follower, _] = scene.roles();
    scene.seal_segments(&[leader, follower], 1);
    scene.evict(leader);

    let leader = scene.cluster.leader(scene.quorum);
    let broker = &mut scene.cluster.brokers[leader];
    let id = broker.ask(Request::Archive { quorum: scene.quorum, request: archive::Request::List(()) });
    broker.settle();
    assert!(!broker.replies.contains_key(&id), "{:?}", broker.replies[&id]);

    scene.cluster.pass(1_000);
    let reply = &scene.cluster.brokers[leader].replies[&id];
    assert!(
        matches!(reply, Ok(api::Reply::Archive(archive::Reply::Saved(it))) if it.objects.len() == 1),
        "{reply:?}"
    );
}

#[test]
fn a_follower_does_not_evict_while_its_leader_may_still_empty_the_list() {
    let mut scene = Scene::backed_up();
    let [leader, follower, _] = scene.roles();
    scene.cluster.uninformed.insert(leader);
    scene.cluster.pass(10_000);
    scene.enable_tiering(1 << 30);
    scene.evict(follower);

    scene.distrust_first_object();
    assert_eq!(scene.listed(follower), []);
    assert_eq!(scene.archive(follower).evicted_below, Offset(0));

    scene.cluster.uninformed.clear();
    scene.cluster.pass(10_000);
    scene.seal_segments(&[leader], 1);
    scene.evict(follower);
    assert_eq!(scene.listed(follower), [(0, 74)]);
    assert_eq!(scene.archive(follower).evicted_below, Offset(74));
}

#[test]
fn a_stale_leader_keeps_the_list_of_a_topic_that_has_become_tiered() {
    let mut scene = Scene::with_archive();
    let [leader, follower, stale] = scene.roles();
    scene.seal_segments(&[leader], 1);
    scene.cluster.uninformed.insert(stale);
    scene.cluster.pass(10_000);
    scene.enable_tiering(1 << 30);
    scene.evict(follower);
    assert_eq!(scene.archive(follower).evicted_below, Offset(10));

    let to = Some(BrokerId(stale as u32 + 1));
    scene.ask_leader(Request::TransferLeader { quorum: scene.quorum, to, validate_only: false });
    assert_eq!(scene.roles()[0], stale);
    scene.distrust_first_object();
    assert_eq!(scene.listed(follower), [(0, 10)]);
}

#[test]
fn a_leader_that_has_not_heard_of_tiering_keeps_a_list_for_which_others_have_evicted() {
    let mut scene = Scene::backed_up();
    let [_, follower, stale] = scene.roles();
    scene.cluster.uninformed.insert(stale);
    scene.cluster.pass(10_000);
    scene.enable_tiering(1 << 30);
    scene.evict(follower);
    assert_eq!(scene.archive(follower).evicted_below, Offset(74));

    let to = Some(BrokerId(stale as u32 + 1));
    scene.ask_leader(Request::TransferLeader { quorum: scene.quorum, to, validate_only: false });
    assert_eq!(scene.roles()[0], stale);
    scene.distrust_first_object();
    assert_eq!(scene.listed(follower), [(0, 74)]);
}

#[test]
fn a_segment_of_deleted_records_stays_until_the_state_is_rebuilt_from_it() {
    let paddings = [Batch::padding(Offset(0), 3), Batch::padding(Offset(3), 7)];
    let mut scene = Scene::restored(&paddings);
    for at in 0..3 {
        let padding = paddings[at % 2].to_bytes();
        scene.flip_in(at, ".seg", &padding[padding.len() - 40..]);
    }
    scene.ask_leader(Request::DeleteRecords { quorum: scene.quorum, before: None, validate_only: false });
    scene.cluster.pass(200); // the followers learn of the commit
    restart_without_snapshot(&mut scene.cluster, &[0, 1, 2], scene.quorum);
    scene.cluster.pass(30_000);

    scene.assert_whole();
    for at in 0..3 {
        assert_eq!(scene.count_events(at, |event| matches!(event, Event::StateGivenUp { .. })), 0);
        let size_bytes = scene.cluster.brokers[at].views[&scene.quorum].size_bytes;
        assert!(size_bytes < 300, "the segment goes afterwards: {size_bytes}");
    }
}

#[test]
fn a_replica_forgets_an_abort_only_if_the_state_that_it_hands_on_says_that_the_records_are_evicted() {
    let mut scene = Scene::tiered(1 << 30);
    let [leader, follower, _] = scene.roles();
    let aborted_count =
        |scene: &Scene| scene.cluster.brokers[follower].views[&scene.quorum].outcomes.aborted.len();
    scene.abort_one_record();
    scene.seal_segments(&[leader, follower], 1);
    scene.evict(follower);
    scene.cluster.pass(60_000);
    assert_eq!(aborted_count(&scene), 0);

    // The follower adopts the state of a replica that has evicted nothing.
    restart_without_snapshot(&mut scene.cluster, &[follower], scene.quorum);
    scene.cluster.pass(60_000);
    scene.produce(12..13); // an idle replica publishes no new view

    assert_eq!([leader, follower].map(|at| scene.archive(at).evicted_below.0), [0, 12]);
    assert_eq!(aborted_count(&scene), 1);
}
