//! ListOffsets: finds the offset at a time, or at either end of a partition.

use crate::ErrorCode;
use crate::table::{api, structs};

api!(ListOffsets, key 2, versions 1..=11, flexible from 6);

structs! {
    Request {
        replica_id: i32;
        isolation_level: i8, versions 2..;
        topics: Vec<ListOffsetsTopic>;
        timeout_ms: i32, versions 10..;
    }

    ListOffsetsTopic {
        name: String;
        partitions: Vec<ListOffsetsPartition>;
    }

    ListOffsetsPartition {
        partition_index: i32;
        current_leader_epoch: i32 = -1, versions 4..;
        timestamp: i64;
    }

    Response {
        throttle_time_ms: i32, versions 2..;
        topics: Vec<ListOffsetsTopicResponse>;
    }

    ListOffsetsTopicResponse {
        name: String;
        partitions: Vec<ListOffsetsPartitionResponse>;
    }

    ListOffsetsPartitionResponse {
        partition_index: i32;
        error_code: ErrorCode;
        timestamp: i64 = -1;
        offset: i64 = -1;
        leader_epoch: i32 = -1, versions 4..;
    }
}
