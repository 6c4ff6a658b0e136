//! Keeps dead letters from carrying records between RabbitMQ's users and a topic that a queue has adopted.
//!
//! Those users can choose a route with a policy or a binding, and need no rule for that. So in a virtual host with
//! RabbitMQ's permissions, such a move needs an acting user who has a rule for it.

use super::{ALTERNATE_EXCHANGE, DeadLetterExchange, Names, PolicyTarget, stored};
use bytes::Bytes;
use mq_amqp_wire::Value;
use mq_auth::{Authority, Permission, Session};
use mq_model::access::Operation::{Read, Write};
use mq_model::access::{DEFAULT_HOST, Mode};
use mq_model::image::{ActingUser, Host, Image};
use std::collections::BTreeSet;

/// The text of one of the arguments that the image holds.
pub fn stored_text(arguments: &Bytes, name: &str) -> Option<String> {
    stored(arguments).get(name).and_then(Value::as_str).map(str::to_owned)
}

/// The alternate exchange of an exchange. The exchange's own argument counts before its policy.
pub fn alternate_exchange(host: &Host, name: &str) -> Option<String> {
    let named_in = |table| stored_text(table, ALTERNATE_EXCHANGE);
    host.exchanges.get(name).and_then(|exchange| named_in(&exchange.arguments)).or_else(|| {
        let (_, policy) = host.policies.applying_to(name, PolicyTarget::Exchange)?;
        named_in(&policy.definition)
    })
}

impl DeadLetterExchange {
    /// The first permission for an adopted topic that the moves need, and that `user` lacks.
    pub(crate) fn missing_topic_right(
        &self,
        authority: &Authority,
        image: &Image,
        user: Option<&ActingUser>,
    ) -> Option<String> {
        // Only the default host shares its names with topics.
        if self.host != DEFAULT_HOST
            || authority.mode() != Mode::Enforce
            || !authority.host_has_permissions(&self.host)
        {
            return None;
        }
        let (names, session) = (Names::new(authority, image), user.map(Session::acting_for));
        let has_rule = |it: Permission<'_>| {
            session.as_ref().is_some_and(|session| authority.grants(session, it.by_rule()))
        };
        let missing = |operation, queue: &str| {
            let permission = Permission::topic(operation, queue);
            (names.is_on_topic(&self.host, queue) && !has_rule(permission)).then(|| permission.to_string())
        };

        if let Some(permission) = missing(Read, &self.queue) {
            return Some(permission);
        }
        if self.with_publish_permission(names, has_rule) {
            return None;
        }
        self.reachable_queues(image.topology.hosts.get(&self.host)?)
            .into_iter()
            .find_map(|queue| missing(Write, queue))
    }

    /// The queues to which bindings and alternate exchanges may lead. Only direct exchanges are judged by their keys.
    fn reachable_queues<'a>(&'a self, host: &'a Host) -> Vec<&'a str> {
        let (mut queues, mut seen) = (Vec::new(), BTreeSet::new());
        let mut pending = vec![self.exchange.clone()];
        while let Some(exchange) = pending.pop() {
            if !seen.insert(exchange.clone()) {
                continue;
            }
            match (exchange.as_str(), self.key.as_deref()) {
                ("", Some(queue)) => queues.push(queue),
                ("", None) => queues.extend(host.queues.keys().map(String::as_str)),
                _ => pending.extend(alternate_exchange(host, &exchange)),
            }
            let kind = host
                .exchanges
                .get(&exchange)
                .map(|it| it.kind.as_str())
                .or(Host::predeclared_kind(&exchange));
            let only_key = self.key.as_ref().filter(|_| kind == Some("direct"));
            for binding in host.bindings.of(&exchange).filter(|it| only_key.is_none_or(|key| *key == it.key))
            {
                match binding.is_to_exchange {
                    true => pending.push(binding.destination.clone()),
                    false => queues.push(binding.destination.as_str()),
                }
            }
        }
        queues
    }
}
