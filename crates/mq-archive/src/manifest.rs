//! The format of a *manifest*: all of a backup but its objects. No manifest refers to another. Integers are big endian.
//!
//! ```text
//! manifest = section(summary) section(content)
//! section  = "mqbk", version u32, size u32, Protobuf, CRC-32 of all that u32
//! ```
//!
//! The messages are in `proto/mq/store/v1/backup.proto`.

use crate::object::despite_bad_downloads;
use crate::{Archive, ArchiveError};
use bytes::{Buf, BufMut, Bytes};
use mq_model::archive::{Object, SavedPartition};
use mq_model::groups::SavedGroup;
use mq_model::image::{Backup, BackupId, Image, Topic};
use mq_model::old_levels::PACKS;
use mq_model::store::backup::{Content, Omission, Origin, Summary};
use mq_types::store::StoreError;
use mq_types::{Level, Levels, QuorumId};
use prost::Message;
use std::collections::BTreeMap;
use std::sync::Arc;

const VERSION: u32 = 1;
const MAGIC: &[u8; 4] = b"mqbk";
const HEADER_BYTES: usize = 12;

/// The summary of any version ends within so many bytes, so a list of backups reads no more.
const SUMMARY_BYTES_MAX: u64 = 1_024;

/// A backup, or only the lists of all partitions.
#[derive(Default)]
pub struct Manifest {
    /// The backup as the catalog has it.
    pub backup: Backup,
    /// The cluster's metadata, without the catalog.
    pub image: Image,
    /// The groups.
    pub groups: Vec<SavedGroup>,
    /// All partitions of the image, but for those that were purged while the backup was taken.
    pub partitions: BTreeMap<QuorumId, SavedPartition>,
    /// What the backup lacks, by ascending quorum. Such a partition has an empty entry in `partitions`.
    pub omissions: Vec<Omission>,
    /// `None`: the cluster's level was too low for a standby.
    pub origin: Option<Origin>,
}

impl Manifest {
    /// The topics that can be restored, though perhaps without some partitions.
    pub fn topics(&self) -> impl Iterator<Item = &Arc<Topic>> {
        let is_known = |quorum| {
            let saved = self.partitions.get(&quorum);
            saved.is_some_and(|saved| saved.cut.is_some() || self.omits(quorum))
        };
        self.image.topics.values().filter(move |topic| topic.partitions.iter().all(|it| is_known(it.quorum)))
    }

    /// Whether the backup lacks this partition or coordinator.
    pub fn omits(&self, quorum: QuorumId) -> bool {
        self.omissions.binary_search_by_key(&quorum.0, |omission| omission.quorum).is_ok()
    }

    /// All listed objects, also those beyond the backup's end.
    pub(crate) fn objects(&self) -> impl Iterator<Item = (QuorumId, &Object)> {
        self.partitions
            .iter()
            .flat_map(|(quorum, saved)| saved.objects.iter().map(|object| (*quorum, object)))
    }

    /// The figures of the backup.
    pub fn summary(&self) -> Summary {
        // The level may have been raised between the choice of the image and the uploads.
        let has_packs = self.objects().any(|(_, object)| object.pack.is_some());
        let level = if has_packs { self.image.level.max(PACKS.level) } else { self.image.level };
        Summary {
            backup: self.backup.clone(),
            level: level.0,
            topics_count: self.topics().count() as u32,
            partitions_count: self.topics().map(|topic| topic.partitions.len() as u32).sum(),
            groups_count: self.groups.len() as u32,
            size_bytes: self.partitions.values().map(crate::saved::size_bytes).fold(0, u64::saturating_add),
        }
    }

    /// The two sections.
    pub fn encode(&self) -> Vec<Bytes> {
        let content = Content {
            image: Image { catalog: Arc::default(), ..self.image.clone() }.encode(),
            groups: self.groups.clone(),
            partitions: self.partitions.values().cloned().collect(),
            omissions: self.omissions.clone(),
            origin: self.origin,
        };
        let summary = section(&self.summary());
        assert!(
            summary.len() as u64 <= SUMMARY_BYTES_MAX,
            "a summary of {} bytes could not be listed",
            summary.len()
        );
        vec![summary, section(&content)]
    }

    /// Decodes the object with this key.
    ///
    /// # Errors
    /// The bytes are corrupt, or a newer version has written them.
    pub fn decode(mut bytes: Bytes, key: &str) -> Result<Manifest, ArchiveError> {
        let Summary { backup, level, .. } = take_section(&mut bytes, key)?;
        if level > Levels::SUPPORTED.newest.0 {
            return Err(ArchiveError::NewerLevel { key: key.to_owned(), level: Level(level) });
        }

        let Content { image, groups, partitions, omissions, origin } = take_section(&mut bytes, key)?;
        let image = Image::decode(&image).map_err(|_| ArchiveError::corrupt(key))?;
        let partitions = partitions.into_iter().map(|saved| (QuorumId(saved.quorum), saved)).collect();
        Ok(Manifest { backup, image, groups, partitions, omissions, origin })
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
    let header = bytes.get(..HEADER_BYTES).ok_or_else(corrupt)?;
    let mut fields = header.strip_prefix(MAGIC).ok_or_else(corrupt)?;
    let version = fields.get_u32();
    let size_bytes = HEADER_BYTES + fields.get_u32() as usize;

    let checked = bytes.split_to(size_bytes.min(bytes.len()));
    if bytes.try_get_u32() != Ok(crc32fast::hash(&checked)) {
        return Err(corrupt());
    }
    if version != VERSION {
        return Err(ArchiveError::NewerFormat { key: key.to_owned(), found: version, known: VERSION });
    }
    M::decode(checked.slice(HEADER_BYTES..)).map_err(|_| corrupt())
}

/// Manifests.
impl Archive {
    /// Writes a manifest, and reads it back.
    pub(crate) async fn put_manifest(&self, manifest: &Manifest) -> Result<(), ArchiveError> {
        self.store.put(&self.manifest_key(manifest.backup.id()), manifest.encode()).await?;
        self.manifest(manifest.backup.id()).await.map(drop)
    }

    /// Reads a manifest.
    ///
    /// # Errors
    /// The store has failed, or the manifest is missing, corrupt or of a newer format.
    pub async fn manifest(&self, id: BackupId) -> Result<Manifest, ArchiveError> {
        let key = self.manifest_key(id);
        let manifest = Manifest::decode(self.store.get(&key, None).await?, &key)?;
        if manifest.backup.id() != id {
            return Err(ArchiveError::corrupt(&key));
        }
        Ok(manifest)
    }

    /// Reads a manifest for a caller that goes on without one that is damaged.
    pub(crate) async fn manifest_despite_bad_downloads(
        &self,
        id: BackupId,
    ) -> Result<Manifest, ArchiveError> {
        despite_bad_downloads(|| self.manifest(id)).await
    }

    /// `None`: the backup has expired since it was listed.
    pub(crate) async fn summary(&self, id: BackupId) -> Result<Option<Summary>, ArchiveError> {
        let key = self.manifest_key(id);
        match self.store.get(&key, Some(0..SUMMARY_BYTES_MAX)).await {
            Err(StoreError::Missing(_)) => Ok(None),
            head => take_section(&mut head?, &key).map(Some),
        }
    }
}
