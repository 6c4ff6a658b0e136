//! How a producer reports the outcome of records. Each batch has one outcome, which its records share.

use std::{
    future::IntoFuture,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU32, Ordering},
    },
};

use futures::future::BoxFuture;
use mq_proto::v1::Durability;
use tokio::sync::watch;

use super::owners::Caller;
use crate::error::ClientError;

/// The acknowledgement of one record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ack {
    /// The partition.
    pub partition: i32,
    /// The record's offset; -1 with `Acks::None`.
    pub offset: i64,
    /// How durable the record was when the broker responded.
    pub durability: Durability,
}

/// The acknowledgement of one batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchAck {
    /// The partition.
    pub partition: i32,
    /// The offset of the first record; -1 with `Acks::None`. The other records follow without gaps.
    pub base_offset: i64,
    /// The number of records in the batch.
    pub record_count: u32,
    /// How durable the batch was when the broker responded.
    pub durability: Durability,
}

/// The outcome of a batch; `None` while the batch waits or is in flight.
pub(super) type Outcome = Option<Result<BatchAck, ClientError>>;

/// The outcome of one record, to be awaited. The record is sent even if this is dropped.
#[derive(Debug)]
#[must_use = "whether the record was stored is known only by awaiting this"]
pub struct Delivery {
    batch: BatchDelivery,
    index: u32,
}

/// The outcome of one batch, to be awaited. The batch is sent even if this is dropped.
#[derive(Debug)]
#[must_use = "whether the batch was stored is known only by awaiting this"]
pub struct BatchDelivery {
    batch: WatchedBatch,
    /// Whether the application has got the outcome.
    is_seen: bool,
}

/// The interest of one sender in the deliveries of its records in one batch.
#[derive(Debug)]
pub(super) struct Share {
    /// `None`: the sender is a handler.
    caller: Option<Caller>,
    /// How many deliveries the sender has not begun to await.
    unawaited_count: AtomicU32,
    /// Whether a delivery was dropped before it gave its outcome.
    is_abandoned: AtomicBool,
}

impl Share {
    /// A share with one delivery.
    pub(super) fn new(caller: Option<Caller>) -> Share {
        Share { caller, unawaited_count: AtomicU32::new(1), is_abandoned: AtomicBool::new(false) }
    }

    /// Counts a further delivery, if it is certain to have the same sender.
    pub(super) fn try_join(&self, caller: Option<Caller>) -> bool {
        let is_same = caller.is_some() && caller == self.caller;
        if is_same {
            self.unawaited_count.fetch_add(1, Ordering::Relaxed);
        }
        is_same
    }
}

/// A sender's share of a batch, seen without awaiting it.
#[derive(Clone, Debug)]
pub(super) struct WatchedBatch {
    outcome: watch::Receiver<Outcome>,
    share: Arc<Share>,
    /// The broker that error messages name.
    endpoint: Arc<str>,
}

impl WatchedBatch {
    pub(super) fn caller(&self) -> Option<Caller> {
        self.share.caller
    }

    pub(super) fn is_same(&self, other: &WatchedBatch) -> bool {
        Arc::ptr_eq(&self.share, &other.share)
    }

    fn outcome(&self) -> Outcome {
        // The sender resolves every batch. Only if its runtime is shutting down, it may end before.
        let has_sender_ended = self.outcome.has_changed().is_err();
        let lost = || ClientError::Transport {
            endpoint: self.endpoint.to_string(),
            code: tonic::Code::Cancelled,
            message: "the producer was stopped before the response came".to_owned(),
        };
        self.outcome.borrow().clone().or_else(|| has_sender_ended.then(|| Err(lost())))
    }

    pub(super) fn has_outcome(&self) -> bool {
        self.outcome.has_changed().is_err() || self.outcome.borrow().is_some()
    }

    /// Waits for the outcome, which does not count as the sender having seen it.
    pub(super) async fn wait_for_outcome(&mut self) -> Result<BatchAck, ClientError> {
        let _ = self.outcome.wait_for(Option::is_some).await;
        self.outcome().expect("the batch has an outcome, or its sender has ended")
    }

    /// The batch's error, unless the sender awaits all its deliveries and so knows of it.
    pub(super) fn unobserved_failure(&self) -> Option<ClientError> {
        let is_awaited = self.share.unawaited_count.load(Ordering::Relaxed) == 0;
        if is_awaited && !self.share.is_abandoned.load(Ordering::Relaxed) {
            return None;
        }
        self.outcome()?.err()
    }

    /// Whether the batch has failed, and the sender can no longer learn that from its deliveries.
    pub(super) fn is_abandoned_failure(&self) -> bool {
        self.share.is_abandoned.load(Ordering::Relaxed) && matches!(*self.outcome.borrow(), Some(Err(_)))
    }
}

impl Delivery {
    /// The outcome of the record at `index` of a batch.
    pub(super) fn new(batch: BatchDelivery, index: u32) -> Delivery {
        Delivery { batch, index }
    }

    pub(super) fn watch(&self) -> WatchedBatch {
        self.batch.watch()
    }
}

impl BatchDelivery {
    /// `share` has already counted this delivery.
    pub(super) fn new(
        outcome: watch::Receiver<Outcome>,
        share: Arc<Share>,
        endpoint: Arc<str>,
    ) -> BatchDelivery {
        BatchDelivery { batch: WatchedBatch { outcome, share, endpoint }, is_seen: false }
    }

    pub(super) fn watch(&self) -> WatchedBatch {
        self.batch.clone()
    }

    async fn see_outcome(&mut self) -> Result<BatchAck, ClientError> {
        let outcome = self.batch.wait_for_outcome().await;
        self.is_seen = true;
        outcome
    }

    /// The outcome of a batch that was refused before it was sent.
    pub(super) fn failed(error: ClientError, share: Arc<Share>, endpoint: Arc<str>) -> BatchDelivery {
        BatchDelivery::new(watch::channel(Some(Err(error))).1, share, endpoint)
    }
}

impl Drop for BatchDelivery {
    fn drop(&mut self) {
        if !self.is_seen {
            self.batch.share.is_abandoned.store(true, Ordering::Relaxed);
        }
    }
}

impl IntoFuture for Delivery {
    type Output = Result<Ack, ClientError>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        let Delivery { batch, index } = self;
        let outcome = batch.into_future();
        Box::pin(async move {
            let BatchAck { partition, base_offset, durability, record_count } = outcome.await?;
            assert!(index < record_count, "record {index} of a batch of {record_count}");
            let offset = if base_offset < 0 { -1 } else { base_offset + i64::from(index) };
            Ok(Ack { partition, offset, durability })
        })
    }
}

impl IntoFuture for BatchDelivery {
    type Output = Result<BatchAck, ClientError>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(mut self) -> Self::IntoFuture {
        self.batch.share.unawaited_count.fetch_sub(1, Ordering::Relaxed);
        Box::pin(async move { self.see_outcome().await })
    }
}
