//! A record as a client gets it, in the format of RocketMQ's commit log.
//!
//! A client that cannot decode a message silently drops the rest of its response, or asks for it for ever. So whatever
//! another port has stored is brought into a form that all clients read.

use super::call::Call;
use super::packed::{COMPRESSED_FLAG, inflate_beyond};
use super::properties::{self, FIRST_TOPIC};
use crate::content::{Content, id_of_position};
use bytes::BufMut;
use mq_broker::ResolvedPartition;
use mq_broker::api::{Error, invalid};
use mq_types::batch::Record;
use mq_types::{Offset, QuorumId};
use std::fmt::Display;
use std::net::{Ipv4Addr, SocketAddrV4};

const MAGIC: u32 = 0xdaa3_20a7;
/// Clients read the length of a topic's name as a signed byte.
const TOPIC_BYTES_MAX: usize = 127;
const ID_BYTES_MAX: usize = 1_024;
/// No bytes, compressed. Java's client makes `null` of an empty body, and its version 4 then fails on every pull.
const EMPTY_BODY: &[u8] = &[0x78, 0x9c, 0x03, 0, 0, 0, 0, 1];

const OFFSET_BITS: u32 = 45;
const PARTITION_BITS: u32 = 17;

/// Where a message is, for the one number that clients keep of it as its "commit log offset".
#[derive(Clone, Copy)]
pub(super) struct Position {
    /// Whether it is in its consumer's topic for retries. Clients then name the topic of its first delivery.
    pub(super) is_retry: bool,
    pub(super) partition: u32,
    pub(super) offset: Offset,
}

impl Position {
    /// Bits that do not fit are lost. A retry compares the message's id, so it never takes another record.
    pub(super) fn to_number(self) -> i64 {
        let partition = u64::from(self.partition) % (1 << PARTITION_BITS);
        let offset = self.offset.0 % (1 << OFFSET_BITS);
        (u64::from(self.is_retry) << (PARTITION_BITS + OFFSET_BITS) | partition << OFFSET_BITS | offset)
            .cast_signed()
    }

    pub(super) fn from_number(number: u64) -> Position {
        Position {
            is_retry: number >> (PARTITION_BITS + OFFSET_BITS) != 0,
            partition: (number >> OFFSET_BITS) as u32 % (1 << PARTITION_BITS),
            offset: Offset(number % (1 << OFFSET_BITS)),
        }
    }
}

/// A commit log offset that also identifies the topic, because older C++ clients send a failed message back by this
/// number alone.
#[derive(Clone, Copy)]
pub(super) struct QuorumPosition {
    pub(super) quorum: QuorumId,
    pub(super) offset: Offset,
}

impl QuorumPosition {
    const OFFSET_BITS: u32 = 38;
    const QUORUM_BITS: u32 = 23;
    /// The highest bits. In a [`Position`], they would mean a topic for retries with more than 65,536 partitions.
    const MARK: u64 = 0b11;

    /// `None`: the quorum or the offset does not fit.
    pub(super) fn to_number(self) -> Option<i64> {
        let fits = self.quorum.0 < 1 << Self::QUORUM_BITS && self.offset.0 < 1 << Self::OFFSET_BITS;
        let upper = Self::MARK << Self::QUORUM_BITS | self.quorum.0;
        fits.then_some((upper << Self::OFFSET_BITS | self.offset.0).cast_signed())
    }

    /// `None`: the number is a [`Position`].
    pub(super) fn from_number(number: u64) -> Option<QuorumPosition> {
        let upper = number >> Self::OFFSET_BITS;
        (upper >> Self::QUORUM_BITS == Self::MARK).then_some(QuorumPosition {
            quorum: QuorumId(upper % (1 << Self::QUORUM_BITS)),
            offset: Offset(number % (1 << Self::OFFSET_BITS)),
        })
    }
}

/// What a delivery says about the place of its message.
pub(super) struct Place<'a> {
    /// As the client names it.
    pub(super) topic: &'a str,
    pub(super) partition: u32,
    pub(super) offset: Offset,
    pub(super) commit_log_offset: i64,
}

/// The id from which clients read a broker's address and a commit log offset.
pub(super) fn offset_id(host: SocketAddrV4, commit_log_offset: i64) -> String {
    let address = u128::from(host.ip().to_bits()) << 32 | u128::from(host.port());
    format!("{:032X}", address << 64 | u128::from(commit_log_offset.cast_unsigned()))
}

/// The content of a record, with an id that a client can name it by, and a body that it can read.
///
/// # Errors
/// The body is too large, so the client would close its connection. The error names the record's `log`.
pub(super) fn content_of(
    call: &Call,
    record: Record,
    log: &dyn Display,
    new_id: &dyn Fn() -> String,
) -> Result<Content, Error> {
    let offset = record.offset;
    let mut content = Content::of_record(&call.broker, record);
    content.id.take_if(|id| id.len() > ID_BYTES_MAX || !properties::can_carry(id));
    content.id.get_or_insert_with(new_id);

    // A body that only claims to be compressed goes as it is.
    let bytes_max = call.server().plain_body_bytes_max();
    if std::mem::take(&mut content.is_compressed)
        && let Ok(body) = inflate_beyond(&content.body, COMPRESSED_FLAG, bytes_max)
    {
        content.body = body.into();
    }
    if content.body.len() > bytes_max {
        let problem = format!(
            "the message at offset {offset} of {log} has more than the {bytes_max} bytes that the client's frames can hold; raise \
             rocketmq.body_bytes_max and the client's com.rocketmq.remoting.frameMaxLength, or skip the message with \
             `mqctl group seek`"
        );
        call.report(&problem);
        return Err(invalid("body", problem));
    }
    Ok(content)
}

/// The same as [`content_of`] for a record of a partition.
pub(super) fn content_in(call: &Call, from: &ResolvedPartition, record: Record) -> Result<Content, Error> {
    let offset = record.offset;
    content_of(call, record, from, &|| id_of_position(from.topic.id, from.partition, offset))
}

/// Appends a message to the body of a frame.
pub(super) fn write(call: &Call, place: &Place<'_>, content: &Content, out: &mut Vec<u8>) {
    let (body, system_flags) =
        if content.body.is_empty() { (EMPTY_BODY, COMPRESSED_FLAG) } else { (&*content.body, 0) };
    let born_host = content.born_host.as_ref().and_then(|host| host.parse().ok());
    let topic = match content.classic_properties.get(FIRST_TOPIC) {
        Some(first) if place.topic.len() > TOPIC_BYTES_MAX => first,
        _ => place.topic,
    };
    let topic = &topic[..topic.floor_char_boundary(TOPIC_BYTES_MAX)];

    let start = out.len();
    out.put_u32(0);
    out.put_u32(MAGIC);
    out.put_u32(crc32fast::hash(body) & 0x7fff_ffff);
    out.put_u32(place.partition);
    out.put_i32(content.flag);
    out.put_u64(place.offset.0);
    out.put_i64(place.commit_log_offset);
    out.put_i32(system_flags);
    out.put_i64(content.born_at_ms);
    put_host(born_host.unwrap_or(SocketAddrV4::new(Ipv4Addr::UNSPECIFIED, 0)), out);
    out.put_i64(content.born_at_ms.max(content.due_ms.unwrap_or(i64::MIN)));
    put_host(call.client.store_host, out);
    out.put_i32(content.retries_count);
    out.put_u64(0); // the offset of a prepared transaction
    out.put_u32(body.len() as u32);
    out.put_slice(body);
    out.put_u8(topic.len() as u8);
    out.put_slice(topic.as_bytes());

    let properties_at = out.len();
    out.put_u16(0);
    if let count @ 1.. = properties::write(content, out) {
        call.broker.count_dropped_fields(count);
    }
    let end = out.len();
    (&mut out[properties_at..]).put_u16((end - properties_at - 2) as u16);
    (&mut out[start..]).put_u32((end - start) as u32);
}

fn put_host(host: SocketAddrV4, out: &mut Vec<u8>) {
    out.put_u32(host.ip().to_bits());
    out.put_u32(host.port().into());
}
