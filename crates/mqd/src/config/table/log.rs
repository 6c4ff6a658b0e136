//! The keys under `[log]`: the segment files.

use crate::config::declare::{BROKER, GIB, KIB, MIB, section};

section! {
    [log]
    /// The size at which a segment file is full, unless the topic sets segment.bytes.
    segment_bytes: Size(MIB..=4 * GIB) = BROKER.segment_size_bytes_max;
    /// Bytes of the newest records, over all partitions, that stay in the page cache for readers. Older
    /// records are read from the disk. 0: the kernel decides.
    cached_bytes: Size(0..=1024 * GIB) = BROKER.cached_bytes_max;
    /// Bytes of the newest batches, over all partitions that are being read, that stay in the broker's own
    /// memory. Readers that keep up get them without a system call. 0: none do.
    tail_bytes: Size(0..=1024 * GIB) = BROKER.tail_bytes_max;
    /// The size of the journals of all shards together. Small batches to many partitions share one write and
    /// one sync there, from cluster level 10 on. Up to twice as much memory holds them until their
    /// segments have them. 0: each partition is synced by itself.
    journal_bytes: Size(0..=4 * GIB) = BROKER.journal_bytes;
    /// Writes of at least this size bypass the page cache, unless a reader is near the end of their partition.
    /// That takes less CPU. It needs ext4 or XFS, Linux 6.1, and log.cached_bytes above 0. 0: no write does.
    direct_write_bytes: Size(0..=GIB) = BROKER.direct_write_bytes_min;
    /// The most disk space that is allocated at once for a growing segment. Small logs get less.
    preallocate_bytes: Size(4 * KIB..=GIB) = BROKER.preallocate_step_bytes;
    /// Whether one syncfs replaces the fdatasync of 16 or more files (on ext4 only). That is much faster
    /// with many busy partitions. But syncfs waits for the writes of all programs on the file system, and
    /// ends mqd if one of them has failed. Set it to false where others write to the same file system.
    syncfs: Bool = BROKER.syncfs;
}
