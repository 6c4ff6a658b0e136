//! Carries out the transfers of a restore for the partitions that this broker leads.

use crate::local::Local;
use futures::FutureExt;
use mq_archive::Transferrer;
use mq_model::api::{Error, invalid};
use mq_model::archive::{Transfer, Transferred};
use mq_types::QuorumId;

/// The memory of a transfer that appends: two blocks that are downloaded, one that is decoded, and its copy.
const APPEND_BYTES_MAX: u64 = 16 << 20;

pub(crate) async fn transfer(
    local: &Local,
    quorum: QuorumId,
    transfer: Transfer,
) -> Result<Transferred, Error> {
    let stores = &local.stores;
    let source = stores.archive_with(&transfer.archive_id).map_err(|error| invalid("store", error))?;
    let own = stores.archive().ok();

    let size_bytes =
        transfer.saved.objects.iter().map(|object| object.size_bytes).fold(0, u64::saturating_add);
    let room_bytes = if transfer.copy_name.is_some() {
        size_bytes
    } else {
        size_bytes.saturating_mul(2).min(APPEND_BYTES_MAX)
    };
    let _room = stores.upload_room.acquire(room_bytes as usize).await;

    let submit = |request| local.replicas.submit_and_wait(quorum, request).boxed();
    Transferrer { quorum, source: &source, own: own.as_ref(), submit: &submit }.run(transfer).await
}
