//! Stores atomic calls through their lanes, where they share transactions by the rules of `mq-groups/client/shared`.

use super::BrokerSession;
use super::coordinated::{Run, plan_of};
use crate::api::Error;
use crate::keyed::lanes::{Member, Outcomes, size_bytes};
use crate::keyed::{KeyedAnswer, KeyedProduce};
use futures::FutureExt;
use mq_groups::client::shared::{do_members_try_alone, shared_call};
use mq_model::groups::keys::KeyId;
use mq_model::keys::PARTITION_KEYS;
use std::sync::Arc;
use tokio::time::Instant;

/// The largest call that shares a transaction, in bytes. A larger one would gain less than its copy costs.
const MEMBER_BYTES_MAX: usize = 8 << 10;

/// Stores an atomic call, or any call below level 16.
pub(super) async fn store(
    client: BrokerSession,
    call: KeyedProduce,
    key: KeyId,
) -> Result<KeyedAnswer, Error> {
    let began_at = Instant::now();
    let image = client.node().images.current();
    let coordinator = image.coordinator_of(&key.name());
    let may_share =
        image.has(PARTITION_KEYS) && call.commit.is_none() && size_bytes(&call) <= MEMBER_BYTES_MAX;
    let (plan, coordinator) = match (plan_of(&client, &call, coordinator), coordinator) {
        (Ok(plan), Some(coordinator)) if may_share => (plan, coordinator),
        (plan, _) => return Run::new(&client, &call).store(key, plan).await,
    };

    let session = client.clone();
    let store = Box::new(move |members| store_all(session.clone(), members).boxed());
    let member = Arc::new(Member { call, key, plan, store });
    let lane = member.lane(coordinator, client.session());
    if let Ok((outcomes, index)) = client.parts.shared_calls.submit(lane, Arc::clone(&member)).await
        && let Some(outcome) = &outcomes.await[index]
    {
        return outcome.clone();
    }

    let timeout = member.call.timeout.saturating_sub(began_at.elapsed());
    let call = KeyedProduce { timeout, ..member.call.clone() };
    let plan = plan_of(&client, &call, Some(coordinator));
    Box::pin(Run::new(&client, &call).store(key, plan)).await
}

async fn store_all(client: BrokerSession, members: Vec<Arc<Member>>) -> Outcomes {
    let Member { call: first, key, plan, .. } = &*members[0];
    if members.len() == 1 {
        return [Some(Run::new(&client, first).store(*key, Ok(plan.clone())).await)].into();
    }

    let records = members.iter().flat_map(|member| &member.call.records).cloned().collect();
    // The members keep half of their time for trying alone.
    let timeout = members.iter().map(|member| member.call.timeout).min().unwrap_or_default() / 2;
    let all = KeyedProduce { records, timeout, ..first.clone() };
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
