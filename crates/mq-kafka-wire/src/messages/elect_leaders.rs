//! ElectLeaders: moves the leadership of partitions.

use crate::ErrorCode;
use crate::table::{api, structs};

api!(ElectLeaders, key 43, versions 0..=2, flexible from 2);

structs! {
    Request {
        election_type: i8, versions 1..;
        topic_partitions: Option<Vec<TopicPartitions>>;
        timeout_ms: i32 = 60000;
    }

    TopicPartitions {
        topic: String;
        partitions: Vec<i32>;
    }

    Response {
        throttle_time_ms: i32;
        error_code: ErrorCode, versions 1..;
        replica_election_results: Vec<ReplicaElectionResult>;
    }

    ReplicaElectionResult {
        topic: String;
        partition_result: Vec<PartitionResult>;
    }

    PartitionResult {
        partition_id: i32;
        error_code: ErrorCode;
        error_message: Option<String>;
    }
}
