//! Deletes a partition's oldest records. The reply is the new log start.

use crate::forward::call::{Call, WireReply, WireRequest};
use crate::forward::codec::{decode_spec, encode_spec};
use crate::forward::windows::Window;
use crate::local::Local;
use crate::partition::{OffsetSpec, ResolvedPartition};
use mq_engine::api::Error;
use mq_peer::wire::call;
use mq_types::{Batch, Offset, Term};

/// Deletes a partition's oldest records. The reply is the new log start.
#[derive(Clone, Debug)]
pub(crate) struct DeleteRecords {
    /// The partition.
    pub(crate) partition: ResolvedPartition,
    /// The new log start.
    pub(crate) before: OffsetSpec,
    /// Only check the request.
    pub(crate) validate_only: bool,
}

impl Call for DeleteRecords {
    type Reply = Offset;
    type Message = call::DeleteRecords;

    fn partition(&self) -> Option<&ResolvedPartition> {
        Some(&self.partition)
    }

    fn window(&self) -> Window {
        Window::Slow
    }

    fn is_repeatable(&self) -> bool {
        self.validate_only
    }

    async fn serve(self, local: &Local, _: Term) -> Result<Self::Reply, Error> {
        local.reads.delete_records(&self.partition, self.before, self.validate_only).await
    }

    fn encode(self, _: &mut Vec<Batch>) -> WireRequest {
        let (before, validate_only) = (Some(encode_spec(self.before)), self.validate_only);
        WireRequest::DeleteRecords(call::DeleteRecords { before, validate_only })
    }

    fn decode(message: Self::Message, partition: Option<ResolvedPartition>, _: Vec<Batch>) -> Option<Self> {
        let before = decode_spec(message.before?)?;
        Some(DeleteRecords { partition: partition?, before, validate_only: message.validate_only })
    }

    fn encode_reply(reply: Self::Reply, _: &mut Vec<Batch>) -> WireReply {
        WireReply::DeletedBefore(reply.0)
    }

    fn decode_reply(reply: WireReply, _: Vec<Batch>) -> Option<Self::Reply> {
        let WireReply::DeletedBefore(offset) = reply else { return None };
        Some(Offset(offset))
    }
}
