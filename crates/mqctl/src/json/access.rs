//! The JSON of users, roles, rules and quotas.

use mq_client::v1;
use serde::Serialize;

use super::unless_empty;
use crate::rule::{operation_text, resource_text};

from_message! { session: v1::DescribeSessionResponse =>
    /// `auth status`. `user` and `method` are null without a login.
    pub struct Status {
        pub user: Option<String> = unless_empty(&session.user),
        pub method: Option<String> = unless_empty(&session.method),
        pub roles: Vec<String>,
        pub login_error: Option<String> = unless_empty(&session.login_error),
        pub mode: String = session.mode().as_str_name().trim_start_matches("MODE_").to_lowercase(),
        pub enforced: bool,
    }
}

/// Any change. `password` is there if one was generated.
#[derive(Debug, Serialize)]
pub struct Changed<'password> {
    pub dry_run: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub password: Option<&'password str>,
}

from_message! { user: v1::User =>
    pub struct User {
        pub name: String,
        pub has_password: bool,
        pub roles: Vec<String>,
    }
}

#[derive(Debug, Serialize)]
pub struct Role {
    pub name: String,
    pub built_in: bool,
    pub users: Vec<String>,
}

from_message! { rule: v1::Rule =>
    /// A rule, with the words of `mqctl acl`.
    pub struct Rule {
        pub effect: &'static str = if rule.deny { "deny" } else { "allow" },
        pub subject: String,
        pub operation: &'static str = operation_text(rule.operation()),
        pub resource: String = resource_text(&rule.resource.unwrap_or_default()),
        pub host: Option<String> = unless_empty(&rule.host),
        pub built_in: bool,
    }
}

/// `acl explain`. `rule` is null if none applies.
#[derive(Debug, Serialize)]
pub struct Explanation {
    pub allowed: bool,
    pub rule: Option<Rule>,
}

/// The quota of a user, or with `*` the default one. Null: no limit.
#[derive(Debug, Serialize)]
pub struct Quota {
    pub user: String,
    pub bytes_in_per_second: Option<u64>,
    pub bytes_out_per_second: Option<u64>,
    pub requests_per_second: Option<u64>,
    pub connections_per_second: Option<u64>,
}

impl Quota {
    pub fn of(user: String, quota: v1::Quota) -> Quota {
        let limit = |rate: i64| u64::try_from(rate).ok().filter(|rate| *rate > 0);
        Quota {
            user,
            bytes_in_per_second: limit(quota.bytes_in_per_second),
            bytes_out_per_second: limit(quota.bytes_out_per_second),
            requests_per_second: limit(quota.requests_per_second),
            connections_per_second: limit(quota.connections_per_second),
        }
    }
}

from_message! { key: v1::AccessKey =>
    /// A key in `key list`.
    pub struct Key {
        pub id: String,
        pub user: String,
        pub created_at_ms: Option<i64> = super::time_ms(key.created_at),
    }
}

/// `key create`.
#[derive(Serialize)]
pub struct NewKey {
    pub dry_run: bool,
    pub id: String,
    /// Only one that the broker has made.
    pub secret: Option<String>,
}
