//! The calls that give a client the configs of topics, groups and brokers.

use super::BrokerSession;
use crate::Settings;
use crate::api::Error;
use mq_auth::Permission;
use mq_engine::access::Operation::{self, Describe};
use mq_engine::controller::Topic;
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
        self.client.permissions().authorize(Permission::topic(Describe, name))?;
        self.client.permissions().authorize(Permission::topic(self.operation, name))?;
        self.client.look_up_topic(name)
    }

    /// The same for a topic that the client has found already.
    pub fn of_found(self, topic: Arc<Topic>) -> Result<Arc<Topic>, Error> {
        self.client.permissions().authorize(Permission::topic(self.operation, &topic.name))?;
        Ok(topic)
    }

    /// The configs that are set on a group.
    pub fn of_group(self, group: &str) -> Result<BTreeMap<String, String>, Error> {
        self.client.permissions().authorize(Permission::group(self.operation, group))?;
        self.client.require(Permission::group(Describe, group))?;
        Ok(self.client.node().images.current().configs_of_group(group))
    }

    /// The settings that show as the configs of brokers.
    pub fn of_brokers(self) -> Result<&'a Settings, Error> {
        self.client.permissions().authorize(Permission::cluster(self.operation))?;
        Ok(self.client.settings())
    }

    /// The groups with configs that the client may open, if it may open those of brokers.
    pub fn list_groups(self) -> Result<Vec<String>, Error> {
        self.of_brokers()?;
        let may_open =
            |group: &&String| self.client.permissions().allows(Permission::group(self.operation, group));
        Ok(self.client.node().images.current().group_configs.keys().filter(may_open).cloned().collect())
    }
}
