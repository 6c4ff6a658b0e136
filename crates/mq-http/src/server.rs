//! Answers one request: finds its route, logs it in, and calls what the route stands for.

use crate::console::OidcLogin;
use crate::refusal::Refusal;
use crate::route::{Endpoint, Route};
use crate::{Request, Response, connect, openapi, produce, queues, read, respond};
use futures::future::BoxFuture;
use http::header::{ORIGIN, WWW_AUTHENTICATE};
use http::{HeaderValue, Method, StatusCode};
use mq_grpc::{Gateway, Services, Web};
use mq_port::HttpClient;
use std::sync::Arc;

/// The HTTP API and the console. [`mq_grpc::Grpc::web`] takes this.
#[derive(Debug, Default)]
pub struct Http {
    /// How the console logs in at an OpenID Connect provider; `None`: it does not offer that.
    pub oidc: Option<OidcLogin>,
}

impl Web for Http {
    fn serve(self: Arc<Self>, request: Request, gateway: Gateway) -> BoxFuture<'static, Response> {
        Box::pin(async move {
            let (envelopes, challenge) = (connect::envelope_type(&request), challenge(&request));
            let mut response =
                self.answer(request, gateway).await.unwrap_or_else(|refusal| match envelopes {
                    Some(content_type) if refusal.is_of_call() => {
                        connect::failed_stream(content_type, refusal)
                    }
                    _ => refusal.into_response(),
                });
            if response.status() == StatusCode::UNAUTHORIZED {
                response.headers_mut().insert(WWW_AUTHENTICATE, challenge);
            }
            response
        })
    }

    fn refuse(&self, status: tonic::Status) -> Response {
        Refusal::from(status).into_response()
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
                call(endpoint, request, &services).await.map_err(|refusal| refusal.counted(&services))
            }
        }
    }
}

async fn call(endpoint: Endpoint, request: Request, services: &Services) -> Result<Response, Refusal> {
    match endpoint {
        Endpoint::OpenApi => Ok(respond::whole(respond::JSON, openapi::document())),
        Endpoint::Call(method) => Box::pin(connect::call(services, request, method)).await,
        Endpoint::Produce { topic } => Box::pin(produce::record(services, request, topic)).await,
        Endpoint::Batch { topic } => Box::pin(produce::batch(services, request, topic)).await,
        Endpoint::Read { topic } => Box::pin(read::records(services, request, topic)).await,
        Endpoint::Pull { topic, group } => Box::pin(queues::pull(services, request, topic, group)).await,
        Endpoint::Ack { topic, group } => Box::pin(queues::ack(services, request, &topic, group)).await,
    }
}

/// Some senders of webhooks show their password only after the challenge `Basic`. A browser must not get that one: it
/// would ask its user, and from then on add the password to the requests of any page.
fn challenge(request: &Request) -> HeaderValue {
    let may_be_browser = request.method() != Method::POST || request.headers().contains_key(ORIGIN);
    HeaderValue::from_static(if may_be_browser { "Bearer realm=\"mq\"" } else { "Basic realm=\"mq\"" })
}
