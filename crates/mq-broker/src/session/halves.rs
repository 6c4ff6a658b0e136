//! The calls about half messages. All of them need the right to write to the topic, and none on its companion.
//!
//! [`mq_queues::client::half`] has the rules.

use super::BrokerSession;
use crate::amqp::{check_user_ids, keep_topic};
use crate::api::{Error, invalid};
use crate::queueing::{Credit, QueuePartition, ResolvedQueue, check_key, publish_run};
use mq_auth::Meter;
use mq_model::access::Operation::Write;
use mq_model::config::TopicConfig;
use mq_model::controller::{AddCompanion, QueueAction};
use mq_model::image::{HALF_MESSAGES, Topic, UNRESOLVED_GROUP};
use mq_model::queues::{Ack, Acknowledge, Delivery, Operation, PULL_WAIT_MS_MAX, Resolve, Verdict};
use mq_node::{detached, record_bytes, wall_ms};
use mq_queues::client::copies::with_new_record;
use mq_queues::client::half::{self, Turns};
use mq_queues::client::publisher::{Batches, Oversize};
use mq_types::batch::Record;
use mq_types::{Index, Offset, TopicId};
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

/// When the first check-back is due, unless the producer says.
const FIRST_CHECK_AFTER: Duration = Duration::from_secs(6);
/// How much one watcher is asked at once.
const CHECKS_CREDIT: Credit = Credit { records: 64, bytes: 256 << 10 };
/// A watcher's pause after a failure, and the time in which another one can take what it has given back.
const WATCHER_PAUSE: Duration = Duration::from_millis(200);

/// Names a half message. Clients have it as text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HalfHandle {
    topic: TopicId,
    /// In the companion.
    offset: Offset,
    /// Of the metadata. After a later cut of the companion's log, the offset may be that of another message.
    revision: Index,
}

impl fmt::Display for HalfHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}-{}-{}", u128::from_be_bytes(self.topic.0), self.revision.0, self.offset.0)
    }
}

impl FromStr for HalfHandle {
    type Err = Error;

    fn from_str(text: &str) -> Result<HalfHandle, Error> {
        let mut parts = text.splitn(3, '-');
        let mut parse = || {
            let topic = TopicId(u128::from_str_radix(parts.next()?, 16).ok()?.to_be_bytes());
            Some(HalfHandle {
                topic,
                revision: Index(parts.next()?.parse().ok()?),
                offset: Offset(parts.next()?.parse().ok()?),
            })
        };
        parse().ok_or_else(|| invalid("handle", "this is not the handle of a half message"))
    }
}

/// The calls of one session about half messages.
#[derive(Clone, Copy)]
pub struct HalfCalls<'a> {
    pub(super) client: &'a BrokerSession,
}

impl HalfCalls<'_> {
    /// Stores a record that nobody gets until it is committed.
    ///
    /// # Errors
    /// The topic would not take the record, or the companion has no leader.
    pub async fn prepare(
        self,
        topic: &str,
        record: Record,
        check_after: Option<Duration>,
    ) -> Result<HalfHandle, Error> {
        let (client, queues, topic) = (self.client, &self.client.parts.queues, self.writable(topic)?);
        client.charge(Meter::BytesIn, record_bytes(&record));
        client.count_if_error(client.node().images.current().require(HALF_MESSAGES))?;
        client.count_if_error(self.check_record(&topic, &record))?;
        client.count_if_error(keep_topic(client.node(), &topic).await)?;
        if self.unresolved(topic.id).is_none() {
            let add = AddCompanion { topic_id: topic.id.0.to_vec().into(), brokers: Vec::new() };
            client.queues().change_queues(UNRESOLVED_GROUP, QueueAction::AddCompanion(add)).await?;
        }
        let of = self.unresolved(topic.id).ok_or(mq_node::NO_LEADER)?;
        let delay_ms =
            i64::try_from(check_after.unwrap_or(FIRST_CHECK_AFTER).as_millis()).unwrap_or(i64::MAX);
        queues.publisher.wait_for_room().await;
        let (revision, stored) = (client.revision(), half::wrap(record, wall_ms().saturating_add(delay_ms)));
        let offset =
            client.count_if_error(publish_run(queues, &of.resolved(), &[stored])[0].offset().await)?;
        Ok(HalfHandle { topic: topic.id, offset, revision })
    }

    /// Commits a half message or rolls it back, durably. Returns false if an earlier decision has been carried out
    /// already. The call may be repeated.
    ///
    /// # Errors
    /// There is no such half message, a commit has come before this rollback, or the companion has no leader.
    pub async fn resolve(self, topic: &str, handle: HalfHandle, is_commit: bool) -> Result<bool, Error> {
        let (client, topic) = (self.client, self.writable(topic)?);
        if client.revision() < handle.revision {
            client.count_if_error(client.node().router.confirmed_image(&client.caller).await)?;
        }
        let cuts = client.node().images.current().cuts_after(handle.revision);
        let is_kept =
            |of: &QueuePartition| cuts.get(&of.resolved().quorum).is_none_or(|cut| handle.offset < *cut);
        let of = self.unresolved(topic.id).filter(|of| handle.topic == topic.id && is_kept(of));
        let of = client
            .count_if_error(of.ok_or_else(|| invalid("handle", "the topic has no such half message")))?;
        let reply = client
            .queues()
            .call(&of, Operation::Resolve(Resolve { offset: handle.offset.0, is_commit }))
            .await?;
        Ok(u64::try_from(reply)? > 0)
    }

    /// The handle of a record that a peek has listed; `None`: that is no half message.
    pub fn handle_of(self, of: &QueuePartition, offset: Offset) -> Option<HalfHandle> {
        let image = self.client.node().images.current();
        Some(HalfHandle {
            topic: image.accompanied_by(&of.queue.topic)?.id,
            offset,
            revision: image.revision,
        })
    }

    /// Offers to answer the check-backs of a topic.
    ///
    /// # Errors
    /// There is no such topic.
    pub fn watch(self, topic: &str) -> Result<Watcher, Error> {
        self.writable(topic)?;
        let client = self.client.with_caller(|caller| caller.waits_until = None);
        Ok(Watcher { client, topic: topic.to_owned(), turns: Turns::default(), must_pause: false })
    }

    fn writable(self, topic: &str) -> Result<Arc<Topic>, Error> {
        self.client.require_topic(Write, topic)?;
        self.client.count_if_error(self.client.topic(topic))
    }

    fn unresolved(self, topic: TopicId) -> Option<QueuePartition> {
        let queue =
            ResolvedQueue::of(self.client.node().images.current().companion(topic)?, UNRESOLVED_GROUP);
        Some(QueuePartition { queue: queue.ok()?, partition: 0 })
    }

    /// Refuses now what the topic would refuse after the commit.
    fn check_record(self, topic: &Topic, record: &Record) -> Result<(), Error> {
        let (config, node, mut trial) =
            (TopicConfig::of(topic), self.client.node(), Batches::<()>::default());
        check_key(&config, record.key.is_some())?;
        with_new_record(record, &[], |it| {
            trial.push(it, config.max_message_bytes as usize, Oversize::Refuse)
        })?;
        let (append, ()) = trial.pop(None).expect("it has the record").into_append(topic.id, 0);
        node.validate_and_compress(append.batch(), &config, None)?;
        check_user_ids(node, self.client.session(), topic, append.batch())
    }
}

/// A producer that is asked about the half messages of one topic.
pub struct Watcher {
    client: BrokerSession,
    topic: String,
    turns: Turns,
    must_pause: bool,
}

impl Watcher {
    /// The next half messages to decide on, each with the number of its check-back. If the future is dropped, some may
    /// wait for their next check-back.
    ///
    /// # Errors
    /// The topic is gone, or the client may no longer write to it.
    pub async fn next(&mut self) -> Result<Vec<(HalfHandle, u32, Record)>, Error> {
        loop {
            if std::mem::take(&mut self.must_pause) {
                tokio::time::sleep(WATCHER_PAUSE).await;
            }
            self.client.wait_for_quota(Meter::BytesOut).await;
            match self.ask().await {
                Ok(found) if found.is_empty() => {}
                Err(error) if error.reason().is_transient() => self.must_pause = true,
                outcome => return outcome,
            }
        }
    }

    async fn ask(&mut self) -> Result<Vec<(HalfHandle, u32, Record)>, Error> {
        let Watcher { client, turns, .. } = self;
        let (revision, topic, queues) =
            (client.revision(), client.halves().writable(&self.topic)?.id, &client.parts.queues);
        let Some(of) = client.halves().unresolved(topic) else {
            client.revision_after(revision).await;
            return Ok(Vec::new());
        };
        // The waiting pull locks nothing, since it would outlive a watcher that goes away.
        if !queues.pull(&client.caller, &of, Credit::NONE.pull(PULL_WAIT_MS_MAX, 0)).await?.has_more {
            return Ok(Vec::new());
        }
        client.halves().writable(&self.topic)?;
        let (mut found, mut given_back) = (Vec::new(), Vec::new());
        let mut reader = client.node().record_reader(&client.caller, of.resolved());
        for Delivery { token, location, .. } in
            queues.pull(&client.caller, &of, CHECKS_CREDIT.pull(0, 0)).await?.deliveries
        {
            if turns.keeps(token)
                && let Ok(Some(record)) = reader.read(location, 1).await
            {
                client.charge(Meter::BytesOut, record_bytes(&record));
                let handle = HalfHandle { topic, offset: Offset(token.offset), revision };
                found.push((handle, token.attempts.saturating_add(1), half::unwrap(detached(record))));
            } else {
                given_back.push(token);
            }
        }
        if !given_back.is_empty() {
            self.must_pause = true;
            let acks = vec![Ack::new(Verdict::Unsent, given_back)];
            // If this fails, the locks expire.
            drop(client.queues().call(&of, Operation::Acknowledge(Acknowledge { acks })).await);
        }
        Ok(found)
    }
}
