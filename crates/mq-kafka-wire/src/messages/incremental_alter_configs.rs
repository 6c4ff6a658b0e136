//! IncrementalAlterConfigs: changes single settings of a resource.

use crate::alter_configs::AlterConfigsResourceResponse;
use crate::table::{api, structs};

api!(IncrementalAlterConfigs, key 44, versions 0..=1, flexible from 1);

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
        config_operation: i8;
        value: Option<String>;
    }

    Response {
        throttle_time_ms: i32;
        responses: Vec<AlterConfigsResourceResponse>;
    }
}
