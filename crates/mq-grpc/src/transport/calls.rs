//! The outermost layer: asks the `guard`, limits how many calls are open, and gives each call a handle of the broker and
//! a budget for its responses. All calls are treated alike.

use super::guard;
use crate::call::{Call, Flags, Shared};
use crate::gateway::Web;
use crate::status::{add_reason, rejection_status};
use futures::FutureExt;
use futures::future::BoxFuture;
use http::header::USER_AGENT;
use http::{HeaderValue, Request, Response};
use mq_broker::api::Error;
use mq_port::grpc::time_left;
use mq_port::{CallBudget, Connection, HttpClient, HttpGuard, Pool, RETRY_AFTER_MS};
use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tonic::body::Body;
use tower::Service;

/// The header of clients that connect to leaders themselves. Another broker answers them with NOT_LEADER.
const NO_FORWARD: &str = "mq-no-forward";
/// The header in which a client names itself.
pub(crate) const CLIENT_ID: &str = "mq-client-id";
/// How the paths begin that an operator needs to find out who has the connections, and to close them.
const OF_OPERATORS: [&str; 6] = [
    "/mq.v1.AccessService/",
    "/mq.v1.AdminService/",
    "/mq.v1.ClusterService/",
    "/mq.v1.StatsService/",
    "/grpc.health.",
    "/console/",
];

/// Passes calls on to the services, as long as not too many are open.
#[derive(Clone)]
pub(crate) struct Calls<S> {
    inner: S,
    guard: Arc<HttpGuard>,
    shared: Arc<Shared>,
    pool: Arc<Pool>,
    web: Option<Arc<dyn Web>>,
}

impl<S> Calls<S> {
    pub(crate) fn new(
        inner: S,
        pool: &Arc<Pool>,
        guard: Arc<HttpGuard>,
        shared: Arc<Shared>,
        web: Option<Arc<dyn Web>>,
    ) -> Calls<S> {
        Calls { inner, guard, shared, web, pool: Arc::clone(pool) }
    }

    /// A connection that has come when the ports were full serves only operators.
    fn check_slot(&self, connection: &Connection, request: &Request<Body>) -> Result<(), Error> {
        let path = request.uri().path();
        if !connection.is_for_operators
            || path == "/"
            || OF_OPERATORS.iter().any(|start| path.starts_with(start))
        {
            return Ok(());
        }
        connection.call_rejected();
        let problem = format!("connections are refused: {}", self.pool.why_full());
        self.pool.warn(&problem);
        Err(Error::Overloaded { problem, retry_after_ms: RETRY_AFTER_MS })
    }
}

/// Refuses a call that the previous release had, and names its replacement. Other unknown calls get no message.
fn check_not_removed(path: &str) -> Result<(), Error> {
    let (name, replacement) = match path {
        "/mq.v1.QueueService/StreamingPull" => ("StreamingPull", "Work"),
        "/mq.v1.GroupService/GroupHeartbeat" => ("GroupHeartbeat", "Receive or Consume"),
        "/mq.v1.BackupService/SalvageBackup" => ("SalvageBackup", "RestoreBackup with skip_damaged"),
        "/mq.v1.StatsService/ListQueueTraffic" => ("ListQueueTraffic", "ListQueueStats"),
        _ => return Ok(()),
    };
    Err(Error::Unimplemented { what: format!("{name} (upgrade the client to 0.16, or call {replacement})") })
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
        if let Some(refusal) = guard::refusal(&self.guard, &self.pool.broker, &request, self.web.is_some()) {
            return std::future::ready(Ok(refusal.map(Body::new))).boxed();
        }
        let connection = Arc::clone(&HttpClient::of(&request).connection);
        let headers = request.headers();
        connection
            .note_client_name(|| headers.get(CLIENT_ID).or_else(|| headers.get(USER_AGENT))?.to_str().ok());
        let wait = time_left(request.headers()).unwrap_or(Duration::MAX);
        let mut broker = self.pool.broker.with_session(connection.session.clone()).waiting_for_leaders(wait);
        if request.headers().contains_key(NO_FORWARD) {
            broker = broker.without_forwarding();
        }
        let opened = check_not_removed(request.uri().path())
            .and_then(|()| self.check_slot(&connection, &request))
            .and_then(|()| self.pool.open_call(&connection));
        let opened = opened.and_then(|permit| Ok((permit, Flags::parse(request.headers())?)));
        let (permit, flags) = match opened.map_err(|error| rejection_status(&broker, &error)) {
            Ok(opened) => opened,
            Err(status) => {
                let refusal = match self.web.as_ref().filter(|_| !guard::is_call(&request)) {
                    Some(web) => web.refuse(&request, status),
                    None => status.into_http(),
                };
                return std::future::ready(Ok(refusal)).boxed();
            }
        };
        let budget = CallBudget::new(&self.pool.follow_limit, connection);
        let call = Call { broker, budget, shared: Arc::clone(&self.shared), flags };
        request.extensions_mut().insert(call.clone());
        let is_of_browser = guard::is_web_call(&request);
        let answered = self.inner.call(request);
        async move {
            let mut response = add_reason(&call.broker, answered.await?);
            if is_of_browser {
                // Or nginx holds the messages of a stream back.
                response.headers_mut().insert("x-accel-buffering", HeaderValue::from_static("no"));
            }
            Ok(response.map(|body| mq_port::grpc::bind(body, call.budget, permit)))
        }
        .boxed()
    }
}
