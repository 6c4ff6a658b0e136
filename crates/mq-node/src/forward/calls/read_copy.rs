//! Reads or searches any replica, whether it leads or not.

use crate::forward::call::{Attached, Codec, Request};
use crate::forward::calls::fetch::Fetch;
use crate::forward::codec::{decode_bounds, encode_bounds};
use crate::forward::windows::Window;
use crate::local::Local;
use crate::partition::{Bounds, FoundOffset, ResolvedPartition};
use crate::reads::copy_reads::CopySearch;
use mq_log::ReadBatches;
use mq_model::api::Error;
use mq_peer::wire::call::read_copy::Read;
use mq_peer::wire::{call, response};
use mq_types::{Offset, Term};

/// Reads batches from any replica.
#[derive(Clone, Debug)]
pub(crate) struct ReadCopy {
    /// The leader's bounds.
    pub(crate) bounds: Bounds,
    /// What to read.
    pub(crate) fetch: Fetch,
}

/// Looks up a record in any replica.
#[derive(Clone, Debug)]
pub(crate) struct FindInCopy {
    /// The partition.
    pub(crate) partition: ResolvedPartition,
    /// The leader's bounds.
    pub(crate) bounds: Bounds,
    /// What to look for.
    pub(crate) search: CopySearch,
}

/// Whether a message is a [`ReadCopy`], and no [`FindInCopy`].
pub(super) fn is_for_batches(message: &call::ReadCopy) -> bool {
    matches!(message.read, Some(Read::Fetch(_)))
}

impl Request for ReadCopy {
    type Reply = ReadBatches;

    fn partition(&self) -> Option<&ResolvedPartition> {
        Some(&self.fetch.partition)
    }

    fn window(&self) -> Window {
        Window::Fetch
    }

    async fn serve(self, local: &Local, _: Term) -> Result<Self::Reply, Error> {
        let Fetch { partition, from, bytes_max, isolation } = self.fetch;
        local
            .reads
            .read_copy(&partition, self.bounds, Offset(from.cast_unsigned()), bytes_max, isolation)
            .await
    }
}

impl Request for FindInCopy {
    type Reply = FoundOffset;

    fn partition(&self) -> Option<&ResolvedPartition> {
        Some(&self.partition)
    }

    fn window(&self) -> Window {
        Window::Fetch
    }

    async fn serve(self, local: &Local, _: Term) -> Result<Self::Reply, Error> {
        local.reads.find_in_copy(&self.partition, self.bounds, self.search).await
    }
}

impl Codec<call::ReadCopy> for ReadCopy {
    fn into_wire(self, attached: &mut Attached) -> call::ReadCopy {
        let read = Some(Read::Fetch(self.fetch.into_wire(attached)));
        call::ReadCopy { bounds: Some(encode_bounds(self.bounds)), read }
    }

    fn from_wire(message: call::ReadCopy, attached: Attached) -> Option<Self> {
        let Read::Fetch(fetch @ call::Fetch { from: 0.., .. }) = message.read? else { return None };
        Some(ReadCopy { bounds: decode_bounds(message.bounds?), fetch: Fetch::from_wire(fetch, attached)? })
    }
}

impl Codec<response::Copied> for ReadBatches {
    fn into_wire(self, attached: &mut Attached) -> response::Copied {
        attached.batches = self.batches;
        response::Copied { next_offset: self.next_offset.0, appended_at_ms: self.appended_at_ms }
    }

    fn from_wire(message: response::Copied, attached: Attached) -> Option<Self> {
        let (next_offset, appended_at_ms) = (Offset(message.next_offset), message.appended_at_ms);
        let batches = Some(attached.batches).filter(|batches| batches.len() == appended_at_ms.len())?;
        Some(ReadBatches { batches, next_offset, appended_at_ms })
    }
}

impl Codec<call::ReadCopy> for FindInCopy {
    fn into_wire(self, _: &mut Attached) -> call::ReadCopy {
        let read = match self.search {
            CopySearch::EntryAt(offset) => Read::EntryAt(offset.0),
            CopySearch::FirstSince { time_ms } => Read::FirstSinceMs(time_ms),
        };
        call::ReadCopy { bounds: Some(encode_bounds(self.bounds)), read: Some(read) }
    }

    fn from_wire(message: call::ReadCopy, attached: Attached) -> Option<Self> {
        let search = match message.read? {
            Read::EntryAt(offset) => CopySearch::EntryAt(Offset(offset)),
            Read::FirstSinceMs(time_ms) => CopySearch::FirstSince { time_ms },
            Read::Fetch(_) => return None,
        };
        Some(FindInCopy { partition: attached.partition?, bounds: decode_bounds(message.bounds?), search })
    }
}
