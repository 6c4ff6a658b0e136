//! The calls of clients. Each comes through a [`BrokerSession`], so that the broker always knows who is calling.
//!
//! Front ends only translate their protocol into these calls, so a call means the same in every protocol. Every call
//! works on every broker: what needs the leader is forwarded to it.
//!
//! This file has the calls on topics and writes, and `reading` the reads. `subjects` leads to the others: groups, queues,
//! transactions, configs, access, diagnosis, stats and operations.
//!
//! Each call checks its permission in this module, before it does anything, so no front end can forget to. Every call
//! that returns a `Result` can therefore also fail with UNAUTHENTICATED, SESSION_EXPIRED or FORBIDDEN.

mod access;
mod amqp_rules;
mod backups;
mod check_backs;
mod configs;
mod connections;
mod deletions;
mod diagnosis;
mod disk_use;
mod first_credential;
mod groups;
mod halves;
mod held_back;
mod jobs;
mod kafka_acls;
mod key_moves;
mod keyed;
mod login;
mod operations;
mod permissions;
mod producer_groups;
mod publishing;
mod pulls;
mod queue_figures;
mod queue_opening;
mod queues;
mod reading;
mod restores;
mod routes;
mod schedules;
mod standby;
mod stats;
mod subjects;
mod timestamps;
mod transactions;

pub use access::AccessCalls;
pub(crate) use amqp_rules::judge;
pub use backups::{BackupCalls, BackupsOverview};
pub use check_backs::Watcher;
pub use configs::ConfigCalls;
pub use connections::{ClientConnection, ConnectionFilter, SelectedConnections};
pub use deletions::{DeletionCalls, Deletions, RetentionEffect};
pub use diagnosis::DiagnosisCalls;
pub use disk_use::{DiskUse, PartitionDiskUse, TopicDiskUse};
pub use groups::GroupCalls;
pub use halves::{HalfCalls, HalfHandle, Held, ShortHandle};
pub use jobs::{EnqueuedJob, JobAddress, JobAnswers, JobCalls, JobPlace, JobWatch, SentJob};
pub use kafka_acls::KafkaAcls;
pub use keyed::{KeyedCalls, KeyedOutcomes};
pub use operations::{OperationCalls, RecoveredPartition, RecoveryOptions};
pub use permissions::Permissions;
pub use producer_groups::{CheckBack, GroupProducer, ProducerGroups};
pub use publishing::PublishCalls;
pub use queue_figures::QueueFigures;
pub use queues::QueueCalls;
pub use restores::{BegunRestore, LostStore, RestoreRequest};
pub use routes::{RemotingBroker, RouteCalls};
pub use schedules::{ScheduleCalls, ScheduleSet, ScheduleState, VisibleSchedule};
pub use standby::{BegunPromotion, BegunStandby, Fencing, PromotionOptions};
pub use stats::{GroupLags, Samples, SeriesName, StatsCalls};
pub use timestamps::FoundRecord;
pub use transactions::{Enlisted, TransactionCalls, transaction_version};

use crate::api::Error;
use crate::audit::{self, audit_metadata_change, audited};
use crate::broker::{Broker, Parts};
use crate::figures::metrics::count_error;
use crate::metadata::{KeyMoves, change_metadata};
use crate::produce::{Produce, QueuedBatch, queue_batch};
use crate::shutdown::EndOnDrop;
use mq_auth::{AuditedChange, Authority, Permission, Session};
use mq_engine::PartitionView;
use mq_model::access::Operation::{self, Delete, Describe, Write};
use mq_model::access::ResourceType;
use mq_model::api::Isolation;
use mq_model::config::{ConfigEntry, TopicConfig};
use mq_model::controller;
use mq_model::image::{ActingUser, Image, Topic};
use mq_model::queues::ConsumerId;
use mq_node::forward::{Call, Caller};
use mq_node::{Node, OffsetSpec, ResolvedPartition, TopicPartition, WhenFull, routing};
use mq_types::{BrokerId, ErrorReason, Index, Offset, QuorumId, TopicId};
use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// A broker as the client of one session calls it. Clones are handles of the same broker, like those of [`Broker`].
#[derive(Clone)]
pub struct BrokerSession {
    pub(crate) parts: Arc<Parts>,
    caller: Caller,
    /// The AMQP connection that calls, as its exclusive queues name it.
    owner: Option<ConsumerId>,
    key_moves: KeyMoves,
    /// `None` in a background task, which must not keep its broker running.
    _end: Option<Arc<EndOnDrop>>,
}

impl Broker {
    /// The handle for the calls of this session.
    pub fn with_session(&self, session: Session) -> BrokerSession {
        BrokerSession {
            parts: Arc::clone(&self.parts),
            caller: Caller::new(session),
            owner: None,
            key_moves: KeyMoves::Unconfirmed,
            _end: Some(Arc::clone(&self.end)),
        }
    }
}

impl BrokerSession {
    /// The handle for one of the broker's own background tasks, with all permissions.
    pub(crate) fn of_task(parts: Arc<Parts>, name: &'static str) -> BrokerSession {
        let caller = Caller::new(Session::local(name));
        BrokerSession { parts, caller, owner: None, key_moves: KeyMoves::Unconfirmed, _end: None }
    }

    /// Who is calling.
    pub fn session(&self) -> &Session {
        &self.caller.session
    }

    /// A handle whose calls on a partition are carried out only if this broker leads it. Otherwise they fail at once,
    /// with NOT_LEADER and the leader's address, or with NO_LEADER.
    #[must_use]
    pub fn without_forwarding(&self) -> BrokerSession {
        self.only_led_by(self.node().meta.broker_id)
    }

    /// A handle whose calls go to whichever broker leads.
    #[must_use]
    pub fn with_forwarding(&self) -> BrokerSession {
        self.with_caller(|caller| caller.only_leader = None)
    }

    /// The same as [`BrokerSession::without_forwarding`], but `leader` must lead. Calls are forwarded to it.
    #[must_use]
    pub fn only_led_by(&self, leader: BrokerId) -> BrokerSession {
        self.with_caller(|caller| caller.only_leader = Some(leader))
    }

    /// A handle whose calls wait for leaders for this long in all, from now on; at most for `Limits::leaders_wait_ms`.
    /// Without this, each call waits for that limit. A batch waits for its own timeout.
    #[must_use]
    pub fn waiting_for_leaders(&self, wait: Duration) -> BrokerSession {
        let until = Instant::now() + wait.min(self.node().limits.leaders_wait());
        self.with_caller(|caller| caller.waits_until = Some(until))
    }

    /// A handle that reads with this isolation. Without this, records of open and aborted transactions are read too.
    #[must_use]
    pub fn reading(&self, isolation: Isolation) -> BrokerSession {
        self.with_caller(|caller| caller.isolation = isolation)
    }

    /// A handle for a reader in this rack. If this broker is in it too, and has a follower replica that keeps up, the
    /// reader waits for that replica instead of getting the newest records from the leader.
    #[must_use]
    pub fn reading_in_rack(&self, rack: &str) -> BrokerSession {
        let image = self.node().images.current();
        let is_own_rack = image.brokers.get(&self.broker_id()).is_some_and(|own| own.rack == rack);
        self.with_caller(|caller| caller.prefers_follower = is_own_rack)
    }

    /// A handle for the next read of a stream, whose last read of the partition came with these bounds.
    pub(crate) fn reading_on(&self, told: Option<mq_node::Bounds>) -> Cow<'_, BrokerSession> {
        match told {
            None => Cow::Borrowed(self),
            Some(_) => Cow::Owned(self.with_caller(|caller| caller.told_bounds = told)),
        }
    }

    /// A handle whose batches may be appended although the partition lacks their producer's batch before.
    #[must_use]
    pub fn resuming(&self, offer: mq_types::batch::Offer) -> BrokerSession {
        self.with_caller(|caller| caller.offer = Some(offer))
    }

    /// A handle for a protocol that limits the size of its records itself. A topic's `max.message.bytes` then applies
    /// only if an operator has set it.
    #[must_use]
    pub fn waiving_default_size_limit(mut self) -> BrokerSession {
        self.caller.waives_default_size_limit = true;
        self
    }

    /// A handle that may add partitions although keys then move to other ones.
    #[must_use]
    pub fn accepting(&self, key_moves: KeyMoves) -> BrokerSession {
        BrokerSession { key_moves, ..self.clone() }
    }

    fn with_caller(&self, change: impl FnOnce(&mut Caller)) -> BrokerSession {
        let mut handle = self.clone();
        change(&mut handle.caller);
        handle
    }

    /// See [`BrokerSession::reading`].
    pub fn isolation(&self) -> Isolation {
        self.caller.isolation
    }

    /// See [`Broker::is_ready`].
    pub fn is_ready(&self) -> bool {
        self.node().is_ready()
    }

    /// The cluster metadata as this broker knows it now, without the topics that the client may not describe. Leaving
    /// them out takes time in proportion to all topics.
    pub fn image(&self) -> Arc<Image> {
        self.permissions().visible(self.node().images.current())
    }

    /// The revision of [`BrokerSession::image`].
    pub fn revision(&self) -> Index {
        self.node().images.current().revision
    }

    /// See [`Image::inherited_end`].
    pub fn inherited_end(&self, partition: &mq_node::ResolvedPartition) -> mq_types::Offset {
        self.node().images.current().inherited_end(partition.quorum)
    }

    /// Waits for an image with a revision above `seen`.
    pub async fn revision_after(&self, seen: Index) {
        self.node().images.after(seen).await;
    }

    /// The topic that has this name now. A failure is not counted among the errors in the metrics.
    ///
    /// # Errors
    /// There is no such topic.
    pub fn topic(&self, name: &str) -> Result<Arc<Topic>, Error> {
        self.permissions().authorize_topic(Describe, name)?;
        self.look_up_topic(name)
    }

    /// The same as [`BrokerSession::topic`], but a client that may not describe the name is told so, whether the topic
    /// exists or not.
    pub fn topic_or_forbidden(&self, name: &str) -> Result<Arc<Topic>, Error> {
        self.permissions().authorize(Permission::topic(Describe, name))?;
        self.look_up_topic(name)
    }

    fn look_up_topic(&self, name: &str) -> Result<Arc<Topic>, Error> {
        let found = self.node().images.current().topic(name).cloned();
        found.ok_or_else(|| Error::UnknownTopic { topic: name.to_owned() })
    }

    /// Finds a partition by its topic's name, its topic's id, or both.
    ///
    /// # Errors
    /// There is no such topic or partition, or the topic has another id.
    pub fn resolve(&self, to: &TopicPartition) -> Result<ResolvedPartition, Error> {
        self.count_if_error(self.resolve_without_metrics(to))
    }

    /// The same as [`BrokerSession::resolve`], but a failure is not counted among the errors in the metrics.
    ///
    /// # Errors
    /// As for [`BrokerSession::resolve`].
    pub fn resolve_without_metrics(&self, to: &TopicPartition) -> Result<ResolvedPartition, Error> {
        self.permissions().authorize_named(Describe, to)?;
        routing::resolve(&self.node().images.current(), to)
    }

    /// The same as [`BrokerSession::resolve_without_metrics`], so that no batch is built for a client that may not write.
    ///
    /// # Errors
    /// As for [`BrokerSession::resolve`], or the client may not write to the topic.
    pub fn resolve_for_writing(&self, to: &TopicPartition) -> Result<ResolvedPartition, Error> {
        let resolved = self.resolve_without_metrics(to)?;
        // While rules are only observed, the produce itself is audited.
        if !self.permissions().allows(Permission::topic(Write, &resolved.topic.name)) {
            self.permissions().authorize_topic(Write, &resolved.topic.name)?;
        }
        Ok(resolved)
    }

    /// The same as [`BrokerSession::resolve`], but also finds the quorums of the coordinators, to explain or move them.
    ///
    /// # Errors
    /// As for [`BrokerSession::resolve`].
    pub fn resolve_quorum(&self, to: &TopicPartition) -> Result<ResolvedPartition, Error> {
        self.require(Permission::cluster(Describe))?;
        let image = self.node().images.current();
        let resolved = self.count_if_error(routing::resolve_quorum(&image, to))?;
        if image.is_exclusive(&resolved.topic) {
            self.count_if_error(self.permissions().authorize_named(Describe, to))?;
        }
        Ok(resolved)
    }

    /// The newest published view of a partition. `None`: this broker holds no replica of it.
    pub fn view(&self, quorum: QuorumId) -> Option<PartitionView> {
        self.node().views.view(quorum)
    }

    /// Hands a batch to the partition's leader. [`WhenFull`] says whether it keeps its order, or waits for a new leader.
    ///
    /// # Errors
    /// Nothing was appended, and nothing will be.
    pub async fn produce(&self, produce: Produce, when_full: WhenFull) -> Result<QueuedBatch, Error> {
        self.count_if_error(self.permissions().authorize_named(Write, &produce.to))?;
        self.count_if_error(
            queue_batch(self.node(), &self.caller, produce, when_full, Default::default()).await,
        )
    }

    /// A handle for batches that the front end has built from records. Small ones are joined with those of concurrent calls.
    #[must_use]
    pub fn joining_batches(&self) -> BrokerSession {
        let mut session = self.clone();
        session.caller.joins_batches = true;
        session
    }

    /// Runs something that calls [`BrokerSession::produce`] many times, so that the batches share their syncs.
    pub fn gather_batches<T>(&self, produce_all: impl Future<Output = T>) -> impl Future<Output = T> {
        self.node().gather_batches(produce_all)
    }

    /// An id for an idempotent producer, which no broker of the cluster has given out before. Never 0.
    ///
    /// # Errors
    /// This broker has no ids left, and the controller has no leader.
    pub async fn new_producer_id(&self) -> Result<i64, Error> {
        self.count_if_error(self.authority().authorize_producer(self.session()))?;
        self.count_if_error(self.parts.producer_ids.new_producer_id(&self.caller).await)
    }

    /// Moves a partition's log start up to `before` and returns the new log start. With `validate_only` nothing is
    /// deleted, and the result is where the log start would be.
    ///
    /// # Errors
    /// As for [`BrokerSession::fetch`]; or the outcome is unknown.
    pub async fn delete_records(
        &self,
        partition: &ResolvedPartition,
        before: OffsetSpec,
        validate_only: bool,
    ) -> Result<Offset, Error> {
        self.require_topic(Delete, &partition.topic.name)?;
        let audit = self.begin_audit(|_| (!validate_only).then(|| audit::trim(partition, before)));
        let deleted = self.node().trim(&self.caller, partition, before, validate_only);
        self.count_if_error(audited(audit, deleted).await)
    }

    /// Changes the cluster metadata: creates, alters, deletes and restores topics, and adds partitions. Returns when this
    /// broker, and all others that keep up, show the change. A call that creates partitions also waits until they have
    /// leaders, but no longer than `Limits::leaders_wait_ms`.
    ///
    /// # Errors
    /// The controller refused the request, or the outcome is unknown.
    pub async fn change_metadata(
        &self,
        mut request: controller::Request,
    ) -> Result<controller::Reply, Error> {
        self.count_if_error(self.permissions().authorize_change(&request))?;
        self.count_if_error(self.operations().check_key_moves(&request).await)?;
        if let controller::Request::Rebalance { sizes_bytes, .. } = &mut request {
            *sizes_bytes = Box::pin(self.operations().sizes_to_balance()).await;
        }
        let audit = audit_metadata_change(self.node(), self.session(), &request);
        let reply = audited(audit, change_metadata(self.node(), &self.caller, request)).await;
        self.count_if_error(reply).map(|reply| self.permissions().hide_exclusive_moves(reply))
    }

    /// A new random topic id.
    pub fn new_topic_id(&self) -> TopicId {
        TopicId(uuid::Uuid::new_v4().into_bytes())
    }

    /// All configs of a topic, each with the value in force on this broker.
    pub fn describe_configs(&self, topic: &Topic) -> Vec<ConfigEntry> {
        TopicConfig::describe(topic, self.parts.settings.topic_defaults)
    }

    /// The options of this broker that clients may be told.
    pub fn settings(&self) -> &crate::Settings {
        &self.parts.settings
    }

    /// The id of this broker.
    pub fn broker_id(&self) -> BrokerId {
        self.node().meta.broker_id
    }

    /// See [`Options::kafka_endpoints`](crate::Options::kafka_endpoints).
    pub fn kafka_endpoints(&self) -> &[String] {
        &self.parts.kafka_endpoints
    }

    /// Counts the keys and headers that a front end leaves out of a delivery.
    pub fn count_dropped_fields(&self, count: usize) {
        self.node().metrics.count_dropped_fields(count);
    }

    /// Counts a request that a front end rejected without calling the broker, like any other failure.
    pub fn count_rejection(&self, error: &Error) {
        count_error(self.session(), &self.node().metrics, error);
        if matches!(error.reason(), ErrorReason::Overloaded | ErrorReason::BatchTooLarge) {
            let kind = error.reason().name();
            self.parts.refused_clients.note(
                self.session(),
                kind,
                &error.to_string(),
                std::time::Instant::now(),
            );
        }
    }

    /// The broker's authority, which logs clients in.
    pub fn authority(&self) -> &Authority {
        &self.node().security.authority
    }

    /// Waits until this broker has all the metadata that the controller has committed.
    ///
    /// # Errors
    /// The controller reaches no majority.
    pub async fn catch_up(&self) -> Result<(), Error> {
        self.node().router.confirmed_image(&Caller::new(self.session().clone())).await.map(drop)
    }

    /// What a queue stores of this client.
    pub(crate) fn acting_user(&self) -> ActingUser {
        self.authority().acting_user(self.session())
    }

    /// The handle for the AMQP connection that owns exclusive queues under this id.
    pub(crate) fn owning(&self, owner: ConsumerId) -> BrokerSession {
        BrokerSession { owner: Some(owner), ..self.clone() }
    }

    pub(crate) fn node(&self) -> &Arc<Node> {
        &self.parts.node
    }

    /// Whether the client may do this, for responses that tell it so. Nothing is audited.
    pub fn may(&self, operation: Operation, kind: ResourceType, name: &str) -> bool {
        self.permissions().allows(Permission::new(operation, kind, name))
    }

    /// The refusal that a later call would meet, for a protocol that reports it before other faults of a request, or for
    /// each of its parts. The later call checks for itself, so leaving this out changes only which error a client gets.
    pub fn refuse_early(&self, operation: Operation, kind: ResourceType, name: &str) -> Result<(), Error> {
        self.permissions().authorize(Permission::new(operation, kind, name))
    }

    /// What this client may do and see.
    pub fn permissions(&self) -> Permissions<'_> {
        Permissions { node: self.node(), session: self.session(), owner: self.owner }
    }

    fn require(&self, permission: Permission<'_>) -> Result<(), Error> {
        self.count_if_error(self.permissions().authorize(permission))
    }

    pub(crate) fn require_topic(&self, operation: Operation, name: &str) -> Result<(), Error> {
        self.count_if_error(self.permissions().authorize_topic(operation, name))
    }

    fn begin_audit(&self, action: impl FnOnce(&Image) -> Option<String>) -> AuditedChange {
        audit::begin_audit(self.node(), self.session(), action)
    }

    async fn call_leader<C: Call>(&self, request: C) -> Result<C::Reply, Error> {
        self.count_if_error(self.node().router.call_leader(&self.caller, request).await)
    }

    pub(crate) fn count_if_error<T>(&self, result: Result<T, Error>) -> Result<T, Error> {
        result.inspect_err(|error| self.count_rejection(error))
    }
}

#[cfg(test)]
mod tests;
