//! AlterClientQuotas: sets and removes quotas.

use crate::ErrorCode;
use crate::table::{api, structs};

api!(AlterClientQuotas, key 49, versions 0..=1, flexible from 1);

structs! {
    Request {
        entries: Vec<EntryData>;
        validate_only: bool;
    }

    EntryData {
        entity: Vec<EntityData>;
        ops: Vec<OpData>;
    }

    EntityData {
        entity_type: String;
        entity_name: Option<String>;
    }

    OpData {
        key: String;
        value: f64;
        remove: bool;
    }

    Response {
        throttle_time_ms: i32;
        entries: Vec<ResponseEntryData>;
    }

    /// Kafka calls this `EntryData`, like the different struct in the request.
    ResponseEntryData {
        error_code: ErrorCode;
        error_message: Option<String>;
        entity: Vec<EntityData>;
    }
}
