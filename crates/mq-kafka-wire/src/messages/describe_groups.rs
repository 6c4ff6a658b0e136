//! DescribeGroups: the state and the members of classic groups.

use bytes::Bytes;

use crate::ErrorCode;
use crate::table::{api, structs};

api!(DescribeGroups, key 15, versions 0..=6, flexible from 5);

structs! {
    Request {
        groups: Vec<String>;
        include_authorized_operations: bool, versions 3..;
    }

    Response {
        throttle_time_ms: i32, versions 1..;
        groups: Vec<DescribedGroup>;
    }

    DescribedGroup {
        error_code: ErrorCode;
        error_message: Option<String>, versions 6..;
        group_id: String;
        group_state: String;
        protocol_type: String;
        protocol_data: String;
        members: Vec<DescribedGroupMember>;
        authorized_operations: i32 = i32::MIN, versions 3..;
    }

    DescribedGroupMember {
        member_id: String;
        group_instance_id: Option<String>, versions 4..;
        client_id: String;
        client_host: String;
        member_metadata: Bytes;
        member_assignment: Bytes;
    }
}
