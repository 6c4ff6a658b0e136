//! DescribeCluster: the cluster's id and its brokers.

use crate::ErrorCode;
use crate::table::{api, structs};

api!(DescribeCluster, key 60, versions 0..=2, flexible from 0);

structs! {
    Request {
        include_cluster_authorized_operations: bool;
        endpoint_type: i8 = 1, versions 1..;
        include_fenced_brokers: bool, versions 2..;
    }

    Response {
        throttle_time_ms: i32;
        error_code: ErrorCode;
        error_message: Option<String>;
        endpoint_type: i8 = 1, versions 1..;
        cluster_id: String;
        controller_id: i32 = -1;
        brokers: Vec<DescribeClusterBroker>;
        cluster_authorized_operations: i32 = i32::MIN;
    }

    DescribeClusterBroker {
        broker_id: i32;
        host: String;
        port: i32;
        rack: Option<String>;
        is_fenced: bool, versions 2..;
    }
}
