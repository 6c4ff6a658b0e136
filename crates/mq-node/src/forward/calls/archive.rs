//! A step of a backup or a restore, for the leader of a partition.

use crate::forward::call::{Attached, Codec, Request};
use crate::forward::windows::Window;
use crate::local::Local;
use mq_model::api::{self, Error};
use mq_model::archive;
use mq_peer::wire::call;
use mq_types::{QuorumId, Term};
use std::time::Duration;
use tokio::time::Instant;

/// The time that the slowest supported store needs to download and upload an object of the default size.
const TRANSFER_TIME_MAX: Duration = Duration::from_secs(600);

/// A step of a backup or a restore. The partition's topic need not be live.
#[derive(Clone, Debug)]
pub struct Archive {
    /// The partition's quorum.
    pub quorum: QuorumId,
    /// The step.
    pub request: archive::Request,
}

impl Archive {
    fn is_transfer(&self) -> bool {
        matches!(self.request, archive::Request::Transfer(_))
    }
}

impl Request for Archive {
    type Reply = archive::Reply;

    fn is_repeatable(&self) -> bool {
        true
    }

    fn quorum(&self) -> QuorumId {
        self.quorum
    }

    /// A stopping broker must not wait for the store.
    fn window(&self) -> Window {
        if self.is_transfer() { Window::Poll } else { Window::Slow }
    }

    fn reply_deadline(&self) -> Option<Instant> {
        self.is_transfer().then(|| Instant::now() + TRANSFER_TIME_MAX)
    }

    fn reply_bytes(reply: &Self::Reply) -> Option<usize> {
        Some(reply.encoded_len())
    }

    async fn serve(self, local: &Local, _: Term) -> Result<Self::Reply, Error> {
        let Archive { quorum, request } = self;
        if let archive::Request::Transfer(transfer) = request {
            let transferred = crate::archive::transfer(local, quorum, *transfer).await?;
            return Ok(archive::Reply::Transferred(Box::new(transferred)));
        }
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
