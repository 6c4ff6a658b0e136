//! The keys under `[log]`: the segment files.

use crate::config::declare::{BROKER, GIB, KIB, MIB, section};

section! {
    [log]
    /// The size at which a new segment file is started, unless the topic sets segment.bytes.
    segment_bytes: Size(MIB..=4 * GIB) = BROKER.segment_size_bytes_max;
    /// The total size of recent records, across all partitions, kept in the page cache for consumers. Older
    /// records are read from disk. 0: the kernel decides.
    cached_bytes: Size(0..=1024 * GIB) = BROKER.cached_bytes_max;
    /// The total size of recent batches cached in the broker's own memory, across all partitions being read.
    /// Consumers that keep up are served from it without a system call. 0: disabled.
    tail_bytes: Size(0..=1024 * GIB) = BROKER.tail_bytes_max;
    /// The total size of the journals (write-ahead logs) of all shards. In a journal, small batches for many
    /// partitions share one write and one sync (group commit). Up to twice this much memory buffers them
    /// until they are written to their segments. 0: each partition is synced separately.
    journal_bytes: Size(0..=4 * GIB) = BROKER.journal_bytes;
    /// Writes of at least this size bypass the page cache (direct I/O) to save CPU, unless a consumer is near
    /// the end of the partition. Requires ext4 or XFS, Linux 6.1, and log.cached_bytes above 0. 0: disabled.
    direct_write_bytes: Size(0..=GIB) = BROKER.direct_write_bytes_min;
    /// The maximum disk space preallocated at a time for a growing segment. Small logs get less.
    preallocate_bytes: Size(4 * KIB..=GIB) = BROKER.preallocate_step_bytes;
    /// Whether one syncfs replaces the fdatasync of 16 or more files (ext4 only), which is much faster with
    /// many busy partitions. However, syncfs waits for the writes of all programs on the file system, and mqd
    /// exits if any of those writes fails. Set it to false if other programs write to that file system.
    syncfs: Bool = BROKER.syncfs;
}
