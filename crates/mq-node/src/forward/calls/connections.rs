//! Selects connections of the receiver's clients, and may close them.

use crate::forward::call::{Call, WireReply, WireRequest};
use crate::forward::windows::Window;
use crate::local::Local;
use crate::partition::ResolvedPartition;
use crate::refusals::NO_LEADER;
use mq_engine::api::Error;
use mq_peer::wire::{call, response};
use mq_types::{Batch, Term};

impl Call for call::Connections {
    type Reply = response::Connections;
    type Message = Self;

    fn window(&self) -> Window {
        Window::Slow
    }

    fn is_repeatable(&self) -> bool {
        self.close_reason.is_none()
    }

    async fn serve(self, local: &Local, _: Term) -> Result<Self::Reply, Error> {
        Ok(local.services().ok_or(NO_LEADER)?.connections(&self))
    }

    fn encode(self, _: &mut Vec<Batch>) -> WireRequest {
        WireRequest::Connections(self)
    }

    fn decode(message: Self::Message, _: Option<ResolvedPartition>, _: Vec<Batch>) -> Option<Self> {
        Some(message)
    }

    fn encode_reply(reply: Self::Reply, _: &mut Vec<Batch>) -> WireReply {
        WireReply::Connections(reply)
    }

    fn decode_reply(reply: WireReply, _: Vec<Batch>) -> Option<Self::Reply> {
        let WireReply::Connections(selected) = reply else { return None };
        Some(selected)
    }
}
