//! ApiVersions: which APIs and versions a broker serves.

use crate::ErrorCode;
use crate::table::{api, structs};

api!(ApiVersions, key 18, versions 0..=4, flexible from 3);

structs! {
    Request {
        client_software_name: String, versions 3..;
        client_software_version: String, versions 3..;
    }

    Response {
        error_code: ErrorCode;
        api_keys: Vec<ApiVersion>;
        throttle_time_ms: i32, versions 1..;
        supported_features: Vec<SupportedFeatureKey>, versions 3.., tag 0;
        finalized_features_epoch: i64 = -1, versions 3.., tag 1;
        finalized_features: Vec<FinalizedFeatureKey>, versions 3.., tag 2;
        zk_migration_ready: bool, versions 3.., tag 3;
    }

    ApiVersion {
        api_key: i16;
        min_version: i16;
        max_version: i16;
    }

    SupportedFeatureKey {
        name: String;
        min_version: i16;
        max_version: i16;
    }

    FinalizedFeatureKey {
        name: String;
        max_version_level: i16;
        min_version_level: i16;
    }
}
