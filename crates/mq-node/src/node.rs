//! A running node, and the calls that it offers besides appends and reads.

use crate::clock::Clock;
use crate::data_dir::Meta;
use crate::forward::{Call, Caller, Forwarding, Leader, Router};
use crate::local::Local;
use crate::partition::ResolvedPartition;
use crate::peers::Peers;
use crate::replicas::Replicas;
use crate::scans::ScanReader;
use crate::security::Security;
use crate::unsent_records::UnsentRecords;
use mq_engine::api::Error;
use mq_engine::controller::{self, Image};
use mq_log::PersistError;
use mq_types::QuorumId;
use std::ops::Deref;
use std::sync::Arc;
use std::thread::JoinHandle;
use tokio::sync::Mutex;
use tokio_util::sync::CancellationToken;

/// One broker's part of the cluster: its [`Replicas`], which it dereferences to, and the ways to those of the others. No
/// call checks a permission.
pub struct Node {
    /// Who this broker is.
    pub meta: Meta,
    /// What this broker does without calling another one.
    pub local: Arc<Local>,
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
    pub(crate) router: Arc<Router>,
    pub(crate) scans: Arc<ScanReader>,
    pub(crate) clock: Arc<Clock>,
    /// Cancelled when all shards have ended: background tasks end.
    pub(crate) ended: CancellationToken,
    /// The shards, and compaction and healing, which end after them. Empty after a stop.
    pub(crate) threads: Mutex<Vec<Thread>>,
}

/// A thread that writes to the data directory.
pub(crate) type Thread = JoinHandle<Result<(), PersistError>>;

impl Deref for Node {
    type Target = Replicas;

    fn deref(&self) -> &Replicas {
        &self.local.replicas
    }
}

impl Node {
    /// Whether the replicas have caught up after the start, and the node is not stopping.
    pub fn is_ready(&self) -> bool {
        self.caught_up.is_cancelled() && !self.stopping.is_cancelled()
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
}
