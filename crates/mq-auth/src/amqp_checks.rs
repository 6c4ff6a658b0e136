//! The checks for AMQP and RabbitMQ's management API, which combine rules with RabbitMQ's permissions and tags.

use crate::amqp_action::{AmqpAction, Audience};
use crate::authority::{Authority, rights};
use crate::host_rights::HostRights;
use crate::permission::Permission;
use crate::policy::Rights;
use crate::session::Session;
use mq_model::access::Mode;
use mq_model::api::Error;

/// The checks of one client.
#[derive(Clone, Copy)]
pub struct AmqpChecks<'a> {
    pub(crate) authority: &'a Authority,
    pub(crate) session: &'a Session,
}

impl AmqpChecks<'_> {
    /// The same as [`Authority::authorize`], but the tag `administrator` does not replace a permission.
    ///
    /// # Errors
    /// As for [`Authority::authorize`].
    pub fn authorize(self, permission: Permission<'_>) -> Result<(), Error> {
        self.authority.check(self.session, permission, |rights| rights.over_amqp().allows(permission))
    }

    /// Whether [`AmqpChecks::authorize`] would succeed if rules were enforced.
    pub fn grants(self, permission: Permission<'_>) -> bool {
        self.session.is_local() || self.holds(&|rights| rights.over_amqp().allows(permission))
    }

    /// Whether a rule other than those of the role `admin` gives the client this permission.
    pub fn has_rule_for(self, permission: Permission<'_>) -> bool {
        self.holds(&|rights| rights.without_admin_role().allows(permission.by_rule()))
    }

    /// Checks that the client may connect to a virtual host.
    ///
    /// # Errors
    /// As for [`Authority::authorize`].
    pub fn authorize_host(self, host: &str) -> Result<(), Error> {
        let action = format!("open the virtual host {host:?}");
        self.authority.check(self.session, action.as_str(), |rights| rights.over_amqp().opens(host))
    }

    /// Checks the routing key of a message or a binding of a topic exchange. No rule lifts a topic permission.
    ///
    /// # Errors
    /// As for [`Authority::authorize`].
    pub fn authorize_routing_key(
        self,
        action: AmqpAction,
        (host, exchange): (&str, &str),
        key: &str,
    ) -> Result<(), Error> {
        self.authority.check(
            self.session,
            "use a routing key that its topic permission does not match",
            |rights| rights.host_rights().is_none_or(|it| it.allows_key(action, host, exchange, key)),
        )
    }

    /// Checks the tags of a RabbitMQ user for a route of the management API. The route checks rules and permissions.
    ///
    /// # Errors
    /// As for [`Authority::authorize`].
    pub fn authorize_audience(self, audience: Audience<'_>) -> Result<(), Error> {
        self.authority.check(self.session, audience, |rights| rights.is_in(audience))
    }

    /// Whether [`AmqpChecks::authorize_audience`] would succeed.
    pub fn is_in_audience(self, audience: Audience<'_>) -> bool {
        self.authority.mode() != Mode::Enforce
            || self.session.is_local()
            || self.holds(&|it| it.is_in(audience))
    }

    /// Whether RabbitMQ's table also decides those actions of the client in this host that otherwise need only a login.
    pub fn is_under_permissions(self, host: &str) -> bool {
        self.holds(&|rights| rights.over_amqp().is_under_permissions(host))
    }

    /// Whether the client has a tag that opens the management API.
    pub fn is_manager(self) -> bool {
        self.holds(&|rights| rights.host_rights().is_some_and(|it| it.is_in(Audience::Managers(None))))
    }

    /// Whether the client may publish with the `user_id` of another user.
    pub fn is_impersonator(self) -> bool {
        self.holds(&|rights| rights.host_rights().is_some_and(HostRights::is_impersonator))
    }

    fn holds(self, condition: &dyn Fn(&Rights<'_>) -> bool) -> bool {
        rights(&self.authority.policy.load(), self.session).is_ok_and(|it| condition(&it))
    }
}

impl Rights<'_> {
    /// Whether the client has a permission that no rule decides, and that needs only a login in mq.
    pub(crate) fn allows_with_login(&self, permission: Permission<'_>) -> bool {
        !permission.amqp.is_some_and(|name| self.is_under_permissions(name.host))
            || self.host_rights().is_some_and(|it| it.allows(permission))
    }

    fn over_amqp(&self) -> Self {
        match self.host_rights().is_some_and(HostRights::is_administrator_by_tag) {
            true => self.without_admin_role(),
            false => self.clone(),
        }
    }

    fn opens(&self, host: &str) -> bool {
        self.host_rights().is_none_or(|it| !it.is_rabbitmq_user || it.has_host(host))
            || self.has_rule_in(host)
    }

    fn is_under_permissions(&self, host: &str) -> bool {
        self.host_rights().is_some_and(|it| it.has_host(host)) || !self.opens(host)
    }

    fn is_in(&self, audience: Audience<'_>) -> bool {
        self.host_rights().is_none_or(|it| !it.is_rabbitmq_user || it.is_in(audience)) || self.has_own_rule()
    }
}
