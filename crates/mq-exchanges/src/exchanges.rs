//! Declares and deletes exchanges and bindings.

use crate::arguments::{canonical, check_same_argument, check_same_property};
use crate::host::{Declared, VirtualHost, check_length, reserved_name};
use crate::refusal::{ACCESS_REFUSED, NOT_FOUND, PRECONDITION_FAILED, Refusal};
use crate::routing::{
    self, CONSISTENT_HASH, DELAYED, DELAYED_TYPE, EXCHANGE_TYPES, MATCH_MODES, consistent_hash,
};
use bytes::Bytes;
use mq_amqp_wire::{Table, Value};
use mq_auth::AmqpAction;
use mq_broker::amqp::{ALTERNATE_EXCHANGE, stored};
use mq_broker::auth::Hash;
use mq_broker::controller::QueueAction;
use mq_broker::image::{Binding, Exchange};

/// Arguments of a binding that its exchange never reads only tell it from other bindings. Beyond this size, in bytes,
/// their hash is stored instead.
const UNREAD_ARGUMENTS_BYTES_MAX: usize = 256;

/// Where a binding leads.
#[derive(Clone, Copy, Debug)]
pub enum Destination<'a> {
    /// To the queue with this name.
    Queue(&'a str),
    /// To the exchange with this name.
    Exchange(&'a str),
}

impl VirtualHost {
    /// Declares an exchange, or with `None` only checks that it exists.
    ///
    /// # Errors
    /// The exchange differs from the declaration, or cannot be created.
    pub async fn declare_exchange(&self, name: &str, declared: Option<Exchange>) -> Result<(), Refusal> {
        let Some(declared) = declared else {
            refuse_default(name)?;
            self.authorize(AmqpAction::DeclarePassively, "exchange", name)?;
            return self.existing_exchange(name).await.map(drop);
        };
        if self.check_exchange(name, &declared)? == Declared::Exists {
            return Ok(());
        }
        let image = self.image();
        let is_isolated = self.isolates(&self.names(&image).exchange(&self.name, name));
        let declared = Exchange { is_isolated, ..declared };
        self.change(name, QueueAction::DeclareExchange(declared.clone())).await?;
        // Another client may have declared it first. An exchange that was deleted at once was as declared.
        self.exchange(name).map_or(Ok(()), |current| self.check_same_exchange(name, &declared, &current))
    }

    /// Checks the declaration of an exchange, and changes nothing.
    ///
    /// # Errors
    /// As for [`VirtualHost::declare_exchange`].
    pub fn check_exchange(&self, name: &str, declared: &Exchange) -> Result<Declared, Refusal> {
        refuse_default(name)?;
        check_length("exchange", name)?;
        self.authorize(AmqpAction::Declare, "exchange", name)?;
        let arguments = stored(&declared.arguments);
        check_kind(&declared.kind, &arguments)?;
        if let Some(current) = self.exchange(name) {
            return self.check_same_exchange(name, declared, &current).map(|()| Declared::Exists);
        }

        if name.starts_with("amq.") {
            return Err(reserved_name("exchange", name));
        }
        self.authorize(AmqpAction::Create, "exchange", name)?;
        if routes_as(declared) == CONSISTENT_HASH {
            consistent_hash::check_arguments(&arguments)?;
        }
        if let Some(alternate) = arguments.get(ALTERNATE_EXCHANGE) {
            let named = self.named("exchange", name);
            let invalid = || {
                PRECONDITION_FAILED.because(format_args!("invalid arg '{ALTERNATE_EXCHANGE}' for {named}"))
            };
            self.authorize(AmqpAction::RouteFrom, "exchange", name)?;
            self.authorize_publishing(alternate.as_str().ok_or_else(invalid)?, None)?;
        }
        Ok(Declared::New)
    }

    fn check_same_exchange(
        &self,
        name: &str,
        declared: &Exchange,
        current: &Exchange,
    ) -> Result<(), Refusal> {
        let named = self.named("exchange", name);
        check_same_property("type", &declared.kind, &current.kind, &named)?;
        check_same_property("durable", &declared.is_durable, &current.is_durable, &named)?;
        check_same_property("auto_delete", &declared.is_auto_delete, &current.is_auto_delete, &named)?;
        check_same_property("internal", &declared.is_internal, &current.is_internal, &named)?;
        check_same_argument(
            ALTERNATE_EXCHANGE,
            &stored(&declared.arguments),
            &stored(&current.arguments),
            &named,
        )
    }

    /// Deletes an exchange with its bindings, if it exists.
    ///
    /// # Errors
    /// The exchange is predeclared, or it has bindings and must have none.
    pub async fn delete_exchange(&self, name: &str, if_unused: bool) -> Result<(), Refusal> {
        refuse_default(name)?;
        let named = self.named("exchange", name);
        if name.starts_with("amq.") {
            return Err(ACCESS_REFUSED.because(format_args!("deletion of system {named} not allowed")));
        }
        self.authorize(AmqpAction::Delete, "exchange", name)?;
        if if_unused || self.exchange(name).is_none() {
            self.catch_up().await?;
            // The exchange may have turned out to be isolated.
            self.authorize(AmqpAction::Delete, "exchange", name)?;
        }
        if if_unused {
            let image = self.image();
            if image.topology.hosts.get(&self.name).is_some_and(|host| host.bindings.by_key(name).is_some()) {
                return Err(PRECONDITION_FAILED.because(format_args!("{named} in use")));
            }
        }
        Ok(self.change(name, QueueAction::DeleteExchange(())).await?)
    }

    /// Adds or removes a binding. When this returns, all brokers that answer route by it. Returns its arguments as they
    /// are stored.
    ///
    /// # Errors
    /// An end of a new binding does not exist.
    pub async fn set_binding(
        &self,
        source: &str,
        to: Destination<'_>,
        key: &str,
        arguments: &Table,
        is_bound: bool,
    ) -> Result<Bytes, Refusal> {
        let (kind, destination) = match to {
            Destination::Queue(name) => ("queue", name),
            Destination::Exchange(name) => refuse_default(name).map(|()| ("exchange", name))?,
        };
        refuse_default(source)?;
        let authorize = || {
            self.authorize(AmqpAction::RouteTo, kind, destination)?;
            self.authorize(AmqpAction::RouteFrom, "exchange", source)?;
            self.authorize_key(AmqpAction::RouteFrom, source, key)
        };
        authorize()?;
        let exchange = match self.source_of_binding(source, to).await {
            Err(refusal) if refusal.is(NOT_FOUND) && !is_bound => return Ok(Bytes::new()),
            found => found?,
        };
        // The checks depend on both ends, which this broker may only just have learnt of.
        authorize()?;
        if is_bound {
            check_binding(&exchange, key, arguments)?;
        }

        let mut binding = Binding {
            source: source.to_owned(),
            key: key.to_owned(),
            destination: destination.to_owned(),
            is_to_exchange: kind == "exchange",
            arguments: canonical(arguments),
            charged_to: String::new(),
        };
        let image = self.image();
        let host = image.topology.hosts.get(&self.name);
        let is_known = |binding: &Binding| host.is_some_and(|host| host.bindings.contains(binding));
        let is_unread =
            routes_as(&exchange) != "headers" && binding.arguments.len() > UNREAD_ARGUMENTS_BYTES_MAX;
        // A binding from before level 3 has kept its arguments.
        if is_unread && !is_known(&binding) {
            let hash = Value::Bytes(Hash::Sha256.of(&binding.arguments).into());
            binding.arguments = Table::from_iter([("mq-sha256", hash)]).to_bytes();
        }
        let stored_arguments = binding.arguments.clone();
        if !is_bound {
            self.change("", QueueAction::Unbind(binding)).await?;
        } else if !is_known(&binding) {
            self.change("", QueueAction::Bind(binding)).await?;
        }
        Ok(stored_arguments)
    }

    /// Checks that both ends of a binding exist.
    async fn source_of_binding(&self, source: &str, to: Destination<'_>) -> Result<Exchange, Refusal> {
        let source = self.existing_exchange(source).await?;
        match to {
            Destination::Queue(name) => drop(self.existing_queue(name).await?),
            Destination::Exchange(name) => drop(self.existing_exchange(name).await?),
        }
        Ok(source)
    }

    fn exchange(&self, name: &str) -> Option<Exchange> {
        routing::exchange(self.image().topology.hosts.get(&self.name), name).cloned()
    }

    pub(crate) async fn existing_exchange(&self, name: &str) -> Result<Exchange, Refusal> {
        if self.exchange(name).is_none() {
            self.catch_up().await?;
        }
        self.exchange(name).ok_or_else(|| Refusal::not_found(self.named("exchange", name)))
    }
}

fn refuse_default(name: &str) -> Result<(), Refusal> {
    if name.is_empty() {
        Err(ACCESS_REFUSED.because("operation not permitted on the default exchange"))
    } else {
        Ok(())
    }
}

/// Whether mq has exchanges of this type.
pub fn has_exchange_type(kind: &str) -> bool {
    kind == DELAYED || EXCHANGE_TYPES.contains(&kind)
}

fn check_kind(kind: &str, arguments: &Table) -> Result<(), Refusal> {
    let routes_as = arguments.get(DELAYED_TYPE).and_then(Value::as_str);
    match kind {
        DELAYED if routes_as.is_some_and(|kind| EXCHANGE_TYPES.contains(&kind)) => Ok(()),
        DELAYED => Err(PRECONDITION_FAILED
            .because("Invalid argument, 'x-delayed-type' must be an existing exchange type")),
        kind if EXCHANGE_TYPES.contains(&kind) => Ok(()),
        kind => Err(PRECONDITION_FAILED.because(format_args!("unknown exchange type '{kind}'"))),
    }
}

/// The type by which an exchange routes.
fn routes_as(exchange: &Exchange) -> String {
    routing::delayed_type(exchange).unwrap_or_else(|| exchange.kind.clone())
}

/// Checks the key and the arguments of a new binding of this exchange.
///
/// # Errors
/// The exchange could not route by them.
pub fn check_binding(source: &Exchange, key: &str, arguments: &Table) -> Result<(), Refusal> {
    check_length("routing_key", key)?;
    let is_known = |mode: &Value| mode.as_str().is_some_and(|mode| MATCH_MODES.contains(&mode));
    match routes_as(source).as_str() {
        "headers" if !arguments.get("x-match").is_none_or(is_known) => Err(PRECONDITION_FAILED
            .because(format_args!("Invalid x-match field value; expected {}", MATCH_MODES.join(", ")))),
        CONSISTENT_HASH => consistent_hash::check_weight(key),
        _ => Ok(()),
    }
}
