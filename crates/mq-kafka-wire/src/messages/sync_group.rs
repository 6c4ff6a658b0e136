//! SyncGroup: passes the assignments of a classic group from its leader to its members.

use bytes::Bytes;

use crate::ErrorCode;
use crate::table::{api, structs};

api!(SyncGroup, key 14, versions 0..=5, flexible from 4);

structs! {
    Request {
        group_id: String;
        generation_id: i32;
        member_id: String;
        group_instance_id: Option<String>, versions 3..;
        protocol_type: Option<String>, versions 5..;
        protocol_name: Option<String>, versions 5..;
        assignments: Vec<SyncGroupRequestAssignment>;
    }

    SyncGroupRequestAssignment {
        member_id: String;
        assignment: Bytes;
    }

    Response {
        throttle_time_ms: i32, versions 1..;
        error_code: ErrorCode;
        protocol_type: Option<String>, versions 5..;
        protocol_name: Option<String>, versions 5..;
        assignment: Bytes;
    }
}
