//! The two hashes of a call: the id of its key, and the digest of its content.
//!
//! Partitions and coordinators store both, and a repeat may reach a broker of another version. So they change only with a level.

use super::KeyedProduce;
use mq_model::api::{Error, invalid};
use mq_model::groups::Commit;
use mq_model::groups::keys::KeyId;
use mq_types::queue_header::DELIVER_AT_HEADER;
use std::hash::Hasher;
use twox_hash::XxHash3_64;

const KEY_BYTES_MAX: usize = KeyedProduce::KEY_BYTES_MAX;
/// The headers that differ when a program repeats a call: it computes the end of a delay anew, and is in a new span of its trace.
const VOLATILE_HEADERS: [&str; 4] = [DELIVER_AT_HEADER, "traceparent", "tracestate", "baggage"];

/// The id of the call's key. The hash is cryptographic, so that no user can reach the keys of another.
pub(crate) fn key_id(user: &str, call: &KeyedProduce) -> Result<KeyId, Error> {
    let key = call.idempotency_key.as_bytes();
    let member_commit = call.commit.as_ref().filter(|commit| !commit.member.is_empty());

    let mut input = Vec::with_capacity(user.len() + key.len() + 2 * size_of::<i64>());
    let mut fields = Fields(|bytes: &[u8]| input.extend_from_slice(bytes));
    fields.bytes(Some(user.as_bytes()));
    fields.bytes(Some(key));
    match (key.len(), member_commit) {
        (1..=KEY_BYTES_MAX, _) => {}
        (0, Some(commit)) => {
            fields.bytes(Some(commit.member.as_bytes()));
            fields.number(Some(commit.epoch.into()));
            fields.offsets(commit);
        }
        (size_bytes, _) => {
            let problem =
                format!("it has {size_bytes} bytes; expected 1 to {KEY_BYTES_MAX}, such as a random UUID");
            return Err(invalid("idempotency_key", problem));
        }
    }

    let hash = ring::digest::digest(&ring::digest::SHA256, &input);
    let (halves, _) = hash.as_ref().as_chunks();
    Ok(KeyId { high: u64::from_be_bytes(halves[0]), low: u64::from_be_bytes(halves[1]) })
}

/// A hash of all that the call stores. It tells a user's mistake from a repeat, so it need not be cryptographic.
///
/// The member is left out: its successor may repeat the call.
pub(crate) fn digest(call: &KeyedProduce) -> u64 {
    digest_without(call, &VOLATILE_HEADERS)
}

/// The digest below level 16, which includes all headers.
pub(crate) fn former_digest(call: &KeyedProduce) -> u64 {
    digest_without(call, &[])
}

fn digest_without(call: &KeyedProduce, ignored: &[&str]) -> u64 {
    let mut hasher = XxHash3_64::new();
    let mut fields = Fields(|bytes: &[u8]| hasher.write(bytes));
    fields.number(Some(call.is_atomic.into()));

    fields.count(call.topics.len());
    for topic in &call.topics {
        fields.bytes(Some(topic.as_bytes()));
    }

    fields.count(call.records.len());
    for record in &call.records {
        fields.number(Some(record.topic.into()));
        fields.number(record.partition.map(i64::from));
        fields.number(record.timestamp_ms);
        fields.bytes(record.key.as_deref());
        fields.bytes(record.value.as_deref());
        let headers = record.headers.iter().filter(|header| !ignored.contains(&header.key.as_str()));
        fields.count(headers.clone().count());
        for header in headers {
            fields.bytes(Some(header.key.as_bytes()));
            fields.bytes(header.value.as_deref());
        }
    }

    if let Some(commit) = &call.commit {
        fields.offsets(commit);
    }
    hasher.finish()
}

/// Writes fields so that different ones never give the same bytes.
struct Fields<Write>(Write);

impl<Write: FnMut(&[u8])> Fields<Write> {
    /// No field has the lowest number, which stands for `None`.
    fn number(&mut self, number: Option<i64>) {
        (self.0)(&number.unwrap_or(i64::MIN).to_le_bytes());
    }

    fn count(&mut self, count: usize) {
        self.number(Some(count as i64));
    }

    fn bytes(&mut self, bytes: Option<&[u8]>) {
        self.number(bytes.map(|bytes| bytes.len() as i64));
        (self.0)(bytes.unwrap_or_default());
    }

    fn offsets(&mut self, commit: &Commit) {
        self.bytes(Some(commit.group.as_bytes()));
        for offset in &commit.offsets {
            self.bytes(Some(&offset.partition.topic().0));
            self.number(Some(offset.partition.partition.into()));
            self.number(Some(offset.offset.cast_signed()));
        }
    }
}
