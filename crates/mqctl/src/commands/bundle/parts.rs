//! The parts of a bundle, in the shapes that `-o json` prints.
//!
//! No part may come from a call that returns records, such as Fetch or Peek, or from the files and the environment of
//! mqctl, which hold its login. Brokers never return passwords or keys.

use std::collections::BTreeMap;

use futures::FutureExt;
use mq_client::v1;
use serde_json::{Value, json};

use super::collector::Collector;
use crate::{commands::cluster, json};

/// The most connections in a bundle.
const CONNECTIONS_MAX_COUNT: usize = 10_000;
/// How many of each broker's largest topics and partitions are named: the most that the API allows.
const LARGEST_COUNT: i32 = 100;

/// All parts by their names; null: the part has failed. They are asked for at once, so one that hangs costs no other.
pub(super) async fn collect(collector: &Collector<'_>) -> BTreeMap<&'static str, Value> {
    let parts = [
        ("access", access(collector).boxed_local()),
        ("cluster", brokers_and_partitions(collector).boxed_local()),
        ("connections", connections(collector).boxed_local()),
        ("disks", disks(collector).boxed_local()),
        ("exchanges", exchanges(collector).boxed_local()),
        ("groups", groups(collector).boxed_local()),
        ("health", health(collector).boxed_local()),
        ("login", login(collector).boxed_local()),
        ("queues", queues(collector).boxed_local()),
        ("topics", topics(collector).boxed_local()),
        ("transactions", transactions(collector).boxed_local()),
        ("trash", trash(collector).boxed_local()),
    ];
    let parts = parts.map(|(name, part)| part.map(move |value| (name, value.unwrap_or_default())));
    futures::future::join_all(parts).await.into_iter().collect()
}

async fn login(collector: &Collector<'_>) -> Option<Value> {
    let session = collector.ask("login", collector.session.client.describe_session()).await?;
    Some(json!(json::access::Status::from(session)))
}

async fn health(collector: &Collector<'_>) -> Option<Value> {
    Some(json!(collector.ask("health", cluster::check(collector.session)).await?))
}

async fn brokers_and_partitions(collector: &Collector<'_>) -> Option<Value> {
    let client = &collector.session.client;
    let described = collector.ask("cluster", client.describe_cluster(&[])).await?;
    let partitions =
        collector.ask("cluster", client.list_partitions(v1::ListPartitionsRequest::default())).await;
    let (answered_by, ready) = (described.broker_id, described.ready);
    let mut cluster = json!(json::Cluster::new(described, partitions.as_deref().unwrap_or_default()));
    cluster["answered_by"] = json!({ "broker_id": answered_by, "ready": ready });
    cluster["partitions"] =
        json!(partitions.map(|all| Vec::from_iter(all.into_iter().map(json::Partition::from))));
    Some(cluster)
}

async fn disks(collector: &Collector<'_>) -> Option<Value> {
    let request = v1::DescribeDisksRequest { broker_id: 0, largest_count: LARGEST_COUNT };
    let found = collector.ask("disks", collector.session.client.describe_disks(request)).await?;
    let found = json::disks::Disks::from(found);
    found.unanswered.iter().for_each(|broker| collector.note("disks", broker));
    Some(json!(found.disks))
}

async fn connections(collector: &Collector<'_>) -> Option<Value> {
    let listed =
        collector.session.client.list_connections(v1::ConnectionFilter::default(), CONNECTIONS_MAX_COUNT + 1);
    let listed =
        json::connection::List::new(collector.ask("connections", listed).await?, CONNECTIONS_MAX_COUNT);
    listed.unanswered.iter().for_each(|broker| collector.note("connections", broker));
    if listed.has_more {
        collector.note("connections", &format!("only the first {CONNECTIONS_MAX_COUNT} are listed"));
    }
    Some(json!(listed.connections))
}

async fn topics(collector: &Collector<'_>) -> Option<Value> {
    let client = &collector.session.client;
    let listed = collector.ask("topics", client.list_topics(v1::ListTopicsRequest::default())).await?;
    let configs_of = |topic: &v1::Topic| {
        let (scope, name) = (v1::ConfigScope::Topic.into(), topic.name.clone());
        client.describe_configs(v1::DescribeConfigsRequest { scope, name, keys: Vec::new() })
    };
    let configs = collector.describe_each("topics", &listed, |topic| topic.name.clone(), configs_of).await;
    let topics = listed.into_iter().zip(configs).map(|(topic, configs)| {
        let mut topic = json!(json::Topic::from(topic));
        topic["effective_configs"] = configs.map(config_values).unwrap_or_default();
        topic
    });
    Some(topics.collect())
}

/// Without the documentation, which would be most of the bundle.
fn config_values(configs: Vec<v1::Config>) -> Value {
    configs.into_iter().map(|config| (config.key, config.value)).collect()
}

async fn trash(collector: &Collector<'_>) -> Option<Value> {
    let request = v1::ListTopicsRequest { deleted: true, ..Default::default() };
    let listed = collector.ask("trash", collector.session.client.list_topics(request)).await?;
    Some(listed.into_iter().map(|topic| json!(json::Topic::from(topic))).collect())
}

async fn groups(collector: &Collector<'_>) -> Option<Value> {
    let client = &collector.session.client;
    let listed = collector.ask("groups", client.list_groups(v1::ListGroupsRequest::default())).await?;
    let described = collector
        .describe_each("groups", &listed, |it| it.group.clone(), |it| client.describe_group(&it.group))
        .await;
    let groups = listed.into_iter().zip(described).map(|(summary, described)| match described {
        Some(described) => json!(json::group::Description::from(described)),
        None => json!(json::group::Summary::from(summary)),
    });
    Some(groups.collect())
}

async fn queues(collector: &Collector<'_>) -> Option<Value> {
    let client = &collector.session.client;
    let listed = collector.ask("queues", client.list_queues(None)).await?;
    let name = |queue: &v1::Queue| format!("{} {}", queue.topic, queue.group);
    let described = collector
        .describe_each("queues", &listed, name, |it| client.describe_queue(&it.topic, &it.group))
        .await;
    let queues = listed.into_iter().zip(described).map(|(queue, described)| {
        let Some(mut described) = described else {
            return json!({ "topic": queue.topic, "group": queue.group, "configs": queue.configs });
        };
        let configs = config_values(std::mem::take(&mut described.configs));
        let mut queue = json!(json::queue::Description::from(described));
        queue["effective_configs"] = configs;
        queue
    });
    Some(queues.collect())
}

async fn exchanges(collector: &Collector<'_>) -> Option<Value> {
    let client = &collector.session.client;
    let listed = collector.ask("exchanges", client.list_exchanges(None)).await?;
    let name = |exchange: &v1::Exchange| format!("{:?} in {:?}", exchange.name, exchange.virtual_host);
    let described = collector
        .describe_each("exchanges", &listed, name, |it| client.describe_exchange(&it.virtual_host, &it.name))
        .await;
    let exchanges = listed.into_iter().zip(described).map(|(exchange, described)| {
        let bindings =
            described.map(|(_, all)| Vec::from_iter(all.into_iter().map(json::exchange::Binding::from)));
        let mut exchange = json!(json::exchange::Exchange::from(exchange));
        exchange["bindings"] = json!(bindings);
        exchange
    });
    Some(exchanges.collect())
}

async fn transactions(collector: &Collector<'_>) -> Option<Value> {
    let listed = collector.session.client.list_transactions(v1::ListTransactionsRequest::default());
    let listed = collector.ask("transactions", listed).await?;
    Some(listed.into_iter().map(|found| json!(json::transaction::Description::from(found).summary)).collect())
}

async fn access(collector: &Collector<'_>) -> Option<Value> {
    use json::access::{Quota, Rule};

    let client = &collector.session.client;
    let login = collector.ask("access", client.describe_session()).await?;
    // Only an administrator may ask, and an open cluster often has none. Its rules have no effect, so nothing is missing.
    if login.mode() == v1::Mode::Open && !login.enforced && login.method.is_empty() {
        return Some(json!({ "mode": "open" }));
    }
    let access = collector.ask("access", client.describe_access()).await?;
    let users = access.users.into_iter().map(|v1::User { name, has_password, roles, quota }| {
        let quota = quota.map(|quota| Quota::of(name.clone(), quota));
        json!({ "name": name, "has_password": has_password, "roles": roles, "quota": quota })
    });
    Some(json!({
        "users": Vec::from_iter(users),
        "roles": Vec::from_iter(access.roles.into_iter().map(|role| role.name)),
        "rules": Vec::from_iter(access.rules.into_iter().map(Rule::from)),
        "default_quota": access.default_quota.map(|quota| Quota::of("*".to_owned(), quota)),
    }))
}
