//! The keys under `[store]`: where backups and the history of tiered topics are kept.

use crate::config::declare::{BROKER, KIB, MIB, millis, seconds, section};

section! {
    [store]
    /// The store, the same for all brokers: a directory, s3://BUCKET/PREFIX, gs://… or az://…. For S3, add
    /// ?region=NAME, or ?endpoint=URL for another server. Empty: archive/ in the data directory of a single
    /// broker, and none in a cluster. It is not used before the first backup or tiered topic.
    url: Text = String::new();
    /// A file with the bucket's keys, in lines like AWS_ACCESS_KEY_ID=… and AWS_SECRET_ACCESS_KEY=…. It is read
    /// at the start. Empty: the environment has these variables.
    credentials_file: Text = String::new();
    /// Whether the role of the machine, container or pod may be used. Looking for it calls a metadata address.
    machine_credentials: Bool = false;
    /// The certificate authorities for the store's https. Empty: the system's; the image has none.
    ca_file: Text = String::new();
    /// The store with the backups of other clusters, which is only read. Empty: store.url.
    restore_url: Text = String::new();
    /// The keys for store.restore_url. Empty: those of store.url.
    restore_credentials_file: Text = String::new();
    /// The size at which an object is full. A partition may have 131,072 objects.
    object_bytes: Size(64 * KIB..=128 * MIB) = BROKER.store.object_bytes;
    /// How often objects are deleted that nothing needs. They stay at least this long, for reads under way.
    collect_interval: Duration(seconds(1)..=seconds(7 * 24 * 3600)) = millis(BROKER.store.collect_interval_ms);
}
