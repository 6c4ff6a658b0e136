//! A request to the leader of a queue's partition.

use crate::forward::call::{Attached, Codec, Request};
use crate::forward::windows::Window;
use crate::local::Local;
use crate::partition::ResolvedPartition;
use crate::replicas::queue_requests::request_bytes;
use mq_model::api::Error;
use mq_model::queues;
use mq_types::Term;
use std::time::Duration;

/// A request to the leader of a queue's partition.
#[derive(Clone, Debug)]
pub struct Queue {
    /// The partition.
    pub partition: ResolvedPartition,
    /// The request.
    pub request: queues::Request,
}

impl Request for Queue {
    type Reply = queues::Reply;

    fn partition(&self) -> Option<&ResolvedPartition> {
        Some(&self.partition)
    }

    fn window(&self) -> Window {
        if self.request.is_poll() {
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
            .is_poll()
            .then_some((Duration::ZERO, "the leader was replaced before it answered a pull"))
    }

    fn serve(self, local: &Local, _: Term) -> impl Future<Output = Result<Self::Reply, Error>> + Send {
        // No `async fn`, which would hold the request for as long as an idle consumer waits.
        local.queues.call(&self.partition, self.request)
    }
}

impl Codec<Vec<u8>> for Queue {
    fn into_wire(self, _: &mut Attached) -> Vec<u8> {
        prost::Message::encode_to_vec(&self.request)
    }

    fn from_wire(message: Vec<u8>, attached: Attached) -> Option<Self> {
        Some(Queue { partition: attached.partition?, request: prost::Message::decode(&*message).ok()? })
    }
}

impl Codec<Vec<u8>> for queues::Reply {
    fn into_wire(self, _: &mut Attached) -> Vec<u8> {
        self.into_bytes()
    }

    fn from_wire(message: Vec<u8>, _: Attached) -> Option<Self> {
        queues::Reply::from_bytes(&message)
    }
}
