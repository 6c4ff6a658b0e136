//! Keeps the OpenID Connect provider's keys in the data directory, so that a restart during the provider's outage locks
//! no client out. `mq-auth` defines the content.
//!
//! The file is a cache, so a failure to read or write it is not fatal.

use crate::clock::wall_ms;
use crate::data_dir::DataDir;
use bytes::Bytes;
use mq_auth::Authority;
use std::sync::{Arc, Weak};
use tokio_util::sync::CancellationToken;

pub(crate) const NAME: &str = "oidc.cache";

/// Stores the keys of the first fetch, or restores the stored ones if that fetch has failed. Then stores the result of
/// every later fetch, until `ended` is cancelled.
pub(crate) async fn start(authority: &Authority, data_dir: &Arc<DataDir>, ended: &CancellationToken) {
    let Some(mut fetches) = authority.watch_token_key_cache() else { return };
    let first = fetches.borrow_and_update().clone();
    match first {
        Some(cache) => store(Arc::downgrade(data_dir), cache).await,
        None => restore(authority, data_dir).await,
    }

    // A strong reference would keep the directory locked after the broker has stopped.
    let data_dir = Arc::downgrade(data_dir);
    tokio::spawn(ended.clone().run_until_cancelled_owned(async move {
        while fetches.changed().await.is_ok() {
            let cache = fetches.borrow_and_update().clone().expect("only a successful fetch is announced");
            store(data_dir.clone(), cache).await;
        }
    }));
}

async fn restore(authority: &Authority, data_dir: &DataDir) {
    let path = data_dir.path().join(NAME);
    let restored = match tokio::fs::read(&path).await {
        Ok(cache) => authority.restore_token_keys(&cache, wall_ms()).map_err(str::to_owned),
        Err(error) => Err(error.to_string()),
    };
    match restored {
        Ok(()) => tracing::info!("using the OIDC provider's cached keys from {}", path.display()),
        Err(problem) => tracing::warn!("no cached OIDC keys are available: {}: {problem}", path.display()),
    }
}

async fn store(data_dir: Weak<DataDir>, cache: Bytes) {
    let storing = tokio::task::spawn_blocking(move || {
        let Some(data_dir) = data_dir.upgrade() else { return };
        if let Err(error) = data_dir.write_file(NAME, &cache) {
            tracing::warn!("the OIDC provider's keys are not cached for the next start: {error}");
            // The previous file may contain a key that the provider has since withdrawn.
            let _ = data_dir.remove_file(NAME);
        }
    });
    let _ = storing.await;
}
