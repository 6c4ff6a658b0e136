//! What backups and restores ask of a partition's leader. The types are their own wire format.

use super::{Reply, Request};
use crate::store::archive::{Reply as ReplyWire, Request as RequestWire};
use bytes::Bytes;
use prost::Message;

impl Request {
    /// The request as it is forwarded to another broker.
    pub fn into_bytes(self) -> Vec<u8> {
        RequestWire { request: Some(self) }.encode_to_vec()
    }

    /// `None`: the bytes are not a request that this version knows.
    pub fn from_bytes(bytes: Bytes) -> Option<Request> {
        RequestWire::decode(bytes).ok()?.request
    }
}

impl Reply {
    /// The reply as it is sent to another broker.
    pub fn into_bytes(self) -> Vec<u8> {
        ReplyWire { reply: Some(self) }.encode_to_vec()
    }

    /// `None`: the bytes are not a reply that this version knows.
    pub fn from_bytes(bytes: Bytes) -> Option<Reply> {
        ReplyWire::decode(bytes).ok()?.reply
    }
}
