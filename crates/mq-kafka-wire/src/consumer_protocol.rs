//! What consumers put into the opaque bytes of JoinGroup and SyncGroup: a version, then a message.

use bytes::Bytes;

use crate::table::structs;
use crate::{DecodeError, Message, Reader, Writer};

/// The most topics and partitions in one message; far more than a consumer can serve.
const ELEMENTS_MAX: usize = 1 << 20;

structs! {
    /// What a member asks for.
    Subscription {
        topics: Vec<String>;
        user_data: Option<Bytes>;
        owned_partitions: Vec<TopicPartition>, versions 1..;
        generation_id: i32 = -1, versions 2..;
        rack_id: Option<String>, versions 3..;
    }

    /// What a member is given.
    Assignment {
        assigned_partitions: Vec<TopicPartition>;
        user_data: Option<Bytes>;
    }

    TopicPartition {
        topic: String;
        partitions: Vec<i32>;
    }
}

impl Subscription {
    /// Reads a subscription of any version.
    pub fn from_bytes(bytes: Bytes) -> Result<Self, DecodeError> {
        read(bytes)
    }

    /// Writes version 0, which every client reads. It has `topics` and `user_data` only.
    #[must_use]
    pub fn to_bytes(&self) -> Bytes {
        write(self, 0)
    }

    /// Writes version 1, which has `owned_partitions` too.
    #[must_use]
    pub fn to_bytes_with_owned(&self) -> Bytes {
        write(self, 1)
    }
}

impl Assignment {
    /// Reads an assignment of any version.
    pub fn from_bytes(bytes: Bytes) -> Result<Self, DecodeError> {
        read(bytes)
    }

    /// Writes version 0, which every client reads.
    #[must_use]
    pub fn to_bytes(&self) -> Bytes {
        write(self, 0)
    }
}

/// A new version may only add fields at the end, so it can be read like the newest that is known.
fn read<M: Message>(bytes: Bytes) -> Result<M, DecodeError> {
    let mut prefix = Reader::new(bytes, 0, false, 0);
    let version = i16::from_be_bytes(prefix.fixed()?);
    if version < 0 {
        return Err(prefix.expected(format!("a version, but found {version}")));
    }
    M::read(&mut Reader::new(prefix.rest, version, false, ELEMENTS_MAX))
}

fn write(message: &impl Message, version: i16) -> Bytes {
    let mut writer = Writer::new(version, false);
    writer.put(&version.to_be_bytes());
    message.write(&mut writer);
    writer.into_bytes()
}
