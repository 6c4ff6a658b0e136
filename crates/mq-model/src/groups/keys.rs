//! The requests and replies of calls with an idempotency key. The rules are in `mq-groups/leader/keys`.

pub use crate::store::groups::{
    Claim, ClaimOutcome, KeyId, KeyRequests, KeyStatus, KeyStatuses, KeyedCall, Plan, PlannedBatch, Route,
    Settle, Settlement,
};

use super::{Producer, TopicPartition};
use mq_types::PartitionId;

impl Claim {
    /// Whether the claim may be a part of [`KeyRequests`], which opens no transaction and may be repeated.
    pub fn can_be_joined(&self) -> bool {
        self.participants.is_none() && self.producer_id.is_none()
    }
}

impl Settle {
    /// Whether this may be a part of [`KeyRequests`], which has no reply for it.
    pub fn can_be_joined(&self) -> bool {
        self.settlement() == Settlement::Stored
    }
}

impl KeyId {
    /// The name that chooses the key's coordinator. It is also the transactional id of an atomic call.
    pub fn name(self) -> String {
        format!("mq-call-{:016x}{:016x}", self.high, self.low)
    }
}

impl Plan {
    /// The partition that one of the plan's batches goes to.
    pub fn partition_of(&self, batch: &PlannedBatch) -> TopicPartition {
        let topic = self.routes[batch.route as usize].keyless.topic();
        TopicPartition::new(topic, PartitionId(batch.partition))
    }

    /// Gives their offsets to the plans of the calls whose records this plan's batches have, in that order.
    pub fn divide_among<'plan>(&self, members: impl IntoIterator<Item = &'plan mut Plan>) {
        let mut rest = self.batches.clone();
        for batch in members.into_iter().flat_map(|plan| &mut plan.batches) {
            let at =
                rest.binary_search_by_key(&(batch.route, batch.partition), |it| (it.route, it.partition));
            let shared = &mut rest[at.expect("a shared call has a batch for each partition of its members")];
            batch.base_offset = shared.base_offset;
            shared.base_offset = shared.base_offset.map(|offset| offset + u64::from(batch.record_count));
        }
    }

    /// How many batches have an offset.
    pub fn stored_count(&self) -> usize {
        self.batches.iter().filter(|batch| batch.base_offset.is_some()).count()
    }
}

impl Producer {
    /// The number of an atomic call's transaction. Each call has the next epoch, so the numbers rise.
    pub fn number_of_call(self) -> i32 {
        self.epoch + 1
    }
}
