//! The keys under `[groups]`: consumer groups, transactions and idempotency keys.

use crate::config::declare::{BROKER, MIB, millis, seconds, section};

section! {
    [groups]
    /// After how long without a heartbeat a member of a consumer group loses its partitions, unless it
    /// asks for another time.
    session_timeout: Duration(seconds(1)..=seconds(3600)) = millis(BROKER.groups.session_timeout_ms.into());
    /// How long a member may keep a partition that it should give to another, unless it asks for another
    /// time. Then it loses all its partitions.
    rebalance_timeout: Duration(seconds(1)..=seconds(3600)) =
        millis(BROKER.groups.rebalance_timeout_ms.into());
    /// The longest timeout that a transactional producer may ask for. An open transaction holds back readers.
    transaction_timeout_max: Duration(seconds(1)..=seconds(24 * 3600)) =
        millis(BROKER.groups.transaction_timeout_ms_max.into());
    /// After how long without members, commits and seeks a group is deleted with its offsets. 0s: never.
    retention: Duration(seconds(0)..=seconds(365 * 24 * 3600)) =
        millis(BROKER.groups.retention_ms.unwrap_or(0));
    /// What each of the eight coordinators may keep of groups and their offsets: about 300 bytes for each
    /// offset. Beyond this, new groups and offsets are refused.
    state_bytes_max: Size(MIB..=mq_broker::GROUP_STATE_BYTES_MAX as u64) = BROKER.groups.state_bytes_max as u64;
    /// For how long after its first attempt a call's idempotency key is remembered.
    idempotency_window: Duration(seconds(120)..=millis(mq_broker::KEY_WINDOW_MS_MAX)) = millis(BROKER.groups.key_window_ms);
    /// What each of the eight coordinators may keep of idempotency keys: about 160 bytes for each call, and 16 for each
    /// partition that it writes to. From a quarter of this on, calls are slowed down so that it is never exceeded.
    idempotency_bytes_max: Size(MIB / 16..=mq_broker::KEY_BYTES_MAX as u64) = BROKER.groups.key_bytes_max as u64;
    /// Members that one group may have.
    members_max: Number(1..=10_000) = BROKER.groups.members_max;
    /// Series of each mq_group_* metric on this broker. A group takes one for each of its topics.
    /// mq_groups_omitted counts the groups that are left out.
    metrics_series_max: Number(0..=100_000) = BROKER.limits.metrics_group_series_max as u32;
}
