//! How a producer reports the outcome of records. Each batch has one outcome, which its records share.

use std::{
    future::IntoFuture,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
};

use futures::future::BoxFuture;
use mq_proto::v1::Durability;
use tokio::sync::watch;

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
    outcome: watch::Receiver<Outcome>,
    /// How many deliveries of the batch the application has not awaited.
    unawaited_count: Arc<AtomicU32>,
    endpoint: Arc<str>,
}

/// A batch for which a consumer's commit waits.
#[derive(Clone, Debug)]
pub(super) struct WatchedBatch {
    outcome: watch::Receiver<Outcome>,
    unawaited_count: Arc<AtomicU32>,
}

impl WatchedBatch {
    pub(super) fn has_outcome(&self) -> bool {
        self.outcome.borrow().is_some()
    }

    pub(super) async fn wait_for_outcome(&mut self) {
        // Only a runtime that shuts down ends a producer's task early, and the consumer ends with it.
        if self.outcome.wait_for(Option::is_some).await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// The batch's error, unless the application has awaited all its deliveries and so knows of it.
    pub(super) fn unobserved_failure(&self) -> Option<ClientError> {
        if self.unawaited_count.load(Ordering::Relaxed) == 0 {
            return None;
        }
        self.outcome.borrow().as_ref()?.as_ref().err().cloned()
    }
}

impl Delivery {
    /// The outcome of the record at `index` of a batch.
    pub(super) fn new(batch: BatchDelivery, index: u32) -> Delivery {
        Delivery { batch, index }
    }
}

impl BatchDelivery {
    /// `endpoint` is the broker that error messages name.
    pub(super) fn new(
        outcome: watch::Receiver<Outcome>,
        unawaited_count: Arc<AtomicU32>,
        endpoint: Arc<str>,
    ) -> BatchDelivery {
        unawaited_count.fetch_add(1, Ordering::Relaxed);
        BatchDelivery { outcome, unawaited_count, endpoint }
    }

    /// A view of the batch that does not count as one of the application's deliveries.
    pub(super) fn watch(&self) -> WatchedBatch {
        WatchedBatch { outcome: self.outcome.clone(), unawaited_count: Arc::clone(&self.unawaited_count) }
    }

    /// The outcome of a batch that was refused before it was sent.
    pub(super) fn failed(error: ClientError, endpoint: Arc<str>) -> BatchDelivery {
        BatchDelivery::new(watch::channel(Some(Err(error))).1, Arc::default(), endpoint)
    }
}

impl IntoFuture for Delivery {
    type Output = Result<Ack, ClientError>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let BatchAck { partition, base_offset, durability, record_count } = self.batch.await?;
            assert!(self.index < record_count, "record {} of a batch of {record_count}", self.index);
            let offset = if base_offset < 0 { -1 } else { base_offset + i64::from(self.index) };
            Ok(Ack { partition, offset, durability })
        })
    }
}

impl IntoFuture for BatchDelivery {
    type Output = Result<BatchAck, ClientError>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(mut self) -> Self::IntoFuture {
        self.unawaited_count.fetch_sub(1, Ordering::Relaxed);
        Box::pin(async move {
            // The sender resolves every batch. Only if the runtime is shutting down, the sender may end before.
            let lost = || ClientError::Transport {
                endpoint: self.endpoint.to_string(),
                code: tonic::Code::Cancelled,
                message: "the producer was stopped before the response came".to_owned(),
            };
            let outcome = self.outcome.wait_for(Option::is_some).await.map_err(|_| lost())?;
            outcome.clone().unwrap_or_else(|| Err(lost()))
        })
    }
}
