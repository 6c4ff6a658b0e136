//! ShareGroupHeartbeat: joins, stays in or leaves a share group.

use crate::table::{api, structs};
use crate::{ErrorCode, Uuid};

api!(ShareGroupHeartbeat, key 76, versions 1..=1, flexible from 0);

structs! {
    Request {
        group_id: String;
        member_id: String;
        member_epoch: i32;
        rack_id: Option<String>;
        subscribed_topic_names: Option<Vec<String>>;
    }

    Response {
        throttle_time_ms: i32;
        error_code: ErrorCode;
        error_message: Option<String>;
        member_id: Option<String>;
        member_epoch: i32;
        heartbeat_interval_ms: i32;
        assignment: Option<Assignment>;
    }

    Assignment {
        topic_partitions: Vec<TopicPartitions>;
    }

    TopicPartitions {
        topic_id: Uuid;
        partitions: Vec<i32>;
    }
}
