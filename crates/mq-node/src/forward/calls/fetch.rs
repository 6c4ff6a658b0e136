//! Reads batches at the leader.

use crate::forward::call::{Attached, Codec, Request};
use crate::forward::codec::{decode_bounds, encode_bounds};
use crate::forward::windows::Window;
use crate::local::Local;
use crate::partition::{Fetched, ResolvedPartition};
use mq_model::api::{Error, Isolation};
use mq_peer::wire::{call, response};
use mq_types::{Offset, Term};

/// Reads batches at the leader.
#[derive(Clone, Debug)]
pub(crate) struct Fetch {
    /// The partition.
    pub(crate) partition: ResolvedPartition,
    /// The first offset.
    pub(crate) from: i64,
    /// How much to read.
    pub(crate) bytes_max: usize,
    /// Whether to read only what is committed by its transaction.
    pub(crate) isolation: Isolation,
}

impl Request for Fetch {
    type Reply = Fetched;

    fn partition(&self) -> Option<&ResolvedPartition> {
        Some(&self.partition)
    }

    fn window(&self) -> Window {
        Window::Fetch
    }

    async fn serve(self, local: &Local, _: Term) -> Result<Self::Reply, Error> {
        local.reads.fetch_here(&self.partition, self.from, self.bytes_max, self.isolation).await
    }
}

impl Codec<call::Fetch> for Fetch {
    fn into_wire(self, _: &mut Attached) -> call::Fetch {
        let only_committed = self.isolation == Isolation::Committed;
        call::Fetch { from: self.from, bytes_max: self.bytes_max as u64, only_committed }
    }

    fn from_wire(message: call::Fetch, attached: Attached) -> Option<Self> {
        let (from, bytes_max) = (message.from, message.bytes_max.try_into().ok()?);
        let isolation = if message.only_committed { Isolation::Committed } else { Isolation::Uncommitted };
        Some(Fetch { partition: attached.partition?, from, bytes_max, isolation })
    }
}

impl Codec<response::Fetched> for Fetched {
    fn into_wire(self, attached: &mut Attached) -> response::Fetched {
        attached.batches = self.batches;
        response::Fetched { next_offset: self.next_offset.0, bounds: Some(encode_bounds(self.bounds)) }
    }

    fn from_wire(message: response::Fetched, attached: Attached) -> Option<Self> {
        let (batches, next_offset) = (attached.batches, Offset(message.next_offset));
        Some(Fetched { batches, next_offset, bounds: decode_bounds(message.bounds?) })
    }
}
