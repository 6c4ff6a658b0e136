//! The calls about half messages and scheduled records. All of them need the right to write to the topic, and none on its
//! companions. [`mq_queues::client::half`] has the rules.

use super::BrokerSession;
use crate::amqp::{check_user_ids, keep_topic};
use crate::api::{Error, invalid};
use crate::queueing::{QueuePartition, Receipt, ResolvedQueue, check_key, publish_run};
use mq_auth::Meter;
use mq_model::access::Operation::Write;
use mq_model::config::TopicConfig;
use mq_model::controller::{AddCompanion, QueueAction};
use mq_model::image::{Companion, Image, Topic};
use mq_model::queues::{Operation, ProvisionalRollback, Resolve};
use mq_node::{ResolvedPartition, record_bytes, wall_ms};
use mq_queues::client::copies::with_new_record;
use mq_queues::client::half;
use mq_queues::client::publisher::{Batches, Oversize};
use mq_types::batch::Record;
use mq_types::{Index, Offset, QuorumId, Term, TopicId};
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

/// When the first check-back is due, unless the producer says.
const FIRST_CHECK_AFTER: Duration = Duration::from_secs(6);

/// Tells a fingerprint in a short handle from a revision.
const FINGERPRINT_BIT: u32 = 1 << 31;

/// Names a half message or a scheduled record. Clients have it as text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HalfHandle {
    pub(super) topic: TopicId,
    /// In the companion.
    pub(super) offset: Offset,
    /// Of the metadata. After a later cut of the companion's log, the offset may be that of another message.
    pub(super) revision: Index,
}

/// A half message's handle for clients that keep only two numbers of it, and not its topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShortHandle {
    /// The companion's quorum in the upper half, and a fingerprint of the message's place in the lower one. Below level 15,
    /// the lower half is the handle's revision.
    pub log: i64,
    /// The offset in the companion.
    pub offset: u64,
}

/// A record on its way into a companion.
pub struct Held {
    topic: TopicId,
    revision: Index,
    receipt: Receipt,
}

impl Held {
    /// Waits until the record is stored.
    ///
    /// # Errors
    /// As for [`Receipt::outcome`].
    pub async fn handle(&self) -> Result<HalfHandle, Error> {
        Ok(HalfHandle { topic: self.topic, offset: self.receipt.offset().await?, revision: self.revision })
    }
}

fn first_check_ms(check_after: Option<Duration>) -> i64 {
    let delay_ms = check_after.unwrap_or(FIRST_CHECK_AFTER).as_millis();
    wall_ms().saturating_add(i64::try_from(delay_ms).unwrap_or(i64::MAX))
}

fn no_such_half() -> Error {
    invalid("handle", "the topic has no such half message")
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

/// Stands for the topic id and the revision in a short handle. Another cluster uses the same quorums and offsets for other
/// messages, and so does this one after a cut.
fn fingerprint(image: &Image, topic: TopicId, quorum: QuorumId, offset: Offset) -> u32 {
    crc32fast::hash(&[&topic.0[..], &image.lineage(quorum, offset)].concat()) | FINGERPRINT_BIT
}

/// `None`: by this image, the handle is not that of a half message.
fn lengthened(image: &Image, short: ShortHandle) -> Option<(Arc<Topic>, HalfHandle)> {
    let (quorum, offset) = (QuorumId(short.log.cast_unsigned() >> 32), Offset(short.offset));
    let (companion, partition) = image.partition(quorum)?;
    let is_of_halves = Companion::named(&companion.name) == Some(Companion::Halves);
    let topic = image.accompanied_by(companion).filter(|_| is_of_halves)?;

    let lower_half = short.log as u32;
    let mut revision = image.revision;
    if lower_half != fingerprint(image, topic.id, quorum, offset) {
        // A handle from before level 15 is valid only in the cluster that has made it.
        revision = Index(lower_half.into());
        let is_original = partition.assignment.base_term == Term(0);
        if lower_half & FINGERPRINT_BIT != 0 || revision > image.revision || !is_original {
            return None;
        }
    }
    Some((Arc::clone(topic), HalfHandle { topic: topic.id, offset, revision }))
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
        let held = self.hold(topic, None, Companion::Halves, record, first_check_ms(check_after)).await?;
        self.client.count_if_error(held.handle().await)
    }

    /// The same as [`HalfCalls::prepare`] for a record with a partition. Returns when the record is queued.
    ///
    /// # Errors
    /// The topic would not take the record.
    pub async fn prepare_for(
        self,
        to: &ResolvedPartition,
        record: Record,
        check_after: Option<Duration>,
    ) -> Result<Held, Error> {
        self.hold(&to.topic.name, Some(to.partition), Companion::Halves, record, first_check_ms(check_after))
            .await
    }

    /// Queues a record that is appended to its partition at `due_ms`, so that no reader of the log gets it early.
    ///
    /// # Errors
    /// The topic would not take the record.
    pub async fn schedule(self, to: &ResolvedPartition, record: Record, due_ms: i64) -> Result<Held, Error> {
        self.hold(&to.topic.name, Some(to.partition), Companion::Scheduled, record, due_ms).await
    }

    async fn hold(
        self,
        topic: &str,
        partition: Option<u32>,
        kind: Companion,
        record: Record,
        due_ms: i64,
    ) -> Result<Held, Error> {
        let client = self.client;
        let topic = self.writable(topic)?;
        client.charge(Meter::BytesIn, record_bytes(&record));
        client.count_if_error(self.check_record(&topic, &record))?;
        client.count_if_error(keep_topic(client.node(), &topic).await)?;

        if self.queue_of(topic.id, kind).is_none() {
            let add = QueueAction::AddCompanion(AddCompanion::new(topic.id, kind));
            client.queues().change_queues(kind.group(), add).await?;
        }
        let of = self.queue_of(topic.id, kind).ok_or(mq_node::NO_LEADER)?;

        let queues = &client.parts.queues;
        queues.publisher.wait_for_room().await;
        let revision = client.revision();
        let receipt =
            publish_run(queues, &client.caller, &of.resolved(), &[half::wrap(record, due_ms, partition)])
                .remove(0);
        Ok(Held { topic: topic.id, revision, receipt })
    }

    /// Commits a half message or rolls it back, durably. Returns false if an earlier decision has been carried out
    /// already. The call may be repeated.
    ///
    /// # Errors
    /// There is no such half message, a commit has come before this rollback, or the companion has no leader.
    pub async fn resolve(self, topic: &str, handle: HalfHandle, is_commit: bool) -> Result<bool, Error> {
        self.decide(topic, Companion::Halves, handle, is_commit).await
    }

    /// The same as [`HalfCalls::resolve`] with a short handle.
    ///
    /// # Errors
    /// As there.
    pub async fn resolve_short(self, short: ShortHandle, is_commit: bool) -> Result<bool, Error> {
        let (topic, handle) = self.lengthen(short).await?;
        self.resolve(&topic.name, handle, is_commit).await
    }

    /// Ends the check-backs of a half message durably, but keeps the message for a commit.
    ///
    /// A checker that finds no row in its database answers with a rollback, although the local transaction may still be
    /// running. A sender whose commit is one-way would never learn that its message is gone.
    ///
    /// # Errors
    /// There is no such half message, or the companion has no leader.
    pub async fn roll_back_provisionally(self, short: ShortHandle) -> Result<(), Error> {
        let (topic, handle) = self.lengthen(short).await?;
        let of = self.queue_with(&topic.name, Companion::Halves, handle).await?;

        let rollback = ProvisionalRollback { offset: handle.offset.0, keep_ms: half::ROLLED_BACK_KEEP_MS };
        self.client.queues().call(&of, Operation::RollBackProvisionally(rollback)).await.map(drop)
    }

    async fn lengthen(self, short: ShortHandle) -> Result<(Arc<Topic>, HalfHandle), Error> {
        let (client, node) = (self.client, self.client.node());
        let mut found = lengthened(&node.images.current(), short);
        if found.is_none() {
            // The broker that has made the handle may have newer metadata.
            client.count_if_error(node.router.confirmed_image(&client.caller).await)?;
            found = lengthened(&node.images.current(), short);
        }

        let (topic, handle) = found.ok_or_else(no_such_half)?;
        client.permissions().authorize_topic_id(Write, topic.id)?;
        Ok((topic, handle))
    }

    /// The short form of a half message's handle.
    ///
    /// # Errors
    /// The topic or the message is gone, or the cluster has had billions of partitions.
    pub fn shorten(self, handle: HalfHandle) -> Result<ShortHandle, Error> {
        let of = self.queue_of(handle.topic, Companion::Halves).ok_or_else(no_such_half)?;
        let (image, quorum) = (self.client.node().images.current(), of.resolved().quorum);
        if image.cut_after(quorum, handle.revision).is_some_and(|cut| cut <= handle.offset) {
            return Err(no_such_half());
        }

        let too_long = |_| Error::Internal { what: "the handle of a half message has no short form" };
        let upper_half = i32::try_from(quorum.0).map_err(too_long)?;
        let lower_half = fingerprint(&image, handle.topic, quorum, handle.offset);
        Ok(ShortHandle { log: i64::from(upper_half) << 32 | i64::from(lower_half), offset: handle.offset.0 })
    }

    /// Takes a scheduled record back. Returns false if it is gone already: appended, or taken back before.
    ///
    /// # Errors
    /// There is no such record, it is being appended, or the companion has no leader.
    pub async fn unschedule(self, topic: &str, handle: HalfHandle) -> Result<bool, Error> {
        self.decide(topic, Companion::Scheduled, handle, false).await
    }

    async fn catch_up_with(self, revision: Index) -> Result<(), Error> {
        let client = self.client;
        if client.revision() < revision {
            client.count_if_error(client.node().router.confirmed_image(&client.caller).await)?;
        }
        Ok(())
    }

    async fn decide(
        self,
        topic: &str,
        kind: Companion,
        handle: HalfHandle,
        is_commit: bool,
    ) -> Result<bool, Error> {
        let of = self.queue_with(topic, kind, handle).await?;
        let decision = Operation::Resolve(Resolve { offset: handle.offset.0, is_commit });
        Ok(u64::try_from(self.client.queues().call(&of, decision).await?)? > 0)
    }

    /// The queue that has the record of a handle, if the client may decide on that record.
    async fn queue_with(
        self,
        topic: &str,
        kind: Companion,
        handle: HalfHandle,
    ) -> Result<QueuePartition, Error> {
        let client = self.client;
        let topic = self.writable(topic)?;
        self.catch_up_with(handle.revision).await?;
        let cuts = client.node().images.current().cuts_after(handle.revision);
        let is_kept =
            |of: &QueuePartition| cuts.get(&of.resolved().quorum).is_none_or(|cut| handle.offset < *cut);
        let of = self.queue_of(topic.id, kind).filter(|of| handle.topic == topic.id && is_kept(of));
        client.count_if_error(of.ok_or_else(no_such_half))
    }

    /// The handle of a record that a peek has listed; `None`: that is no half message.
    pub fn handle_of(self, of: &QueuePartition, offset: Offset) -> Option<HalfHandle> {
        if Companion::named(&of.queue.topic.name) != Some(Companion::Halves) {
            return None;
        }
        let image = self.client.node().images.current();
        Some(HalfHandle {
            topic: image.accompanied_by(&of.queue.topic)?.id,
            offset,
            revision: image.revision,
        })
    }

    pub(super) fn writable(self, topic: &str) -> Result<Arc<Topic>, Error> {
        self.client.require_topic(Write, topic)?;
        self.client.count_if_error(self.client.topic(topic))
    }

    pub(super) fn queue_of(self, topic: TopicId, kind: Companion) -> Option<QueuePartition> {
        let queue =
            ResolvedQueue::of(self.client.node().images.current().companion(topic, kind)?, kind.group());
        Some(QueuePartition { queue: queue.ok()?, partition: 0 })
    }

    /// Refuses now what the topic would refuse after the commit.
    fn check_record(self, topic: &Topic, record: &Record) -> Result<(), Error> {
        let node = self.client.node();
        let is_waived = self.client.caller.waives_default_size_limit;
        let config = TopicConfig::of(topic).waiving_default_size_limit(is_waived);
        let mut trial = Batches::<()>::default();
        check_key(&config, record.key.is_some())?;
        with_new_record(record, &[], |it| {
            trial.push(it, config.max_message_bytes as usize, Oversize::Refuse)
        })?;
        let (append, ()) = trial.pop(None).expect("it has the record").into_append(topic.id, 0);
        node.validate_and_compress(append.batch(), &config, None)?;
        check_user_ids(node, self.client.session(), topic, append.batch())
    }
}
