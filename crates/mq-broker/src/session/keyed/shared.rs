//! Stores atomic calls through their lanes, where they share transactions by the rules of `mq-groups/client/shared`.

use super::BrokerSession;
use super::coordinated::Run;
use crate::api::Error;
use crate::keyed::lanes::{Member, Outcomes, size_bytes};
use crate::keyed::{KeyedAnswer, KeyedProduce};
use futures::FutureExt;
use mq_groups::client::shared::{do_members_try_alone, shared_call};
use mq_model::config::TopicConfig;
use mq_model::groups::keys::KeyId;
use mq_model::keys::PARTITION_KEYS;
use mq_node::wall_ms;
use std::sync::Arc;
use tokio::time::Instant;

/// The largest call that shares a transaction, in bytes. A larger one would gain less than its copy costs.
const MEMBER_BYTES_MAX: usize = 8 << 10;
/// For how long the keyless records of a coordinator's calls go to the same partition, in ms, so that the calls can share it.
const STICKY_MS: u64 = 50;

/// Stores an atomic call, or any call below level 16.
pub(super) async fn store(
    client: BrokerSession,
    call: KeyedProduce,
    key: KeyId,
) -> Result<KeyedAnswer, Error> {
    let began_at = Instant::now();
    let image = client.node().images.current();
    let may_share =
        image.has(PARTITION_KEYS) && call.commit.is_none() && size_bytes(&call) <= MEMBER_BYTES_MAX;
    let coordinator = if may_share { image.coordinator_of(&key.name()) } else { None };
    let Some(coordinator) = coordinator else { return store_alone(&client, &call, key).await };

    let turn = (wall_ms().unsigned_abs() / STICKY_MS).wrapping_add(coordinator.0);
    let Ok(plan) = Run::new(&client, &call).plan(turn as u32) else {
        // An earlier attempt may have stored the call, although it would be refused now.
        return Box::pin(store_alone(&client, &call, key)).await;
    };

    let session = client.clone();
    let store = Box::new(move |members| store_all(session.clone(), members).boxed());
    let topics = plan.routes.iter().filter_map(|route| image.topics.get(&route.keyless.topic()));
    let batch_bytes_max = topics.map(|topic| TopicConfig::of(topic).max_message_bytes as usize).min();
    let member = Arc::new(Member { call, key, plan, batch_bytes_max: batch_bytes_max.unwrap_or(0), store });
    let lane = member.lane(coordinator, client.session());
    if let Ok((outcomes, index)) = client.parts.shared_calls.submit(lane, Arc::clone(&member)).await
        && let Some(outcome) = &outcomes.await[index]
    {
        return outcome.clone();
    }

    let timeout = member.call.timeout.saturating_sub(began_at.elapsed());
    let call = KeyedProduce { timeout, ..member.call.clone() };
    Box::pin(store_alone(&client, &call, key)).await
}

async fn store_alone(client: &BrokerSession, call: &KeyedProduce, key: KeyId) -> Result<KeyedAnswer, Error> {
    let mut run = Run::new(client, call);
    let plan = run.plan(key.low as u32);
    run.store(key, plan).await
}

async fn store_all(client: BrokerSession, members: Vec<Arc<Member>>) -> Outcomes {
    let Member { call: first, key, plan, .. } = &*members[0];
    if members.len() == 1 {
        return [Some(Run::new(&client, first).store(*key, Ok(plan.clone())).await)].into();
    }

    let records = members.iter().flat_map(|member| &member.call.records).cloned().collect();
    // The members keep half of their time for trying alone.
    let timeout = members.iter().map(|member| member.call.timeout).min().unwrap_or_default() / 2;
    let all = KeyedProduce {
        idempotency_key: String::new(),
        topics: first.topics.clone(),
        records,
        commit: None,
        timeout,
        ..*first
    };
    let claimed = members.iter().map(|member| member.claimed()).collect();
    let random = KeyId { high: rand::random(), low: rand::random() };
    let shared = shared_call(&client.node().images.current(), claimed, random);

    match Run::new(&client, &all).take_steps(shared).await {
        Ok(stored) => {
            let mut plans = Vec::from_iter(members.iter().map(|member| member.plan.clone()));
            stored.plan.divide_among(&mut plans);
            members.iter().zip(&plans).map(|(member, plan)| Some(member.answer(plan))).collect()
        }
        Err(error) => vec![(!do_members_try_alone(&error)).then_some(Err(error)); members.len()].into(),
    }
}
