//! Carries out a call with an idempotency key: checks its permissions, and takes the steps of an [`Attempt`].

use super::BrokerSession;
use crate::amqp::check_user_ids;
use crate::api::{Acks, Error, invalid};
use crate::broker::Parts;
use crate::keyed::layout::{BatchRecords, Layout};
use crate::keyed::{KeyedAnswer, KeyedProduce, SentRecord, fingerprint};
use crate::produce::{Confirmed, Produce, queue_batch};
use futures::FutureExt;
use futures::future::{BoxFuture, OptionFuture, join_all};
use mq_groups::client::attempt::{Append, Attempt, Call, Step, Stored, Writes, Written};
use mq_model::access::Operation::Write;
use mq_model::config::TopicConfig;
use mq_model::groups;
use mq_model::groups::keys::{KeyId, Plan, PlannedBatch, Route};
use mq_model::image::Image;
use mq_node::forward::Caller;
use mq_node::{ResolvedPartition, TopicPartition, WhenFull, routing, wall_ms};
use mq_types::batch::TransactionPart;
use mq_types::{Batch, Offset, PartitionId, QuorumId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The calls of one session that have an idempotency key.
#[derive(Clone, Copy)]
pub struct KeyedCalls<'a> {
    pub(super) client: &'a BrokerSession,
}

impl<'a> KeyedCalls<'a> {
    /// Stores records once for their idempotency key. The future may be dropped, which leaves the outcome unknown.
    ///
    /// # Errors
    /// The call is not valid, its key is that of other records, or a partition or a coordinator has failed. An error speaks
    /// only of this attempt.
    pub fn produce(self, call: &'a KeyedProduce) -> BoxFuture<'a, Result<KeyedAnswer, Error>> {
        async move {
            let mut run = Run {
                client: self.client.with_forwarding(),
                call,
                layout: Layout::new(call),
                high_watermarks: BTreeMap::new(),
                queued_bytes: 0,
            };
            let answer = run.run().await;

            let sent_bytes: usize = call.records.iter().map(SentRecord::payload_bytes).sum();
            self.client.count_unstored(sent_bytes.saturating_sub(run.queued_bytes));
            self.client.count_if_error(answer)
        }
        .boxed()
    }
}

/// One attempt at this broker.
struct Run<'call> {
    client: BrokerSession,
    call: &'call KeyedProduce,
    layout: Layout<'call>,
    /// For an atomic call, from before its first claim. See [`Confirmed::after`].
    high_watermarks: BTreeMap<QuorumId, Offset>,
    /// The size of the batches, which count for the user's quota by themselves.
    queued_bytes: usize,
}

/// A batch that is ready to be sent.
struct Built {
    /// See [`Append::batch`].
    index: usize,
    partition: ResolvedPartition,
    batch: Batch,
}

/// Sends the last request of an attempt, however that ends.
struct Settling {
    attempt: Attempt,
    parts: Arc<Parts>,
    caller: Caller,
}

impl Drop for Settling {
    fn drop(&mut self) {
        if let Some(request) = self.attempt.last_request()
            && let Some(request) = self.parts.claims.defer(request)
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            runtime.spawn(Arc::clone(&self.parts.transactions).settle(self.caller.clone(), request));
        }
    }
}

impl Run<'_> {
    async fn run(&mut self) -> Result<KeyedAnswer, Error> {
        self.check()?;
        let user = self.client.session().logged_in_user().unwrap_or_default();
        let key = fingerprint::key_id(user, self.call)?;
        let digest = fingerprint::digest(self.call, &self.client.node().images.current());
        let call = Call {
            key,
            digest,
            plan: self.plan(key).await,
            is_atomic: self.call.is_atomic,
            commit: self.call.commit.clone(),
        };

        let caller = self.client.caller.clone();
        let (attempt, mut step) = Attempt::begin(call);
        let mut settling = Settling { attempt, parts: Arc::clone(&self.client.parts), caller };
        let Settling { attempt, parts, caller } = &mut settling;
        loop {
            step = match step {
                Step::NewProducerId => {
                    attempt.producer_id_given(Box::pin(parts.producer_ids.new_producer_id(caller)).await)
                }
                Step::Ask(request) => attempt.coordinator_replied(parts.claims.ask(caller, *request).await),
                Step::Write(writes) => attempt.written(self.write(*writes).await),
                Step::Finish(ending) => {
                    attempt.finished(Box::pin(parts.transactions.finish(caller, &ending)).await)
                }
                Step::Respond(stored) => return self.answer(stored?).await,
            };
        }
    }

    /// A repeat is refused if its topic was created again. Its client would take the records for stored in the new one.
    async fn answer(&mut self, Stored { plan, is_repeat }: Stored) -> Result<KeyedAnswer, Error> {
        if self.layout.follow(&plan.routes) {
            let image = self.confirmed_image().await?;
            for batch in &plan.batches {
                self.resolve(&image, &plan, batch)?;
            }
        }
        Ok(KeyedAnswer { places: self.layout.places(&plan)?, is_repeat })
    }

    /// Boxed, like all that a first attempt with one batch does not need. Many calls wait at a time, and their futures
    /// compete for the processor's cache.
    fn confirmed_image(&self) -> BoxFuture<'_, Result<Arc<Image>, Error>> {
        self.client.node().router.confirmed_image(&self.client.caller).boxed()
    }

    /// A repeat needs the same permissions as the first attempt, although it may write nothing.
    fn check(&self) -> Result<(), Error> {
        let KeyedProduce { topics, records, commit, is_atomic, .. } = self.call;
        assert!(*is_atomic || commit.is_none(), "only an atomic call has offsets");
        if records.is_empty() && commit.as_ref().is_none_or(|commit| commit.offsets.is_empty()) {
            return Err(invalid("records", "there are none, so the call would store nothing"));
        }

        let permissions = self.client.permissions();
        for topic in topics {
            permissions.authorize_named(Write, &named(topic, 0))?;
        }
        if let Some(commit) = commit {
            permissions.authorize_commit(commit)?;
        }

        self.client.node().check_running()?;
        let image = self.client.node().images.current();
        if !image.is_known() {
            return Err(mq_node::NO_LEADER);
        }
        Ok(())
    }

    /// The plan that holds if this is the first attempt.
    async fn plan(&mut self, key: KeyId) -> Result<Plan, Error> {
        let image = self.client.node().images.current();
        let mut topics = Vec::new();
        let mut routes = Vec::new();
        for name in &self.call.topics {
            let topic = routing::resolve(&image, &named(name, 0))?.topic;
            let keyless = self.client.publishing().keyless_partition(&topic, key.low as u32);
            routes.push(Route {
                keyless: groups::TopicPartition::new(topic.id, PartitionId(keyless)),
                partition_count: topic.partitions.len() as u32,
            });
            topics.push(topic);
        }
        let plan = self.layout.plan(&topics, &routes)?;

        if self.call.is_atomic {
            let partitions = plan.batches.iter().map(|batch| self.resolve(&image, &plan, batch));
            let partitions = partitions.collect::<Result<Vec<_>, _>>()?;
            self.high_watermarks = Box::pin(self.client.transactions().high_watermarks(&partitions)).await;
        }
        Ok(plan)
    }

    /// By the topic's id too, so that a repeat does not go to a new topic of the same name.
    fn resolve(&self, image: &Image, plan: &Plan, batch: &PlannedBatch) -> Result<ResolvedPartition, Error> {
        let to = named(&self.call.topics[batch.route as usize], batch.partition);
        routing::resolve(image, &TopicPartition { topic_id: Some(plan.partition_of(batch).topic()), ..to })
    }

    async fn write(&mut self, writes: Writes) -> Written {
        let mut built = match self.build_all(&writes).await {
            Ok(built) => built,
            Err(error) => return Written::refused(&writes, &error),
        };
        self.queued_bytes += built.iter().flatten().map(|built| built.batch.len_bytes()).sum::<usize>();

        if built.len() == 1 && writes.stage.is_none() {
            return Written {
                batches: self.append_in_order(built.remove(0), writes.transaction).await,
                staged: None,
            };
        }
        Box::pin(self.write_concurrently(built, writes)).await
    }

    async fn write_concurrently(
        &self,
        built: Vec<Vec<Built>>,
        Writes { transaction, stage, .. }: Writes,
    ) -> Written {
        let appends =
            Vec::from_iter(built.into_iter().map(|batches| self.append_in_order(batches, transaction)));
        let stage = stage.map(|request| self.client.groups().ask_coordinator(request));
        let (batches, staged) =
            tokio::join!(self.client.gather_batches(join_all(appends)), OptionFuture::from(stage));
        Written { batches: batches.into_iter().flatten().collect(), staged }
    }

    /// Builds all batches before the first is sent, so that bad input stores nothing.
    async fn build_all(&mut self, writes: &Writes) -> Result<Vec<Vec<Built>>, Error> {
        // The broker of an earlier attempt may have seen partitions that this one has not.
        let image = if self.layout.follow(&writes.plan.routes) {
            self.confirmed_image().await?
        } else {
            self.client.node().images.current()
        };

        let records = self.layout.batches(&writes.plan)?;
        let now_ms = wall_ms();
        let build = |append: &Append| self.build(&image, writes, *append, &records[append.batch], now_ms);
        writes.partitions.iter().map(|appends| appends.iter().map(build).collect()).collect()
    }

    fn build(
        &self,
        image: &Image,
        writes: &Writes,
        append: Append,
        records: &BatchRecords<'_>,
        now_ms: i64,
    ) -> Result<Built, Error> {
        let partition = self.resolve(image, &writes.plan, &writes.plan.batches[append.batch])?;
        let config = TopicConfig::of(&partition.topic);
        let compression = self.call.compression.or(config.compression).unwrap_or_default();
        let mut batch = records.build(append.identity, compression, now_ms)?;

        if writes.transaction.is_some() {
            batch = batch.into_part(TransactionPart::Records);
        } else if writes.plan.batches.len() > 1 && records.has_headers_or_timestamps() {
            // Its leader would refuse it only when other batches are stored.
            self.client.node().validate_and_compress(&batch, &config, None)?;
            check_user_ids(self.client.node(), self.client.session(), &partition.topic, &batch)?;
        }
        Ok(Built { index: append.batch, partition, batch })
    }

    /// Appends the batches of one partition, up to the first that fails.
    async fn append_in_order(
        &self,
        batches: Vec<Built>,
        transaction: Option<i32>,
    ) -> Vec<(usize, Result<Offset, Error>)> {
        let mut outcomes = Vec::new();
        for built in batches {
            let index = built.index;
            let outcome = self.append(built, transaction).await;
            let has_failed = outcome.is_err();
            outcomes.push((index, outcome));
            if has_failed {
                break;
            }
        }
        outcomes
    }

    async fn append(
        &self,
        Built { partition, batch, .. }: Built,
        transaction: Option<i32>,
    ) -> Result<Offset, Error> {
        let after = Some(self.high_watermarks.get(&partition.quorum).copied().unwrap_or_default());
        let confirmed = transaction.map(|number| Confirmed { number, after });
        let to = TopicPartition {
            topic_id: Some(partition.topic.id),
            ..named(&partition.topic.name, partition.partition)
        };
        let produce = Produce {
            to,
            batch,
            acks: Acks::Majority,
            expected_next_offset: None,
            timeout: self.call.timeout,
        };

        let queued =
            queue_batch(self.client.node(), &self.client.caller, produce, WhenFull::Refuse, confirmed)
                .await?;
        queued.uncounted_outcome().await?.base_offset.ok_or(Error::WRONG_REPLY)
    }
}

fn named(topic: &str, partition: u32) -> TopicPartition {
    TopicPartition { topic: topic.to_owned(), partition: partition.into(), topic_id: None }
}
