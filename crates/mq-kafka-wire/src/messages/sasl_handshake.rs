//! SaslHandshake: chooses the mechanism of a login.

use crate::ErrorCode;
use crate::table::{api, structs};

api!(SaslHandshake, key 17, versions 0..=1);

structs! {
    Request {
        mechanism: String;
    }

    Response {
        error_code: ErrorCode;
        mechanisms: Vec<String>;
    }
}
