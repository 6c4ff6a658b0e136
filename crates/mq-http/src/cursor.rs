//! The text from which a reader goes on. Clients store it, so its fields keep their numbers.

use crate::refusal::Refusal;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine};
use bytes::Bytes;
use mq_broker::BrokerSession;
use mq_broker::reader::CutsSeen;
use mq_proto::v1;
use mq_types::TopicId;
use prost::Message;

/// A cursor for more partitions might not fit into a header.
pub(crate) const PARTITIONS_MAX: usize = 1_000;

/// Encoded with a checksum behind it: a cursor that is cut off must not be taken for an earlier one.
#[derive(Message)]
struct Cursor {
    #[prost(bytes = "bytes", tag = "1")]
    topic_id: Bytes,
    /// Sorted. Empty: all partitions, also later ones.
    #[prost(int32, repeated, tag = "2")]
    partitions: Vec<i32>,
    #[prost(int64, repeated, tag = "3")]
    from_offsets: Vec<i64>,
    /// Empty: the ranges are open.
    #[prost(int64, repeated, tag = "4")]
    to_offsets: Vec<i64>,
    #[prost(bool, tag = "5")]
    is_backward: bool,
    /// See [`CutsSeen::to_token`]. Cursors from before 0.14 have none.
    #[prost(string, tag = "6")]
    resume_token: String,
}

/// Where a read begins.
pub(crate) struct Start {
    pub(crate) search: v1::SearchRequest,
    /// Empty: the read is new, or its cursor is from before 0.14.
    pub(crate) resume_token: String,
}

impl Start {
    /// Rewinds the search to the truncations that it has missed, as a consumer group is rewound. An error would not help the
    /// client, which cannot edit a cursor. Returns the resume token of the rewound search.
    pub(crate) fn follow_cuts(&mut self, broker: &BrokerSession) -> String {
        let mut seen =
            CutsSeen::from_token(broker, &self.resume_token).unwrap_or_else(|| CutsSeen::now(broker));
        let Some(topic) = TopicId::from_slice(&self.search.topic_id) else { return seen.to_token(broker) };
        let cuts = seen.catch_up(broker, topic);

        // A backward read moves towards `from_offset`, and so has passed nothing below it.
        if !self.search.backward {
            for range in &mut self.search.resume {
                if let Some(cut) = cuts.get(&range.partition.cast_unsigned()) {
                    range.from_offset = range.from_offset.min(cut.as_i64());
                }
            }
        }
        seen.to_token(broker)
    }
}

/// The cursor after this response of a search.
pub(crate) fn encode(
    search: &v1::SearchRequest,
    response: &v1::SearchResponse,
    resume_token: &str,
) -> String {
    let ranges = || response.remaining.iter();
    let cursor = Cursor {
        topic_id: response.topic_id.clone(),
        partitions: ranges().filter(|_| !search.partitions.is_empty()).map(|range| range.partition).collect(),
        from_offsets: ranges().map(|range| range.from_offset).collect(),
        to_offsets: ranges().filter_map(|range| range.to_offset).collect(),
        is_backward: search.backward,
        resume_token: resume_token.to_owned(),
    };
    let mut bytes = cursor.encode_to_vec();
    bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
    BASE64.encode(bytes)
}

/// The search that goes on from a cursor.
pub(crate) fn decode(text: &[u8]) -> Result<Start, Refusal> {
    let bytes = BASE64.decode(text.trim_ascii()).unwrap_or_default();
    let checked =
        bytes.split_last_chunk().filter(|(body, sum)| crc32fast::hash(body) == u32::from_le_bytes(**sum));
    let cursor =
        checked.and_then(|(body, _)| Cursor::decode(body).ok()).filter(|it| !it.from_offsets.is_empty());
    let Cursor { topic_id, partitions, from_offsets, to_offsets, is_backward, resume_token } = cursor
        .ok_or_else(|| {
            Refusal::invalid("cursor", "expected the header mq-cursor, or the id of an event, unchanged")
        })?;
    let resume = from_offsets.into_iter().enumerate().map(|(index, from_offset)| v1::SearchRange {
        partition: partitions.get(index).copied().unwrap_or(index as i32),
        from_offset,
        to_offset: to_offsets.get(index).copied(),
    });
    let search = v1::SearchRequest {
        resume: resume.collect(),
        topic_id,
        partitions,
        backward: is_backward,
        ..Default::default()
    };
    Ok(Start { search, resume_token })
}
