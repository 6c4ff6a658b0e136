//! Configs that all queues of a group get, present and future. Kafka's clients set them before the group has a topic.

use super::{DeclaredQueue, Image, QueueConfig};
use crate::api::{Error, invalid};
pub use crate::store::controller::GroupConfigs;
use mq_types::name::check_group_name;
use std::collections::BTreeMap;

/// How many groups may have configs.
pub(super) const GROUPS_MAX_COUNT: usize = 10_000;
/// The configs that a group can have. Setting them needs no right to the topics, so none of them affects a topic's
/// producers or its other groups.
const KEYS: [&str; 3] = ["attempts.max", "lock.ms", "start"];

impl GroupConfigs {
    pub(super) fn check(&self, image: &Image, group: &str) -> Result<(), Error> {
        check_group_name(group).map_err(|error| invalid("group", error))?;
        if group == DeclaredQueue::GROUP {
            return Err(invalid("group", "the queues of AMQP's clients are configured one by one"));
        }
        if self.unset.len() > KEYS.len()
            || self.set.keys().chain(&self.unset).any(|key| !KEYS.contains(&key.as_str()))
        {
            return Err(invalid("set", format_args!("a group has only {}; name each once", KEYS.join(", "))));
        }
        let is_new = !self.set.is_empty() && !image.group_configs.contains_key(group);
        if is_new && image.group_configs.len() >= GROUPS_MAX_COUNT {
            let problem =
                format_args!("{GROUPS_MAX_COUNT} groups may have configs; delete those of unused groups");
            return Err(invalid("set", problem));
        }
        QueueConfig::check(&self.set).map_err(|error| invalid("set", error))
    }

    fn apply_to(&self, configs: &mut BTreeMap<String, String>) {
        configs.retain(|key, _| !self.unset.contains(key));
        configs.extend(self.set.clone());
    }
}

impl Image {
    /// The configs that are set on a group.
    pub fn configs_of_group(&self, group: &str) -> BTreeMap<String, String> {
        self.group_configs.get(group).map(|configs| configs.set.clone()).unwrap_or_default()
    }

    pub(super) fn configure_group(&mut self, group: &str, change: &GroupConfigs) {
        let configs = &mut self.group_configs.entry(group.to_owned()).or_default().set;
        change.apply_to(configs);
        if configs.is_empty() {
            self.group_configs.remove(group);
        }
        self.topics.change_each(
            |topic| topic.queues.contains_key(group) && !topic.is_companion(),
            |topic| {
                topic.queues.get_mut(group).into_iter().for_each(|queue| change.apply_to(&mut queue.configs));
            },
        );
    }
}
