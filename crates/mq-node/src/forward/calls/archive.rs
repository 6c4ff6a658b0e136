//! A step of a backup or a restore, for the leader of a partition.

use crate::forward::call::{Attached, Codec, Request};
use crate::local::Local;
use mq_model::api::{self, Error};
use mq_model::archive;
use mq_peer::wire::call;
use mq_types::{QuorumId, Term};

/// A step of a backup or a restore. The partition's topic need not be live.
#[derive(Clone, Debug)]
pub struct Archive {
    /// The partition's quorum.
    pub quorum: QuorumId,
    /// The step.
    pub request: archive::Request,
}

impl Request for Archive {
    type Reply = archive::Reply;

    fn is_repeatable(&self) -> bool {
        true
    }

    fn quorum(&self) -> QuorumId {
        self.quorum
    }

    fn reply_bytes(reply: &Self::Reply) -> Option<usize> {
        Some(reply.encoded_len())
    }

    async fn serve(self, local: &Local, _: Term) -> Result<Self::Reply, Error> {
        let Archive { quorum, request } = self;
        local.replicas.submit_and_wait(quorum, api::Request::Archive { quorum, request }).await?.try_into()
    }
}

impl Codec<call::Archive> for Archive {
    fn into_wire(self, _: &mut Attached) -> call::Archive {
        call::Archive { quorum: self.quorum.0, request: self.request.into_bytes() }
    }

    fn from_wire(message: call::Archive, _: Attached) -> Option<Self> {
        Some(Archive {
            quorum: QuorumId(message.quorum),
            request: archive::Request::from_bytes(message.request.into())?,
        })
    }
}

impl Codec<Vec<u8>> for archive::Reply {
    fn into_wire(self, _: &mut Attached) -> Vec<u8> {
        self.into_bytes()
    }

    fn from_wire(message: Vec<u8>, _: Attached) -> Option<Self> {
        archive::Reply::from_bytes(message.into())
    }
}
