//! Replies of the coordinator of a group. Like the requests, the types are their own wire format.
//!
//! Times that end in `_at_ms` are in ms since the Unix epoch.

use super::{GroupDescription, GroupKind, Reply, Subscription};
use crate::store::groups::Reply as Envelope;
use crate::wire::DecodeError;
use bytes::Bytes;
use prost::Message;

impl Reply {
    /// The reply as it is sent to the broker that has forwarded the request.
    pub fn to_bytes(&self) -> Bytes {
        let mut bytes = Vec::with_capacity(self.encoded_len());
        self.encode(&mut bytes);
        bytes.into()
    }

    /// Reads the reply to a forwarded request.
    ///
    /// # Errors
    /// The bytes are not a reply that this version knows.
    pub fn from_bytes(bytes: &[u8]) -> Result<Reply, DecodeError> {
        Envelope::decode(bytes)?.reply.ok_or(DecodeError::Missing { field: "the reply" })
    }
}

impl GroupDescription {
    /// The protocol type of groups whose members share partitions.
    pub const CONSUMER: &'static str = "consumer";

    /// The assignor of a self-assigned group.
    pub const SELF_ASSIGNED: &'static str = "client";

    /// Whether the members divide the partitions themselves, or the last ones did.
    pub fn is_self_assigned(&self) -> bool {
        self.kind() == GroupKind::Consumer && self.assignor == GroupDescription::SELF_ASSIGNED
    }

    /// Whether the group has only ever had commits and seeks.
    pub fn has_never_had_members(&self) -> bool {
        self.kind() == GroupKind::Consumer && self.epoch == 0
    }

    /// Whether this is a share group, or was one before its members left.
    pub fn is_sharing(&self) -> bool {
        self.kind() == GroupKind::Consumer && self.assignor == Subscription::SHARING
    }
}
