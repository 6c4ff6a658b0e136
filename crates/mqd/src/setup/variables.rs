//! Applies what the variables of a replaced Kafka service declare: topic defaults, users and topics.
//!
//! Kafka reads its variables at every start, and values that were set at run time override them. mq stores one value for
//! the whole cluster. So a broker remembers the variables of its last start, and applies only those that have changed
//! since. A broker that remembers none sets only what the cluster lacks.

use super::last_start::LastStartFile;
use super::{catch_up, until_done};
use crate::config::{Config, Declared, DeclaredTopic, DeclaredUser};
use anyhow::{Context, ensure};
use mq_broker::BrokerSession;
use mq_broker::access::{ADMIN_ROLE, User};
use mq_broker::api::Error;
use mq_broker::auth::{Hash, Password};
use mq_broker::controller::Request;
use std::collections::BTreeMap;

/// The file in the data directory that has the [`Remembered`] variables.
const FILE: &str = ".variables";
const DEFAULTS_TABLE: &str = "topic_defaults";
const USERS_TABLE: &str = "users";

type Entries = BTreeMap<String, String>;
/// The values of the topic defaults and a digest of each user, under the names of their tables.
type Remembered = BTreeMap<String, Entries>;

/// # Errors
/// The cluster refuses a change, or the change could delete records that the operator has not given up.
pub(super) async fn apply(
    session: &BrokerSession,
    config: &Config,
    declared: &Declared,
) -> anyhow::Result<()> {
    let users = declared.users.iter().map(|user| (user.name.clone(), digest(user))).collect();
    let tables = [(DEFAULTS_TABLE, declared.topic_defaults.clone()), (USERS_TABLE, users)];
    let now = Remembered::from(tables.map(|(name, entries)| (name.to_owned(), entries)));

    let file = LastStartFile::new(session, &config.broker.data_dir, FILE);
    let before = file.read()?.map(|text| toml::from_str::<Remembered>(&text));
    let before =
        before.transpose().with_context(|| format!("{FILE} in the data directory is damaged; delete it"))?;
    if before.as_ref() != Some(&now) {
        // A broker that declares nothing must start without a majority too.
        if now.values().chain(before.iter().flat_map(Remembered::values)).any(|entries| !entries.is_empty()) {
            catch_up(session).await?;
        }
        let table = |name| before.as_ref().and_then(|before| before.get(name));
        apply_defaults(session, &declared.topic_defaults, table(DEFAULTS_TABLE)).await?;
        apply_users(session, &declared.users, table(USERS_TABLE)).await?;
        file.write(&toml::to_string(&now)?)?;
    }

    for topic in &declared.topics {
        let created = until_done(|| create_topic(session, config, topic)).await;
        created
            .with_context(|| format!("could not create the topic {:?} (KAFKA_CREATE_TOPICS)", topic.name))?;
    }
    Ok(())
}

async fn apply_defaults(
    session: &BrokerSession,
    wanted: &Entries,
    before: Option<&Entries>,
) -> anyhow::Result<()> {
    let present = session.image().topic_defaults();
    let mut set = wanted.clone();
    set.retain(|name, value| match (before, present.get(name)) {
        (_, Some(present)) if present == value => false,
        (Some(before), _) => before.get(name) != Some(value),
        (None, Some(present)) => {
            tracing::warn!("the cluster's default {name}={present} overrides the service's {value}");
            false
        }
        (None, None) => true,
    });
    let is_withdrawn =
        |(name, value): &(&String, &String)| !wanted.contains_key(*name) && present.get(*name) == Some(value);
    let unset =
        Vec::from_iter(before.into_iter().flatten().filter(is_withdrawn).map(|(name, _)| name.clone()));
    if set.is_empty() && unset.is_empty() {
        return Ok(());
    }

    // Only editing a variable confirms a deletion. One that was removed, or that an older version ignored, does not.
    let (unconfirmed, fix) = match before {
        Some(_) => (Entries::new(), "set the removed variable to the value that you want"),
        None => (set.clone(), "start once without the variable, and then set it again"),
    };
    let deletions = session.deletions().of_defaults(&unconfirmed, &unset).await?.of_existing();
    ensure!(
        deletions.is_empty(),
        "the service changes the topic defaults: {}; to accept that, {fix}",
        deletions.join("; ")
    );

    let change = || session.configs_to_alter().change_topic_defaults(set.clone(), unset.clone(), false);
    until_done(change).await.context("could not set the service's topic defaults")?;
    Ok(())
}

/// Identifies a user's password and role, without storing the password.
fn digest(user: &DeclaredUser) -> String {
    let hash =
        Hash::Sha256.of(format!("{} {} {}", user.is_administrator, user.name, user.password).as_bytes());
    u32::from_be_bytes(*hash.first_chunk().expect("a hash has 32 bytes")).to_string()
}

async fn apply_users(
    session: &BrokerSession,
    wanted: &[DeclaredUser],
    before: Option<&Entries>,
) -> anyhow::Result<()> {
    for user in wanted {
        let is_new_or_edited = match before {
            Some(before) => before.get(&user.name) != Some(&digest(user)),
            None => session.image().access.users.get(&user.name).is_none_or(User::is_placeholder),
        };
        if is_new_or_edited {
            let put = until_done(|| put_user(session, user)).await;
            put.with_context(|| format!("could not set up the service's user {:?}", user.name))?;
        }
    }

    // A service that lists no users any more has left them to `mqctl` or a state file.
    if wanted.is_empty() {
        return Ok(());
    }
    let listed_before = before.into_iter().flat_map(Entries::keys);
    for name in listed_before.filter(|name| !wanted.iter().any(|user| user.name == **name)) {
        let deleted = until_done(|| mq_state_files::delete_user(session, name)).await;
        deleted.with_context(|| {
            format!("could not delete the user {name:?}, whom the service no longer lists")
        })?;
    }
    Ok(())
}

/// A service decides only on the role `admin`, so a user keeps its others.
async fn put_user(session: &BrokerSession, user: &DeclaredUser) -> Result<(), Error> {
    let mut roles =
        session.image().access.users.get(&user.name).map(|it| it.roles.clone()).unwrap_or_default();
    roles.retain(|role| role != ADMIN_ROLE);
    roles.extend(user.is_administrator.then(|| ADMIN_ROLE.to_owned()));
    mq_state_files::put_user(session, &user.name, Password::imported(&user.password)?, roles).await
}

/// An existing topic is left as it is, as in the original image.
async fn create_topic(session: &BrokerSession, config: &Config, topic: &DeclaredTopic) -> Result<(), Error> {
    if session.image().topic(&topic.name).is_some() {
        return Ok(());
    }
    let request = Request::CreateTopic {
        name: topic.name.clone(),
        topic_id: session.new_topic_id(),
        partition_count: topic.partition_count,
        // Only the default may exceed the number of brokers that have joined so far.
        replication_factor: topic
            .replication_factor
            .filter(|it| *it != config.topic_defaults.replication_factor),
        configs: topic.configs.clone(),
        validate_only: false,
    };
    mq_state_files::change_topic(session, request).await
}
