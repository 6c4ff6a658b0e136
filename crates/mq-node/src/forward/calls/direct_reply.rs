//! A direct reply for an AMQP client of the receiver. The reply says whether the client's address exists.

use crate::forward::call::{Call, WireReply, WireRequest};
use crate::forward::windows::Window;
use crate::local::Local;
use crate::partition::ResolvedPartition;
use mq_engine::api::Error;
use mq_peer::wire::call;
use mq_types::{Batch, Term};

impl Call for call::DirectReply {
    type Reply = bool;
    type Message = Self;

    fn window(&self) -> Window {
        Window::DirectReply(prost::Message::encoded_len(self))
    }

    fn is_repeatable(&self) -> bool {
        false
    }

    async fn serve(self, local: &Local, _: Term) -> Result<Self::Reply, Error> {
        Ok(local.services().is_some_and(|services| services.deliver_reply(self)))
    }

    fn encode(self, _: &mut Vec<Batch>) -> WireRequest {
        WireRequest::DirectReply(self)
    }

    fn decode(message: Self::Message, _: Option<ResolvedPartition>, _: Vec<Batch>) -> Option<Self> {
        Some(message)
    }

    fn encode_reply(reply: Self::Reply, _: &mut Vec<Batch>) -> WireReply {
        WireReply::HasAddress(reply)
    }

    fn decode_reply(reply: WireReply, _: Vec<Batch>) -> Option<Self::Reply> {
        let WireReply::HasAddress(exists) = reply else { return None };
        Some(exists)
    }
}
