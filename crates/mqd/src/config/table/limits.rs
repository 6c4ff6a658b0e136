//! The keys under `[limits]`: what clients may take of memory, disk and time.

use crate::config::declare::{BROKER, GIB, KIB, MIB, PORT, millis, seconds, section};

section! {
    [limits]
    /// The memory limit of the broker process, at least 128 MiB. It sizes the memory pool, and below 4 GiB it
    /// lowers the defaults of other keys, such as limits.connections_max and limits.cluster_partitions_max.
    /// Capped at the cgroup (container) limit. 0: the cgroup limit, or else 75% of the machine's memory.
    memory_bytes_max: Size(0..=1024 * GIB) = 0;
    /// The maximum request size. A topic's max.message.bytes cannot exceed what fits into one request. A
    /// Kafka produce request, which carries batches for many partitions, may be seven times as large.
    request_bytes_max: Size(64 * KIB..=GIB) = PORT.request_bytes_max as u64;
    /// The maximum size of a fetch response, unless a single record or batch is larger. Many gRPC clients
    /// reject responses over 4 MiB. A Kafka consumer that is catching up over a fast link gets up to five times
    /// as much, if it allows that and memory is free.
    response_bytes_max: Size(64 * KIB..=GIB) = PORT.response_bytes_max as u64;
    /// The maximum time that a produce request may wait for its response.
    produce_timeout_max: Duration(seconds(1)..=seconds(600)) = millis(PORT.produce_timeout_ms_max);
    /// The maximum unacknowledged bytes on one produce stream. At this limit, the client must wait for
    /// responses (backpressure).
    produce_stream_window_bytes: Size(64 * KIB..=GIB) = PORT.produce_stream_window_bytes as u64;
    /// The maximum total size of accepted batches that await a response. Above it, produce requests wait or
    /// are rejected. 0: derived from the memory of the machine or cgroup.
    produce_inflight_bytes_max: Size(0..=64 * GIB) = 0;
    /// The maximum bytes per partition waiting to be written to disk. Above it, produce requests to that
    /// partition are rejected.
    partition_inflight_bytes_max: Size(MIB..=4 * GIB) = BROKER.limits.partition_inflight_bytes_max as u64;
    /// The maximum size of a batch after decompression. For new batches, capped at 1/32 of
    /// limits.memory_bytes_max or at the topic's max.message.bytes, whichever is larger.
    decompressed_bytes_max: Size(MIB..=4 * GIB) = BROKER.limits.decompressed_bytes_max as u64;
    /// Records are rejected with DISK_FULL when free disk space falls below this value. Capped at 5% of the
    /// file system.
    disk_reserve_bytes: Size(0..=1024 * GIB) = BROKER.limits.disk_reserve_bytes;
    /// The size of the file "ballast" in the data directory. Its space is released when something else fills
    /// the disk, so that trims, deletions and restarts still work. Capped at 5% of the file system.
    disk_ballast_bytes: Size(0..=1024 * GIB) = BROKER.limits.disk_ballast_bytes;
    /// The maximum time that a fetch may wait for records.
    fetch_wait_max: Duration(seconds(1)..=seconds(3600)) = millis(PORT.fetch_wait_ms_max);
    /// How long a client may leave responses unread before its stream is closed.
    responses_unread_max: Duration(seconds(1)..=seconds(3600)) = millis(PORT.responses_unread_ms_max);
    /// The maximum number of partitions in one request.
    request_partitions_max: Number(1..=1_000_000) = PORT.request_partitions_max_count as u32;
    /// The maximum number of concurrent calls per connection. Additional calls wait in the client, without an
    /// error.
    connection_streams_max: Number(1..=100_000) = PORT.connection_streams_max_count;
    /// The maximum number of open connections. Additional connections are closed as soon as they are
    /// accepted, except for a few operator calls. Capped at two thirds of the process's open file limit.
    connections_max: Number(1..=100_000) = PORT.connections_max_count as u32;
    /// The maximum number of concurrent calls across all connections. Additional calls are rejected with
    /// OVERLOADED. The first four calls of each connection are not counted.
    calls_max: Number(1..=1_000_000) = PORT.calls_max_count as u32;
    /// The time limit for detecting the protocol of a new connection. Unless logins are enforced, a classic
    /// RocketMQ client may stay silent for two minutes before this time begins.
    handshake_timeout: Duration(seconds(1)..=seconds(600)) = millis(PORT.handshake_ms_max);
    /// The total size of all flow control windows (bytes that clients may send before the broker reads them),
    /// beyond 64 KiB per connection. A new connection gets an eighth of the remainder, at most 32 MiB. A
    /// small window limits throughput on high-latency links. 0: derived from the memory of the machine or
    /// cgroup.
    windows_bytes_max: Size(0..=64 * GIB) = 0;
    /// The maximum total number of partitions followed by open reads. Additional ones are rejected with
    /// OVERLOADED. The first sixteen of each connection are not counted.
    followed_partitions_max: Number(1..=10_000_000) = PORT.followed_partitions_max_count as u32;
    /// The maximum total size of responses read from the log but not yet received by clients. One connection
    /// may use an eighth. At the limit, consumers wait and stalled connections are closed. 0: derived from
    /// the memory of the machine or cgroup.
    responses_bytes_max: Size(0..=64 * GIB) = 0;
    /// The maximum state that the queues of one partition keep for records that wait out of order because of
    /// a delay, a retry, key ordering or priority. Above it, priority order is not maintained, and cluster
    /// health reports a finding.
    queue_state_bytes_max: Size(MIB..=512 * MIB) = BROKER.limits.queue_state_bytes_max;
    /// The maximum number of partitions per topic.
    topic_partitions_max: Number(1..=100_000) = BROKER.controller.partitions_per_topic_max;
    /// The maximum number of partitions in the cluster, including those of deleted topics that can still be
    /// restored.
    cluster_partitions_max: Number(1..=1_000_000) = BROKER.controller.partitions_per_cluster_max;
    /// The maximum number of queue partitions in the cluster: each queue (share group, RocketMQ consumer
    /// group) counts once for every partition of its topic. 0: one per 32 KiB of limits.memory_bytes_max.
    queue_partitions_max: Number(0..=1_000_000_000) = 0;
}
