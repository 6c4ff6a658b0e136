//! DeleteGroups: deletes groups that have no members.

use crate::ErrorCode;
use crate::table::{api, structs};

api!(DeleteGroups, key 42, versions 0..=2, flexible from 2);

structs! {
    Request {
        groups_names: Vec<String>;
    }

    Response {
        throttle_time_ms: i32;
        results: Vec<DeletableGroupResult>;
    }

    DeletableGroupResult {
        group_id: String;
        error_code: ErrorCode;
    }
}
