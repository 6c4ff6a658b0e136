//! The format of a *manifest*: all of a backup but its objects. No manifest refers to another. Integers are big endian.
//!
//! ```text
//! manifest = section(summary) section(content)
//! section  = "mqbk", version u32, size u32, Protobuf, CRC-32 of all that u32
//! ```

use crate::{Archive, ArchiveError};
use bytes::{Buf, BufMut, Bytes};
use mq_engine::archive::SavedPartition;
use mq_engine::controller::{Backup, Image};
use mq_engine::groups::SavedGroup;
use mq_types::{Levels, QuorumId};
use prost::Message;
use std::collections::BTreeMap;
use std::sync::Arc;

const VERSION: u32 = 1;
const MAGIC: &[u8; 4] = b"mqbk";
const HEADER_BYTES: usize = 12;

/// The summary of any version ends within so many bytes, so a list of backups reads no more.
const SUMMARY_BYTES_MAX: u64 = 1_024;

/// A backup in figures.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Summary {
    /// The backup as the catalog has it.
    #[prost(message, required, tag = "1")]
    pub backup: Backup,
    /// The level of its cluster.
    #[prost(uint32, tag = "2")]
    pub level: u32,
    /// How many topics it can restore.
    #[prost(uint32, tag = "3")]
    pub topics_count: u32,
    /// How many partitions these have.
    #[prost(uint32, tag = "4")]
    pub partitions_count: u32,
    /// How many groups it has.
    #[prost(uint32, tag = "5")]
    pub groups_count: u32,
    /// The size of the objects that a restore reads. Backups share most of them.
    #[prost(uint64, tag = "6")]
    pub size_bytes: u64,
}

#[derive(Message)]
struct Content {
    #[prost(bytes = "bytes", tag = "1")]
    image: Bytes,
    #[prost(message, repeated, tag = "2")]
    groups: Vec<SavedGroup>,
    #[prost(message, repeated, tag = "3")]
    partitions: Vec<SavedPartition>,
}

/// A backup, or only the lists of all partitions.
pub struct Manifest {
    /// The backup as the catalog has it.
    pub backup: Backup,
    /// The cluster's metadata, without the catalog.
    pub image: Image,
    /// The groups.
    pub groups: Vec<SavedGroup>,
    /// All partitions of the image, but for those that were purged while the backup was taken.
    pub partitions: BTreeMap<QuorumId, SavedPartition>,
}

impl Manifest {
    /// The topics that can be restored.
    pub fn topics(&self) -> impl Iterator<Item = &Arc<mq_engine::controller::Topic>> {
        let is_cut = |quorum| self.partitions.get(&quorum).is_some_and(|saved| saved.cut.is_some());
        self.image.topics.values().filter(move |topic| topic.partitions.iter().all(|it| is_cut(it.quorum)))
    }

    /// The figures of the backup.
    pub fn summary(&self) -> Summary {
        Summary {
            backup: self.backup.clone(),
            level: self.image.level.0,
            topics_count: self.topics().count() as u32,
            partitions_count: self.topics().map(|topic| topic.partitions.len() as u32).sum(),
            groups_count: self.groups.len() as u32,
            size_bytes: self.partitions.values().map(crate::saved::size_bytes).sum(),
        }
    }

    /// Decodes the object with this key.
    ///
    /// # Errors
    /// The bytes are corrupt, or a newer version has written them.
    pub fn decode(mut bytes: Bytes, key: &str) -> Result<Manifest, ArchiveError> {
        let Summary { backup, level, .. } = take_section(&mut bytes, key)?;
        if level > Levels::SUPPORTED.newest.0 {
            let problem = format!(
                "{key} is from a cluster of level {level}, and this version supports {}; use a newer mq",
                Levels::SUPPORTED
            );
            return Err(ArchiveError::Refused(problem));
        }
        let Content { image, groups, partitions } = take_section(&mut bytes, key)?;
        let image = Image::decode(&image).map_err(|_| ArchiveError::corrupt(key))?;
        Ok(Manifest {
            backup,
            image,
            groups,
            partitions: partitions.into_iter().map(|it| (QuorumId(it.quorum), it)).collect(),
        })
    }
}

fn section(message: &impl Message) -> Bytes {
    let mut bytes = MAGIC.to_vec();
    bytes.put_u32(VERSION);
    bytes.put_u32(message.encoded_len() as u32);
    message.encode(&mut bytes).expect("a vector grows");
    bytes.put_u32(crc32fast::hash(&bytes));
    bytes.into()
}

fn take_section<M: Message + Default>(bytes: &mut Bytes, key: &str) -> Result<M, ArchiveError> {
    let corrupt = || ArchiveError::corrupt(key);
    let mut header =
        bytes.get(..HEADER_BYTES).and_then(|header| header.strip_prefix(MAGIC)).ok_or_else(corrupt)?;
    let (version, size_bytes) = (header.get_u32(), HEADER_BYTES + header.get_u32() as usize);
    let checked = bytes.split_to(size_bytes.min(bytes.len()));
    if bytes.try_get_u32() != Ok(crc32fast::hash(&checked)) {
        return Err(corrupt());
    }
    if version != VERSION {
        return Err(ArchiveError::newer_format(key, version, VERSION));
    }
    M::decode(checked.slice(HEADER_BYTES..)).map_err(|_| corrupt())
}

/// Manifests.
impl Archive {
    /// Writes a manifest, and reads it back.
    pub(crate) async fn put_manifest(&self, manifest: Manifest) -> Result<(), ArchiveError> {
        let (summary, Manifest { backup, image, groups, partitions }) =
            (section(&manifest.summary()), manifest);
        let image = Image { catalog: Arc::default(), ..image }.encode();
        let content = section(&Content { image, groups, partitions: partitions.into_values().collect() });
        self.store.put(&self.manifest_key(&backup), vec![summary, content]).await?;
        self.manifest(&backup).await.map(drop)
    }

    /// Reads a manifest.
    ///
    /// # Errors
    /// The store has failed, or the manifest is missing, corrupt or of a newer format.
    pub async fn manifest(&self, backup: &Backup) -> Result<Manifest, ArchiveError> {
        let key = self.manifest_key(backup);
        let manifest = Manifest::decode(self.store.get(&key, None).await?, &key)?;
        Some(manifest)
            .filter(|it| self.manifest_key(&it.backup) == key)
            .ok_or_else(|| ArchiveError::corrupt(&key))
    }

    /// `None`: the backup has expired since it was listed.
    pub(crate) async fn summary(&self, backup: &Backup) -> Result<Option<Summary>, ArchiveError> {
        let key = self.manifest_key(backup);
        match self.store.get(&key, Some(0..SUMMARY_BYTES_MAX)).await {
            Err(mq_types::store::StoreError::Missing(_)) => Ok(None),
            head => take_section(&mut head?, &key).map(Some),
        }
    }
}
