//! RabbitMQ's management API: the routes under `/api`, without HTTP. The caller has logged the client in, and read the body.
//!
//! Reading order: `routes`, `call` (what all routes share), `listing`, `failure`, and then a file for each subject.

mod audience;
mod bindings;
mod call;
mod cluster;
mod connections;
mod exchanges;
mod failure;
mod feature_flags;
mod files;
mod health;
mod hosts;
mod listing;
mod messages;
mod queues;
mod routes;
mod topic_permissions;
mod users;

pub use failure::Failure;
pub use messages::{Answer, Listener, Request};

use futures::future::BoxFuture;
use mq_broker::BrokerSession;

/// Answers a request.
pub fn answer<'a>(
    session: &'a BrokerSession,
    listeners: &'a [Listener],
    request: Request,
) -> BoxFuture<'a, Answer> {
    Box::pin(async move {
        let answered = async { routes::dispatch(&call::Call::new(session, listeners, request)?).await };
        answered.await.unwrap_or_else(Answer::from)
    })
}
