//! AlterConfigs: replaces all settings of a resource.

use crate::ErrorCode;
use crate::table::{api, structs};

api!(AlterConfigs, key 33, versions 0..=2, flexible from 2);

structs! {
    Request {
        resources: Vec<AlterConfigsResource>;
        validate_only: bool;
    }

    AlterConfigsResource {
        resource_type: i8;
        resource_name: String;
        configs: Vec<AlterableConfig>;
    }

    AlterableConfig {
        name: String;
        value: Option<String>;
    }

    Response {
        throttle_time_ms: i32;
        responses: Vec<AlterConfigsResourceResponse>;
    }

    AlterConfigsResourceResponse {
        error_code: ErrorCode;
        error_message: Option<String>;
        resource_type: i8;
        resource_name: String;
    }
}
