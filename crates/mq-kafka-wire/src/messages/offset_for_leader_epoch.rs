//! OffsetForLeaderEpoch: where a leader's epoch ends in a partition.

use crate::ErrorCode;
use crate::table::{api, structs};

api!(OffsetForLeaderEpoch, key 23, versions 2..=4, flexible from 4);

structs! {
    Request {
        replica_id: i32 = -2, versions 3..;
        topics: Vec<OffsetForLeaderTopic>;
    }

    OffsetForLeaderTopic {
        topic: String;
        partitions: Vec<OffsetForLeaderPartition>;
    }

    OffsetForLeaderPartition {
        partition: i32;
        current_leader_epoch: i32 = -1;
        leader_epoch: i32;
    }

    Response {
        throttle_time_ms: i32;
        topics: Vec<OffsetForLeaderTopicResult>;
    }

    OffsetForLeaderTopicResult {
        topic: String;
        partitions: Vec<EpochEndOffset>;
    }

    EpochEndOffset {
        error_code: ErrorCode;
        partition: i32;
        leader_epoch: i32 = -1;
        end_offset: i64 = -1;
    }
}
