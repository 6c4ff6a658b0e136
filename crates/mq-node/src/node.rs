//! A running node, and the calls that it offers besides appends and reads.

use crate::clock::Clock;
use crate::corrupt_ranges::CorruptRanges;
use crate::data_dir::Meta;
use crate::forward::{Call, Caller, Forwarding, Leader, Router};
use crate::local::{BrokerReport, Local, ReportRequest};
use crate::metrics::Metrics;
use crate::options::Limits;
use crate::partition::{ResolvedPartition, WhenFull};
use crate::peers::Peers;
use crate::replicas::Replicas;
use crate::routing::Images;
use crate::scans::ScanReader;
use crate::security::Security;
use crate::tails::{Position, Tail};
use crate::unsent_records::UnsentRecords;
use crate::views::Views;
use mq_engine::api::{self, Error};
use mq_engine::controller::{self, Image, Topic, TopicConfig};
use mq_engine::{PartitionView, groups, queues};
use mq_log::PersistError;
use mq_peer::wire::response;
use mq_types::batch::{Batch, ValidatedBatch};
use mq_types::{QuorumId, Term};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::thread::JoinHandle;
use tokio::sync::Mutex;
use tokio_util::sync::CancellationToken;

/// One broker's part of the cluster: its replicas, and the ways to those of the others. No call checks a permission.
pub struct Node {
    /// Who this broker is.
    pub meta: Meta,
    /// The limits from the options.
    pub limits: Limits,
    /// What the engines have published of each quorum.
    pub views: Arc<Views>,
    /// The cluster metadata.
    pub images: Arc<Images>,
    /// The metrics.
    pub metrics: Arc<Metrics>,
    /// The authority and the certificates.
    pub security: Arc<Security>,
    /// The connections to other brokers.
    pub peers: Arc<Peers>,
    /// Calls to a given broker, whether it leads or not.
    pub forwarding: Arc<Forwarding>,
    /// Decompressed records that a response had no room for.
    pub unsent_records: UnsentRecords,
    /// Cancelled when the replicas have caught up after the start.
    pub caught_up: CancellationToken,
    /// Cancelled when the broker stops: new requests are refused, and waiting readers return.
    pub stopping: CancellationToken,
    pub(crate) replicas: Arc<Replicas>,
    pub(crate) router: Arc<Router>,
    pub(crate) scans: Arc<ScanReader>,
    pub(crate) corrupt_ranges: Arc<CorruptRanges>,
    pub(crate) clock: Arc<Clock>,
    /// Cancelled when all shards have ended: background tasks end.
    pub(crate) ended: CancellationToken,
    pub(crate) threads: Mutex<Option<Threads>>,
}

/// The threads of a running broker.
#[derive(Default)]
pub(crate) struct Threads {
    /// The shards, and compaction and healing, which end after them.
    pub(crate) all: Vec<JoinHandle<Result<(), PersistError>>>,
}

impl Node {
    pub(crate) fn new(
        meta: Meta,
        local: Local,
        peers: Arc<Peers>,
        security: Arc<Security>,
        clock: Clock,
        ended: CancellationToken,
    ) -> Node {
        let (replicas, limits) = (Arc::clone(&local.replicas), local.replicas.limits);
        let router = Arc::new(Router { local, forwarding: Arc::new(Forwarding::new(&limits)) });
        Node {
            meta,
            limits,
            views: Arc::clone(&replicas.views),
            images: Arc::clone(&replicas.images),
            metrics: Arc::clone(&router.local.reads.metrics),
            security,
            peers,
            forwarding: Arc::clone(&router.forwarding),
            unsent_records: UnsentRecords::new(limits.decompressed_bytes_max),
            caught_up: CancellationToken::new(),
            stopping: replicas.stopping.clone(),
            replicas,
            scans: Arc::new(ScanReader { router: Arc::clone(&router), cache: Default::default() }),
            corrupt_ranges: Arc::clone(&router.local.reads.logs.corrupt_ranges),
            router,
            clock: Arc::new(clock),
            ended,
            threads: Mutex::new(None),
        }
    }

    /// Whether the replicas have caught up after the start, and the node is not stopping.
    pub fn is_ready(&self) -> bool {
        self.caught_up.is_cancelled() && !self.stopping.is_cancelled()
    }

    /// Fails while the node is stopping.
    pub fn check_running(&self) -> Result<(), Error> {
        self.replicas.check_running()
    }

    /// Has the leader of a request's quorum carry it out, and tries again while the leader is changing.
    pub fn call_leader<C: Call>(
        &self,
        caller: &Caller,
        request: C,
    ) -> impl Future<Output = Result<C::Reply, Error>> {
        self.router.call_leader(caller, request)
    }

    /// The broker that leads a quorum, if the caller may use it.
    pub async fn leader_for(
        &self,
        caller: &Caller,
        quorum: QuorumId,
        partition: Option<&ResolvedPartition>,
    ) -> Result<Leader, Error> {
        self.router.leader_for(caller, quorum, partition).await
    }

    /// Changes the cluster metadata, and returns when clients can use the result. The change takes from the share of
    /// the user `charged_to`.
    pub async fn change_metadata(
        &self,
        caller: &Caller,
        charged_to: Option<&str>,
        request: controller::Request,
    ) -> Result<controller::Reply, Error> {
        self.router.change_metadata(caller, charged_to, request).await
    }

    /// An image that is at least as new as those of a majority of the controller's voters.
    pub async fn confirmed_image(&self, caller: &Caller) -> Result<Arc<Image>, Error> {
        self.router.confirmed_image(caller).await
    }

    /// Waits a while until this broker's partitions of these topics have leaders.
    pub async fn wait_for_leaders(&self, topics: &[Arc<Topic>]) {
        self.replicas.wait_for_leaders(topics).await;
    }

    /// Hands a request to this broker's replica, and waits for the outcome.
    pub async fn submit_and_wait(&self, quorum: QuorumId, request: api::Request) -> api::Outcome {
        self.replicas.submit_and_wait(quorum, request).await
    }

    /// The same as [`Node::submit_and_wait`], for a request with a batch of this size.
    pub async fn submit_batch(
        &self,
        quorum: QuorumId,
        request: api::Request,
        size_bytes: usize,
    ) -> api::Outcome {
        let permits = self.replicas.permits(quorum, size_bytes, WhenFull::Refuse).await?;
        self.replicas.wait_for_outcome(self.replicas.submit(quorum, request, permits)).await
    }

    /// Hands a request to this broker's replica of a coordinator, unless that has gone past `term`.
    pub async fn call_coordinator_here(
        &self,
        quorum: QuorumId,
        charged_to: String,
        request: groups::Request,
        term: Term,
    ) -> Result<groups::Reply, Error> {
        self.router.local.groups.call(quorum, charged_to, request, term).await
    }

    /// Hands a request to the queues of this broker's replica.
    pub async fn call_queue_here(
        &self,
        partition: &ResolvedPartition,
        request: queues::Request,
    ) -> Result<queues::Reply, Error> {
        self.router.local.queues.call(partition, request).await
    }

    /// The published view, if the topic still exists and this broker serves the partition.
    pub fn live_view(&self, partition: &ResolvedPartition) -> Result<PartitionView, Error> {
        self.replicas.live_view(partition)
    }

    /// Validates a batch, and compresses it as the topic's `compression.type` says.
    pub fn validate_and_compress(
        &self,
        batch: &Batch,
        topic: &TopicConfig,
        transaction: Option<i32>,
    ) -> Result<ValidatedBatch, Error> {
        self.router.local.appends.validate_and_compress(batch, topic, transaction)
    }

    /// This broker's own report.
    pub fn report(&self, request: &ReportRequest) -> BrokerReport {
        self.router.local.report(request)
    }

    /// The tails at those positions whose partitions this broker leads.
    pub async fn tails(&self, positions: BTreeSet<Position>) -> BTreeMap<Position, Tail> {
        self.router.local.tails.at(positions).await
    }

    /// Measures this broker's disk.
    pub async fn disk_use(&self) -> Result<response::DiskUse, Error> {
        self.router.local.disk_use().await
    }
}
