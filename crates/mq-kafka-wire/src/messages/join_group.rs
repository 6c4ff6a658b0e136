//! JoinGroup: joins a classic group, and waits for its next generation.

use bytes::Bytes;

use crate::ErrorCode;
use crate::table::{api, structs};

api!(JoinGroup, key 11, versions 0..=9, flexible from 6);

structs! {
    Request {
        group_id: String;
        session_timeout_ms: i32;
        rebalance_timeout_ms: i32 = -1, versions 1..;
        member_id: String;
        group_instance_id: Option<String>, versions 5..;
        protocol_type: String;
        protocols: Vec<JoinGroupRequestProtocol>;
        reason: Option<String>, versions 8..;
    }

    JoinGroupRequestProtocol {
        name: String;
        metadata: Bytes;
    }

    Response {
        throttle_time_ms: i32, versions 2..;
        error_code: ErrorCode;
        generation_id: i32 = -1;
        protocol_type: Option<String>, versions 7..;
        protocol_name: Option<String>, nullable 7..;
        leader: String;
        skip_assignment: bool, versions 9..;
        member_id: String;
        members: Vec<JoinGroupResponseMember>;
    }

    JoinGroupResponseMember {
        member_id: String;
        group_instance_id: Option<String>, versions 5..;
        metadata: Bytes;
    }
}
