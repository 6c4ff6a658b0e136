//! A copy of a cluster, or a cluster that was set back to an older state, would delete objects that the other one needs.
//!
//! So the keeper keeps writing *claims*: random tokens, each committed to the catalog before it is written to the store. A
//! claim that the catalog does not know is from another copy, and then nothing is deleted until an operator says so.

use crate::cluster::{OPERATIONS_COUNT_MAX, each};
use crate::{Archive, ArchiveError, Cluster};
use mq_engine::controller::{ArchiveAction, NewClaim};

/// Whether another copy of the cluster seems to use the archive.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ownership {
    Sole,
    Contested,
}

/// Writes a new claim, and deletes the cluster's earlier ones.
pub(crate) async fn renew(cluster: &dyn Cluster, archive: &Archive) -> Result<Ownership, ArchiveError> {
    archive.check_identity().await?;
    let stored = archive.list_claims().await?;
    let token = cluster.random();
    let image = cluster.change(ArchiveAction::Claim(NewClaim { token, stored: stored.clone() })).await?;

    let (own, foreign): (Vec<_>, Vec<_>) =
        stored.into_iter().partition(|it| image.catalog.claims.contains(it));
    let is_contested = image.catalog.needs_claim || !foreign.is_empty();
    cluster.report(&mut |status| status.is_contested = is_contested);

    archive.store.put(&archive.claim_key(token), vec![image.cluster_id.clone().into()]).await?;
    remove_claims(archive, own).await?;
    Ok(if is_contested { Ownership::Contested } else { Ownership::Sole })
}

/// Deletes claims from the store.
///
/// # Errors
/// The store has failed.
pub async fn remove_claims(archive: &Archive, tokens: Vec<u64>) -> Result<(), ArchiveError> {
    let remove = |token| async move { Ok(archive.store.delete(&archive.claim_key(token)).await?) };
    each(tokens, OPERATIONS_COUNT_MAX, remove).await.map(drop)
}
