//! Waits until a broker's metadata is this new. The reply is the revision that it has.

use crate::forward::call::{Call, WireReply, WireRequest};
use crate::forward::windows::Window;
use crate::local::Local;
use crate::partition::ResolvedPartition;
use mq_engine::api::Error;
use mq_types::{Batch, Index, Term};

/// Waits until a broker's metadata is this new. The reply is the revision that it has.
#[derive(Clone, Debug)]
pub(crate) struct AwaitRevision(pub(crate) Index);

impl Call for AwaitRevision {
    type Reply = Index;
    type Message = u64;

    fn window(&self) -> Window {
        Window::Slow
    }

    fn is_repeatable(&self) -> bool {
        true
    }

    async fn serve(self, local: &Local, _: Term) -> Result<Self::Reply, Error> {
        local.replicas.wait_for_image(|image| image.revision >= self.0).await;
        Ok(local.replicas.images.current().revision)
    }

    fn encode(self, _: &mut Vec<Batch>) -> WireRequest {
        WireRequest::AwaitRevision(self.0.0)
    }

    fn decode(message: Self::Message, _: Option<ResolvedPartition>, _: Vec<Batch>) -> Option<Self> {
        Some(AwaitRevision(Index(message)))
    }

    fn encode_reply(reply: Self::Reply, _: &mut Vec<Batch>) -> WireReply {
        WireReply::Revision(reply.0)
    }

    fn decode_reply(reply: WireReply, _: Vec<Batch>) -> Option<Self::Reply> {
        let WireReply::Revision(revision) = reply else { return None };
        Some(Index(revision))
    }
}
