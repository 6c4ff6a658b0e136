//! One cluster's directory in a store, and the keys in it:
//!
//! ```text
//! <archive id>/identity
//! <archive id>/fence
//! <archive id>/claims/<token>
//! <archive id>/claims/promoted.<time>.<fence or warn>.<archive id of the promoted standby>
//! <archive id>/logs/<quorum>/<term>-<number>-<salt>
//! <archive id>/logs/packs/<backup>-<token>-<size>
//! <archive id>/backups/<number>-<token>
//! <archive id>/lists/<number>-<token>
//! ```
//!
//! Listings leave out keys of any other shape, so nothing that somebody else has put there is ever deleted.

use crate::ArchiveError;
use crate::cluster::{OPERATIONS_COUNT_MAX, each};
use mq_model::archive::{Object, ObjectId, ObjectName, Pack};
use mq_model::image::{BackupId, Successor};
use mq_types::QuorumId;
use mq_types::store::{Store, StoreError, Stored};
use std::collections::BTreeMap;
use std::sync::Arc;

const IDENTITY: &str =
    "This directory has backups and records of an mq cluster. Deleting any file in it may lose records.\n";

/// The objects that a listing has found, with their sizes in bytes.
pub(crate) type Listing = BTreeMap<ObjectId, u64>;

/// The objects and packs that a listing of the whole archive has found, with their sizes in bytes.
#[derive(Default)]
pub(crate) struct Inventory {
    pub(crate) objects: Listing,
    pub(crate) packs: BTreeMap<Pack, u64>,
}

impl Inventory {
    /// Whether the key that holds a listed object exists, and has the right size.
    pub(crate) fn has(&self, quorum: QuorumId, object: &Object) -> bool {
        match object.pack {
            Some(pack) => self.packs.get(&pack) == Some(&pack.size_bytes.into()),
            None => self.objects.get(&object.id(quorum)) == Some(&object.size_bytes),
        }
    }

    /// Removes the key that holds a listed object.
    pub(crate) fn remove(&mut self, quorum: QuorumId, object: &Object) {
        match object.pack {
            Some(pack) => self.packs.remove(&pack),
            None => self.objects.remove(&object.id(quorum)),
        };
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.objects.is_empty() && self.packs.is_empty()
    }
}

/// The archive of one cluster.
#[derive(Clone)]
pub struct Archive {
    /// The store that has the archive's directory.
    pub store: Arc<dyn Store>,
    /// The name of the archive's directory.
    pub id: String,
}

impl Archive {
    /// Writes the identity.
    ///
    /// # Errors
    /// The store has failed.
    pub async fn create(&self) -> Result<(), ArchiveError> {
        Ok(self.store.put(&self.key("identity"), vec![IDENTITY.into()]).await?)
    }

    /// Checks that the store has this archive. The identity is its oldest object, so a rule of the bucket deletes it first.
    ///
    /// # Errors
    /// The store has failed, or is not the right one.
    pub async fn check_identity(&self) -> Result<(), ArchiveError> {
        match self.store.get(&self.key("identity"), Some(0..1)).await {
            Ok(_) => Ok(()),
            Err(StoreError::Missing(key)) => Err(ArchiveError::NoIdentity { key }),
            Err(StoreError::NoDirectory(directory)) => {
                Err(ArchiveError::NoIdentity { key: format!("{directory}/{}", self.key("identity")) })
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Replaces an error about damage if the identity is missing too. A wrong or unmounted store lacks all objects, although
    /// none of them is lost.
    pub async fn rule_out_wrong_store(&self, error: ArchiveError) -> ArchiveError {
        if error.is_damage()
            && let Err(wrong_store) = self.check_identity().await
        {
            return wrong_store;
        }
        error
    }

    fn key(&self, name: &str) -> String {
        format!("{}/{name}", self.id)
    }

    /// The key of a partition's object that is in no pack.
    pub fn object_key(&self, quorum: QuorumId, ObjectName { term, number, salt }: ObjectName) -> String {
        format!("{}/logs/{quorum}/{term}-{number}-{salt:016x}", self.id)
    }

    pub(crate) fn pack_key(&self, Pack { backup, token, size_bytes }: Pack) -> String {
        format!("{}/logs/packs/{backup:010}-{token:016x}-{size_bytes}", self.id)
    }

    /// The key that holds a listed object, which is its own or its pack's, and the size of all that is under that key.
    pub fn holder_of(&self, quorum: QuorumId, object: &Object) -> Stored {
        match object.pack {
            Some(pack) => Stored { key: self.pack_key(pack), size_bytes: pack.size_bytes.into() },
            None => Stored { key: self.object_key(quorum, object.name), size_bytes: object.size_bytes },
        }
    }

    /// Whether a key is that of an object or a pack with records.
    pub fn is_object_key(key: &str) -> bool {
        key.split('/').nth(1) == Some("logs")
    }

    /// The key of a backup's manifest.
    pub fn manifest_key(&self, BackupId { number, token, has_only_lists }: BackupId) -> String {
        format!("{}/{}/{number:010}-{token:016x}", self.id, manifest_directory(has_only_lists))
    }

    pub(crate) fn claim_key(&self, token: u64) -> String {
        format!("{}/claims/{token:016x}", self.id)
    }

    pub(crate) async fn list_all_objects(&self) -> Result<Inventory, ArchiveError> {
        let mut inventory = Inventory::default();
        for Stored { key, size_bytes } in self.store.list(&self.key("logs")).await? {
            if let Some(id) = self.parse_object_key(&key) {
                inventory.objects.insert(id, size_bytes);
            } else if let Some(pack) = self.parse_pack_key(&key) {
                inventory.packs.insert(pack, size_bytes);
            }
        }
        Ok(inventory)
    }

    /// The objects of some partitions that are in no pack. These include all final objects.
    pub(crate) async fn list_objects_of(&self, quorums: Vec<QuorumId>) -> Result<Listing, ArchiveError> {
        let list = |quorum| self.list_objects_in(format!("logs/{quorum}"));
        let listings = each(quorums, OPERATIONS_COUNT_MAX, list).await?;
        Ok(listings.into_iter().flatten().collect())
    }

    async fn list_objects_in(&self, directory: String) -> Result<Listing, ArchiveError> {
        let stored = self.store.list(&self.key(&directory)).await?;
        Ok(stored
            .into_iter()
            .filter_map(|it| Some((self.parse_object_key(&it.key)?, it.size_bytes)))
            .collect())
    }

    fn parse_object_key(&self, key: &str) -> Option<ObjectId> {
        let mut parts = key.rsplit(['/', '-']);
        let salt = u64::from_str_radix(parts.next()?, 16).ok()?;
        let number = parts.next()?.parse().ok()?;
        let term = parts.next()?.parse().ok()?;
        let quorum = QuorumId(parts.next()?.parse().ok()?);

        let name = ObjectName { term, number, salt };
        (self.object_key(quorum, name) == key).then_some(ObjectId { quorum, name })
    }

    fn parse_pack_key(&self, key: &str) -> Option<Pack> {
        let mut parts = key.rsplit(['/', '-']);
        let size_bytes = parts.next()?.parse().ok()?;
        let token = u64::from_str_radix(parts.next()?, 16).ok()?;
        let backup = parts.next()?.parse().ok()?;

        let pack = Pack { backup, token, size_bytes };
        (self.pack_key(pack) == key).then_some(pack)
    }

    /// The manifests of backups and of saved lists.
    ///
    /// # Errors
    /// The store has failed.
    pub async fn list_all_manifests(&self) -> Result<Vec<BackupId>, ArchiveError> {
        let backups = self.list_manifests(false).await?;
        let lists = self.list_manifests(true).await?;
        Ok([backups, lists].concat())
    }

    pub(crate) async fn list_manifests(&self, has_only_lists: bool) -> Result<Vec<BackupId>, ArchiveError> {
        let stored = self.store.list(&self.key(manifest_directory(has_only_lists))).await?;
        Ok(self.manifests_among(&stored, has_only_lists))
    }

    /// The backups from this number on. Earlier ones cost no requests, however many are retained.
    pub(crate) async fn list_backups_from(&self, number: u64) -> Result<Vec<BackupId>, ArchiveError> {
        let directory = self.key(manifest_directory(false));
        let stored = self.store.list_after(&directory, &format!("{directory}/{number:010}")).await?;
        let mut ids = self.manifests_among(&stored, false);
        ids.retain(|id| id.number >= number);
        Ok(ids)
    }

    fn manifests_among(&self, stored: &[Stored], has_only_lists: bool) -> Vec<BackupId> {
        let parse = |key: &str| {
            let (number, token) = key.rsplit('/').next()?.split_once('-')?;
            let token = u64::from_str_radix(token, 16).ok()?;
            let id = BackupId { number: number.parse().ok()?, token, has_only_lists };
            (self.manifest_key(id) == key).then_some(id)
        };
        stored.iter().filter_map(|it| parse(&it.key)).collect()
    }

    /// The tokens of the claims.
    ///
    /// # Errors
    /// The store has failed.
    pub async fn list_claims(&self) -> Result<Vec<u64>, ArchiveError> {
        Ok(self.list_claims_and_notices().await?.0)
    }

    /// The notices of promotions share the directory of the claims, so that looking for them costs no request.
    pub(crate) async fn list_claims_and_notices(&self) -> Result<(Vec<u64>, Vec<Successor>), ArchiveError> {
        let parse = |key: &str| {
            let token = u64::from_str_radix(key.rsplit('/').next()?, 16).ok()?;
            (self.claim_key(token) == key).then_some(token)
        };
        let stored = self.store.list(&self.key("claims")).await?;
        let tokens = stored.iter().filter_map(|it| parse(&it.key)).collect();
        Ok((tokens, stored.iter().filter_map(|it| self.parse_notice_key(&it.key)).collect()))
    }

    pub(crate) fn notice_key(&self, Successor { archive_id, at_ms, fences }: &Successor) -> String {
        let effect = if *fences { "fence" } else { "warn" };
        format!("{}/claims/promoted.{at_ms}.{effect}.{archive_id}", self.id)
    }

    /// The object that has the key of the last notice that fences.
    pub(crate) fn fence_key(&self) -> String {
        self.key("fence")
    }

    pub(crate) fn parse_notice_key(&self, key: &str) -> Option<Successor> {
        let mut parts = key.rsplit('/').next()?.splitn(4, '.').skip(1);
        let at_ms = parts.next()?.parse().ok()?;
        let fences = parts.next()? == "fence";
        let notice = Successor { archive_id: parts.next()?.to_owned(), at_ms, fences };
        (self.notice_key(&notice) == key).then_some(notice)
    }
}

fn manifest_directory(has_only_lists: bool) -> &'static str {
    if has_only_lists { "lists" } else { "backups" }
}
