//! The steps of an import of definitions.

use crate::topic_permissions::set_topic_permission;
use crate::users::{NewPassword, put_user, set_permission};
use futures::future::BoxFuture;
use mq_amqp_wire::Table;
use mq_broker::BrokerSession;
use mq_broker::access::{ADMINISTRATOR_TAG, Change, HostPermission, TopicPermission};
use mq_broker::api::{Error, invalid};
use mq_broker::image::{Exchange, HostSettings, Policy};
use mq_exchanges::refusal::Refusal;
use mq_exchanges::{Destination, Exchanges, QueueDeclaration, Via, VirtualHost};
use mq_state_files::Place;
use mq_types::ErrorReason;

/// One item of a file.
pub(super) struct Step {
    pub(super) place: Place,
    pub(super) host: String,
    pub(super) action: Action,
}

/// What a step makes. The first field is its name, or that of its user.
pub(super) enum Action {
    Host(HostSettings),
    /// With its tags.
    User(String, Vec<String>, NewPassword),
    TopicPermission(String, TopicPermission),
    Permission(String, HostPermission),
    Policy(String, Policy),
    Exchange(String, Exchange),
    Queue(String, QueueDeclaration),
    Binding(NewBinding),
    Access(Change),
}

pub(super) struct NewBinding {
    pub(super) source: String,
    pub(super) destination: String,
    pub(super) is_to_exchange: bool,
    pub(super) key: String,
    pub(super) arguments: Table,
}

impl Action {
    pub(super) fn makes_administrator(&self) -> bool {
        matches!(self, Action::User(_, tags, _) if tags.iter().any(|tag| tag == ADMINISTRATOR_TAG))
    }
}

impl mq_state_files::Step for Step {
    fn kind(&self) -> (&'static str, u8) {
        (self.place.section, 0)
    }

    fn makes_administrator(&self) -> bool {
        self.action.makes_administrator()
    }

    fn apply<'a>(&'a self, session: &'a BrokerSession) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            let host = VirtualHost::open(&Exchanges::of(session)?, session, &self.host).via(Via::Import);
            apply_one(session, &host, &self.action).await.map_err(|refusal| failure(self, refusal))
        })
    }
}

async fn apply_one(session: &BrokerSession, host: &VirtualHost, action: &Action) -> Result<(), Refusal> {
    match action {
        // Files before RabbitMQ 3.11 have no settings, which says nothing about those of a host that exists.
        Action::Host(settings) if *settings == HostSettings::default() && host.exists() => {}
        Action::Host(settings) => host.administration().set_host(settings.clone(), false).await?,
        Action::User(name, tags, password) => put_user(session, name, tags, password).await?,
        Action::TopicPermission(user, permission) => {
            set_topic_permission(session, user, permission.clone()).await?;
        }
        Action::Permission(user, permission) => {
            set_permission(session, user, host.name(), Some(permission.clone())).await?;
        }
        Action::Policy(name, policy) => host.administration().set_policy(name, policy.clone(), false).await?,
        Action::Exchange(name, exchange) => host.declare_exchange(name, Some(exchange.clone())).await?,
        Action::Queue(name, queue) => drop(host.declare_queue(name, Some(queue.clone())).await?),
        Action::Binding(NewBinding { source, destination, is_to_exchange, key, arguments }) => {
            let to = if *is_to_exchange {
                Destination::Exchange(destination)
            } else {
                Destination::Queue(destination)
            };
            host.set_binding(source, to, key, arguments, true).await?;
        }
        Action::Access(change) => session.access().change(change.clone(), false).await?,
    }
    Ok(())
}

/// An error that passes stays as it is, so that clients repeat the call.
fn failure(step: &Step, refusal: Refusal) -> Error {
    match refusal.cause {
        Some(cause) if cause.reason() != ErrorReason::InvalidRequest => *cause,
        _ => {
            let done = "the items before it are imported";
            invalid("definitions", format_args!("{}: {}; {done}", step.place, refusal.reason()))
        }
    }
}
