//! AlterUserScramCredentials: sets and removes SCRAM passwords.

use bytes::Bytes;

use crate::ErrorCode;
use crate::table::{api, structs};

api!(AlterUserScramCredentials, key 51, versions 0..=0, flexible from 0);

structs! {
    Request {
        deletions: Vec<ScramCredentialDeletion>;
        upsertions: Vec<ScramCredentialUpsertion>;
    }

    ScramCredentialDeletion {
        name: String;
        mechanism: i8;
    }

    ScramCredentialUpsertion {
        name: String;
        mechanism: i8;
        iterations: i32;
        salt: Bytes;
        salted_password: Bytes;
    }

    Response {
        throttle_time_ms: i32;
        results: Vec<AlterUserScramCredentialsResult>;
    }

    AlterUserScramCredentialsResult {
        user: String;
        error_code: ErrorCode;
        error_message: Option<String>;
    }
}
