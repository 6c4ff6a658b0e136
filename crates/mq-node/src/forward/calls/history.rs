//! Asks a broker for its samples.

use crate::forward::call::Request;
use crate::local::Local;
use crate::refusals::NO_LEADER;
use mq_model::api::Error;
use mq_peer::wire::{call, response};
use mq_types::Term;
use prost::Message;

impl Request for call::History {
    type Reply = response::History;

    fn is_repeatable(&self) -> bool {
        true
    }

    fn reply_bytes(reply: &Self::Reply) -> Option<usize> {
        Some(reply.encoded_len())
    }

    async fn serve(self, local: &Local, _: Term) -> Result<Self::Reply, Error> {
        Ok(local.services().ok_or(NO_LEADER)?.history(&self))
    }
}
