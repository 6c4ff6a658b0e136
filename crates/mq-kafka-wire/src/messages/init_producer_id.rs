//! InitProducerId: gives a producer its id and epoch.

use crate::ErrorCode;
use crate::table::{api, structs};

api!(InitProducerId, key 22, versions 0..=5, flexible from 2);

structs! {
    Request {
        transactional_id: Option<String>;
        transaction_timeout_ms: i32;
        producer_id: i64 = -1, versions 3..;
        producer_epoch: i16 = -1, versions 3..;
    }

    Response {
        throttle_time_ms: i32;
        error_code: ErrorCode;
        producer_id: i64 = -1;
        producer_epoch: i16;
    }
}
