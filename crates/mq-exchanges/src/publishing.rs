//! Publishes a client's message: checks it, routes it, and queues a copy for each of its queues.

use crate::delays::{self, Holders};
use crate::host::{VirtualHost, check_length};
use crate::message::{DELAY, Message};
use crate::refusal::{ACCESS_REFUSED, PRECONDITION_FAILED, Refusal};
use crate::replies;
use crate::routing::{self, KEY_STEPS_MAX_COUNT, KEYS_MAX_COUNT, OverBudget, Route};
use crate::storing::client_options;
use bytes::Bytes;
use mq_amqp_wire::packed::PROPERTIES_BYTES_MAX;
use mq_amqp_wire::{DecodeError, Properties, Value};
use mq_broker::Receipt;
use mq_broker::api::{Error, invalid};
use mq_broker::auth::Meter;
use mq_broker::image::{Exchange, Host, Image, Restore};
use mq_types::ErrorReason;
use std::time::Instant;

/// A message on its way into its queues.
#[derive(Default)]
pub struct Published {
    receipts: Vec<Receipt>,
    is_reply: bool,
    awaits_queue: bool,
}

impl Published {
    /// Whether the message must be returned, if it is mandatory, or else counted as discarded. A delayed message is kept in any
    /// case, as in RabbitMQ, because a queue may be bound until it is due.
    pub fn is_unroutable(&self, is_mandatory: bool) -> bool {
        if self.awaits_queue { is_mandatory } else { !self.is_routed() }
    }

    /// Whether the message goes to any queue, to an exchange that holds it back, or to an address for replies.
    pub fn is_routed(&self) -> bool {
        !self.receipts.is_empty() || self.is_reply
    }

    /// About how much memory this takes.
    pub fn size_bytes(&self) -> usize {
        self.receipts.capacity() * size_of::<Receipt>()
    }

    /// Whether [`Published::outcome`] would return at once.
    pub fn is_done(&self) -> bool {
        self.receipts.iter().all(Receipt::is_done)
    }

    /// Waits until every queue has the message on a majority of its disks, or is deleted.
    ///
    /// # Errors
    /// A queue is full, or may lack the message for another reason. Other queues may have it.
    pub async fn outcome(&self) -> Result<(), Error> {
        let mut outcome = Ok(());
        for receipt in &self.receipts {
            match receipt.outcome().await {
                Err(error) if error.reason() == ErrorReason::UnknownTopic => {}
                // A full queue is an ordinary refusal, which must not hide a failure.
                Err(error) if outcome.is_ok() || error.reason() != ErrorReason::QueueFull => {
                    outcome = Err(error);
                }
                _ => {}
            }
        }
        outcome
    }
}

/// The queues of a message that is published later.
pub struct Routed {
    queues: Vec<String>,
    is_delayed: bool,
    held_by: Vec<String>,
    awaits_queue: bool,
}

impl Routed {
    /// Whether the message goes to any queue.
    pub fn has_queues(&self) -> bool {
        !self.queues.is_empty()
    }

    /// About how much memory this takes.
    pub fn size_bytes(&self) -> usize {
        self.queues.iter().chain(&self.held_by).map(|name| size_of::<String>() + name.len()).sum()
    }
}

impl From<OverBudget> for Refusal {
    fn from(_: OverBudget) -> Refusal {
        PRECONDITION_FAILED.because(format_args!(
            "matching the routing keys of a message against the bindings may take {KEY_STEPS_MAX_COUNT} steps; \
             use fewer keys in CC and BCC"
        ))
    }
}

impl VirtualHost {
    /// Decodes a message that the client has sent, and charges the client's quota.
    ///
    /// # Errors
    /// The properties are malformed.
    pub fn receive(
        &self,
        exchange: String,
        routing_key: String,
        properties: Bytes,
        body: Bytes,
    ) -> Result<Message, DecodeError> {
        self.exchanges.broker.charge(self.session.session(), Meter::BytesIn, properties.len() + body.len());
        Ok(Message { exchange, routing_key, properties: Properties::read(properties)?, body })
    }

    /// Queues a message for all its queues, behind those that were published before. `received_at`: when it was read from
    /// the socket. The caller bounds how many messages wait for their outcome.
    ///
    /// # Errors
    /// The exchange does not exist, or the message is not valid. If it is too large for a topic, others may get it.
    pub async fn publish(&self, message: &Message, received_at: Instant) -> Result<Published, Refusal> {
        loop {
            let image = self.image();
            match self.find_route(&image, message, received_at).await? {
                Some(route) => return self.publish_to(&image, &route, message).await,
                None => Box::pin(self.catch_up_since(received_at)).await?,
            }
        }
    }

    /// Publishes a message that has come without a channel, and waits until its queues have it. Returns whether it has any.
    ///
    /// # Errors
    /// As for [`VirtualHost::publish`] and [`Published::outcome`], or AMQP could not carry the message.
    pub async fn publish_one(&self, message: &Message) -> Result<bool, Refusal> {
        check_length("exchange", &message.exchange)?;
        check_length("routing_key", &message.routing_key)?;
        let mut properties = Vec::new();
        message.properties.write(&mut properties);
        if properties.len() > PROPERTIES_BYTES_MAX {
            let problem = format_args!("{} bytes; expected {PROPERTIES_BYTES_MAX} at most", properties.len());
            return Err(invalid("properties", problem).into());
        }
        self.session.wait_for_quota(Meter::BytesIn).await;
        self.exchanges.broker.charge(
            self.session.session(),
            Meter::BytesIn,
            properties.len() + message.body.len(),
        );

        let published = self.publish(message, Instant::now()).await?;
        published.outcome().await?;
        Ok(published.is_routed())
    }

    /// Checks and routes a message, for [`VirtualHost::publish_routed`].
    ///
    /// # Errors
    /// The exchange does not exist, or the message is not valid, or too large for one of its queues.
    pub async fn route(&self, message: &Message, received_at: Instant) -> Result<Routed, Refusal> {
        loop {
            let image = self.image();
            let Some(route) = self.find_route(&image, message, received_at).await? else {
                self.catch_up_since(received_at).await?;
                continue;
            };
            self.exchanges.check_size(&image, &self.name, &route, message)?;
            let Route { queues, is_delayed, held_by, awaits_queue } = route;
            let queues = queues.into_iter().map(str::to_owned).collect();
            return Ok(Routed { queues, is_delayed, held_by, awaits_queue });
        }
    }

    /// Queues a message for those of its queues that still exist.
    ///
    /// # Errors
    /// The message is too large for a topic whose limit was lowered meanwhile. Other queues may get it.
    pub async fn publish_routed(&self, message: &Message, routed: &Routed) -> Result<Published, Refusal> {
        let queues = routed.queues.iter().map(String::as_str).collect();
        let image = self.image();
        image.catalog.check_not_standby()?;
        let Routed { is_delayed, awaits_queue, .. } = *routed;
        let route = Route { queues, is_delayed, held_by: routed.held_by.clone(), awaits_queue };
        self.publish_to(&image, &route, message).await
    }

    /// Checks and routes a message. `None`: this broker must catch up with the controller first.
    async fn find_route<'a>(
        &self,
        image: &'a Image,
        message: &Message,
        received_at: Instant,
    ) -> Result<Option<Route<'a>>, Refusal> {
        // A standby has no queues, so every message would be confirmed and dropped as unroutable.
        image.catalog.check_not_standby()?;
        if let Err(refusal) = self.check(message) {
            return Err(Box::pin(self.first_refusal(message, refusal)).await);
        }
        let host = image.topology.hosts.get(&self.name);
        let exchange = routing::exchange(host, &message.exchange);
        exchange.map_or(Ok(()), |exchange| self.check_not_internal(&message.exchange, exchange))?;
        let route = match host {
            Some(host) => routing::route(host, message).await?,
            None => Route::default(),
        };
        // The queue may have been declared a moment ago, through another broker, and wait for this very reply.
        if route.queues.is_empty() && replies::addresses(message).is_empty() {
            if self.caught_up_at.lock().is_none_or(|at| at < received_at) {
                return Ok(None);
            }
            // The backup may have a queue for this message, which would be confirmed and dropped.
            if image.catalog.restore.as_ref().is_some_and(Restore::is_full) {
                return Err(PRECONDITION_FAILED
                    .because("the cluster is being restored; publish again when that is complete"));
            }
        }
        if exchange.is_none() {
            return Err(Refusal::not_found(self.named("exchange", &message.exchange)));
        }
        if route.is_delayed
            && matches!(message.header(DELAY), Some(Value::Text(_)))
            && message.delay_ms().is_none()
        {
            return Err(
                PRECONDITION_FAILED.because("invalid message: x-delay must be a number of milliseconds")
            );
        }
        self.authorize_route(image, &message.exchange, &route)?;
        match host {
            Some(host) if route.is_delayed && delays::is_held(image, message) => {
                Box::pin(self.route_until_held(image, host, &route, message)).await.map(Some)
            }
            _ => Ok(Some(route)),
        }
    }

    /// The part of a message's route that it takes at once. `whole` is where it would go if it were due now. The publisher
    /// cannot be told of a refusal later, so that route must be possible.
    async fn route_until_held<'a>(
        &self,
        image: &Image,
        host: &'a Host,
        whole: &Route<'_>,
        message: &Message,
    ) -> Result<Route<'a>, Refusal> {
        self.exchanges.check_size(image, &self.name, whole, message)?;
        let keys = Vec::from_iter(routing::keys(message).map(Value::from));
        let route = routing::route_by(host, message, &keys, true).await;
        Ok(Route { awaits_queue: whole.queues.is_empty(), ..route })
    }

    fn check_not_internal(&self, name: &str, exchange: &Exchange) -> Result<(), Refusal> {
        if exchange.is_internal {
            let named = self.named("exchange", name);
            return Err(ACCESS_REFUSED.because(format_args!("cannot publish to internal {named}")));
        }
        Ok(())
    }

    /// What to tell the publisher of a message that is refused. RabbitMQ checks the permission, then the exchange, then the
    /// properties. A client without the permission must not learn whether the exchange exists.
    async fn first_refusal(&self, message: &Message, refusal: Refusal) -> Refusal {
        if !refusal.is(PRECONDITION_FAILED) || message.exchange.is_empty() {
            return refusal;
        }
        let checks = async {
            self.authorize_publishing(&message.exchange, None)?;
            self.check_not_internal(&message.exchange, &self.existing_exchange(&message.exchange).await?)
        };
        checks.await.err().unwrap_or(refusal)
    }

    async fn catch_up_since(&self, received_at: Instant) -> Result<(), Error> {
        let asked_at = Instant::now();
        self.catch_up().await?;
        *self.caught_up_at.lock() = Some(asked_at.max(received_at));
        Ok(())
    }

    async fn publish_to(
        &self,
        image: &Image,
        route: &Route<'_>,
        message: &Message,
    ) -> Result<Published, Refusal> {
        let mut receipts = self.exchanges.queue_copies(image, &self.name, route, message).await;
        if !route.held_by.is_empty() {
            receipts.extend(Box::pin(self.hold(route, message)).await);
        }
        if let Some(error) = receipts.iter().find_map(Receipt::size_error) {
            return Err(error.clone().into());
        }
        let addresses = replies::addresses(message);
        if !addresses.is_empty() {
            Box::pin(self.send_reply(&addresses, message)).await;
        }
        Ok(Published { receipts, is_reply: !addresses.is_empty(), awaits_queue: route.awaits_queue })
    }

    async fn hold(&self, route: &Route<'_>, message: &Message) -> Vec<Receipt> {
        let user = self.session.authority().acting_user(self.session.session());
        let holders = Holders { host: &self.name, exchanges: &route.held_by, user, stored_in: &[] };
        self.exchanges.broker.publisher().wait_for_room().await;
        self.exchanges.hold(holders, message, &client_options(message, route)).await
    }

    /// Counts a message as discarded by the full queues that have refused it. Its publisher does not learn of that.
    pub fn count_refused(&self, published: &Published) {
        published.receipts.iter().for_each(|receipt| self.exchanges.broker.count_if_refused(receipt));
    }

    /// Counts a message as discarded that has no queue, and is not returned.
    pub fn count_unroutable(&self) {
        self.exchanges.broker.count_unroutable();
    }

    /// Whether messages of any connection wait for room on a full disk, or for memory.
    pub fn is_blocked(&self) -> bool {
        self.exchanges.broker.publisher().is_blocked()
    }

    /// The resource that blocked messages wait for, as RabbitMQ names it.
    pub fn scarce_resource(&self) -> &'static str {
        self.exchanges.broker.publisher().scarce_resource()
    }

    /// Checks the permission to publish, and the properties.
    fn check(&self, message: &Message) -> Result<(), Refusal> {
        let properties = &message.properties;
        let is_no_list = |name: &&str| message.header(name).is_some_and(|it| !matches!(it, Value::Array(_)));
        if let Some(name) = ["CC", "BCC"].into_iter().find(is_no_list) {
            return Err(PRECONDITION_FAILED
                .because(format_args!("invalid message: {{unacceptable_type_in_header,\"{name}\"}}")));
        }
        if routing::keys(message).nth(KEYS_MAX_COUNT).is_some() {
            return Err(
                PRECONDITION_FAILED.because(format_args!("a message may have {KEYS_MAX_COUNT} routing keys"))
            );
        }
        self.authorize_message(message)?;
        if let Some(expiration) = properties.expiration.as_ref().filter(|_| message.ttl_ms().is_none()) {
            let why =
                format_args!("invalid expiration '{}': no_integer", String::from_utf8_lossy(expiration));
            return Err(PRECONDITION_FAILED.because(why));
        }
        if let (Some(claimed), Some(user)) = (&properties.user_id, self.session.session().logged_in_user())
            && claimed != user.as_bytes()
            && !self.session.authority().amqp(self.session.session()).is_impersonator()
        {
            let claimed = String::from_utf8_lossy(claimed);
            return Err(PRECONDITION_FAILED.because(format_args!(
                "user_id property set to '{claimed}' but authenticated user was '{user}'"
            )));
        }
        Ok(())
    }
}
