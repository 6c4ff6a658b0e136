//! The calls that give a client the configs of topics, groups and brokers.

use super::BrokerSession;
use crate::Settings;
use crate::api::{Error, invalid};
use mq_auth::Permission;
use mq_model::access::Operation::{self, Describe};
use mq_model::config::topic_defaults::name_of_default;
use mq_model::config::{ConfigEntry, TopicConfig};
use mq_model::controller::Request;
use mq_model::image::{BrokerConfigs, Topic};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Configs, opened to describe or to alter them. Each call fails if the client may not do that.
#[derive(Clone, Copy)]
pub struct ConfigCalls<'a> {
    pub(super) client: &'a BrokerSession,
    pub(super) operation: Operation,
}

impl<'a> ConfigCalls<'a> {
    /// A topic with its configs. A forbidden one is reported as by [`BrokerSession::topic_or_forbidden`].
    pub fn of_topic(self, name: &str) -> Result<Arc<Topic>, Error> {
        // In Kafka, a permission for configs neither implies nor requires Describe.
        if !self.client.permissions().kafka().grants(Permission::topic(self.operation, name)) {
            self.client.permissions().authorize(Permission::topic(Describe, name))?;
        }
        self.client.permissions().authorize(Permission::topic(self.operation, name))?;
        self.client.look_up_topic(name)
    }

    /// The same for a topic that the client has found already.
    pub fn of_found(self, topic: Arc<Topic>) -> Result<Arc<Topic>, Error> {
        self.client.permissions().authorize(Permission::topic(self.operation, &topic.name))?;
        Ok(topic)
    }

    /// The topic that keeps the client from creating one of this name, and whether the client may see its settings.
    pub fn of_taken_name(self, name: &str) -> Option<(Arc<Topic>, bool)> {
        let allows = |operation| self.client.permissions().allows(Permission::topic(operation, name));
        let topic = self.client.look_up_topic(name).ok()?;
        if !allows(Operation::Create) {
            return None;
        }
        Some((topic, allows(Describe)))
    }

    /// The configs that are set on a group.
    pub fn of_group(self, group: &str) -> Result<BTreeMap<String, String>, Error> {
        self.client.permissions().authorize(Permission::group(self.operation, group))?;
        if !self.client.permissions().kafka().grants(Permission::group(self.operation, group)) {
            self.client.require(Permission::group(Describe, group))?;
        }
        Ok(self.client.node().images.current().configs_of_group(group))
    }

    /// The settings that show as the configs of brokers.
    pub fn of_brokers(self) -> Result<&'a Settings, Error> {
        self.client.permissions().authorize(Permission::cluster(self.operation))?;
        Ok(self.client.settings())
    }

    /// The cluster's defaults for the configs of topics.
    pub fn topic_defaults(self) -> Result<Vec<ConfigEntry>, Error> {
        let built_in = self.of_brokers()?.topic_defaults;
        Ok(TopicConfig::describe_defaults(&self.client.node().images.current().topic_defaults(), built_in))
    }

    /// Changes such defaults. Returns all of them as they are then, or would be.
    pub async fn change_topic_defaults(
        self,
        set: BTreeMap<String, String>,
        unset: Vec<String>,
        validate_only: bool,
    ) -> Result<Vec<ConfigEntry>, Error> {
        let (client, built_in) = (self.client, self.of_brokers()?.topic_defaults);
        let mut after = BTreeMap::clone(&client.node().images.current().topic_defaults());
        client.count_if_error(check_defaults(&set, &unset))?;
        after.retain(|name, _| !unset.contains(name));
        after.extend(set.clone());

        let change = BrokerConfigs {
            broker: None,
            set: set.into_iter().map(|(name, value)| (name_of_default(&name).to_owned(), value)).collect(),
            unset: unset.iter().map(|name| name_of_default(name).to_owned()).collect(),
        };
        client.change_metadata(Request::ConfigureBroker { change, validate_only }).await?;
        Ok(TopicConfig::describe_defaults(&after, built_in))
    }

    /// The groups with configs that the client may see, if it may open those of brokers.
    pub fn list_groups(self) -> Result<Vec<String>, Error> {
        self.of_brokers()?;
        let sees_all = self.client.permissions().kafka().spans_cluster(self.operation);
        let may_see = |group: &&String| {
            sees_all || self.client.permissions().allows(Permission::group(self.operation, group))
        };
        Ok(self.client.node().images.current().group_configs.keys().filter(may_see).cloned().collect())
    }
}

fn check_defaults(set: &BTreeMap<String, String>, unset: &[String]) -> Result<(), Error> {
    set.iter()
        .try_for_each(|(name, value)| TopicConfig::check(name, value))
        .map_err(|error| invalid("set", error))?;
    unset
        .iter()
        .try_for_each(|name| TopicConfig::check_key(name))
        .map_err(|error| invalid("unset", error))?;
    let has_effect = |name: &&String| TopicConfig::DEFINITIONS.iter().any(|key| key.name == **name);
    match set.keys().find(|name| !has_effect(name)) {
        Some(name) => Err(invalid("set", format_args!("{name} has no effect in mq, and so no default"))),
        None => Ok(()),
    }
}
