//! DeleteShareGroupOffsets: lets a share group without members forget topics.

use crate::table::{api, structs};
use crate::{ErrorCode, Uuid};

api!(DeleteShareGroupOffsets, key 92, versions 0..=0, flexible from 0);

structs! {
    Request {
        group_id: String;
        topics: Vec<RequestTopic>;
    }

    RequestTopic {
        topic_name: String;
    }

    Response {
        throttle_time_ms: i32;
        error_code: ErrorCode;
        error_message: Option<String>;
        responses: Vec<ResponseTopic>;
    }

    ResponseTopic {
        topic_name: String;
        topic_id: Uuid;
        error_code: ErrorCode;
        error_message: Option<String>;
    }
}
