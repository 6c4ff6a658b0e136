//! Reads batches at the leader.

use crate::forward::call::{Call, WireReply, WireRequest};
use crate::forward::codec::{decode_bounds, decode_fetch, encode_bounds, encode_fetch};
use crate::forward::windows::Window;
use crate::local::Local;
use crate::partition::{Bounds, Fetched, ResolvedPartition};
use mq_engine::api::Error;
use mq_engine::fetch::Isolation;
use mq_peer::wire::{call, response};
use mq_types::{Batch, Offset, Term};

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

impl Call for Fetch {
    type Reply = Fetched;
    type Message = call::Fetch;

    fn partition(&self) -> Option<&ResolvedPartition> {
        Some(&self.partition)
    }

    fn window(&self) -> Window {
        Window::Fetch
    }

    fn is_repeatable(&self) -> bool {
        true
    }

    async fn serve(self, local: &Local, _: Term) -> Result<Self::Reply, Error> {
        local.reads.fetch_here(&self.partition, self.from, self.bytes_max, self.isolation).await
    }

    fn encode(self, _: &mut Vec<Batch>) -> WireRequest {
        WireRequest::Fetch(encode_fetch(self.from, self.bytes_max, self.isolation))
    }

    fn decode(message: Self::Message, partition: Option<ResolvedPartition>, _: Vec<Batch>) -> Option<Self> {
        let (from, bytes_max, isolation) = decode_fetch(message)?;
        Some(Fetch { partition: partition?, from, bytes_max, isolation })
    }

    fn encode_reply(reply: Self::Reply, batches: &mut Vec<Batch>) -> WireReply {
        let Fetched { next_offset, term, log_start, high_watermark, last_stable, .. } = reply;
        *batches = reply.batches;
        let bounds = Some(encode_bounds(Bounds { log_start, high_watermark, last_stable, term }));
        WireReply::Fetched(response::Fetched { next_offset: next_offset.0, bounds })
    }

    fn decode_reply(reply: WireReply, batches: Vec<Batch>) -> Option<Self::Reply> {
        let WireReply::Fetched(fetched) = reply else { return None };
        let Bounds { log_start, high_watermark, last_stable, term } = decode_bounds(fetched.bounds?);
        let next_offset = Offset(fetched.next_offset);
        Some(Fetched { batches, next_offset, term, log_start, high_watermark, last_stable })
    }
}
