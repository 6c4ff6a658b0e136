//! The server: admits each call within the limits of all ports, and logs it in.

use crate::call::{Call, Responses, Shared};
use crate::codec::{Raw, decode};
use crate::status::{Answer, Refusal, done, refusal, status_of};
use crate::wire::{Code, HeartbeatResponse};
use crate::{acks, receive, route, send, telemetry};
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{StreamExt, stream};
use http::header::{AUTHORIZATION, CONTENT_TYPE, ORIGIN};
use http::{HeaderValue, Request, Response, StatusCode, Version};
use mq_broker::api::Error;
use mq_broker::auth::{Credentials, Meter, Signature};
use mq_broker::tls::Port;
use mq_port::{CallBudget, FrontEnd, HttpClient, HttpProtocol, Ports, grpc, serve_http};
use prost::Message;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};
use tonic::Streaming;
use tonic::body::Body;

const PROTOCOL: HttpProtocol = HttpProtocol {
    name: "rocketmq",
    port: Port::RocketMq,
    wrong_port: "the RocketMQ port: it speaks no gRPC. The older remoting protocol, of rocketmq-client and the \
                 usual Spring starter, has a port of its own: rocketmq_remoting.listen",
    ping_timeout: Duration::from_secs(10),
};
const SERVICE: &str = "/apache.rocketmq.v2.MessagingService/";
/// The largest request that has no messages.
const PLAIN_REQUEST_BYTES_MAX: usize = 256 << 10;
/// The deadline of a call that names none, or a later one.
const CALL_TIME_MAX: Duration = Duration::from_secs(120);

/// The front end for RocketMQ's clients.
#[derive(Debug)]
pub struct RocketMq {
    /// Whether a topic is created when a client first asks for its route.
    pub auto_create_topics: bool,
    /// The largest body of a message, in bytes. Clients are told.
    pub body_bytes_max: usize,
}

impl Default for RocketMq {
    fn default() -> RocketMq {
        RocketMq { auto_create_topics: true, body_bytes_max: 4 << 20 }
    }
}

impl FrontEnd for RocketMq {
    fn serve(self: Box<Self>, ports: Ports) -> BoxFuture<'static, ()> {
        let shared = Arc::new(Shared::new(&ports, self.auto_create_topics, self.body_bytes_max));
        let service = tower::service_fn(move |request: Request<Body>| {
            Box::pin(serve(Arc::clone(&shared), request)) as BoxFuture<'static, _>
        });
        Box::pin(serve_http(ports, None, Vec::new(), PROTOCOL, service))
    }

    /// A simple consumer does not repeat its acks.
    fn stops_before_broker(&self) -> bool {
        true
    }
}

/// A web page cannot send such a request, so it cannot reach a broker that needs no login.
fn is_grpc(request: &Request<Body>) -> bool {
    let has_type =
        request.headers().get(CONTENT_TYPE).is_some_and(|it| it.as_bytes().starts_with(b"application/grpc"));
    has_type && request.version() == Version::HTTP_2 && !request.headers().contains_key(ORIGIN)
}

async fn serve(shared: Arc<Shared>, mut request: Request<Body>) -> Result<Response<Body>, Infallible> {
    if !is_grpc(&request) {
        let mut response =
            Response::new(Body::new("this port serves only the clients of RocketMQ 5\n".to_owned()));
        *response.status_mut() = StatusCode::UNSUPPORTED_MEDIA_TYPE;
        return Ok(response);
    }
    let (pool, uri) = (Arc::clone(&shared.pool), request.uri().clone());
    let name = uri.path().strip_prefix(SERVICE).unwrap_or_default();
    let mut call = begin(shared, &request);
    let (permit, admitted) = match pool.open_call(&call.connection) {
        Ok(permit) => (Some(permit), log_in(&mut call, &mut request).await),
        Err(error) => (None, Err(Refusal::counting(&call.broker, error))),
    };
    let broker = call.broker.clone();
    let reject = move |error: &Error| {
        broker.count_rejection(error);
        tonic::Status::resource_exhausted(error.to_string())
    };
    let body = grpc::meter(
        request.into_body(),
        pool.request_budget.clone(),
        Arc::clone(&call.connection),
        true,
        reject,
    );
    let bytes_max =
        if name == "SendMessage" { pool.request_budget.message_bytes_max() } else { PLAIN_REQUEST_BYTES_MAX };
    let answering = async {
        admitted?;
        answer(&call, name, Streaming::new_request(Raw, body, None, Some(bytes_max))).await
    };
    let late = |_| {
        Err(Refusal::counting(
            &call.broker,
            Error::OutcomeUnknown { why: "the call's deadline was exceeded" },
        ))
    };
    let responses = timeout_at(call.deadline, answering).await.unwrap_or_else(late);
    let responses = responses
        .unwrap_or_else(|refusal| one(&HeartbeatResponse { status: status_of(&call.broker, Err(refusal)) }));
    let body = Body::new(tonic::codec::EncodeBody::new_server(
        Raw,
        responses.map(Ok),
        None,
        Default::default(),
        None,
    ));
    let mut response = Response::new(match permit {
        Some(permit) => grpc::bind(body, call.budget, permit),
        None => body,
    });
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    Ok(response)
}

fn begin(shared: Arc<Shared>, request: &Request<Body>) -> Call {
    let (connection, client_id) =
        (Arc::clone(&HttpClient::of(request).connection), request.headers().get("x-mq-client-id"));
    connection.note_client_name(|| client_id?.to_str().ok());
    let time_left = grpc::time_left(request.headers()).unwrap_or(CALL_TIME_MAX).min(CALL_TIME_MAX);
    Call {
        broker: shared.pool.broker.with_session(connection.session.clone()),
        budget: CallBudget::new(&shared.pool.follow_limit, Arc::clone(&connection)),
        client_id: client_id.cloned(),
        deadline: Instant::now() + time_left,
        connection,
        shared,
    }
}

async fn log_in(call: &mut Call, request: &mut Request<Body>) -> Answer<()> {
    let headers = request.headers_mut();
    if headers.get(AUTHORIZATION).is_some_and(|it| Signature::is_anonymous(it.as_bytes())) {
        headers.remove(AUTHORIZATION);
    }
    let date = headers.get("x-mq-date-time").cloned();
    let read =
        |header: &[u8]| Credentials::from_signature(header, date.as_ref().map_or(&[], HeaderValue::as_bytes));
    call.broker =
        HttpClient::log_in_by(request, call.broker.clone(), read).await?.waiving_default_size_limit();
    call.wait_for_quota(Meter::Requests).await
}

fn one(response: &impl Message) -> Responses {
    stream::iter([response.encode_to_vec()]).boxed()
}

/// `requests` has the permit for the request's memory, so it lives until the call is answered.
async fn answer(call: &Call, name: &str, mut requests: Streaming<Bytes>) -> Answer<Responses> {
    match name {
        "Telemetry" => return Ok(telemetry::serve(call.clone(), requests)),
        "SendMessage" => call.wait_for_quota(Meter::BytesIn).await?,
        _ => {}
    }
    let request = requests.message().await.map_err(|status| match status.code() {
        tonic::Code::ResourceExhausted => refusal(Code::MessageBodyTooLarge, status.message()),
        _ => refusal(Code::BadRequest, status.message()),
    })?;
    let request = request.ok_or_else(|| refusal(Code::BadRequest, "the call has no request"))?;
    // The rare calls are boxed, so that the futures of sends and acks are small.
    Ok(match name {
        "SendMessage" => one(&send::send(call, decode(request)?).await?),
        "AckMessage" => one(&acks::ack(call, decode(request)?).await?),
        "ReceiveMessage" => Box::pin(receive::receive(call, decode(request)?)).await?,
        "ChangeInvisibleDuration" => one(&Box::pin(acks::change_duration(call, decode(request)?)).await),
        "ForwardMessageToDeadLetterQueue" => one(&Box::pin(acks::reject(call, decode(request)?)).await?),
        "EndTransaction" => one(&Box::pin(send::end_transaction(call, decode(request)?)).await?),
        "RecallMessage" => one(&Box::pin(send::recall(call, decode(request)?)).await?),
        "QueryRoute" => one(&Box::pin(route::route(call, decode(request)?)).await?),
        "QueryAssignment" => one(&route::assignment(call, decode(request)?)?),
        "NotifyClientTermination" => {
            call.shared.push_consumers.end(call.client());
            one(&done())
        }
        "Heartbeat" => {
            call.shared.push_consumers.note_call(call.client(), &call.connection);
            one(&done())
        }
        _ => {
            return Err(refusal(
                Code::NotImplemented,
                "mq does not support this call: pull consumers and lite topics are unavailable",
            ));
        }
    })
}
