//! Changes the metadata. The reply comes with a revision that shows the change.

use crate::forward::call::{Call, WireReply, WireRequest};
use crate::forward::windows::Window;
use crate::local::Local;
use crate::partition::ResolvedPartition;
use mq_engine::api::Error;
use mq_engine::{api, controller};
use mq_peer::wire::response;
use mq_types::{Batch, Index, QuorumId, Term};

/// Changes the metadata. The reply comes with a revision that shows the change.
#[derive(Clone, Debug)]
pub struct ChangeMetadata(pub controller::Request);

impl Call for ChangeMetadata {
    type Reply = (controller::Reply, Index);
    type Message = Vec<u8>;

    fn window(&self) -> Window {
        Window::Slow
    }

    fn is_repeatable(&self) -> bool {
        false
    }

    async fn serve(self, local: &Local, _: Term) -> Result<Self::Reply, Error> {
        let reply =
            local.replicas.submit_and_wait(QuorumId::CONTROLLER, api::Request::Controller(self.0)).await?;
        // The engine publishes the image before it replies.
        Ok((reply.try_into()?, local.replicas.images.current().revision))
    }

    fn encode(self, _: &mut Vec<Batch>) -> WireRequest {
        WireRequest::ChangeMetadata(self.0.encode().into())
    }

    fn decode(message: Self::Message, _: Option<ResolvedPartition>, _: Vec<Batch>) -> Option<Self> {
        controller::Request::decode(&message).ok().map(ChangeMetadata)
    }

    fn encode_reply(reply: Self::Reply, _: &mut Vec<Batch>) -> WireReply {
        let (reply, revision) = reply;
        WireReply::Changed(response::Changed { reply: reply.encode().into(), revision: revision.0 })
    }

    fn decode_reply(reply: WireReply, _: Vec<Batch>) -> Option<Self::Reply> {
        let WireReply::Changed(changed) = reply else { return None };
        Some((controller::Reply::decode(&changed.reply).ok()?, Index(changed.revision)))
    }
}
