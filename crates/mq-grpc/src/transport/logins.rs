//! The layer that logs each call in, and holds it back while its user is over its quota.
//!
//! A call without a login ends here, whatever it asks for: reflection and unknown calls too. The request is not read.

use super::calls::Call;
use super::connections::connection_of;
use crate::status::rejection_status;
use futures::future::BoxFuture;
use http::header::AUTHORIZATION;
use http::{HeaderValue, Request, Response};
use mq_broker::api::Error;
use mq_broker::auth::{ConnectionLogins, Meter};
use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tonic::Status;
use tonic::body::Body;
use tower::Service;

/// The call that `Grpc::public_health_checks` opens to everybody.
pub(crate) const HEALTH_CHECK: &str = "/grpc.health.v1.Health/Check";
/// How long a stranger may keep such a call open.
const PUBLIC_CALL_TIME_MAX: Duration = Duration::from_secs(1);
const NEEDS_TLS: &str =
    "this port needs TLS; connect with the certificate of the cluster's CA (mqctl --ca FILE)";

/// How the calls of a connection log in, as each request carries it. `None`: the client should have used TLS.
#[derive(Clone)]
pub(crate) struct Client(pub(crate) Option<Arc<ConnectionLogins>>);

/// Gives each call the session of its credentials.
#[derive(Clone)]
pub(crate) struct Logins<S> {
    pub(crate) inner: S,
    pub(crate) public_health_checks: bool,
}

impl<S> Service<Request<Body>> for Logins<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible> + Clone + Send + 'static,
    S::Future: Send + 'static,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let unready = self.inner.clone();
        let mut inner = std::mem::replace(&mut self.inner, unready);
        let may_connect = matches!(request.extensions().get(), Some(Client(Some(_))));
        let is_public = self.public_health_checks && request.uri().path() == HEALTH_CHECK && may_connect;
        Box::pin(async move {
            if is_public {
                let late =
                    |_| Ok(Status::deadline_exceeded("the request did not arrive in time").into_http());
                return tokio::time::timeout(PUBLIC_CALL_TIME_MAX, inner.call(request))
                    .await
                    .unwrap_or_else(late);
            }
            match log_in(&mut request).await {
                Ok(()) => inner.call(request).await,
                Err(refusal) => Ok(refusal.into_http()),
            }
        })
    }
}

async fn log_in(request: &mut Request<Body>) -> Result<(), Status> {
    // Removed, so that nothing further on can print it.
    let authorization = request.headers_mut().remove(AUTHORIZATION);
    let Call { broker, budget } = request.extensions_mut().remove().expect("the layer of calls comes first");
    let Some(Client(Some(logins))) = request.extensions_mut().remove() else {
        return Err(rejection_status(&broker, &Error::Unauthenticated { why: NEEDS_TLS.to_owned() }));
    };
    let session = logins.session(broker.authority(), authorization.as_ref().map(HeaderValue::as_bytes)).await;
    let admitted = broker.authority().admit_call(&session, request.uri().path());
    let broker = broker.logged_in(session);
    admitted.map_err(|error| rejection_status(&broker, &error))?;
    connection_of(request).admit(&broker).map_err(|error| rejection_status(&broker, &error))?;
    if request.uri().path().ends_with("/Produce") {
        broker.wait_for_quota(Meter::BytesIn).await;
    }
    // Charged first, as the requests of streams are. Otherwise those would always go first.
    let pause = broker.charge(Meter::Requests, 1);
    if !pause.is_zero() {
        tokio::time::sleep(pause).await;
    }
    request.extensions_mut().insert(Call { broker, budget });
    Ok(())
}
