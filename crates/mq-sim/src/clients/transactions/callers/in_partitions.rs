//! The attempts whose key partitions keep, by the rounds of a [`Placing`].
//!
//! The callers' topic seems to get more partitions every few seconds, and a broker may not know the newest ones yet. Several of
//! these seeming partitions share a real one. A broker may also miss for a while that partitions keep keys at all.

use super::judge::{self, Content, Place, Serial};
use super::{Next, PARTITIONS_COUNT, base_offset, group_reply};
use crate::client_api::ClientRequest;
use crate::random::Random;
use crate::run_config::RunConfig;
use crate::{payload, sometimes};
use mq_groups::client::attempt::Step;
use mq_model::api::{Acks, Error, Outcome, Produce};
use mq_model::groups::keys::{Claim, KeyId};
use mq_model::groups::{self, Action, Reply};
use mq_model::image::{Image, Topic};
use mq_model::keys::placing::{Placing, Target};
use mq_model::keys::{FindKeys, FoundKeys, PARTITION_KEYS};
use mq_types::batch::{CallKey, CallKeys};
use mq_types::{ErrorReason, QuorumId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The longest time until the topic grows again, in microseconds.
const GROWTH_US_MAX: u64 = 6_000_000;

/// What the brokers of the callers know.
pub(super) struct Cluster {
    random: Random,
    /// See [`RunConfig::partition_keys_from_us`].
    raised_from_us: Option<u64>,
    is_raised: bool,
    has_faults: bool,
    partition_count: u32,
    grows_at_us: u64,
    /// By the real partition.
    lowest_counts: BTreeMap<u32, u32>,
    pub(super) image: Arc<Image>,
    /// The coordinators that have said that they are drained.
    drained: BTreeSet<QuorumId>,
}

impl Cluster {
    pub(super) fn new(config: &RunConfig) -> Cluster {
        Cluster {
            random: Random::new(config.seed, "keys in partitions"),
            raised_from_us: config.partition_keys_from_us,
            is_raised: false,
            has_faults: true,
            partition_count: 0,
            grows_at_us: 0,
            lowest_counts: BTreeMap::new(),
            image: Arc::default(),
            drained: BTreeSet::new(),
        }
    }

    pub(super) fn advance(&mut self, image: &Arc<Image>, has_faults: bool, now_us: u64) {
        self.image = Arc::clone(image);
        self.is_raised =
            image.has(PARTITION_KEYS) && self.raised_from_us.is_some_and(|from_us| now_us >= from_us);
        self.has_faults = has_faults;
        if self.is_raised && now_us >= self.grows_at_us && (has_faults || self.partition_count == 0) {
            self.partition_count += 1;
            self.grows_at_us = now_us + self.random.below(GROWTH_US_MAX);
        }
    }

    /// Whether the broker of a new attempt knows that partitions keep keys.
    pub(super) fn seems_raised(&mut self) -> bool {
        self.is_raised && !self.is_behind()
    }

    fn is_behind(&mut self) -> bool {
        self.has_faults && self.random.one_in(5)
    }
}

/// A request of a [`Walk`].
#[derive(Clone, Debug)]
pub(in crate::clients) enum Request {
    /// Asks the coordinator for the key, and closes its table.
    Close,
    OfPart(PartRequest),
}

/// A batch or a lookup.
#[derive(Clone, Debug)]
pub(in crate::clients) struct PartRequest {
    part: usize,
    /// The seeming partition.
    partition: u32,
    key: CallKey,
    /// The records of a batch; empty for a lookup.
    records: Vec<u32>,
    /// By which a batch was routed, or the fence of a lookup.
    partition_count: u32,
}

/// An attempt at a broker that has level 16.
pub(super) struct Walk {
    key: KeyId,
    serial: Serial,
    placing: Placing,
    /// The number of partitions that this broker knows.
    partition_count: u32,
    /// The first step with the coordinator, until that is known not to have the key.
    resumption: Option<Step>,
    open_count: usize,
}

impl Walk {
    pub(super) fn new(
        key: KeyId,
        serial: Serial,
        content: Content,
        resumption: Step,
        cluster: &mut Cluster,
    ) -> Walk {
        // Neighbouring records often share a partition, so that a part needs several batches.
        let target =
            |record: u32| Target::Hash(mq_types::mix::mix(key.low << 8 | u64::from(record / 2)) as u32);
        let is_drained =
            cluster.image.coordinator_of(&key.name()).is_some_and(|it| cluster.drained.contains(&it));
        Walk {
            key,
            serial,
            placing: Placing::new(key, serial as u32, (0..content.records_count).map(target).collect()),
            partition_count: (cluster.partition_count - u32::from(cluster.is_behind())).max(1),
            resumption: (!is_drained).then_some(resumption),
            open_count: 0,
        }
    }

    /// No requests: the attempt has ended.
    pub(super) fn next_round(&mut self, cluster: &mut Cluster) -> Vec<Request> {
        if self.resumption.is_some() {
            return vec![Request::Close];
        }
        let lowest_count =
            |partition| cluster.lowest_counts.get(&(partition % PARTITIONS_COUNT)).copied().unwrap_or(0);
        self.placing.advance(&Vec::from_iter(1..=self.partition_count), lowest_count);

        self.open_count = self.placing.parts().len();
        let requests = self.placing.parts().iter().enumerate().map(|(index, part)| {
            let is_lookup = part.needs_lookup(self.partition_count);
            let record_count =
                if is_lookup { 0 } else { cluster.random.between(1..=part.records().len() as u64) };
            let mut key = self.placing.next_key(index, record_count as u32);
            key.hash.low ^= part.partition << 24;
            Request::OfPart(PartRequest {
                part: index,
                partition: part.partition,
                key,
                records: part.records()[..record_count as usize].to_vec(),
                partition_count: if is_lookup { self.partition_count } else { part.partition_count },
            })
        });
        requests.collect()
    }

    pub(super) fn closing_claim(&self) -> groups::Request {
        let claim =
            Claim { key: self.key, digest: self.serial as u64, closes_table: true, ..Claim::default() };
        Action::Claim(Box::new(claim)).on(&self.key.name())
    }

    pub(super) fn to_partition(&self, request: &PartRequest, topic: &Topic) -> (QuorumId, ClientRequest) {
        let quorum = topic.partitions[(request.partition % PARTITIONS_COUNT) as usize].quorum;
        let (keys, partition_count) = (vec![request.key], request.partition_count);
        if request.records.is_empty() {
            return (quorum, ClientRequest::FindKeys(FindKeys { quorum, keys, fence: partition_count }));
        }

        let values = Vec::from_iter(request.records.iter().map(|record| judge::value(self.serial, *record)));
        let batch = payload::of_call(None, None, &values).with_call_keys(Some(Arc::new(CallKeys {
            keys,
            partition_count,
            jobs: Vec::new(),
        })));
        (
            quorum,
            ClientRequest::Produce(Produce {
                quorum,
                batch,
                acks: Acks::Majority,
                expected_next_offset: None,
            }),
        )
    }

    /// Returns what comes next, once all requests of the round have their outcome.
    pub(super) fn answered(
        &mut self,
        request: &Request,
        outcome: Outcome,
        cluster: &mut Cluster,
    ) -> Option<Next> {
        let Request::OfPart(request) = request else { return Some(self.closed(outcome, cluster)) };
        match outcome {
            Ok(reply) if request.records.is_empty() => {
                let found = FoundKeys::try_from(reply).expect("it is the reply to a lookup");
                let known_count =
                    cluster.lowest_counts.entry(request.partition % PARTITIONS_COUNT).or_default();
                *known_count = found.lowest_partition_count.max(*known_count);
                self.placing.looked_up(request.part, found.keys[0], request.partition_count);
            }
            Ok(reply) => self.placing.stored(request.part, base_offset(&reply), request.key.record_count),
            Err(error) if error.reason() == ErrorReason::DuplicateSequence => {
                sometimes!("a partition knew the key of a batch");
                self.placing.collided(request.part);
            }
            Err(error) if error.reason() == ErrorReason::FencedEpoch => {
                sometimes!("a keyed batch was routed by too few partitions");
                self.partition_count = cluster.partition_count;
            }
            Err(error) => self.placing.fail(request.part, error),
        }
        self.open_count -= 1;
        (self.open_count == 0).then_some(Next::Round)
    }

    fn closed(&mut self, outcome: Outcome, cluster: &mut Cluster) -> Next {
        let resumption = self.resumption.take().expect("the coordinator is asked once");
        let status = match outcome.map(group_reply) {
            Ok(Reply::Key(status)) => status,
            Ok(other) => panic!("{other:?} is not about a key"),
            Err(error) => return Next::Step(Step::Respond(Err(error))),
        };
        cluster.drained.extend(cluster.image.coordinator_of(&self.key.name()).filter(|_| status.is_drained));
        if status.call.is_some() || status.ending.is_some() { Next::Step(resumption) } else { Next::Round }
    }

    /// The place of each record.
    pub(super) fn finish(self) -> Result<BTreeMap<u32, Place>, Error> {
        let places = self.placing.finish()?.places.into_iter();
        Ok((0..).zip(places.map(|(partition, offset)| (partition.0 % PARTITIONS_COUNT, offset.0))).collect())
    }
}
