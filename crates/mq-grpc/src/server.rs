//! The gRPC server: all services on one port.

use crate::call::{Call, Shared};
use crate::gateway::{Gateway, Web};
use crate::services::access::Access;
use crate::services::admin::Admin;
use crate::services::backup::Backups;
use crate::services::cluster::Cluster;
use crate::services::consumer::Consumer;
use crate::services::exchange::Exchange;
use crate::services::group::Group;
use crate::services::job::Jobs;
use crate::services::producer::Producer;
use crate::services::queue::Queue;
use crate::services::schedule::Schedules;
use crate::services::search::Searches;
use crate::services::stats::Stats;
use crate::services::transaction::Transactions;
use crate::status::rejection_status;
use crate::transport::calls::Calls;
use crate::transport::guard::is_call;
use crate::transport::logins::{self, HEALTH_CHECK};
use crate::transport::{stream_decoding, stream_encoding};
use futures::FutureExt;
use futures::future::BoxFuture;
use http::{HeaderName, Method};
use mq_broker::Broker;
use mq_broker::tls::Port;
use mq_port::{FrontEnd, HttpClient, HttpGuard, HttpOptions, HttpProtocol, Ports, RequestBudget, serve_http};
use mq_proto::v1::access_service_server::AccessServiceServer;
use mq_proto::v1::admin_service_server::AdminServiceServer;
use mq_proto::v1::backup_service_server::BackupServiceServer;
use mq_proto::v1::cluster_service_server::ClusterServiceServer;
use mq_proto::v1::consumer_service_server::ConsumerServiceServer;
use mq_proto::v1::exchange_service_server::ExchangeServiceServer;
use mq_proto::v1::group_service_server::GroupServiceServer;
use mq_proto::v1::job_service_server::JobServiceServer;
use mq_proto::v1::producer_service_server::ProducerServiceServer;
use mq_proto::v1::queue_service_server::QueueServiceServer;
use mq_proto::v1::schedule_service_server::ScheduleServiceServer;
use mq_proto::v1::search_service_server::SearchServiceServer;
use mq_proto::v1::stats_service_server::StatsServiceServer;
use mq_proto::v1::transaction_service_server::TransactionServiceServer;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpStream, UnixListener};
use tonic::codec::CompressionEncoding::Gzip;
use tonic::server::NamedService;
use tonic::service::Routes;
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;
use tower::{ServiceBuilder, ServiceExt};

const PROTOCOL: HttpProtocol = HttpProtocol {
    name: "grpc",
    port: Port::Grpc,
    wrong_port: "the gRPC port: it speaks neither gRPC nor HTTP; Kafka clients use kafka.listen, AMQP's amqp.listen, \
                 brokers peer.listen, and TLS needs tls.dir",
    // Node.js answers pings on its event loop. Closing the connection while a handler blocks that would repeat its work.
    ping_timeout: Duration::from_secs(100),
};
/// How often the health service checks whether clients can authenticate, which no channel announces.
const READINESS_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// The gRPC front end. When it stops, health becomes NOT_SERVING, long polls are answered, and streams end with
/// UNAVAILABLE.
#[derive(Debug, Default)]
pub struct Grpc {
    /// Whether `grpc.health.v1.Health/Check` is answered without a login.
    pub public_health_checks: bool,
    /// The web pages that may call, and the host names under which the broker is called.
    pub http: HttpOptions,
    /// The HTTP API and the console. `None`: only gRPC and grpc-web are served.
    pub web: Option<Arc<dyn Web>>,
    /// A socket that is served too, where root and the user of this process are administrators without a login.
    pub socket: Option<UnixListener>,
    /// Connections that were accepted on the port while the broker started, and not read from.
    pub held: Vec<(TcpStream, SocketAddr)>,
}

impl FrontEnd for Grpc {
    fn serve(self: Box<Self>, ports: Ports) -> BoxFuture<'static, ()> {
        Box::pin(run(*self, ports))
    }
}

async fn run(Grpc { public_health_checks, http, web, socket, held }: Grpc, mut ports: Ports) {
    let pool = Arc::clone(&ports.pool);
    let broker = &pool.broker;
    let shared = Arc::new(Shared::new(pool.limits, broker.memory()));
    // Streams and connections end only after the health has become NOT_SERVING.
    let stopped = std::mem::replace(&mut ports.stopping, shared.stopping.clone());
    let end_streams = shared.stopping.clone().drop_guard();
    let decode_bytes_max = pool.request_budget.message_bytes_max();
    let (reporter, health_service) = tonic_health::server::health_reporter();
    let first_status = status_of(broker);
    report(&reporter, first_status).await;
    let routes = Routes::new(health_service.max_decoding_message_size(HEALTH_REQUEST_BYTES_MAX))
        .add_service(reflection().build_v1().expect("our own descriptors are well formed"))
        .add_service(reflection().build_v1alpha().expect("our own descriptors are well formed"))
        .add_service(
            ProducerServiceServer::new(Producer)
                .accept_compressed(Gzip)
                .max_decoding_message_size(decode_bytes_max),
        )
        .add_service(AccessServiceServer::new(Access).accept_compressed(Gzip))
        .add_service(
            ExchangeServiceServer::new(Exchange)
                .accept_compressed(Gzip)
                .max_decoding_message_size(decode_bytes_max),
        )
        .add_service(ConsumerServiceServer::new(Consumer).accept_compressed(Gzip))
        .add_service(
            AdminServiceServer::new(Admin)
                .accept_compressed(Gzip)
                .max_decoding_message_size(decode_bytes_max),
        )
        .add_service(ClusterServiceServer::new(Cluster).accept_compressed(Gzip))
        .add_service(GroupServiceServer::new(Group).accept_compressed(Gzip))
        .add_service(QueueServiceServer::new(Queue).accept_compressed(Gzip))
        .add_service(
            JobServiceServer::new(Jobs).accept_compressed(Gzip).max_decoding_message_size(decode_bytes_max),
        )
        .add_service(BackupServiceServer::new(Backups).accept_compressed(Gzip))
        .add_service(SearchServiceServer::new(Searches).accept_compressed(Gzip))
        .add_service(StatsServiceServer::new(Stats).accept_compressed(Gzip))
        .add_service(ScheduleServiceServer::new(Schedules).accept_compressed(Gzip))
        .add_service(TransactionServiceServer::new(Transactions).accept_compressed(Gzip))
        .prepare();
    let request_budget = pool.request_budget.clone();
    let gateway = Gateway { routes: routes.clone(), request_budget: request_budget.clone() };
    let routes = ServiceBuilder::new()
        .map_request(move |request| meter(&request_budget, request))
        .map_response(stream_encoding::attach)
        .service(routes);
    let guard = Arc::new(HttpGuard::new("grpc", http));
    let cors =
        guard.cors([Method::GET, Method::POST]).expose_headers(EXPOSED_HEADERS.map(HeaderName::from_static));
    let grpc = ServiceBuilder::new()
        .layer(tonic_web::GrpcWebLayer::new())
        .service_fn(move |request| logins::serve(routes.clone(), request, public_health_checks));
    let served_web = web.clone();
    let calls = ServiceBuilder::new()
        .layer_fn(|inner| Calls::new(inner, &pool, Arc::clone(&guard), Arc::clone(&shared), web.clone()))
        .layer(cors)
        .service_fn(move |request| match served_web.as_ref().filter(|_| !is_call(&request)) {
            Some(web) => Arc::clone(web).serve(request, gateway.clone()).map(Ok).left_future(),
            None => grpc.clone().oneshot(request).right_future(),
        });
    let report_health = async move {
        stopped.run_until_cancelled(follow_readiness(broker, &reporter, first_status)).await;
        stopped.cancelled().await;
        stop_serving(reporter).await;
        drop(end_streams);
    };
    tokio::join!(report_health, serve_http(ports, socket, held, PROTOCOL, calls));
}

/// Gives a request a body that is read only as far as the budget allows.
fn meter(
    budget: &RequestBudget,
    request: http::Request<tonic::body::Body>,
) -> http::Request<tonic::body::Body> {
    if request.uri().path() == HEALTH_CHECK {
        return request;
    }
    let connection = Arc::clone(&HttpClient::of(&request).connection);
    let broker = Call::of(request.extensions()).broker;
    let is_produce_stream = request.uri().path().ends_with("/ProduceStream");
    let request = request.map(|body| {
        mq_port::grpc::meter(body, budget.clone(), connection, is_produce_stream, move |error| {
            rejection_status(&broker, error)
        })
    });
    if is_produce_stream {
        stream_decoding::share_request(request, budget.message_bytes_max())
    } else {
        request
    }
}

/// A health check may come from a stranger, so it must need none of the memory that requests share.
const HEALTH_REQUEST_BYTES_MAX: usize = 1_024;

/// The names whose health grpc.health.v1 reports: the whole server, and every service.
const HEALTH_NAMES: [&str; 15] = [
    "",
    AccessServiceServer::<Access>::NAME,
    ProducerServiceServer::<Producer>::NAME,
    ConsumerServiceServer::<Consumer>::NAME,
    AdminServiceServer::<Admin>::NAME,
    ClusterServiceServer::<Cluster>::NAME,
    ExchangeServiceServer::<Exchange>::NAME,
    GroupServiceServer::<Group>::NAME,
    QueueServiceServer::<Queue>::NAME,
    BackupServiceServer::<Backups>::NAME,
    SearchServiceServer::<Searches>::NAME,
    StatsServiceServer::<Stats>::NAME,
    ScheduleServiceServer::<Schedules>::NAME,
    JobServiceServer::<Jobs>::NAME,
    TransactionServiceServer::<Transactions>::NAME,
];

fn status_of(broker: &Broker) -> ServingStatus {
    if broker.is_ready() { ServingStatus::Serving } else { ServingStatus::NotServing }
}

/// Reports each change of the broker's readiness.
async fn follow_readiness(broker: &Broker, reporter: &HealthReporter, mut reported: ServingStatus) {
    broker.caught_up().await;
    let mut condition = broker.watch_condition();
    condition.mark_changed();
    loop {
        // The channel cannot close while `broker` exists.
        let _ = tokio::time::timeout(READINESS_POLL_INTERVAL, condition.changed()).await;
        let status = status_of(broker);
        if std::mem::replace(&mut reported, status) != status {
            report(reporter, status).await;
        }
    }
}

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

/// The headers in which a web page finds the reason of a failed call, and where to read on.
const EXPOSED_HEADERS: [&str; 11] = [
    "idempotent-replayed",
    "grpc-status",
    "grpc-message",
    "grpc-status-details-bin",
    "mq-reason",
    "mq-retriable",
    "mq-retry-after-ms",
    "retry-after",
    "mq-cursor",
    "mq-more",
    "mq-resume-token",
];
