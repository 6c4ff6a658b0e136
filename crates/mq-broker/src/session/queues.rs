//! The calls about queues.
//!
//! A consumer must be allowed to read the topic and the group. `amqp_rules` has what differs for AMQP's queues.

use super::BrokerSession;
use crate::api::{Error, Isolation, invalid};
use crate::audit::{audited, records_change};
use crate::clients::quotas::ReadCharge;
use crate::queueing::{
    DeadLetterRoute, Locked, QueuePartition, ResolvedQueue, SubscribeOptions, Subscription,
};
use futures::FutureExt;
use mq_auth::{Meter, Need, Permission};
use mq_model::access::ADMIN_ROLE;
use mq_model::access::Operation as Right;
use mq_model::access::Operation::{Alter, AlterConfigs, Delete, Describe, Read, Write};
use mq_model::config::QueueConfig;
use mq_model::controller::{Configure, QueueAction};
use mq_model::image::{DELAYED_MESSAGES_TOPIC, DeclaredQueue, GroupConfigs, topic_of_companion};
use mq_model::queues::{
    Ack, Acknowledge, Delivery, Item, Operation, Peek, Peeked, Presence, Pull, Pulled, Reply, Summary, Token,
    Tokens, Verdict,
};
use mq_node::forward::Caller;
use mq_node::jittered;
use mq_types::Offset;
use mq_types::batch::Record;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::sleep;

/// The pause before records are given back that could not be read, and before a pull that has failed is repeated.
pub(super) const FAILURE_PAUSE: Duration = Duration::from_millis(100);
/// Deliveries that are so many offsets apart are read together.
const NEAR_OFFSETS_MAX: u64 = 16;
/// How much is read to find the end of a gap. One padding batch spans up to two billion offsets.
const GAP_READ_BYTES: usize = 64 << 10;

/// The calls of one session about queues.
#[derive(Clone, Copy)]
pub struct QueueCalls<'a> {
    pub(super) client: &'a BrokerSession,
    pub(super) keeps_locks: bool,
    pub(super) client_name: &'a str,
}

impl QueueCalls<'_> {
    /// The queue of this group on this topic.
    ///
    /// # Errors
    /// There is no such topic or queue.
    pub fn find(self, topic: &str, group: &str) -> Result<ResolvedQueue, Error> {
        let topic = self.client.topic(topic)?;
        self.client.permissions().authorize_group_on(&topic.name, Describe, group)?;
        ResolvedQueue::of(&topic, group)
    }

    /// All queues that the client may describe, by topic and group.
    pub fn list(self) -> Vec<ResolvedQueue> {
        let image = self.client.node().images.current();
        let topics =
            image.names.values().map(|id| &image.topics[id]).filter(|topic| !topic.queues.is_empty());
        let topics = topics.filter(|topic| self.client.permissions().lists(&image, topic));
        let all = topics
            .flat_map(|topic| topic.queues.keys().filter_map(|group| ResolvedQueue::of(topic, group).ok()));
        all.filter(|queue| {
            let need = if queue.group == DeclaredQueue::GROUP { Need::NoDenial } else { Need::Rule };
            self.client.permissions().allows(Permission::group(Describe, &queue.group).needing(need))
        })
        .collect()
    }

    /// Sets and unsets configs of a queue, which is created if it is missing.
    ///
    /// # Errors
    /// As for [`QueueCalls::open`], a config is not valid, or the queue exists with another `start`.
    pub async fn configure(
        self,
        topic: &str,
        group: &str,
        set: BTreeMap<String, String>,
        unset: Vec<String>,
    ) -> Result<ResolvedQueue, Error> {
        self.authorize_operator((AlterConfigs, topic), (Alter, group))?;
        self.check_start(topic, group, &set)?;
        self.alter_queue(topic, group, Configure { set, unset, ..Configure::default() }).await
    }

    /// # Errors
    /// The queue exists with another `start` than these configs name.
    pub fn check_start(self, topic: &str, group: &str, set: &BTreeMap<String, String>) -> Result<(), Error> {
        match self.client.topic(topic).and_then(|topic| ResolvedQueue::of(&topic, group)) {
            Ok(queue) => self.client.count_if_error(check_start(&queue, set)),
            Err(_) => Ok(()),
        }
    }

    /// The same as [`QueueCalls::configure`], for a queue from a state file. Like an imported queue, it does not depend on the
    /// administrator who applies the file, so that account can be deleted.
    pub async fn configure_from_file(
        self,
        topic: &str,
        group: &str,
        set: BTreeMap<String, String>,
        unset: Vec<String>,
    ) -> Result<ResolvedQueue, Error> {
        let roles = self.client.authority().roles(self.client.session());
        let acting_user = roles.iter().any(|role| role == ADMIN_ROLE).then(Box::default);
        self.alter_queue(topic, group, Configure { set, unset, acting_user, ..Configure::default() }).await
    }

    async fn alter_queue(
        self,
        topic: &str,
        group: &str,
        configure: Configure,
    ) -> Result<ResolvedQueue, Error> {
        let set = &configure.set;
        self.authorize_operator((AlterConfigs, topic), (Alter, group))?;
        // The broker will read the one and write to the other on this client's behalf.
        if let Some(target) = QueueConfig::dead_letter_topic(set) {
            self.client.require_topic(Read, topic)?;
            self.client.require_topic(Write, target)?;
            self.client.count_if_error(self.client.topic(target))?;
        }
        if group == DeclaredQueue::GROUP && set.keys().any(|key| key == "idle.max.ms" || key == "auto.delete")
        {
            self.client.require_topic(Delete, topic)?;
        }
        let acting_user = configure.acting_user.clone().or_else(|| Some(self.client.acting_user().into()));
        self.apply_configs(topic, group, Configure { acting_user, ..configure }).await
    }

    /// Whether the configs of the queue's group let share consumers renew their locks.
    pub fn allows_renewal(self, queue: &ResolvedQueue) -> bool {
        self.client.node().images.current().group_config(&queue.group).allows_renewal
    }

    /// Sets and unsets configs of a group. Those for queues reach all its queues, also the ones that it gets later.
    ///
    /// # Errors
    /// A config is not valid for a group, or the controller has no leader.
    pub async fn configure_group(self, group: &str, change: GroupConfigs) -> Result<(), Error> {
        self.client.require(Permission::group(AlterConfigs, group))?;
        self.change_queues(group, QueueAction::ConfigureGroup(change)).await
    }

    pub(super) async fn apply_configs(
        self,
        topic: &str,
        group: &str,
        configure: Configure,
    ) -> Result<ResolvedQueue, Error> {
        let topic_id = self.client.count_if_error(self.client.topic(topic))?.id.0.to_vec().into();
        self.change_queues(group, QueueAction::Configure(Configure { topic_id, ..configure })).await?;
        let queue = ResolvedQueue::of(&self.client.topic(topic)?, group)?;
        if queue.config().starts_at_latest {
            // A record that is appended after this call must not lie before the queue's start.
            let opened = queue.partitions().map(async |of| self.call(&of, Operation::DESCRIBE_AS_USE).await);
            futures::future::try_join_all(Vec::from_iter(opened)).await?;
        }
        Ok(queue)
    }

    /// Deletes a queue. Its topic stays, unless an AMQP client has declared both.
    ///
    /// # Errors
    /// The controller has no leader, or the outcome is unknown.
    pub async fn delete(self, queue: &ResolvedQueue) -> Result<(), Error> {
        let on_topic =
            if queue.group == DeclaredQueue::GROUP || queue.topic.is_companion() { Delete } else { Describe };
        self.authorize_queue((on_topic, &queue.topic.name), (Delete, &queue.group))?;
        queue.wait_for_dead_letters(&self.client.parts.queues, &self.client.caller).await;
        let deleted = self.client.parts.queues.delete_queue(&self.client.caller, "", queue).await;
        self.client.count_if_error(deleted)
    }

    /// The same as [`QueueCalls::delete`], as the deletion of a share group's offsets. Like that of a consumer group's, it
    /// needs the right to read the topic.
    pub async fn delete_offsets(self, queue: &ResolvedQueue) -> Result<(), Error> {
        self.client.require_topic(Read, &queue.topic.name)?;
        self.delete(queue).await
    }

    /// How a queue stands in one partition.
    ///
    /// # Errors
    /// The queue is gone, or the partition has no leader.
    pub async fn describe(self, of: &QueuePartition) -> Result<Summary, Error> {
        self.authorize_on(of, Describe, Describe)?;
        let mut summary: Box<Summary> = self.call(of, Operation::DESCRIBE).await?.try_into()?;
        let image = self.client.node().images.current();
        crate::amqp::correct_for_stream(&mut summary, &image, &of.queue.topic, &of.queue.group);
        Ok(*summary)
    }

    /// Lists records that a queue has not settled, without locking them.
    ///
    /// # Errors
    /// As for [`QueueCalls::describe`].
    pub async fn peek(self, of: &QueuePartition, peek: Peek) -> Result<Vec<Item>, Error> {
        self.authorize_operator((Read, &of.queue.topic.name), (Read, &of.queue.group))?;
        let peeked: Peeked = self.call(of, Operation::Peek(peek)).await?.try_into()?;
        Ok(peeked.items)
    }

    /// Cancels, redrives or purges records, releases locks, or restarts the queue. Returns how many records have changed.
    ///
    /// # Errors
    /// As for [`QueueCalls::describe`], or the outcome is unknown.
    pub async fn change(self, of: &QueuePartition, change: Operation) -> Result<u64, Error> {
        match change {
            // On a companion, a restart would revive half messages.
            Operation::Restart(_) => {
                let on_group = self.client.permissions().kafka().operation_to_manage(&of.queue.group);
                self.authorize_on(of, Read, on_group)?;
            }
            Operation::Purge(false) if of.queue.group == DeclaredQueue::GROUP => {
                let (topic, group) = (&of.queue.topic.name, &of.queue.group);
                self.client.require_topic(Read, topic)?;
                self.client.count_if_error(self.client.permissions().authorize_purge(topic, group))?;
            }
            _ => self.authorize_operator((Read, &of.queue.topic.name), (Alter, &of.queue.group))?,
        }

        let action = records_change(of, &change)
            .ok_or(Error::Internal { what: "this request does not change a queue" })?;
        let audit = self.client.begin_audit(|_| Some(action));
        let count: u64 = audited(audit, self.call(of, change)).await?.try_into()?;
        Ok(count)
    }

    /// Says what has become of records. Returns the tokens whose locks are lost; all other acks are durable.
    ///
    /// # Errors
    /// As for [`QueueCalls::describe`]. The call may be repeated.
    pub async fn acknowledge(self, of: &QueuePartition, acks: Vec<Ack>) -> Result<Vec<Token>, Error> {
        self.authorize_on(of, Read, Read)?;
        self.client
            .count_if_error(acks.iter().try_for_each(|ack| self.client.parts.queues.check_known(ack)))?;
        let reply = self.call(of, Operation::Acknowledge(Acknowledge { acks })).await?;
        let lost: Tokens = reply.try_into()?;
        Ok(lost.tokens)
    }

    /// Gives back records that were not sent, which counts no attempt. If this fails, the locks expire.
    pub async fn give_back(self, of: &QueuePartition, tokens: Vec<Token>) {
        let _ = self.acknowledge(of, vec![Ack::new(Verdict::Unsent, tokens)]).await;
    }

    /// Releases the records of a client that has gone. They count an attempt, unless this broker stops or their leader
    /// has changed: that may be why it has gone. If this fails, the locks expire.
    pub async fn release_left_behind(self, of: &QueuePartition, tokens: Vec<Token>) {
        let verdict =
            if self.client.parts.queues.interrupts_consumers() { Verdict::Return } else { Verdict::Release };
        let _ = self.acknowledge(of, vec![Ack { is_implied: true, ..Ack::new(verdict, tokens) }]).await;
    }

    /// Starts a consumer of these queues.
    ///
    /// # Errors
    /// A queue is gone, or an exclusive consumer is in the way.
    pub async fn subscribe(
        self,
        queues: Vec<ResolvedQueue>,
        options: SubscribeOptions,
    ) -> Result<Subscription, Error> {
        for queue in &queues {
            self.authorize_consumer(queue)?;
        }
        let session =
            BrokerSession { caller: Caller::new(self.client.session().clone()), ..self.client.clone() };
        Subscription::start(session, &queues, options).await
    }

    /// Reads records that [`QueueCalls::pull`] has locked. Those that cannot be read are given back, and left out.
    pub async fn read_locked(self, locked: &Locked) -> Vec<(Delivery, Record)> {
        let (records, unread) = self.read_deliveries(locked).await;
        if !unread.is_empty() {
            self.give_back(&locked.from, unread).await;
        }
        records
    }

    /// Reads the record at an [`Item::location`]; `None`: there is none.
    ///
    /// # Errors
    /// As for [`BrokerSession::fetch`].
    pub async fn read_queued(self, of: &QueuePartition, location: u64) -> Result<Option<Record>, Error> {
        self.authorize_operator((Read, &of.queue.topic.name), (Read, &of.queue.group))?;
        let mut reader = self.client.node().record_reader(&self.client.caller, of.resolved());
        let record = self.client.count_if_error(reader.read(location, 16).await)?;
        let charge = record.as_ref().map(ReadCharge::of_record).unwrap_or_default();
        self.client.charge(Meter::BytesOut, charge.size_bytes);
        Ok(record)
    }

    /// The first location from this one on that may have a record. A long gap can take several calls.
    ///
    /// # Errors
    /// As for [`BrokerSession::fetch`].
    pub async fn gap_end(self, of: &QueuePartition, location: u64) -> Result<Offset, Error> {
        self.authorize_operator((Read, &of.queue.topic.name), (Read, &of.queue.group))?;
        let caller =
            Caller { only_leader: None, isolation: Isolation::Committed, ..self.client.caller.clone() };
        let from = location.cast_signed();
        let fetched = self.client.node().fetch_records(&caller, &of.resolved(), from, GAP_READ_BYTES).await;

        let mut records = self.client.count_if_error(fetched)?;
        let first = self.client.count_if_error(records.next_record())?;
        Ok(first.map_or(records.next_offset, |(record, _)| record.offset))
    }

    /// The records that could be read, each with its offset in the queue, and the tokens of the others. Every
    /// consumer of a queue reads here, so this charges its quota.
    pub(crate) async fn read_deliveries(self, locked: &Locked) -> (Vec<(Delivery, Record)>, Vec<Token>) {
        let (mut records, mut unread) = (Vec::with_capacity(locked.deliveries.len()), Vec::new());
        let mut reader = self.client.node().record_reader(&self.client.caller, locked.from.resolved());
        let mut has_failed = self.authorize_on(&locked.from, Read, Read).is_err();
        for (at, delivery) in locked.deliveries.iter().enumerate() {
            let read = if has_failed {
                Ok(None)
            } else {
                reader.read(delivery.location, near_count(&locked.deliveries[at..])).await
            };
            has_failed |= read.is_err();
            match self.client.count_if_error(read) {
                Ok(Some(record)) => {
                    records.push((*delivery, Record { offset: Offset(delivery.token.offset), ..record }));
                }
                _ => unread.push(delivery.token),
            }
        }
        self.client.charge(Meter::BytesOut, locked.size_bytes());
        if has_failed && records.is_empty() {
            sleep(jittered(FAILURE_PAUSE)).await;
        }
        (records, unread)
    }

    /// A consumer that leaves needs no permission: its rules may be gone.
    pub(crate) fn pull_for(
        self,
        from: &QueuePartition,
        pull: Pull,
    ) -> impl Future<Output = Result<Pulled, Error>> {
        if !pull.presence.as_ref().is_some_and(Presence::has_left)
            && let Err(error) = self.authorize_on(from, Read, Read)
        {
            return std::future::ready(Err(error)).left_future();
        }
        let pulling = self.client.parts.queues.pull(&self.client.caller, from, pull);
        pulling.map(move |pulled| self.client.count_if_error(pulled)).right_future()
    }

    /// Makes a change whose permission is checked already.
    pub(super) async fn change_queues(self, group: &str, action: QueueAction) -> Result<(), Error> {
        let changed = self.client.parts.queues.change_queues(&self.client.caller, "", group, action).await;
        self.client.count_if_error(changed)
    }

    pub(crate) async fn call(self, of: &QueuePartition, operation: Operation) -> Result<Reply, Error> {
        self.client
            .count_if_error(self.client.parts.queues.call_queue(&self.client.caller, of, operation).await)
    }

    /// For the calls that the queue of a companion takes too.
    pub(super) fn authorize_operator(
        self,
        (on_topic, topic): (Right, &str),
        group: (Right, &str),
    ) -> Result<(), Error> {
        // Delayed messages are bound for the queues of all users, so no rule for a topic may expose them.
        if topic == DELAYED_MESSAGES_TOPIC && on_topic != Describe {
            self.client.require(Permission::cluster(Alter))?;
        }
        self.authorize_queue((on_topic, topic_of_companion(topic).unwrap_or(topic)), group)
    }

    pub(crate) fn authorize_consumer(self, queue: &ResolvedQueue) -> Result<(), Error> {
        self.authorize_queue((Read, &queue.topic.name), (Read, &queue.group))
    }

    fn authorize_on(self, of: &QueuePartition, on_topic: Right, on_group: Right) -> Result<(), Error> {
        self.authorize_queue((on_topic, &of.queue.topic.name), (on_group, &of.queue.group))
    }

    pub(super) fn authorize_queue(
        self,
        (on_topic, topic): (Right, &str),
        (on_group, group): (Right, &str),
    ) -> Result<(), Error> {
        self.client.require_topic(on_topic, topic)?;
        self.client.count_if_error(self.client.permissions().authorize_group_on(topic, on_group, group))
    }

    /// Where the broker moves a queue's dead letters; `None`: they stay in the queue, or are discarded.
    pub fn dead_letter_route(self, queue: &ResolvedQueue) -> Option<DeadLetterRoute> {
        self.client.parts.queues.dead_letter_route(&self.client.node().images.current(), queue)
    }

    /// The same as [`QueueCalls::configure`] for a queue that exists. Its dead letters then move with this
    /// client's rights and quota.
    ///
    /// # Errors
    /// The client could not move them itself, or the cluster's level is too low.
    pub async fn take_over(
        self,
        queue: &ResolvedQueue,
        set: BTreeMap<String, String>,
        unset: Vec<String>,
    ) -> Result<ResolvedQueue, Error> {
        // A new topic is checked as in any change of it.
        if QueueConfig::dead_letter_topic(&set).is_none() {
            let image = self.client.node().images.current();
            let allowed =
                queue.check_dead_letter_rights(self.client.node(), &image, self.client.session(), |it| {
                    self.client.permissions().authorize(it)
                });
            self.client.count_if_error(allowed)?;
        }
        let configure = Configure { set, unset, takes_over: true, ..Configure::default() };
        self.alter_queue(&queue.topic.name, &queue.group, configure).await
    }

    /// Makes this client, which has declared an AMQP queue again, a successor of the queue's acting user. Does nothing if
    /// it is one already, or could not move the dead letters itself.
    ///
    /// # Errors
    /// The controller has no leader.
    pub async fn succeed_acting_user(self, queue: &ResolvedQueue) -> Result<(), Error> {
        let Some(acting) = queue.acting_user() else { return Ok(()) };
        let image = self.client.node().images.current();
        let own = self.client.acting_user();
        let mut known = std::iter::once(acting).chain(&queue.topic.queues[&queue.group].successors);
        let is_new = !own.name.is_empty() && !known.any(|user| user.name == own.name && !user.is_deleted);
        if !is_new || QueueConfig::dead_letter_topic(queue.configs()).is_some() {
            return Ok(());
        }

        let session = self.client.session();
        let check = |permission: Permission<'_>| {
            self.client.authority().grants(session, permission).then_some(()).ok_or(())
        };
        if queue.check_dead_letter_rights(self.client.node(), &image, session, check).is_err() {
            return Ok(());
        }
        let configure = Configure {
            topic_id: queue.topic.id.0.to_vec().into(),
            acting_user: Some(own.into()),
            adds_successor: true,
            ..Configure::default()
        };
        self.change_queues(&queue.group, QueueAction::Configure(configure)).await
    }
}

/// How many deliveries are worth reading with the first one. The records of scattered ones lie in other batches.
fn near_count(deliveries: &[Delivery]) -> usize {
    match deliveries {
        [first, next, ..] if next.location.abs_diff(first.location) <= NEAR_OFFSETS_MAX => deliveries.len(),
        _ => 1,
    }
}

/// Refuses another `start` for a queue that has started. It would neither skip the backlog nor deliver earlier records.
fn check_start(queue: &ResolvedQueue, set: &BTreeMap<String, String>) -> Result<(), Error> {
    let topic = &queue.topic.name;
    let group = &queue.group;
    let advice = match (set.get("start").map(String::as_str), queue.config().starts_at_latest) {
        (Some("latest"), false) => format!("to skip its backlog, run `mqctl queue purge {topic} {group}`"),
        (Some("earliest"), true) => {
            format!("to receive all records of the topic, first run `mqctl queue delete {topic} {group}`")
        }
        _ => return Ok(()),
    };
    Err(invalid("set", format!("start applies only to a new queue, and this one has started; {advice}")))
}
