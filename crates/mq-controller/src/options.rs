//! The options of the controller.

use mq_model::access::AccessLimits;

/// The options of the controller. Every limit has a unit in its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// After how many entries, at the least, a new snapshot is taken, so that the log can be trimmed.
    pub snapshot_interval_entries: u64,
    /// How long a deleted topic stays in the trash.
    pub trash_grace_ms: u64,
    /// How many partitions a new topic has if the request does not say.
    pub partitions_default_count: u32,
    /// How many replicas each partition of a new topic should have if the request does not say. A cluster with fewer
    /// brokers adds the missing replicas as it grows.
    pub replication_factor_default: u32,
    /// How many coordinators the cluster gets when its first group needs one: 1 to 8. The number never changes.
    pub coordinators_count: u32,
    /// Whether replicas are rebalanced when a broker is added to the cluster.
    pub rebalance_on_join: bool,
    /// The difference between two brokers that a rebalance always accepts. Retention deletes whole segments, so equally
    /// busy partitions differ in size at any moment.
    pub rebalance_tolerance_bytes: u64,
    /// How many partitions a topic may have.
    pub partitions_per_topic_max: u32,
    /// How many partitions all topics together may have, topics in the trash included.
    pub partitions_per_cluster_max: u32,
    /// How many partitions all queues together may have. Each queue has those of its topic.
    pub queue_partitions_max: u32,
    /// How large AMQP's topology may grow, in bytes.
    pub topology_bytes_max: usize,
    /// How much all recurring schedules may count for, in bytes. It does not follow the memory limit.
    pub schedules_bytes_max: usize,
    /// How many virtual hosts a cluster may have.
    pub hosts_max: usize,
    /// How many policies all virtual hosts may have together. Every broker keeps their patterns compiled.
    pub policies_max: usize,
    /// How many groups may have configs.
    pub configured_groups_max: usize,
    /// How many users, roles, ACLs and permissions a cluster may have.
    pub access: AccessLimits,
    /// The largest request that a broker accepts, in bytes: no topic may allow larger batches.
    pub request_bytes_max: u64,
}

impl Default for Options {
    fn default() -> Options {
        Options {
            snapshot_interval_entries: 1_000,
            trash_grace_ms: 24 * 60 * 60 * 1_000,
            partitions_default_count: 1,
            replication_factor_default: 3,
            coordinators_count: 8,
            rebalance_on_join: false,
            rebalance_tolerance_bytes: 1 << 30,
            partitions_per_topic_max: 10_000,
            partitions_per_cluster_max: 100_000,
            queue_partitions_max: u32::MAX,
            topology_bytes_max: 8 << 20,
            schedules_bytes_max: 8 << 20,
            hosts_max: 10_000,
            policies_max: 10_000,
            configured_groups_max: 10_000,
            access: AccessLimits::default(),
            request_bytes_max: 16 << 20,
        }
    }
}
