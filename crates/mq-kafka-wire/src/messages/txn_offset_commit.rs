//! TxnOffsetCommit: stages a group's offsets in a transaction.

use crate::offset_commit::OffsetCommitResponsePartition;
use crate::table::{api, structs};

api!(TxnOffsetCommit, key 28, versions 0..=5, flexible from 3);

structs! {
    Request {
        transactional_id: String;
        group_id: String;
        producer_id: i64;
        producer_epoch: i16;
        generation_id: i32 = -1, versions 3..;
        member_id: String, versions 3..;
        group_instance_id: Option<String>, versions 3..;
        topics: Vec<TxnOffsetCommitRequestTopic>;
    }

    TxnOffsetCommitRequestTopic {
        name: String;
        partitions: Vec<TxnOffsetCommitRequestPartition>;
    }

    TxnOffsetCommitRequestPartition {
        partition_index: i32;
        committed_offset: i64;
        committed_leader_epoch: i32 = -1, versions 2..;
        committed_metadata: Option<String>;
    }

    Response {
        throttle_time_ms: i32;
        topics: Vec<TxnOffsetCommitResponseTopic>;
    }

    TxnOffsetCommitResponseTopic {
        name: String;
        partitions: Vec<OffsetCommitResponsePartition>;
    }
}
