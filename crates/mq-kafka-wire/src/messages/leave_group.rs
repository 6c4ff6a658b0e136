//! LeaveGroup: takes members out of a classic group.

use crate::ErrorCode;
use crate::table::{api, structs};

api!(LeaveGroup, key 13, versions 0..=5, flexible from 4);

structs! {
    Request {
        group_id: String;
        member_id: String, versions ..=2;
        members: Vec<MemberIdentity>, versions 3..;
    }

    MemberIdentity {
        member_id: String;
        group_instance_id: Option<String>;
        reason: Option<String>, versions 5..;
    }

    Response {
        throttle_time_ms: i32, versions 1..;
        error_code: ErrorCode;
        members: Vec<MemberResponse>, versions 3..;
    }

    MemberResponse {
        member_id: String;
        group_instance_id: Option<String>;
        error_code: ErrorCode;
    }
}
