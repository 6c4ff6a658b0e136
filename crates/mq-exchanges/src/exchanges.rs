//! Declares and deletes exchanges and bindings.

use crate::arguments::{canonical, check_same_argument, check_same_property};
use crate::host::VirtualHost;
use crate::refusal::{ACCESS_REFUSED, NOT_FOUND, PRECONDITION_FAILED, Refusal};
use crate::routing::{self, ALTERNATE_EXCHANGE, DELAYED, DELAYED_TYPE, KINDS, MATCH_MODES};
use mq_amqp_wire::{Table, Value};
use mq_broker::Feature;
use mq_broker::access::Operation::{Create, Delete, Describe, Read, Write};
use mq_broker::amqp::stored;
use mq_broker::auth::Hash;
use mq_broker::controller::QueueAction;
use mq_broker::image::{Binding, Exchange};
use mq_types::Level;

/// Arguments of a binding that its exchange never reads only tell it from other bindings. Beyond this size, in bytes,
/// their hash is stored instead.
const UNREAD_ARGUMENTS_BYTES_MAX: usize = 256;
/// An older broker would look for the arguments themselves when it removes the binding.
const HASHED_ARGUMENTS: Feature = Feature { name: "hashed arguments of bindings", level: Level::THIRD };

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
        refuse_default(name)?;
        self.authorize(Describe, "exchange", name)?;
        let Some(declared) = declared else { return self.existing_exchange(name).await.map(drop) };
        let named = self.named("exchange", name);
        let arguments = stored(&declared.arguments);
        check_kind(&declared.kind, &arguments)?;
        if self.exchange(name).is_none() {
            if name.starts_with("amq.") {
                return Err(ACCESS_REFUSED
                    .because(format_args!("exchange name '{name}' contains reserved prefix 'amq.*'")));
            }
            self.authorize(Create, "exchange", name)?;
            if let Some(alternate) = arguments.get(ALTERNATE_EXCHANGE) {
                let invalid = || {
                    PRECONDITION_FAILED
                        .because(format_args!("invalid arg '{ALTERNATE_EXCHANGE}' for {named}"))
                };
                self.authorize(Read, "exchange", name)?;
                self.authorize_publishing(alternate.as_str().ok_or_else(invalid)?, None)?;
            }
            self.change(name, QueueAction::DeclareExchange(declared.clone())).await?;
        }
        // An exchange that another client has deleted at once was as declared.
        let Some(current) = self.exchange(name) else { return Ok(()) };
        check_same_property("type", &declared.kind, &current.kind, &named)?;
        check_same_property("durable", &declared.is_durable, &current.is_durable, &named)?;
        check_same_property("auto_delete", &declared.is_auto_delete, &current.is_auto_delete, &named)?;
        check_same_property("internal", &declared.is_internal, &current.is_internal, &named)?;
        check_same_argument(ALTERNATE_EXCHANGE, &arguments, &stored(&current.arguments), &named)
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
        self.authorize(Delete, "exchange", name)?;
        if if_unused {
            self.catch_up().await?;
            let image = self.image();
            if image.topology.hosts.get(&self.name).is_some_and(|host| host.bindings.by_key(name).is_some()) {
                return Err(PRECONDITION_FAILED.because(format_args!("{named} in use")));
            }
        }
        Ok(self.change(name, QueueAction::DeleteExchange(())).await?)
    }

    /// Adds or removes a binding. When this returns, all brokers that answer route by it.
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
    ) -> Result<(), Refusal> {
        let (kind, destination) = match to {
            Destination::Queue(name) => ("queue", name),
            Destination::Exchange(name) => refuse_default(name).map(|()| ("exchange", name))?,
        };
        refuse_default(source)?;
        self.authorize(Write, kind, destination)?;
        self.authorize(Read, "exchange", source)?;
        let reads_arguments = match self.check_ends(source, to, is_bound.then_some(arguments)).await {
            Err(refusal) if refusal.is(NOT_FOUND) && !is_bound => return Ok(()),
            checked => checked?,
        };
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
        let is_unread = !reads_arguments && binding.arguments.len() > UNREAD_ARGUMENTS_BYTES_MAX;
        // A binding from before the level was raised has kept its arguments.
        if is_unread && image.has(HASHED_ARGUMENTS) && !is_known(&binding) {
            let hash = Value::Bytes(Hash::Sha256.of(&binding.arguments).into());
            binding.arguments = Table::from_iter([("mq-sha256", hash)]).to_bytes();
        }
        if is_bound && is_known(&binding) {
            return Ok(());
        }
        let action = if is_bound { QueueAction::Bind(binding) } else { QueueAction::Unbind(binding) };
        Ok(self.change("", action).await?)
    }

    /// Returns whether the source routes by the arguments of its bindings. `arguments`: those of a new binding.
    async fn check_ends(
        &self,
        source: &str,
        to: Destination<'_>,
        arguments: Option<&Table>,
    ) -> Result<bool, Refusal> {
        let source = self.existing_exchange(source).await?;
        match to {
            Destination::Queue(name) => drop(self.existing_queue(name).await?),
            Destination::Exchange(name) => drop(self.existing_exchange(name).await?),
        }
        let is_known = |mode: &Value| mode.as_str().is_some_and(|mode| MATCH_MODES.contains(&mode));
        let routes_by_headers = source.kind == "headers"
            || (source.kind == DELAYED
                && stored(&source.arguments).get(DELAYED_TYPE) == Some(&"headers".into()));
        if routes_by_headers && !arguments.and_then(|it| it.get("x-match")).is_none_or(is_known) {
            return Err(PRECONDITION_FAILED
                .because(format_args!("Invalid x-match field value; expected {}", MATCH_MODES.join(", "))));
        }
        Ok(routes_by_headers)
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

fn check_kind(kind: &str, arguments: &Table) -> Result<(), Refusal> {
    let routes_as = arguments.get(DELAYED_TYPE).and_then(Value::as_str);
    match kind {
        DELAYED if routes_as.is_some_and(|kind| KINDS.contains(&kind)) => Ok(()),
        DELAYED => Err(PRECONDITION_FAILED
            .because("Invalid argument, 'x-delayed-type' must be an existing exchange type")),
        kind if KINDS.contains(&kind) => Ok(()),
        kind => Err(PRECONDITION_FAILED.because(format_args!("unknown exchange type '{kind}'"))),
    }
}
