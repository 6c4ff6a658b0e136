//! Requests to the coordinator of a group.
//!
//! The types are their own wire format between brokers, and some are part of the log: tags are never renumbered or
//! reused. The broker has translated topic names into ids and times into offsets. The coordinator checks all the rest.

use super::{
    ClassicHeartbeat, ClassicLeave, Commit, Delete, DeleteOffsets, Describe, FetchOffsets, Heartbeat,
    History, Join, MemberAction, Profile, RemoveMember, Request, Seek, SelfAssigned, Subscription,
    SyncAssignment, TopicPartition, Undo,
};
use crate::Feature;
use crate::store::groups::Request as Envelope;
use crate::wire::DecodeError;
use bytes::Bytes;
use mq_types::{Level, PartitionId, TopicId};
use prost::Message;
use std::fmt;

/// [`Request::LowestPositions`]. Without it, cleanup and the deletion of an AMQP queue do not wait for groups.
pub const GROUP_POSITIONS: Feature = Feature { name: "keeping records for groups", level: Level::SIXTEENTH };

/// A rebalance timeout of more than an hour, which an older coordinator refuses in a heartbeat.
pub const LONG_REBALANCES: Feature = Feature { name: "a rebalance of over an hour", level: Level::SIXTEENTH };

/// The version of a group's offsets in an undo or a deletion, which an older coordinator would ignore.
pub const OFFSETS_VERSIONS: Feature =
    Feature { name: "checking the version of a group's offsets", level: Level::SIXTEENTH };

impl Request {
    /// The group or transactional id whose coordinator answers the request; `None`: the sender chooses the coordinator.
    pub fn group(&self) -> Option<&str> {
        match self {
            Request::Heartbeat(Heartbeat { group, .. })
            | Request::Commit(Commit { group, .. })
            | Request::FetchOffsets(FetchOffsets { group, .. })
            | Request::Seek(Seek { group, .. })
            | Request::Undo(Undo { group, .. })
            | Request::History(History { group, .. })
            | Request::Describe(Describe { group })
            | Request::RemoveMember(RemoveMember { group, .. })
            | Request::Delete(Delete { group, .. })
            | Request::DeleteOffsets(DeleteOffsets { group, .. })
            | Request::Join(Join { group, .. })
            | Request::SelfAssigned(SelfAssigned { group, .. })
            | Request::Sync(SyncAssignment { group, .. })
            | Request::ClassicHeartbeat(ClassicHeartbeat { group, .. })
            | Request::ClassicLeave(ClassicLeave { group, .. }) => Some(group),
            Request::Transaction(asked) => (!asked.has_no_name()).then_some(&asked.name),
            Request::List(_) | Request::LowestPositions(_) => None,
        }
    }

    /// The version that the group's offsets must have; `None`: any.
    pub fn offsets_version(&self) -> Option<&str> {
        match self {
            Request::Undo(Undo { offsets_version, .. }) | Request::Delete(Delete { offsets_version, .. }) => {
                Some(offsets_version.as_str()).filter(|version| !version.is_empty())
            }
            _ => None,
        }
    }

    /// Whether the request changes nothing.
    pub fn only_reads(&self) -> bool {
        match self {
            Request::Heartbeat(_)
            | Request::Commit(_)
            | Request::DeleteOffsets(_)
            | Request::Join(_)
            | Request::Sync(_)
            | Request::ClassicHeartbeat(_)
            | Request::ClassicLeave(_) => false,
            Request::FetchOffsets(_)
            | Request::History(_)
            | Request::Describe(_)
            | Request::List(_)
            | Request::LowestPositions(_) => true,
            Request::Transaction(asked) => asked.only_reads(),
            Request::SelfAssigned(asked) => asked.member_action == Some(MemberAction::List(())),
            Request::Seek(Seek { validate_only, .. })
            | Request::Undo(Undo { validate_only, .. })
            | Request::RemoveMember(RemoveMember { validate_only, .. })
            | Request::Delete(Delete { validate_only, .. }) => *validate_only,
        }
    }

    /// Whether the request keeps a member in its group. Such a request may be held, and does no harm twice.
    pub fn is_sign_of_life(&self) -> bool {
        match self {
            Request::Heartbeat(_) | Request::Join(_) | Request::Sync(_) | Request::ClassicHeartbeat(_) => {
                true
            }
            Request::SelfAssigned(asked) => {
                !matches!(asked.member_action, Some(MemberAction::Commit(_) | MemberAction::List(())))
            }
            _ => false,
        }
    }

    /// The request as it is forwarded to another broker, with the user that it is charged to; empty: none.
    pub fn to_bytes(&self, charged_to: &str) -> Bytes {
        let mut bytes = Envelope { request: None, charged_to: charged_to.to_owned() }.encode_to_vec();
        bytes.reserve(self.encoded_len());
        self.encode(&mut bytes);
        bytes.into()
    }

    /// Reads a forwarded request, and the user that it is charged to.
    ///
    /// # Errors
    /// The bytes are not a request that this version knows.
    pub fn from_bytes(bytes: &[u8]) -> Result<(Request, String), DecodeError> {
        let Envelope { request, charged_to } = Envelope::decode(bytes)?;
        Ok((request.ok_or(DecodeError::Missing { field: "the request" })?, charged_to))
    }
}

impl TopicPartition {
    /// This partition of this topic.
    pub fn new(topic: TopicId, partition: PartitionId) -> TopicPartition {
        let topic = u128::from_be_bytes(topic.0);
        TopicPartition { topic_high: (topic >> 64) as u64, topic_low: topic as u64, partition: partition.0 }
    }

    /// The topic's id.
    pub fn topic(self) -> TopicId {
        TopicId((u128::from(self.topic_high) << 64 | u128::from(self.topic_low)).to_be_bytes())
    }

    /// The partition's number.
    pub fn partition(self) -> PartitionId {
        PartitionId(self.partition)
    }
}

impl fmt::Debug for TopicPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.topic(), self.partition)
    }
}

impl Profile {
    /// Whether the member belongs to a user who is not the caller.
    pub fn is_of_another_user(&self, caller: &str) -> bool {
        !self.user.is_empty() && !caller.is_empty() && self.user != caller
    }
}

impl Subscription {
    /// The assignor of share groups. Their members consume the group's queues, so the coordinator assigns them nothing.
    pub const SHARING: &str = "share";

    /// Whether this is the subscription of a share group's member.
    pub fn is_sharing(&self) -> bool {
        self.assignor == Subscription::SHARING
    }

    /// Whether the member may be assigned a topic that its pattern matches.
    pub fn permits(&self, topic: &str) -> bool {
        let Some(permitted) = &self.permitted else { return true };
        permitted.names.binary_search_by(|name| name.as_str().cmp(topic)).is_ok()
    }
}

/// A member's id is stored with each partition that it holds, and with each step of a history.
pub const MEMBER_ID_BYTES_MAX: usize = 64;

/// Kafka's default for `offset.metadata.max.bytes`.
pub const METADATA_BYTES_MAX: usize = 4_096;

/// How many topics a member may subscribe to by name.
pub const SUBSCRIBED_TOPICS_MAX: usize = 8_192;
