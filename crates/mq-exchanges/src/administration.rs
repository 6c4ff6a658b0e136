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
    /// Setting a host or a policy must not replace one.
    pub(crate) create_only: bool,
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
    /// With `true`, setting a host or a policy is refused if its name is in use.
    #[must_use]
    pub fn create_only(self, create_only: bool) -> Self {
        Administration { create_only, ..self }
    }

    /// Creates the virtual host, or replaces its settings.
    ///
    /// # Errors
    /// The client is no administrator, or the name or the settings are not valid.
    pub async fn set_host(self, settings: HostSettings, validate_only: bool) -> Result<(), Error> {
        self.authorize_administrator()?;
        hosts::check_host(&self.host.name, &settings)?;
        self.check_name("virtual host", &self.host.name, || self.host.exists()).await?;
        let is_same = self.is_so(|host| host.settings.as_ref() == Some(&settings)).await?;
        let action = if self.logs_creation() { QueueAction::CreateHost } else { QueueAction::SetHost };
        self.change("", action(settings), validate_only || is_same).await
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
        self.check_name("policy", name, || self.holds_here(|host| host.policies.contains_key(name))).await?;
        let is_same =
            self.is_so(|host| host.policies.get(name).is_some_and(|it| it.is_same(&policy))).await?;
        if !is_same {
            self.authorize_adopted_topics(&policy)?;
        }
        let action = if self.logs_creation() { QueueAction::CreatePolicy } else { QueueAction::SetPolicy };
        self.change(name, action(policy), validate_only || is_same).await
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
        if self.holds_here(&holds) {
            self.host.catch_up().await?;
        }
        Ok(self.holds_here(&holds))
    }

    fn holds_here(self, holds: impl Fn(&Host) -> bool) -> bool {
        self.host.image().topology.hosts.get(&self.host.name).is_some_and(holds)
    }

    /// Refuses to create something whose name is in use.
    async fn check_name(
        self,
        kind: &'static str,
        name: &str,
        is_in_use: impl Fn() -> bool,
    ) -> Result<(), Error> {
        if !self.create_only {
            return Ok(());
        }
        self.host.catch_up().await?;
        if is_in_use() { Err(hosts::name_in_use(kind, name)) } else { Ok(()) }
    }

    /// Whether the controller also refuses a creation that another overtakes.
    fn logs_creation(self) -> bool {
        self.create_only && self.host.image().has(hosts::CREATIONS)
    }

    async fn change(self, name: &str, action: QueueAction, validate_only: bool) -> Result<(), Error> {
        if validate_only {
            return Ok(());
        }
        self.host.exchanges.broker.change(self.host.session.session(), &self.host.name, name, action).await
    }
}
