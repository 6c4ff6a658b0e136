//! Which tags each route requires of a RabbitMQ user. The rows follow `is_authorized` in RabbitMQ's `rabbit_mgmt_wm_*.erl`.

use super::call::Call;
use super::failure::Outcome;
use mq_broker::auth::Audience::{self, Administrators, Managers, Monitors, PolicyMakers};

pub(super) fn authorize(call: &Call<'_>, method: &str, path: &[&str]) -> Outcome<()> {
    let (authority, session) = (call.session.authority(), call.session.session());
    let audience = match (method, path) {
        (_, &["connections", "username", user]) if user == session.user() => Managers(None),
        ("GET", &["vhost-limits", _]) if authority.amqp(session).is_in_audience(Monitors) => Monitors,
        _ => audience_of(method, path),
    };
    let authorized = authority.amqp(session).authorize_audience(audience);
    Ok(authorized.inspect_err(|error| call.session.count_rejection(error))?)
}

fn audience_of<'a>(method: &str, path: &[&'a str]) -> Audience<'a> {
    let segment = |index: usize| path.get(index).copied();
    match (method, path) {
        (_, ["queues" | "exchanges" | "bindings" | "aliveness-test", ..])
        | (
            "GET",
            ["policies" | "operator-policies" | "vhost-limits", _]
            | ["vhosts", _, "connections" | "channels"],
        ) => Managers(segment(1)),
        (_, ["policies", _, _]) => PolicyMakers(segment(1)),
        (_, ["parameters" | "global-parameters", ..]) => PolicyMakers(segment(2)),
        ("GET", ["nodes" | "shovels" | "federation-links", ..] | ["connections", "username", _]) => Monitors,
        (_, ["users" | "permissions" | "topic-permissions" | "definitions", ..] | ["vhosts", _, ..]) => {
            Administrators
        }
        ("GET", _) | ("DELETE", ["connections", _]) => Managers(None),
        _ => Administrators,
    }
}
