//! Keeps a consumer's automatic commits behind the sends that were made for its records.

use crate::producer::{Ledger, ReaderSends};

#[derive(Debug, Default)]
pub(super) struct EarlierSends {
    /// The sends since the last commit began.
    pub(super) new: ReaderSends,
    /// The sends that a postponed commit is waiting for. Later ones do not join, or a busy producer would postpone it for ever.
    awaited: Option<Ledger>,
}

impl EarlierSends {
    /// Makes a commit wait for all sends so far, and has them sent without lingering.
    pub(super) fn begin_settling(&mut self) {
        let new = std::mem::take(&mut *self.new.ledger());
        new.end_linger();
        self.awaited.get_or_insert_default().append(new);
    }

    /// Whether a commit is waiting for sends.
    pub(super) fn is_settling(&self) -> bool {
        self.awaited.is_some()
    }

    /// Waits until the sends of the waiting commit have their outcomes. The future can be dropped at any time.
    pub(super) async fn settled(&mut self) {
        if let Some(awaited) = &mut self.awaited {
            awaited.settled().await;
        }
    }

    /// Ends the wait after [`EarlierSends::settled`], and returns the sends.
    pub(super) fn finish_settling(&mut self) -> Ledger {
        let awaited = self.awaited.take().unwrap_or_default();
        assert!(awaited.is_settled(), "a commit would overtake a batch");
        awaited
    }
}
