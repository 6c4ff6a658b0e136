//! Looks up an offset at the leader.

use crate::forward::call::{Attached, Codec, Request};
use crate::forward::codec::{decode_spec, encode_spec};
use crate::local::Local;
use crate::partition::{FoundOffset, OffsetSpec, ResolvedPartition};
use mq_model::api::Error;
use mq_peer::wire::call;
use mq_types::Term;

/// Looks up an offset at the leader.
#[derive(Clone, Debug)]
pub(crate) struct FindOffset {
    /// The partition.
    pub(crate) partition: ResolvedPartition,
    /// What to look for.
    pub(crate) spec: OffsetSpec,
}

impl Request for FindOffset {
    type Reply = FoundOffset;

    fn partition(&self) -> Option<&ResolvedPartition> {
        Some(&self.partition)
    }

    fn is_repeatable(&self) -> bool {
        true
    }

    async fn serve(self, local: &Local, _: Term) -> Result<Self::Reply, Error> {
        local.reads.find_offset(&self.partition, self.spec).await
    }
}

impl Codec<call::OffsetSpec> for FindOffset {
    fn into_wire(self, _: &mut Attached) -> call::OffsetSpec {
        encode_spec(self.spec)
    }

    fn from_wire(message: call::OffsetSpec, attached: Attached) -> Option<Self> {
        Some(FindOffset { partition: attached.partition?, spec: decode_spec(message)? })
    }
}
