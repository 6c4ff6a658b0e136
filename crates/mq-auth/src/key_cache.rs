//! The stored copy of an OpenID Connect provider's keys, for a broker that restarts while the provider is down.
//!
//! The copy is a JWK set with additional members, so an operator can also use it as the file `oidc.keys`. It records the
//! source of the keys and the time of the fetch: a restart must neither carry keys over to another provider nor extend
//! their life.

use crate::key_set::{self, Key, OidcOptions};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::time::Duration;

const VERSION: u16 = 1;

#[derive(Serialize, Deserialize)]
struct KeyCache {
    version: u16,
    /// The checksum of the JSON with 0 in this member. With a corrupt key, a ready broker would reject every token.
    crc32: u32,
    issuer: String,
    /// The value of `oidc.keys`.
    source: String,
    fetched_at_ms: i64,
    keys: Vec<Value>,
}

impl KeyCache {
    fn to_json(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("all map keys are strings")
    }
}

/// The copy of keys that have just been fetched.
pub(crate) fn encode(options: &OidcOptions, keys: Vec<Value>) -> Vec<u8> {
    let mut cache = KeyCache {
        version: VERSION,
        crc32: 0,
        issuer: options.issuer.clone(),
        source: options.keys.clone(),
        fetched_at_ms: crate::now_ms(),
        keys,
    };
    cache.crc32 = crc32fast::hash(&cache.to_json());
    cache.to_json()
}

/// The keys in a copy, and their age at the time `now_ms`.
pub(crate) fn decode(
    options: &OidcOptions,
    bytes: &[u8],
    now_ms: i64,
) -> Result<(Vec<Key>, Duration), &'static str> {
    let mut cache: KeyCache = serde_json::from_slice(bytes).map_err(|_| "the file is corrupt")?;
    if cache.version != VERSION {
        return Err("the file has an unknown format version");
    }
    let crc32 = std::mem::take(&mut cache.crc32);
    if crc32 != crc32fast::hash(&cache.to_json()) {
        return Err("the file is corrupt");
    }
    if cache.issuer != options.issuer || cache.source != options.keys {
        return Err("oidc.issuer or oidc.keys has changed since the keys were fetched");
    }

    // A time in the future counts as age too, or keys fetched under a wrong clock could stay valid for years.
    let age = Duration::from_millis(now_ms.abs_diff(cache.fetched_at_ms));
    Ok((key_set::select_usable("the cache", cache.keys).keys, age))
}
