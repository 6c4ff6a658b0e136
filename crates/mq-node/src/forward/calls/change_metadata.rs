//! Changes the metadata. The reply comes with a revision that shows the change.

use crate::forward::call::{Attached, Codec, Request};
use crate::local::Local;
use mq_model::api::Error;
use mq_model::{api, controller};
use mq_peer::wire::response;
use mq_types::{Index, QuorumId, Term};

/// Changes the metadata. The reply comes with a revision that shows the change.
#[derive(Clone, Debug)]
pub struct ChangeMetadata(pub controller::Request);

impl Request for ChangeMetadata {
    type Reply = (controller::Reply, Index);

    async fn serve(self, local: &Local, _: Term) -> Result<Self::Reply, Error> {
        let reply =
            local.replicas.submit_and_wait(QuorumId::CONTROLLER, api::Request::Controller(self.0)).await?;
        // The engine publishes the image before it replies.
        Ok((reply.try_into()?, local.replicas.images.current().revision))
    }
}

impl Codec<Vec<u8>> for ChangeMetadata {
    fn into_wire(self, _: &mut Attached) -> Vec<u8> {
        self.0.encode().into()
    }

    fn from_wire(message: Vec<u8>, _: Attached) -> Option<Self> {
        controller::Request::decode(&message).ok().map(ChangeMetadata)
    }
}

impl Codec<response::Changed> for (controller::Reply, Index) {
    fn into_wire(self, _: &mut Attached) -> response::Changed {
        let (reply, revision) = self;
        response::Changed { reply: reply.encode().into(), revision: revision.0 }
    }

    fn from_wire(message: response::Changed, _: Attached) -> Option<Self> {
        Some((controller::Reply::decode(&message.reply).ok()?, Index(message.revision)))
    }
}
