//! The operator of the archive: tiers topics, schedules, names and deletes backups, and restores topics under another name.

use super::judge::READER;
use super::store::{FOREIGN_CLAIM, Operation};
use crate::clients::{HIDDEN_TOPICS, LEDGER, MAIN, ORDERS};
use crate::event_queue::Event;
use crate::feature::Feature;
use crate::job::JOBS;
use crate::sometimes;
use crate::world::World;
use mq_model::api;
use mq_model::config::TopicConfig;
use mq_model::controller::{ArchiveAction, Request};
use mq_model::groups::{self, Commit, PartitionOffset, TopicPartition};
use mq_model::image::{Image, Restore, Schedule};
use std::sync::Arc;

/// The name of the restored topic. The other clients leave it alone.
pub(crate) const RESTORED: &str = "restored";
const TURN_US: u64 = 100_000;
const OUTAGE_US_MAX: u64 = 8_000_000;

impl World {
    pub(super) fn newest_image(&self) -> Arc<Image> {
        Arc::clone(&self.context.archive.as_ref().expect("this run has an archive").judge.image)
    }

    pub(super) fn tell_controller(&mut self, request: impl Into<Request>) {
        self.tell_leader(api::Request::Controller(request.into()));
    }

    /// Judges what has happened since the last turn, and acts.
    pub(crate) fn run_archive(&mut self) -> Result<(), String> {
        self.context.schedule_after(self.random.below(2 * TURN_US), Event::ArchiveTurn);
        let (image, world) =
            (self.newest_image(), self.context.archive.as_mut().expect("this run has an archive"));
        world.judge.check_backups(self.context.history.batches(), &self.clients.transactions.books)?;
        if world.random.one_in(20) {
            world.judge.check_objects()?;
            let broker = world.random.below(self.brokers.len() as u64) as usize;
            self.check_topic(RESTORED, broker)?;
        }
        if !image.catalog.is_open() {
            self.tell_controller(ArchiveAction::Open(()));
        } else if self.clients.healed_at_us.is_none() && !self.context.archive().store.is_healed {
            self.commit_position(&image);
            self.operate_archive(&image)?;
        }
        Ok(())
    }

    /// Compares a broker's replicas of a topic with what they must have. Returns whether it could read them all.
    pub(super) fn check_topic(&self, name: &str, broker: usize) -> Result<bool, String> {
        let judge = &self.context.archive.as_ref().expect("this run has an archive").judge;
        let Some((topic, process)) = judge.image.topic(name).zip(self.brokers[broker].process.as_ref())
        else {
            return Ok(false);
        };
        let mut is_whole = true;
        for (number, partition) in topic.partitions.iter().enumerate() {
            if topic.restored.is_some() {
                sometimes!("archive: a restored topic was judged");
                self.compare_queue_states(partition.quorum)?;
            }
            if partition.assignment.on(crate::broker::broker_id(broker)).is_some() {
                is_whole &= judge.check_replica(process, topic, number, self.context.history.batches())?;
            }
        }
        Ok(is_whole)
    }

    fn operate_archive(&mut self, image: &Image) -> Result<(), String> {
        let (now_us, world) = (self.context.now_us(), self.context.archive());
        let name = format!("named-{}", world.random.below(3));
        match world.random.below(400) {
            0..40 if self.config.has(Feature::Tiers) => self.tier_topic(image),
            40..48 => {
                let every_ms = if self.random.one_in(4) { 0 } else { self.random.scaled(1_000..=6_000) };
                let keep_ms = self.random.scaled(500..=15_000);
                self.tell_controller(ArchiveAction::Schedule(Schedule { every_ms, keep_ms, since_ms: 0 }));
            }
            48..56 => self.tell_controller(ArchiveAction::Want(name)),
            56..60 => self.tell_controller(ArchiveAction::Delete(name)),
            60..68 => self.restore_topic(image)?,
            68..70 => self.purge_restored(),
            70 => self.tell_controller(ArchiveAction::CancelRestore(())),
            71..73 => {
                let world = self.context.archive();
                if world.options.has_outages {
                    world.store.down_until_us = now_us + world.random.below(OUTAGE_US_MAX);
                }
                if world.options.has_clone {
                    drop(world.store.objects.apply(Operation::Put(FOREIGN_CLAIM.to_owned(), "clone".into())));
                }
            }
            73..77 if self.config.moves && image.topic(RESTORED).is_some() => {
                self.with_clients(|clients, io| clients.reassign(RESTORED.to_owned(), 0, io));
            }
            77..85 if world.options.has_unreachable_quorum && world.unreachable_quorum.is_none() => {
                let quorums = Vec::from_iter(image.partitions().map(|(_, partition)| partition.quorum));
                world.unreachable_quorum = (!quorums.is_empty()).then(|| *world.random.pick(&quorums));
            }
            _ => {}
        }
        Ok(())
    }

    fn tier_topic(&mut self, image: &Image) {
        let may_tier = |name: &str| [LEDGER, JOBS, ORDERS].contains(&name) || !HIDDEN_TOPICS.contains(&name);
        let plain = image
            .topics
            .values()
            .filter(|it| it.deleted_at_ms.is_none() && !TopicConfig::is_tiered(&it.configs));
        let names = Vec::from_iter(plain.map(|topic| &topic.name).filter(|name| may_tier(name)));
        if !names.is_empty() {
            let set = self.context.archive().options.tiering_configs();
            let name = (*self.random.pick(&names)).clone();
            self.tell_controller(Request::AlterTopicConfigs {
                name,
                topic_id: None,
                set,
                unset: Vec::new(),
                validate_only: false,
            });
        }
    }

    /// Asks for any topic of any backup, unless one is restored already.
    pub(super) fn restore_topic(&mut self, image: &Image) -> Result<(), String> {
        let backups =
            Vec::from_iter(image.catalog.backups.iter().filter(|backup| !backup.has_only_lists).cloned());
        if backups.is_empty() || image.catalog.restore.is_some() || image.topic(RESTORED).is_some() {
            return Ok(());
        }
        let judge = &mut self.context.archive.as_mut().expect("this run has an archive").judge;
        let manifest = judge.manifest(self.random.pick(&backups))?;
        let topics = Vec::from_iter(manifest.topics().filter(|topic| topic.restored.is_none()));
        if topics.is_empty() {
            return Ok(());
        }
        let topic = self.random.pick(&topics);
        let restore = Restore {
            token: self.random.draw() | 1 << 63, // among the offsets of a group, those of the original come first
            archive_id: image.catalog.archive_id.clone(),
            backup: manifest.backup.clone(),
            topic: topic.name.clone(),
            new_name: RESTORED.to_owned(),
            skips_damage: !manifest.omissions.is_empty(),
            standby: None,
        };
        judge.expect_restore(&restore, &manifest, topic, self.context.history.batches());
        self.tell_controller(ArchiveAction::BeginRestore(restore));
        Ok(())
    }

    pub(super) fn purge_restored(&mut self) {
        self.tell_controller(Request::DeleteTopic {
            name: RESTORED.to_owned(),
            topic_id: None,
            purge: true,
            validate_only: false,
        });
    }

    /// Commits the ends of the main topic, as the fastest possible consumer would.
    fn commit_position(&mut self, image: &Image) {
        let Some((quorum, topic)) = image.coordinator_of(READER).zip(image.topic(MAIN)) else { return };
        let offsets = topic.partitions.iter().map(|partition| PartitionOffset {
            partition: TopicPartition::new(topic.id, partition.id),
            offset: self.context.history.batches().end(partition.quorum).0,
            ..PartitionOffset::default()
        });
        let request = groups::Request::Commit(Commit {
            group: READER.to_owned(),
            offsets: offsets.collect(),
            ..Commit::default()
        });
        self.tell_leader(api::Request::Group { quorum, charged_to: String::new(), request });
    }
}
