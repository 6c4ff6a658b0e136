//! Accepts the batches of clients, charges their quotas and counts their failures. The node takes them to their leaders.

use crate::amqp::{check_user_ids, keep_topic};
use crate::api;
use crate::api::{Error, Produced};
use crate::clients::quotas;
use futures::future::BoxFuture;
use mq_auth::{Meter, Session};
use mq_node::forward::Caller;
use mq_node::{Append, Metrics, Node, TopicPartition, WhenFull, deadline_after, routing};
use mq_types::Offset;
use mq_types::batch::{Batch, CallKeys, Provenance};
use std::sync::Arc;
use std::time::Duration;

/// A coordinator's confirmation of a batch's transaction.
#[derive(Clone, Copy)]
pub(crate) struct Confirmed {
    pub(crate) number: i32,
    /// See [`Provenance::confirmed_after`].
    pub(crate) after: Option<Offset>,
}

/// What the broker itself adds to a client's batch.
#[derive(Default)]
pub(crate) struct Extras {
    pub(crate) confirmed: Option<Confirmed>,
    pub(crate) call_keys: Option<Arc<CallKeys>>,
}

/// A batch to append, as a front end hands it over: the topic is named, and the batch is not validated yet.
#[derive(Debug)]
pub struct Produce {
    /// The partition to append to.
    pub to: TopicPartition,
    /// The batch as the client sent it.
    pub batch: Batch,
    /// When to acknowledge the batch.
    pub acks: api::Acks,
    /// Append only if this is the partition's next offset.
    pub expected_next_offset: Option<Offset>,
    /// The time limit for the whole call; more than a day counts as a day. If there is no room for the batch by then,
    /// the call fails with OVERLOADED. If there is room but no acknowledgement, it fails with OUTCOME_UNKNOWN.
    pub timeout: Duration,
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
            .inspect_err(|error| crate::figures::metrics::count_error(&self.session, &self.metrics, error))
    }

    /// The same as [`QueuedBatch::outcome`], for a caller that counts the error of its whole call.
    pub(crate) fn uncounted_outcome(self) -> BoxFuture<'static, Result<Produced, Error>> {
        self.outcome
    }
}

pub(crate) async fn queue_batch(
    node: &Arc<Node>,
    caller: &Caller,
    produce: Produce,
    when_full: WhenFull,
    Extras { confirmed, call_keys }: Extras,
) -> Result<QueuedBatch, Error> {
    let Produce { to, batch, acks, expected_next_offset, timeout } = produce;
    let deadline = deadline_after(timeout);
    node.check_running()?;
    let partition = routing::resolve(&node.images.current(), &to)?;
    let size_bytes = batch.len_bytes();
    let charge = || quotas::charge(node, &caller.session, Meter::BytesIn, size_bytes);
    check_user_ids(node, &caller.session, &partition.topic, &batch).inspect_err(|_| _ = charge())?;
    // The batches of the broker's publisher mix all protocols, so that has been done before it got their records.
    if &*caller.session.listener != "queues" {
        keep_topic(node, &partition.topic).await?;
    }
    let transaction = confirmed.map(|it| it.number);
    let provenance = Provenance {
        offer: caller.offer,
        waives_default_size_limit: caller.waives_default_size_limit,
        confirmed_after: confirmed.and_then(|it| it.after),
    };
    let append = Append {
        partition,
        batch,
        acks,
        expected_next_offset,
        deadline,
        when_full,
        transaction,
        provenance,
        call_keys,
    };
    let outcome = node.append(caller, append).await;
    // A batch counts once, also if its front end offers it again: to the leader, or for a producer that was forgotten.
    if caller.offer.is_none() && !matches!(outcome, Err(Error::NotLeader { .. })) {
        charge();
    }
    Ok(QueuedBatch { outcome: outcome?, session: caller.session.clone(), metrics: Arc::clone(&node.metrics) })
}
