//! AlterShareGroupOffsets: lets a share group without members begin anew at given offsets.

use crate::table::{api, structs};
use crate::{ErrorCode, Uuid};

api!(AlterShareGroupOffsets, key 91, versions 0..=0, flexible from 0);

structs! {
    Request {
        group_id: String;
        topics: Vec<RequestTopic>;
    }

    RequestTopic {
        topic_name: String;
        partitions: Vec<RequestPartition>;
    }

    RequestPartition {
        partition_index: i32;
        start_offset: i64;
    }

    Response {
        throttle_time_ms: i32;
        error_code: ErrorCode;
        error_message: Option<String>;
        responses: Vec<ResponseTopic>;
    }

    ResponseTopic {
        topic_name: String;
        topic_id: Uuid;
        partitions: Vec<ResponsePartition>;
    }

    ResponsePartition {
        partition_index: i32;
        error_code: ErrorCode;
        error_message: Option<String>;
    }
}
