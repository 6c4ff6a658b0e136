//! The routes of users and of their permissions.

use super::call::Call;
use super::failure::{Failure, Outcome};
use super::listing::{self, one};
use super::messages::Answer;
use crate::users::{
    NewPassword, permission_json, put_user, read_password, read_permission, set_permission, user_json,
};
use mq_broker::access::{ADMIN_ROLE, ADMINISTRATOR_TAG, Access, Change, Mode, User};
use mq_broker::api::invalid;
use serde_json::json;
use std::sync::Arc;

/// In an open cluster, every client may do all that these tools ask an administrator for, except to manage users.
pub(super) async fn whoami(call: &Call<'_>) -> Outcome {
    let (authority, session) = (call.session.authority(), call.session.session());
    let user = session.logged_in_user().and_then(|name| call.known().image().access.users.get(name));
    let mut tags = user.map(User::shown_tags).unwrap_or_default();
    let is_administrator =
        authority.mode() == Mode::Open || authority.roles(session).iter().any(|role| role == ADMIN_ROLE);
    if is_administrator && !tags.contains(&ADMINISTRATOR_TAG) {
        tags.push(ADMINISTRATOR_TAG);
    }
    one(call, json!({"name": session.user(), "tags": tags}))
}

pub(super) async fn list(call: &Call<'_>) -> Outcome {
    let access = call.session.access().all_to_describe()?;
    listing::list(call, access.users.iter().map(|(name, user)| user_json(name, user)).collect()).await
}

pub(super) async fn get(call: &Call<'_>, name: &str) -> Outcome {
    let access = found(call, &|access| access.users.contains_key(name)).await?;
    one(call, user_json(name, &access.users[name]))
}

/// As in RabbitMQ, a request without a password leaves the user without one.
pub(super) async fn put(call: &Call<'_>, name: &str) -> Outcome {
    let is_new = !call.session.access().all()?.users.contains_key(name);
    let fields = call.fields().await?;
    if fields.has_content("limits") {
        return Err(invalid("limits", "mq has no limits of this kind; see `mqctl quota`").into());
    }
    let password = read_password(&fields)?.unwrap_or(NewPassword::Removed);
    // A user that is compared with an old image could be left as another broker has just changed it.
    call.host_unchecked("").catch_up().await?;
    put_user(call.session, name, &fields.tags()?, &password).await?;
    Ok(Answer::put(is_new))
}

pub(super) async fn delete(call: &Call<'_>, name: &str) -> Outcome {
    found(call, &|access| access.users.contains_key(name)).await?;
    call.session.access().change(Change::DeleteUser(name.to_owned()), false).await?;
    Ok(Answer::done())
}

pub(super) async fn list_permissions(
    call: &Call<'_>,
    only_host: Option<&str>,
    only_user: Option<&str>,
) -> Outcome {
    let access = found(call, &|access| only_user.is_none_or(|name| access.users.contains_key(name))).await?;
    if let Some(host) = only_host {
        call.host(host).await?;
    }
    let mut rows = Vec::new();
    for (name, user) in access.users.iter().filter(|(name, _)| only_user.is_none_or(|only| only == *name)) {
        let wanted = user.permissions.iter().filter(|(host, _)| only_host.is_none_or(|only| only == *host));
        rows.extend(wanted.map(|(host, permission)| permission_json(name, host, permission)));
    }
    listing::list(call, rows).await
}

pub(super) async fn get_permission(call: &Call<'_>, host: &str, user: &str) -> Outcome {
    let access = found(call, &|access| has_permission(access, host, user)).await?;
    one(call, permission_json(user, host, &access.users[user].permissions[host]))
}

pub(super) async fn put_permission(call: &Call<'_>, host: &str, user: &str) -> Outcome {
    let access = with_host_and_user(call, host, user).await?;
    let permission = read_permission(&call.fields().await?)?;
    set_permission(call.session, user, host, Some(permission)).await?;
    Ok(Answer::put(!has_permission(&access, host, user)))
}

/// All users as the controller has them, for an administrator, if this virtual host and this user exist.
pub(super) async fn with_host_and_user(call: &Call<'_>, host: &str, user: &str) -> Outcome<Arc<Access>> {
    call.session.access().all()?;
    let opened = call.host_unchecked(host);
    opened.catch_up().await?;
    let access = call.session.access().all()?;
    if !opened.exists() || !access.users.contains_key(user) {
        return Err(Failure::new(400, "vhost_or_user_not_found"));
    }
    Ok(access)
}

pub(super) async fn delete_permission(call: &Call<'_>, host: &str, user: &str) -> Outcome {
    found(call, &|access| has_permission(access, host, user)).await?;
    set_permission(call.session, user, host, None).await?;
    Ok(Answer::done())
}

fn has_permission(access: &Access, host: &str, user: &str) -> bool {
    access.users.get(user).is_some_and(|user| user.permissions.contains_key(host))
}

/// All users, for a client that may see them, once `is_there` holds.
pub(super) async fn found(
    call: &Call<'_>,
    is_there: &(dyn Fn(&Access) -> bool + Sync),
) -> Outcome<Arc<Access>> {
    call.session.access().all_to_describe()?;
    let known = call.found("", &|known| is_there(&known.image().access)).await?;
    Ok(Arc::clone(&known.image().access))
}
