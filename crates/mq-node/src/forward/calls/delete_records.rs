//! Deletes a partition's oldest records. The reply is the new log start.

use crate::forward::call::{Attached, Codec, Request};
use crate::forward::codec::{decode_spec, encode_spec};
use crate::local::Local;
use crate::partition::{OffsetSpec, ResolvedPartition};
use mq_model::api::Error;
use mq_peer::wire::call;
use mq_types::{Offset, Term};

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

impl Request for DeleteRecords {
    type Reply = Offset;

    fn partition(&self) -> Option<&ResolvedPartition> {
        Some(&self.partition)
    }

    fn is_repeatable(&self) -> bool {
        self.validate_only
    }

    async fn serve(self, local: &Local, _: Term) -> Result<Self::Reply, Error> {
        local.reads.delete_records(&self.partition, self.before, self.validate_only).await
    }
}

impl Codec<call::DeleteRecords> for DeleteRecords {
    fn into_wire(self, _: &mut Attached) -> call::DeleteRecords {
        call::DeleteRecords { before: Some(encode_spec(self.before)), validate_only: self.validate_only }
    }

    fn from_wire(message: call::DeleteRecords, attached: Attached) -> Option<Self> {
        let before = decode_spec(message.before?)?;
        Some(DeleteRecords { partition: attached.partition?, before, validate_only: message.validate_only })
    }
}
