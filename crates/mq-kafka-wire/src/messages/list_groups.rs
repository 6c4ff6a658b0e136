//! ListGroups: the groups that a broker coordinates.

use crate::ErrorCode;
use crate::table::{api, structs};

api!(ListGroups, key 16, versions 0..=5, flexible from 3);

structs! {
    Request {
        states_filter: Vec<String>, versions 4..;
        types_filter: Vec<String>, versions 5..;
    }

    Response {
        throttle_time_ms: i32, versions 1..;
        error_code: ErrorCode;
        groups: Vec<ListedGroup>;
    }

    ListedGroup {
        group_id: String;
        protocol_type: String;
        group_state: String, versions 4..;
        group_type: String, versions 5..;
    }
}
