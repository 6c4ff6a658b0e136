//! Users and their permissions as RabbitMQ's JSON has them, in a file and in a request alike.

use crate::fields::Fields;
use base64::prelude::{BASE64_STANDARD, Engine};
use mq_broker::BrokerSession;
use mq_broker::access::{Change, HostPermission, PasswordKeys, PutUser, SetPermission, User};
use mq_broker::api::{Error, invalid};
use mq_broker::auth::{Hash, ImportedHash, InvalidHash, Password};
use serde_json::{Value as Json, json};

/// The beginning of a [`placeholder`]. RabbitMQ imports a `password_hash` only if it is valid base64.
const PLACEHOLDER_PREFIX: &str = "mq/unchanged";
/// The size of the fingerprint in a placeholder, which stays shorter than any hash that a password could match.
const FINGERPRINT_BYTES: usize = 9;

/// What is to become of a user's password.
#[derive(Clone)]
pub(crate) enum NewPassword {
    Kept,
    Removed,
    Plain(Password),
    Hashed(ImportedHash),
    /// The client has sent back a [`placeholder`], and expects the user to have a password already.
    Placeholder(String),
}

/// The placeholder for a hash in responses, so that writing a user back keeps its password.
///
/// RabbitMQ could not use SCRAM's keys, and an imported hash is quick to guess. The fingerprint distinguishes namesakes
/// in different clusters. It covers only the salts, which SCRAM discloses anyway.
pub(crate) fn placeholder(keys: &PasswordKeys) -> String {
    let fingerprint = Hash::Sha256.of(&[&keys.sha256.salt[..], &keys.sha512.salt[..]].concat());
    format!("{PLACEHOLDER_PREFIX}{}", BASE64_STANDARD.encode(&fingerprint[..FINGERPRINT_BYTES]))
}

/// The hash in the fields of a user; `None`: it has none.
pub(crate) fn read_hash(fields: &Fields) -> Result<Option<Result<ImportedHash, InvalidHash>>, Error> {
    let algorithm = fields.text("hashing_algorithm")?.unwrap_or_default();
    let text = fields
        .text("password_hash")?
        .filter(|text| !text.is_empty() && !text.starts_with(PLACEHOLDER_PREFIX));
    Ok(text.map(|text| ImportedHash::parse(text, algorithm)))
}

/// The password in the fields of a user; `None`: it has none.
pub(crate) fn read_password(fields: &Fields) -> Result<Option<NewPassword>, Error> {
    let plain = fields.text("password")?.filter(|text| !text.is_empty());
    match (plain, read_hash(fields)?) {
        (Some(_), Some(_)) => Err(invalid("password", "password_hash is given too; give one of the two")),
        (Some(text), None) => Ok(Some(NewPassword::Plain(Password::imported(text)?))),
        (None, Some(hash)) => {
            Ok(Some(NewPassword::Hashed(hash.map_err(|error| invalid("password_hash", error))?)))
        }
        (None, None) => {
            let text = fields.text("password_hash")?.filter(|text| text.starts_with(PLACEHOLDER_PREFIX));
            Ok(text.map(|text| NewPassword::Placeholder(text.to_owned())))
        }
    }
}

/// Creates or changes a user. A password that it has already stays as it is stored, so that its connections stay open.
pub(crate) async fn put_user(
    session: &BrokerSession,
    name: &str,
    tags: &[String],
    password: &NewPassword,
) -> Result<(), Error> {
    let access = session.access().all()?;
    let user = access.users.get(name);
    let stored = user.and_then(|user| user.password.as_ref());
    let keys = match password {
        NewPassword::Placeholder(_) if stored.is_none() => {
            let problem =
                "it is a placeholder for the current password, but the user has none; give a password";
            return Err(invalid("password_hash", problem));
        }
        NewPassword::Kept | NewPassword::Removed | NewPassword::Placeholder(_) => None,
        NewPassword::Plain(plain) => {
            session.authority().derive_keys_if_changed(plain.clone(), stored.cloned()).await
        }
        NewPassword::Hashed(hash) if stored.is_some_and(|stored| hash.is_source_of(stored)) => None,
        NewPassword::Hashed(hash) => Some(hash.to_keys()),
    };
    let remove_password = matches!(password, NewPassword::Removed) && stored.is_some();
    if keys.is_none() && !remove_password && user.is_some_and(|user| user.shown_tags() == tags) {
        return Ok(());
    }

    let put = PutUser {
        name: name.to_owned(),
        password: keys,
        remove_password,
        tags: tags.to_vec(),
        ..PutUser::default()
    };
    session.access().change(Change::PutUser(put.into()), false).await
}

pub(crate) fn user_json(name: &str, user: &User) -> Json {
    json!({
        "name": name,
        "password_hash": user.password.as_ref().map(placeholder).unwrap_or_default(),
        "hashing_algorithm": "rabbit_password_hashing_sha256",
        "tags": user.shown_tags(),
        "limits": {},
    })
}

pub(crate) fn read_permission(fields: &Fields) -> Result<HostPermission, Error> {
    Ok(HostPermission {
        configure: fields.required_text("configure")?.to_owned(),
        write: fields.required_text("write")?.to_owned(),
        read: fields.required_text("read")?.to_owned(),
    })
}

/// Sets a user's permission in a virtual host, or with `None` removes it.
pub(crate) async fn set_permission(
    session: &BrokerSession,
    user: &str,
    host: &str,
    permission: Option<HostPermission>,
) -> Result<(), Error> {
    let access = session.access().all()?;
    if access.users.get(user).is_some_and(|user| user.permissions.get(host) == permission.as_ref()) {
        return Ok(());
    }
    let set = SetPermission { user: user.to_owned(), host: host.to_owned(), permission };
    session.access().change(Change::SetPermission(set.into()), false).await
}

pub(crate) fn permission_json(user: &str, host: &str, permission: &HostPermission) -> Json {
    let HostPermission { configure, write, read } = permission;
    json!({"user": user, "vhost": host, "configure": configure, "write": write, "read": read})
}
