//! Carries out the steps of an import. Those of one section run side by side, so that they share the controller's syncs.

use super::file::Place;
use super::state::StateAction;
use crate::topic_permissions::set_topic_permission;
use crate::users::{NewPassword, put_user, set_permission};
use futures::future::try_join_all;
use mq_amqp_wire::Table;
use mq_broker::BrokerSession;
use mq_broker::access::{ADMIN_ROLE, ADMINISTRATOR_TAG, Change, HostPermission, TopicPermission};
use mq_broker::api::{Error, invalid};
use mq_broker::image::{Exchange, HostSettings, Policy};
use mq_exchanges::refusal::Refusal;
use mq_exchanges::{Destination, Exchanges, QueueDeclaration, Via, VirtualHost};
use mq_types::ErrorReason;
use std::time::Instant;

/// How many steps run at the same time.
const BATCH_MAX_COUNT: usize = 500;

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
    State(StateAction),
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
        match self {
            Action::User(_, tags, _) => tags.iter().any(|tag| tag == ADMINISTRATOR_TAG),
            Action::State(StateAction::User(user)) => {
                user.roles.iter().flatten().any(|role| role == ADMIN_ROLE)
            }
            _ => false,
        }
    }
}

/// Carries out batches of steps from `next` on, until the deadline has passed. Returns the number of the next step.
pub(super) async fn apply(
    session: &BrokerSession,
    steps: &[Step],
    mut next: usize,
    deadline: Instant,
) -> Result<usize, Error> {
    let exchanges = Exchanges::of(session)?;
    while let Some(first) = steps.get(next) {
        let kind = |step: &Step| {
            let phase = if let Action::State(action) = &step.action { Some(action.phase()) } else { None };
            (step.place.section, step.action.makes_administrator(), phase)
        };
        let count =
            steps[next..].iter().take(BATCH_MAX_COUNT).take_while(|step| kind(step) == kind(first)).count();
        let batch =
            steps[next..next + count].iter().map(|step| {
                let host = VirtualHost::open(&exchanges, session, &step.host).via(Via::Import);
                async move {
                    apply_one(session, &host, &step.action).await.map_err(|refusal| failure(step, refusal))
                }
            });
        try_join_all(batch).await?;

        next += count;
        if Instant::now() >= deadline {
            break;
        }
    }
    Ok(next.min(steps.len()))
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
        Action::State(action) => action.apply(session).await?,
    }
    Ok(())
}

/// An error that passes stays as it is, so that clients repeat the call.
fn failure(step: &Step, refusal: Refusal) -> Error {
    match refusal.cause {
        Some(cause) if cause.reason() != ErrorReason::InvalidRequest => *cause,
        _ => {
            let (field, done) = match step.action {
                Action::State(_) => ("file", "earlier changes are applied"),
                _ => ("definitions", "the items before it are imported"),
            };
            invalid(field, format_args!("{}: {}; {done}", step.place, refusal.reason()))
        }
    }
}
