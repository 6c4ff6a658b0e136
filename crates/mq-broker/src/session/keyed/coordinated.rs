//! Carries out a call whose key a coordinator keeps, by the steps of an [`Attempt`]: an atomic call, or one from before level 16.

use super::{BrokerSession, named};
use crate::amqp::check_user_ids;
use crate::api::{Acks, Error, RETRY_SOON_MS};
use crate::broker::Parts;
use crate::keyed::layout::{BatchRecords, Layout};
use crate::keyed::{KeyedAnswer, KeyedProduce, fingerprint};
use crate::produce::{Confirmed, Extras, Produce, queue_batch};
use futures::FutureExt;
use futures::future::{BoxFuture, OptionFuture, join_all};
use mq_groups::client::attempt::{Append, Attempt, Call, Step, Stored, Writes, Written};
use mq_model::config::TopicConfig;
use mq_model::groups::keys::{Claim, KeyId, Plan, PlannedBatch, Route};
use mq_model::groups::{self, Action, Reply};
use mq_model::image::Image;
use mq_model::keys::PARTITION_KEYS;
use mq_node::forward::Caller;
use mq_node::{ResolvedPartition, TopicPartition, WhenFull, routing, wall_ms};
use mq_types::batch::TransactionPart;
use mq_types::{Batch, Offset, PartitionId, QuorumId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Finishes a call that has begun below level 16; `None`: its coordinator does not have the key, and will not accept it.
pub(super) async fn resume(
    client: &BrokerSession,
    call: &KeyedProduce,
    key: KeyId,
) -> Result<Option<KeyedAnswer>, Error> {
    let name = key.name();
    let coordinator = || client.node().images.current().coordinator_of(&name);
    if coordinator().is_some_and(|quorum| client.parts.drained.has_coordinator(quorum)) {
        return Ok(None);
    }

    let (digest, former_digest) = (fingerprint::digest(call), Some(fingerprint::former_digest(call)));
    let claim = Claim { key, digest, former_digest, closes_table: true, ..Claim::default() };
    let request = Action::Claim(Box::new(claim)).on(&name);
    let Reply::Key(status) = client.parts.coordinators.call_group(&client.caller, request).await? else {
        return Err(Error::WRONG_REPLY);
    };
    if let Some(quorum) = coordinator().filter(|_| status.is_drained) {
        client.parts.drained.add_coordinator(quorum);
    }
    if status.call.is_none() && status.ending.is_none() {
        return Ok(None);
    }

    let problem = "an earlier attempt with this key has just given up".to_owned();
    let no_plan = Err(Error::Overloaded { problem, retry_after_ms: RETRY_SOON_MS });
    Run::new(client, call).store(key, no_plan).await.map(Some)
}

/// One attempt at this broker.
pub(super) struct Run<'call> {
    client: &'call BrokerSession,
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
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            runtime.spawn(Arc::clone(&self.parts.transactions).settle(self.caller.clone(), request));
        }
    }
}

impl<'call> Run<'call> {
    pub(super) fn new(client: &'call BrokerSession, call: &'call KeyedProduce) -> Run<'call> {
        Run { client, call, layout: Layout::new(call), high_watermarks: BTreeMap::new(), queued_bytes: 0 }
    }

    /// The plan that holds if this is the first attempt. `turn` selects the partition of each topic's keyless records.
    pub(super) fn plan(&mut self, turn: u32) -> Result<Plan, Error> {
        let image = self.client.node().images.current();
        let mut topics = Vec::new();
        let mut routes = Vec::new();
        for name in &self.call.topics {
            let topic = routing::resolve(&image, &named(name, 0))?.topic;
            let keyless = self.client.publishing().keyless_partition(&topic, turn);
            routes.push(Route {
                keyless: groups::TopicPartition::new(topic.id, PartitionId(keyless)),
                partition_count: topic.partitions.len() as u32,
            });
            topics.push(topic);
        }
        self.layout.plan(&topics, &routes)
    }

    /// Stores the call by itself. See [`Call::plan`].
    pub(super) async fn store(mut self, key: KeyId, plan: Result<Plan, Error>) -> Result<KeyedAnswer, Error> {
        let former_digest = fingerprint::former_digest(self.call);
        let has_level = self.client.node().images.current().has(PARTITION_KEYS);
        let digest = if has_level { fingerprint::digest(self.call) } else { former_digest };
        let call = Call {
            key,
            digest,
            former_digest: Some(former_digest).filter(|former| *former != digest),
            plan,
            is_atomic: self.call.is_atomic,
            commit: self.call.commit.clone(),
            members: Vec::new(),
        };

        let stored = self.take_steps(call).await;
        self.client.count_unstored(self.call.payload_bytes().saturating_sub(self.queued_bytes));
        self.answer(stored?).await
    }

    pub(super) async fn take_steps(&mut self, mut call: Call) -> Result<Stored, Error> {
        if let Ok(plan) = &call.plan
            && let Err(error) = self.prepare(plan).await
        {
            call.plan = Err(error);
        }

        let caller = self.client.caller.clone();
        let (attempt, mut step) = Attempt::begin(call);
        let mut settling = Settling { attempt, parts: Arc::clone(&self.client.parts), caller };
        let Settling { attempt, parts, caller } = &mut settling;
        loop {
            step = match step {
                Step::NewProducerId => {
                    attempt.producer_id_given(Box::pin(parts.producer_ids.new_producer_id(caller)).await)
                }
                Step::Ask(request) => {
                    attempt.coordinator_replied(parts.coordinators.call_group(caller, *request).await)
                }
                Step::Write(writes) => attempt.written(self.write(*writes).await),
                Step::Finish(ending) if attempt.is_stored() => {
                    Arc::clone(&parts.transactions).write_markers(caller.clone(), ending).await;
                    attempt.finished(Ok(()))
                }
                Step::Finish(ending) => {
                    attempt.finished(Box::pin(parts.transactions.finish(caller, &ending)).await)
                }
                Step::Respond(stored) => return stored,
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

    /// Does what must precede the claim of this attempt's own plan.
    async fn prepare(&mut self, plan: &Plan) -> Result<(), Error> {
        self.layout.follow(&plan.routes);
        if self.call.is_atomic {
            let image = self.client.node().images.current();
            let partitions = plan.batches.iter().map(|batch| self.resolve(&image, plan, batch));
            let partitions = partitions.collect::<Result<Vec<_>, _>>()?;
            self.high_watermarks = Box::pin(self.client.transactions().high_watermarks(&partitions)).await;
        }
        Ok(())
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
        let mut batch = records.build(Some(append.identity), compression, now_ms)?;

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

        let queued = queue_batch(
            self.client.node(),
            &self.client.caller,
            produce,
            WhenFull::Refuse,
            Extras { confirmed, call_keys: None },
        )
        .await?;
        queued.uncounted_outcome().await?.base_offset.ok_or(Error::WRONG_REPLY)
    }
}
