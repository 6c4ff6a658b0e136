//! Routing is compared with a plain router, which matches each binding against each key and each header.

use super::*;
use crate::arguments::canonical;
use futures::FutureExt;
use mq_amqp_wire::Properties;
use mq_broker::amqp::ALTERNATE_EXCHANGE;
use mq_broker::image::DeclaredQueue;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

/// Words that sort around the dot and the wildcards, or begin with each other.
const WORDS: [&str; 10] = ["a", "b", "*", "#", "", "a-", "ab", "a*", "#a", "é"];
const EXCHANGES: [&str; 6] = ["amq.topic", "e1", "e2", "e3", "", "missing"];

fn plain_matches_topic(pattern: &str, key: &str) -> bool {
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

fn plain_matches_headers(arguments: &Table, message: &Message) -> bool {
    let mode = arguments.get("x-match").and_then(Value::as_str).unwrap_or("all");
    let counts = |name: &str| name != "x-match" && (mode.ends_with("-with-x") || !name.starts_with("x-"));
    let mut matches = arguments.0.iter().filter(|(name, _)| counts(name)).map(|(name, wanted)| {
        message.header(name).is_some_and(|value| *wanted == Value::Void || is_same(wanted, value))
    });
    if mode.starts_with("any") { matches.any(|it| it) } else { matches.all(|it| it) }
}

/// The queues of a message, and whether it is delayed.
fn plain_route(host: &Host, message: &Message) -> (Vec<String>, bool) {
    let (mut queues, mut is_delayed) = (BTreeSet::new(), false);
    let (mut pending, mut seen) = (vec![message.exchange.clone()], BTreeSet::new());
    while let Some(name) = pending.pop() {
        if name.is_empty() {
            queues.extend(keys(message).filter(|key| host.queues.contains_key(*key)).map(str::to_owned));
            continue;
        }
        let Some(exchange) = exchange(Some(host), &name).filter(|_| seen.insert(name.clone())) else {
            continue;
        };
        is_delayed |= exchange.kind == DELAYED;
        let kind = stored_text(&exchange.arguments, DELAYED_TYPE).unwrap_or_else(|| exchange.kind.clone());
        let matched = Vec::from_iter(host.bindings.of(&name).filter(|it| match kind.as_str() {
            "direct" => keys(message).any(|key| it.key == key),
            "topic" => keys(message).any(|key| plain_matches_topic(&it.key, key)),
            "headers" => plain_matches_headers(&stored(&it.arguments), message),
            _ => true,
        }));
        if matched.is_empty() {
            pending.extend(stored_text(&exchange.arguments, ALTERNATE_EXCHANGE));
        }
        for binding in matched {
            match binding.is_to_exchange {
                true => pending.push(binding.destination.clone()),
                false => drop(queues.insert(binding.destination.clone())),
            }
        }
    }
    (Vec::from_iter(queues), is_delayed)
}

fn host_with(bindings: impl IntoIterator<Item = Binding>) -> Host {
    Host { bindings: bindings.into_iter().collect(), ..Host::default() }
}

/// A host in which each pattern binds a queue of the same name to `amq.topic`.
fn host_with_patterns(patterns: impl IntoIterator<Item = String>) -> Host {
    host_with(patterns.into_iter().map(|key| Binding {
        source: "amq.topic".to_owned(),
        destination: key.clone(),
        key,
        ..Binding::default()
    }))
}

fn message(exchange: &str, keys: &[String], mut headers: Table) -> Message {
    headers.set("CC", Value::Array(keys[1..].iter().map(|key| key.as_str().into()).collect()));
    Message {
        exchange: exchange.to_owned(),
        routing_key: keys[0].clone(),
        properties: Properties { headers: Some(headers), ..Properties::default() },
        ..Message::default()
    }
}

fn to_topic(keys: &[String]) -> Message {
    message("amq.topic", keys, Table::default())
}

/// Outside of a runtime, routing never waits.
fn route_now(host: &Host, message: &Message) -> Result<(Vec<String>, bool), OverBudget> {
    let Route { queues, is_delayed, .. } = route(host, message).now_or_never().unwrap()?;
    Ok((queues.into_iter().map(str::to_owned).collect(), is_delayed))
}

/// How many steps the lookups of a key take.
fn steps_count(host: &Host, key: &str) -> usize {
    let message = to_topic(&[key.to_owned()]);
    let is_too_few = |steps| {
        Search::new(host, &message, &[key], steps).run(&message.exchange).now_or_never().unwrap().is_err()
    };
    (0..KEY_STEPS_MAX_COUNT).collect::<Vec<_>>().partition_point(|steps| is_too_few(*steps))
}

fn pick<'a>(random: &mut StdRng, all: &[&'a str]) -> &'a str {
    all[random.random_range(0..all.len())]
}

/// Up to `count_max` of these words, with dots between them.
fn dotted(random: &mut StdRng, words: &[&str], count_max: usize) -> String {
    let count = random.random_range(0..=count_max);
    Vec::from_iter((0..count).map(|_| pick(random, words))).join(".")
}

fn random_headers(random: &mut StdRng) -> Table {
    let values = [Value::Void, Value::U8(1), Value::I64(1), "a".into(), Value::Bytes("a".into())];
    let count = random.random_range(0..4);
    Table::from_iter(
        (0..count)
            .map(|_| (pick(random, &["a", "b", "x-c"]), values[random.random_range(0..5_usize)].clone())),
    )
}

fn random_host(random: &mut StdRng) -> Host {
    let mut host = host_with((0..16).map(|number| {
        let (is_to_exchange, mut arguments) = (random.random_bool(0.3), random_headers(random));
        if random.random_bool(0.8) {
            arguments.set("x-match", pick(random, &MATCH_MODES).into());
        }
        Binding {
            source: pick(random, &EXCHANGES[..4]).to_owned(),
            key: dotted(random, &WORDS[..4], 2),
            destination: match is_to_exchange {
                true => pick(random, &EXCHANGES[..4]).to_owned(),
                false => format!("q{number}"),
            },
            is_to_exchange,
            arguments: canonical(&arguments),
            ..Binding::default()
        }
    }));
    for name in &EXCHANGES[1..4] {
        let (mut kind, mut arguments) =
            (pick(random, &["direct", "fanout", "topic", "headers"]), Table::default());
        if random.random_bool(0.2) {
            arguments.set(DELAYED_TYPE, std::mem::replace(&mut kind, DELAYED).into());
        }
        if random.random_bool(0.5) {
            arguments.set(ALTERNATE_EXCHANGE, pick(random, &EXCHANGES).into());
        }
        let exchange =
            Exchange { kind: kind.to_owned(), arguments: arguments.to_bytes(), ..Exchange::default() };
        host.exchanges.insert((*name).to_owned(), exchange);
    }
    host.queues.insert("a".to_owned(), DeclaredQueue::default());
    host
}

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
    let others =
        [("*", ""), ("a.*", "a"), ("a", "a.b"), ("#.b", "a.b.c"), ("a.#.b", "a"), ("a*", "ab"), ("", "a")];
    for (cases, expected) in [(matching, true), (others, false)] {
        for (pattern, key) in cases {
            let routed = route_now(&host_with_patterns([pattern.to_owned()]), &to_topic(&[key.to_owned()]));
            assert_eq!(routed.unwrap().0.len(), usize::from(expected), "{pattern:?} and {key:?}");
        }
    }
}

#[test]
fn the_index_finds_the_same_patterns_as_the_plain_matcher() {
    for seed in 0..300 {
        let random = &mut StdRng::seed_from_u64(seed);
        let words = &WORDS[..random.random_range(4..=WORDS.len())];
        let patterns_count = random.random_range(1..80);
        let host = host_with_patterns((0..patterns_count).map(|_| dotted(random, words, 5)));
        for keys_count in [1, 1, 1, 1, 2, 3] {
            let keys = Vec::from_iter((0..keys_count).map(|_| dotted(random, words, 6)));
            let message = to_topic(&keys);
            assert_eq!(route_now(&host, &message), Ok(plain_route(&host, &message)), "seed {seed}: {keys:?}");
        }
    }
}

#[test]
fn the_longest_keys_are_matched_to_their_last_word() {
    let mut patterns = Vec::new();
    for count in [63, 64, 65, 126, 127] {
        patterns.extend(["#", "a", "b"].map(|last| "*.".repeat(count) + last));
        patterns.extend(["#.".repeat(count) + "b", "#.".to_owned() + &"a.".repeat(count - 1) + "*"]);
    }
    patterns.extend([254, 255].map(|count| ".".repeat(count)));
    patterns.extend([64, 128, 192, 254].map(|count| ".".repeat(count) + "#"));
    let host = host_with_patterns(patterns);
    let words =
        [63, 64, 65, 127].into_iter().flat_map(|count| ["a", "b"].map(|last| "a.".repeat(count) + last));
    for key in words.chain([63, 127, 128, 191, 192, 254, 255].map(|count| ".".repeat(count))) {
        let message = to_topic(std::slice::from_ref(&key));
        assert_eq!(route_now(&host, &message), Ok(plain_route(&host, &message)), "{key}");
    }
}

#[test]
fn routes_through_exchanges_of_all_types_are_those_of_the_plain_router() {
    for seed in 0..500 {
        let random = &mut StdRng::seed_from_u64(seed);
        let host = random_host(random);
        for exchange in EXCHANGES {
            let keys_count = random.random_range(1..4);
            let keys = Vec::from_iter((0..keys_count).map(|_| dotted(random, &WORDS[..2], 2)));
            let message = message(exchange, &keys, random_headers(random));
            assert_eq!(
                route_now(&host, &message),
                Ok(plain_route(&host, &message)),
                "seed {seed}: {message:?}"
            );
        }
    }
}

#[test]
fn bindings_that_do_not_match_take_no_steps() {
    let patterns = |id| [format!("orders.{id}.*"), format!("*.{id}.paid"), format!("#.{id}")];
    let [few, many] = [500, 5_000].map(|count| host_with_patterns((0..count).flat_map(patterns)));
    let steps = steps_count(&few, "orders.77.paid");
    assert!(steps < 50, "{steps} steps");
    assert_eq!(steps_count(&many, "orders.77.paid"), steps);
}

#[test]
fn a_key_takes_no_more_steps_than_it_and_the_patterns_have_words() {
    let patterns = (0..20).map(|first| format!("{}*.{}b", "#.".repeat(first), "#.".repeat(99 - first)));
    let key = Vec::from_iter((0..80).map(|number| number.to_string())).join(".");
    let steps = steps_count(&host_with_patterns(patterns), &key);
    assert!(steps <= 80 + 20 * 101, "{steps} steps");
}

#[tokio::test]
async fn a_long_search_lets_other_tasks_run() {
    let patterns = (0..100).map(|first| format!("{}*.{}b", "#.".repeat(first), "#.".repeat(120 - first)));
    let (host, message) = (host_with_patterns(patterns), to_topic(&["a.b".to_owned()]));
    let mut routing = std::pin::pin!(route(&host, &message));
    assert!(futures::poll!(routing.as_mut()).is_pending());
    assert_eq!(routing.await.unwrap().queues.len(), 100);
}

#[test]
fn the_budget_holds_for_a_message_with_several_keys_and_not_for_its_dead_letter() {
    let patterns = (0..16).map(|first| format!("{}*.{}#", "#.".repeat(first), "#.".repeat(120 - first)));
    let host = host_with_patterns(patterns);
    let keys = Vec::from_iter((0..150).map(|number| number.to_string()));
    assert_eq!(route_now(&host, &to_topic(&keys)), Err(OverBudget));
    assert_eq!(route_now(&host, &to_topic(&vec![keys[0].clone(); 256])).unwrap().0.len(), 16);
    let values = Vec::from_iter(keys.iter().map(|key| Value::from(key.as_str())));
    assert_eq!(route_by(&host, &to_topic(&keys), &values, false).now_or_never().unwrap().queues.len(), 16);
}
