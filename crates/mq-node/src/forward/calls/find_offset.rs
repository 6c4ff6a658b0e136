//! Looks up an offset at the leader.

use crate::forward::call::{Call, WireReply, WireRequest};
use crate::forward::codec::{decode_found, decode_spec, encode_found, encode_spec};
use crate::forward::windows::Window;
use crate::local::Local;
use crate::partition::{FoundOffset, OffsetSpec, ResolvedPartition};
use mq_engine::api::Error;
use mq_peer::wire::call;
use mq_types::{Batch, Term};

/// Looks up an offset at the leader.
#[derive(Clone, Debug)]
pub(crate) struct FindOffset {
    /// The partition.
    pub(crate) partition: ResolvedPartition,
    /// What to look for.
    pub(crate) spec: OffsetSpec,
}

impl Call for FindOffset {
    type Reply = FoundOffset;
    type Message = call::OffsetSpec;

    fn partition(&self) -> Option<&ResolvedPartition> {
        Some(&self.partition)
    }

    fn window(&self) -> Window {
        Window::Slow
    }

    fn is_repeatable(&self) -> bool {
        true
    }

    async fn serve(self, local: &Local, _: Term) -> Result<Self::Reply, Error> {
        local.reads.find_offset(&self.partition, self.spec).await
    }

    fn encode(self, _: &mut Vec<Batch>) -> WireRequest {
        WireRequest::FindOffset(encode_spec(self.spec))
    }

    fn decode(message: Self::Message, partition: Option<ResolvedPartition>, _: Vec<Batch>) -> Option<Self> {
        Some(FindOffset { partition: partition?, spec: decode_spec(message)? })
    }

    fn encode_reply(reply: Self::Reply, _: &mut Vec<Batch>) -> WireReply {
        WireReply::Found(encode_found(reply))
    }

    fn decode_reply(reply: WireReply, _: Vec<Batch>) -> Option<Self::Reply> {
        let WireReply::Found(found) = reply else { return None };
        decode_found(found)
    }
}
