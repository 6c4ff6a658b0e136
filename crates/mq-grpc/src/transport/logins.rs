//! The layer that logs each call in, and holds it back while its user is over its quota.
//!
//! A call without a login ends here, whatever it asks for: reflection and unknown calls too. The request is not read.

use crate::call::Call;
use crate::status::status;
use futures::future::BoxFuture;
use http::{Request, Response};
use mq_broker::auth::Meter;
use mq_port::HttpClient;
use std::convert::Infallible;
use std::time::Duration;
use tokio::time::timeout;
use tonic::Status;
use tonic::body::Body;
use tower::{Service, ServiceExt};

/// The call that `Grpc::public_health_checks` opens to everybody.
pub(crate) const HEALTH_CHECK: &str = "/grpc.health.v1.Health/Check";
/// How long a stranger may keep such a call open.
const PUBLIC_CALL_TIME_MAX: Duration = Duration::from_secs(1);

/// Gives a call the session of its credentials, and passes it on.
pub(crate) fn serve<S>(
    routes: S,
    mut request: Request<Body>,
    public_health_checks: bool,
) -> BoxFuture<'static, Result<Response<Body>, Infallible>>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible, Future: Send> + Send + 'static,
{
    let may_connect = !HttpClient::of(&request).lacks_tls();
    let is_public = public_health_checks && request.uri().path() == HEALTH_CHECK && may_connect;
    Box::pin(async move {
        if is_public {
            let late = |_| Ok(Status::deadline_exceeded("the request did not arrive in time").into_http());
            return timeout(PUBLIC_CALL_TIME_MAX, routes.oneshot(request)).await.unwrap_or_else(late);
        }
        match log_in(&mut request).await {
            Ok(()) => routes.oneshot(request).await,
            Err(refusal) => Ok(refusal.into_http()),
        }
    })
}

pub(crate) async fn log_in(request: &mut Request<Body>) -> Result<(), Status> {
    let call: Call = request.extensions_mut().remove().expect("the layer of calls comes first");
    let broker = HttpClient::log_in(request, call.broker).await.map_err(|error| status(&error))?;
    // The call is charged already, as the requests of streams are before their pause. Otherwise those would always go first.
    let pause = broker.quota_pause(Meter::Requests);
    if !pause.is_zero() {
        tokio::time::sleep(pause).await;
    }
    if ["/Produce", "/ProduceOnce", "/ProduceAtomic", "/ProduceMany", "/Enqueue"]
        .iter()
        .any(|name| request.uri().path().ends_with(name))
    {
        broker.wait_for_quota(Meter::BytesIn).await;
    }
    request.extensions_mut().insert(Call { broker, ..call });
    Ok(())
}
