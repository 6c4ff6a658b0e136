//! DescribeUserScramCredentials: which users have SCRAM passwords.

use crate::ErrorCode;
use crate::table::{api, structs};

api!(DescribeUserScramCredentials, key 50, versions 0..=0, flexible from 0);

structs! {
    Request {
        users: Option<Vec<UserName>>;
    }

    UserName {
        name: String;
    }

    Response {
        throttle_time_ms: i32;
        error_code: ErrorCode;
        error_message: Option<String>;
        results: Vec<DescribeUserScramCredentialsResult>;
    }

    DescribeUserScramCredentialsResult {
        user: String;
        error_code: ErrorCode;
        error_message: Option<String>;
        credential_infos: Vec<CredentialInfo>;
    }

    CredentialInfo {
        mechanism: i8;
        iterations: i32;
    }
}
