//! ShareFetch: acknowledges records of a share group, and acquires more. Its topics are those of ShareAcknowledge.

use crate::fetch::{LeaderIdAndEpoch, NodeEndpoint};
use crate::share_acknowledge::AcknowledgeTopic;
use crate::table::{api, structs};
use crate::{ErrorCode, Records, Uuid};

api!(ShareFetch, key 78, versions 1..=2, flexible from 0);

structs! {
    Request {
        group_id: Option<String>;
        member_id: Option<String>;
        share_session_epoch: i32;
        max_wait_ms: i32;
        min_bytes: i32;
        max_bytes: i32 = i32::MAX;
        max_records: i32;
        batch_size: i32;
        share_acquire_mode: i8, versions 2..;
        is_renew_ack: bool, versions 2..;
        topics: Vec<AcknowledgeTopic>;
        forgotten_topics_data: Vec<ForgottenTopic>;
    }

    ForgottenTopic {
        topic_id: Uuid;
        partitions: Vec<i32>;
    }

    Response {
        throttle_time_ms: i32;
        error_code: ErrorCode;
        error_message: Option<String>;
        acquisition_lock_timeout_ms: i32;
        responses: Vec<ShareFetchableTopicResponse>;
        node_endpoints: Vec<NodeEndpoint>;
    }

    ShareFetchableTopicResponse {
        topic_id: Uuid;
        partitions: Vec<PartitionData>;
    }

    PartitionData {
        partition_index: i32;
        error_code: ErrorCode;
        error_message: Option<String>;
        acknowledge_error_code: ErrorCode;
        acknowledge_error_message: Option<String>;
        current_leader: LeaderIdAndEpoch;
        records: Records;
        acquired_records: Vec<AcquiredRecords>;
    }

    AcquiredRecords {
        first_offset: i64;
        last_offset: i64;
        delivery_count: i16;
    }
}
