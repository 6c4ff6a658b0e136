//! DescribeLogDirs: a broker's directories, and the sizes of the replicas in them.

use crate::ErrorCode;
use crate::table::{api, structs};

api!(DescribeLogDirs, key 35, versions 1..=4, flexible from 2);

structs! {
    Request {
        topics: Option<Vec<DescribableLogDirTopic>>;
    }

    DescribableLogDirTopic {
        topic: String;
        partitions: Vec<i32>;
    }

    Response {
        throttle_time_ms: i32;
        error_code: ErrorCode, versions 3..;
        results: Vec<DescribeLogDirsResult>;
    }

    DescribeLogDirsResult {
        error_code: ErrorCode;
        log_dir: String;
        topics: Vec<DescribeLogDirsTopic>;
        total_bytes: i64 = -1, versions 4..;
        usable_bytes: i64 = -1, versions 4..;
    }

    DescribeLogDirsTopic {
        name: String;
        partitions: Vec<DescribeLogDirsPartition>;
    }

    DescribeLogDirsPartition {
        partition_index: i32;
        partition_size: i64;
        offset_lag: i64;
        is_future_key: bool;
    }
}
