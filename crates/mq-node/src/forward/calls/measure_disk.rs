//! Asks a broker how full its disk is.

use crate::forward::call::{Call, WireReply, WireRequest};
use crate::forward::windows::Window;
use crate::local::Local;
use crate::partition::ResolvedPartition;
use mq_engine::api::Error;
use mq_peer::wire::response;
use mq_types::{Batch, Term};

/// Asks a broker how full its disk is.
#[derive(Clone, Debug)]
pub struct MeasureDisk;

impl Call for MeasureDisk {
    type Reply = response::DiskUse;
    type Message = bool;

    fn window(&self) -> Window {
        Window::Slow
    }

    fn is_repeatable(&self) -> bool {
        true
    }

    async fn serve(self, local: &Local, _: Term) -> Result<Self::Reply, Error> {
        local.disk_use().await
    }

    fn encode(self, _: &mut Vec<Batch>) -> WireRequest {
        WireRequest::DiskUse(true)
    }

    fn decode(_: Self::Message, _: Option<ResolvedPartition>, _: Vec<Batch>) -> Option<Self> {
        Some(MeasureDisk)
    }

    fn encode_reply(reply: Self::Reply, _: &mut Vec<Batch>) -> WireReply {
        WireReply::DiskUse(reply)
    }

    fn decode_reply(reply: WireReply, _: Vec<Batch>) -> Option<Self::Reply> {
        let WireReply::DiskUse(measured) = reply else { return None };
        Some(measured)
    }
}
