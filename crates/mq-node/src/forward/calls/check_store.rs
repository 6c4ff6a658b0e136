//! Asks a broker how its store stands.

use crate::forward::call::{Attached, Codec, Request};
use crate::local::Local;
use mq_model::api::Error;
use mq_peer::wire::response::StoreReport;
use mq_types::Term;
use prost::Message;

#[derive(Clone, Copy, Debug)]
pub(crate) struct CheckStore {
    /// Whether the broker tries its store now, and reports only that problem.
    pub(crate) looks: bool,
}

impl CheckStore {
    pub(crate) async fn report(self, local: &Local) -> StoreReport {
        let (problem, waiting_bytes) = match self.looks {
            true => (local.stores.look(&local.replicas.inboxes).await.err(), 0),
            false => local.stores.problem_and_waiting_bytes(&local.replicas.views),
        };
        StoreReport {
            problem: problem.unwrap_or_default(),
            waiting_bytes,
            status: local.stores.status.lock().encode_to_vec(),
        }
    }
}

impl Request for CheckStore {
    type Reply = StoreReport;

    fn is_repeatable(&self) -> bool {
        true
    }

    async fn serve(self, local: &Local, _: Term) -> Result<Self::Reply, Error> {
        Ok(self.report(local).await)
    }
}

impl Codec<bool> for CheckStore {
    fn into_wire(self, _: &mut Attached) -> bool {
        self.looks
    }

    fn from_wire(looks: bool, _: Attached) -> Option<Self> {
        Some(CheckStore { looks })
    }
}
