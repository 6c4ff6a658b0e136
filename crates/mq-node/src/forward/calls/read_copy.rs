//! Reads any replica, whether it leads or not.

use crate::copy_reads::{CopyAnswer, CopyRead};
use crate::forward::call::{Call, WireReply, WireRequest};
use crate::forward::codec::{
    decode_bounds, decode_fetch, decode_found, encode_bounds, encode_fetch, encode_found,
};
use crate::forward::windows::Window;
use crate::local::Local;
use crate::partition::{Bounds, ResolvedPartition};
use mq_engine::api::Error;
use mq_log::ReadBatches;
use mq_peer::wire::call::read_copy::Read;
use mq_peer::wire::{call, response};
use mq_types::{Batch, Offset, Term};

/// Reads any replica, whether it leads or not.
#[derive(Clone, Debug)]
pub(crate) struct ReadCopy {
    /// The partition.
    pub(crate) partition: ResolvedPartition,
    /// The leader's bounds.
    pub(crate) bounds: Bounds,
    /// What to read.
    pub(crate) read: CopyRead,
}

impl Call for ReadCopy {
    type Reply = CopyAnswer;
    type Message = call::ReadCopy;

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
        local.reads.read_copy_here(&self.partition, self.bounds, self.read).await
    }

    fn encode(self, _: &mut Vec<Batch>) -> WireRequest {
        let (bounds, read) = (Some(encode_bounds(self.bounds)), Some(encode_read(self.read)));
        WireRequest::ReadCopy(call::ReadCopy { bounds, read })
    }

    fn decode(message: Self::Message, partition: Option<ResolvedPartition>, _: Vec<Batch>) -> Option<Self> {
        let (bounds, read) = (decode_bounds(message.bounds?), decode_read(message.read?)?);
        Some(ReadCopy { partition: partition?, bounds, read })
    }

    fn encode_reply(reply: Self::Reply, batches: &mut Vec<Batch>) -> WireReply {
        match reply {
            CopyAnswer::Found(found) => WireReply::Found(encode_found(found)),
            CopyAnswer::Batches(ReadBatches { batches: read, next_offset, appended_at_ms }) => {
                *batches = read;
                WireReply::Copied(response::Copied { next_offset: next_offset.0, appended_at_ms })
            }
        }
    }

    fn decode_reply(reply: WireReply, batches: Vec<Batch>) -> Option<Self::Reply> {
        match reply {
            WireReply::Found(found) => decode_found(found).map(CopyAnswer::Found),
            WireReply::Copied(response::Copied { next_offset, appended_at_ms })
                if appended_at_ms.len() == batches.len() =>
            {
                Some(CopyAnswer::Batches(ReadBatches {
                    batches,
                    next_offset: Offset(next_offset),
                    appended_at_ms,
                }))
            }
            _ => None,
        }
    }
}

fn encode_read(read: CopyRead) -> Read {
    match read {
        CopyRead::Batches { from, bytes_max, isolation } => {
            Read::Fetch(encode_fetch(from.as_i64(), bytes_max, isolation))
        }
        CopyRead::EntryAt(offset) => Read::EntryAt(offset.0),
        CopyRead::FirstSince { time_ms } => Read::FirstSinceMs(time_ms),
    }
}

fn decode_read(read: Read) -> Option<CopyRead> {
    Some(match read {
        Read::Fetch(fetch) => {
            let (from, bytes_max, isolation) = decode_fetch(fetch)?;
            CopyRead::Batches { from: Offset(from.try_into().ok()?), bytes_max, isolation }
        }
        Read::EntryAt(offset) => CopyRead::EntryAt(Offset(offset)),
        Read::FirstSinceMs(time_ms) => CopyRead::FirstSince { time_ms },
    })
}
