//! Accepts the batches of clients, and counts their failures. The node takes them to their leaders.

use crate::api::{Error, Produced};
use crate::broker::{Inner, Produce};
use futures::future::BoxFuture;
use mq_auth::Session;
use mq_node::forward::Caller;
use mq_node::{Append, Metrics, WhenFull, deadline_after, routing};
use mq_types::Offset;
use mq_types::batch::Provenance;
use std::sync::Arc;

/// A coordinator's confirmation of a batch's transaction.
#[derive(Clone, Copy)]
pub(crate) struct Confirmed {
    pub(crate) number: i32,
    /// See [`Provenance::confirmed_after`].
    pub(crate) after: Option<Offset>,
}

/// A batch that the broker has accepted. [`QueuedBatch::outcome`] waits for the acknowledgement. A batch that is not
/// pipelined goes to another broker only while its outcome is awaited.
#[must_use = "the outcome says whether the records were appended"]
pub struct QueuedBatch {
    outcome: BoxFuture<'static, Result<Produced, Error>>,
    session: Session,
    metrics: Arc<Metrics>,
}

impl QueuedBatch {
    /// Waits until the batch is acknowledged or has failed.
    ///
    /// # Errors
    /// OUTCOME_UNKNOWN: the records may have been appended. After any other error this attempt appends nothing,
    /// but an earlier one may have: a retry can be refused before the partition has looked at its sequence.
    pub async fn outcome(self) -> Result<Produced, Error> {
        self.outcome
            .await
            .inspect_err(|error| crate::session::count_error(&self.session, &self.metrics, error))
    }
}

impl Inner {
    pub(crate) async fn produce(
        self: &Arc<Self>,
        caller: &Caller,
        produce: Produce,
        when_full: WhenFull,
        confirmed: Option<Confirmed>,
    ) -> Result<QueuedBatch, Error> {
        let Produce { to, batch, acks, expected_next_offset, timeout } = produce;
        let deadline = deadline_after(timeout);
        self.check_running()?;
        let partition = routing::resolve(&self.images.current(), &to)?;
        self.check_user_ids(&caller.session, &partition.topic, &batch)?;
        let transaction = confirmed.map(|it| it.number);
        let provenance =
            Provenance { offer: caller.offer, confirmed_after: confirmed.and_then(|it| it.after) };
        let append = Append {
            partition,
            batch,
            acks,
            expected_next_offset,
            deadline,
            when_full,
            transaction,
            provenance,
        };
        let outcome = self.node.append(caller, append).await?;
        Ok(QueuedBatch { outcome, session: caller.session.clone(), metrics: Arc::clone(&self.metrics) })
    }
}
