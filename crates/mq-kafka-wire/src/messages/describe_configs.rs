//! DescribeConfigs: the settings of topics, brokers and groups.

use crate::ErrorCode;
use crate::table::{api, structs};

api!(DescribeConfigs, key 32, versions 1..=4, flexible from 4);

structs! {
    Request {
        resources: Vec<DescribeConfigsResource>;
        include_synonyms: bool;
        include_documentation: bool, versions 3..;
    }

    DescribeConfigsResource {
        resource_type: i8;
        resource_name: String;
        configuration_keys: Option<Vec<String>>;
    }

    Response {
        throttle_time_ms: i32;
        results: Vec<DescribeConfigsResult>;
    }

    DescribeConfigsResult {
        error_code: ErrorCode;
        error_message: Option<String>;
        resource_type: i8;
        resource_name: String;
        configs: Vec<DescribeConfigsResourceResult>;
    }

    DescribeConfigsResourceResult {
        name: String;
        value: Option<String>;
        read_only: bool;
        config_source: i8 = -1;
        is_sensitive: bool;
        synonyms: Vec<DescribeConfigsSynonym>;
        config_type: i8, versions 3..;
        documentation: Option<String>, versions 3..;
    }

    DescribeConfigsSynonym {
        name: String;
        value: Option<String>;
        source: i8;
    }
}
