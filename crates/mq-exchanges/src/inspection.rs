//! Shows operators the exchanges, their bindings, and the route that a message would take.
//!
//! A queue or an exchange that the client may not describe is left out, and so are the bindings that lead to it.

use crate::host::check_length;
use crate::message::Message;
use crate::routing::{self, Hop, KEY_STEPS_MAX_COUNT, KEYS_MAX_COUNT, OverBudget};
use mq_amqp_wire::{Properties, Value};
use mq_auth::{AmqpAction, Permission};
use mq_broker::access::DEFAULT_HOST;
use mq_broker::amqp::{self, Names};
use mq_broker::api::Error;
use mq_broker::image::{Binding, DeclaredQueue, Exchange, Host, Image, Policy};
use mq_broker::{BrokerSession, ResolvedQueue};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound;
use std::sync::Arc;

/// The exchanges at one moment, as one client may see them.
pub struct Inspector {
    session: BrokerSession,
    image: Arc<Image>,
}

/// What decides the route of a message.
#[derive(Clone, Debug, Default)]
pub struct TracedMessage {
    /// The routing key.
    pub routing_key: String,
    /// Further routing keys, which are added to its header `CC`.
    pub cc: Vec<String>,
    /// The properties, with the headers.
    pub properties: Properties,
}

/// Stored arguments as text for people, bounded and without secrets. Empty if there are none.
pub fn arguments_text(stored: &bytes::Bytes) -> String {
    if stored.is_empty() { String::new() } else { amqp::arguments_text(stored) }
}

impl Inspector {
    /// The exchanges that this client's broker routes by now.
    pub fn new(session: &BrokerSession) -> Inspector {
        Inspector { session: session.clone(), image: session.image() }
    }

    /// The exchanges of one virtual host or of all, by host and name, beginning at the host and the name in `from`.
    pub fn list<'a>(
        &'a self,
        only_host: Option<&'a str>,
        from: (&'a str, &'a str),
    ) -> impl Iterator<Item = (&'a str, &'a str, &'a Exchange)> {
        let hosts = match only_host {
            Some(only) => BTreeSet::from_iter(self.lists_host(only).then_some(only)),
            None => self.hosts(),
        };
        let names = hosts.into_iter().flat_map(move |host| {
            let declared = self.host(host).into_iter().flat_map(|it| it.exchanges.keys()).map(String::as_str);
            let names: BTreeSet<&str> = declared.chain(Host::PREDECLARED_EXCHANGES).collect();
            names.into_iter().map(move |name| (host, name))
        });
        names
            .filter(move |&(host, name)| (host, name) >= from && self.shows_exchange(host, name))
            .filter_map(move |(host, name)| Some((host, name, routing::exchange(self.host(host), name)?)))
    }

    /// The exchange with this name.
    ///
    /// # Errors
    /// The client may not describe it, or it does not exist.
    pub fn find(&self, host: &str, name: &str) -> Result<&Exchange, Error> {
        self.check_length("virtual_host", host)?;
        self.check_length("exchange", name)?;
        let known_as = self.names().exchange(host, name);
        let authorized = self.session.permissions().authorize(Permission::amqp(AmqpAction::List, &known_as));
        authorized.inspect_err(|error| self.session.count_rejection(error))?;
        let found = routing::exchange(self.host(host), name).filter(|_| self.lists_host(host));
        found.ok_or_else(|| self.invalid("exchange", format!("there is no {name:?} in vhost {host:?}")))
    }

    /// The bindings whose source is this exchange, by key and destination, beginning at those in `from`.
    ///
    /// # Errors
    /// As for [`Inspector::find`].
    pub fn bindings<'a>(
        &'a self,
        host: &'a str,
        name: &'a str,
        from: (&'a str, &'a str),
    ) -> Result<impl Iterator<Item = Hop<'a>>, Error> {
        self.find(host, name)?;
        let by_key = self.host(host).and_then(|it| it.bindings.by_key(name)).into_iter();
        Ok(by_key
            .flat_map(move |it| it.range::<_, str>((Bound::Included(from.0), Bound::Unbounded)))
            .flat_map(|(_, with_key)| with_key)
            .skip_while(move |it| (it.key.as_str(), it.destination.as_str()) < from)
            .map(|binding| Hop::Binding(binding))
            .filter(move |hop| self.shows_destination(host, hop)))
    }

    /// The hops of a message that is published to this exchange, the nearest first.
    ///
    /// # Errors
    /// As for [`Inspector::find`], or a publisher could not send such a message.
    pub async fn trace(&self, host: &str, name: &str, traced: TracedMessage) -> Result<Vec<Hop<'_>>, Error> {
        self.find(host, name)?;
        let message = self.message(name, traced)?;
        let Some(declared) = self.host(host) else { return Ok(Vec::new()) };
        let hops = routing::trace(declared, &message).await.map_err(|OverBudget| {
            self.invalid("cc", format!("matching the keys may take {KEY_STEPS_MAX_COUNT} steps; use fewer"))
        })?;
        let mut by_source = BTreeMap::<String, Vec<Hop<'_>>>::new();
        for hop in hops {
            by_source.entry(hop.source().to_owned()).or_default().push(hop);
        }
        // The walk ends at a hidden exchange: what lies behind it would tell its bindings.
        let (mut shown, mut pending) = (Vec::new(), VecDeque::from([name.to_owned()]));
        while let Some(source) = pending.pop_front() {
            for hop in by_source.remove(&source).unwrap_or_default() {
                tokio::task::coop::consume_budget().await;
                if self.shows_destination(host, &hop) {
                    pending.extend(hop.is_to_exchange().then(|| hop.destination().to_owned()));
                    shown.push(hop);
                }
            }
        }
        Ok(shown)
    }

    fn message(&self, exchange: &str, traced: TracedMessage) -> Result<Message, Error> {
        let TracedMessage { routing_key, cc, mut properties } = traced;
        self.check_length("routing_key", &routing_key)?;
        cc.iter().try_for_each(|key| self.check_length("cc", key))?;

        let headers = properties.headers.get_or_insert_default();
        let is_no_list = |name| headers.get(name).is_some_and(|keys| !matches!(keys, Value::Array(_)));
        if ["CC", "BCC"].into_iter().any(is_no_list) {
            return Err(self.invalid("headers", "CC and BCC must be lists of routing keys".to_owned()));
        }
        if !cc.is_empty() {
            let mut keys = Vec::from_iter(cc.iter().map(|key| Value::from(key.as_str())));
            if let Some(Value::Array(given)) = headers.remove("CC") {
                keys.extend(given);
            }
            headers.set("CC", Value::Array(keys));
        }

        let message =
            Message { exchange: exchange.to_owned(), routing_key, properties, ..Message::default() };
        if routing::keys(&message).nth(KEYS_MAX_COUNT).is_some() {
            return Err(self.invalid("cc", format!("a message may have {KEYS_MAX_COUNT} routing keys")));
        }
        Ok(message)
    }

    /// The metadata, without the topics that the client may not see.
    pub fn image(&self) -> &Image {
        &self.image
    }

    fn names(&self) -> Names<'_> {
        Names::new(self.session.authority(), &self.image)
    }

    fn hosts(&self) -> BTreeSet<&str> {
        self.names().virtual_hosts().chain([DEFAULT_HOST]).collect()
    }

    /// Whether the host is among [`Inspector::hosts`].
    fn lists_host(&self, name: &str) -> bool {
        name == DEFAULT_HOST || self.has_host(name) || self.host(name).is_some()
    }

    /// The virtual hosts that exist, and in which the client may describe anything.
    pub fn visible_hosts(&self) -> impl Iterator<Item = &str> {
        self.hosts().into_iter().filter(|host| self.has_host(host) && self.shows_host(host))
    }

    /// Whether clients can open the virtual host with this name.
    pub fn has_host(&self, name: &str) -> bool {
        self.names().has_host(name)
    }

    /// Whether the client may describe anything in this virtual host.
    pub fn shows_host(&self, name: &str) -> bool {
        let declared = self.host(name).into_iter().flat_map(|host| host.exchanges.keys()).map(String::as_str);
        let mut exchanges = Host::PREDECLARED_EXCHANGES.into_iter().chain(declared);
        exchanges.any(|exchange| self.shows_exchange(name, exchange)) || self.queues(name).next().is_some()
    }

    /// The queues of a virtual host by name, each also on its topic.
    pub fn queues<'a>(
        &'a self,
        host: &str,
    ) -> impl Iterator<Item = (&'a str, &'a DeclaredQueue, ResolvedQueue)> + use<'a> {
        let all = self.host(host).into_iter().flat_map(|host| host.queues.iter());
        all.filter_map(|(name, queue)| Some((name.as_str(), queue, self.resolve(queue)?)))
    }

    /// The policies of a virtual host by name. A client sees them if it may describe anything there.
    pub fn policies<'a>(&'a self, host: &str) -> impl Iterator<Item = (&'a str, &'a Policy)> + use<'a> {
        let shown = self.host(host).filter(|declared| !declared.policies.is_empty() && self.shows_host(host));
        shown.into_iter().flat_map(|host| host.policies.iter()).map(|(name, policy)| (name.as_str(), policy))
    }

    /// The queue on its topic; `None`: the client may not see it.
    pub fn resolve(&self, queue: &DeclaredQueue) -> Option<ResolvedQueue> {
        let topic = self.image.topics.get(&queue.topic())?;
        let is_listed = self.session.permissions().lists(&self.image, topic);
        ResolvedQueue::of(topic, DeclaredQueue::GROUP).ok().filter(|_| is_listed)
    }

    /// Whether the client may describe both ends of a binding.
    pub fn shows_binding(&self, host: &str, binding: &Binding) -> bool {
        self.shows_exchange(host, &binding.source) && self.shows_destination(host, &Hop::Binding(binding))
    }

    /// All that is in a virtual host, also what the client may not see. `None`: it is empty.
    pub fn host(&self, name: &str) -> Option<&Host> {
        self.image.topology.hosts.get(name)
    }

    /// Whether the client may describe the exchange with this name.
    pub fn shows_exchange(&self, host: &str, name: &str) -> bool {
        self.session
            .permissions()
            .allows(Permission::amqp(AmqpAction::List, &self.names().exchange(host, name)))
    }

    fn shows_destination(&self, host: &str, hop: &Hop<'_>) -> bool {
        if hop.is_to_exchange() {
            return self.shows_exchange(host, hop.destination());
        }
        self.image.topology.queue(host, hop.destination()).is_some_and(|queue| self.resolve(queue).is_some())
    }

    fn check_length(&self, field: &'static str, text: &str) -> Result<(), Error> {
        check_length(field, text).inspect_err(|error| self.session.count_rejection(error))
    }

    fn invalid(&self, field: &'static str, problem: String) -> Error {
        let error = Error::InvalidRequest { field, problem };
        self.session.count_rejection(&error);
        error
    }
}
