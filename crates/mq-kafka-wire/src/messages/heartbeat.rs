//! Heartbeat: keeps a member in its classic group.

use crate::ErrorCode;
use crate::table::{api, structs};

api!(Heartbeat, key 12, versions 0..=4, flexible from 4);

structs! {
    Request {
        group_id: String;
        generation_id: i32;
        member_id: String;
        group_instance_id: Option<String>, versions 3..;
    }

    Response {
        throttle_time_ms: i32, versions 1..;
        error_code: ErrorCode;
    }
}
