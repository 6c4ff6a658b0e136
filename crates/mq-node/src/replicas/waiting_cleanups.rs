//! The partitions whose settled records may be deleted once the coordinators have said how far groups have read.

use mq_types::{Offset, QuorumId};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use tokio::sync::Notify;

/// The cleanups that the engines have asked for: at most one for each partition that this broker has led.
#[derive(Default)]
pub struct WaitingCleanups {
    settled_until: Mutex<BTreeMap<QuorumId, Offset>>,
    has_more: Notify,
}

impl WaitingCleanups {
    pub(crate) fn add(&self, quorum: QuorumId, settled_until: Offset) {
        self.settled_until.lock().insert(quorum, settled_until);
        self.has_more.notify_one();
    }

    /// Waits for requests, and takes them all: each partition with the offset below which its records are settled.
    pub async fn take(&self) -> BTreeMap<QuorumId, Offset> {
        self.has_more.notified().await;
        std::mem::take(&mut self.settled_until.lock())
    }
}
