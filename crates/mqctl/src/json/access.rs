//! The JSON of users, roles, rules and quotas.

#![allow(missing_docs, reason = "the names say it, as they do in the JSON")]

use mq_client::v1;
use serde::Serialize;

use crate::rule::{operation_text, resource_text};

/// `auth status`. `user` and `method` are null without a login.
#[derive(Debug, Serialize)]
pub struct Status {
    pub user: Option<String>,
    pub method: Option<String>,
    pub roles: Vec<String>,
    pub login_error: Option<String>,
    pub mode: String,
    pub enforced: bool,
}

/// Any change. `password` is there if one was generated.
#[derive(Debug, Serialize)]
pub struct Changed<'password> {
    pub dry_run: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub password: Option<&'password str>,
}

#[derive(Debug, Serialize)]
pub struct User {
    pub name: String,
    pub has_password: bool,
    pub roles: Vec<String>,
}

#[derive(Debug, Serialize)]
pub struct Role {
    pub name: String,
    pub built_in: bool,
    pub users: Vec<String>,
}

/// A rule, with the words of `mqctl acl`.
#[derive(Debug, Serialize)]
pub struct Rule {
    pub effect: &'static str,
    pub subject: String,
    pub operation: &'static str,
    pub resource: String,
    pub host: Option<String>,
    pub built_in: bool,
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

impl From<v1::DescribeSessionResponse> for Status {
    fn from(session: v1::DescribeSessionResponse) -> Status {
        Status {
            mode: session.mode().as_str_name().trim_start_matches("MODE_").to_lowercase(),
            user: unless_empty(session.user),
            method: unless_empty(session.method),
            roles: session.roles,
            login_error: unless_empty(session.login_error),
            enforced: session.enforced,
        }
    }
}

impl From<v1::Rule> for Rule {
    fn from(rule: v1::Rule) -> Rule {
        Rule {
            effect: if rule.deny { "deny" } else { "allow" },
            operation: operation_text(rule.operation()),
            subject: rule.subject,
            resource: resource_text(&rule.resource.unwrap_or_default()),
            host: unless_empty(rule.host),
            built_in: rule.built_in,
        }
    }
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

fn unless_empty(text: String) -> Option<String> {
    (!text.is_empty()).then_some(text)
}
