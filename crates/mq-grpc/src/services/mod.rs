//! The services: one file each, which converts requests, calls the broker, and converts the results back.
//!
//! `read`, `fetch_stream` and `produce_stream` are the streams of their services. Several services use `convert`
//! (partitions, offsets, timestamps), `describe`, `record`, and `cursor` (builds responses from records).

pub(crate) mod access;
pub(crate) mod admin;
pub(crate) mod cluster;
mod connections;
mod consume;
pub(crate) mod consumer;
mod convert;
mod cursor;
mod cuts;
pub(crate) mod deadline;
pub(crate) mod describe;
mod disks;
pub(crate) mod exchange;
mod fetch_stream;
pub(crate) mod group;
mod paced_requests;
mod produce_stream;
pub(crate) mod producer;
pub(crate) mod queue;
mod read;
mod readers;
mod record;
mod response_stream;
pub(crate) mod transaction;

use crate::status::rejection_status;
use crate::transport::calls::Call;
use mq_broker::api::Error;
use tonic::{Request, Status};

/// The status of a call that is not built yet.
fn unimplemented<T>(request: &Request<T>, what: &str) -> Status {
    rejection_status(&Call::of(request.extensions()).broker, &Error::Unimplemented { what: what.to_owned() })
}
