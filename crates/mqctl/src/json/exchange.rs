//! The JSON of the commands that show AMQP's exchanges.

#![allow(missing_docs, reason = "the names say it, as they do in the JSON")]

use std::collections::BTreeSet;

use mq_client::v1::{self, BindingKind};
use serde::Serialize;

/// An exchange.
#[derive(Debug, Serialize)]
pub struct Exchange {
    pub virtual_host: String,
    /// Empty for the default exchange.
    pub name: String,
    /// The type, such as "topic".
    pub kind: String,
    pub durable: bool,
    pub auto_delete: bool,
    pub internal: bool,
    /// A text for people; empty if there are none.
    pub arguments: String,
}

/// `exchange describe`.
#[derive(Debug, Serialize)]
pub struct Description {
    pub exchange: Exchange,
    pub bindings: Vec<Binding>,
    /// Null without `--route`.
    pub route: Option<Route>,
}

/// Where a message would go.
#[derive(Debug, Serialize)]
pub struct Route {
    pub queues: BTreeSet<String>,
    pub bindings: Vec<Binding>,
}

/// A binding, or a step of a route.
#[derive(Debug, Serialize)]
pub struct Binding {
    pub source: String,
    pub destination: String,
    pub to_exchange: bool,
    pub routing_key: String,
    pub arguments: String,
    /// "declared", or in a route also "default" or "alternate".
    pub kind: &'static str,
}

impl From<v1::Exchange> for Exchange {
    fn from(exchange: v1::Exchange) -> Exchange {
        let v1::Exchange { virtual_host, name, r#type: kind, durable, auto_delete, internal, arguments } =
            exchange;
        Exchange { virtual_host, name, kind, durable, auto_delete, internal, arguments }
    }
}

impl From<v1::Binding> for Binding {
    fn from(binding: v1::Binding) -> Binding {
        let kind = match binding.kind() {
            BindingKind::Declared => "declared",
            BindingKind::Default => "default",
            BindingKind::Alternate => "alternate",
            BindingKind::Unspecified => "unknown",
        };
        let v1::Binding { source, destination, to_exchange, routing_key, arguments, .. } = binding;
        Binding { source, destination, to_exchange, routing_key, arguments, kind }
    }
}

impl From<Vec<v1::Binding>> for Route {
    fn from(bindings: Vec<v1::Binding>) -> Route {
        let queues = bindings.iter().filter(|it| !it.to_exchange).map(|it| it.destination.clone()).collect();
        Route { queues, bindings: bindings.into_iter().map(Binding::from).collect() }
    }
}
