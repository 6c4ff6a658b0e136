//! One cluster's directory in a store, and the keys in it:
//!
//! ```text
//! <archive id>/identity
//! <archive id>/claims/<token>
//! <archive id>/logs/<quorum>/<term>-<number>-<salt>
//! <archive id>/backups/<number>-<token>
//! <archive id>/lists/<number>-<token>
//! ```

use crate::ArchiveError;
use mq_engine::archive::ObjectName;
use mq_engine::controller::Backup;
use mq_types::QuorumId;
use mq_types::store::{Store, StoreError};
use std::collections::BTreeMap;
use std::sync::Arc;

const IDENTITY: &str =
    "This directory has backups and records of an mq cluster. Deleting any file in it may lose records.\n";

/// The archive of one cluster.
#[derive(Clone)]
pub struct Archive {
    /// The store.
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
            Err(StoreError::Missing(key)) => Err(ArchiveError::Unavailable(format!(
                "the store lacks {key}: it is not the one that all brokers share, it is not mounted, or a rule deletes its objects"
            ))),
            found => Ok(found.map(drop)?),
        }
    }

    pub(crate) fn key(&self, name: &str) -> String {
        format!("{}/{name}", self.id)
    }

    /// The key of a partition's object.
    pub fn object_key(&self, quorum: QuorumId, ObjectName { term, number, salt }: ObjectName) -> String {
        format!("{}/logs/{quorum}/{term}-{number}-{salt:016x}", self.id)
    }

    /// The key of a backup's manifest.
    pub fn manifest_key(&self, backup: &Backup) -> String {
        format!(
            "{}/{}/{:010}-{:016x}",
            self.id,
            manifests(backup.has_only_lists),
            backup.number,
            backup.token
        )
    }

    pub(crate) fn claim_key(&self, token: u64) -> String {
        format!("{}/claims/{token:016x}", self.id)
    }

    /// The sizes of the objects of one partition, or of all. In all lists, keys of another shape are left out.
    pub(crate) async fn list_objects(
        &self,
        of: Option<QuorumId>,
    ) -> Result<BTreeMap<(QuorumId, ObjectName), u64>, ArchiveError> {
        let parse = |key: &str| {
            let mut parts = key.rsplit(['/', '-']);
            let salt = u64::from_str_radix(parts.next()?, 16).ok()?;
            let [number, term, quorum] = [(); 3].map(|()| parts.next()?.parse().ok());
            Some((QuorumId(quorum?), ObjectName { term: term?, number: number?, salt }))
                .filter(|it| self.object_key(it.0, it.1) == key)
        };
        let stored = self
            .store
            .list(&self.key(&of.map_or("logs".to_owned(), |quorum| format!("logs/{quorum}"))))
            .await?;
        Ok(stored.into_iter().filter_map(|it| Some((parse(&it.key)?, it.size_bytes))).collect())
    }

    /// The backups or the saved lists, as far as their keys tell.
    pub(crate) async fn list_manifests(&self, has_only_lists: bool) -> Result<Vec<Backup>, ArchiveError> {
        let parse = |key: &str| {
            let (number, token) = key.rsplit('/').next()?.split_once('-')?;
            let (number, token) = (number.parse().ok()?, u64::from_str_radix(token, 16).ok()?);
            Some(Backup { number, token, has_only_lists, ..Backup::default() })
                .filter(|it| self.manifest_key(it) == key)
        };
        Ok(self
            .store
            .list(&self.key(manifests(has_only_lists)))
            .await?
            .iter()
            .filter_map(|it| parse(&it.key))
            .collect())
    }

    pub(crate) async fn list_claims(&self) -> Result<Vec<u64>, ArchiveError> {
        let parse = |key: &str| {
            u64::from_str_radix(key.rsplit('/').next()?, 16).ok().filter(|it| self.claim_key(*it) == key)
        };
        Ok(self.store.list(&self.key("claims")).await?.iter().filter_map(|it| parse(&it.key)).collect())
    }
}

fn manifests(has_only_lists: bool) -> &'static str {
    if has_only_lists { "lists" } else { "backups" }
}
