//! ListConfigResources: the resources that have settings.

use crate::ErrorCode;
use crate::table::{api, structs};

api!(ListConfigResources, key 74, versions 0..=1, flexible from 0);

structs! {
    Request {
        resource_types: Vec<i8>, versions 1..;
    }

    Response {
        throttle_time_ms: i32;
        error_code: ErrorCode;
        config_resources: Vec<ConfigResource>;
    }

    ConfigResource {
        resource_name: String;
        resource_type: i8 = 16, versions 1..;
    }
}
