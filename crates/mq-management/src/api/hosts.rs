//! The routes of virtual hosts and of their policies.

use super::call::{Call, joined};
use super::cluster::node_name;
use super::failure::{Failure, Outcome};
use super::listing::{self, one};
use super::messages::Answer;
use crate::objects::{host_json, policy_json, read_host, read_policy};
use crate::users::set_permission;
use mq_broker::access::{ADMIN_ROLE, HostPermission};
use mq_broker::api::invalid;
use mq_broker::image::Policy;
use mq_exchanges::Inspector;
use serde_json::{Value as Json, json};

pub(super) async fn list(call: &Call<'_>) -> Outcome {
    let scope = call.monitored();
    listing::list(call, scope.hosts.iter().map(|host| row(call, &scope.known, host)).collect()).await
}

pub(super) async fn get(call: &Call<'_>, host: &str) -> Outcome {
    one(call, row(call, &call.scope(Some(host)).await?.known, host))
}

pub(super) async fn put(call: &Call<'_>, name: &str) -> Outcome {
    let host = call.host_unchecked(name);
    host.administration().authorize_administrator()?;
    let fields = call.fields().await?;
    for feature in ["tracing", "protected_from_deletion"] {
        if fields.flag(feature)? {
            return Err(invalid(feature, "mq does not support that; set it to false").into());
        }
    }
    let is_new = !host.exists();
    host.administration().set_host(read_host(&fields)?, false).await?;
    if is_new {
        permit_creator(call, name).await?;
    }
    Ok(Answer::put(is_new))
}

/// As in RabbitMQ, the administrator who creates a virtual host gets all permissions in it. Those of mq need none.
async fn permit_creator(call: &Call<'_>, host: &str) -> Outcome<()> {
    let name = call.session.session().user();
    if call
        .known()
        .image()
        .access
        .users
        .get(name)
        .is_some_and(|it| it.is_from_rabbitmq && it.has_role(ADMIN_ROLE))
    {
        let [configure, write, read] = [".*"; 3].map(str::to_owned);
        set_permission(call.session, name, host, Some(HostPermission { configure, write, read })).await?;
    }
    Ok(())
}

pub(super) async fn delete(call: &Call<'_>, name: &str) -> Outcome {
    call.host_unchecked(name).administration().authorize_administrator()?;
    call.host(name).await?.administration().delete_host(false).await?;
    Ok(Answer::done())
}

fn row(call: &Call<'_>, known: &Inspector, name: &str) -> Json {
    let settings = known.host(name).and_then(|host| host.settings.as_ref());
    let state = json!({"tracing": false, "cluster_state": {node_name(call.session.broker_id()): "running"}});
    joined(host_json(name, settings), state)
}

pub(super) async fn list_policies(call: &Call<'_>, host: Option<&str>) -> Outcome {
    let scope = call.scope(host).await?;
    let mut rows = Vec::new();
    for host in &scope.hosts {
        rows.extend(scope.known.policies(host).map(|(name, policy)| policy_json(host, name, policy)));
    }
    listing::list(call, rows).await
}

pub(super) async fn get_policy(call: &Call<'_>, host: &str, name: &str) -> Outcome {
    call.scope(Some(host)).await?;
    let known = call.found(host, &|known| find_policy(known, host, name).is_some()).await?;
    one(call, policy_json(host, name, find_policy(&known, host, name).ok_or_else(Failure::no_object)?))
}

pub(super) async fn put_policy(call: &Call<'_>, host: &str, name: &str) -> Outcome {
    call.host_unchecked(host).administration().authorize_policy_maker()?;
    let opened = call.host(host).await?;
    let is_new = find_policy(call.known(), host, name).is_none();
    opened.administration().set_policy(name, read_policy(&call.fields().await?)?, false).await?;
    Ok(Answer::put(is_new))
}

pub(super) async fn delete_policy(call: &Call<'_>, host: &str, name: &str) -> Outcome {
    let opened = call.host_unchecked(host);
    opened.administration().authorize_policy_maker()?;
    call.found(host, &|known| find_policy(known, host, name).is_some()).await?;
    opened.administration().delete_policy(name, false).await?;
    Ok(Answer::done())
}

fn find_policy<'a>(known: &'a Inspector, host: &str, name: &str) -> Option<&'a Policy> {
    known.policies(host).find(|(known, _)| *known == name).map(|(_, policy)| policy)
}
