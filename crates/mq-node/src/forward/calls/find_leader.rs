//! Asks a replica who leads its quorum.

use crate::forward::call::{Call, WireReply, WireRequest};
use crate::forward::leader::Leader;
use crate::forward::windows::Window;
use crate::local::Local;
use crate::partition::ResolvedPartition;
use crate::refusals::NO_LEADER;
use mq_engine::api::Error;
use mq_peer::wire::response;
use mq_types::{Batch, BrokerId, QuorumId, Term};

/// Asks a replica who leads its quorum.
#[derive(Clone, Debug)]
pub(crate) struct FindLeader(pub(crate) QuorumId);

impl Call for FindLeader {
    type Reply = Leader;
    type Message = u64;

    fn window(&self) -> Window {
        Window::Quick
    }

    fn is_repeatable(&self) -> bool {
        true
    }

    async fn serve(self, local: &Local, _: Term) -> Result<Self::Reply, Error> {
        local.replicas.views.view(self.0).as_ref().and_then(Leader::of).ok_or(NO_LEADER)
    }

    fn encode(self, _: &mut Vec<Batch>) -> WireRequest {
        WireRequest::FindLeader(self.0.0)
    }

    fn decode(message: Self::Message, _: Option<ResolvedPartition>, _: Vec<Batch>) -> Option<Self> {
        Some(FindLeader(QuorumId(message)))
    }

    fn encode_reply(reply: Self::Reply, _: &mut Vec<Batch>) -> WireReply {
        WireReply::Leader(response::Leader { broker: reply.broker.0, term: reply.term.0 })
    }

    fn decode_reply(reply: WireReply, _: Vec<Batch>) -> Option<Self::Reply> {
        let WireReply::Leader(leader) = reply else { return None };
        Some(Leader { broker: BrokerId(leader.broker), term: Term(leader.term) })
    }
}
