//! A copy of a cluster, or a cluster that was set back to an older state, would delete objects that the other one needs.
//!
//! So the keeper keeps writing *claims*: random tokens, each committed to the catalog before it is written to the store. A
//! claim that the catalog does not know is from another copy, and then nothing is deleted until an operator says so.

use crate::cluster::{OPERATIONS_COUNT_MAX, each};
use crate::{Archive, ArchiveError, Cluster, succession};
use mq_model::controller::{ArchiveAction, NewClaim};
use std::sync::atomic::{AtomicU64, Ordering};

/// The claims of one keeper. Its backups and its collector renew them side by side.
#[derive(Default)]
pub(crate) struct Claims {
    /// How often the store has shown a claim that the catalog did not know.
    doubts_count: AtomicU64,
}

/// No other copy of the cluster seemed to use the archive when the claim was renewed.
#[derive(Clone, Copy)]
pub(crate) struct Ownership<'a> {
    claims: &'a Claims,
    doubts_count: u64,
}

impl Claims {
    /// Writes a new claim, and deletes the cluster's earlier ones. `None`: the archive is contested.
    pub(crate) async fn renew(
        &self,
        cluster: &dyn Cluster,
        archive: &Archive,
    ) -> Result<Option<Ownership<'_>>, ArchiveError> {
        let ownership = Ownership { claims: self, doubts_count: self.doubts_count.load(Ordering::Relaxed) };
        archive.check_identity().await?;
        let (stored, notices) = archive.list_claims_and_notices().await?;
        // Only the image after the change is certain, but a collection must not go on while that is awaited.
        if cluster.image().catalog.has_foreign_claim(&stored) {
            self.doubts_count.fetch_add(1, Ordering::Relaxed);
        }

        succession::heed_notices(cluster, notices).await?;

        let token = cluster.random();
        let image = cluster.change(ArchiveAction::Claim(NewClaim { token, stored: stored.clone() })).await?;
        let is_contested = image.catalog.is_contested(&stored);
        cluster.report(&mut |status| status.is_contested = is_contested);

        archive.store.put(&archive.claim_key(token), vec![image.cluster_id.clone().into()]).await?;
        let own = stored.into_iter().filter(|claim| image.catalog.claims.contains(claim));
        remove_claims(archive, own.collect()).await?;
        Ok((!is_contested).then_some(ownership))
    }
}

impl Ownership<'_> {
    /// To be called right before each deletion.
    pub(crate) fn check(self) -> Result<(), ArchiveError> {
        if self.claims.doubts_count.load(Ordering::Relaxed) != self.doubts_count {
            return Err(ArchiveError::Overtaken {
                what: "an unknown claim has appeared during a collection",
            });
        }
        Ok(())
    }
}

/// Deletes claims from the store.
///
/// # Errors
/// The store has failed.
pub async fn remove_claims(archive: &Archive, tokens: Vec<u64>) -> Result<(), ArchiveError> {
    let remove = |token| async move { Ok(archive.store.delete(&archive.claim_key(token)).await?) };
    each(tokens, OPERATIONS_COUNT_MAX, remove).await.map(drop)
}
