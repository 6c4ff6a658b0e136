//! Asks the leader where a partition begins and ends.

use crate::forward::call::{Call, WireReply, WireRequest};
use crate::forward::codec::{decode_bounds, encode_bounds};
use crate::forward::windows::Window;
use crate::local::Local;
use crate::partition::{Bounds, ResolvedPartition};
use mq_engine::api::Error;
use mq_peer::wire::call;
use mq_types::{Batch, Term};

/// Asks the leader where a partition begins and ends.
#[derive(Clone, Debug)]
pub(crate) struct GetBounds {
    /// The partition.
    pub(crate) partition: ResolvedPartition,
    /// If set, the call is a long poll for other bounds than these.
    pub(crate) known: Option<Bounds>,
}

impl Call for GetBounds {
    type Reply = Bounds;
    type Message = call::GetBounds;

    fn partition(&self) -> Option<&ResolvedPartition> {
        Some(&self.partition)
    }

    fn window(&self) -> Window {
        if self.known.is_some() { Window::Poll } else { Window::Quick }
    }

    fn is_repeatable(&self) -> bool {
        true
    }

    async fn serve(self, local: &Local, _: Term) -> Result<Self::Reply, Error> {
        local.reads.bounds_here(&self.partition, self.known).await
    }

    fn encode(self, _: &mut Vec<Batch>) -> WireRequest {
        WireRequest::GetBounds(call::GetBounds { known: self.known.map(encode_bounds) })
    }

    fn decode(message: Self::Message, partition: Option<ResolvedPartition>, _: Vec<Batch>) -> Option<Self> {
        Some(GetBounds { partition: partition?, known: message.known.map(decode_bounds) })
    }

    fn encode_reply(reply: Self::Reply, _: &mut Vec<Batch>) -> WireReply {
        WireReply::Bounds(encode_bounds(reply))
    }

    fn decode_reply(reply: WireReply, _: Vec<Batch>) -> Option<Self::Reply> {
        let WireReply::Bounds(bounds) = reply else { return None };
        Some(decode_bounds(bounds))
    }
}
