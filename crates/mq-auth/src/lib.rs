//! Finds out who a client is, and decides what it may do; the same for all protocols.
//!
//! Reading order: `session` (who is calling), `authority` (the one object that a broker has), `policy` (the compiled
//! rules), `login` (the ways to log in, with `password`, `verified`, `lockout`, `signature`, `ticket`, `token`, `key_set`, `download` and
//! `certificate_rules`), `sasl` (the same for Kafka and AMQP), `connection` (remembers logins), `audit`, `quota`. The
//! users and rules themselves are part of the cluster's metadata, in `mq-engine`.

mod acting_user;
mod address;
mod amqp_action;
mod amqp_checks;
mod amqp_name;
mod audit;
mod authority;
mod certificate_rules;
mod connection;
mod download;
mod host_rights;
mod imported_hash;
mod key_cache;
mod key_set;
mod lockout;
mod login;
mod password;
mod permission;
mod policy;
mod quota;
pub mod sasl;
mod session;
mod signature;
mod ticket;
mod token;
mod verified;

pub use address::choose_eviction;
pub use amqp_action::{AmqpAction, Audience};
pub use amqp_checks::AmqpChecks;
pub use amqp_name::{AmqpName, Sharing, after_host};
pub use audit::{AUDIT_TARGET, AuditedChange, audit_cluster_change};
pub use authority::{Authority, Options};
pub use certificate_rules::{CertificateRules, InvalidRule};
pub use connection::ConnectionLogins;
pub use imported_hash::{ImportedHash, InvalidHash};
pub use key_set::OidcOptions;
pub use login::Credentials;
pub use password::{Hash, Password, yield_to_clients};
pub use permission::{Need, Permission};
pub use quota::Meter;
pub use session::Session;
pub use signature::Signature;
pub use ticket::Ticket;

use std::time::{SystemTime, UNIX_EPOCH};

/// The wall clock, in ms since the Unix epoch.
fn now_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}
