//! Kafka's SCRAM credentials as the passwords of the cluster's users: DescribeUserScramCredentials and
//! AlterUserScramCredentials.
//!
//! As in Kafka, each mechanism has its own password, so clients can move to a new password together with the other mechanism.
//! A password that was set through another API, or below level 15, serves both mechanisms and is replaced as a whole.

use super::acls::access_to_list;
use crate::call::Call;
use crate::refusal::{Refusal, Result, status_of};
use mq_broker::access::{AlterUser, Change, CreateUser, Operation, PasswordKeys};
use mq_broker::auth::Hash;
use mq_broker::kafka_acl::from_kafka;
use mq_kafka_wire::ErrorCode;
use mq_kafka_wire::alter_user_scram_credentials::{self as alter, AlterUserScramCredentialsResult};
use mq_kafka_wire::describe_user_scram_credentials::{
    self as describe, CredentialInfo, DescribeUserScramCredentialsResult,
};
use mq_types::ErrorReason;
use std::collections::{BTreeMap, BTreeSet};

const MECHANISMS: [(i8, Hash); 2] = [(1, Hash::Sha256), (2, Hash::Sha512)];

fn hash_of(mechanism: i8) -> Result<Hash> {
    from_kafka(&MECHANISMS, mechanism).ok_or_else(|| {
        Refusal::new(ErrorCode::UNSUPPORTED_SASL_MECHANISM, "expected SCRAM-SHA-256 or SCRAM-SHA-512")
    })
}

fn credentials(password: Option<&PasswordKeys>) -> Vec<CredentialInfo> {
    let describe = |(mechanism, hash): (i8, Hash)| {
        Some(CredentialInfo { mechanism, iterations: hash.usable_keys(password?)?.iterations as i32 })
    };
    MECHANISMS.into_iter().filter_map(describe).collect()
}

fn no_credentials() -> Refusal {
    Refusal::new(ErrorCode::RESOURCE_NOT_FOUND, "there is no such user, or it has no such password")
}

pub(super) async fn describe_credentials(
    call: &Call,
    request: describe::Request,
) -> Result<describe::Response> {
    let access = access_to_list(call, Operation::Describe)?;
    let with_password = access.users.iter().filter(|(_, user)| user.password.is_some());
    let names: BTreeSet<String> = match request.users.filter(|users| !users.is_empty()) {
        Some(users) => users.into_iter().map(|user| user.name).collect(),
        None => with_password.map(|(name, _)| name.clone()).collect(),
    };
    let results = names.into_iter().map(|user| {
        let password = access.users.get(&user).and_then(|user| user.password.as_ref());
        let (error_code, error_message) = status_of(&password.ok_or_else(no_credentials));
        let credential_infos = credentials(password);
        DescribeUserScramCredentialsResult { user, error_code, error_message, credential_infos }
    });
    Ok(describe::Response { results: results.collect(), ..Default::default() })
}

pub(super) async fn alter_credentials(call: &Call, request: alter::Request) -> alter::Response {
    let mut by_user = BTreeMap::<String, alter::Request>::new();
    for deletion in request.deletions {
        by_user.entry(deletion.name.clone()).or_default().deletions.push(deletion);
    }
    for upsertion in request.upsertions {
        by_user.entry(upsertion.name.clone()).or_default().upsertions.push(upsertion);
    }
    let mut results = Vec::new();
    for (user, changes) in by_user {
        let (error_code, error_message) = status_of(&alter_user(call, &user, changes).await);
        results.push(AlterUserScramCredentialsResult { user, error_code, error_message });
    }
    alter::Response { results, ..Default::default() }
}

/// Creates the user if need be.
async fn alter_user(call: &Call, name: &str, changes: alter::Request) -> Result<()> {
    let user = call.broker.access().all()?.users.get(name).filter(|user| !user.is_placeholder()).cloned();
    let mut keys = match changes.upsertions.is_empty() {
        true => user.as_ref().and_then(|user| user.password.clone()).ok_or_else(no_credentials)?,
        false => PasswordKeys {
            sha256: Hash::Sha256.unusable_keys(),
            sha512: Hash::Sha512.unusable_keys(),
            ..PasswordKeys::default()
        },
    };
    keys.is_per_mechanism = true;
    // The controller merges the keys, so that of two concurrent requests for different mechanisms, neither is lost.
    let keeps_other_mechanism = changes.deletions.is_empty();
    for deletion in changes.deletions {
        let hash = hash_of(deletion.mechanism)?;
        *hash.keys_mut(&mut keys) = hash.unusable_keys();
    }
    for new in changes.upsertions {
        let (hash, iterations) = (hash_of(new.mechanism)?, u32::try_from(new.iterations).unwrap_or(0));
        let new = hash.keys_of_salted(&new.salted_password, &new.salt, iterations)?;
        // Sessions know their password by its salt, and would outlive the change.
        let old = user.as_ref().and_then(|user| hash.usable_keys(user.password.as_ref()?));
        if old.is_some_and(|old| old.salt == new.salt && *old != new) {
            return Err(Refusal::new(ErrorCode::UNACCEPTABLE_CREDENTIAL, "a new password needs a new salt"));
        }
        *hash.keys_mut(&mut keys) = new;
    }
    let password = Some(keys).filter(|keys| !credentials(Some(keys)).is_empty());
    if user.is_none() {
        let create = CreateUser { name: name.to_owned(), password: password.clone(), ..Default::default() };
        match call.broker.access().change(Change::CreateUser(Box::new(create)), false).await {
            Err(error) if error.reason() == ErrorReason::UserExists => {}
            created => return Ok(created?),
        }
    }

    let name = name.to_owned();
    let remove_password = password.is_none();
    let alter = AlterUser { name, password, remove_password, keeps_other_mechanism, ..Default::default() };
    Ok(call.broker.access().change(Change::AlterUser(Box::new(alter)), false).await?)
}
