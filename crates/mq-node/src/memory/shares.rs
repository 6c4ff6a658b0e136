//! How a broker divides its memory limit. Every size that follows from the limit is derived here.
//!
//! The limit has [`PARTS_COUNT`] parts, so with a limit of 256 MiB, a part is one MiB.
//!
//! | Share | Parts | What keeps it within that |
//! |---|---:|---|
//! | [`POOL_PARTS`] | 96 | Memory is reserved before it is used. |
//! | [`STATE_PARTS`] | 56 | State is counted, and leaders refuse growth. Further state takes memory from the pool. |
//! | [`BUFFER_PARTS`] | 36 | Each buffer has a cap. Producers fill the buffers, and the alarm stops producers. |
//! | [`CONNECTION_PARTS`] | 16 | Connections and calls are counted, and what the kernel holds for each is limited. |
//! | [`HEADROOM_PARTS`] | 52 | The alarm is raised when the measured memory reaches into it. |
//!
//! The caps within a share add up to more than the share, because no workload needs all of them at once, and caps that
//! could all be full together would be too small for any single workload. The assertions at the end check what must hold
//! regardless: the shares add up to the limit, and each cap fits into its share.
//!
//! [`MemoryLimit::fit`](super::MemoryLimit::fit) divides the limit by the other constants. Dividing by a `…_DIVISOR` gives a
//! size in bytes. Dividing by a `BYTES_PER_…`, the bytes of the limit for each item, gives a number of items.

use mq_model::pressure::{FLOOR_DIVISOR, StateKind};

const KIB: usize = 1 << 10;
const MIB: usize = 1 << 20;

/// The number of parts in the limit.
pub const PARTS_COUNT: usize = 256;
/// Requests, responses, batches in flight, client state and caches. Traffic is what needs memory fastest.
pub const POOL_PARTS: usize = 96;
/// Stored state, which a follower cannot refuse and a broker cannot evict.
pub const STATE_PARTS: usize = 56;
/// Buffers outside the pool, which their owners cannot wait for.
pub const BUFFER_PARTS: usize = 36;
/// The tasks, buffers and sockets of connections.
pub const CONNECTION_PARTS: usize = 16;
/// The program's pages (about 30 MiB), the kernel's memory, and what is allocated between two measurements.
pub const HEADROOM_PARTS: usize = 52;
/// The measured memory at which producers are blocked.
pub const ALARM_PARTS: usize = PARTS_COUNT - HEADROOM_PARTS;

// Stored state.

/// The parts that state may take from the pool. The other half of the pool is in reserves, with which all traffic makes progress.
pub const STATE_FROM_POOL_PARTS: usize = POOL_PARTS / 2;
/// All stored state together.
pub const ALL_STATE_PARTS: usize = STATE_PARTS + STATE_FROM_POOL_PARTS;

/// The limit of one kind of state; `None`: only config keys and the total limit it.
pub const fn state_parts(kind: StateKind) -> Option<usize> {
    match kind {
        // `BYTES_PER_PARTITION` and `BYTES_PER_QUEUE_PARTITION` are defaults, which an operator may raise.
        StateKind::Partitions => None,
        // Known producers can still grow to four times their size, by remembering more batches.
        StateKind::Producers => Some(24),
        // Two aborted transactions for each KiB of this share; applications abort rarely.
        StateKind::Aborts => Some(8),
        // More than one partition can have at `QUEUE_STATE_DIVISOR`, so that this key is what limits a single queue.
        StateKind::Backlogs => Some(40),
        // More than the locks at `BYTES_PER_LOCK`, from which on pulls only get smaller.
        StateKind::Deliveries => Some(40),
        // Groups and keys take about three times what they count for in `GROUP_STATE_DIVISOR` and `IDEMPOTENCY_KEYS_DIVISOR`.
        StateKind::Groups => Some(80),
        // Refusing records is drastic, so these lists may take all that the other kinds leave.
        StateKind::Segments => None,
        // With 4 GiB, enough for 50,000 keys a second through the default window.
        StateKind::Keys => Some(48),
    }
}

/// `limits.cluster_partitions_max`. An idle replica takes 6 KiB.
pub const BYTES_PER_PARTITION: usize = 40 * KIB;
/// `limits.queue_partitions_max`. A queue takes 8 KiB in each partition.
pub const BYTES_PER_QUEUE_PARTITION: usize = 32 * KIB;
/// `limits.queue_state_bytes_max`, for one partition. Backlogs take twice the memory that they count for.
pub const QUEUE_STATE_DIVISOR: usize = 16;
/// `groups.state_bytes_max`, for each of eight coordinators.
pub const GROUP_STATE_DIVISOR: usize = 64;
/// `groups.idempotency_bytes_max`, for each of eight coordinators.
pub const IDEMPOTENCY_KEYS_DIVISOR: usize = 128;
/// The locks from which on pulls get smaller. A lock takes 400 bytes, so these take a tenth of the limit.
pub const BYTES_PER_LOCK: usize = 4 * KIB;
/// The records that one queue scans ahead. Hundreds of queues may do so at once.
pub const BYTES_PER_LOOKAHEAD_RECORD: usize = 512 * KIB;
/// The time series for plots. One takes 6 KiB, and three times as much while the file is written.
pub const BYTES_PER_HISTORY_SERIES: usize = 200 * KIB;

// Metadata, which every broker keeps and no `StateKind` counts. From 1 GiB on, the controller's own limits are the lower ones.

/// The encoded size of AMQP's exchanges, queues and bindings. Their indexes take many times as much.
pub const TOPOLOGY_DIVISOR: usize = 128;
/// Users; and as many virtual hosts, policies, and groups with configs.
pub const BYTES_PER_METADATA_ITEM: usize = 100 * KIB;
/// ACLs; and as many of RabbitMQ's permissions.
pub const BYTES_PER_ACL: usize = 50 * KIB;
/// Roles.
pub const BYTES_PER_ROLE: usize = MIB;

// The pool. `Purpose` has the reserves within it.

/// The default caps of batches in flight, of responses and of flow-control windows. Even idle connections keep their
/// windows, so those get no more than this of a small limit either.
pub const POOL_BUDGET_DIVISOR: usize = 16;
/// The same caps on a large machine, where a sixteenth would only lengthen queues.
pub const LARGE_POOL_BUDGET_DIVISOR: usize = 64;
/// One budget of client state, as a divisor of the pool. The broker cannot make clients give this memory back.
pub const CLIENT_STATE_OF_POOL_DIVISOR: usize = 4;
/// Input that AMQP connections read ahead, which only saves system calls.
pub const READ_AHEAD_DIVISOR: usize = 32;

// Buffers outside the pool.

/// `log.journal_bytes`. Batches that are only in the journal are also in memory.
pub const JOURNAL_DIVISOR: usize = 32;
/// The size from which a shard's state log is rewritten. Recovery holds both copies of one file in memory.
pub const STATE_LOG_DIVISOR: usize = 64;
/// `compaction.key_map_bytes`. A smaller map needs more passes.
pub const KEY_MAP_DIVISOR: usize = 32;
/// `store.object_bytes`. An object is built in memory.
pub const OBJECT_DIVISOR: usize = 16;
/// The blocks of tiered reads in progress.
pub const TIERED_READS_DIVISOR: usize = 8;
/// The decompressed size of a new batch. Readers decompress a batch in one piece.
pub const DECOMPRESSED_BATCH_DIVISOR: usize = 32;
/// The entries that are cached for lagging followers, and as many that are on their way to them.
pub const CATCH_UP_DIVISOR: usize = 32;
/// The records that wait for one peer.
pub const PEER_RECORDS_DIVISOR: usize = 16;
/// The other messages that wait for one peer.
pub const PEER_CONTROL_DIVISOR: usize = 64;
/// Single messages that wait to be stored.
pub const PUBLISHED_DIVISOR: usize = 16;
/// Dead letters beyond `PUBLISHED_DIVISOR`, which cannot wait for room.
pub const DEAD_LETTERS_DIVISOR: usize = 8;
/// AMQP's direct replies that wait for their consumers.
pub const DIRECT_REPLIES_DIVISOR: usize = 8;
/// The threads of a runtime. Each has its own heap, and decodes its own batch.
pub const BYTES_PER_RUNTIME_THREAD: usize = 64 * MIB;
/// The reads of the log that run at once. Each holds up to 8 MiB.
pub const BYTES_PER_LOG_READ: usize = 64 * MIB;
/// The threads that sync files. Each has a stack and a heap.
pub const BYTES_PER_SYNC_THREAD: usize = 16 * MIB;

// The kernel's memory, in the headroom.

/// The open files of logs. Each keeps about 3 KiB of the kernel's memory from being reclaimed.
pub const BYTES_PER_OPEN_LOG_FILE: usize = 32 * KIB;

// Connections.

/// `limits.connections_max`. An idle connection takes about 8 KiB, and more with TLS.
pub const BYTES_PER_CONNECTION: usize = 128 * KIB;
/// `limits.calls_max`. The large parts of a call are in the pool.
pub const BYTES_PER_CALL: usize = 128 * KIB;
/// `limits.followed_partitions_max`. One takes up to 2 KiB.
pub const BYTES_PER_FOLLOWED_PARTITION: usize = 16 * KIB;
/// A connection's reserve in a budget of client state, which is outside the pool.
pub const CONNECTION_RESERVE_DIVISOR: usize = 32 * KIB;
/// The unsent bytes in one socket, which a cgroup of version 2 charges to the broker.
pub const UNSENT_BYTES_DIVISOR: usize = 16 * KIB;

const _: () = {
    assert!(POOL_PARTS + STATE_PARTS + BUFFER_PARTS + CONNECTION_PARTS + HEADROOM_PARTS == PARTS_COUNT);

    // As many idle partitions, queues and connections as the defaults allow fit.
    assert!(
        PARTS_COUNT * 6 * KIB / BYTES_PER_PARTITION + PARTS_COUNT * 8 * KIB / BYTES_PER_QUEUE_PARTITION
            <= ALL_STATE_PARTS
    );
    assert!(PARTS_COUNT * 8 * KIB / BYTES_PER_CONNECTION <= CONNECTION_PARTS);
    assert!(PARTS_COUNT * 3 * KIB / BYTES_PER_OPEN_LOG_FILE <= HEADROOM_PARTS / 2);

    // No kind with a limit can take all, and the kinds that grow to their floors beyond the total do not raise the alarm.
    let mut at = 0;
    while at < StateKind::ALL.len() {
        if let Some(parts) = state_parts(StateKind::ALL[at]) {
            assert!(parts < ALL_STATE_PARTS && parts >= ALL_STATE_PARTS / FLOOR_DIVISOR);
        }
        at += 1;
    }
    assert!((StateKind::ALL.len() - 1) * ALL_STATE_PARTS / FLOOR_DIVISOR <= BUFFER_PARTS);
    assert!(
        2 * PARTS_COUNT / QUEUE_STATE_DIVISOR < state_parts(StateKind::Backlogs).expect("it has a limit")
    );
    assert!(PARTS_COUNT * 400 / BYTES_PER_LOCK < state_parts(StateKind::Deliveries).expect("it has a limit"));

    let buffers = [
        JOURNAL_DIVISOR,
        STATE_LOG_DIVISOR / 2,
        KEY_MAP_DIVISOR,
        OBJECT_DIVISOR,
        TIERED_READS_DIVISOR,
        DECOMPRESSED_BATCH_DIVISOR,
        CATCH_UP_DIVISOR / 2,
        PEER_RECORDS_DIVISOR,
        PEER_CONTROL_DIVISOR,
        PUBLISHED_DIVISOR,
        DEAD_LETTERS_DIVISOR,
        DIRECT_REPLIES_DIVISOR,
    ];
    let mut at = 0;
    while at < buffers.len() {
        assert!(PARTS_COUNT / buffers[at] <= BUFFER_PARTS);
        at += 1;
    }
};
