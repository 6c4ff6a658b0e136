//! Lets another protocol on this port call the services in the process. Its requests have passed the guard and count
//! among the open calls, and it reaches no service without a login.

use crate::call::Call;
use crate::status::add_reason;
use crate::transport::{logins, stream_decoding, stream_encoding};
use futures::future::BoxFuture;
use http::{Request, Response};
use mq_broker::BrokerSession;
use mq_broker::api::Error;
use mq_broker::auth::Meter;
use mq_port::{RequestBudget, RequestPermit, ResponsePermit};
use std::convert::Infallible;
use std::fmt::Debug;
use std::sync::Arc;
use std::task::{Context, Poll};
use tonic::Status;
use tonic::body::Body;
use tonic::service::Routes;
use tower::{Service, ServiceExt};

/// Answers the requests on the gRPC port that are neither gRPC nor grpc-web.
pub trait Web: Debug + Send + Sync {
    /// Answers one request, whose body is not read yet.
    fn serve(self: Arc<Self>, request: Request<Body>, gateway: Gateway)
    -> BoxFuture<'static, Response<Body>>;

    /// The response to a request that the port refuses, because too many are open.
    fn refuse(&self, request: &Request<Body>, status: Status) -> Response<Body>;
}

/// The way to the services.
#[derive(Clone)]
pub struct Gateway {
    pub(crate) routes: Routes,
    pub(crate) request_budget: RequestBudget,
}

/// The services as one request's client may call them. The generated clients of `mq-proto` take this as their channel.
#[derive(Clone)]
pub struct Services {
    gateway: Gateway,
    call: Call,
}

impl Gateway {
    /// Logs a request in, and holds it back while its user is over its quota.
    ///
    /// # Errors
    /// The client is not let in.
    pub async fn log_in(self, request: &mut Request<Body>) -> Result<Services, Status> {
        logins::log_in(request).await?;
        Ok(Services { gateway: self, call: Call::of(request.extensions()) })
    }
}

impl Services {
    /// The size of the largest body that may be read.
    pub fn request_bytes_max(&self) -> usize {
        self.call.shared.limits.request_bytes_max
    }

    /// The broker as this client calls it, for routes that no service stands behind.
    pub fn broker(&self) -> &BrokerSession {
        &self.call.broker
    }

    /// Waits for the memory of a response that no service makes. It counts until [`Services::replace_responses`].
    ///
    /// # Errors
    /// The budget has had no room for too long.
    pub async fn admit_response(&self, size_bytes: usize) -> Result<(), Error> {
        self.call.budget.hand_over(self.call.budget.acquire_in_time(size_bytes).await?);
        Ok(())
    }

    /// Waits for the memory to read a body of this size.
    pub async fn admit_body(&self, size_bytes: usize) -> RequestPermit {
        self.gateway.request_budget.acquire(self.call.budget.connection(), size_bytes).await
    }

    /// Waits until the client's quota lets it send records.
    pub async fn wait_to_produce(&self) {
        self.call.broker.wait_for_quota(Meter::BytesIn).await;
    }

    /// The permits of the services' responses so far, for a caller that keeps these while it translates them piece by piece.
    pub fn take_responses(&self) -> Vec<ResponsePermit> {
        self.call.budget.take_handed_over()
    }

    /// Lets a translation of this size take the place of the services' responses in the budget, until the socket has it.
    /// If the budget has no room, their permits stay, which count each response twice. So it must not be larger than that.
    pub fn replace_responses(&self, size_bytes: usize) {
        if let Some(permit) = self.call.budget.try_acquire_stalling(size_bytes) {
            drop(self.call.budget.take_handed_over());
            self.call.budget.hand_over(permit);
        }
    }

    /// Counts a request that is refused before it reaches a service.
    pub fn count_rejection(&self, error: &Error) {
        self.call.broker.count_rejection(error);
    }
}

impl Service<Request<Body>> for Services {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        request.extensions_mut().insert(self.call.clone());
        let (broker, answered) = (self.call.broker.clone(), self.gateway.routes.clone().oneshot(request));
        Box::pin(async move {
            let response = add_reason(&broker, stream_encoding::attach(answered.await?));
            Ok(stream_decoding::share_response(response))
        })
    }
}
