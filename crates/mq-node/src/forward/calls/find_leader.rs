//! Asks a replica who leads its quorum.

use crate::forward::call::{Attached, Codec, Request};
use crate::forward::leader::Leader;
use crate::forward::windows::Window;
use crate::local::Local;
use crate::refusals::NO_LEADER;
use mq_model::api::Error;
use mq_peer::wire::response;
use mq_types::{BrokerId, QuorumId, Term};

/// Asks a replica who leads its quorum.
#[derive(Clone, Debug)]
pub(crate) struct FindLeader(pub(crate) QuorumId);

impl Request for FindLeader {
    type Reply = Leader;

    fn window(&self) -> Window {
        Window::Quick
    }

    async fn serve(self, local: &Local, _: Term) -> Result<Self::Reply, Error> {
        local.replicas.views.view(self.0).as_ref().and_then(Leader::of).ok_or(NO_LEADER)
    }
}

impl Codec<u64> for FindLeader {
    fn into_wire(self, _: &mut Attached) -> u64 {
        self.0.0
    }

    fn from_wire(message: u64, _: Attached) -> Option<Self> {
        Some(FindLeader(QuorumId(message)))
    }
}

impl Codec<response::Leader> for Leader {
    fn into_wire(self, _: &mut Attached) -> response::Leader {
        response::Leader { broker: self.broker.0, term: self.term.0 }
    }

    fn from_wire(message: response::Leader, _: Attached) -> Option<Self> {
        Some(Leader { broker: BrokerId(message.broker), term: Term(message.term) })
    }
}
