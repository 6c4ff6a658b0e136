//! Push consumers. They poll like simple ones, but their locks last until they decide or their connection ends. So each is
//! a subscription that outlives its calls.
//!
//! A consumer whose client has stopped polling is *retired*: it takes no more records, and keeps the client's locks. The
//! next poll starts a new one.

use mq_broker::api::Error;
use mq_broker::queues::{Ack, Verdict};
use mq_broker::{BrokerSession, Credit, Locked, ResolvedQueue, SubscribeOptions, Subscription};
use mq_port::{CallBudget, FollowedPartitions};
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::sync::CancellationToken;

/// How many messages a push consumer is told to ask for at once.
pub(crate) const BATCH_COUNT: u16 = 32;
/// Clients hold 1,024 unless they are told otherwise.
const CREDIT: Credit = Credit { records: 4_096, ..Credit::UNLIMITED };
/// As long as RocketMQ renews a lock.
const LOCK_MS: u32 = 3 * 3_600_000;
/// A client with a full cache, or after an error, polls again in a second.
const IDLE_TIME_MAX: Duration = Duration::from_secs(5);
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A client on one connection.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Client {
    pub(crate) address: SocketAddr,
    pub(crate) user: String,
    pub(crate) id: String,
}

/// The push consumers of one broker.
#[derive(Default)]
pub(crate) struct PushConsumers {
    /// Those that are not retired, by their client and the id of their queue.
    polling: Mutex<BTreeMap<(Client, u64), Arc<PushConsumer>>>,
    by_number: Mutex<HashMap<u64, Arc<PushConsumer>>>,
}

pub(crate) struct PushConsumer {
    /// Random, since receipt handles reach other brokers and later processes.
    pub(crate) number: u64,
    pub(crate) subscription: Subscription,
    client: Client,
    ended: CancellationToken,
    polls: tokio::sync::Mutex<Polls>,
}

/// What a consumer keeps from one poll to the next.
struct Polls {
    /// The records for the next response, and those for which it has no room.
    unsent: Option<Locked>,
    surplus: Option<Locked>,
    /// The records of the last response, and the hash of its `attempt_id`.
    sent: Option<(u64, Locked)>,
    ended_at: Instant,
    is_retired: bool,
}

/// One poll. If it is dropped, the next one gets its records.
pub(crate) struct Turn<'a> {
    consumer: &'a PushConsumer,
    polls: tokio::sync::MutexGuard<'a, Polls>,
    attempt: Option<u64>,
}

impl PushConsumers {
    /// The client's consumer of this queue, which is started if there is none.
    pub(crate) async fn open(
        self: &Arc<Self>,
        client: Client,
        queue: ResolvedQueue,
        broker: &BrokerSession,
        budget: &CallBudget,
    ) -> Result<Arc<PushConsumer>, Error> {
        let key = (client, queue.id);
        if let Some(consumer) = self.polling.lock().get(&key) {
            return Ok(Arc::clone(consumer));
        }
        let (client, mut followed) = (key.0.clone(), FollowedPartitions::default());
        budget.follow(queue.topic.partitions.len(), &mut followed)?;
        let options = SubscribeOptions {
            credit: CREDIT,
            pull_records_max: BATCH_COUNT.into(),
            lock_ms: LOCK_MS,
            label: client.id.clone(),
            ..SubscribeOptions::default()
        };
        let subscription = broker.queues().subscribe(vec![queue], options).await?;
        let consumer = Arc::new(PushConsumer {
            number: rand::random_range(1..=u64::MAX),
            subscription,
            client,
            ended: budget.connection().close.child_token(),
            polls: Polls {
                unsent: None,
                surplus: None,
                sent: None,
                ended_at: Instant::now(),
                is_retired: false,
            }
            .into(),
        });
        self.polling.lock().insert(key.clone(), Arc::clone(&consumer));
        self.by_number.lock().insert(consumer.number, Arc::clone(&consumer));
        tokio::spawn(Arc::clone(self).keep(key, Arc::clone(&consumer), followed));
        Ok(consumer)
    }

    /// The consumer that a receipt handle names, if it is here and belongs to this user.
    pub(crate) fn find(&self, number: u64, user: &str) -> Option<Arc<PushConsumer>> {
        self.by_number.lock().get(&number).filter(|consumer| consumer.client.user == user).cloned()
    }

    /// Ends the consumers of a client that shuts down. Other clients may go on using its connection.
    pub(crate) fn end(&self, client: &Client) {
        self.by_number.lock().values().filter(|it| it.client == *client).for_each(|it| it.ended.cancel());
    }

    async fn keep(
        self: Arc<Self>,
        key: (Client, u64),
        consumer: Arc<PushConsumer>,
        _followed: FollowedPartitions,
    ) {
        let PushConsumer { number, subscription, ended, .. } = &*consumer;
        let is_idle =
            || consumer.polls.try_lock().is_ok_and(|polls| polls.ended_at.elapsed() >= IDLE_TIME_MAX);
        while !is_idle() && ended.run_until_cancelled(sleep(CHECK_INTERVAL)).await.is_some() {}
        self.polling.lock().extract_if(&key..=&key, |_, listed| listed.number == *number).for_each(drop);
        let mut polls = consumer.polls.lock().await;
        polls.is_retired = true;
        [polls.unsent.take(), polls.surplus.take()]
            .iter()
            .flatten()
            .for_each(|it| consumer.give_back(it, Verdict::Unsent));
        drop(polls);
        subscription.cancel().await;
        while subscription.held_count() > 0
            && ended.run_until_cancelled(sleep(CHECK_INTERVAL)).await.is_some()
        {}
        self.by_number.lock().remove(number);
        subscription.close().await;
    }
}

impl PushConsumer {
    /// Begins a poll; `None`: the consumer has just been retired.
    pub(crate) async fn turn(&self, attempt_id: String) -> Option<Turn<'_>> {
        let attempt = (!attempt_id.is_empty())
            .then(|| BuildHasherDefault::<DefaultHasher>::default().hash_one(attempt_id));
        let mut polls = self.polls.lock().await;
        // A client repeats the id of a poll whose response it has not got. Those records would stay locked for hours.
        if let Some((_, lost)) = polls.sent.take().filter(|(last, _)| Some(*last) == attempt) {
            self.give_back(&lost, Verdict::Return);
        }
        (!polls.is_retired).then(|| Turn { consumer: self, polls, attempt })
    }

    fn give_back(&self, locked: &Locked, verdict: Verdict) {
        let tokens = locked.deliveries.iter().map(|delivery| delivery.token).collect();
        drop(self.subscription.acknowledge(&locked.from, Ack::new(verdict, tokens)));
    }
}

impl Turn<'_> {
    /// Waits for at most `count` records.
    pub(crate) async fn next(&mut self, count: usize, until: Instant) -> Result<Option<&Locked>, Error> {
        let (PushConsumer { subscription, ended, .. }, polls) = (self.consumer, &mut *self.polls);
        if polls.unsent.is_none() {
            let mut locked = match polls.surplus.take() {
                Some(locked) => locked,
                None => match timeout_at(until, ended.run_until_cancelled(subscription.next())).await {
                    Ok(Some(next)) => next.inspect_err(|_| ended.cancel())?,
                    Ok(None) | Err(_) => return Ok(None),
                },
            };
            if locked.deliveries.len() > count {
                polls.surplus = Some(Locked {
                    from: locked.from.clone(),
                    deliveries: locked.deliveries.split_off(count),
                    ..locked
                });
            }
            polls.unsent = Some(locked);
        }
        Ok(polls.unsent.as_ref())
    }

    /// The records of [`Turn::next`] are in a response.
    pub(crate) fn sent(mut self) {
        self.polls.sent = self.attempt.zip(self.polls.unsent.take());
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        self.polls.ended_at = Instant::now();
    }
}
