//! The calls of front ends whose clients send records one by one. The broker joins the records into batches.

use super::BrokerSession;
use crate::amqp::check_user_ids;
use crate::api::Error;
use crate::queueing::{Oversize, Receipt, publish};
use mq_auth::Meter;
use mq_engine::access::Operation::Write;
use mq_node::ResolvedPartition;
use mq_types::Compression;
use mq_types::batch::{BatchBuilder, NewRecord};

/// Appends a client's records. A confirmed record is stored once, behind those published to its partition before.
#[derive(Clone, Copy)]
pub struct Publisher<'a>(&'a BrokerSession);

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
        client.count_if_error(client.permissions().authorize_partition(Write, to))?;
        let size_bytes = batch.size_bytes_with(record);
        if !record.headers.is_empty() && batch.push(record).is_ok() {
            let batch = batch.finish(Compression::None);
            client.count_if_error(check_user_ids(client.node(), client.session(), &to.topic, &batch))?;
        }
        client.wait_for_quota(Meter::BytesIn).await;
        client.charge(Meter::BytesIn, size_bytes);
        client.parts.queues.publisher.wait_for_room().await;
        Ok(publish(&client.parts.queues, &to.topic, to.partition, record, Oversize::Refuse))
    }
}
