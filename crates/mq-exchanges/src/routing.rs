//! Finds the queues that a message goes to.

mod budget;
pub(crate) mod consistent_hash;
mod hop;
#[cfg(test)]
mod tests;
mod topic;

pub(crate) use budget::{KEY_STEPS_MAX_COUNT, OverBudget};
pub use hop::Hop;

use crate::arguments::is_same;
use crate::message::Message;
use budget::Budget;
use mq_amqp_wire::{Table, Value};
use mq_broker::amqp::{alternate_exchange, stored, stored_text};
use mq_broker::image::{Binding, Exchange, Host};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, LazyLock};
use topic::KEY_BYTES_MAX;

/// How many routing keys a message may have. Each is looked up in each exchange that the message passes.
pub(crate) const KEYS_MAX_COUNT: usize = 256;
/// The ways in which an exchange can route.
pub const EXCHANGE_TYPES: [&str; 5] = ["direct", "fanout", "topic", "headers", CONSISTENT_HASH];
pub(crate) const CONSISTENT_HASH: &str = "x-consistent-hash";
pub(crate) const MATCH_MODES: [&str; 4] = ["all", "any", "all-with-x", "any-with-x"];
/// The type of exchange whose messages wait for as long as their header `x-delay` says, and the argument that says how it
/// routes them.
pub(crate) const DELAYED: &str = "x-delayed-message";
pub(crate) const DELAYED_TYPE: &str = "x-delayed-type";

static PREDECLARED: LazyLock<BTreeMap<&str, Exchange>> = LazyLock::new(|| {
    EXCHANGE_TYPES
        .map(|kind| (kind, Exchange { kind: kind.to_owned(), is_durable: true, ..Exchange::default() }))
        .into()
});

/// The exchange with this name. `host` is `None` if nothing is declared in it.
pub fn exchange<'a>(host: Option<&'a Host>, name: &str) -> Option<&'a Exchange> {
    Host::predeclared_kind(name).map_or_else(|| host?.exchanges.get(name), |kind| PREDECLARED.get(kind))
}

/// Where a message goes.
#[derive(Default)]
pub(crate) struct Route<'a> {
    /// The names of the queues, each once.
    pub(crate) queues: Vec<&'a str>,
    /// Whether it has passed an exchange that delays.
    pub(crate) is_delayed: bool,
    /// The exchanges that hold the message back. Its route continues there when it is due.
    pub(crate) held_by: Vec<String>,
    /// Whether it is held back, and no queue would get it if it were due now.
    pub(crate) awaits_queue: bool,
}

/// The routing keys of a message: its own, and those in its headers `CC` and `BCC`.
pub(crate) fn keys(message: &Message) -> impl Iterator<Item = &str> {
    let lists = ["CC", "BCC"].into_iter().filter_map(|name| match message.header(name)? {
        Value::Array(keys) => Some(keys),
        _ => None,
    });
    let further = lists.flatten().filter_map(Value::as_str).filter(|key| key.len() <= KEY_BYTES_MAX);
    std::iter::once(message.routing_key.as_str()).chain(further)
}

/// Follows the bindings from the message's exchange, through each exchange once.
pub(crate) async fn route<'a>(host: &'a Host, message: &Message) -> Result<Route<'a>, OverBudget> {
    let keys = distinct(keys(message));
    Search::new(host, message, &keys, key_steps_max(&keys)).run(&message.exchange).await
}

/// The same search as [`route`], which returns each step that it has taken.
pub(crate) async fn trace<'a>(host: &'a Host, message: &Message) -> Result<Vec<Hop<'a>>, OverBudget> {
    let keys = distinct(keys(message));
    let mut search = Search::new(host, message, &keys, key_steps_max(&keys));
    search.hops = Some(Vec::new());
    search.run(&message.exchange).await?;
    Ok(search.hops.unwrap_or_default())
}

fn key_steps_max(keys: &[&str]) -> usize {
    if keys.len() > 1 { KEY_STEPS_MAX_COUNT } else { usize::MAX }
}

/// The same as [`route`] for a dead letter, which has other routing keys than its message. It takes as many steps as it
/// needs, because there is no publisher to refuse it to. If the message `is_held`, its route ends at each exchange that delays.
pub(crate) async fn route_by<'a>(
    host: &'a Host,
    message: &Message,
    keys: &[Value],
    is_held: bool,
) -> Route<'a> {
    let keys = valid(keys);
    let mut search = Search { is_held, ..Search::new(host, message, &keys, usize::MAX) };
    search.run(&message.exchange).await.expect("the budget has no end")
}

/// The same as [`route_by`] for a message that is due at the exchange that has held it back.
pub(crate) async fn route_from<'a>(
    host: &'a Host,
    exchange: &str,
    message: &Message,
    keys: &[Value],
) -> Route<'a> {
    Search::new(host, message, &valid(keys), usize::MAX).run(exchange).await.expect("the budget has no end")
}

fn valid(keys: &[Value]) -> Vec<&str> {
    distinct(keys.iter().filter_map(Value::as_str).filter(|key| key.len() <= KEY_BYTES_MAX))
}

fn distinct<'k>(keys: impl Iterator<Item = &'k str>) -> Vec<&'k str> {
    let mut keys = Vec::from_iter(keys);
    keys.sort_unstable();
    keys.dedup();
    keys
}

/// The search for the route of one message.
struct Search<'a, 'm> {
    host: &'a Host,
    message: &'m Message,
    keys: &'m [&'m str],
    /// The message's headers by name, from the first headers exchange on.
    headers: Option<BTreeMap<&'m str, &'m Value>>,
    budget: Budget,
    /// Whether the route ends at each exchange that delays.
    is_held: bool,
    route: Route<'a>,
    /// The exchanges that the message has reached, and that are yet to be visited.
    pending: Vec<String>,
    /// Where the steps are noted, if the route is traced.
    hops: Option<Vec<Hop<'a>>>,
}

impl<'a, 'm> Search<'a, 'm> {
    fn new(host: &'a Host, message: &'m Message, keys: &'m [&'m str], key_steps_max: usize) -> Self {
        let budget = Budget::new(key_steps_max);
        Search {
            host,
            message,
            keys,
            headers: None,
            budget,
            is_held: false,
            route: Route::default(),
            pending: Vec::new(),
            hops: None,
        }
    }

    async fn run(&mut self, first: &str) -> Result<Route<'a>, OverBudget> {
        let mut seen = BTreeSet::new();
        self.visit(first).await?;
        while let Some(name) = self.pending.pop() {
            if name != first && seen.insert(name.clone()) {
                self.visit(&name).await?;
            }
        }
        self.route.queues.sort_unstable();
        self.route.queues.dedup();
        Ok(std::mem::take(&mut self.route))
    }

    async fn visit(&mut self, name: &str) -> Result<(), OverBudget> {
        let (host, keys) = (self.host, self.keys);
        if name.is_empty() {
            for (queue, _) in keys.iter().filter_map(|key| host.queues.get_key_value(*key)) {
                self.note(|| Hop::Default(queue));
                self.route.queues.push(queue);
            }
            return Ok(());
        }
        let Some(exchange) = exchange(Some(host), name) else { return Ok(()) };
        self.budget.spend_on_arguments(&exchange.arguments).await;
        let routes_as = delayed_type(exchange);
        if self.is_held && routes_as.is_some() {
            self.route.held_by.push(name.to_owned());
            return Ok(());
        }
        self.route.is_delayed |= routes_as.is_some();
        let found_before = self.found_count();
        match routes_as.as_deref().unwrap_or(&exchange.kind) {
            "direct" => {
                self.budget.spend_on_key(keys.len()).await?;
                self.follow(keys.iter().filter_map(|key| host.bindings.with_key(name, key)).flatten());
            }
            "topic" => {
                if let Some(bindings) = host.bindings.by_key(name) {
                    let matched = topic::matching(bindings, keys, &mut self.budget).await?;
                    self.follow(matched.into_values().flatten());
                }
            }
            "headers" => {
                for binding in Vec::from_iter(host.bindings.of(name)) {
                    self.budget.spend_on_arguments(&binding.arguments).await;
                    if self.matches_headers(&stored(&binding.arguments)) {
                        self.follow([binding]);
                    }
                }
            }
            CONSISTENT_HASH => {
                let bindings = Vec::from_iter(host.bindings.of(name));
                for hash in consistent_hash::hashes(&stored(&exchange.arguments), self.message, keys) {
                    self.budget.spend_on_key(bindings.len()).await?;
                    self.follow(consistent_hash::choose(&bindings, hash));
                }
            }
            _ => self.follow(host.bindings.of(name)),
        }
        if self.found_count() == found_before
            && let Some(alternate) = alternate_exchange(host, name)
        {
            self.note(|| Hop::Alternate { source: name.to_owned(), destination: alternate.clone() });
            self.pending.push(alternate);
        }
        Ok(())
    }

    fn note(&mut self, hop: impl FnOnce() -> Hop<'a>) {
        if let Some(hops) = &mut self.hops {
            hops.push(hop());
        }
    }

    fn found_count(&self) -> usize {
        self.route.queues.len() + self.pending.len()
    }

    fn follow(&mut self, bindings: impl IntoIterator<Item = &'a Arc<Binding>>) {
        for binding in bindings {
            self.note(|| Hop::Binding(binding));
            match binding.is_to_exchange {
                true => self.pending.push(binding.destination.clone()),
                false => self.route.queues.push(&binding.destination),
            }
        }
    }

    fn matches_headers(&mut self, arguments: &Table) -> bool {
        let message = self.message;
        let headers = &*self.headers.get_or_insert_with(|| headers_by_name(message));
        let mode = arguments.get("x-match").and_then(Value::as_str).unwrap_or("all");
        let counts = |name: &str| name != "x-match" && (mode.ends_with("-with-x") || !name.starts_with("x-"));
        let mut matches = arguments.0.iter().filter(|(name, _)| counts(name)).map(|(name, wanted)| {
            headers.get(name.as_str()).is_some_and(|value| *wanted == Value::Void || is_same(wanted, value))
        });
        if mode.starts_with("any") { matches.any(|it| it) } else { matches.all(|it| it) }
    }
}

/// The type by which an exchange that delays routes; `None`: it does not delay.
pub(crate) fn delayed_type(exchange: &Exchange) -> Option<String> {
    if exchange.kind == DELAYED { stored_text(&exchange.arguments, DELAYED_TYPE) } else { None }
}

/// Of headers with the same name, the first counts.
fn headers_by_name(message: &Message) -> BTreeMap<&str, &Value> {
    let mut by_name = BTreeMap::new();
    for (name, value) in message.properties.headers.iter().flat_map(|headers| &headers.0) {
        by_name.entry(name.as_str()).or_insert(value);
    }
    by_name
}
