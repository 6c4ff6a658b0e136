//! A request to the leader of a queue's partition.

use crate::forward::call::{Call, WireReply, WireRequest};
use crate::forward::windows::Window;
use crate::local::Local;
use crate::partition::ResolvedPartition;
use crate::queue_requests::request_bytes;
use mq_engine::api::Error;
use mq_engine::queues;
use mq_types::{Batch, Term};
use std::time::Duration;

/// A request to the leader of a queue's partition.
#[derive(Clone, Debug)]
pub struct Queue {
    /// The partition.
    pub partition: ResolvedPartition,
    /// The request.
    pub request: queues::Request,
}

impl Call for Queue {
    type Reply = queues::Reply;
    type Message = Vec<u8>;

    fn partition(&self) -> Option<&ResolvedPartition> {
        Some(&self.partition)
    }

    fn window(&self) -> Window {
        if self.request.is_pull() {
            Window::Poll
        } else {
            Window::GroupChange(request_bytes(&self.request, u32::MAX))
        }
    }

    fn is_repeatable(&self) -> bool {
        self.request.is_repeatable()
    }

    fn wait_for_replaced(&self) -> Option<(Duration, &'static str)> {
        self.request
            .is_pull()
            .then_some((Duration::ZERO, "the leader was replaced before it answered a pull"))
    }

    fn serve(self, local: &Local, _: Term) -> impl Future<Output = Result<Self::Reply, Error>> + Send {
        // No `async fn`, which would hold the request for as long as an idle consumer waits.
        local.queues.call(&self.partition, self.request)
    }

    fn encode(self, _: &mut Vec<Batch>) -> WireRequest {
        WireRequest::Queue(prost::Message::encode_to_vec(&self.request))
    }

    fn decode(message: Self::Message, partition: Option<ResolvedPartition>, _: Vec<Batch>) -> Option<Self> {
        Some(Queue { partition: partition?, request: prost::Message::decode(&*message).ok()? })
    }

    fn encode_reply(reply: Self::Reply, _: &mut Vec<Batch>) -> WireReply {
        WireReply::Queue(reply.into_bytes())
    }

    fn decode_reply(reply: WireReply, _: Vec<Batch>) -> Option<Self::Reply> {
        let WireReply::Queue(bytes) = reply else { return None };
        queues::Reply::from_bytes(&bytes)
    }
}
