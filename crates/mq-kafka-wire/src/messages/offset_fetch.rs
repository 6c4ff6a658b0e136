//! OffsetFetch: reads a group's offsets.

use crate::table::{api, structs};
use crate::{ErrorCode, Uuid};

api!(OffsetFetch, key 9, versions 1..=10, flexible from 6);

structs! {
    Request {
        group_id: String, versions ..=7;
        topics: Option<Vec<OffsetFetchRequestTopic>>, versions ..=7, nullable 2..;
        groups: Vec<OffsetFetchRequestGroup>, versions 8..;
        require_stable: bool, versions 7..;
    }

    OffsetFetchRequestTopic {
        name: String;
        partition_indexes: Vec<i32>;
    }

    OffsetFetchRequestGroup {
        group_id: String;
        member_id: Option<String>, versions 9..;
        member_epoch: i32 = -1, versions 9..;
        topics: Option<Vec<OffsetFetchRequestTopics>>;
    }

    OffsetFetchRequestTopics {
        name: String, versions ..=9;
        topic_id: Uuid, versions 10..;
        partition_indexes: Vec<i32>;
    }

    Response {
        throttle_time_ms: i32, versions 3..;
        topics: Vec<OffsetFetchResponseTopic>, versions ..=7;
        error_code: ErrorCode, versions 2..=7;
        groups: Vec<OffsetFetchResponseGroup>, versions 8..;
    }

    OffsetFetchResponseTopic {
        name: String;
        partitions: Vec<OffsetFetchResponsePartition>;
    }

    OffsetFetchResponsePartition {
        partition_index: i32;
        committed_offset: i64;
        committed_leader_epoch: i32 = -1, versions 5..;
        metadata: Option<String>;
        error_code: ErrorCode;
    }

    OffsetFetchResponseGroup {
        group_id: String;
        topics: Vec<OffsetFetchResponseTopics>;
        error_code: ErrorCode;
    }

    OffsetFetchResponseTopics {
        name: String, versions ..=9;
        topic_id: Uuid, versions 10..;
        partitions: Vec<OffsetFetchResponsePartition>;
    }
}
