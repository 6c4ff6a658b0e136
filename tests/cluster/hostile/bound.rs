//! The bound on the memory of a broker that has ample memory and small limits: the sum of the caps of all its uses.

use super::broker::{KIB, MIB};

/// A full coordinator, if `groups.state_bytes_max` is 32 MiB: its state, its leader's working copy, its last snapshot, and
/// the log since that snapshot.
pub(crate) const COORDINATOR_BYTES: u64 = 4 * 32 * MIB;

/// The bound for a broker with these limits. Of two limits the later one holds.
pub(crate) fn bound_bytes(limits: &[(&str, u64)]) -> u64 {
    let limit = |name: &str| {
        let found = limits.iter().rfind(|(key, _)| key.trim_start_matches("limits.") == name);
        found.unwrap_or_else(|| panic!("the test sets no {name}")).1
    };
    let processors = std::thread::available_parallelism().map_or(1, usize::from) as u64;
    let request_bytes = limit("request_bytes_max");
    let decompressed_bytes = limit("decompressed_bytes_max");
    let connections_count = limit("connections_max");

    let uses = [
        ("the program, metadata and unused allocator memory", 128 * MIB),
        ("requests being received", 20 * request_bytes),
        ("batches waiting to be written", limit("produce_inflight_bytes_max")),
        ("batches in the journal, and cached ones", 2 * limit("log.journal_bytes") + limit("log.tail_bytes")),
        ("responses not yet written to the socket", limit("responses_bytes_max")),
        ("decompressed records that did not fit into a response", 2 * decompressed_bytes),
        ("unread data in HTTP/2 flow control windows", limit("windows_bytes_max")),
        ("connections", connections_count * MIB),
        ("concurrent calls", (limit("calls_max") + 4 * connections_count) * 64 * KIB),
        ("partitions followed by open reads", limit("followed_partitions_max") * 2 * KIB),
        ("compaction", limit("compaction.key_map_bytes") + 3 * decompressed_bytes),
        ("pending group and acknowledgement requests, and group descriptions", 224 * MIB),
        ("Kafka responses being assembled or waiting for the response budget", 128 * MIB),
        ("queues: decoded records, requests, maintenance, AMQP messages in flight", 448 * MIB),
        ("AMQP: channels, consumers, large decoded field tables", 256 * MIB),
        ("AMQP: unconfirmed and unacknowledged messages, excluding their contents", 256 * MIB),
        ("AMQP: uncommitted messages, direct replies", 384 * MIB),
        ("ZeroMQ: subscription prefixes", 128 * MIB),
        ("decoding", processors * (2 * decompressed_bytes + request_bytes + 64 * MIB)),
    ];
    uses.iter().map(|(_, bytes)| bytes).sum()
}
