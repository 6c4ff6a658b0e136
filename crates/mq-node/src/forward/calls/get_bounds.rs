//! Asks the leader where a partition begins and ends.

use crate::forward::call::{Attached, Codec, Request};
use crate::forward::codec::{decode_bounds, encode_bounds};
use crate::forward::windows::Window;
use crate::local::Local;
use crate::partition::{Bounds, ResolvedPartition};
use mq_model::api::Error;
use mq_peer::wire::{self, call};
use mq_types::Term;

/// Asks the leader where a partition begins and ends.
#[derive(Clone, Debug)]
pub(crate) struct GetBounds {
    /// The partition.
    pub(crate) partition: ResolvedPartition,
    /// If set, the call is a long poll for other bounds than these.
    pub(crate) known: Option<Bounds>,
}

impl Request for GetBounds {
    type Reply = Bounds;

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
}

impl Codec<call::GetBounds> for GetBounds {
    fn into_wire(self, _: &mut Attached) -> call::GetBounds {
        call::GetBounds { known: self.known.map(encode_bounds) }
    }

    fn from_wire(message: call::GetBounds, attached: Attached) -> Option<Self> {
        Some(GetBounds { partition: attached.partition?, known: message.known.map(decode_bounds) })
    }
}

impl Codec<wire::Bounds> for Bounds {
    fn into_wire(self, _: &mut Attached) -> wire::Bounds {
        encode_bounds(self)
    }

    fn from_wire(message: wire::Bounds, _: Attached) -> Option<Self> {
        Some(decode_bounds(message))
    }
}
