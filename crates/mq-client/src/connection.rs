//! A connection to one endpoint, which makes the clients for its services.

use std::{
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use mq_proto::v1::{
    access_service_client::AccessServiceClient, admin_service_client::AdminServiceClient,
    backup_service_client::BackupServiceClient, cluster_service_client::ClusterServiceClient,
    consumer_service_client::ConsumerServiceClient, exchange_service_client::ExchangeServiceClient,
    group_service_client::GroupServiceClient, job_service_client::JobServiceClient,
    producer_service_client::ProducerServiceClient, queue_service_client::QueueServiceClient,
    schedule_service_client::ScheduleServiceClient, search_service_client::SearchServiceClient,
    stats_service_client::StatsServiceClient, transaction_service_client::TransactionServiceClient,
};
use tonic::{
    Request, Status,
    body::Body,
    metadata::{Ascii, MetadataValue},
    service::{Interceptor, interceptor::InterceptedService},
    transport::{Channel, Endpoint},
};
use tower::Service;

use crate::{
    environment::parse_endpoint,
    error::{Attempt, ClientError, root_cause},
    options::Options,
    security::Credentials,
    shared_calls::SharedCalls,
};

/// What the endpoint of a broker's socket begins with.
const SOCKET_SCHEME: &str = "unix:";

/// A connection to one endpoint. It is opened by the first call, and again by the next call after it has broken. Clones
/// share it, and connections to the same endpoint are equal.
#[derive(Clone, Debug)]
pub(crate) struct Connection(Arc<Shared>);

#[derive(Clone, Debug)]
struct Shared {
    /// `host:port`.
    name: String,
    endpoint: Endpoint,
    channel: Channel,
    identity: Identity,
    response_bytes_max: usize,
    request_timeout: Duration,
    shared_calls: Arc<SharedCalls>,
}

impl PartialEq for Connection {
    fn eq(&self, other: &Connection) -> bool {
        self.endpoint() == other.endpoint()
    }
}

/// Sets the metadata `mq-client-id` and `authorization` on every call.
#[derive(Clone, Debug)]
pub(crate) struct Identity {
    client_id: MetadataValue<Ascii>,
    credentials: Option<Credentials>,
}

impl Interceptor for Identity {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        request.metadata_mut().insert("mq-client-id", self.client_id.clone());
        if let Some(credentials) = &self.credentials {
            // A token that no header can carry is sent as an empty one, so that the broker refuses it with a reason.
            let value = credentials.authorization().map_err(|cause| token_failure(&cause))?.parse();
            let mut value = value.unwrap_or(MetadataValue::from_static("Bearer"));
            value.set_sensitive(true);
            request.metadata_mut().insert("authorization", value);
        }
        Ok(request)
    }
}

/// The request was not sent, so this looks like a broker's retriable refusal, which every caller knows how to retry.
fn token_failure(cause: &str) -> Status {
    let mut status = Status::unauthenticated(format!("the token function failed: {cause}"));
    status.metadata_mut().insert("mq-reason", MetadataValue::from_static("UNAUTHENTICATED"));
    status.metadata_mut().insert("mq-retriable", MetadataValue::from_static("true"));
    status
}

/// A channel that says who is calling.
type Intercepted = InterceptedService<Channel, Identity>;

/// Declares a method for each service, which returns a client of it on this connection.
macro_rules! service_clients {
    ($($service:ident: $Client:ident,)*) => {$(
        pub(crate) fn $service(&self) -> $Client<Intercepted> {
            $Client::new(self.channel()).max_decoding_message_size(self.0.response_bytes_max)
        }
    )*};
}

impl Connection {
    pub(crate) fn new(given: &str, options: &Options) -> Result<Connection, ClientError> {
        let client_id = MetadataValue::try_from(options.client_id.as_str())
            .map_err(|_| ClientError::BadClientId { client_id: options.client_id.clone() })?;
        let bad = || ClientError::BadEndpoint { endpoint: given.to_owned() };
        // Forms that `parse_endpoint` refuses, such as an IPv6 address with a zone, remain valid if they have a port.
        let parsed = if given.starts_with(SOCKET_SCHEME) { None } else { parse_endpoint(given) };
        let name = parsed.as_deref().unwrap_or(given.trim_start_matches("http://").trim_end_matches('/'));
        let port = name
            .rsplit_once(':')
            .filter(|(host, _)| !host.is_empty() && !host.contains('/'))
            .map(|(_, port)| port);
        let endpoint = |uri: String| Endpoint::from_shared(uri).map_err(|_| bad());
        let endpoint = match &options.tls {
            _ if name.starts_with(SOCKET_SCHEME) => endpoint(name.to_owned())?,
            _ if port.is_none_or(|port| port.parse::<u16>().is_err()) => return Err(bad()),
            None => endpoint(format!("http://{name}"))?,
            Some(tls) => endpoint(format!("https://{name}"))?
                .tls_config(tls.config().timeout(options.connect_timeout))
                .map_err(|error| ClientError::BadTls { cause: root_cause(&error) })?,
        };
        let endpoint = endpoint
            .user_agent(concat!("mq-client/", env!("CARGO_PKG_VERSION")))
            .map_err(|_| bad())?
            .connect_timeout(options.connect_timeout)
            .tcp_nodelay(true)
            .http2_adaptive_window(false)
            .max_frame_size(options.frame_bytes_max)
            .initial_stream_window_size(options.stream_window_bytes)
            .initial_connection_window_size(options.connection_window_bytes)
            .http2_keep_alive_interval(options.keep_alive_interval)
            .keep_alive_timeout(options.keep_alive_interval / 2);
        Ok(Connection(Arc::new(Shared {
            name: name.to_owned(),
            channel: endpoint.connect_lazy(),
            endpoint,
            identity: Identity { client_id, credentials: options.credentials.clone() },
            response_bytes_max: options.response_bytes_max,
            request_timeout: options.request_timeout,
            shared_calls: Arc::new(SharedCalls::new()),
        })))
    }

    /// `host:port`.
    pub(crate) fn endpoint(&self) -> &str {
        &self.0.name
    }

    /// Whether this is the socket in a broker's data directory.
    pub(crate) fn is_socket(&self) -> bool {
        self.0.name.starts_with(SOCKET_SCHEME)
    }

    /// Opens another connection to the same endpoint. Bulk gets a connection of its own, because all streams of a
    /// connection share one lock, and bulk would delay other calls.
    pub(crate) async fn connect_again(&self) -> Result<Connection, Attempt> {
        match self.0.endpoint.connect().await {
            Ok(channel) => Ok(Connection(Arc::new(Shared { channel, ..Shared::clone(&self.0) }))),
            Err(error) => Err(Attempt { endpoint: self.0.name.clone(), cause: root_cause(&error) }),
        }
    }

    pub(crate) fn shared_calls(&self) -> &SharedCalls {
        &self.0.shared_calls
    }

    /// The error for a call on this connection that has failed.
    pub(crate) fn error(&self, status: &Status) -> ClientError {
        ClientError::from_status(&self.0.name, status, self.0.request_timeout)
    }

    fn channel(&self) -> Intercepted {
        InterceptedService::new(self.0.channel.clone(), self.0.identity.clone())
    }

    service_clients! {
        access: AccessServiceClient,
        admin: AdminServiceClient,
        cluster: ClusterServiceClient,
        transaction: TransactionServiceClient,
        exchange: ExchangeServiceClient,
        backup: BackupServiceClient,
        search: SearchServiceClient,
        stats: StatsServiceClient,
        group: GroupServiceClient,
        job: JobServiceClient,
        queue: QueueServiceClient,
        schedule: ScheduleServiceClient,
        consumer: ConsumerServiceClient,
    }

    pub(crate) fn producer(&self) -> ProducerServiceClient<Intercepted> {
        ProducerServiceClient::new(self.channel())
    }

    /// A client for one streaming call, which sends `body` instead of the call's requests.
    pub(crate) fn producer_sending(&self, body: Body) -> ProducerServiceClient<WithBody<Intercepted>> {
        let service = WithBody { service: self.channel(), body: Some(body) };
        ProducerServiceClient::new(service).max_decoding_message_size(self.0.response_bytes_max)
    }
}

/// Makes one call, and replaces the body of its request.
#[derive(Debug)]
pub(crate) struct WithBody<S> {
    service: S,
    body: Option<Body>,
}

impl<S: Service<http::Request<Body>>> Service<http::Request<Body>> for WithBody<S> {
    type Response = S::Response;
    type Error = S::Error;
    type Future = S::Future;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.service.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<Body>) -> S::Future {
        let body = self.body.take().expect("only one call is made");
        self.service.call(request.map(|_| body))
    }
}
