//! The routes of bindings. A binding has no name, so a path has its *properties key*: its routing key, and a checksum of
//! its arguments.

use super::call::{Call, joined};
use super::exchanges::{self, name_in_path};
use super::failure::{Failure, Outcome};
use super::listing::{Selection, one};
use super::messages::Answer;
use crate::lossy_bindings::LossyBindings;
use crate::objects::binding_json;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use mq_broker::amqp::stored;
use mq_broker::image::Binding;
use mq_exchanges::{Destination, Inspector};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value as Json, json};
use std::sync::Arc;

const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'.').remove(b'-').remove(b'_');

/// The two ends that a path names.
#[derive(Clone, Copy)]
pub(super) struct Ends<'a> {
    host: &'a str,
    source: &'a str,
    is_to_exchange: bool,
    destination: &'a str,
}

/// A binding in its virtual host.
type Listed<'a> = (&'a str, Arc<Binding>);

impl<'a> Ends<'a> {
    pub(super) fn new(
        host: &'a str,
        source: &'a str,
        is_to_exchange: bool,
        destination: &'a str,
    ) -> Ends<'a> {
        let destination = if is_to_exchange { name_in_path(destination) } else { destination };
        Ends { host, source: name_in_path(source), is_to_exchange, destination }
    }

    fn destination(self) -> Destination<'a> {
        if self.is_to_exchange {
            Destination::Exchange(self.destination)
        } else {
            Destination::Queue(self.destination)
        }
    }

    fn bindings(self, known: &Inspector) -> Vec<Listed<'a>> {
        let mut all = leading_to(known, self.host, self.destination, self.is_to_exchange);
        all.retain(|(_, binding)| binding.source == self.source);
        all
    }

    async fn find(self, call: &Call<'_>, key: &str) -> Outcome<Arc<Binding>> {
        // RabbitMQ writes a space as `+`, and tools that have kept its keys send those.
        let key = key.replace('+', "%20");
        let find = |known: &Inspector| {
            self.bindings(known)
                .into_iter()
                .map(|(_, binding)| binding)
                .find(|it| properties_key(&it.key, &it.arguments) == key)
        };
        call.scope(Some(self.host)).await?;
        find(&*call.found(self.host, &|known| find(known).is_some()).await?).ok_or_else(Failure::no_object)
    }
}

pub(super) async fn list(call: &Call<'_>, host: Option<&str>) -> Outcome {
    let scope = call.scope(host).await?;
    let mut all = Vec::new();
    for host in scope.hosts.iter().map(String::as_str) {
        all.extend(scope.known.queues(host).map(|(queue, ..)| (host, default_binding(queue))));
        let declared = scope.known.host(host).into_iter().flat_map(|host| host.bindings.iter());
        all.extend(
            declared.filter(|it| scope.known.shows_binding(host, it)).map(|it| (host, Arc::clone(it))),
        );
    }
    answer(call, &all).await
}

pub(super) async fn list_from(call: &Call<'_>, host: &str, source: &str) -> Outcome {
    let source = name_in_path(source);
    call.scope(Some(host)).await?;
    let known = call.found(host, &|known| exchanges::find(known, host, source).is_some()).await?;
    let declared = known.host(host).into_iter().flat_map(|host| host.bindings.of(source));
    let mut all =
        Vec::from_iter(declared.filter(|it| known.shows_binding(host, it)).map(|it| (host, Arc::clone(it))));
    if source.is_empty() {
        all.extend(known.queues(host).map(|(queue, ..)| (host, default_binding(queue))));
    }
    answer(call, &all).await
}

pub(super) async fn list_to(call: &Call<'_>, host: &str, destination: &str, is_exchange: bool) -> Outcome {
    let scope = call.scope(Some(host)).await?;
    answer(call, &leading_to(&scope.known, host, destination, is_exchange)).await
}

pub(super) async fn list_between(call: &Call<'_>, ends: Ends<'_>) -> Outcome {
    let scope = call.scope(Some(ends.host)).await?;
    answer(call, &ends.bindings(&scope.known)).await
}

pub(super) async fn get(call: &Call<'_>, ends: Ends<'_>, key: &str) -> Outcome {
    one(call, row(ends.host, &*ends.find(call, key).await?))
}

pub(super) async fn post(call: &Call<'_>, ends: Ends<'_>) -> Outcome {
    let host = call.host(ends.host).await?;
    let fields = call.fields().await?;
    let key = fields.text("routing_key")?.unwrap_or_default();
    let given = fields.table("arguments")?;

    let existing = ends.bindings(call.known());
    let lossy = LossyBindings::among(existing.iter().map(|(_, binding)| binding).filter(|it| it.key == key));
    let exact = lossy.stored_arguments(ends.source, key, ends.destination, ends.is_to_exchange, &given);
    let arguments =
        host.set_binding(ends.source, ends.destination(), key, &exact.unwrap_or(given), true).await?;

    let location = [ends.destination, &properties_key(key, &arguments)].map(escape).join("/");
    Ok(Answer { location: Some(location), ..Answer::put(true) })
}

pub(super) async fn delete(call: &Call<'_>, ends: Ends<'_>, key: &str) -> Outcome {
    let binding = ends.find(call, key).await?;
    let host = call.host_unchecked(ends.host);
    host.set_binding(ends.source, ends.destination(), &binding.key, &stored(&binding.arguments), false)
        .await?;
    Ok(Answer::done())
}

/// The bindings that lead to a queue or an exchange. Those of a queue begin with that of the default exchange.
fn leading_to<'a>(known: &Inspector, host: &'a str, destination: &str, is_exchange: bool) -> Vec<Listed<'a>> {
    let Some(declared) = known.host(host) else { return Vec::new() };
    let queue =
        declared.queues.get(destination).filter(|queue| !is_exchange && known.resolve(queue).is_some());
    let bindings = if is_exchange {
        declared.bindings.to_exchange(destination)
    } else {
        declared.bindings.to_queue(destination)
    };
    let shown = bindings.into_iter().filter(|binding| known.shows_binding(host, binding));
    queue
        .map(|_| default_binding(destination))
        .into_iter()
        .chain(shown)
        .map(|binding| (host, binding))
        .collect()
}

fn default_binding(queue: &str) -> Arc<Binding> {
    Arc::new(Binding { key: queue.to_owned(), destination: queue.to_owned(), ..Binding::default() })
}

async fn answer(call: &Call<'_>, all: &[Listed<'_>]) -> Outcome {
    let selection = Selection::of(call, &vec![""; all.len()])?;
    Ok(selection.answer(&|at| Some(row(all[at].0, &all[at].1))).await)
}

fn row(host: &str, binding: &Binding) -> Json {
    joined(
        binding_json(host, binding),
        json!({"properties_key": properties_key(&binding.key, &binding.arguments)}),
    )
}

/// Tools keep these keys, so their form never changes.
fn properties_key(key: &str, arguments: &[u8]) -> String {
    match (key, arguments) {
        ("", []) => "~".to_owned(),
        (_, []) => escape(key),
        _ => format!(
            "{}~{}",
            escape(key),
            BASE64_URL_SAFE_NO_PAD.encode(crc32fast::hash(arguments).to_be_bytes())
        ),
    }
}

fn escape(text: &str) -> String {
    utf8_percent_encode(text, ESCAPED).to_string()
}
