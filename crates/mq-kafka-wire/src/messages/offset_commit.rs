//! OffsetCommit: stores a group's offsets.

use crate::table::{api, structs};
use crate::{ErrorCode, Uuid};

api!(OffsetCommit, key 8, versions 2..=10, flexible from 8);

structs! {
    Request {
        group_id: String;
        generation_id_or_member_epoch: i32 = -1;
        member_id: String;
        group_instance_id: Option<String>, versions 7..;
        retention_time_ms: i64 = -1, versions ..=4;
        topics: Vec<OffsetCommitRequestTopic>;
    }

    OffsetCommitRequestTopic {
        name: String, versions ..=9;
        topic_id: Uuid, versions 10..;
        partitions: Vec<OffsetCommitRequestPartition>;
    }

    OffsetCommitRequestPartition {
        partition_index: i32;
        committed_offset: i64;
        committed_leader_epoch: i32 = -1, versions 6..;
        committed_metadata: Option<String>;
    }

    Response {
        throttle_time_ms: i32, versions 3..;
        topics: Vec<OffsetCommitResponseTopic>;
    }

    OffsetCommitResponseTopic {
        name: String, versions ..=9;
        topic_id: Uuid, versions 10..;
        partitions: Vec<OffsetCommitResponsePartition>;
    }

    OffsetCommitResponsePartition {
        partition_index: i32;
        error_code: ErrorCode;
    }
}
