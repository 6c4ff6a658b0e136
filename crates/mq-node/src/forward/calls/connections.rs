//! Selects connections of the receiver's clients, and may close them.

use crate::forward::call::Request;
use crate::local::Local;
use crate::refusals::NO_LEADER;
use mq_model::api::Error;
use mq_peer::wire::{call, response};
use mq_types::Term;

impl Request for call::Connections {
    type Reply = response::Connections;

    fn is_repeatable(&self) -> bool {
        self.close_reason.is_none()
    }

    async fn serve(self, local: &Local, _: Term) -> Result<Self::Reply, Error> {
        Ok(local.services().ok_or(NO_LEADER)?.connections(&self))
    }
}
