//! Asks the leader of a partition where it has stored the records of some idempotency keys.

use crate::forward::call::{Attached, Codec, Request};
use crate::local::Local;
use crate::partition::ResolvedPartition;
use mq_model::api::{self, Error};
use mq_model::keys::{self, FoundKey, FoundKeys};
use mq_peer::wire::{call, response};
use mq_types::batch::CallKey;
use mq_types::{Offset, Term};

/// See [`keys::FindKeys`].
#[derive(Clone, Debug)]
pub struct FindKeys {
    /// The partition.
    pub partition: ResolvedPartition,
    /// The keys to look for.
    pub keys: Vec<CallKey>,
    /// See [`keys::FindKeys::fence`].
    pub fence: u32,
}

impl Request for FindKeys {
    type Reply = FoundKeys;

    fn partition(&self) -> Option<&ResolvedPartition> {
        Some(&self.partition)
    }

    fn is_repeatable(&self) -> bool {
        true
    }

    async fn serve(self, local: &Local, _: Term) -> Result<Self::Reply, Error> {
        let FindKeys { partition: ResolvedPartition { quorum, .. }, keys, fence } = self;
        let request = api::Request::FindKeys(keys::FindKeys { quorum, keys, fence });
        local.replicas.submit_and_wait(quorum, request).await?.try_into()
    }
}

impl Codec<call::FindKeys> for FindKeys {
    fn into_wire(self, _: &mut Attached) -> call::FindKeys {
        call::FindKeys { keys: CallKey::encode_all(&self.keys), fence: self.fence }
    }

    fn from_wire(message: call::FindKeys, attached: Attached) -> Option<Self> {
        let keys = CallKey::decode_all(&message.keys)?.collect();
        Some(FindKeys { partition: attached.partition?, keys, fence: message.fence })
    }
}

impl Codec<response::FoundKeys> for FoundKeys {
    fn into_wire(self, _: &mut Attached) -> response::FoundKeys {
        let encode = |FoundKey { base_offset, record_count, digest }| response::FoundKey {
            base_offset: base_offset.0,
            record_count,
            digest,
        };
        let keys = self.keys.into_iter().map(|found| found.map(encode).unwrap_or_default()).collect();
        response::FoundKeys { keys, lowest_partition_count: self.lowest_partition_count }
    }

    fn from_wire(message: response::FoundKeys, _: Attached) -> Option<Self> {
        let decode = |response::FoundKey { base_offset, record_count, digest }| {
            (record_count > 0).then_some(FoundKey { base_offset: Offset(base_offset), record_count, digest })
        };
        let keys = message.keys.into_iter().map(decode).collect();
        Some(FoundKeys { keys, lowest_partition_count: message.lowest_partition_count })
    }
}
