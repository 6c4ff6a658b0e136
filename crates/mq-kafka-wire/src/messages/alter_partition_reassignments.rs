//! AlterPartitionReassignments: starts or cancels moves of replicas.

use crate::ErrorCode;
use crate::table::{api, structs};

api!(AlterPartitionReassignments, key 45, versions 0..=1, flexible from 0);

structs! {
    Request {
        timeout_ms: i32 = 60000;
        allow_replication_factor_change: bool = true, versions 1..;
        topics: Vec<ReassignableTopic>;
    }

    ReassignableTopic {
        name: String;
        partitions: Vec<ReassignablePartition>;
    }

    ReassignablePartition {
        partition_index: i32;
        replicas: Option<Vec<i32>>;
    }

    Response {
        throttle_time_ms: i32;
        allow_replication_factor_change: bool = true, versions 1..;
        error_code: ErrorCode;
        error_message: Option<String>;
        responses: Vec<ReassignableTopicResponse>;
    }

    ReassignableTopicResponse {
        name: String;
        partitions: Vec<ReassignablePartitionResponse>;
    }

    ReassignablePartitionResponse {
        partition_index: i32;
        error_code: ErrorCode;
        error_message: Option<String>;
    }
}
