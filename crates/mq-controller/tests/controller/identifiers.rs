//! Producer ids and terms do not repeat when a cluster continues from older metadata.

use crate::images::{create, register};
use mq_controller::{ClusterCommand, Command};
use mq_model::controller::{
    ArchiveAction, ArchiveChange, BeginStep, FollowedTopic, Recopy, RecoverPartition, Reply,
    RestoredPartition, StepAction, StepChange,
};
use mq_model::image::{Cut, Image, PartitionInfo, Promotion, Restore, SavedMetadata, Standby};
use mq_model::wire::placement_to_wire;
use mq_types::{BrokerId, Level, Offset, Term};
use std::ops::Range;

/// A time in 2027.
const NOW_MS: i64 = 1_800_000_000_000;
const HOUR_MS: i64 = 3_600_000;
/// What the clocks of the old and the new site show: the same time, or a time that is wrong in either direction.
const CLOCKS_MS: [(i64, i64); 5] =
    [(NOW_MS, NOW_MS), (NOW_MS, NOW_MS - 24 * HOUR_MS), (NOW_MS, 0), (0, 0), (i64::MAX, NOW_MS)];
/// The end of the only partition in every backup.
const END: Offset = Offset(7);

#[derive(Clone)]
struct Site {
    image: Image,
    now_ms: i64,
}

impl Site {
    fn empty(name: &str, now_ms: i64) -> Site {
        let image = Image { cluster_id: name.to_owned(), ..Image::default() };
        let mut site = Site { image, now_ms };
        site.apply(&register(1, ""));
        site.image.level = Level::FIFTEENTH;
        site
    }

    fn with_topic(now_ms: i64) -> Site {
        let mut site = Site::empty("east", now_ms);
        site.apply(&create(1, "a", &[&[1]]));
        site
    }

    fn apply(&mut self, command: &Command) -> Reply {
        let index = self.image.revision.next();
        self.now_ms = self.now_ms.saturating_add(1);
        let reply = mq_controller::apply(&mut self.image, command, index, self.now_ms).unwrap();
        assert_eq!(Image::decode(&self.image.encode()).unwrap(), self.image);
        reply
    }

    fn change(&mut self, action: ArchiveAction) {
        self.apply(&Command::Cluster(ClusterCommand::ChangeArchive(ArchiveChange { action: Some(action) })));
    }

    fn take_ids(&mut self) -> Range<i64> {
        let reply = self.apply(&Command::Cluster(ClusterCommand::AllocateProducerIds { count: 1_000 }));
        let Reply::ProducerIds(ids) = reply else { panic!("{reply:?}") };
        ids
    }

    fn partition(&self) -> &PartitionInfo {
        &self.image.topic("a").unwrap().partitions[0]
    }

    fn recover_partition(&mut self) {
        let partition = self.partition();
        let replicas = partition.assignment.ids().map(|id| id.0).collect();
        let recovery =
            RecoverPartition { quorum: partition.quorum.0, replicas, broker: 1, ..Default::default() };
        self.apply(&Command::Cluster(ClusterCommand::RecoverPartition(recovery)));
    }

    fn begin(&mut self, backup: &Image, token: u64, standby: Option<Standby>) -> (Restore, FollowedTopic) {
        let archive_id = backup.cluster_id.clone();
        let restore = Restore { token, archive_id, standby: standby.map(Box::new), ..Restore::default() };
        self.change(ArchiveAction::BeginRestore(restore.clone()));

        let partitions = [RestoredPartition { stored_below: 0, end_offset: END.0 }];
        let mut topic = restore.closed_topic(backup.topic("a").unwrap(), &partitions);
        topic.placement = placement_to_wire(&[vec![BrokerId(1)]]);
        (restore, FollowedTopic { topic, ..FollowedTopic::default() })
    }

    fn restore(&mut self, backup: &Image, token: u64) {
        let (restore, followed) = self.begin(backup, token, None);
        self.change(ArchiveAction::AddTopic(followed.topic));
        self.change(ArchiveAction::FinishRestore(restore.finish(backup)));
    }

    /// Replaces what the cluster has. The partition is copied twice.
    fn promote(&mut self, backup: &Image, token: u64) {
        let standby = Standby { replaces_cluster: true, ..Standby::default() };
        let (restore, followed) = self.begin(backup, token, Some(standby));
        let step =
            |step, action| ArchiveAction::Step(Box::new(StepChange { token, step, action: Some(action) }));

        let metadata =
            Some(SavedMetadata { image: restore.finish(backup).saved, ..SavedMetadata::default() });
        self.change(step(0, StepAction::Begin(BeginStep { metadata, ..BeginStep::default() })));
        let recopy = Recopy { quorum: self.image.next_quorum, placement: followed.topic.placement.clone() };
        self.change(step(1, StepAction::Topic(followed)));
        self.change(step(1, StepAction::Recopy(recopy)));
        self.change(step(1, StepAction::Finish(self.image.next_quorum)));

        self.change(ArchiveAction::Promote(Promotion::default()));
        self.change(step(1, StepAction::End(())));
        self.change(ArchiveAction::FinishRestore(restore.finish(backup)));
    }

    /// Checks that `new` continues above all that this site gives out after its last backup.
    fn check_continued_by(&mut self, new: &mut Site, continue_from: fn(&mut Site, &Image, u64), token: u64) {
        self.take_ids();
        let backup = self.image.clone();
        let last_id = (0..100).map(|_| self.take_ids().end).max().unwrap();
        self.recover_partition();

        continue_from(new, &backup, token);
        let (ids, term) = (new.take_ids(), new.partition().assignment.initial_term());
        assert!(last_id <= ids.start && ids.end < 1 << 53, "{ids:?} after {last_id}");
        assert!(self.partition().assignment.known_term() < term && term.0 < 1 << 31, "{term}");
        assert_eq!(new.image.inherited_end(new.partition().quorum), END);
    }
}

#[test]
fn a_restore_continues_above_the_old_cluster_whatever_the_clocks_show() {
    for (old_ms, new_ms) in CLOCKS_MS {
        Site::with_topic(old_ms).check_continued_by(&mut Site::empty("west", new_ms), Site::restore, 1);
    }
}

#[test]
fn each_promotion_continues_above_the_old_primary_also_on_the_way_back() {
    for (east_ms, west_ms) in CLOCKS_MS {
        let (mut east, mut west) = (Site::with_topic(east_ms), Site::empty("west", west_ms));
        for token in [1 << 8, 1 << 16] {
            east.check_continued_by(&mut west, Site::promote, token);
            west.check_continued_by(&mut east, Site::promote, token << 4);
        }
    }
}

#[test]
fn a_second_restore_of_a_backup_continues_above_the_first() {
    let mut old = Site::with_topic(NOW_MS);
    old.take_ids();
    let [mut first, mut second] = [1, 2].map(|hours| Site::empty("west", NOW_MS + hours * HOUR_MS));
    first.restore(&old.image, 1);
    second.restore(&old.image, 2);
    assert!(first.take_ids().end <= second.take_ids().start);
    assert!(first.partition().assignment.initial_term() < second.partition().assignment.initial_term());
}

#[test]
fn two_restores_at_the_same_time_have_different_producer_ids() {
    let mut old = Site::with_topic(NOW_MS);
    old.take_ids();
    let [first, second] = [0x1234_5678, 0x2345_6789].map(|token| {
        let mut new = Site::empty("west", NOW_MS);
        new.restore(&old.image, token);
        new.take_ids()
    });
    assert!(first.end <= second.start);
}

#[test]
fn a_controller_that_is_set_back_repeats_no_producer_id() {
    let mut site = Site::with_topic(NOW_MS);
    let copy = site.image.clone();
    let lost = site.take_ids();
    site.image = copy;
    assert!(lost.end <= site.take_ids().start);
}

#[test]
fn new_producers_seldom_change_what_a_standby_saves() {
    let mut site = Site::with_topic(NOW_MS);
    let [first, second] = [(); 2].map(|()| {
        site.now_ms += 10_000;
        site.take_ids();
        Restore::default().finish(&site.image)
    });
    assert_eq!(first, second);
}

#[test]
fn a_later_cut_limits_what_a_partition_has_inherited() {
    let mut new = Site::empty("west", NOW_MS);
    new.restore(&Site::with_topic(NOW_MS).image, 1);
    let quorum = new.partition().quorum;
    new.apply(&Command::Cluster(ClusterCommand::RecordCuts(vec![Cut::new(quorum, Offset(3))])));
    assert_eq!(new.image.inherited_end(quorum), Offset(3));
}

#[test]
fn below_level_15_commands_have_the_results_that_older_replicas_compute() {
    let mut new = Site::empty("west", NOW_MS);
    new.image.level = Level::FOURTEENTH;
    new.restore(&Site::with_topic(NOW_MS).image, 1);
    assert_eq!(new.take_ids(), 0..1_000);
    let assignment = &new.partition().assignment;
    assert_eq!((assignment.base_term, assignment.inherited_end), (Term(0), Offset(0)));
}
