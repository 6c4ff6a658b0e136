//! Everything that this broker can do without calling another one, and so all that it does for the calls of others.

use crate::archive::Stores;
use crate::health::finding::Finding;
use crate::reads::fetch::LocalReads;
use crate::reads::logs::Logs;
use crate::reads::threads::ReadThreads;
use crate::refusals::semaphore;
use crate::replicas::Replicas;
use crate::replicas::group_requests::GroupRequests;
use crate::replicas::queue_requests::QueueRequests;
use crate::replicas::tails::Tails;
use crate::upkeep::corrupt_ranges::CorruptRanges;
use mq_engine::PartitionView;
use mq_log::{Disk, OsDisk};
use mq_model::api::Error;
use mq_peer::wire::{call, response};
use mq_types::{ErrorReason, QuorumId};
use rustix::process::{Resource, getrlimit};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

/// How long brokers have for their reports. A busy broker must not be taken for one that is down.
pub const REPORT_WAIT: Duration = Duration::from_millis(1_500);

/// What the crates above the node answer when another broker asks.
pub trait Services: Send + Sync {
    /// All problems that only this broker can see.
    fn findings(&self) -> Vec<Finding>;
    /// Hands a reply to an AMQP consumer. Returns whether its address exists.
    fn deliver_reply(&self, call: call::DirectReply) -> bool;
    /// Lists or closes connections of clients.
    fn connections(&self, call: &call::Connections) -> response::Connections;
    /// Sums over the partitions that this broker leads.
    fn totals(&self, call: call::Totals) -> response::Totals;
    /// This broker's samples.
    fn history(&self, call: &call::History) -> response::History;
}

/// What brokers should report.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReportRequest {
    /// The quorums whose views are wanted.
    pub quorums: Vec<QuorumId>,
    /// Whether each broker should check its health.
    pub findings: bool,
}

/// The report of one broker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BrokerReport {
    /// The views of those wanted quorums of which the broker has a replica.
    pub views: BTreeMap<QuorumId, PartitionView>,
    /// The broker's own problems.
    pub findings: Vec<Finding>,
}

/// The parts that carry out requests on this broker's replicas.
pub struct Local {
    /// Reads for clients.
    pub reads: LocalReads,
    /// Measures the lag of groups.
    pub tails: Arc<Tails>,
    /// The way to the coordinators.
    pub groups: GroupRequests,
    /// The way to the queues.
    pub queues: QueueRequests,
    /// The stores for backups and tiered topics.
    pub stores: Arc<Stores>,
    pub(crate) replicas: Arc<Replicas>,
    pub(crate) corrupt_ranges: Arc<CorruptRanges>,
    /// Set before any other broker can call. Weak, since the services hold the node.
    pub(crate) services: OnceLock<Weak<dyn Services>>,
}

impl Local {
    pub(crate) fn new(replicas: Replicas, stores: Arc<Stores>, data_dir: &Path) -> Local {
        let replicas = Arc::new(replicas);
        let corrupt_ranges = Arc::new(CorruptRanges::new(Arc::clone(&replicas), data_dir));
        let threads = ReadThreads::new(&replicas.limits);
        let logs = Arc::new(Logs {
            views: Arc::clone(&replicas.views),
            corrupt_ranges: Arc::clone(&corrupt_ranges),
            permits: semaphore(threads.count),
            threads,
        });
        Local {
            tails: Arc::new(Tails { logs: Arc::clone(&logs), append_times: Default::default() }),
            reads: LocalReads { replicas: Arc::clone(&replicas), logs, stores: Arc::clone(&stores) },
            stores,
            groups: GroupRequests::new(Arc::clone(&replicas)),
            queues: QueueRequests::new(Arc::clone(&replicas)),
            replicas,
            corrupt_ranges,
            services: OnceLock::new(),
        }
    }

    /// `None` while the broker ends.
    pub(crate) fn services(&self) -> Option<Arc<dyn Services>> {
        self.services.get()?.upgrade()
    }

    /// This broker's own report.
    pub fn report(&self, request: &ReportRequest) -> BrokerReport {
        let views =
            request.quorums.iter().filter_map(|&quorum| Some((quorum, self.replicas.views.view(quorum)?)));
        let findings = self.services().filter(|_| request.findings).map(|services| services.findings());
        BrokerReport { views: views.collect(), findings: findings.unwrap_or_default() }
    }

    /// The resource usage of this broker's process, and its limits.
    pub fn resources(&self) -> response::Resources {
        let Replicas { metrics, memory, .. } = &*self.replicas;
        let platform = mq_platform::platform();
        let usage = platform.process_usage();
        let now_ms = crate::wall_ms().unsigned_abs();
        let limit_bytes = memory.limit().size_bytes().map(|bytes| bytes as u64);
        response::Resources {
            process_id: std::process::id(),
            uptime_ms: usage.started_at_seconds.map(|seconds| now_ms.saturating_sub(seconds * 1_000)),
            processors_count: std::thread::available_parallelism().ok().map(|count| count.get() as u64),
            resident_bytes: usage.resident_bytes,
            memory_bytes_max: limit_bytes.or_else(|| platform.memory().machine_bytes),
            has_memory_alarm: memory.reading().is_alarmed(),
            open_files_count: platform.open_files_count(),
            open_files_max: getrlimit(Resource::Nofile).current,
            disk_free_bytes: metrics.disk_free_bytes(),
            disk_reserve_bytes: metrics.disk_reserve_bytes.get().unsigned_abs(),
        }
    }

    /// Measures this broker's disk. The writers' last measurement would not do: they make none while a write waits for
    /// room.
    pub async fn disk_use(&self) -> Result<response::DiskUse, Error> {
        let data_dir = self.corrupt_ranges.data_dir.clone();
        let measured = tokio::task::spawn_blocking(move || OsDisk::read_only(data_dir).capacity()).await;
        let capacity = measured.unwrap_or_else(|error| Err(error.into())).map_err(|error| Error::Remote {
            reason: ErrorReason::Internal,
            message: format!("its data directory cannot be measured: {error}"),
            metadata: BTreeMap::new(),
            retry_after_ms: 0,
        })?;
        let Replicas { metrics, inboxes, views, .. } = &*self.replicas;
        Ok(response::DiskUse {
            total_bytes: capacity.total_bytes,
            free_bytes: capacity.available_bytes,
            reserve_bytes: metrics.disk_reserve_bytes.get().unsigned_abs(),
            ballast_bytes: metrics.disk_ballast_bytes.get().unsigned_abs(),
            is_full: metrics.is_disk_full(inboxes.len()),
            log_bytes: views.all().into_iter().map(|(quorum, view)| (quorum.0, view.size_bytes)).collect(),
        })
    }
}
