//! ListTransactions: the transactional ids.

use crate::ErrorCode;
use crate::table::{api, structs};

api!(ListTransactions, key 66, versions 0..=2, flexible from 0);

structs! {
    Request {
        state_filters: Vec<String>;
        producer_id_filters: Vec<i64>;
        duration_filter: i64 = -1, versions 1..;
        transactional_id_pattern: Option<String>, versions 2..;
    }

    Response {
        throttle_time_ms: i32;
        error_code: ErrorCode;
        unknown_state_filters: Vec<String>;
        transaction_states: Vec<TransactionState>;
    }

    TransactionState {
        transactional_id: String;
        producer_id: i64;
        transaction_state: String;
    }
}
