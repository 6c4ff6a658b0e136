//! The permission that each call needs. This version has no authentication, so permissions are not checked yet. But a
//! new call cannot be added without a row in this table.

/// A permission that a caller may have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Permission {
    /// See which topics, groups and brokers exist, and their state.
    Describe,
    /// Read records, and commit offsets in consumer groups.
    Read,
    /// Append records.
    Write,
    /// Create, change and delete topics, records and groups; move replicas and drain brokers.
    Alter,
}

/// Every call of the API, by its full name.
const PERMISSIONS: &[(&str, Permission)] = &[
    ("mq.v1.AdminService/CreateTopic", Permission::Alter),
    ("mq.v1.AdminService/DescribeTopic", Permission::Describe),
    ("mq.v1.AdminService/ListTopics", Permission::Describe),
    ("mq.v1.AdminService/AddPartitions", Permission::Alter),
    ("mq.v1.AdminService/DeleteTopic", Permission::Alter),
    ("mq.v1.AdminService/RestoreTopic", Permission::Alter),
    ("mq.v1.AdminService/DeleteRecords", Permission::Alter),
    ("mq.v1.AdminService/DescribeConfigs", Permission::Describe),
    ("mq.v1.AdminService/AlterConfigs", Permission::Alter),
    ("mq.v1.ClusterService/DescribeCluster", Permission::Describe),
    ("mq.v1.ClusterService/CheckHealth", Permission::Describe),
    ("mq.v1.ClusterService/Explain", Permission::Describe),
    ("mq.v1.ClusterService/ListPartitions", Permission::Describe),
    ("mq.v1.ClusterService/MovePartition", Permission::Alter),
    ("mq.v1.ClusterService/TransferLeader", Permission::Alter),
    ("mq.v1.ClusterService/DrainBroker", Permission::Alter),
    ("mq.v1.ClusterService/UndrainBroker", Permission::Alter),
    ("mq.v1.ClusterService/RemoveBroker", Permission::Alter),
    ("mq.v1.ClusterService/Rebalance", Permission::Alter),
    ("mq.v1.ClusterService/RaiseLevel", Permission::Alter),
    ("mq.v1.ConsumerService/Read", Permission::Read),
    ("mq.v1.ConsumerService/Fetch", Permission::Read),
    ("mq.v1.ConsumerService/FetchStream", Permission::Read),
    ("mq.v1.ConsumerService/ListOffsets", Permission::Read),
    ("mq.v1.GroupService/Consume", Permission::Read),
    ("mq.v1.GroupService/GroupHeartbeat", Permission::Read),
    ("mq.v1.GroupService/CommitOffsets", Permission::Read),
    ("mq.v1.GroupService/FetchOffsets", Permission::Read),
    ("mq.v1.GroupService/ListGroups", Permission::Describe),
    ("mq.v1.GroupService/DescribeGroup", Permission::Describe),
    ("mq.v1.GroupService/SeekGroup", Permission::Alter),
    ("mq.v1.GroupService/UndoSeek", Permission::Alter),
    ("mq.v1.GroupService/ListGroupHistory", Permission::Describe),
    ("mq.v1.GroupService/RemoveMember", Permission::Alter),
    ("mq.v1.GroupService/DeleteGroup", Permission::Alter),
    ("mq.v1.ProducerService/Produce", Permission::Write),
    ("mq.v1.ProducerService/ProduceStream", Permission::Write),
    ("mq.v1.ProducerService/InitProducer", Permission::Write),
];

/// The permission that a call needs. `call` is its full name (`mq.v1.ProducerService/Produce`). `None`: there is no
/// such call.
pub fn permission(call: &str) -> Option<Permission> {
    PERMISSIONS.iter().find(|(name, _)| *name == call).map(|(_, permission)| *permission)
}
