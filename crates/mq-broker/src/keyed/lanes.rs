//! Gathers concurrent atomic calls for the same partitions and coordinator, so that they can share a transaction. A call on an
//! idle lane is stored alone, at once.

use super::layout::Layout;
use super::{KeyedAnswer, KeyedProduce, fingerprint};
use crate::api::Error;
use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use mq_auth::Session;
use mq_model::groups::keys::{KeyId, KeyedCall, Plan};
use mq_node::lanes::Carrier;
use mq_types::batch::HEADER_BYTES;
use mq_types::{Compression, QuorumId};
use prost::Message;
use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// The size of all members of a transaction, in bytes.
const SHARED_BYTES_MAX: usize = 128 << 10;
/// The size that each record adds to its call, besides its payload. It also bounds the number of members.
const RECORD_BYTES: usize = 64;
/// For how long a transaction holds back the next one of its lane. It needs four syncs in a row, which may take much longer.
const HOLD: Duration = Duration::from_millis(10);

/// The size by which calls are limited.
pub(crate) fn size_bytes(call: &KeyedProduce) -> usize {
    call.payload_bytes() + call.records.len() * RECORD_BYTES
}

/// A valid call that waits in a lane.
pub(crate) struct Member {
    pub(crate) call: KeyedProduce,
    pub(crate) key: KeyId,
    pub(crate) plan: Plan,
    /// The lowest `max.message.bytes` of the call's topics. All members' records for a partition form one batch.
    pub(crate) batch_bytes_max: usize,
    /// Called for the first member of a transaction.
    pub(crate) store: Box<Store>,
}

/// Stores the members of a transaction in one session.
type Store = dyn Fn(Vec<Arc<Member>>) -> BoxFuture<'static, Outcomes> + Send + Sync;

/// The properties that all members of a transaction share. With the same partitions, no call waits for a partition of another.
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
    pub(crate) fn lane(&self, coordinator: QuorumId, session: &Session) -> Lane {
        let mut plan = self.plan.clone();
        for batch in &mut plan.batches {
            batch.record_count = 0;
        }
        Lane {
            coordinator,
            partitions: plan.encode_to_vec(),
            compression: self.call.compression.map(Compression::number),
            user: session.logged_in_user().map(str::to_owned),
            listener: session.listener.clone(),
        }
    }

    pub(crate) fn claimed(&self) -> KeyedCall {
        let digest = fingerprint::digest(&self.call);
        KeyedCall { key: self.key, digest, plan: self.plan.clone(), ..KeyedCall::default() }
    }

    pub(crate) fn answer(&self, plan: &Plan) -> Result<KeyedAnswer, Error> {
        let mut layout = Layout::new(&self.call);
        layout.follow(&plan.routes);
        Ok(KeyedAnswer { places: layout.places(plan)?, is_repeat: false })
    }
}

/// The outcome of each member; `None`: nothing is stored, and the member should try alone.
pub(crate) type Outcomes = Arc<[Option<Result<KeyedAnswer, Error>>]>;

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

    fn size_max(first: &Self::Call) -> usize {
        SHARED_BYTES_MAX.min(first.batch_bytes_max.saturating_sub(HEADER_BYTES))
    }

    async fn carry(&self, _: &Lane, members: Vec<Self::Call>) -> Vec<Self::Outcome> {
        let count = members.len();
        let first = Arc::clone(&members[0]);
        let outcomes = (first.store)(members).shared();
        _ = timeout(HOLD, outcomes.clone()).await;
        (0..count).map(|index| (outcomes.clone(), index)).collect()
    }
}
