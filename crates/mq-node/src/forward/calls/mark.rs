//! Ends a transaction in a partition, even if its topic is in the trash.

use crate::forward::call::{Attached, Codec, Request};
use crate::local::Local;
use mq_model::api::Error;
use mq_model::{api, groups};
use mq_peer::wire::call;
use mq_types::{QuorumId, Term};

/// Ends a transaction in a partition, even if its topic is in the trash.
#[derive(Clone, Debug)]
pub struct Mark {
    /// The partition's quorum.
    pub quorum: QuorumId,
    /// The marker to append.
    pub marker: groups::Marker,
}

impl Request for Mark {
    type Reply = ();

    fn is_repeatable(&self) -> bool {
        self.marker.number != groups::Marker::OF_OPERATOR
    }

    fn quorum(&self) -> QuorumId {
        self.quorum
    }

    async fn serve(self, local: &Local, _: Term) -> Result<Self::Reply, Error> {
        let Mark { quorum, marker } = self;
        local.replicas.submit_and_wait(quorum, api::Request::Mark { quorum, marker }).await.map(drop)
    }
}

impl Codec<call::Mark> for Mark {
    fn into_wire(self, _: &mut Attached) -> call::Mark {
        let groups::Marker { producer, number, is_commit } = self.marker;
        let groups::Producer { id: producer_id, epoch: producer_epoch } = producer;
        call::Mark { quorum: self.quorum.0, producer_id, producer_epoch, number, is_commit }
    }

    fn from_wire(message: call::Mark, _: Attached) -> Option<Self> {
        let call::Mark { quorum, producer_id: id, producer_epoch: epoch, number, is_commit } = message;
        let marker = groups::Marker { producer: groups::Producer { id, epoch }, number, is_commit };
        Some(Mark { quorum: QuorumId(quorum), marker })
    }
}

impl Codec<bool> for () {
    fn into_wire(self, _: &mut Attached) -> bool {
        true
    }

    fn from_wire(_: bool, _: Attached) -> Option<Self> {
        Some(())
    }
}
