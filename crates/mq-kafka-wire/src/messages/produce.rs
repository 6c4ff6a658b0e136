//! Produce: appends record batches to partitions.

use crate::table::{api, structs};
use crate::{ErrorCode, Records, Uuid};

api!(Produce, key 0, versions 0..=13, flexible from 9);

structs! {
    Request {
        transactional_id: Option<String>, versions 3..;
        acks: i16;
        timeout_ms: i32;
        topic_data: Vec<TopicProduceData>;
    }

    TopicProduceData {
        name: String, versions ..=12;
        topic_id: Uuid, versions 13..;
        partition_data: Vec<PartitionProduceData>;
    }

    PartitionProduceData {
        index: i32;
        records: Option<Records>;
    }

    Response {
        responses: Vec<TopicProduceResponse>;
        throttle_time_ms: i32, versions 1..;
        node_endpoints: Vec<NodeEndpoint>, versions 10.., tag 0;
    }

    TopicProduceResponse {
        name: String, versions ..=12;
        topic_id: Uuid, versions 13..;
        partition_responses: Vec<PartitionProduceResponse>;
    }

    PartitionProduceResponse {
        index: i32;
        error_code: ErrorCode;
        base_offset: i64;
        log_append_time_ms: i64 = -1, versions 2..;
        log_start_offset: i64 = -1, versions 5..;
        record_errors: Vec<BatchIndexAndErrorMessage>, versions 8..;
        error_message: Option<String>, versions 8..;
        current_leader: LeaderIdAndEpoch, versions 10.., tag 0;
    }

    BatchIndexAndErrorMessage {
        batch_index: i32;
        batch_index_error_message: Option<String>;
    }

    LeaderIdAndEpoch {
        leader_id: i32 = -1;
        leader_epoch: i32 = -1;
    }

    NodeEndpoint {
        node_id: i32;
        host: String;
        port: i32;
        rack: Option<String>;
    }
}
