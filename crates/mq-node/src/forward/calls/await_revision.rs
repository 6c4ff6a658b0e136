//! Waits until a broker's metadata is this new. The reply is the revision that it has.

use crate::forward::call::{Attached, Codec, Request};
use crate::local::Local;
use mq_model::api::Error;
use mq_types::{Index, QuorumId, Term};

/// A shard that has taken no inputs for so many ticks is not waited for. It would delay every change in the cluster.
const HUNG_TICKS_MIN: u32 = 40;

/// Waits until a broker's metadata is this new. The reply is the revision that it has.
#[derive(Clone, Debug)]
pub(crate) struct AwaitRevision(pub(crate) Index);

impl Request for AwaitRevision {
    type Reply = Index;

    fn is_repeatable(&self) -> bool {
        true
    }

    async fn serve(self, local: &Local, _: Term) -> Result<Self::Reply, Error> {
        if local.replicas.inboxes.of(QuorumId::CONTROLLER).waiting_ticks() < HUNG_TICKS_MIN {
            local.replicas.wait_for_image(|image| image.revision >= self.0).await;
        }
        Ok(local.replicas.images.current().revision)
    }
}

impl Codec<u64> for AwaitRevision {
    fn into_wire(self, _: &mut Attached) -> u64 {
        self.0.0
    }

    fn from_wire(message: u64, _: Attached) -> Option<Self> {
        Some(AwaitRevision(Index(message)))
    }
}
