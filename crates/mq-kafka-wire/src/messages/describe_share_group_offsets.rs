//! DescribeShareGroupOffsets: the oldest offsets that share groups have not settled.

use crate::table::{api, structs};
use crate::{ErrorCode, Uuid};

api!(DescribeShareGroupOffsets, key 90, versions 0..=1, flexible from 0);

structs! {
    Request {
        groups: Vec<RequestGroup>;
    }

    RequestGroup {
        group_id: String;
        topics: Option<Vec<RequestTopic>>;
    }

    RequestTopic {
        topic_name: String;
        partitions: Vec<i32>;
    }

    Response {
        throttle_time_ms: i32;
        groups: Vec<ResponseGroup>;
    }

    ResponseGroup {
        group_id: String;
        topics: Vec<ResponseTopic>;
        error_code: ErrorCode;
        error_message: Option<String>;
    }

    ResponseTopic {
        topic_name: String;
        topic_id: Uuid;
        partitions: Vec<ResponsePartition>;
    }

    ResponsePartition {
        partition_index: i32;
        start_offset: i64;
        leader_epoch: i32;
        lag: i64 = -1, versions 1..;
        error_code: ErrorCode;
        error_message: Option<String>;
    }
}
