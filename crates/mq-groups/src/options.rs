//! The options of coordinators. Only a leader looks at them, so brokers with different options cannot diverge.

/// The highest [`Options::state_bytes_max`] that has an effect. A snapshot is smaller than the state, and must fit into
/// one message between brokers.
pub const STATE_BYTES_MAX: usize = 512 << 20;

/// The highest [`Options::key_window_ms`]. The repeat of a call that is not complete relies on partitions, which remember
/// a producer for 15 minutes.
pub const KEY_WINDOW_MS_MAX: u64 = 10 * 60 * 1_000;

/// The highest [`Options::key_bytes_max`]. Keys are a part of the same snapshot as groups.
pub const KEY_BYTES_MAX: usize = 256 << 20;

/// How the coordinators of a broker are set up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// The session timeout of members that ask for none, in ms.
    pub session_timeout_ms: u32,
    /// The shortest session timeout that a member may ask for, in ms.
    pub session_timeout_ms_min: u32,
    /// The longest session timeout that a member may ask for, in ms.
    pub session_timeout_ms_max: u32,
    /// The rebalance timeout of members that ask for none, in ms.
    pub rebalance_timeout_ms: u32,
    /// After how long without members, commits and seeks a group is deleted with its offsets, in ms; `None`: never.
    pub retention_ms: Option<u64>,
    /// The longest timeout that a transactional producer may ask for, in ms.
    pub transaction_timeout_ms_max: u32,
    /// How many members a group may have.
    pub members_max: u32,
    /// How large the groups of one coordinator may be, in bytes. From half of this on histories are shortened. One user,
    /// or all clients without one, get three quarters for groups, members and offsets. The rest is kept for assignments
    /// and for other users.
    pub state_bytes_max: usize,
    /// After how many bytes of log a snapshot is taken at the latest, unless the last snapshot is larger than that.
    pub snapshot_interval_bytes: usize,
    /// For how long after its first attempt an idempotency key is remembered, in ms.
    pub key_window_ms: u64,
    /// How large the idempotency keys of one coordinator may be, in bytes.
    pub key_bytes_max: usize,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            session_timeout_ms: 10_000,
            session_timeout_ms_min: 1_000,
            session_timeout_ms_max: 3_600_000,
            rebalance_timeout_ms: 60_000,
            retention_ms: None,
            transaction_timeout_ms_max: 900_000,
            members_max: 5_000,
            state_bytes_max: 64 << 20,
            snapshot_interval_bytes: 4 << 20,
            key_window_ms: 5 * 60 * 1_000,
            key_bytes_max: 32 << 20,
        }
    }
}
