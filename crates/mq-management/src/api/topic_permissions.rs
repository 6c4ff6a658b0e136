//! The routes of topic permissions.

use super::call::Call;
use super::failure::{Failure, Outcome};
use super::listing;
use super::messages::Answer;
use super::users::{found, with_host_and_user};
use crate::topic_permissions::{read_topic_permission, set_topic_permission, topic_permission_json};
use mq_broker::access::{Access, Change, SetTopicPermission, TopicPermission};

pub(super) async fn list(call: &Call<'_>, only_host: Option<&str>, only_user: Option<&str>) -> Outcome {
    let access = found(call, &|access| only_user.is_none_or(|name| access.users.contains_key(name))).await?;
    if let Some(host) = only_host {
        call.host(host).await?;
    }
    let mut rows = Vec::new();
    for (name, user) in access.users.iter().filter(|(name, _)| only_user.is_none_or(|only| only == *name)) {
        let wanted = user.topic_permissions.iter().filter(|it| only_host.is_none_or(|only| only == it.host));
        rows.extend(wanted.map(|permission| topic_permission_json(name, permission)));
    }
    listing::list(call, rows).await
}

pub(super) async fn get(call: &Call<'_>, host: &str, user: &str) -> Outcome {
    let access = found(call, &|access| !in_host(access, host, user).is_empty()).await?;
    listing::list(
        call,
        in_host(&access, host, user).iter().map(|it| topic_permission_json(user, it)).collect(),
    )
    .await
}

pub(super) async fn put(call: &Call<'_>, host: &str, user: &str) -> Outcome {
    let access = with_host_and_user(call, host, user).await?;
    let permission = read_topic_permission(host, &call.fields().await?)?;
    set_topic_permission(call.session, user, permission).await?;
    Ok(Answer::put(in_host(&access, host, user).is_empty()))
}

pub(super) async fn delete(call: &Call<'_>, host: &str, user: &str, only_exchange: Option<&str>) -> Outcome {
    call.session.access().all()?;
    call.host_unchecked(host).catch_up().await?;
    let mut permissions = in_host(&*call.session.access().all()?, host, user);
    if permissions.is_empty() {
        return Err(Failure::no_object());
    }
    permissions.retain(|it| only_exchange.is_none_or(|only| only == it.exchange));
    for permission in permissions {
        let set = SetTopicPermission { user: user.to_owned(), permission, remove: true };
        call.session.access().change(Change::SetTopicPermission(set.into()), false).await?;
    }
    Ok(Answer::done())
}

fn in_host(access: &Access, host: &str, user: &str) -> Vec<TopicPermission> {
    let all = access.users.get(user).into_iter().flat_map(|user| &user.topic_permissions);
    all.filter(|it| it.host == host).cloned().collect()
}
