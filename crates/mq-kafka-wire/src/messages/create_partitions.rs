//! CreatePartitions: adds partitions to topics.

use crate::ErrorCode;
use crate::table::{api, structs};

api!(CreatePartitions, key 37, versions 0..=3, flexible from 2);

structs! {
    Request {
        topics: Vec<CreatePartitionsTopic>;
        timeout_ms: i32;
        validate_only: bool;
    }

    CreatePartitionsTopic {
        name: String;
        count: i32;
        assignments: Option<Vec<CreatePartitionsAssignment>>;
    }

    CreatePartitionsAssignment {
        broker_ids: Vec<i32>;
    }

    Response {
        throttle_time_ms: i32;
        results: Vec<CreatePartitionsTopicResult>;
    }

    CreatePartitionsTopicResult {
        name: String;
        error_code: ErrorCode;
        error_message: Option<String>;
    }
}
