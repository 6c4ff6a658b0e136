//! Carries out calls whose keys partitions keep, by the rounds of a [`Placing`]. The calls of one topic share their requests.

use super::{BrokerSession, KeyedOutcomes, named};
use crate::amqp::check_user_ids;
use crate::api::{Acks, Error, RETRY_SOON_MS, invalid};
use crate::keyed::layout::{Layout, check_record};
use crate::keyed::{KeyedProduce, SentRecord, fingerprint};
use crate::produce::{Extras, Produce, queue_batch};
use futures::future::join_all;
use mq_model::config::TopicConfig;
use mq_model::groups;
use mq_model::groups::keys::{KeyId, Route};
use mq_model::image::{Image, Topic};
use mq_model::keys::FoundKeys;
use mq_model::keys::placing::{Placing, Target};
use mq_node::forward::calls::FindKeys;
use mq_node::{ResolvedPartition, TopicPartition, WhenFull, deadline_after, routing, wall_ms};
use mq_types::batch::{BatchBuilder, CallKey, CallKeys};
use mq_types::partitioner::routing_hash;
use mq_types::{Compression, ErrorReason, Offset, PartitionId, QuorumId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::time::Instant;

/// Calls with the same lane can share their batches: a partition, and the number of a compression.
pub(super) type Lane = (QuorumId, Option<u8>);

/// A topic, with what its calls need of it.
pub(super) struct Destination {
    topic: Arc<Topic>,
    config: TopicConfig,
    /// All numbers of partitions that the topic has had, ascending.
    counts: Vec<u32>,
}

impl Destination {
    pub(super) fn find(image: &Image, to: &TopicPartition) -> Result<Destination, Error> {
        let topic = routing::resolve(image, to)?.topic;
        let counts =
            topic.earlier_partition_counts.iter().copied().chain([topic.partitions.len() as u32]).collect();
        Ok(Destination { config: TopicConfig::of(&topic), counts, topic })
    }

    fn partition_count(&self) -> u32 {
        self.topic.partitions.len() as u32
    }

    fn quorum(&self, partition: u32) -> QuorumId {
        self.topic.partitions[partition as usize].quorum
    }

    /// With the topic's id, so that a late batch does not go to a new topic of the same name.
    fn name(&self, partition: u32) -> TopicPartition {
        TopicPartition { topic_id: Some(self.topic.id), ..named(&self.topic.name, partition) }
    }

    /// A topic that has never grown needs no fence, and is spared its entry.
    fn fence(&self) -> u32 {
        if self.counts.len() > 1 { self.partition_count() } else { 0 }
    }
}

/// A valid call.
pub(super) struct Once {
    pub(super) number: usize,
    pub(super) key: KeyId,
    pub(super) call: KeyedProduce,
    /// The partition of all records; `None`: they have several.
    partition: Option<u32>,
    placing: Placing,
    /// Whether a shared batch was refused, for which any of its calls may be to blame.
    is_alone: bool,
}

impl Once {
    /// Refuses what the partitions would refuse for good, so that bad input stores nothing.
    pub(super) fn new(
        client: &BrokerSession,
        to: &Destination,
        number: usize,
        key: KeyId,
        call: KeyedProduce,
    ) -> Result<Once, Error> {
        let target = |record: &SentRecord| match (record.partition, &record.key) {
            (Some(partition), _) => Target::Partition(partition),
            (None, Some(record_key)) => Target::Hash(routing_hash(record_key)),
            (None, None) => Target::of_keyless(key),
        };
        let targets = Vec::from_iter(call.records.iter().map(target));
        let partition_of = |target: &Target| target.partition(to.partition_count());
        let first = partition_of(&targets[0]);

        match &call.records[..] {
            [record] if first < to.partition_count() => drop(check_record(record, &to.config)?),
            _ => check_batches(client, to, key, &call)?,
        }
        let partition = targets.iter().all(|target| partition_of(target) == first).then_some(first);
        let placing = Placing::new(key, fingerprint::digest(&call) as u32, targets);
        Ok(Once { number, key, call, partition, placing, is_alone: false })
    }

    pub(super) fn lane(&self, to: &Destination) -> Option<Lane> {
        Some((to.quorum(self.partition?), self.call.compression.map(Compression::number)))
    }
}

fn check_batches(
    client: &BrokerSession,
    to: &Destination,
    key: KeyId,
    call: &KeyedProduce,
) -> Result<(), Error> {
    let partition_count = to.partition_count();
    let keyless = PartitionId(Target::of_keyless(key).partition(partition_count));
    let route = Route { keyless: groups::TopicPartition::new(to.topic.id, keyless), partition_count };
    let mut layout = Layout::new(call);
    let plan = layout.plan(std::slice::from_ref(&to.topic), &[route])?;
    if plan.batches.len() == 1 {
        return Ok(());
    }

    // A leader would refuse these only when other batches are stored.
    for records in layout.batches(&plan)?.iter().filter(|records| records.has_headers_or_timestamps()) {
        let batch = records.build(None, Compression::None, wall_ms())?;
        client.node().validate_and_compress(&batch, &to.config, None)?;
        check_user_ids(client.node(), client.session(), &to.topic, &batch)?;
    }
    Ok(())
}

/// A batch or a lookup for one partition.
#[derive(Default)]
struct Request {
    /// The indexes of the call and of its part, for each of `keys`.
    parts: Vec<(usize, usize)>,
    keys: Vec<CallKey>,
    partition_count: u32,
    /// Empty for a lookup.
    records: BatchBuilder,
}

/// What sets the requests of a round apart.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct RequestKind {
    partition: u32,
    is_lookup: bool,
    only_call: Option<usize>,
}

enum Reply {
    Stored(Offset),
    Found(FoundKeys),
}

/// Calls for the same topic, with the same compression and timeout.
struct Together {
    client: BrokerSession,
    to: Arc<Destination>,
    calls: Vec<Once>,
    deadline: Instant,
    /// The size of the batches, which count for the user's quota by themselves.
    queued_bytes: usize,
    /// Whether a partition has known a key. The calls may then have that key twice.
    has_collided: bool,
}

/// Stores calls that [can share batches](Once::lane), or a single call.
pub(super) async fn store_together(
    client: BrokerSession,
    to: Arc<Destination>,
    calls: Vec<Once>,
) -> KeyedOutcomes {
    let deadline = deadline_after(calls[0].call.timeout);
    let mut together = Together { client, to, calls, deadline, queued_bytes: 0, has_collided: false };
    while together.advance() {
        together.run_round().await;
    }

    let Together { client, calls, queued_bytes, .. } = together;
    let sent_bytes: usize = calls.iter().map(|once| once.call.payload_bytes()).sum();
    client.count_unstored(sent_bytes.saturating_sub(queued_bytes));
    calls.into_iter().map(|once| (once.number, client.count_if_error(once.placing.finish()))).collect()
}

impl Together {
    /// Returns whether any call needs another round.
    fn advance(&mut self) -> bool {
        let lowest_count =
            |partition| self.client.parts.drained.lowest_partition_count(self.to.quorum(partition));
        let mut is_open = false;
        for once in &mut self.calls {
            is_open |= once.placing.advance(&self.to.counts, lowest_count);
        }
        is_open
    }

    async fn run_round(&mut self) {
        let mut requests = self.form_requests();
        self.queued_bytes += requests.values().map(|request| request.records.size_bytes()).sum::<usize>();

        let replies = if requests.len() == 1 {
            let (kind, request) = requests.iter_mut().next().expect("there is one");
            vec![self.send(*kind, request).await]
        } else {
            let sends = requests.iter_mut().map(|(kind, request)| self.send(*kind, request));
            Box::pin(self.client.gather_batches(join_all(sends))).await
        };

        let fence = self.to.fence();
        for ((kind, request), reply) in requests.into_iter().zip(replies) {
            match reply {
                Ok(Reply::Stored(base_offset)) => self.note_stored(&request, base_offset),
                Ok(Reply::Found(found)) => self.note_found(kind.partition, &request, found, fence),
                Err(error) => Box::pin(self.note_refusal(&request, error)).await,
            }
        }
    }

    fn form_requests(&mut self) -> BTreeMap<RequestKind, Request> {
        let (now_ms, max_bytes) = (wall_ms(), self.to.config.max_message_bytes as usize);
        let mut requests = BTreeMap::<RequestKind, Request>::new();
        let mut batched = BTreeSet::new();

        for (index, Once { call, placing, is_alone, .. }) in self.calls.iter_mut().enumerate() {
            for at in 0..placing.parts().len() {
                let (part, mut key) = (&placing.parts()[at], placing.next_key(at, 0));
                let is_lookup = part.needs_lookup(self.to.partition_count())
                    || (self.has_collided && !batched.insert((part.partition, key.hash)));
                let only_call = (*is_alone && !is_lookup).then_some(index);
                let request = requests
                    .entry(RequestKind { partition: part.partition, is_lookup, only_call })
                    .or_default();

                if !is_lookup {
                    let records = part.records().iter().map(|record| &call.records[*record as usize]);
                    let push =
                        |record: &&SentRecord| record.push_within(&mut request.records, now_ms, max_bytes);
                    key.record_count = records.take_while(push).count() as u32;
                    request.partition_count = request.partition_count.max(part.partition_count);
                }
                if is_lookup || key.record_count > 0 {
                    request.parts.push((index, at));
                    request.keys.push(key);
                } else if request.records.is_empty() {
                    placing.fail(at, invalid("records", "a record does not fit into a batch"));
                }
            }
        }
        requests.retain(|_, request| !request.parts.is_empty());
        requests
    }

    async fn send(&self, kind: RequestKind, request: &mut Request) -> Result<Reply, Error> {
        let (node, caller, keys) = (self.client.node(), &self.client.caller, request.keys.clone());
        if kind.is_lookup {
            let partition = ResolvedPartition::of(&self.to.topic, kind.partition.into())?;
            let lookup = FindKeys { partition, keys, fence: self.to.fence() };
            let found = Box::pin(node.router.call_leader(caller, lookup)).await?;
            return (found.keys.len() == request.keys.len())
                .then_some(Reply::Found(found))
                .ok_or(Error::WRONG_REPLY);
        }

        let compression = self.calls[0].call.compression.or(self.to.config.compression).unwrap_or_default();
        let produce = Produce {
            to: self.to.name(kind.partition),
            batch: request.records.finish(compression),
            acks: Acks::Majority,
            expected_next_offset: None,
            timeout: self.deadline.saturating_duration_since(Instant::now()),
        };
        let call_keys =
            Some(Arc::new(CallKeys { keys, partition_count: request.partition_count, jobs: Vec::new() }));
        let queued =
            queue_batch(node, caller, produce, WhenFull::Refuse, Extras { confirmed: None, call_keys });
        queued.await?.uncounted_outcome().await?.base_offset.map(Reply::Stored).ok_or(Error::WRONG_REPLY)
    }

    fn note_stored(&mut self, request: &Request, mut base_offset: Offset) {
        for (&(index, part), key) in request.parts.iter().zip(&request.keys) {
            self.calls[index].placing.stored(part, base_offset, key.record_count);
            base_offset = base_offset.plus(key.record_count);
        }
    }

    fn note_found(&mut self, partition: u32, request: &Request, found: FoundKeys, fence: u32) {
        self.client.parts.drained.note_partition(self.to.quorum(partition), found.lowest_partition_count);
        for (&(index, part), key) in request.parts.iter().zip(found.keys) {
            self.calls[index].placing.looked_up(part, key, fence);
        }
    }

    async fn note_refusal(&mut self, request: &Request, mut error: Error) {
        if error.reason() == ErrorReason::FencedEpoch {
            match self.follow_growth(request.partition_count).await {
                Ok(()) => return,
                Err(other) => error = other,
            }
        }

        let is_collision = error.reason() == ErrorReason::DuplicateSequence;
        self.has_collided |= is_collision;
        let may_be_others_fault =
            request.parts.len() > 1 && request.keys[0].record_count > 0 && !error.reason().is_transient();
        for &(index, part) in &request.parts {
            let once = &mut self.calls[index];
            if is_collision {
                once.placing.collided(part);
            } else if may_be_others_fault {
                once.is_alone = true;
            } else {
                once.placing.fail(part, error.clone());
            }
        }
    }

    /// Gets the metadata in which the topic has more partitions than these.
    async fn follow_growth(&mut self, partition_count: u32) -> Result<(), Error> {
        if self.to.partition_count() <= partition_count {
            let image = self.client.node().router.confirmed_image(&self.client.caller).await?;
            self.to = Arc::new(Destination::find(&image, &self.to.name(0))?);
        }
        if self.to.partition_count() > partition_count {
            return Ok(());
        }
        let problem = "the topic has got more partitions, and this broker is about to learn that".to_owned();
        Err(Error::Overloaded { problem, retry_after_ms: RETRY_SOON_MS })
    }
}
