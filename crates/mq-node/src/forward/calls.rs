//! The requests that one broker may have to send to another: a file for each, and a row in the table below.

mod append;
mod archive;
mod await_revision;
mod change_metadata;
mod check_store;
mod connections;
mod delete_records;
mod direct_reply;
mod fetch;
mod find_keys;
mod find_leader;
mod find_offset;
mod get_bounds;
mod group;
mod history;
mod last_ticks;
mod mark;
mod measure_disk;
mod queue;
mod read_copy;
mod report;
mod tails;
mod totals;
mod transfer_leader;

pub use archive::Archive;
pub(crate) use await_revision::AwaitRevision;
pub use change_metadata::ChangeMetadata;
pub(crate) use check_store::CheckStore;
pub(crate) use delete_records::DeleteRecords;
pub(crate) use fetch::Fetch;
pub use find_keys::FindKeys;
pub(crate) use find_leader::FindLeader;
pub(crate) use find_offset::FindOffset;
pub(crate) use get_bounds::GetBounds;
pub use group::Group;
pub use last_ticks::LastTicks;
pub use mark::Mark;
pub use measure_disk::MeasureDisk;
pub use queue::Queue;
pub(crate) use read_copy::{FindInCopy, ReadCopy};
pub use tails::Tails;
pub use transfer_leader::TransferLeader;

use super::call::{Attached, Call, Codec, Receiver, WireReply, WireRequest};
use crate::local::ReportRequest;
use crate::replicas::append::Append;
use mq_peer::wire::call::{Connections, DirectReply, History, Totals};

/// Implements [`Call`] and `dispatch` from rows of `type: request => reply`, which name variants in `forward.proto`.
/// Of two types that share a request, the first has a test after `if`.
macro_rules! calls {
    ($($call:ty: $request:ident $(if $guard:path)? => $reply:ident,)+) => {
        $(impl Call for $call {
            fn encode(self, attached: &mut Attached) -> WireRequest {
                WireRequest::$request(self.into_wire(attached))
            }

            fn encode_reply(reply: Self::Reply, attached: &mut Attached) -> WireReply {
                WireReply::$reply(reply.into_wire(attached))
            }

            fn decode_reply(reply: WireReply, attached: Attached) -> Option<Self::Reply> {
                let WireReply::$reply(message) = reply else { return None };
                Codec::from_wire(message, attached)
            }
        })+

        /// Decodes a request, and hands it to `receiver`. `None`: this broker does not understand the request.
        pub(super) async fn dispatch(request: WireRequest, attached: Attached, receiver: impl Receiver) -> Option<()> {
            match request {
                $(WireRequest::$request(message) $(if $guard(&message))? => {
                    receiver.start(<$call>::from_wire(message, attached)?).await;
                })+
            }
            Some(())
        }
    };
}

calls! {
    Append: Produce => Produced,
    Archive: Archive => Archive,
    AwaitRevision: AwaitRevision => Revision,
    ChangeMetadata: ChangeMetadata => Changed,
    CheckStore: CheckStore => StoreReport,
    Connections: Connections => Connections,
    DeleteRecords: DeleteRecords => DeletedBefore,
    DirectReply: DirectReply => HasAddress,
    Fetch: Fetch => Fetched,
    FindKeys: FindKeys => FoundKeys,
    FindLeader: FindLeader => Leader,
    FindOffset: FindOffset => Found,
    GetBounds: GetBounds => Bounds,
    Group: Group => Group,
    History: History => History,
    LastTicks: LastTicks => LastTicks,
    Mark: Mark => Marked,
    MeasureDisk: DiskUse => DiskUse,
    Queue: Queue => Queue,
    ReadCopy: ReadCopy if read_copy::is_for_batches => Copied,
    FindInCopy: ReadCopy => Found,
    ReportRequest: Report => Report,
    Tails: Tails => Tails,
    Totals: Totals => Totals,
    TransferLeader: TransferLeader => TransferredTo,
}

#[cfg(test)]
mod tests;
