//! The calls of front ends whose records come one by one. The broker's publisher joins them into batches.

use super::BrokerSession;
use crate::amqp::keep_topic;
use crate::api::{Error, invalid};
use crate::queue_headers::check_queue_headers_of_batch;
use crate::queueing::{Receipt, publish_run};
use mq_auth::Meter;
use mq_model::access::Operation::Write;
use mq_model::controller::Request;
use mq_model::image::Topic;
use mq_model::queues::{Operation, Peek, Peeked, Recall, Selection};
use mq_node::forward::calls;
use mq_node::{ResolvedPartition, jittered, record_bytes};
use mq_queues::RecordInfo;
use mq_types::batch::{Batch, Record};
use mq_types::{ErrorReason, Offset};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The pause before records are published again that were not confirmed.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The calls of one session for single records.
#[derive(Clone, Copy)]
pub struct PublishCalls<'a> {
    pub(super) client: &'a BrokerSession,
}

impl PublishCalls<'_> {
    /// The topic of this name, which is created if it is missing.
    ///
    /// # Errors
    /// As for [`BrokerSession::change_metadata`].
    pub async fn open_topic(
        self,
        name: &str,
        partition_count: Option<u32>,
        configs: BTreeMap<String, String>,
    ) -> Result<Arc<Topic>, Error> {
        match self.client.topic_or_forbidden(name) {
            Err(error) if error.reason() == ErrorReason::UnknownTopic => {}
            found => return self.client.count_if_error(found),
        }
        let request = Request::CreateTopic {
            name: name.to_owned(),
            topic_id: self.client.new_topic_id(),
            partition_count,
            replication_factor: None,
            configs,
            validate_only: false,
        };
        match Box::pin(self.client.change_metadata(request)).await {
            // Another client has created it, and this broker may not know yet.
            Err(error) if error.reason() == ErrorReason::TopicExists => {
                drop(self.client.node().router.confirmed_image(&self.client.caller).await?);
            }
            created => drop(created?),
        }
        self.client.topic(name)
    }

    /// The partition for the `turn`-th request whose records may go to any. Partitions that cannot have a leader, because
    /// most of their brokers are down, are left out while there are others.
    pub fn keyless_partition(self, topic: &Topic, turn: u32) -> u32 {
        let is_up =
            |broker| broker == self.client.broker_id() || self.client.node().forwarding.is_connected(broker);
        let works = |number: &u32| topic.partitions[*number as usize].assignment.is_mostly_on(is_up);
        let count = topic.partitions.len() as u32;
        let in_turn = turn % count;
        if works(&in_turn) {
            return in_turn;
        }
        let working = Vec::from_iter((0..count).filter(works));
        let round = (turn / count) as usize;
        round.checked_rem(working.len()).map_or(in_turn, |at| working[at])
    }

    /// Queues a record behind all earlier ones of its partition. The front end must not let a client choose headers
    /// that begin with `mq-amqp`: nothing checks their `user_id`.
    ///
    /// # Errors
    /// The client may not write to the topic. The receipt has all other errors.
    pub async fn publish(self, to: &ResolvedPartition, record: &Record) -> Result<Receipt, Error> {
        self.client.charge(Meter::BytesIn, record_bytes(record));
        Ok(self.queue(to, std::slice::from_ref(record)).await?.remove(0))
    }

    /// The same as [`PublishCalls::publish`] for records in a row. Those behind one that is refused at once get no receipt.
    ///
    /// # Errors
    /// As there.
    pub async fn publish_all(
        self,
        to: &ResolvedPartition,
        records: &[Record],
    ) -> Result<Vec<Receipt>, Error> {
        self.client.charge(Meter::BytesIn, records.iter().map(record_bytes).sum());
        let mut receipts = self.queue(to, records).await?;
        while receipts.len() < records.len()
            && receipts.last().is_some_and(|last| !last.is_done() || last.is_stored())
        {
            receipts.extend(publish_run(
                &self.client.parts.queues,
                &self.client.caller,
                to,
                &records[receipts.len()..],
            ));
        }
        Ok(receipts)
    }

    /// Checks the headers for delay, time to live and priority in a batch that its producer has encoded.
    ///
    /// # Errors
    /// A queue would not act on a header as the producer intends, or the batch is too large to be read.
    pub fn check_queue_headers(self, topic: &Topic, batch: &Batch) -> Result<(), Error> {
        check_queue_headers_of_batch(self.client.node(), topic, batch)
    }

    /// Waits until records could be queued, for a front end that is about to decompress some.
    pub async fn wait_for_room(self) {
        self.client.parts.queues.publisher.wait_for_room().await;
    }

    /// Stores records in their order, however long that takes, for a client that cannot be told of a failure. A record
    /// may be stored twice if its partition has no leader for half a minute. A record that is too large, or lacks a
    /// required key, is skipped. Returns the error of the first such record.
    ///
    /// # Errors
    /// The broker stops, or the topic takes no more records of this client. The earlier ones are stored.
    pub async fn store_in_order(
        self,
        to: &ResolvedPartition,
        mut records: &[Record],
    ) -> Result<Option<Error>, Error> {
        let mut skipped = None;
        self.client.charge(Meter::BytesIn, records.iter().map(record_bytes).sum());
        let may_pass = |reason: ErrorReason| reason.is_transient() || reason == ErrorReason::QueueFull;
        while !records.is_empty() {
            // Only one batch is on its way, since a later one could be stored after this one has failed.
            let receipts = match self.queue(to, records).await {
                Err(error) if may_pass(error.reason()) && self.client.node().check_running().is_ok() => {
                    tokio::time::sleep(jittered(RETRY_PAUSE)).await;
                    continue;
                }
                queued => queued?,
            };
            let outcome = receipts[receipts.len() - 1].outcome().await;
            records = &records[receipts.partition_point(Receipt::is_stored)..];
            match self.client.count_if_error(outcome) {
                Err(error) if may_pass(error.reason()) => tokio::time::sleep(jittered(RETRY_PAUSE)).await,
                Err(error @ (Error::BatchTooLarge { .. } | Error::InvalidRequest { field: "key", .. })) => {
                    skipped.get_or_insert(error);
                    records = &records[1..];
                }
                outcome => outcome?,
            }
        }
        Ok(skipped)
    }

    async fn queue(self, to: &ResolvedPartition, records: &[Record]) -> Result<Vec<Receipt>, Error> {
        let queues = &self.client.parts.queues;
        self.client.require_topic(Write, &to.topic.name)?;
        self.client.node().check_running()?;
        keep_topic(self.client.node(), &to.topic).await?;
        queues.publisher.wait_for_room().await;
        Ok(publish_run(queues, &self.client.caller, to, records))
    }

    /// Takes a delayed record back from all queues, also from later ones. `is_meant` says whether the record at this
    /// offset is the one that the client has appended. A recall may be repeated.
    ///
    /// # Errors
    /// There is no such record, it is due already, or the partition has no leader.
    pub async fn recall(
        self,
        from: &ResolvedPartition,
        offset: Offset,
        is_meant: impl FnOnce(&Record) -> bool,
    ) -> Result<(), Error> {
        let (client, node) = (self.client, self.client.node());
        client.require_topic(Write, &from.topic.name)?;
        let bounds = client.bounds(from).await?;
        let location = if offset < bounds.log_start { self.carried_to(from, offset).await? } else { offset };
        let record = match (bounds.log_start..bounds.high_watermark).contains(&location) {
            true => client
                .count_if_error(node.record_reader(&client.caller, from.clone()).read(location.0, 1).await)?,
            false => None,
        };
        let due_ms = record.filter(is_meant).and_then(|record| RecordInfo::of(&record, 0).due_ms);
        let missing = || invalid("offset", format!("{from} has no delayed record at offset {offset}"));
        let recall = Recall { offset: offset.0, due_ms: client.count_if_error(due_ms.ok_or_else(missing))? };
        client
            .call_leader(calls::Queue { partition: from.clone(), request: Operation::Recall(recall).on(0) })
            .await
            .map(drop)
    }

    /// Where a record below the log start is read, if a queue still has it; otherwise its own offset.
    async fn carried_to(self, from: &ResolvedPartition, offset: Offset) -> Result<Offset, Error> {
        for queue in from.topic.queues.values() {
            let peek = Peek { from: offset.0, items_max: 1, selection: Selection::All.into() };
            let call = calls::Queue { partition: from.clone(), request: Operation::Peek(peek).on(queue.id) };
            let peeked = Peeked::try_from(self.client.call_leader(call).await?)?;
            if let Some(item) = peeked.items.first().filter(|item| item.offset == offset.0) {
                return Ok(Offset(item.location));
            }
        }
        Ok(offset)
    }
}
