//! The keys under `[broker]`: who this broker is, and where its data is.

use crate::config::declare::{seconds, section};

section! {
    [broker]
    /// The broker's number in its cluster. A data directory belongs to the id that first used it.
    id: Number(1..=i32::MAX as u32) = 1;
    /// The directory of everything durable. A relative path starts at the directory in which mqd was
    /// started. Only one mqd at a time can use it.
    data_dir: Path = "./mq-data".into();
    /// The failure domain of this broker, such as a rack or a zone. Empty: unknown.
    rack: Text = String::new();
    /// Number of engines among which the partitions are divided. Each has one thread, which also writes to
    /// the disk. 0: one per processor, at most 4.
    shards: Number(0..=64) = 0;
    /// How long a stop may take. Requests in flight are answered, then the logs are closed.
    stop_timeout: Duration(seconds(1)..=seconds(600)) = seconds(25);
}
