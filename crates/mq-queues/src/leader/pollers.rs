//! The workers that poll, such as those of HTTP. They have no consumer, but operators must still see who holds a lock,
//! and that somebody works on the queue.

use std::collections::BTreeMap;
use std::sync::Arc;

/// The most labels that a queue keeps. The locks of further workers show no holder.
const LABELS_MAX_COUNT: usize = 8_192;
/// Unused labels are dropped after so many new ones, and one more for each [`USES_PER_NEW_LABEL_COUNT`] locks and pulls.
const NEW_LABELS_MIN_COUNT: usize = 16;
/// Finding the unused labels examines every lock and pull. This bounds that work for each new label.
const USES_PER_NEW_LABEL_COUNT: usize = 64;
/// For how long a worker counts as present after it has asked for records, in ms.
const PRESENT_MS: u64 = 10_000;

/// Stands for a label in a lock or a waiting pull.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LabelId(u32);

#[derive(Default)]
pub(super) struct Pollers {
    ids: BTreeMap<Arc<str>, LabelId>,
    labels: BTreeMap<LabelId, Arc<str>>,
    last_id: u32,
    /// How many pulls have had an unknown label since unused labels were last dropped.
    new_count: usize,
    present_until_ms: u64,
}

impl Pollers {
    pub(super) fn note_poll(&mut self, now_ms: u64) {
        self.present_until_ms = now_ms + PRESENT_MS;
    }

    pub(super) fn has_recent_poll(&self, now_ms: u64) -> bool {
        now_ms < self.present_until_ms
    }

    pub(super) fn label(&self, id: LabelId) -> Option<&str> {
        self.labels.get(&id).map(|label| &**label)
    }

    /// The id of a label; `None` if it is empty, or there is no room for it. `used` has the ids of all locks and waiting
    /// pulls, of which there are at most `uses_count`.
    pub(super) fn id_of(
        &mut self,
        label: &str,
        uses_count: usize,
        used: impl Iterator<Item = LabelId>,
    ) -> Option<LabelId> {
        if label.is_empty() {
            return None;
        }
        if let Some(id) = self.ids.get(label) {
            return Some(*id);
        }

        self.new_count += 1;
        if self.new_count >= NEW_LABELS_MIN_COUNT + uses_count / USES_PER_NEW_LABEL_COUNT {
            self.new_count = 0;
            self.labels = used.filter_map(|id| self.labels.remove_entry(&id)).collect();
            self.ids.retain(|_, id| self.labels.contains_key(id));
        }
        if self.ids.len() >= LABELS_MAX_COUNT {
            return None;
        }

        self.last_id = self.last_id.wrapping_add(1);
        let id = LabelId(self.last_id);
        let label = Arc::<str>::from(label);
        self.ids.insert(Arc::clone(&label), id);
        self.labels.insert(id, label);
        Some(id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_label_is_kept_only_while_it_is_used() {
        let mut pollers = Pollers::default();
        let kept = pollers.id_of("kept", 0, std::iter::empty()).expect("there is room");
        for port in 0..1_000 {
            assert!(pollers.id_of(&format!("curl {port}"), 1, std::iter::once(kept)).is_some());
        }
        assert_eq!(pollers.label(kept), Some("kept"));
        assert!(pollers.labels.len() <= NEW_LABELS_MIN_COUNT + 1, "{}", pollers.labels.len());
        assert_eq!(pollers.ids.len(), pollers.labels.len());
    }
}
