//! Gathers concurrent atomic calls for the same partitions and coordinator, so that they share a transaction by the rules of
//! `mq-groups/client/shared`. A call on an idle lane is stored alone, at once.

use super::BrokerSession;
use super::coordinated::{Run, plan_of};
use crate::api::Error;
use crate::keyed::layout::Layout;
use crate::keyed::{KeyedAnswer, KeyedProduce, fingerprint};
use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use mq_groups::client::shared::{do_members_try_alone, shared_call};
use mq_model::groups::keys::{KeyId, KeyedCall, Plan};
use mq_model::keys::PARTITION_KEYS;
use mq_node::lanes::Carrier;
use mq_types::{Compression, QuorumId};
use prost::Message;
use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// The largest call that shares a transaction, in bytes. A larger one would gain less than its copy costs.
const MEMBER_BYTES_MAX: usize = 8 << 10;
/// The size of all members of a transaction, in bytes.
const SHARED_BYTES_MAX: usize = 128 << 10;
/// The size that each record adds to its call, besides its payload. It also bounds the number of members.
const RECORD_BYTES: usize = 64;
/// For how long a transaction holds back the next one of its lane. It needs five syncs in a row, which may take much longer.
const HOLD: Duration = Duration::from_millis(10);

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

    let member = Arc::new(Member { client, call, key, plan });
    let lanes = &member.client.parts.shared_calls;
    if let Ok((outcomes, index)) = lanes.submit(member.lane(coordinator), Arc::clone(&member)).await
        && let Some(outcome) = &outcomes.await[index]
    {
        return outcome.clone();
    }

    let timeout = member.call.timeout.saturating_sub(began_at.elapsed());
    let call = KeyedProduce { timeout, ..member.call.clone() };
    let plan = plan_of(&member.client, &call, Some(coordinator));
    Box::pin(Run::new(&member.client, &call).store(key, plan)).await
}

fn size_bytes(call: &KeyedProduce) -> usize {
    call.payload_bytes() + call.records.len() * RECORD_BYTES
}

/// A valid call that waits in a lane.
pub(crate) struct Member {
    client: BrokerSession,
    call: KeyedProduce,
    key: KeyId,
    plan: Plan,
}

/// What all members of a transaction have in common. With the same partitions, no call waits for a partition of another.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Lane {
    coordinator: QuorumId,
    /// The encoded plan, without its numbers of records.
    partitions: Vec<u8>,
    compression: Option<u8>,
    /// The first member's session writes the batches, and is charged for them and for the keys.
    user: Option<String>,
    listener: Cow<'static, str>,
}

impl Member {
    fn lane(&self, coordinator: QuorumId) -> Lane {
        let mut plan = self.plan.clone();
        for batch in &mut plan.batches {
            batch.record_count = 0;
        }
        let session = self.client.session();
        Lane {
            coordinator,
            partitions: plan.encode_to_vec(),
            compression: self.call.compression.map(Compression::number),
            user: session.logged_in_user().map(str::to_owned),
            listener: session.listener.clone(),
        }
    }

    fn claimed(&self) -> KeyedCall {
        let digest = fingerprint::digest(&self.call);
        KeyedCall { key: self.key, digest, plan: self.plan.clone(), ..KeyedCall::default() }
    }

    fn answer(&self, plan: &Plan) -> Result<KeyedAnswer, Error> {
        let mut layout = Layout::new(&self.call);
        layout.follow(&plan.routes);
        Ok(KeyedAnswer { places: layout.places(plan)?, is_repeat: false })
    }
}

/// One for each member; `None`: nothing is stored, and the member should try alone.
type Outcomes = Arc<[Option<Result<KeyedAnswer, Error>>]>;

/// Begins the transactions of lanes.
pub(crate) struct SharedCalls;

impl Carrier for SharedCalls {
    type Lane = Lane;
    type Call = Arc<Member>;
    /// The transaction, and the member's index in its outcomes. The members drive it, so it is aborted if all of them have gone.
    type Outcome = (Shared<BoxFuture<'static, Outcomes>>, usize);

    fn size(member: &Self::Call) -> usize {
        size_bytes(&member.call)
    }

    fn size_max(_: &Self::Call) -> usize {
        SHARED_BYTES_MAX
    }

    async fn carry(&self, _: &Lane, members: Vec<Self::Call>) -> Vec<Self::Outcome> {
        let count = members.len();
        let outcomes = store_all(members).boxed().shared();
        _ = timeout(HOLD, outcomes.clone()).await;
        (0..count).map(|index| (outcomes.clone(), index)).collect()
    }
}

async fn store_all(members: Vec<Arc<Member>>) -> Outcomes {
    let Member { client, call: first, key, plan } = &*members[0];
    if members.len() == 1 {
        return [Some(Run::new(client, first).store(*key, Ok(plan.clone())).await)].into();
    }

    let records = members.iter().flat_map(|member| &member.call.records).cloned().collect();
    // The members keep half of their time for trying alone.
    let timeout = members.iter().map(|member| member.call.timeout).min().unwrap_or_default() / 2;
    let all = KeyedProduce { records, timeout, ..first.clone() };
    let claimed = members.iter().map(|member| member.claimed()).collect();
    let random = KeyId { high: rand::random(), low: rand::random() };
    let shared = shared_call(&client.node().images.current(), claimed, random);

    match Run::new(client, &all).take_steps(shared).await {
        Ok(stored) => {
            let mut plans = Vec::from_iter(members.iter().map(|member| member.plan.clone()));
            stored.plan.divide_among(&mut plans);
            members.iter().zip(&plans).map(|(member, plan)| Some(member.answer(plan))).collect()
        }
        Err(error) => vec![(!do_members_try_alone(&error)).then_some(Err(error)); members.len()].into(),
    }
}
