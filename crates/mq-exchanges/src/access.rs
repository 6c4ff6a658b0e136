//! Checks what a client does in a virtual host. [`AmqpAction`] says what each action requires.

use crate::host::VirtualHost;
use crate::message::Message;
use crate::refusal::{ACCESS_REFUSED, NOT_ALLOWED, Refusal};
use crate::replies::REPLY_ADDRESS_PREFIX;
use crate::routing::{self, Route};
use mq_auth::{AmqpAction, AmqpName, Permission};
use mq_broker::access::{DEFAULT_HOST, Mode};
use mq_broker::amqp::{needs_no_rule, queue_permission};
use mq_broker::api::Error;
use mq_broker::image::Image;

/// How a client has reached a virtual host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Via {
    /// Over AMQP or mq's own API.
    Connection,
    /// Over RabbitMQ's management API.
    Management,
    /// With a file of definitions, for which an administrator needs no permission in the host.
    Import,
}

impl VirtualHost {
    /// Checks that the client may connect to this host.
    ///
    /// # Errors
    /// The client is a RabbitMQ user with neither a permission nor a rule for the host.
    pub fn authorize_connection(&self) -> Result<(), Refusal> {
        let session = self.session.session();
        self.session.authority().amqp(session).authorize_host(&self.name).map_err(|error| {
            self.session.count_rejection(&error);
            let (host, user) = (&self.name, session.user());
            NOT_ALLOWED
                .because(format_args!("access to vhost '{host}' refused for user '{user}'"))
                .caused_by(error)
        })
    }

    pub(crate) fn authorize(&self, action: AmqpAction, kind: &str, name: &str) -> Result<(), Refusal> {
        // Each message comes here, and an open cluster need not work out the names by which rules know it.
        if self.session.authority().mode() == Mode::Open {
            return Ok(());
        }
        let image = self.image();
        let authorized = match kind {
            "queue" => self.require(queue_permission(action, &self.names(&image).queue(&self.name, name))),
            _ => self.require(Permission::amqp(action, &self.names(&image).exchange(&self.name, name))),
        };
        authorized.map_err(|error| self.refused(&self.named(kind, name), error))
    }

    /// The default exchange leads to every queue, so for rules the queue decides. Without a key that may be any.
    pub(crate) fn authorize_publishing(&self, exchange: &str, key: Option<&str>) -> Result<(), Refusal> {
        match (exchange, key) {
            ("", Some(queue)) => self.authorize(AmqpAction::Send, "queue", queue),
            ("", None) => {
                Ok(self.require(Permission::any_queue(&self.names(&self.image()).exchange(&self.name, "")))?)
            }
            _ => self.authorize(AmqpAction::Publish, "exchange", exchange),
        }
    }

    /// Checks the exchange of a message and all its routing keys, including those in `CC` and `BCC`.
    pub(crate) fn authorize_message(&self, message: &Message) -> Result<(), Refusal> {
        let authority = self.session.authority();
        if authority.mode() == Mode::Open {
            return Ok(());
        }
        let mut keys = routing::keys(message);
        if !message.exchange.is_empty() {
            self.authorize_publishing(&message.exchange, None)?;
            return keys.try_for_each(|key| self.authorize_key(AmqpAction::Publish, &message.exchange, key));
        }
        keys.filter(|key| {
            !key.starts_with(REPLY_ADDRESS_PREFIX)
                || authority.amqp(self.session.session()).is_under_permissions(&self.name)
        })
        .try_for_each(|queue| self.authorize_publishing("", Some(queue)))
    }

    /// Checks a routing key against the client's topic permission. As in RabbitMQ, other types of exchange ignore it.
    pub(crate) fn authorize_key(&self, action: AmqpAction, exchange: &str, key: &str) -> Result<(), Refusal> {
        let image = self.image();
        let declared = routing::exchange(image.topology.hosts.get(&self.name), exchange);
        if self.via == Via::Import || declared.is_none_or(|it| it.kind != "topic") {
            return Ok(());
        }
        let authority = self.session.authority();
        authority
            .amqp(self.session.session())
            .authorize_routing_key(action, (&self.name, exchange), key)
            .map_err(|error| {
                self.refused(&format!("topic '{key}' in {}", self.named("exchange", exchange)), error)
            })
    }

    /// A RabbitMQ permission for an exchange does not extend to the topics that its queues have adopted.
    pub(crate) fn authorize_route(
        &self,
        image: &Image,
        exchange: &str,
        route: &Route<'_>,
    ) -> Result<(), Refusal> {
        if self.name != DEFAULT_HOST || !self.session.authority().host_has_permissions(&self.name) {
            return Ok(());
        }
        let names = self.names(image);
        let has_rule = || {
            self.grants(
                Permission::amqp(AmqpAction::Publish, &names.exchange(&self.name, exchange)).by_rule(),
            )
        };
        let mut guarded =
            route.queues.iter().filter(|queue| names.is_on_topic(&self.name, queue) && !has_rule());
        guarded.try_for_each(|queue| self.authorize(AmqpAction::Send, "queue", queue))
    }

    /// Whether a new queue or exchange is for RabbitMQ's users alone. A rule that allows creating it makes it a shared one.
    pub(crate) fn isolates(&self, name: &AmqpName<'_>) -> bool {
        let (authority, session) = (self.session.authority(), self.session.session());
        !needs_no_rule(name.name())
            && authority.host_has_permissions(&self.name)
            && (self.via != Via::Connection || authority.amqp(session).is_under_permissions(&self.name))
            && !authority.amqp(session).has_rule_for(Permission::amqp(AmqpAction::Create, name))
    }

    /// Whether the client would have this permission if rules were enforced.
    pub(crate) fn grants(&self, permission: Permission<'_>) -> bool {
        let (authority, session) = (self.session.authority(), self.session.session());
        match self.via {
            Via::Import => authority.grants(session, permission),
            Via::Connection | Via::Management => authority.amqp(session).grants(permission),
        }
    }

    fn require(&self, permission: Permission<'_>) -> Result<(), Error> {
        let (authority, session) = (self.session.authority(), self.session.session());
        match self.via {
            Via::Import => authority.authorize(session, permission),
            Via::Connection | Via::Management => authority.amqp(session).authorize(permission),
        }
    }

    pub(crate) fn refused(&self, named: &str, error: Error) -> Refusal {
        self.session.count_rejection(&error);
        ACCESS_REFUSED.because(format_args!("access to {named} refused: {error}")).caused_by(error)
    }
}
