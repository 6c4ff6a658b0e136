//! ShareAcknowledge: says what has become of records that a member of a share group has acquired.

use crate::fetch::{LeaderIdAndEpoch, NodeEndpoint};
use crate::table::{api, structs};
use crate::{ErrorCode, Uuid};

api!(ShareAcknowledge, key 79, versions 1..=2, flexible from 0);

structs! {
    Request {
        group_id: Option<String>;
        member_id: Option<String>;
        share_session_epoch: i32;
        is_renew_ack: bool, versions 2..;
        topics: Vec<AcknowledgeTopic>;
    }

    AcknowledgeTopic {
        topic_id: Uuid;
        partitions: Vec<AcknowledgePartition>;
    }

    AcknowledgePartition {
        partition_index: i32;
        acknowledgement_batches: Vec<AcknowledgementBatch>;
    }

    AcknowledgementBatch {
        first_offset: i64;
        last_offset: i64;
        acknowledge_types: Vec<i8>;
    }

    Response {
        throttle_time_ms: i32;
        error_code: ErrorCode;
        error_message: Option<String>;
        acquisition_lock_timeout_ms: i32, versions 2..;
        responses: Vec<ShareAcknowledgeTopicResponse>;
        node_endpoints: Vec<NodeEndpoint>;
    }

    ShareAcknowledgeTopicResponse {
        topic_id: Uuid;
        partitions: Vec<PartitionData>;
    }

    PartitionData {
        partition_index: i32;
        error_code: ErrorCode;
        error_message: Option<String>;
        current_leader: LeaderIdAndEpoch;
    }
}
