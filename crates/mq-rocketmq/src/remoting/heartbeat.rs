//! Heartbeats, which list all of a client's groups and subscriptions, and the other requests about membership.

use super::call::{Call, Pending};
use super::consumer::{Consumer, Membership, Registration};
use super::frame::Frame;
use super::reply::{Answer, Code, Outgoing, refusal};
use super::subscription::{Subscribed, SubscriptionData};
use super::{names, transactions};
use futures::future::join_all;
use serde::Deserialize;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::time::Instant;

/// The memory that a subscription is charged with, and that for each byte of its filter once that is parsed.
const SUBSCRIPTION_BYTES: usize = 1 << 10;
const PARSED_FACTOR: usize = 32;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Heartbeat {
    #[serde(rename = "clientID")]
    client_id: String,
    producer_data_set: Option<Vec<GroupData>>,
    consumer_data_set: Option<Vec<GroupData>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct GroupData {
    group_name: String,
    message_model: Option<Box<serde_json::value::RawValue>>,
    subscription_data_set: Option<Vec<SubscriptionData>>,
}

/// A group that is refused does not keep the client's other groups out.
pub(super) fn heartbeat(call: Call, request: &Frame) -> Answer<Pending> {
    let Heartbeat { client_id, producer_data_set, consumer_data_set } = request.json()?;
    call.client.budget.connection().note_client_name(|| Some(&client_id));
    let mut outcome = Ok(());
    for producer in producer_data_set.unwrap_or_default() {
        outcome = outcome.and(transactions::join(&call, &producer.group_name));
    }

    let groups = consumer_data_set.unwrap_or_default();
    let mut changed = unregister_all_but(&call, &groups);
    let mut topics = BTreeSet::new();
    for group in &groups {
        match register(&call, &client_id, group) {
            Ok(consumer) => changed.extend(consumer),
            Err(refusal) => outcome = Err(refusal),
        }
        // A route that is given without a login creates no topic.
        if call.server().settings.has_anonymous_routes {
            topics.extend(group.subscription_data_set.iter().flatten().map(|it| it.topic.clone()));
        }
    }

    Ok(Box::pin(async move {
        for topic in topics {
            outcome = outcome.and(call.open_topic(&topic).await.map(drop));
        }
        let reports = Vec::from_iter(changed.iter().map(|consumer| report(&call, consumer)));
        join_all(reports).await.into_iter().fold(outcome, Result::and).map(|()| Outgoing::success())
    }))
}

async fn report(call: &Call, consumer: &Consumer) -> Answer<()> {
    consumer.report().await?;
    consumer.notify(&call.client.outbox).await;
    Ok(())
}

/// Returns the consumers that were members.
fn unregister_all_but(call: &Call, listed: &[GroupData]) -> Vec<Arc<Consumer>> {
    let listed = BTreeSet::from_iter(listed.iter().map(|group| group.group_name.clone()));
    let mut ended = Vec::new();
    for (consumer, _) in call.client.consumers.lock().values() {
        if !listed.contains(&consumer.group) && consumer.register(None) {
            ended.push(Arc::clone(consumer));
        }
    }
    ended
}

/// Returns the consumer if its membership has changed.
fn register(call: &Call, client_id: &str, group: &GroupData) -> Answer<Option<Arc<Consumer>>> {
    let consumer = call.consumer(&group.group_name)?;
    consumer.identify(client_id)?;
    let given = group.subscription_data_set.as_deref().unwrap_or_default();
    let size_bytes = |it: &SubscriptionData| {
        SUBSCRIPTION_BYTES + PARSED_FACTOR * it.sub_string.as_ref().map_or(0, String::len)
    };
    let memory = call.take_memory(given.iter().map(size_bytes).sum())?;

    let mut subscriptions = BTreeMap::new();
    for data in given {
        subscriptions
            .insert(data.topic.clone(), Subscribed { version: data.sub_version, filter: data.filter() });
    }
    // The client for C++ numbers the models.
    let model = group.message_model.as_ref().map_or("", |model| model.get());
    let is_broadcasting = model == "0" || model.eq_ignore_ascii_case(r#""BROADCASTING""#);
    let membership = (!is_broadcasting).then_some(membership(&subscriptions)?);

    let registration = Registration { subscriptions, membership, heard_at: Instant::now(), _memory: memory };
    Ok(consumer.register(Some(registration)).then_some(consumer))
}

/// The topic for retries is left out, so a consumer that never fails needs no right to it.
fn membership(subscriptions: &BTreeMap<String, Subscribed>) -> Answer<Membership> {
    let mut topics = Vec::new();
    let mut hasher = crc32fast::Hasher::new();
    for (named, subscribed) in subscriptions {
        let topic = names::topic(named)?;
        if named.starts_with(names::RETRY_PREFIX) {
            continue;
        }
        let filter = subscribed.filter.iter().flatten().next().map_or("", |filter| filter.text());
        hasher.update(format!("{topic} {filter}\n").as_bytes());
        topics.push(topic.into_owned());
    }
    Ok(Membership { topics, filters_hash: hasher.finalize() })
}

pub(super) fn unregister(call: &Call, request: &Frame) -> Pending {
    if let Some(group) = request.fields.get("producerGroup") {
        call.client.producers.lock().remove(group);
    }
    let group = request.fields.get("consumerGroup").unwrap_or_default();
    let consumer = call.client.consumers.lock().get(group).map(|(consumer, _)| Arc::clone(consumer));
    if let Some(consumer) = &consumer {
        consumer.register(None);
    }

    Box::pin(async move {
        if let Some(consumer) = consumer {
            consumer.report().await?;
        }
        Ok(Outgoing::success())
    })
}

pub(super) async fn members(call: Call, request: Frame) -> Answer<Outgoing> {
    let consumer = call.consumer(request.text("consumerGroup")?)?;
    let members = consumer.members().await?;
    if members.is_empty() {
        return Err(refusal(Code::NotAvailable, "the group has no members before their next heartbeats"));
    }
    Ok(Outgoing::json(&json!({ "consumerIdList": members })))
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct FilterCheck {
    subscription_data: SubscriptionData,
}

pub(super) async fn check_filter(request: Frame) -> Answer<Outgoing> {
    request.json::<FilterCheck>()?.subscription_data.filter().map(|_| Outgoing::success())
}
