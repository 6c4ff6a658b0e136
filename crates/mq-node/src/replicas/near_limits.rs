//! The limits that all users share, and that this broker's engines call near.

use mq_model::shares::Warning;
use mq_types::QuorumId;
use parking_lot::Mutex;
use std::collections::BTreeMap;

/// The warnings that the engines have last given, by quorum.
#[derive(Default)]
pub struct NearLimits(Mutex<BTreeMap<QuorumId, Vec<Warning>>>);

impl NearLimits {
    /// Replaces the warnings of a quorum, and logs the new ones.
    pub(crate) fn set(&self, quorum: QuorumId, warnings: Vec<Warning>) {
        let mut all = self.0.lock();
        let old = all.remove(&quorum).unwrap_or_default();
        for Warning { subject, message } in &warnings {
            if old.iter().all(|known| known.subject != *subject) {
                tracing::warn!(limit = subject, "a limit that all users share is near: {message}");
            }
        }
        if !warnings.is_empty() {
            all.insert(quorum, warnings);
        }
    }

    /// The present warnings.
    pub fn all(&self) -> BTreeMap<QuorumId, Vec<Warning>> {
        self.0.lock().clone()
    }
}
