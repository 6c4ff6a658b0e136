//! The gRPC server: all services on one port, within the limits of [`Options`].

use crate::services::access::Access;
use crate::services::admin::Admin;
use crate::services::cluster::Cluster;
use crate::services::consumer::Consumer;
use crate::services::exchange::Exchange;
use crate::services::group::Group;
use crate::services::group::budget::WaitingRequests;
use crate::services::producer::Producer;
use crate::services::queue::Queue;
use crate::services::transaction::Transactions;
use crate::transport::calls::{Call, Calls};
use crate::transport::connections::{Connections, connection_of};
use crate::transport::guard::Guarded;
use crate::transport::listeners::Listeners;
use crate::transport::logins::{HEALTH_CHECK, Logins};
use crate::transport::request_body::{self, ENVELOPE_BYTES};
use futures::future::BoxFuture;
use http::{HeaderName, Method};
use mq_broker::Broker;
use mq_port::{HttpGuard, HttpOptions, Limits, Pool, RequestBudget};
use mq_proto::v1::access_service_server::AccessServiceServer;
use mq_proto::v1::admin_service_server::AdminServiceServer;
use mq_proto::v1::cluster_service_server::ClusterServiceServer;
use mq_proto::v1::consumer_service_server::ConsumerServiceServer;
use mq_proto::v1::exchange_service_server::ExchangeServiceServer;
use mq_proto::v1::group_service_server::GroupServiceServer;
use mq_proto::v1::producer_service_server::ProducerServiceServer;
use mq_proto::v1::queue_service_server::QueueServiceServer;
use mq_proto::v1::transaction_service_server::TransactionServiceServer;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::net::{TcpListener, TcpStream, UnixListener};
use tokio_util::sync::CancellationToken;
use tonic::server::NamedService;
use tonic::service::Routes;
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;
use tower::ServiceBuilder;

/// Limits of the front end.
#[derive(Clone, Debug)]
pub struct Options {
    /// The largest request that is decoded, in bytes; 64 KiB on top are allowed for its envelope.
    pub request_bytes_max: usize,
    /// The largest response to a fetch, in bytes, unless one record or batch is larger.
    pub response_bytes_max: usize,
    /// How long a produce request may wait for its acknowledgement, in ms.
    pub produce_timeout_ms_max: u64,
    /// How long a fetch may wait for records, in ms.
    pub fetch_wait_ms_max: u64,
    /// Bytes in flight on one produce stream.
    pub produce_stream_window_bytes: usize,
    /// How long responses may wait for a client that does not receive, in ms.
    pub responses_unread_ms_max: u64,
    /// Partitions that one request may name.
    pub request_partitions_max_count: usize,
    /// Calls open at once on one connection; further ones wait in the client.
    pub connection_streams_max_count: u32,
    /// Connections open at once; further ones are closed as soon as they are accepted.
    pub connections_max_count: usize,
    /// Threads that connections are served on, each connection on one; 0: on the caller's runtime. Default: the cores.
    pub threads_count: usize,
    /// Calls open at once on all connections, beyond the first four of each; further ones are refused.
    pub calls_max_count: usize,
    /// How long a new connection may take to send the first bytes of its protocol, in ms.
    pub handshake_ms_max: u64,
    /// The sum of all connections' flow-control windows, beyond 64 KiB for each connection, in bytes. Clients may send
    /// so much before the broker reads it.
    pub windows_bytes_max: usize,
    /// Partitions that all open reads together follow, beyond the first sixteen of each connection; further ones are
    /// refused.
    pub followed_partitions_max_count: usize,
    /// Bytes of responses that were read from the log and not yet sent.
    pub responses_bytes_max: usize,
    /// Whether `grpc.health.v1.Health/Check` is answered without a login.
    pub public_health_checks: bool,
    /// The web pages that may call, and the host names under which the broker is called.
    pub http: HttpOptions,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            request_bytes_max: 16 << 20,
            response_bytes_max: 3 << 20,
            produce_timeout_ms_max: 30_000,
            fetch_wait_ms_max: 60_000,
            produce_stream_window_bytes: 8 << 20,
            responses_unread_ms_max: 30_000,
            request_partitions_max_count: 10_000,
            connection_streams_max_count: 256,
            connections_max_count: 1_000,
            threads_count: std::thread::available_parallelism().map_or(1, usize::from),
            calls_max_count: 4_096,
            handshake_ms_max: 10_000,
            windows_bytes_max: 256 << 20,
            followed_partitions_max_count: 50_000,
            responses_bytes_max: 256 << 20,
            public_health_checks: false,
            http: HttpOptions::default(),
        }
    }
}

impl Options {
    /// The limits that this port shares with those of other protocols.
    pub fn shared_limits(&self) -> Limits {
        Limits {
            request_bytes_max: self.request_bytes_max + ENVELOPE_BYTES,
            responses_bytes_max: self.responses_bytes_max,
            followed_partitions_max_count: self.followed_partitions_max_count,
            connections_max_count: self.connections_max_count,
            threads_count: self.threads_count,
        }
    }
}

/// The gRPC front end of one broker.
pub struct Server {
    pool: Arc<Pool>,
    options: Arc<Options>,
    socket: Option<UnixListener>,
    held: Vec<(TcpStream, SocketAddr)>,
}

impl Server {
    /// The only front end of this broker. Must be called on a runtime.
    pub fn new(broker: Broker, options: Options) -> Server {
        Server::in_pool(Pool::new(broker, options.shared_limits()), options)
    }

    /// A front end that shares a pool with others. The pool was made with [`Options::shared_limits`].
    pub fn in_pool(pool: Arc<Pool>, options: Options) -> Server {
        Server { pool, options: Arc::new(options), socket: None, held: Vec::new() }
    }

    /// Also serves on this socket, where root and the user of this process are administrators without a login.
    #[must_use]
    pub fn with_socket(self, socket: Option<UnixListener>) -> Server {
        Server { socket, ..self }
    }

    /// Also serves these connections, which were accepted on the port and not read from.
    #[must_use]
    pub fn with_held(self, held: Vec<(TcpStream, SocketAddr)>) -> Server {
        Server { held, ..self }
    }

    /// Serves on this listener until `stopped` is ready. Then no new connections are accepted, health becomes
    /// NOT_SERVING, long polls are answered, and streams end with UNAVAILABLE. Returns when the last connection has
    /// ended. A client that does not receive can delay that, so callers should not wait for ever. Dropping the future
    /// ends all streams.
    ///
    /// The future is boxed so that the server is compiled in this crate, and not again in each caller.
    pub fn serve(self, listener: TcpListener, stopped: BoxFuture<'static, ()>) -> BoxFuture<'static, ()> {
        Box::pin(self.run(listener, stopped))
    }

    async fn run(self, listener: TcpListener, stopped: BoxFuture<'static, ()>) {
        let Server { pool, options, socket, held } = self;
        let broker = pool.broker.clone();
        let stopping = CancellationToken::new();
        let _end_streams = stopping.clone().drop_guard();
        let decode_bytes_max = options.request_bytes_max + ENVELOPE_BYTES;
        let producer = Producer::new(options.clone(), stopping.clone());
        let producer = ProducerServiceServer::new(producer).max_decoding_message_size(decode_bytes_max);
        let consumer = || Consumer { options: options.clone(), stopping: stopping.clone() };
        let waiting = WaitingRequests::default();
        let (reporter, health_service) = tonic_health::server::health_reporter();
        report(&reporter, if broker.is_ready() { ServingStatus::Serving } else { ServingStatus::NotServing })
            .await;
        let caught_up = (!broker.is_ready()).then(|| broker.caught_up());
        let routes = Routes::new(health_service.max_decoding_message_size(HEALTH_REQUEST_BYTES_MAX))
            .add_service(reflection().build_v1().expect("our own descriptors are well formed"))
            .add_service(reflection().build_v1alpha().expect("our own descriptors are well formed"))
            .add_service(producer)
            .add_service(AccessServiceServer::new(Access))
            .add_service(ExchangeServiceServer::new(Exchange))
            .add_service(ConsumerServiceServer::new(consumer()))
            .add_service(AdminServiceServer::new(Admin { options: options.clone() }))
            .add_service(ClusterServiceServer::new(Cluster { options: options.clone() }))
            .add_service(GroupServiceServer::new(Group { consumer: consumer(), waiting: waiting.clone() }))
            .add_service(QueueServiceServer::new(Queue { consumer: consumer(), waiting }))
            .add_service(TransactionServiceServer::new(Transactions))
            .prepare();
        let request_budget = pool.request_budget.clone();
        let (calls_max, budget_of_calls) = (options.calls_max_count, Arc::clone(&pool.response_budget));
        let connections = Connections::new(pool, &options);
        let public_health_checks = options.public_health_checks;
        let guard = Arc::new(HttpGuard::new("grpc", options.http.clone()));
        let cors = guard.cors([Method::POST]).expose_headers(EXPOSED_HEADERS.map(HeaderName::from_static));
        let calls = ServiceBuilder::new()
            .layer_fn(|inner| Guarded { inner, guard: Arc::clone(&guard), broker: broker.clone() })
            .layer_fn(|inner| Calls::new(inner, calls_max, Arc::clone(&budget_of_calls), broker.clone()))
            .layer(cors)
            .layer(tonic_web::GrpcWebLayer::new())
            .layer_fn(move |inner| Logins { inner, public_health_checks })
            .map_request(move |request: http::Request<tonic::body::Body>| meter(&request_budget, request))
            .service(routes);
        let stopped = async move {
            let becomes_ready = async {
                if let Some(caught_up) = caught_up {
                    caught_up.await;
                    report(&reporter, ServingStatus::Serving).await;
                }
                std::future::pending::<()>().await;
            };
            tokio::select! {
                () = stopped => {}
                () = becomes_ready => {}
            }
            stop_serving(reporter).await;
            stopping.cancel();
        };
        connections.serve(Listeners { port: listener, socket, held }, calls, stopped).await;
    }
}

/// Gives a request a body that is read only as far as the budget allows.
fn meter(
    budget: &RequestBudget,
    request: http::Request<tonic::body::Body>,
) -> http::Request<tonic::body::Body> {
    if request.uri().path() == HEALTH_CHECK {
        return request;
    }
    let connection = Arc::clone(connection_of(&request));
    let broker = Call::of(request.extensions()).broker;
    let holds_permits = request.uri().path().ends_with("/ProduceStream");
    request.map(|body| request_body::meter(body, budget.clone(), connection, holds_permits, broker))
}

/// A health check may come from a stranger, so it must need none of the memory that requests share.
const HEALTH_REQUEST_BYTES_MAX: usize = 1_024;

/// The names whose health grpc.health.v1 reports: the whole server, and every service.
const HEALTH_NAMES: [&str; 10] = [
    "",
    AccessServiceServer::<Access>::NAME,
    ProducerServiceServer::<Producer>::NAME,
    ConsumerServiceServer::<Consumer>::NAME,
    AdminServiceServer::<Admin>::NAME,
    ClusterServiceServer::<Cluster>::NAME,
    ExchangeServiceServer::<Exchange>::NAME,
    GroupServiceServer::<Group>::NAME,
    QueueServiceServer::<Queue>::NAME,
    TransactionServiceServer::<Transactions>::NAME,
];

async fn report(reporter: &HealthReporter, status: ServingStatus) {
    for name in HEALTH_NAMES {
        reporter.set_service_status(name, status).await;
    }
}

/// Tells clients that watch the health that the server stops, and ends their calls. Open calls would keep their
/// connections, and so the server, from ending.
async fn stop_serving(mut reporter: HealthReporter) {
    report(&reporter, ServingStatus::NotServing).await;
    for name in HEALTH_NAMES {
        reporter.clear_service_status(name).await;
    }
}

fn reflection() -> tonic_reflection::server::Builder<'static> {
    tonic_reflection::server::Builder::configure()
        .register_encoded_file_descriptor_set(mq_proto::FILE_DESCRIPTOR_SET)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
}

/// The headers in which a web page finds the reason of a failed call.
const EXPOSED_HEADERS: [&str; 6] = [
    "grpc-status",
    "grpc-message",
    "grpc-status-details-bin",
    "mq-reason",
    "mq-retriable",
    "mq-retry-after-ms",
];
