//! Answers one request: finds its route, logs it in, and calls what the route stands for.

use crate::console::OidcLogin;
use crate::refusal::Refusal;
use crate::route::{Endpoint, Route};
use crate::{Request, Response, connect, jobs, management, openapi, produce, queues, read, respond};
use futures::future::BoxFuture;
use http::header::{ORIGIN, WWW_AUTHENTICATE};
use http::{HeaderValue, Method, StatusCode};
use mq_grpc::{Gateway, Services, Web};
use mq_management::api::Listener;
use mq_port::HttpClient;
use std::sync::Arc;

/// The HTTP API and the console. [`mq_grpc::Grpc::web`] takes this.
#[derive(Debug, Default)]
pub struct Http {
    /// How the console logs in at an OpenID Connect provider; `None`: it does not offer that.
    pub oidc: Option<OidcLogin>,
    /// The broker's ports, which RabbitMQ's management API lists.
    pub listeners: Vec<Listener>,
}

impl Web for Http {
    fn serve(self: Arc<Self>, request: Request, gateway: Gateway) -> BoxFuture<'static, Response> {
        Box::pin(async move {
            let (manner, challenge) = (Manner::of(&request), challenge(&request));
            let is_head = request.method() == Method::HEAD;
            let mut response =
                self.answer(request, gateway).await.unwrap_or_else(|refusal| manner.tell(refusal));
            if is_head {
                response = respond::without_body(response);
            }
            if response.status() == StatusCode::UNAUTHORIZED {
                response.headers_mut().insert(WWW_AUTHENTICATE, challenge);
            }
            response
        })
    }

    fn refuse(&self, request: &Request, status: tonic::Status) -> Response {
        Manner::of(request).tell(status.into())
    }
}

/// How a client is told of a failure.
#[derive(Clone, Copy)]
enum Manner {
    Status,
    /// One of Connect's streams, with this content type.
    Envelopes(&'static str),
    Events,
    Management,
}

impl Manner {
    fn of(request: &Request) -> Manner {
        match connect::envelope_type(request) {
            _ if management::is_for(request) => Manner::Management,
            Some(content_type) => Manner::Envelopes(content_type),
            None if read::wants_events(request) => Manner::Events,
            None => Manner::Status,
        }
    }

    fn tell(self, refusal: Refusal) -> Response {
        match self {
            Manner::Envelopes(content_type) if refusal.is_of_call() => {
                connect::failed_stream(content_type, refusal)
            }
            Manner::Events if refusal.will_pass() => read::failed_events(&refusal),
            Manner::Management => management::refused(refusal),
            _ => refusal.into_response(),
        }
    }
}

impl Http {
    async fn answer(&self, mut request: Request, gateway: Gateway) -> Result<Response, Refusal> {
        match Route::of(&request)? {
            // The page would ask for a password, and send it in the clear.
            Route::File(_) if HttpClient::of(&request).lacks_tls() => {
                Err(Refusal::invalid("scheme", "this port needs TLS; begin the address with https://"))
            }
            Route::File(file) => Ok(file.respond(&request, self.oidc.as_ref())),
            Route::Api(endpoint) => {
                let services = gateway.log_in(&mut request).await?;
                call(endpoint, request, &services, &self.listeners)
                    .await
                    .map_err(|refusal| refusal.counted(&services))
            }
        }
    }
}

async fn call(
    endpoint: Endpoint,
    request: Request,
    services: &Services,
    listeners: &[Listener],
) -> Result<Response, Refusal> {
    match endpoint {
        Endpoint::OpenApi => Ok(respond::whole(respond::JSON, openapi::document())),
        Endpoint::Call(method) => Box::pin(connect::call(services, request, method)).await,
        Endpoint::Produce { topic } => Box::pin(produce::record(services, request, topic)).await,
        Endpoint::Batch { topic } => Box::pin(produce::batch(services, request, topic)).await,
        Endpoint::Read { topic } => Box::pin(read::records(services, request, topic)).await,
        Endpoint::Pull { topic, group } => Box::pin(queues::pull(services, request, topic, group)).await,
        Endpoint::Ack { topic, group } => Box::pin(queues::ack(services, request, &topic, group)).await,
        Endpoint::Job { topic, id, action } => {
            Box::pin(jobs::call(services, request, topic, id, action)).await
        }
        Endpoint::Management { path } => Box::pin(management::call(services, listeners, request, path)).await,
    }
}

/// Some senders of webhooks show their password only after the challenge `Basic`. A browser must not get that one: it
/// would ask its user, and from then on add the password to the requests of any page.
fn challenge(request: &Request) -> HeaderValue {
    let may_be_browser = request.method() != Method::POST || request.headers().contains_key(ORIGIN);
    HeaderValue::from_static(if may_be_browser { "Bearer realm=\"mq\"" } else { "Basic realm=\"mq\"" })
}
