//! The JSON of `cluster disks`.

use mq_client::v1;

use super::{Unanswered, converted};

from_message! { response: v1::DescribeDisksResponse =>
    /// `cluster disks`.
    pub struct Disks {
        pub disks: Vec<Disk> = converted(response.disks),
        pub unanswered: Vec<Unanswered> = converted(response.unanswered),
    }
}

from_message! { disk: v1::BrokerDisk =>
    /// The file system of a broker's data directory. The lists begin with the largest.
    pub struct Disk {
        pub broker_id: i32,
        pub total_bytes: i64,
        pub free_bytes: i64,
        pub reserve_bytes: i64,
        pub ballast_bytes: i64,
        pub log_bytes: i64,
        /// Whether the broker refuses records for lack of space.
        pub full: bool,
        pub topics: Vec<TopicUse> = converted(disk.topics),
        pub partitions: Vec<PartitionUse> = converted(disk.partitions),
    }
}

from_message! { used: v1::TopicDiskUse =>
    /// The replicas of a topic on one broker.
    pub struct TopicUse {
        pub topic: String,
        pub in_trash: bool,
        pub replica_count: i32,
        pub size_bytes: i64,
    }
}

from_message! { used: v1::PartitionDiskUse =>
    /// The replica of a partition on one broker.
    pub struct PartitionUse {
        pub topic: String,
        pub partition: i32,
        pub in_trash: bool,
        pub size_bytes: i64,
    }
}
