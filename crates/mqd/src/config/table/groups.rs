//! The keys under `[groups]`: consumer groups, transactions and idempotency keys.

use crate::config::declare::{BROKER, MIB, millis, seconds, section};

section! {
    [groups]
    /// The default session timeout: a consumer group member loses its partitions after this long without a
    /// heartbeat. A member can request a different value.
    session_timeout: Duration(seconds(1)..=seconds(3600)) = millis(BROKER.groups.session_timeout_ms.into());
    /// The default time that a member has to release a partition during a rebalance, after which it loses all
    /// its partitions. A member can request a different value.
    rebalance_timeout: Duration(seconds(1)..=seconds(3600)) =
        millis(BROKER.groups.rebalance_timeout_ms.into());
    /// The maximum transaction timeout that a producer may request. An open transaction blocks consumers of
    /// committed records.
    transaction_timeout_max: Duration(seconds(1)..=seconds(24 * 3600)) =
        millis(BROKER.groups.transaction_timeout_ms_max.into());
    /// A group and its offsets are deleted after this long without members, commits or seeks. 0s: never.
    retention: Duration(seconds(0)..=seconds(365 * 24 * 3600)) =
        millis(BROKER.groups.retention_ms.unwrap_or(0));
    /// The maximum size of groups and offsets in each of the eight coordinators, at about 300 bytes per
    /// offset. Above it, new groups and offsets are rejected.
    state_bytes_max: Size(MIB..=mq_broker::GROUP_STATE_BYTES_MAX as u64) = BROKER.groups.state_bytes_max as u64;
    /// The deduplication window: how long a call's idempotency key is retained after its first attempt. A topic can
    /// set its own with idempotency.window.ms, except for atomic calls.
    idempotency_window: Duration(seconds(120)..=millis(mq_broker::KEY_WINDOW_MS_MAX)) = millis(BROKER.groups.key_window_ms);
    /// The maximum size of the keys of atomic calls in each of the eight coordinators. A call takes about 160
    /// bytes plus 16 per partition. From a quarter of this limit, calls are throttled so that it is never
    /// exceeded. Partitions keep the keys of other calls, within a share of limits.memory_bytes_max.
    idempotency_bytes_max: Size(MIB / 16..=mq_broker::KEY_BYTES_MAX as u64) = BROKER.groups.key_bytes_max as u64;
    /// The maximum number of members per group.
    members_max: Number(1..=10_000) = BROKER.groups.members_max;
    /// The maximum number of series for each mq_group_* metric on this broker. A group uses one series per
    /// topic. Groups that lag or are out of range are kept first. mq_groups_omitted counts the rest.
    metrics_series_max: Number(0..=100_000) = BROKER.limits.metrics_group_series_max as u32;
}
