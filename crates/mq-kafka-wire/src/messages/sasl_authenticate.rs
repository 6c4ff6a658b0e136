//! SaslAuthenticate: one step of a login.

use bytes::Bytes;

use crate::ErrorCode;
use crate::table::{api, structs};

api!(SaslAuthenticate, key 36, versions 0..=2, flexible from 2);

structs! {
    Request {
        auth_bytes: Bytes;
    }

    Response {
        error_code: ErrorCode;
        error_message: Option<String>;
        // Kafka never sends null, but some compatible servers do. Kafka's clients reject it, so the default is empty.
        auth_bytes: Option<Bytes> = Some(Bytes::new());
        session_lifetime_ms: i64, versions 1..;
    }
}
