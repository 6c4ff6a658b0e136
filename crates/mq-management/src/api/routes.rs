//! Which function answers which method and path.

use super::bindings::{self, Ends};
use super::call::Call;
use super::connections::{self, Of};
use super::failure::{Failure, Outcome};
use super::messages::Answer;
use super::{
    audience, cluster, exchanges, feature_flags, files, health, hosts, queues, topic_permissions, users,
};
use futures::future::{BoxFuture, ready};
use serde_json::json;

type Route<'a> = Option<BoxFuture<'a, Outcome>>;

/// What mq lacks: the first segment of its paths, how many more its lists have at most, and what to say to a change.
const MISSING: [(&str, usize, &str); 9] = [
    ("parameters", 2, "mq does not support shovels, federation or other parameters"),
    ("shovels", 1, "mq has no shovels"),
    ("federation-links", 1, "mq has no federation"),
    ("operator-policies", 1, "mq has no operator policies; use policies"),
    ("vhost-limits", 1, "mq has no limits for a virtual host; see `mqctl quota`"),
    ("user-limits", 1, "mq has no such limits; see `mqctl quota`"),
    ("global-parameters", 0, "mq has no global parameters"),
    ("deprecated-features", 1, "mq has no deprecated features"),
    ("extensions", 0, "mq has no plugins"),
];

macro_rules! routes {
    (($method:expr, $path:expr) $($given:literal $pattern:pat => $answer:expr,)+) => {
        match ($method, $path) {
            $(($given, $pattern) => Some(Box::pin($answer)),)+
            _ => None,
        }
    };
}

pub(super) async fn dispatch(call: &Call<'_>) -> Outcome {
    let method = call.request.method.as_str();
    let path = Vec::from_iter(call.request.path.iter().map(String::as_str));
    // A broker that is cut off would list old bindings and miss the others' consumers. Health checks have their own answer.
    if let Some(fault) = call.session.diagnosis().withdrawal()
        && !matches!(path.first(), Some(&"health" | &"healthchecks" | &"aliveness-test"))
    {
        return Err(Failure::new(503, format!("this broker cannot serve, because {fault}; ask another one")));
    }

    audience::authorize(call, method, &path)?;
    let tables = [of_queues, of_exchanges, of_hosts, of_cluster];
    if let Some(answer) = tables.into_iter().find_map(|table| table(call, method, &path)) {
        return answer.await;
    }

    let missing = MISSING.iter().find(|(first, ..)| path.first() == Some(first));
    match (method, missing) {
        ("GET", Some((_, segments_max, _))) if path.len() <= 1 + segments_max => Ok(Answer::json(&json!([]))),
        ("PUT" | "POST", Some((.., why))) => Err(Failure::new(400, *why)),
        _ => Err(Failure::no_object()),
    }
}

fn of_queues<'a>(call: &'a Call<'_>, method: &str, path: &'a [&'a str]) -> Route<'a> {
    routes! { (method, path)
        "GET" &["queues"] => queues::list(call, None),
        "GET" &["queues", host] => queues::list(call, Some(host)),
        "GET" &["queues", host, name] => queues::get(call, host, name),
        "PUT" &["queues", host, name] => queues::put(call, host, name),
        "DELETE" &["queues", host, name] => queues::delete(call, host, name),
        "DELETE" &["queues", host, name, "contents"] => queues::purge(call, host, name),
        "POST" &["queues", host, name, "get"] => queues::take(call, host, name),
        "GET" &["queues", host, name, "bindings"] => bindings::list_to(call, host, name, false),
    }
}

fn of_exchanges<'a>(call: &'a Call<'_>, method: &str, path: &'a [&'a str]) -> Route<'a> {
    let ends = |host, source, kind, destination| Ends::new(host, source, kind == "e", destination);
    routes! { (method, path)
        "GET" &["exchanges"] => exchanges::list(call, None),
        "GET" &["exchanges", host] => exchanges::list(call, Some(host)),
        "GET" &["exchanges", host, name] => exchanges::get(call, host, name),
        "PUT" &["exchanges", host, name] => exchanges::put(call, host, name),
        "DELETE" &["exchanges", host, name] => exchanges::delete(call, host, name),
        "POST" &["exchanges", host, name, "publish"] => exchanges::publish(call, host, name),
        "GET" &["exchanges", host, name, "bindings", "source"] => bindings::list_from(call, host, name),
        "GET" &["exchanges", host, name, "bindings", "destination"] => bindings::list_to(call, host, name, true),
        "GET" &["bindings"] => bindings::list(call, None),
        "GET" &["bindings", host] => bindings::list(call, Some(host)),
        "GET" &["bindings", host, "e", from, kind @ ("q" | "e"), to] => bindings::list_between(call, ends(host, from, kind, to)),
        "POST" &["bindings", host, "e", from, kind @ ("q" | "e"), to] => bindings::post(call, ends(host, from, kind, to)),
        "GET" &["bindings", host, "e", from, kind @ ("q" | "e"), to, key] => bindings::get(call, ends(host, from, kind, to), key),
        "DELETE" &["bindings", host, "e", from, kind @ ("q" | "e"), to, key] => bindings::delete(call, ends(host, from, kind, to), key),
    }
}

fn of_hosts<'a>(call: &'a Call<'_>, method: &str, path: &'a [&'a str]) -> Route<'a> {
    routes! { (method, path)
        "GET" &["vhosts"] => hosts::list(call),
        "GET" &["vhosts", host] => hosts::get(call, host),
        "PUT" &["vhosts", host] => hosts::put(call, host),
        "DELETE" &["vhosts", host] => hosts::delete(call, host),
        "GET" &["policies"] => hosts::list_policies(call, None),
        "GET" &["policies", host] => hosts::list_policies(call, Some(host)),
        "GET" &["policies", host, name] => hosts::get_policy(call, host, name),
        "PUT" &["policies", host, name] => hosts::put_policy(call, host, name),
        "DELETE" &["policies", host, name] => hosts::delete_policy(call, host, name),
        "GET" &["users"] => users::list(call),
        "GET" &["users", name] => users::get(call, name),
        "PUT" &["users", name] => users::put(call, name),
        "DELETE" &["users", name] => users::delete(call, name),
        "GET" &["permissions"] => users::list_permissions(call, None, None),
        "GET" &["users", name, "permissions"] => users::list_permissions(call, None, Some(name)),
        "GET" &["vhosts", host, "permissions"] => users::list_permissions(call, Some(host), None),
        "GET" &["permissions", host, user] => users::get_permission(call, host, user),
        "PUT" &["permissions", host, user] => users::put_permission(call, host, user),
        "DELETE" &["permissions", host, user] => users::delete_permission(call, host, user),
        "GET" &["topic-permissions"] => topic_permissions::list(call, None, None),
        "GET" &["users", name, "topic-permissions"] => topic_permissions::list(call, None, Some(name)),
        "GET" &["vhosts", host, "topic-permissions"] => topic_permissions::list(call, Some(host), None),
        "GET" &["topic-permissions", host, user] => topic_permissions::get(call, host, user),
        "PUT" &["topic-permissions", host, user] => topic_permissions::put(call, host, user),
        "DELETE" &["topic-permissions", host, user] => topic_permissions::delete(call, host, user, None),
        "DELETE" &["topic-permissions", host, user, name] => topic_permissions::delete(call, host, user, Some(name)),
        "GET" &["definitions"] => files::export(call, None),
        "GET" &["definitions", host] => files::export(call, Some(host)),
        "POST" &["definitions"] => files::import(call, None),
        "POST" &["definitions", host] => files::import(call, Some(host)),
    }
}

fn of_cluster<'a>(call: &'a Call<'_>, method: &str, path: &'a [&'a str]) -> Route<'a> {
    routes! { (method, path)
        "GET" &["overview"] => cluster::overview(call),
        "GET" &["whoami"] => users::whoami(call),
        "GET" &["cluster-name"] => cluster::name(call),
        "PUT" &["cluster-name"] => cluster::put_name(call),
        "GET" &["feature-flags"] => feature_flags::list(call),
        "PUT" &["feature-flags", name, "enable"] => ready(feature_flags::enable(name)),
        "GET" &["nodes"] => cluster::nodes(call),
        "GET" &["nodes", name] => cluster::node(call, name),
        "GET" &["nodes", name, "memory"] => cluster::node_memory(call, name),
        "GET" &["healthchecks", "node"] => health::node(call, None),
        "GET" &["healthchecks", "node", name] => health::node(call, Some(name)),
        "GET" &["health", "checks", ref check @ ..] => health::check(call, check),
        "GET" &["aliveness-test", host] => health::aliveness(call, host),
        "GET" &["connections"] => connections::list(call, Of::All),
        "GET" &["vhosts", host, "connections"] => connections::list(call, Of::Host(host)),
        "GET" &["connections", "username", user] => connections::list(call, Of::User(user)),
        "DELETE" &["connections", "username", user] => connections::close_all(call, user),
        "GET" &["connections", name] => connections::get(call, name),
        "DELETE" &["connections", name] => connections::close(call, name),
        "GET" &["channels"] => connections::list_channels(call, Of::All),
        "GET" &["vhosts", host, "channels"] => connections::list_channels(call, Of::Host(host)),
        "GET" &["connections", name, "channels"] => connections::list_channels(call, Of::Connection(name)),
        "GET" &["channels", name] => connections::get_channel(call, name),
        "GET" &["consumers"] => connections::list_consumers(call, Of::All),
        "GET" &["consumers", host] => connections::list_consumers(call, Of::Host(host)),
    }
}
