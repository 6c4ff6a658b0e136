//! Fetch: reads record batches from partitions.

use crate::table::{api, structs};
use crate::{ErrorCode, Records, Uuid};

api!(Fetch, key 1, versions 4..=18, flexible from 12);

structs! {
    Request {
        cluster_id: Option<String>, versions 12.., tag 0;
        replica_id: i32 = -1, versions ..=14;
        replica_state: ReplicaState, versions 15.., tag 1;
        max_wait_ms: i32;
        min_bytes: i32;
        max_bytes: i32 = i32::MAX;
        isolation_level: i8;
        session_id: i32, versions 7..;
        session_epoch: i32 = -1, versions 7..;
        topics: Vec<FetchTopic>;
        forgotten_topics_data: Vec<ForgottenTopic>, versions 7..;
        rack_id: String, versions 11..;
    }

    ReplicaState {
        replica_id: i32 = -1;
        replica_epoch: i64 = -1;
    }

    FetchTopic {
        topic: String, versions ..=12;
        topic_id: Uuid, versions 13..;
        partitions: Vec<FetchPartition>;
    }

    FetchPartition {
        partition: i32;
        current_leader_epoch: i32 = -1, versions 9..;
        fetch_offset: i64;
        last_fetched_epoch: i32 = -1, versions 12..;
        log_start_offset: i64 = -1, versions 5..;
        partition_max_bytes: i32;
        replica_directory_id: Uuid, versions 17.., tag 0;
        high_watermark: i64 = i64::MAX, versions 18.., tag 1;
    }

    ForgottenTopic {
        topic: String, versions ..=12;
        topic_id: Uuid, versions 13..;
        partitions: Vec<i32>;
    }

    Response {
        throttle_time_ms: i32;
        error_code: ErrorCode, versions 7..;
        session_id: i32, versions 7..;
        responses: Vec<FetchableTopicResponse>;
        node_endpoints: Vec<NodeEndpoint>, versions 16.., tag 0;
    }

    FetchableTopicResponse {
        topic: String, versions ..=12;
        topic_id: Uuid, versions 13..;
        partitions: Vec<PartitionData>;
    }

    PartitionData {
        partition_index: i32;
        error_code: ErrorCode;
        high_watermark: i64;
        last_stable_offset: i64 = -1;
        log_start_offset: i64 = -1, versions 5..;
        diverging_epoch: EpochEndOffset, versions 12.., tag 0;
        current_leader: LeaderIdAndEpoch, versions 12.., tag 1;
        snapshot_id: SnapshotId, versions 12.., tag 2;
        aborted_transactions: Option<Vec<AbortedTransaction>>;
        preferred_read_replica: i32 = -1, versions 11..;
        records: Option<Records>;
    }

    EpochEndOffset {
        epoch: i32 = -1;
        end_offset: i64 = -1;
    }

    LeaderIdAndEpoch {
        leader_id: i32 = -1;
        leader_epoch: i32 = -1;
    }

    SnapshotId {
        end_offset: i64 = -1;
        epoch: i32 = -1;
    }

    AbortedTransaction {
        producer_id: i64;
        first_offset: i64;
    }

    NodeEndpoint {
        node_id: i32;
        host: String;
        port: i32;
        rack: Option<String>;
    }
}
