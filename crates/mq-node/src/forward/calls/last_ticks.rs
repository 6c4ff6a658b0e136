//! Asks the leader of a partition for the last ticks of some recurring schedules.

use crate::forward::call::{Attached, Codec, Request};
use crate::local::Local;
use crate::partition::ResolvedPartition;
use mq_model::api::{self, Error};
use mq_model::schedules::LastTick;
use mq_model::store::partition::TickTable;
use mq_peer::wire::call;
use mq_types::Term;
use prost::Message;

/// See [`api::Request::LastTicks`].
#[derive(Clone, Debug)]
pub struct LastTicks {
    /// The partition.
    pub partition: ResolvedPartition,
    /// The names of the schedules.
    pub schedules: Vec<String>,
}

impl Request for LastTicks {
    type Reply = Vec<LastTick>;

    fn partition(&self) -> Option<&ResolvedPartition> {
        Some(&self.partition)
    }

    fn is_repeatable(&self) -> bool {
        true
    }

    async fn serve(self, local: &Local, _: Term) -> Result<Self::Reply, Error> {
        let quorum = self.partition.quorum;
        let request = api::Request::LastTicks { quorum, schedules: self.schedules };
        local.replicas.submit_and_wait(quorum, request).await?.try_into()
    }
}

impl Codec<call::LastTicks> for LastTicks {
    fn into_wire(self, _: &mut Attached) -> call::LastTicks {
        call::LastTicks { schedules: self.schedules }
    }

    fn from_wire(message: call::LastTicks, attached: Attached) -> Option<Self> {
        Some(LastTicks { partition: attached.partition?, schedules: message.schedules })
    }
}

impl Codec<Vec<u8>> for Vec<LastTick> {
    fn into_wire(self, _: &mut Attached) -> Vec<u8> {
        TickTable { ticks: self, announced: None }.encode_to_vec()
    }

    fn from_wire(message: Vec<u8>, _: Attached) -> Option<Self> {
        Some(TickTable::decode(&*message).ok()?.ticks)
    }
}
