//! Finds the queues that a message goes to.

use super::arguments::is_same;
use super::{Message, stored};
use mq_amqp_wire::{Table, Value};
use mq_engine::controller::{Binding, Exchange, Host};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

pub(super) const KINDS: [&str; 4] = ["direct", "fanout", "topic", "headers"];
pub(super) const MATCH_MODES: [&str; 4] = ["all", "any", "all-with-x", "any-with-x"];
/// The type of exchange whose messages wait for as long as their header `x-delay` says, and the argument that says how it
/// routes them.
pub(super) const DELAYED: &str = "x-delayed-message";
pub(super) const DELAYED_TYPE: &str = "x-delayed-type";
pub(super) const ALTERNATE_EXCHANGE: &str = "alternate-exchange";

static PREDECLARED: LazyLock<BTreeMap<&str, Exchange>> = LazyLock::new(|| {
    KINDS
        .map(|kind| (kind, Exchange { kind: kind.to_owned(), is_durable: true, ..Exchange::default() }))
        .into()
});

/// The exchange with this name. `host` is `None` if nothing is declared in it.
pub(super) fn exchange<'a>(host: Option<&'a Host>, name: &str) -> Option<&'a Exchange> {
    Host::predeclared_kind(name).map_or_else(|| host?.exchanges.get(name), |kind| PREDECLARED.get(kind))
}

/// Where a message goes.
#[derive(Default)]
pub(super) struct Route<'a> {
    /// The names of the queues, each once.
    pub(super) queues: Vec<&'a str>,
    /// Whether it has passed an exchange that delays.
    pub(super) is_delayed: bool,
}

/// The routing keys of a message: its own, and those in its headers `CC` and `BCC`.
pub(super) fn keys(message: &Message) -> impl Iterator<Item = &str> + Clone {
    let lists = ["CC", "BCC"].into_iter().filter_map(|name| {
        match message.properties.headers.as_ref()?.get(name)? {
            Value::Array(keys) => Some(keys),
            _ => None,
        }
    });
    let further = lists.flatten().filter_map(Value::as_str).filter(|key| key.len() <= 255);
    std::iter::once(message.routing_key.as_str()).chain(further)
}

/// Follows the bindings from the message's exchange, through each exchange once.
pub(super) fn route<'a>(host: &'a Host, message: &Message) -> Route<'a> {
    route_by(host, message, &keys(message))
}

/// The same as [`route`], with other routing keys than the message's own.
pub(super) fn route_by<'a, 'k>(
    host: &'a Host,
    message: &Message,
    keys: &(impl Iterator<Item = &'k str> + Clone),
) -> Route<'a> {
    let (mut route, mut pending, mut seen) = (Route::default(), Vec::new(), BTreeSet::new());
    visit(host, &message.exchange, message, keys, &mut route, &mut pending);
    while let Some(name) = pending.pop() {
        if name != message.exchange && seen.insert(name.clone()) {
            visit(host, &name, message, keys, &mut route, &mut pending);
        }
    }
    route.queues.sort_unstable();
    route.queues.dedup();
    route
}

fn visit<'a, 'k>(
    host: &'a Host,
    name: &str,
    message: &Message,
    keys: &(impl Iterator<Item = &'k str> + Clone),
    route: &mut Route<'a>,
    pending: &mut Vec<String>,
) {
    if name.is_empty() {
        return route
            .queues
            .extend(keys.clone().filter_map(|key| Some(host.queues.get_key_value(key)?.0.as_str())));
    }
    let Some(exchange) = exchange(Some(host), name) else { return };
    let argument = |name| stored(&exchange.arguments).get(name).and_then(Value::as_str).map(str::to_owned);
    let routes_as = (exchange.kind == DELAYED).then(|| argument(DELAYED_TYPE)).flatten();
    route.is_delayed |= routes_as.is_some();
    let found_before = route.queues.len() + pending.len();
    let mut follow = |binding: &'a Binding| match binding.is_to_exchange {
        true => pending.push(binding.destination.clone()),
        false => route.queues.push(&binding.destination),
    };
    let all = || host.bindings(name, None).iter();
    match routes_as.as_deref().unwrap_or(&exchange.kind) {
        "direct" => keys.clone().flat_map(|key| host.bindings(name, Some(key))).for_each(&mut follow),
        "topic" => {
            all().filter(|it| keys.clone().any(|key| matches_topic(&it.key, key))).for_each(&mut follow);
        }
        "headers" => all()
            .filter(|it| matches_headers(&stored(&it.arguments), message.properties.headers.as_ref()))
            .for_each(&mut follow),
        _ => all().for_each(&mut follow),
    }
    if route.queues.len() + pending.len() == found_before {
        pending.extend(argument(ALTERNATE_EXCHANGE));
    }
}

/// Whether a key matches a pattern in which `*` is one word and `#` any number of them. Only the last `#` is ever tried
/// again, so no pattern takes longer than its words times those of the key.
fn matches_topic(pattern: &str, key: &str) -> bool {
    fn words(text: &str) -> impl Iterator<Item = &str> + Clone {
        text.split('.').skip(text.is_empty().into())
    }
    let (mut pattern, mut key, mut retry) = (words(pattern), words(key), None);
    loop {
        let wanted = pattern.next();
        if wanted == Some("#") {
            retry = Some((pattern.clone(), key.clone()));
            continue;
        }
        match (wanted, key.next(), &mut retry) {
            (None, None, _) => return true,
            (Some(wanted), Some(word), _) if wanted == "*" || wanted == word => {}
            (_, Some(_), Some((after, rest))) => {
                rest.next();
                (pattern, key) = (after.clone(), rest.clone());
            }
            _ => return false,
        }
    }
}

fn matches_headers(arguments: &Table, headers: Option<&Table>) -> bool {
    let mode = arguments.get("x-match").and_then(Value::as_str).unwrap_or("all");
    let counts = |name: &str| name != "x-match" && (mode.ends_with("-with-x") || !name.starts_with("x-"));
    let mut matches = arguments.0.iter().filter(|(name, _)| counts(name)).map(|(name, wanted)| {
        headers
            .and_then(|headers| headers.get(name))
            .is_some_and(|value| *wanted == Value::Void || is_same(wanted, value))
    });
    if mode.starts_with("any") { matches.any(|it| it) } else { matches.all(|it| it) }
}

#[cfg(test)]
mod tests {
    use super::matches_topic;

    #[test]
    fn topic_patterns_match_whole_words() {
        let matching = [
            ("#", ""),
            ("", ""),
            ("a.#", "a"),
            ("#.b", "a.a.b"),
            ("a.*.c", "a..c"),
            ("#.a.b.#.c", "a.a.b.c.c"),
            ("*.#", "a"),
        ];
        let others = [
            ("*", ""),
            ("a.*", "a"),
            ("a", "a.b"),
            ("#.b", "a.b.c"),
            ("a.#.b", "a"),
            ("a*", "ab"),
            ("", "a"),
        ];
        for (cases, expected) in [(matching, true), (others, false)] {
            for (pattern, key) in cases {
                assert_eq!(matches_topic(pattern, key), expected, "{pattern:?} and {key:?}");
            }
        }
        assert!(!matches_topic(&("#.".repeat(127) + "b"), &["a"; 128].join(".")));
    }
}
