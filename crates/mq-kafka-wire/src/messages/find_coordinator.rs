//! FindCoordinator: which broker coordinates a group or a transaction.

use crate::ErrorCode;
use crate::table::{api, structs};

api!(FindCoordinator, key 10, versions 0..=6, flexible from 3);

structs! {
    Request {
        key: String, versions ..=3;
        key_type: i8, versions 1..;
        coordinator_keys: Vec<String>, versions 4..;
    }

    Response {
        throttle_time_ms: i32, versions 1..;
        error_code: ErrorCode, versions ..=3;
        error_message: Option<String>, versions 1..=3;
        node_id: i32, versions ..=3;
        host: String, versions ..=3;
        port: i32, versions ..=3;
        coordinators: Vec<Coordinator>, versions 4..;
    }

    Coordinator {
        key: String;
        node_id: i32;
        host: String;
        port: i32;
        error_code: ErrorCode;
        error_message: Option<String>;
    }
}
