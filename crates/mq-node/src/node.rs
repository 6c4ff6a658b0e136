//! A running node, and its parts. `produce` and `reads` have its appends and reads.

use crate::clock::Clock;
use crate::data_dir::Meta;
use crate::forward::{Forwarding, Router};
use crate::lanes::Lanes;
use crate::local::Local;
use crate::peers::Peers;
use crate::produce::joined::Joiner;
use crate::reads::scans::ScanReader;
use crate::reads::unsent_records::UnsentRecords;
use crate::replicas::Replicas;
use crate::security::Security;
use mq_log::PersistError;
use mq_peer::Condition;
use std::ops::Deref;
use std::sync::Arc;
use std::thread::JoinHandle;
use tokio::sync::{Mutex, watch};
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
    /// Calls to whichever broker leads.
    pub router: Arc<Router>,
    /// Calls to a given broker, whether it leads or not.
    pub forwarding: Arc<Forwarding>,
    /// Decompressed records that a response had no room for.
    pub unsent_records: UnsentRecords,
    /// Cancelled when the replicas have caught up after the start.
    pub caught_up: CancellationToken,
    /// How far the replicas that are behind have come, in words for an operator.
    pub(crate) catch_up_progress: parking_lot::Mutex<Option<String>>,
    pub(crate) condition: watch::Sender<Condition>,
    /// Whether the data directory is on tmpfs or ramfs.
    pub(crate) is_data_in_memory: bool,
    pub(crate) scans: Arc<ScanReader>,
    pub(crate) joined_batches: Arc<Lanes<Joiner>>,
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
    /// Whether the replicas have caught up after the start, clients can authenticate, and the node is neither withdrawn
    /// nor stopping.
    pub fn is_ready(&self) -> bool {
        self.caught_up.is_cancelled()
            && !self.stopping.is_cancelled()
            && !self.condition().is_withdrawn
            && self.security.authentication_fault().is_none()
    }

    /// Whether this broker is fit to lead and to serve.
    pub fn condition(&self) -> Condition {
        *self.condition.borrow()
    }

    /// A channel with the newest [`Node::condition`].
    pub fn watch_condition(&self) -> watch::Receiver<Condition> {
        self.condition.subscribe()
    }
}
