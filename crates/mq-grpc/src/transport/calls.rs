//! The outermost layer: asks the `guard`, limits how many calls are open, and gives each call a handle of the broker and
//! a budget for its responses. All calls are treated alike.

use super::{guard, response_body};
use crate::call::{Call, Shared};
use crate::gateway::Web;
use crate::services::deadline::time_left;
use crate::status::{add_reason, rejection_status};
use futures::FutureExt;
use futures::future::BoxFuture;
use http::header::USER_AGENT;
use http::{Request, Response};
use mq_broker::access::Mode;
use mq_broker::api::Error;
use mq_broker::{Broker, BrokerSession};
use mq_port::{CallBudget, Connection, HttpClient, HttpGuard, Pool, RETRY_AFTER_MS, ResponseBudget};
use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::body::Body;
use tower::Service;

/// The header of clients that connect to leaders themselves. Another broker answers them with NOT_LEADER.
const NO_FORWARD: &str = "mq-no-forward";
/// The header in which a client names itself.
pub(crate) const CLIENT_ID: &str = "mq-client-id";

/// Passes calls on to the services, as long as not too many are open.
#[derive(Clone)]
pub(crate) struct Calls<S> {
    inner: S,
    permits: Arc<Semaphore>,
    guard: Arc<HttpGuard>,
    shared: Arc<Shared>,
    budget: Arc<ResponseBudget>,
    broker: Broker,
    web: Option<Arc<dyn Web>>,
}

impl<S> Calls<S> {
    pub(crate) fn new(
        inner: S,
        pool: &Pool,
        guard: Arc<HttpGuard>,
        shared: Arc<Shared>,
        web: Option<Arc<dyn Web>>,
    ) -> Calls<S> {
        let permits = Arc::new(Semaphore::new(pool.limits.calls_max_count));
        Calls {
            inner,
            permits,
            guard,
            shared,
            web,
            budget: Arc::clone(&pool.response_budget),
            broker: pool.broker.clone(),
        }
    }

    /// One of the connection's reserved permits, or one of those that all connections share. Calls that wait to log in
    /// leave half of those to the clients that are in.
    fn acquire_permit(&self, connection: &Connection) -> Option<OwnedSemaphorePermit> {
        let reserved = Arc::clone(&connection.reserved_calls).try_acquire_owned();
        let permit = reserved.ok().or_else(|| {
            let is_stranger = !connection.is_admitted() && self.broker.authority().mode() == Mode::Enforce;
            let is_scarce = self.permits.available_permits() <= self.shared.limits.calls_max_count / 2;
            Arc::clone(&self.permits).try_acquire_owned().ok().filter(|_| !(is_stranger && is_scarce))
        });
        match permit {
            Some(_) => connection.call_accepted(),
            None => connection.call_rejected(),
        }
        permit
    }

    /// Rejects a call because too many are open.
    fn too_many_calls(&self, broker: &BrokerSession) -> tonic::Status {
        let most = self.shared.limits.calls_max_count;
        let problem = format!("no more than {most} calls may be open (limits.calls_max)");
        rejection_status(broker, &Error::Overloaded { problem, retry_after_ms: RETRY_AFTER_MS })
    }
}

impl<S> Service<Request<Body>> for Calls<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>,
    S::Future: Send + 'static,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        if let Some(refusal) = guard::refusal(&self.guard, &self.broker, &request, self.web.is_some()) {
            return std::future::ready(Ok(refusal.map(Body::new))).boxed();
        }
        let connection = Arc::clone(&HttpClient::of(&request).connection);
        let headers = request.headers();
        connection
            .note_client_name(|| headers.get(CLIENT_ID).or_else(|| headers.get(USER_AGENT))?.to_str().ok());
        let wait = time_left(request.headers()).unwrap_or(Duration::MAX);
        let mut broker = self.broker.with_session(connection.session.clone()).waiting_for_leaders(wait);
        if request.headers().contains_key(NO_FORWARD) {
            broker = broker.without_forwarding();
        }
        let Some(permit) = self.acquire_permit(&connection) else {
            let refusal = match self.web.as_ref().filter(|_| !guard::is_call(&request)) {
                Some(web) => web.refuse(self.too_many_calls(&broker)),
                None => self.too_many_calls(&broker).into_http(),
            };
            return std::future::ready(Ok(refusal)).boxed();
        };
        let budget = CallBudget::new(Arc::clone(&self.budget), connection);
        let call = Call { broker, budget, shared: Arc::clone(&self.shared) };
        request.extensions_mut().insert(call.clone());
        let answered = self.inner.call(request);
        async move {
            let response = add_reason(&call.broker, answered.await?);
            Ok(response.map(|body| response_body::bind(body, call.budget, permit)))
        }
        .boxed()
    }
}
