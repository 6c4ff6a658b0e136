//! Makes another replica the leader. The reply is that replica's broker.

use crate::forward::call::{Call, WireReply, WireRequest};
use crate::forward::windows::Window;
use crate::local::Local;
use crate::partition::ResolvedPartition;
use mq_engine::api;
use mq_engine::api::Error;
use mq_peer::wire::call;
use mq_types::{Batch, BrokerId, Term};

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

impl Call for TransferLeader {
    type Reply = BrokerId;
    type Message = call::TransferLeader;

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
        let (quorum, TransferLeader { to, validate_only, .. }) = (self.partition.quorum, self);
        match local
            .replicas
            .submit_and_wait(quorum, api::Request::TransferLeader { quorum, to, validate_only })
            .await?
        {
            api::Reply::Transferred { leader } => Ok(leader),
            _ => Err(Error::WRONG_REPLY),
        }
    }

    fn encode(self, _: &mut Vec<Batch>) -> WireRequest {
        let to = self.to.map(|broker| broker.0);
        WireRequest::TransferLeader(call::TransferLeader { to, validate_only: self.validate_only })
    }

    fn decode(message: Self::Message, partition: Option<ResolvedPartition>, _: Vec<Batch>) -> Option<Self> {
        let call::TransferLeader { to, validate_only } = message;
        Some(TransferLeader { partition: partition?, to: to.map(BrokerId), validate_only })
    }

    fn encode_reply(reply: Self::Reply, _: &mut Vec<Batch>) -> WireReply {
        WireReply::TransferredTo(reply.0)
    }

    fn decode_reply(reply: WireReply, _: Vec<Batch>) -> Option<Self::Reply> {
        let WireReply::TransferredTo(broker) = reply else { return None };
        Some(BrokerId(broker))
    }
}
