//! Asks a broker how full its disk is.

use crate::forward::call::{Attached, Codec, Request};
use crate::local::Local;
use mq_model::api::Error;
use mq_peer::wire::response;
use mq_types::Term;

/// Asks a broker how full its disk is.
#[derive(Clone, Debug)]
pub struct MeasureDisk;

impl Request for MeasureDisk {
    type Reply = response::DiskUse;

    fn is_repeatable(&self) -> bool {
        true
    }

    async fn serve(self, local: &Local, _: Term) -> Result<Self::Reply, Error> {
        local.disk_use().await
    }
}

impl Codec<bool> for MeasureDisk {
    fn into_wire(self, _: &mut Attached) -> bool {
        true
    }

    fn from_wire(_: bool, _: Attached) -> Option<Self> {
        Some(MeasureDisk)
    }
}
