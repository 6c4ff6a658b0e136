//! A virtual host as one connection sees it, and its queues.
//!
//! A broker's image may be a moment behind. So before it says that something does not exist, it catches up with the
//! controller.

use crate::access::Via;
use crate::administration::Administration;
use crate::arguments::{self, QueueDeclaration, check_same_property};
use crate::refusal::{
    ACCESS_REFUSED, NOT_FOUND, NOT_IMPLEMENTED, PRECONDITION_FAILED, RESOURCE_LOCKED, Refusal,
};
use crate::server_named::{self, CountedQueue};
use crate::start::Exchanges;
use mq_amqp_wire::{Table, Value};
use mq_auth::{AmqpAction, Permission};
use mq_broker::access::ADMIN_ROLE;
use mq_broker::access::Operation::{AlterConfigs, Delete, Read};
use mq_broker::amqp::{
    CONSUMER_TIMEOUT, CONSUMER_TIMEOUT_MS, DEAD_LETTER_EXCHANGE, DEAD_LETTER_KEY, NAME_BYTES_MAX, Names,
    QueueType, isolated_topic_name, needs_no_rule, new_stamp, stored, topic_name,
};
use mq_broker::api::{Error, invalid};
use mq_broker::config::QueueConfig;
use mq_broker::controller::{Declare, QueueAction};
use mq_broker::image::{DeclaredQueue, Image, Topic};
use mq_broker::queues::{ConsumerId, Operation};
use mq_broker::{BrokerSession, ResolvedQueue};
use mq_types::ErrorReason;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

/// How often a declaration is tried while others create and delete the same queue or topic. Waiting for the owner of an
/// exclusive queue takes one attempt.
const DECLARE_ATTEMPTS_MAX_COUNT: usize = 5;
/// Declaring a queue that exists must work without the controller. The next declaration tries the succession again.
const SUCCESSION_WAIT_MAX: std::time::Duration = std::time::Duration::from_secs(2);

/// A virtual host, for one connection. That connection's exclusive queues end with it.
pub struct VirtualHost {
    pub(crate) exchanges: Arc<Exchanges>,
    pub(crate) session: BrokerSession,
    pub(crate) name: String,
    pub(crate) via: Via,
    owner: ConsumerId,
    has_exclusive_queues: AtomicBool,
    /// This broker has all that the controller had committed at this time.
    pub(crate) caught_up_at: Mutex<Option<Instant>>,
}

/// A queue that a client may consume.
#[derive(Clone, Debug)]
pub struct AmqpQueue {
    /// The queue's name in its virtual host.
    pub name: String,
    /// The queue on its topic.
    pub queue: ResolvedQueue,
    /// The type that it was declared with.
    pub kind: QueueType,
    /// Whether it ends with its last consumer.
    pub is_auto_delete: bool,
    /// For [`Message::of_record`](crate::Message::of_record).
    pub stamp: Option<i64>,
    /// Whether no argument, policy or config says how long a consumer may hold a message.
    pub has_default_timeout: bool,
}

/// What a declaration would do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Declared {
    /// Nothing: the queue or the exchange exists, as it is declared.
    Exists,
    /// It would create the queue or the exchange.
    New,
    /// It would create the queue on a topic that exists, and so deliver that topic's records.
    Adopting,
}

/// What `queue.declare-ok` tells.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Messages that are ready.
    pub messages: u32,
    /// Consumers.
    pub consumers: u32,
}

/// A queue that exists, and how it was declared.
pub(crate) struct Found {
    declared: DeclaredQueue,
    queue: ResolvedQueue,
}

impl VirtualHost {
    /// Opens the virtual host with this name for a client's connection.
    pub fn open(exchanges: &Arc<Exchanges>, client: &BrokerSession, name: &str) -> VirtualHost {
        let (owner, session) = exchanges.broker.new_owner(client);
        exchanges.owners.add(owner);
        VirtualHost {
            exchanges: Arc::clone(exchanges),
            session,
            name: name.to_owned(),
            via: Via::Connection,
            owner,
            has_exclusive_queues: AtomicBool::new(false),
            caught_up_at: Mutex::new(None),
        }
    }

    /// The same host for a client that has come another way than by a connection.
    #[must_use]
    pub fn via(mut self, via: Via) -> VirtualHost {
        self.via = via;
        self
    }

    /// The handle for the connection's other calls. No other may read its exclusive queues.
    pub fn session(&self) -> &BrokerSession {
        &self.session
    }

    /// The host's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The changes of the host itself, and of its policies.
    pub fn administration(&self) -> Administration<'_> {
        Administration { host: self, create_only: false }
    }

    /// Whether the host exists, as far as this broker knows.
    pub fn exists(&self) -> bool {
        self.names(&self.image()).has_host(&self.name)
    }

    /// Checks that the host exists.
    ///
    /// # Errors
    /// An invalid request with the field `virtual_host`, or this broker cannot catch up with the controller.
    pub async fn check_exists(&self) -> Result<(), Error> {
        if !self.exists() {
            self.catch_up().await?;
        }
        if !self.exists() {
            return Err(invalid("virtual_host", format_args!("there is no virtual host {:?}", self.name)));
        }
        Ok(())
    }

    /// Checks the declaration of a queue with a name, and changes nothing. `default_type`: the one that the host will have.
    ///
    /// # Errors
    /// As for [`VirtualHost::declare_queue`].
    pub fn check_queue(
        &self,
        name: &str,
        declared: &QueueDeclaration,
        default_type: Option<&str>,
    ) -> Result<Declared, Refusal> {
        check_length("queue", name)?;
        self.authorize(AmqpAction::Declare, "queue", name)?;
        let image = self.image();
        let found = self.find(&image, name);
        let declared = self.with_default_type(&image, declared, found.as_ref(), default_type);
        match found {
            Some(found) => self.check_same(name, &found.declared, &declared).map(|()| Declared::Exists),
            None if name.starts_with("amq.") => Err(reserved_name("queue", name)),
            None if self.plan(name, &declared)?.queue.has_adopted_topic => Ok(Declared::Adopting),
            None => Ok(Declared::New),
        }
    }

    /// A classic queue that is older than its host's default type can still be declared without a type.
    fn with_default_type(
        &self,
        image: &Image,
        declared: &QueueDeclaration,
        found: Option<&Found>,
        default_type: Option<&str>,
    ) -> QueueDeclaration {
        let settings = image.topology.hosts.get(&self.name).and_then(|host| host.settings.as_ref());
        let default_type = default_type.or(settings.map(|it| it.default_queue_type.as_str()));
        let is_classic =
            found.is_some_and(|it| QueueType::of(&stored(&it.declared.arguments)) == QueueType::Classic);
        let mut declared = declared.clone();
        if !is_classic {
            declared.use_default_type(default_type.unwrap_or_default());
        }
        declared
    }

    /// Declares a queue, or with `None` only looks at it. Returns its name, which is made up if it was empty.
    ///
    /// # Errors
    /// The queue differs from the declaration, belongs to another connection, or cannot be created.
    pub async fn declare_queue(
        &self,
        name: &str,
        declared: Option<QueueDeclaration>,
    ) -> Result<(String, Counts), Refusal> {
        let Some(declared) = declared else {
            let found = self.authorized_queue(AmqpAction::DeclarePassively, name).await?;
            return Ok((name.to_owned(), self.counts(&found.queue).await?));
        };
        check_length("queue", name)?;
        let is_reserved = name.starts_with("amq.");
        let name =
            if name.is_empty() { server_named::new_name(declared.is_exclusive) } else { name.to_owned() };
        let mut refusal = PRECONDITION_FAILED
            .because(format_args!("{} is being created and deleted", self.named("queue", &name)));
        let mut has_awaited_owner = false;
        for _ in 0..DECLARE_ATTEMPTS_MAX_COUNT {
            let image = self.image();
            self.authorize(AmqpAction::Declare, "queue", &name)?;
            let found = self.find(&image, &name);
            let declared = self.with_default_type(&image, &declared, found.as_ref(), None);
            match found {
                Some(found) if self.is_orphan(&found) => self.remove(&found.queue).await?,
                Some(found) if !has_awaited_owner && let Some(owner) = self.other_owner(&found.declared) => {
                    Box::pin(self.exchanges.owners.until_certain(owner)).await;
                    has_awaited_owner = true;
                }
                Some(found) => {
                    self.check_same(&name, &found.declared, &declared)?;
                    if self.via != Via::Import && found.queue.acting_user().is_some() {
                        let queues = self.session.queues();
                        _ = tokio::time::timeout(
                            SUCCESSION_WAIT_MAX,
                            Box::pin(queues.succeed_acting_user(&found.queue)),
                        )
                        .await;
                    }
                    match self.counts(&found.queue).await {
                        Err(error) if error.reason().is_gone() => self.catch_up().await?,
                        counts => return Ok((name, counts?)),
                    }
                }
                None if is_reserved => return Err(reserved_name("queue", &name)),
                None => {
                    let mut declare = self.plan(&name, &declared)?;
                    let _counted = self.apply_quota(&name, &mut declare)?;
                    match self.create(&name, declare).await {
                        Err(error)
                            if error.reason().is_gone() || error.reason() == ErrorReason::TopicExists =>
                        {
                            refusal = error.into();
                            self.catch_up().await?;
                        }
                        created => created?,
                    }
                }
            }
        }
        Err(refusal)
    }

    /// The request to the controller.
    fn plan(&self, name: &str, declared: &QueueDeclaration) -> Result<Declare, Refusal> {
        self.authorize(AmqpAction::Create, "queue", name)?;
        let planned = arguments::plan(declared, &self.named("queue", name))?;
        let text = |argument| declared.arguments.get(argument).and_then(Value::as_str);
        // The broker will read the queue and publish its dead letters on this client's behalf.
        if let Some(exchange) = text(DEAD_LETTER_EXCHANGE) {
            self.authorize(AmqpAction::RouteFrom, "queue", name)?;
            self.authorize_publishing(exchange, text(DEAD_LETTER_KEY))?;
        }
        let (image, new_id) = (self.image(), self.session.new_topic_id());
        let may_isolate = self.isolates(&self.names(&image).queue(&self.name, name));
        let leftover = self.leftover_topic(&image, name);
        let adopted = match leftover.or_else(|| image.topic(&topic_name(&self.name, name))) {
            Some(topic)
                if self.adopts(topic, name, declared, &planned, may_isolate && leftover.is_none())? =>
            {
                Some(topic)
            }
            _ => None,
        };
        let is_isolated =
            adopted.map_or(may_isolate, |topic| leftover.is_some() || topic.isolated_for.is_some());
        let name_topic = if is_isolated { isolated_topic_name } else { topic_name };
        let mut topic = name_topic(&self.name, name).into_owned();
        if adopted.is_none() && image.topic(&topic).is_some() {
            topic = format!("{topic:.210}-{new_id}");
        }
        let queue = DeclaredQueue {
            charged_to: String::new(),
            topic_id: adopted.map_or(new_id, |topic| topic.id).0.to_vec().into(),
            is_durable: declared.is_durable,
            is_auto_delete: declared.is_auto_delete,
            owner: declared.is_exclusive.then_some(self.owner),
            arguments: declared.arguments.to_bytes(),
            has_adopted_topic: adopted.is_some(),
            has_foreign_records: false,
            is_isolated,
            policy: String::new(),
            stamp: adopted.and_then(|_| new_stamp(self.session.session())),
        };
        // An imported queue must not depend on the administrator who has imported it.
        let is_imported = self.via == Via::Import
            && self.session.authority().roles(self.session.session()).iter().any(|role| role == ADMIN_ROLE);
        let acting_user = (!is_imported && text(DEAD_LETTER_EXCHANGE).is_some())
            .then(|| self.session.authority().acting_user(self.session.session()));
        Ok(Declare { queue, topic, acting_user, ..planned })
    }

    /// The topic of an earlier isolated queue in `/`, for example one restored from the trash, if the client may read it.
    fn leftover_topic<'a>(&self, image: &'a Image, name: &str) -> Option<&'a Arc<Topic>> {
        let topic = image.topic(&isolated_topic_name(&self.name, name))?;
        let is_leftover = topic.name != topic_name(&self.name, name);
        (is_leftover && self.grants(Permission::topic(Read, &topic.name))).then_some(topic)
    }

    /// Whether a new queue takes this topic as its own. That needs a rule, since RabbitMQ's permissions must not turn
    /// another client's topic into a queue. Without one, the queue is isolated or refused.
    fn adopts(
        &self,
        topic: &Topic,
        name: &str,
        declared: &QueueDeclaration,
        planned: &Declare,
        may_isolate: bool,
    ) -> Result<bool, Refusal> {
        let image = self.image();
        let names = self.names(&image);
        let is_of_other_host =
            names.named_by_checksum(&topic.name).is_some_and(|(host, _)| host != self.name);
        let is_of_other_queue =
            topic.isolated_for.as_ref().is_some_and(|it| it.host != self.name || it.name != name);
        if declared.is_exclusive
            || is_of_other_queue
            || is_of_other_host
            || topic.queues.contains_key(DeclaredQueue::GROUP)
        {
            return Ok(false);
        }
        let right = if QueueConfig::of(&planned.configs).refuses_overflow { AlterConfigs } else { Read };
        let (known_as, named) = (names.queue(&self.name, name), self.named("queue", name));
        if may_isolate && !self.grants(Permission::topic_in_host(right, &known_as)) {
            return Ok(false);
        }

        let count = topic.partitions.len();
        if count > 1 && QueueType::of(&declared.arguments) == QueueType::Stream {
            return Err(PRECONDITION_FAILED.because(format_args!(
                "{named} is a topic with {count} partitions, and a stream has one; use another name or type"
            )));
        }
        for permission in [Permission::queue(right, &known_as), Permission::topic(right, &topic.name)] {
            self.session.permissions().authorize(permission).map_err(|error| self.refused(&named, error))?;
        }
        Ok(true)
    }

    /// Counts and bounds a new queue, unless a rule allows it.
    fn apply_quota(&self, name: &str, declare: &mut Declare) -> Result<Option<Arc<CountedQueue>>, Refusal> {
        let known_as = self.names(&self.image()).queue(&self.name, name);
        if !needs_no_rule(name)
            || self.session.permissions().allows(Permission::amqp(AmqpAction::Create, &known_as))
        {
            return Ok(None);
        }
        let user = self.session.session().user().to_owned();
        let queue = CountedQueue { user, host: self.name.clone(), name: name.to_owned() };
        self.exchanges.without_rule.admit(&self.exchanges.broker, queue, declare).map(Some)
    }

    async fn create(&self, name: &str, declare: Declare) -> Result<(), Error> {
        self.has_exclusive_queues.fetch_or(declare.queue.owner.is_some(), Ordering::Relaxed);
        self.change(name, QueueAction::Declare(Box::new(declare))).await?;
        let topic = self.find(&self.image(), name).map(|found| found.queue.topic);
        self.exchanges.broker.wait_for_leaders(topic.as_slice()).await;
        Ok(())
    }

    fn check_same(
        &self,
        name: &str,
        current: &DeclaredQueue,
        declared: &QueueDeclaration,
    ) -> Result<(), Refusal> {
        let named = self.named("queue", name);
        if current.owner != declared.is_exclusive.then_some(self.owner) {
            return Err(locked(&named));
        }
        // No exclusive queue is durable in RabbitMQ, whatever its client has asked for.
        if !declared.is_exclusive {
            check_same_property("durable", &declared.is_durable, &current.is_durable, &named)?;
        }
        check_same_property("auto_delete", &declared.is_auto_delete, &current.is_auto_delete, &named)?;
        arguments::check_same_queue(&declared.arguments, &stored(&current.arguments), &named)
    }

    /// Checks the arguments of a consumer of this queue.
    ///
    /// # Errors
    /// One is for another type of queue, or has a wrong value. Or the consumer is exclusive, and must be able to stand by.
    pub fn check_consumer(
        &self,
        queue: &AmqpQueue,
        is_exclusive: bool,
        arguments: &Table,
    ) -> Result<(), Refusal> {
        let named = self.named("queue", &queue.name);
        arguments::check_consumer(arguments, queue.kind, &named)?;
        if is_exclusive && queue.kind == QueueType::Classic && queue.queue.config().has_single_consumer {
            return Err(ACCESS_REFUSED.because(format_args!("{named} in exclusive use")));
        }
        Ok(())
    }

    /// The queue with this name, to consume it.
    ///
    /// # Errors
    /// There is none, or it belongs to another connection.
    pub async fn queue(&self, name: &str) -> Result<AmqpQueue, Refusal> {
        let Found { declared, queue } = self.authorized_queue(AmqpAction::Consume, name).await?;
        let image = self.image();
        let arguments = declared
            .arguments_with(image.topology.hosts.get(&self.name).and_then(|it| it.policy_of(&declared)));
        let has_default_timeout = arguments.get(CONSUMER_TIMEOUT).is_none()
            && i64::from(queue.config().lock_ms) == CONSUMER_TIMEOUT_MS;
        Ok(AmqpQueue {
            name: name.to_owned(),
            queue,
            has_default_timeout,
            kind: QueueType::of(&arguments),
            is_auto_delete: declared.is_auto_delete,
            stamp: declared.stamp,
        })
    }

    /// Deletes a queue if it exists, and returns how many messages were ready.
    ///
    /// # Errors
    /// A condition does not hold, or the queue belongs to another connection.
    pub async fn delete_queue(&self, name: &str, if_unused: bool, if_empty: bool) -> Result<u32, Refusal> {
        let queue = match self.authorized_queue(AmqpAction::Delete, name).await {
            Err(refusal) if refusal.is(NOT_FOUND) => return Ok(0),
            found => found?.queue,
        };
        self.session.permissions().authorize_group_on(&queue.topic.name, Delete, &queue.group)?;
        // The conditions are checked after the wait, since messages and consumers may arrive during it.
        self.exchanges.broker.wait_for_dead_letters(self.session.session(), &queue).await;
        let counts = match self.counts(&queue).await {
            Err(error) if error.reason().is_gone() || !(if_unused || if_empty) => Counts::default(),
            counts => counts?,
        };
        let is_in_use = if_unused && counts.consumers > 0;
        if is_in_use || (if_empty && counts.messages > 0) {
            let why = if is_in_use { "in use" } else { "not empty" };
            return Err(PRECONDITION_FAILED.because(format_args!("{} {why}", self.named("queue", name))));
        }
        self.remove(&queue).await?;
        Ok(counts.messages)
    }

    /// Settles all messages that no consumer holds, and returns how many these were.
    ///
    /// # Errors
    /// As for [`VirtualHost::queue`], or the client has only a rule to read the queue.
    pub async fn purge_queue(&self, name: &str) -> Result<u32, Refusal> {
        let (queue, mut count) = (self.queue(name).await?, 0);
        if queue.kind == QueueType::Stream {
            return Err(NOT_IMPLEMENTED.because("queue.purge not supported by stream queues"));
        }
        for of in queue.queue.partitions() {
            count += self.session.queues().change(&of, Operation::Purge(false)).await?;
        }
        Ok(count.try_into().unwrap_or(u32::MAX))
    }

    /// Deletes a queue that ends with its last consumer, if that has just ended. Otherwise its leader would, much later.
    pub async fn consumer_ended(&self, queue: &AmqpQueue, subscribers_left: u32) {
        if queue.is_auto_delete && subscribers_left == 0 {
            let are_passed_on =
                self.exchanges.broker.wait_for_dead_letters(self.session.session(), &queue.queue).await;
            // Dead letters may wait for their user's rights or quota. The leader deletes the queue when they have moved.
            let route = self.session.queues().dead_letter_route(&queue.queue);
            let may_wait =
                queue.queue.acting_user().is_some() || route.is_some_and(|it| it.obstacle.is_some());
            if are_passed_on || !may_wait {
                let deleting =
                    self.exchanges.broker.delete_abandoned(self.session.session(), &self.name, &queue.queue);
                if let Err(error) = deleting.await {
                    self.session.count_rejection(&error);
                }
            }
        }
    }

    /// Deletes the connection's exclusive queues. If that fails or is left out, the broker does it a second later.
    pub async fn close(&self) {
        if self.has_exclusive_queues.swap(false, Ordering::Relaxed) {
            self.exchanges.owners.delete_exclusive_queues(|owner| owner == self.owner).await;
        }
    }

    async fn remove(&self, queue: &ResolvedQueue) -> Result<(), Error> {
        let deleted = self.exchanges.broker.delete_queue(self.session.session(), &self.name, queue).await;
        deleted.inspect_err(|error| self.session.count_rejection(error))
    }

    async fn counts(&self, queue: &ResolvedQueue) -> Result<Counts, Error> {
        let (mut messages, mut consumers) = (0, 0);
        for of in queue.partitions() {
            let summary = self.exchanges.broker.summary(self.session.session(), &of).await;
            let summary = summary.inspect_err(|error| self.session.count_rejection(error))?;
            messages += summary.ready_count;
            consumers = summary.subscribers_count.max(consumers);
        }
        Ok(Counts { messages: messages.try_into().unwrap_or(u32::MAX), consumers })
    }

    fn find(&self, image: &Image, name: &str) -> Option<Found> {
        let declared = image.topology.queue(&self.name, name)?;
        let queue = ResolvedQueue::of(image.topics.get(&declared.topic())?, DeclaredQueue::GROUP).ok()?;
        Some(Found { declared: declared.clone(), queue })
    }

    fn is_orphan(&self, found: &Found) -> bool {
        found.declared.owner.is_some_and(|owner| self.exchanges.owners.is_given_up(owner))
    }

    /// The connection that owns an exclusive queue, unless it is this one.
    fn other_owner(&self, declared: &DeclaredQueue) -> Option<ConsumerId> {
        declared.owner.filter(|owner| *owner != self.owner)
    }

    /// Checks before the lookup, which tells whether the queue exists, and after it, which may reveal an isolated queue.
    async fn authorized_queue(&self, action: AmqpAction, name: &str) -> Result<Found, Refusal> {
        // Another connection's queue may be replaced while the lookup waits for its owner.
        let was_known = self
            .image()
            .topology
            .queue(&self.name, name)
            .is_some_and(|queue| self.other_owner(queue).is_none());
        self.authorize(action, "queue", name)?;
        let found = self.existing_queue(name).await?;
        if !was_known {
            self.authorize(action, "queue", name)?;
        }
        Ok(found)
    }

    /// The queue with this name, unless it belongs to another connection.
    pub(crate) async fn existing_queue(&self, name: &str) -> Result<Found, Refusal> {
        let find = || self.find(&self.image(), name).filter(|found| !self.is_orphan(found));
        let mut found = find();
        if let Some(owner) = found.as_ref().and_then(|found| self.other_owner(&found.declared)) {
            Box::pin(self.exchanges.owners.until_certain(owner)).await;
            found = find();
        }
        if found.is_none() {
            self.catch_up().await?;
            found = find();
        }

        match found {
            None => Err(Refusal::not_found(self.named("queue", name))),
            Some(found) if self.other_owner(&found.declared).is_some() => {
                Err(locked(&self.named("queue", name)))
            }
            Some(found) => Ok(found),
        }
    }

    pub(crate) fn image(&self) -> Arc<Image> {
        self.exchanges.broker.image()
    }

    pub(crate) fn names<'a>(&'a self, image: &'a Image) -> Names<'a> {
        Names::new(self.session.authority(), image)
    }

    /// Makes a change whose permission is checked.
    pub(crate) async fn change(&self, name: &str, action: QueueAction) -> Result<(), Error> {
        let changed = self.exchanges.broker.change(self.session.session(), &self.name, name, action).await;
        changed.inspect_err(|error| self.session.count_rejection(error))
    }

    /// Waits until this broker has all that the controller has committed.
    ///
    /// # Errors
    /// It reaches no majority.
    pub async fn catch_up(&self) -> Result<(), Error> {
        self.session.catch_up().await
    }

    /// A queue or an exchange as RabbitMQ's errors name it.
    pub fn named(&self, kind: &str, name: &str) -> String {
        format!("{kind} '{name}' in vhost '{}'", self.name)
    }
}

impl Drop for VirtualHost {
    fn drop(&mut self) {
        self.exchanges.owners.remove(self.owner);
    }
}

/// AMQP's frames cannot carry a longer name or key, but other ways in can.
pub(crate) fn check_length(field: &'static str, name: &str) -> Result<(), Error> {
    if name.len() > NAME_BYTES_MAX {
        return Err(invalid(field, format_args!("{} bytes; expected {NAME_BYTES_MAX} at most", name.len())));
    }
    Ok(())
}

pub(crate) fn reserved_name(kind: &str, name: &str) -> Refusal {
    ACCESS_REFUSED.because(format_args!("{kind} name '{name}' contains reserved prefix 'amq.*'"))
}

fn locked(named: &str) -> Refusal {
    let why = format_args!(
        "cannot obtain exclusive access to locked {named}. It could be originally declared on another connection or the \
         exclusive property value does not match that of the original declaration."
    );
    RESOURCE_LOCKED.because(why)
}
