//! Hands the messages of `x-delayed-message` exchanges back to the exchanges when they are due.
//!
//! Due messages move as dead letters do: a message is settled once its copies are stored, and while one of its queues cannot
//! be reached, the others get no second copy.

use super::maintenance::Maintenance;
use super::{QueuePartition, Receipt};
use crate::amqp::{Delay, DueMessage};
use crate::api::Error;
use crate::tenure::Tenure;
use mq_model::queues::Selection;
use mq_queues::RecordInfo;
use mq_queues::client::dead_letters::{DeadLetters, Letter};
use mq_types::ErrorReason;

impl Maintenance {
    /// Tries each due message once. Its publisher's quota has counted when it was published.
    pub(super) async fn route_due_messages(
        &self,
        of: &QueuePartition,
        tenure: Tenure,
        state: &mut DeadLetters,
    ) -> Result<(), Error> {
        let queues = &self.queues;
        let Some(exchanges) = queues.exchanges.wait(&queues.node.stopping).await else { return Ok(()) };
        state.begin_pass();
        while let Some(from) = state.next_read(0, 0) {
            let _step = self.steps.acquire().await;
            let due = self.read_selected(of, tenure, Selection::Committed, from).await?;
            if due.is_empty() {
                break;
            }
            // A message without a route is discarded, and its queue may have been bound a moment ago.
            let image = &*queues.node.router.confirmed_image(&self.caller).await?;

            let mut letters = Vec::from_iter(state.read(due, false).into_iter().enumerate());
            let mut receipts = vec![Vec::new(); letters.len()];
            letters.sort_by_cached_key(|(_, letter)| RecordInfo::of(&letter.record, 0).due_ms);
            for (position, Letter { record, stored_in, .. }) in letters {
                if let Some((delay, record)) = &Delay::unwrap(record) {
                    let message = DueMessage { image, delay, record, stored_in: &stored_in };
                    receipts[position] = exchanges.route_due(message).await;
                }
            }
            for receipts in receipts {
                let mut outcomes = Vec::new();
                for receipt in receipts {
                    outcomes.push((receipt.quorum, self.outcome_of_due_copy(&receipt).await));
                }
                if let Some(error) = state.copied(Ok(outcomes)) {
                    tracing::debug!(%error, "a delayed message is tried again");
                }
            }
            self.settle(of, state.settle().offsets).await?;
        }
        Ok(())
    }

    /// A queue that refuses a message goes without it, as in RabbitMQ. Otherwise one full queue would collect a backlog in
    /// front of the delayed messages of all others.
    async fn outcome_of_due_copy(&self, receipt: &Receipt) -> Result<(), Error> {
        match receipt.outcome().await {
            Err(error) if error.reason().is_transient() => return Err(error),
            Err(error) if error.reason() == ErrorReason::QueueFull => {
                self.queues.discards.count_if_refused(&self.queues, receipt);
            }
            Err(error) if !error.reason().is_gone() => {
                tracing::warn!(quorum = %receipt.quorum, %error, "a queue has refused a delayed message that is due");
            }
            _ => {}
        }
        Ok(())
    }
}
