//! DescribeQuorum: the leader, the voters and the observers of the metadata log.

use crate::ErrorCode;
use crate::table::{api, structs};

api!(DescribeQuorum, key 55, versions 0..=1, flexible from 0);

structs! {
    Request {
        topics: Vec<TopicData>;
    }

    TopicData {
        topic_name: String;
        partitions: Vec<PartitionData>;
    }

    PartitionData {
        partition_index: i32;
    }

    Response {
        error_code: ErrorCode;
        topics: Vec<TopicState>;
    }

    TopicState {
        topic_name: String;
        partitions: Vec<PartitionState>;
    }

    PartitionState {
        partition_index: i32;
        error_code: ErrorCode;
        leader_id: i32;
        leader_epoch: i32;
        high_watermark: i64;
        current_voters: Vec<ReplicaState>;
        observers: Vec<ReplicaState>;
    }

    ReplicaState {
        replica_id: i32;
        log_end_offset: i64;
        last_fetch_timestamp: i64 = -1, versions 1..;
        last_caught_up_timestamp: i64 = -1, versions 1..;
    }
}
