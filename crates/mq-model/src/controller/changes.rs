//! What follows from a change alone, without the image.

use super::{AddCompanion, ArchiveAction, ArchiveChange, QueueAction, QueueChange};
use crate::api::{Error, invalid};
use crate::config::GroupConfig;
use crate::image::Companion;
use crate::image::{BrokerConfigs, GroupConfigs, Image, Topic};
use crate::wire::brokers_from_wire;
use mq_types::{BrokerId, TopicId};
use std::collections::BTreeMap;

impl BrokerConfigs {
    /// Sets and unsets these configs.
    pub fn apply_to(&self, configs: &mut BTreeMap<String, String>) {
        change_configs(configs, &self.set, &self.unset);
    }
}

fn change_configs(configs: &mut BTreeMap<String, String>, set: &BTreeMap<String, String>, unset: &[String]) {
    for key in unset {
        configs.remove(key);
    }
    configs.extend(set.clone());
}

impl GroupConfigs {
    /// Checks this change against the group's present configs.
    ///
    /// # Errors
    /// A name or a value is invalid.
    pub fn check(&self, image: &Image, group: &str) -> Result<(), Error> {
        let keys = Vec::from_iter(GroupConfig::keys());
        if self.unset.len() > keys.len()
            || self.set.keys().chain(&self.unset).any(|key| !keys.contains(&key.as_str()))
        {
            return Err(invalid("set", format_args!("a group has only {}; name each once", keys.join(", "))));
        }

        let mut configs = image.configs_of_group(group);
        self.apply_to(&mut configs);
        GroupConfig::check(&configs)
    }

    /// Sets and unsets these configs.
    pub fn apply_to(&self, configs: &mut BTreeMap<String, String>) {
        change_configs(configs, &self.set, &self.unset);
    }
}

impl QueueChange {
    /// The brokers of the partition that the change creates.
    pub fn placement(&self) -> Vec<Vec<BrokerId>> {
        match &self.action {
            Some(QueueAction::Declare(it)) if !it.brokers.is_empty() => {
                vec![brokers_from_wire(it.brokers.clone())]
            }
            Some(QueueAction::AddCompanion(it)) if !it.brokers.is_empty() => {
                vec![brokers_from_wire(it.brokers.clone())]
            }
            _ => Vec::new(),
        }
    }
}

impl AddCompanion {
    /// The request for a companion of this topic.
    pub fn new(topic: TopicId, kind: Companion) -> AddCompanion {
        AddCompanion {
            topic_id: topic.0.to_vec().into(),
            brokers: Vec::new(),
            is_for_scheduled: kind == Companion::Scheduled,
            ..AddCompanion::default()
        }
    }

    /// The request for the companion with the delayed messages of exchanges. `unused_id` must be that of no topic.
    pub fn for_exchanges(unused_id: TopicId) -> AddCompanion {
        AddCompanion { is_for_exchanges: true, ..AddCompanion::new(unused_id, Companion::Scheduled) }
    }

    /// What the companion is for.
    pub fn kind(&self) -> Companion {
        if self.is_for_scheduled { Companion::Scheduled } else { Companion::Halves }
    }

    /// The topic that gets a companion.
    pub fn topic(&self) -> TopicId {
        TopicId::from_slice(&self.topic_id).unwrap_or(Topic::COORDINATORS_ID)
    }
}

impl From<ArchiveAction> for ArchiveChange {
    fn from(action: ArchiveAction) -> ArchiveChange {
        ArchiveChange { action: Some(action) }
    }
}

impl From<ArchiveAction> for super::Request {
    fn from(action: ArchiveAction) -> super::Request {
        super::Request::ChangeArchive { change: action.into(), validate_only: false }
    }
}
