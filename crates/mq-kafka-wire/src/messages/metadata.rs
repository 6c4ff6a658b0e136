//! Metadata: the brokers, and which of them lead the partitions of topics.

use crate::table::{api, structs};
use crate::{ErrorCode, Uuid};

api!(Metadata, key 3, versions 0..=13, flexible from 9);

structs! {
    Request {
        topics: Option<Vec<MetadataRequestTopic>>, nullable 1..;
        allow_auto_topic_creation: bool = true, versions 4..;
        include_cluster_authorized_operations: bool, versions 8..=10;
        include_topic_authorized_operations: bool, versions 8..;
    }

    MetadataRequestTopic {
        topic_id: Uuid, versions 10..;
        name: Option<String>, nullable 10..;
    }

    Response {
        throttle_time_ms: i32, versions 3..;
        brokers: Vec<MetadataResponseBroker>;
        cluster_id: Option<String>, versions 2..;
        controller_id: i32 = -1, versions 1..;
        topics: Vec<MetadataResponseTopic>;
        cluster_authorized_operations: i32 = i32::MIN, versions 8..=10;
        error_code: ErrorCode, versions 13..;
    }

    MetadataResponseBroker {
        node_id: i32;
        host: String;
        port: i32;
        rack: Option<String>, versions 1..;
    }

    MetadataResponseTopic {
        error_code: ErrorCode;
        name: Option<String>, nullable 12..;
        topic_id: Uuid, versions 10..;
        is_internal: bool, versions 1..;
        partitions: Vec<MetadataResponsePartition>;
        topic_authorized_operations: i32 = i32::MIN, versions 8..;
    }

    MetadataResponsePartition {
        error_code: ErrorCode;
        partition_index: i32;
        leader_id: i32;
        leader_epoch: i32 = -1, versions 7..;
        replica_nodes: Vec<i32>;
        isr_nodes: Vec<i32>;
        offline_replicas: Vec<i32>, versions 5..;
    }
}
