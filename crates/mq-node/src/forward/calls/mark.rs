//! Ends a transaction in a partition, even if its topic is in the trash.

use crate::forward::call::{Call, WireReply, WireRequest};
use crate::forward::windows::Window;
use crate::local::Local;
use crate::partition::ResolvedPartition;
use mq_engine::api::Error;
use mq_engine::{api, groups};
use mq_peer::wire::call;
use mq_types::{Batch, QuorumId, Term};

/// Ends a transaction in a partition, even if its topic is in the trash.
#[derive(Clone, Debug)]
pub struct Mark {
    /// The partition's quorum.
    pub quorum: QuorumId,
    /// The marker to append.
    pub marker: groups::Marker,
}

impl Call for Mark {
    type Reply = ();
    type Message = call::Mark;

    fn window(&self) -> Window {
        Window::Slow
    }

    fn is_repeatable(&self) -> bool {
        self.marker.number != groups::Marker::OF_OPERATOR
    }

    fn quorum(&self) -> QuorumId {
        self.quorum
    }

    async fn serve(self, local: &Local, _: Term) -> Result<Self::Reply, Error> {
        let Mark { quorum, marker } = self;
        local.replicas.submit_and_wait(quorum, api::Request::Mark { quorum, marker }).await.map(drop)
    }

    fn encode(self, _: &mut Vec<Batch>) -> WireRequest {
        let groups::Marker { producer, number, is_commit } = self.marker;
        let groups::Producer { id: producer_id, epoch: producer_epoch } = producer;
        WireRequest::Mark(call::Mark {
            quorum: self.quorum.0,
            producer_id,
            producer_epoch,
            number,
            is_commit,
        })
    }

    fn decode(message: Self::Message, _: Option<ResolvedPartition>, _: Vec<Batch>) -> Option<Self> {
        let call::Mark { quorum, producer_id: id, producer_epoch: epoch, number, is_commit } = message;
        let marker = groups::Marker { producer: groups::Producer { id, epoch }, number, is_commit };
        Some(Mark { quorum: QuorumId(quorum), marker })
    }

    fn encode_reply((): Self::Reply, _: &mut Vec<Batch>) -> WireReply {
        WireReply::Marked(true)
    }

    fn decode_reply(reply: WireReply, _: Vec<Batch>) -> Option<Self::Reply> {
        matches!(reply, WireReply::Marked(_)).then_some(())
    }
}
