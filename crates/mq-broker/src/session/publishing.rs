//! The calls of front ends whose clients send records one by one. The broker joins the records into batches.

use super::BrokerSession;
use crate::api::Error;
use crate::broker::ResolvedPartition;
use crate::queueing::{Oversize, Receipt};
use mq_auth::{Meter, Permission};
use mq_engine::access::Operation::Write;
use mq_engine::controller::Topic;
use mq_types::Compression;
use mq_types::batch::{BatchBuilder, NewRecord};
use std::sync::Arc;

/// Appends a client's records. A confirmed record is stored once, behind those published to its partition before.
#[derive(Clone, Copy)]
pub struct Publisher<'a>(&'a BrokerSession);

/// Proof that a permission to publish was checked.
#[derive(Clone, Copy, Debug)]
pub struct Authorized(());

impl BrokerSession {
    /// The publisher of this client's records.
    pub fn publisher(&self) -> Publisher<'_> {
        Publisher(self)
    }
}

impl Publisher<'_> {
    /// Queues a record, once the client is within its quota and the broker has memory. Charges the quota.
    ///
    /// # Errors
    /// The client may not write to the topic, or the record claims to be from another user.
    pub async fn publish(self, to: &ResolvedPartition, record: &NewRecord<'_>) -> Result<Receipt, Error> {
        let (client, mut batch) = (self.0, BatchBuilder::new());
        client.count_if_error(client.authorize_partition(Write, to))?;
        let size_bytes = batch.size_bytes_with(record);
        if !record.headers.is_empty() && batch.push(record).is_ok() {
            let batch = batch.finish(Compression::None);
            client.count_if_error(client.inner.check_user_ids(client.session(), &to.topic, &batch))?;
        }
        client.wait_for_quota(Meter::BytesIn).await;
        client.charge(Meter::BytesIn, size_bytes);
        self.wait_for_room().await;
        Ok(self.publish_routed(Authorized(()), &to.topic, to.partition, record, Oversize::Refuse))
    }

    /// Checks the permission for a message that a router copies to topics of its own choice, as an exchange does.
    ///
    /// # Errors
    /// The client lacks the permission.
    pub fn authorize(self, permission: Permission<'_>) -> Result<Authorized, Error> {
        self.0.authorize(permission).map(Authorized)
    }

    /// Queues one copy of a routed message. The router waits for room before each copy, and charges the message once.
    pub fn publish_routed(
        self,
        _: Authorized,
        topic: &Arc<Topic>,
        partition: u32,
        record: &NewRecord<'_>,
        oversize: Oversize,
    ) -> Receipt {
        self.0.inner.publish(topic, partition, record, oversize)
    }

    /// Waits while too many bytes are queued. A message that is routed to many queues is as many times as large here.
    pub async fn wait_for_room(self) {
        self.0.inner.queues.publisher.wait_for_room().await;
    }

    /// Whether a caller that cannot wait for room may queue a record.
    pub fn has_reserve(self) -> bool {
        self.0.inner.queues.publisher.has_reserve()
    }

    /// Whether records of any client wait for room on a full disk.
    pub fn is_blocked(self) -> bool {
        self.0.inner.queues.publisher.is_blocked()
    }

    /// Counts a record as discarded if its AMQP queue was full, and has made no dead letter of it.
    pub fn count_if_refused(self, receipt: &Receipt) {
        self.0.inner.count_if_refused(receipt);
    }
}
