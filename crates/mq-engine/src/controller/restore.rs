//! The metadata of a restore. Its topics are *closed* while they are loaded: like those in the trash they have replicas
//! and serve nobody, but they hold on to their names. One command opens them all, so clients see the whole backup or nothing.

pub use crate::store::controller::{ClosedQueue, ClosedTopic, FinishRestore, Restore, Restored};

use super::command_wire::{placement_from_wire, placement_to_wire};
use super::damage::{DAMAGE, NewGaps};
use super::plan::check_partition_count;
use super::topic_defaults::CHANGED_DEFAULTS;
use super::{
    DeclaredQueue, Image, LeaderView, Options, QueueInfo, Rejection, Topic, TopicConfig, place_replicas,
};
use crate::api::{Error, invalid};
use mq_types::{BrokerId, Offset, TopicId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// For how long nothing of a restored topic is deleted by age, in ms. An old backup would be erased at once.
const RETENTION_PAUSE_MS: i64 = 24 * 60 * 60 * 1_000;

/// When a client should try again to create a topic that is being restored, in ms.
const RESTORING_RETRY_MS: u32 = 1_000;

/// The offsets that a closed topic keeps of one partition.
#[derive(Clone, Copy, Debug, Default)]
pub struct RestoredPartition {
    /// See [`Restored::stored_below`].
    pub stored_below: u64,
    /// See [`Restored::ends`].
    pub end_offset: u64,
}

impl Restore {
    /// Whether the whole cluster is restored.
    pub fn is_full(&self) -> bool {
        self.topic.is_empty()
    }

    fn is_renaming(&self) -> bool {
        self.topic != self.new_name
    }

    /// The id of the topic that was saved with this one. The id of a companion still follows from that of its topic.
    pub fn new_id(&self, saved: TopicId) -> TopicId {
        TopicId((u128::from_be_bytes(saved.0) ^ u128::from(self.token)).to_be_bytes())
    }

    /// Whether this topic of the saved image is restored.
    pub fn includes(&self, saved: &Image, topic: &Topic) -> bool {
        let owner = saved.accompanied_by(topic).filter(|_| !self.is_renaming()).map_or(topic, Arc::as_ref);
        saved.is_backed_up(topic) && (self.is_full() || owner.name == self.topic)
    }

    /// The name that a saved topic gets.
    pub fn name_of<'a>(&'a self, saved: &'a Topic) -> &'a str {
        if self.is_renaming() { &self.new_name } else { &saved.name }
    }

    /// The topic to create for a saved one.
    pub fn closed_topic(&self, saved: &Topic, partitions: &[RestoredPartition]) -> ClosedTopic {
        ClosedTopic {
            token: self.token,
            topic_id: self.new_id(saved.id).0.to_vec(),
            name: self.name_of(saved).to_owned(),
            // With the defaults of its own cluster, or a shorter retention here could delete it.
            configs: TopicConfig::set_or_inherited(saved),
            replication_factor: saved.replication_factor,
            charged_to: saved.charged_to.clone(),
            stored_below: partitions.iter().map(|partition| partition.stored_below).collect(),
            placement: Vec::new(),
            ends: partitions.iter().map(|partition| partition.end_offset).collect(),
        }
    }

    /// The queues to create for a saved topic. A copy under another name must not act for the original, so it is no
    /// AMQP queue, and passes on no dead letters.
    pub fn closed_queues(&self, saved: &Topic) -> Vec<ClosedQueue> {
        let queues = saved.queues.iter().filter(|(_, info)| !self.is_renaming() || info.amqp_host.is_none());
        let closed = queues.map(|(group, info)| {
            // A queue that was not open yet begins at the log start, and so skips nothing.
            let mut info = QueueInfo { later_quorums_from: 0, ..info.clone() };
            info.configs.retain(|key, _| !self.is_renaming() || key != "dead.letter.topic");
            ClosedQueue { topic_id: self.new_id(saved.id).0.to_vec(), group: group.clone(), info }
        });
        closed.collect()
    }

    /// The command that ends this restore.
    pub fn finish(&self, saved: &Image) -> FinishRestore {
        let mut kept = Image { topology: Arc::clone(&saved.topology), ..Image::default() };
        if self.is_full() {
            kept.access = Arc::clone(&saved.access);
            kept.group_configs = saved.group_configs.clone();
            kept.broker_configs = Arc::new(
                saved
                    .broker_configs
                    .get_key_value(&None)
                    .map(|(all, set)| (*all, set.clone()))
                    .into_iter()
                    .collect(),
            );
        }
        FinishRestore { token: self.token, saved: kept.encode() }
    }
}

impl ClosedTopic {
    pub(super) fn plan(&mut self, image: &Image, view: &LeaderView, options: &Options) -> Result<(), Error> {
        if !image.has(DAMAGE) {
            self.ends.clear();
        }
        if !image.topics.contains_key(&topic_id(&self.topic_id)) {
            let count = self.stored_below.len() as u32;
            check_partition_count(image, options, count, count)?;
            self.placement = placement_to_wire(&place_replicas(image, view, count, self.replication_factor)?);
        }
        Ok(())
    }

    pub(crate) fn placement(&self) -> Vec<Vec<BrokerId>> {
        placement_from_wire(self.placement.clone())
    }
}

impl Topic {
    /// Whether the topic is being restored from a backup.
    pub fn is_closed(&self) -> bool {
        self.restored.as_ref().is_some_and(|restored| restored.opened_at_ms.is_none())
    }

    /// See [`Restored::stored_below`].
    pub fn stored_below(&self, partition: u32) -> Offset {
        let offset = self.restored.as_ref().and_then(|it| it.stored_below.get(partition as usize));
        Offset(offset.copied().unwrap_or(0))
    }

    /// See [`Restored::ends`].
    pub(crate) fn restored_end(&self, partition: u32) -> Offset {
        let offset = self.restored.as_ref().and_then(|it| it.ends.get(partition as usize));
        Offset(offset.copied().unwrap_or(0))
    }

    /// Until when nothing is deleted by age, in ms since the Unix epoch.
    pub(crate) fn keeps_all_until_ms(&self) -> Option<i64> {
        Some(self.restored.as_ref()?.opened_at_ms?.saturating_add(RETENTION_PAUSE_MS))
    }

    pub(super) fn check_not_closed(&self) -> Result<(), Rejection> {
        let problem =
            || format!("{:?} is being restored from a backup; see `mqctl backup status`", self.name);
        if self.is_closed() { Err(refused("topic", problem())) } else { Ok(()) }
    }
}

fn topic_id(bytes: &[u8]) -> TopicId {
    TopicId::from_slice(bytes).unwrap_or(Topic::COORDINATORS_ID)
}

fn refused(field: &'static str, problem: impl std::fmt::Display) -> Rejection {
    Rejection::Archive(invalid(field, problem))
}

impl Image {
    /// Whether backups have this topic's records.
    pub fn is_backed_up(&self, topic: &Topic) -> bool {
        topic.deleted_at_ms.is_none() && !self.is_exclusive(topic)
    }

    fn closed_topics(&self) -> impl Iterator<Item = &Arc<Topic>> {
        self.catalog.restore.iter().flat_map(|_| self.topics.in_trash()).filter(|topic| topic.is_closed())
    }

    pub(super) fn check_not_being_restored(&self, name: &str) -> Result<(), Rejection> {
        // Clients that create what they miss would take the names before the restore gets to them.
        let is_claimed = self.catalog.restore.as_ref().is_some_and(|it| it.is_full() || it.new_name == name);
        if !is_claimed {
            return Ok(());
        }
        let problem = format!("topic {name:?} cannot be created while a backup is being restored");
        Err(Rejection::Archive(Error::Overloaded { problem, retry_after_ms: RESTORING_RETRY_MS }))
    }

    fn restore_with(&self, token: u64) -> Result<&Restore, Rejection> {
        self.catalog
            .restore
            .as_ref()
            .filter(|it| it.token == token)
            .ok_or_else(|| refused("backup", "the restore has ended"))
    }

    pub(super) fn begin_restore(&mut self, restore: &Restore) -> Result<(), Rejection> {
        if self.catalog.restore.is_some() {
            return Err(refused(
                "backup",
                "another restore is under way; wait for it, or run `mqctl backup restore --cancel`",
            ));
        }
        if restore.archive_id == self.catalog.archive_id && !self.catalog.keeps(restore.backup.id()) {
            return Err(refused(
                "backup",
                format_args!("backup {} has expired, or was not completed", restore.backup.number),
            ));
        }
        if let Some(name) = self.names.keys().next().filter(|_| restore.is_full()) {
            let problem = format_args!(
                "the cluster is not empty: it has topic {name:?}; restore into a new cluster, or restore single topics"
            );
            return Err(refused("backup", problem));
        }
        self.check_name_free(&restore.new_name)?;
        let catalog = Arc::make_mut(&mut self.catalog);
        catalog.restore = Some(restore.clone());
        catalog.restore_gaps.clear();
        Ok(())
    }

    pub(super) fn add_gaps(&mut self, new: &NewGaps) -> Result<(), Rejection> {
        self.restore_with(new.token)?;
        Arc::make_mut(&mut self.catalog).add_gaps(&new.gaps).map_err(Rejection::Archive)
    }

    pub(super) fn add_closed_topic(&mut self, closed: &ClosedTopic, at_ms: i64) -> Result<(), Rejection> {
        self.restore_with(closed.token)?;
        let (id, placement) = (topic_id(&closed.topic_id), closed.placement());
        if self.topics.contains_key(&id) || id == Topic::COORDINATORS_ID {
            return Ok(());
        }
        self.check_placement(&placement)?;
        let ClosedTopic { name, configs, replication_factor, charged_to, stored_below, ends, .. } =
            closed.clone();
        let replication_factor = replication_factor.max(placement[0].len() as u32);
        let partitions = self.allocate_partitions(0, replication_factor, &placement);
        let restored = Some(Arc::new(Restored { stored_below, opened_at_ms: None, ends }));
        let queues = BTreeMap::new();
        let deleted_at_ms = Some(at_ms);
        self.topics.insert(Arc::new(Topic {
            id,
            name,
            configs,
            defaults: self.topic_defaults(),
            replication_factor,
            partitions,
            deleted_at_ms,
            queues,
            charged_to,
            restored,
        }));
        Ok(())
    }

    pub(super) fn add_closed_queue(&mut self, closed: &ClosedQueue) -> Result<(), Rejection> {
        let (topic_id, id) = (topic_id(&closed.topic_id), self.revision.next().0);
        let topic = self.topics.get_mut(&topic_id).filter(|topic| topic.is_closed());
        let queues = &mut Arc::make_mut(topic.ok_or(Rejection::UnknownTopic { topic_id })?).queues;
        queues.entry(closed.group.clone()).or_insert_with(|| QueueInfo { id, ..closed.info.clone() });
        Ok(())
    }

    pub(super) fn finish_restore(&mut self, finish: &FinishRestore, at_ms: i64) -> Result<(), Rejection> {
        let is_full = self.restore_with(finish.token)?.is_full();
        let saved = Image::decode(&finish.saved).map_err(|error| refused("backup", error))?;
        let closed = Vec::from_iter(self.closed_topics().cloned());
        if let Some(taken) = closed.iter().find_map(|topic| self.topic(&topic.name)) {
            return Err(Rejection::NameTaken { name: taken.name.clone(), topic_id: taken.id });
        }
        for topic in closed {
            self.names.insert(topic.name.clone(), topic.id);
            self.topics.change(topic.id, |topic| {
                topic.deleted_at_ms = None;
                topic
                    .restored
                    .iter_mut()
                    .for_each(|restored| Arc::make_mut(restored).opened_at_ms = Some(at_ms));
            });
            self.declare_again(&saved, &topic);
        }
        if is_full {
            self.add_saved(&saved);
        }
        let catalog = Arc::make_mut(&mut self.catalog);
        catalog.restore = None;
        catalog.finished_restore = finish.token;
        Ok(())
    }

    /// Makes a topic the AMQP queue that it was, with its bindings to the exchanges that exist.
    fn declare_again(&mut self, saved: &Image, topic: &Topic) {
        let Some(QueueInfo { amqp_host: Some(host), amqp_name: name, .. }) =
            topic.queues.get(DeclaredQueue::GROUP)
        else {
            return;
        };
        let Some(queue) =
            saved.topology.queue(host, name).filter(|_| self.topology.queue(host, name).is_none())
        else {
            return self.topics.change(topic.id, |topic| drop(topic.queues.remove(DeclaredQueue::GROUP)));
        };
        let bindings = saved.topology.hosts[host].bindings.to_queue(name);
        self.change_host(host, |host| {
            host.queues.insert(
                name.clone(),
                DeclaredQueue { topic_id: topic.id.0.to_vec().into(), ..queue.clone() },
            );
            bindings.into_iter().for_each(|binding| host.bind(&binding));
        });
    }

    /// Adds all that belongs to no topic. What this cluster has stays, so its administrator is not locked out.
    fn add_saved(&mut self, saved: &Image) {
        for (name, old) in &saved.topology.hosts {
            self.change_host(name, |host| {
                for (name, exchange) in old.exchanges.iter() {
                    if !host.exchanges.contains_key(name) {
                        host.exchanges.insert(name.clone(), exchange.clone());
                    }
                }
                old.bindings.iter().for_each(|binding| host.bind(binding));
            });
        }
        for (group, configs) in &saved.group_configs {
            self.group_configs.entry(group.clone()).or_insert_with(|| configs.clone());
        }
        if let Some(defaults) = saved.broker_configs.get(&None).filter(|_| self.has(CHANGED_DEFAULTS)) {
            let own = Arc::make_mut(&mut self.broker_configs).entry(None).or_default();
            *own = defaults.clone().into_iter().chain(std::mem::take(own)).collect();
            self.spread_topic_defaults();
        }
        if !saved.access.users.is_empty() {
            self.access = Arc::new(self.access.with_saved(&saved.access));
        }
    }

    pub(super) fn cancel_restore(&mut self) -> Result<(), Rejection> {
        if self.catalog.restore.is_none() {
            return Err(refused("backup", "no restore is under way"));
        }
        for id in Vec::from_iter(self.closed_topics().map(|topic| topic.id)) {
            self.remove_topic(id);
        }
        let catalog = Arc::make_mut(&mut self.catalog);
        catalog.restore = None;
        catalog.restore_gaps.clear();
        Ok(())
    }
}
