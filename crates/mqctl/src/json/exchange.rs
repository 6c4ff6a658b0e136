//! The JSON of the commands about AMQP's model.

use std::collections::{BTreeMap, BTreeSet};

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

from_message! { host: v1::VirtualHost =>
    /// A virtual host.
    pub struct VirtualHost {
        pub name: String,
        pub description: String,
        pub tags: Vec<String>,
        pub default_queue_type: String =
            if host.default_queue_type.is_empty() { "classic".to_owned() } else { host.default_queue_type },
    }
}

from_message! { policy: v1::Policy =>
    /// A policy.
    pub struct Policy {
        pub virtual_host: String,
        pub name: String,
        pub pattern: String,
        pub apply_to: String,
        pub priority: i64,
        pub definition: serde_json::Value = serde_json::from_str(&policy.definition).unwrap_or_default(),
    }
}

/// The result of a command that creates or deletes something.
#[derive(Debug, Serialize)]
pub struct Changed {
    /// Whether it existed before.
    pub existed: bool,
    pub dry_run: bool,
}

/// `policy set` and `vhost delete`.
#[derive(Debug, Serialize)]
pub struct AffectedQueues {
    pub queue_count: i32,
    pub dry_run: bool,
}

/// `exchange publish`.
#[derive(Debug, Serialize)]
pub struct Published {
    /// The size of the body.
    pub bytes: usize,
}

/// `definitions import`. Each line begins with its place in the file.
#[derive(Debug, Serialize)]
pub struct Import {
    /// False after a dry run, and if the definitions were refused.
    pub imported: bool,
    /// The items that are imported or exist already, by section.
    pub counts: BTreeMap<String, i32>,
    pub problems: Vec<String>,
    pub losses: Vec<String>,
    pub notes: Vec<String>,
}
