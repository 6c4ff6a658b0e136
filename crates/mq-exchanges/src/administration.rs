//! Creates and deletes virtual hosts and their policies. The controller applies a policy to the queues.

use crate::arguments::check_policy_definition;
use crate::host::VirtualHost;
use mq_auth::Permission;
use mq_broker::access::Operation::{AlterConfigs, Read};
use mq_broker::amqp::{Names, PartialPattern, PolicyTarget, QueueType, hosts, stored};
use mq_broker::api::{Error, invalid};
use mq_broker::controller::QueueAction;
use mq_broker::image::{Host, HostSettings, Policy};

/// The changes of one virtual host that AMQP has no methods for. Each may be repeated. With `validate_only`, nothing changes.
#[derive(Clone, Copy)]
pub struct Administration<'a> {
    pub(crate) host: &'a VirtualHost,
}

/// Checks a policy by itself.
///
/// # Errors
/// The first field that is not valid.
pub fn check_policy(name: &str, policy: &Policy) -> Result<(), Error> {
    hosts::check_policy(name, policy)?;
    check_policy_definition(&stored(&policy.definition))
}

impl Administration<'_> {
    /// Creates the virtual host, or replaces its settings.
    ///
    /// # Errors
    /// The client is no administrator, or the name or the settings are not valid.
    pub async fn set_host(self, settings: HostSettings, validate_only: bool) -> Result<(), Error> {
        self.authorize_administrator()?;
        hosts::check_host(&self.host.name, &settings)?;
        let is_same = self.is_so(|host| host.settings.as_ref() == Some(&settings)).await?;
        self.change("", QueueAction::SetHost(settings), validate_only || is_same).await
    }

    /// Deletes the virtual host with all that is in it. Its connections are closed within a second.
    ///
    /// # Errors
    /// The client is no administrator, or the configuration lists the host.
    pub async fn delete_host(self, validate_only: bool) -> Result<(), Error> {
        self.authorize_administrator()?;
        if Names::new(self.host.session.authority(), &self.host.image()).is_configured(&self.host.name) {
            let problem =
                "amqp.vhosts lists it, so it would be recreated; first remove it there, on all brokers";
            return Err(invalid("virtual_host", problem));
        }
        self.change("", QueueAction::DeleteHost(()), validate_only).await
    }

    /// Adds or replaces a policy. When this returns, the queues that it applies to follow it.
    ///
    /// # Errors
    /// The client may not make policies, the policy is not valid, or the host does not exist.
    pub async fn set_policy(self, name: &str, policy: Policy, validate_only: bool) -> Result<(), Error> {
        self.authorize_policy_maker()?;
        check_policy(name, &policy)?;
        self.host.check_exists().await?;
        let is_this = |stored: &Policy| Policy { revision: policy.revision, ..stored.clone() } == policy;
        let is_same = self.is_so(|host| host.policies.get(name).is_some_and(is_this)).await?;
        if !is_same {
            self.authorize_adopted_topics(&policy)?;
        }
        self.change(name, QueueAction::SetPolicy(policy), validate_only || is_same).await
    }

    /// Deletes a policy.
    ///
    /// # Errors
    /// The client may not make policies.
    pub async fn delete_policy(self, name: &str, validate_only: bool) -> Result<(), Error> {
        self.authorize_policy_maker()?;
        self.change(name, QueueAction::DeletePolicy(()), validate_only).await
    }

    /// Checks that the client may change virtual hosts.
    ///
    /// # Errors
    /// The client is no administrator, and rules are enforced.
    pub fn authorize_administrator(self) -> Result<(), Error> {
        self.host.session.authority().authorize_host_administrator(self.host.session.session())
    }

    /// Checks that the client may change the policies of this host.
    ///
    /// # Errors
    /// The client is neither an administrator nor a policy maker of this host, and rules are enforced.
    pub fn authorize_policy_maker(self) -> Result<(), Error> {
        self.host.session.authority().authorize_policy_maker(self.host.session.session(), &self.host.name)
    }

    /// A policy can divert the records of a topic that a queue has adopted, and refuse its producers. No tag allows that.
    fn authorize_adopted_topics(self, policy: &Policy) -> Result<(), Error> {
        let (image, host) = (self.host.image(), self.host.name());
        let pattern = PartialPattern::new(&policy.pattern).map_err(|error| invalid("pattern", error))?;
        for (name, queue) in image.topology.hosts.get(host).into_iter().flat_map(|it| it.queues.iter()) {
            if self.host.names(&image).is_on_topic(host, name)
                && pattern.matches(name)
                && policy.is_for(PolicyTarget::Queue(QueueType::of(&stored(&queue.arguments))))
            {
                for right in [Read, AlterConfigs] {
                    self.host.session.permissions().authorize(Permission::topic(right, name))?;
                }
            }
        }
        Ok(())
    }

    /// Whether something holds of the host, also in a majority's image. Tools set the same things again and again.
    async fn is_so(self, holds: impl Fn(&Host) -> bool) -> Result<bool, Error> {
        let holds_here = || self.host.image().topology.hosts.get(&self.host.name).is_some_and(&holds);
        if holds_here() {
            self.host.catch_up().await?;
        }
        Ok(holds_here())
    }

    async fn change(self, name: &str, action: QueueAction, validate_only: bool) -> Result<(), Error> {
        if validate_only {
            return Ok(());
        }
        self.host.exchanges.broker.change(self.host.session.session(), &self.host.name, name, action).await
    }
}
