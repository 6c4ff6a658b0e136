//! Decides whether a user in a file is the cluster's user of the same name.
//!
//! Merging two accounts locks one application out, and gives the other its access. Yet a repeated or resumed import
//! finds all its users in the cluster, and must succeed. The password distinguishes the two cases.

use crate::users::{NewPassword, placeholder};
use mq_broker::BrokerSession;
use mq_broker::access::{ADMIN_ROLE, Access, PasswordKeys};
use std::collections::BTreeMap;
use tokio::runtime::Handle;

/// How a user in a file relates to the cluster's user of that name.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Identity {
    /// The two are one account, or the name is free.
    Same,
    /// The file has no password to compare and leaves the account unchanged. Any new permission is a collision.
    Unconfirmed,
    /// The file would change an account that may belong to somebody else.
    Different,
}

/// Blocks while a plain password is hashed.
pub(super) fn identify(
    session: &BrokerSession,
    access: &Access,
    name: &str,
    tags: &[String],
    password: Option<&NewPassword>,
) -> Identity {
    let Some(user) = access.users.get(name) else { return Identity::Same };
    if password.zip(user.password.as_ref()).is_some_and(|(given, stored)| is_stored(session, given, stored)) {
        return Identity::Same;
    }
    if matches!(password, Some(NewPassword::Plain(_) | NewPassword::Hashed(_))) || user.shown_tags() != tags {
        return Identity::Different;
    }

    // An interrupted import of a user without a password leaves exactly such an account.
    let is_blank = user.password.is_none()
        && user.is_from_rabbitmq
        && user.keys.is_empty()
        && user.roles.iter().all(|role| role == ADMIN_ROLE)
        && access.rules.by_subject().get(name).is_none_or(|rules| rules.is_empty());
    if is_blank { Identity::Same } else { Identity::Unconfirmed }
}

/// The Kafka principals that are certificate subjects, by their common names. A new user with such a name would take over
/// the certificate's logins.
pub(super) fn subjects_by_common_name(access: &Access) -> BTreeMap<String, String> {
    let subjects = access.users.keys().filter(|name| access.has_kafka_grant(name));
    subjects.filter_map(|subject| Some((common_name(subject)?, subject.clone()))).collect()
}

fn common_name(subject: &str) -> Option<String> {
    let (mut attribute, mut chars) = (String::new(), subject.chars());
    while let Some(next) = chars.next() {
        match next {
            '\\' => attribute.extend(chars.next()),
            ',' | '+' if attribute.starts_with("CN=") => break,
            ',' | '+' => attribute.clear(),
            other => attribute.push(other),
        }
    }
    attribute.strip_prefix("CN=").map(str::to_owned)
}

fn is_stored(session: &BrokerSession, given: &NewPassword, stored: &PasswordKeys) -> bool {
    match given {
        NewPassword::Plain(plain) => {
            let changed = session.authority().derive_keys_if_changed(plain.clone(), Some(stored.clone()));
            Handle::current().block_on(changed).is_none()
        }
        NewPassword::Hashed(hash) => hash.is_source_of(stored),
        NewPassword::Placeholder(text) => *text == placeholder(stored),
        NewPassword::Kept | NewPassword::Removed => false,
    }
}
