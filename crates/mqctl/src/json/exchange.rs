//! The JSON of the commands that show AMQP's exchanges.

use std::collections::BTreeSet;

use mq_client::v1::{self, BindingKind};
use serde::Serialize;

from_message! { exchange: v1::Exchange =>
    /// An exchange.
    pub struct Exchange {
        pub virtual_host: String,
        /// Empty for the default exchange.
        pub name: String,
        /// The type, such as "topic".
        pub kind: String = exchange.r#type,
        pub durable: bool,
        pub auto_delete: bool,
        pub internal: bool,
        /// A text for people; empty if there are none.
        pub arguments: String,
    }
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

from_message! { binding: v1::Binding =>
    /// A binding, or a step of a route.
    pub struct Binding {
        pub source: String,
        pub destination: String,
        pub to_exchange: bool,
        pub routing_key: String,
        pub arguments: String,
        /// "declared", or in a route also "default" or "alternate".
        pub kind: &'static str = match binding.kind() {
            BindingKind::Declared => "declared",
            BindingKind::Default => "default",
            BindingKind::Alternate => "alternate",
            BindingKind::Unspecified => "unknown",
        },
    }
}

impl From<Vec<v1::Binding>> for Route {
    fn from(bindings: Vec<v1::Binding>) -> Route {
        let queues = bindings.iter().filter(|it| !it.to_exchange).map(|it| it.destination.clone()).collect();
        Route { queues, bindings: bindings.into_iter().map(Binding::from).collect() }
    }
}
