//! Makes another replica the leader. The reply is that replica's broker.

use crate::forward::call::{Attached, Codec, Request};
use crate::local::Local;
use crate::partition::ResolvedPartition;
use mq_model::api::{self, Error};
use mq_peer::wire::call;
use mq_types::{BrokerId, Term};

/// Makes another replica the leader. The reply is that replica's broker.
#[derive(Clone, Debug)]
pub struct TransferLeader {
    /// The partition.
    pub partition: ResolvedPartition,
    /// `None`: the best of the other replicas.
    pub to: Option<BrokerId>,
    /// Only check the request.
    pub validate_only: bool,
}

impl Request for TransferLeader {
    type Reply = BrokerId;

    fn partition(&self) -> Option<&ResolvedPartition> {
        Some(&self.partition)
    }

    fn is_repeatable(&self) -> bool {
        self.validate_only
    }

    async fn serve(self, local: &Local, _: Term) -> Result<Self::Reply, Error> {
        let (quorum, TransferLeader { to, validate_only, .. }) = (self.partition.quorum, self);
        let request = api::Request::TransferLeader { quorum, to, validate_only };
        match local.replicas.submit_and_wait(quorum, request).await? {
            api::Reply::Transferred { leader } => Ok(leader),
            _ => Err(Error::WRONG_REPLY),
        }
    }
}

impl Codec<call::TransferLeader> for TransferLeader {
    fn into_wire(self, _: &mut Attached) -> call::TransferLeader {
        call::TransferLeader { to: self.to.map(|broker| broker.0), validate_only: self.validate_only }
    }

    fn from_wire(message: call::TransferLeader, attached: Attached) -> Option<Self> {
        let call::TransferLeader { to, validate_only } = message;
        Some(TransferLeader { partition: attached.partition?, to: to.map(BrokerId), validate_only })
    }
}
