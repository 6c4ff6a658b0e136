//! The format of a *pack*, which holds the objects of several partitions under one key. All integers are big endian.
//!
//! ```text
//! pack     = contents object+
//! contents = "mqpk", version u32, count u32, id*, CRC-32 of all that u32
//! id       = quorum u64, term u64, number u64, salt u64
//! ```
//!
//! A list says where in a pack its object lies, so only the collector reads the table of contents.

use super::Built;
use crate::{Archive, ArchiveError};
use bytes::{Buf, BufMut, Bytes};
use mq_model::archive::{Object, ObjectId, ObjectName, Pack};
use mq_types::QuorumId;

const VERSION: u32 = 1;
const MAGIC: &[u8; 4] = b"mqpk";
const HEADER_BYTES: usize = 12;
const ID_BYTES: usize = 32;

/// How many objects a pack may hold. If it is lost, each takes one of the catalog's few records of damage.
pub(super) const OBJECTS_COUNT_MAX: usize = 64;

/// The table of contents ends within so many bytes.
const CONTENTS_BYTES_MAX: usize = HEADER_BYTES + OBJECTS_COUNT_MAX * ID_BYTES + size_of::<u32>();

fn encode_contents(ids: &[ObjectId]) -> Bytes {
    assert!(ids.len() <= OBJECTS_COUNT_MAX, "the collector could not read a table of {} objects", ids.len());
    let mut bytes = MAGIC.to_vec();
    bytes.put_u32(VERSION);
    bytes.put_u32(ids.len() as u32);
    for ObjectId { quorum, name } in ids {
        for field in [quorum.0, name.term, name.number, name.salt] {
            bytes.put_u64(field);
        }
    }
    bytes.put_u32(crc32fast::hash(&bytes));
    bytes.into()
}

fn decode_contents(bytes: &[u8], key: &str) -> Result<Vec<ObjectId>, ArchiveError> {
    let corrupt = || ArchiveError::corrupt(key);
    let mut header = bytes.get(..HEADER_BYTES).and_then(|it| it.strip_prefix(MAGIC)).ok_or_else(corrupt)?;
    let version = header.get_u32();
    let size_bytes = HEADER_BYTES + header.get_u32() as usize * ID_BYTES;

    let (checked, mut rest) = bytes.split_at_checked(size_bytes).ok_or_else(corrupt)?;
    if rest.try_get_u32() != Ok(crc32fast::hash(checked)) {
        return Err(corrupt());
    }
    if version != VERSION {
        return Err(ArchiveError::NewerFormat { key: key.to_owned(), found: version, known: VERSION });
    }

    let decode_id = |mut id: &[u8]| ObjectId {
        quorum: QuorumId(id.get_u64()),
        name: ObjectName { term: id.get_u64(), number: id.get_u64(), salt: id.get_u64() },
    };
    Ok(checked[HEADER_BYTES..].chunks(ID_BYTES).map(decode_id).collect())
}

/// Packs.
impl Archive {
    /// Writes objects as one pack, and makes sure that the right store has all of it. Returns the objects as they will be
    /// listed, in the same order.
    pub(crate) async fn upload_pack(
        &self,
        backup: u64,
        token: u64,
        members: Vec<(QuorumId, Built)>,
    ) -> Result<Vec<Object>, ArchiveError> {
        let ids = Vec::from_iter(members.iter().map(|(quorum, built)| built.object.id(*quorum)));
        let contents = encode_contents(&ids);
        let mut size_bytes = contents.len() as u64;
        let mut parts = vec![contents];
        let mut objects = Vec::new();
        for (_, built) in members {
            assert!(!built.object.is_final, "a lost list is rebuilt from the keys of its final objects");
            objects.push(Object { pack_position: size_bytes as u32, ..built.object });
            size_bytes += built.object.size_bytes;
            parts.extend(built.parts);
        }

        let size_bytes = u32::try_from(size_bytes).expect("a pack has few objects, and these are small");
        let pack = Pack { backup, token, size_bytes };
        for object in &mut objects {
            object.pack = Some(pack);
        }

        self.store.put(&self.pack_key(pack), parts).await?;
        let (last_id, last) = ids.last().zip(objects.last()).expect("a pack has objects");
        self.read_back(last_id.quorum, *last).await?;
        Ok(objects)
    }

    /// The objects in a pack.
    pub(crate) async fn pack_contents(&self, pack: Pack) -> Result<Vec<ObjectId>, ArchiveError> {
        let key = self.pack_key(pack);
        decode_contents(&self.store.get(&key, Some(0..CONTENTS_BYTES_MAX as u64)).await?, &key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_of_contents_has_these_bytes_and_any_damage_to_them_is_detected() {
        let id = ObjectId { quorum: QuorumId(1), name: ObjectName { term: 2, number: 3, salt: 4 } };
        let bytes = encode_contents(&[id]);
        let fields = [1_u64, 2, 3, 4].map(u64::to_be_bytes).concat();
        assert_eq!(bytes[..44], [&b"mqpk\0\0\0\x01\0\0\0\x01"[..], &fields].concat());
        assert_eq!(decode_contents(&[&bytes[..], b"an object"].concat(), "k"), Ok(vec![id]));

        for at in 0..bytes.len() {
            let mut flipped = bytes.to_vec();
            flipped[at] ^= 1;
            assert_eq!(decode_contents(&flipped, "k"), Err(ArchiveError::corrupt("k")));
            assert_eq!(decode_contents(&bytes[..at], "k"), Err(ArchiveError::corrupt("k")));
        }
    }
}
