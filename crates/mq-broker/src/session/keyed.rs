//! Takes the calls with an idempotency key: checks them, and passes each to the partitions or to a coordinator.

mod coordinated;
mod in_partitions;
mod shared;

use super::BrokerSession;
use crate::api::{Error, invalid};
use crate::keyed::{KeyedAnswer, KeyedProduce, fingerprint};
use futures::FutureExt;
use futures::future::BoxFuture;
use in_partitions::{Destination, Once, store_together};
use mq_model::access::Operation::Write;
use mq_model::groups::keys::KeyId;
use mq_model::keys::PARTITION_KEYS;
use mq_node::TopicPartition;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The outcomes of some calls, each with the number that its caller gave it.
pub type KeyedOutcomes = Vec<(usize, Result<KeyedAnswer, Error>)>;

/// The calls of one session that have an idempotency key.
#[derive(Clone, Copy)]
pub struct KeyedCalls<'a> {
    pub(super) client: &'a BrokerSession,
}

impl KeyedCalls<'_> {
    /// Stores records once for their idempotency key. The future may be dropped, which leaves the outcome unknown.
    ///
    /// # Errors
    /// The call is not valid, its key is that of other records, or a partition or a coordinator has failed. An error speaks
    /// only of this attempt.
    pub fn produce(self, call: KeyedProduce) -> impl Future<Output = Result<KeyedAnswer, Error>> + use<> {
        let outcomes = self.produce_many([(0, call)]).pop().expect("each call has a future");
        outcomes.map(|mut outcomes| outcomes.pop().expect("each call has an outcome").1)
    }

    /// The same as [`KeyedCalls::produce`] for many numbered calls. Those for one partition share a future and its batches, so
    /// a partition that is unavailable delays no other.
    pub fn produce_many(
        self,
        calls: impl IntoIterator<Item = (usize, KeyedProduce)>,
    ) -> Vec<BoxFuture<'static, KeyedOutcomes>> {
        let mut sorter = Sorter::new(self.client.with_forwarding().joining_batches());
        let mut refusals = Vec::new();
        for (number, call) in calls {
            let size_bytes = call.payload_bytes();
            if let Err(error) = sorter.add(number, call) {
                self.client.count_unstored(size_bytes);
                refusals.push((number, self.client.count_if_error(Err(error))));
            }
        }

        let Sorter { client, mut futures, shared, .. } = sorter;
        futures.extend(
            shared.into_values().map(|(to, calls)| store_together(client.clone(), to, calls).boxed()),
        );
        futures.extend((!refusals.is_empty()).then(|| std::future::ready(refusals).boxed()));
        futures
    }
}

/// Divides calls into those that can share batches.
struct Sorter {
    client: BrokerSession,
    /// Whether partitions keep keys, and whether only they do.
    has_level: bool,
    are_coordinators_drained: bool,
    /// The topics that the calls may write to, by name.
    destinations: BTreeMap<String, Arc<Destination>>,
    shared: BTreeMap<in_partitions::Lane, (Arc<Destination>, Vec<Once>)>,
    futures: Vec<BoxFuture<'static, KeyedOutcomes>>,
}

impl Sorter {
    fn new(client: BrokerSession) -> Sorter {
        let image = client.node().images.current();
        Sorter {
            has_level: image.has(PARTITION_KEYS),
            are_coordinators_drained: client.parts.drained.has_all_coordinators(&image),
            client,
            destinations: BTreeMap::new(),
            shared: BTreeMap::new(),
            futures: Vec::new(),
        }
    }

    fn add(&mut self, number: usize, call: KeyedProduce) -> Result<(), Error> {
        assert!(
            call.is_atomic || (call.commit.is_none() && call.topics.len() == 1),
            "only an atomic call has more"
        );
        if call.records.is_empty() && call.commit.as_ref().is_none_or(|commit| commit.offsets.is_empty()) {
            return Err(invalid("records", "there are none, so the call would store nothing"));
        }
        if call.is_atomic || !self.has_level {
            self.check_access(&call)?;
            let key = self.key_of(&call)?;
            let client = self.client.clone();
            self.futures.push(Box::pin(async move {
                vec![(number, client.count_if_error(shared::store(client.clone(), call, key).await))]
            }));
            return Ok(());
        }

        let to = self.destination(&call)?;
        let once = Once::new(&self.client, &to, number, self.key_of(&call)?, call)?;
        match once.lane(&to) {
            _ if !self.are_coordinators_drained => {
                self.futures.push(resume_or_store(self.client.clone(), to, once).boxed());
            }
            Some(lane) => self.shared.entry(lane).or_insert_with(|| (to, Vec::new())).1.push(once),
            None => self.futures.push(store_together(self.client.clone(), to, vec![once]).boxed()),
        }
        Ok(())
    }

    fn key_of(&self, call: &KeyedProduce) -> Result<KeyId, Error> {
        fingerprint::key_id(self.client.session().logged_in_user().unwrap_or_default(), call)
    }

    fn destination(&mut self, call: &KeyedProduce) -> Result<Arc<Destination>, Error> {
        let name = &call.topics[0];
        if let Some(known) = self.destinations.get(name) {
            return Ok(Arc::clone(known));
        }
        self.check_access(call)?;
        let found = Arc::new(Destination::find(&self.client.node().images.current(), &named(name, 0))?);
        self.destinations.insert(name.clone(), Arc::clone(&found));
        Ok(found)
    }

    /// A repeat needs the same permissions as the first attempt, although it may write nothing.
    fn check_access(&self, call: &KeyedProduce) -> Result<(), Error> {
        let permissions = self.client.permissions();
        for topic in &call.topics {
            permissions.authorize_named(Write, &named(topic, 0))?;
        }
        if let Some(commit) = &call.commit {
            permissions.authorize_commit(commit)?;
        }

        self.client.node().check_running()?;
        if self.client.node().images.current().is_known() { Ok(()) } else { Err(mq_node::NO_LEADER) }
    }
}

/// Stores a call whose key may be at a coordinator, from before level 16.
async fn resume_or_store(client: BrokerSession, to: Arc<Destination>, once: Once) -> KeyedOutcomes {
    match Box::pin(coordinated::resume(&client, &once.call, once.key)).await.transpose() {
        Some(outcome) => vec![(once.number, client.count_if_error(outcome))],
        None => store_together(client, to, vec![once]).await,
    }
}

fn named(topic: &str, partition: u32) -> TopicPartition {
    TopicPartition { topic: topic.to_owned(), partition: partition.into(), topic_id: None }
}
