//! The calls about virtual hosts and their policies.

use super::host_or_default;
use super::page::Page;
use crate::call::Call;
use crate::status::Answer;
use futures::FutureExt;
use mq_broker::amqp::{PolicyTarget, QueueType, stored};
use mq_broker::api::Error;
use mq_broker::image::{HostSettings, Policy};
use mq_exchanges::{Exchanges, Inspector, VirtualHost};
use mq_management::{parse_table, table_text};
use mq_proto::v1;

/// A virtual host that need not exist.
pub(super) fn open(call: &Call, name: &str) -> Result<VirtualHost, Error> {
    Ok(VirtualHost::open(&Exchanges::of(&call.broker)?, &call.broker, name))
}

pub(super) async fn list_virtual_hosts(
    call: &Call,
    request: v1::ListVirtualHostsRequest,
) -> Answer<v1::ListVirtualHostsResponse> {
    let page = Page::parse(request.page_size, &request.page_token)?;
    let known = Inspector::new(&call.broker);
    let listed = known.visible_hosts().filter(|name| *name >= page.from.0).map(|name| {
        let settings = known.host(name).and_then(|host| host.settings.clone());
        let HostSettings { description, tags, default_queue_type } = settings.unwrap_or_default();
        v1::VirtualHost { name: name.to_owned(), description, tags, default_queue_type }
    });
    let (virtual_hosts, next_page_token) = page.take(listed, |it| (it.name.as_str(), ""));
    Ok(v1::ListVirtualHostsResponse { virtual_hosts, next_page_token })
}

pub(super) async fn set_virtual_host(
    call: &Call,
    request: v1::SetVirtualHostRequest,
) -> Answer<v1::SetVirtualHostResponse> {
    let _admitted = call.shared.waiting.admit(&request, 0)?;
    let v1::VirtualHost { name, description, tags, mut default_queue_type } =
        request.virtual_host.unwrap_or_default();
    if default_queue_type == QueueType::Classic.name() {
        default_queue_type.clear();
    }
    let host = open(call, &name)?;
    host.administration().authorize_administrator()?;
    let created = request.create_only || !host.exists();

    let settings = HostSettings { description, tags, default_queue_type };
    host.administration().create_only(request.create_only).set_host(settings, request.validate_only).await?;
    Ok(v1::SetVirtualHostResponse { created })
}

pub(super) async fn delete_virtual_host(
    call: &Call,
    request: v1::DeleteVirtualHostRequest,
) -> Answer<v1::DeleteVirtualHostResponse> {
    let _admitted = call.shared.waiting.admit(&request, 0)?;
    let host = open(call, &request.virtual_host)?;
    host.administration().authorize_administrator()?;
    host.check_exists().await?;
    let queue_count = Inspector::new(&call.broker).queues(host.name()).count() as i32;
    host.administration().delete_host(request.validate_only).await?;
    Ok(v1::DeleteVirtualHostResponse { queue_count })
}

pub(super) async fn list_policies(
    call: &Call,
    request: v1::ListPoliciesRequest,
) -> Answer<v1::ListPoliciesResponse> {
    let page = Page::parse(request.page_size, &request.page_token)?;
    let known = &Inspector::new(&call.broker);
    let is_wanted = |host: &&str| request.virtual_host.is_empty() || *host == request.virtual_host;
    let hosts = known.visible_hosts().filter(is_wanted);
    let all = hosts.flat_map(|host| known.policies(host).map(move |(name, policy)| (host, name, policy)));
    let listed =
        all.filter(|(host, name, _)| (*host, *name) >= page.from).map(|(host, name, policy)| v1::Policy {
            virtual_host: host.to_owned(),
            name: name.to_owned(),
            pattern: policy.pattern.clone(),
            apply_to: policy.apply_to.clone(),
            priority: policy.priority,
            definition: table_text(&policy.definition),
        });
    let (policies, next_page_token) = page.take(listed, |it| (it.virtual_host.as_str(), it.name.as_str()));
    Ok(v1::ListPoliciesResponse { policies, next_page_token })
}

pub(super) async fn set_policy(call: &Call, request: v1::SetPolicyRequest) -> Answer<v1::SetPolicyResponse> {
    let _admitted = call.shared.waiting.admit(&request, 0)?;
    let given = request.policy.unwrap_or_default();
    let host = open(call, host_or_default(&given.virtual_host))?;
    host.administration().authorize_policy_maker()?;
    let created = request.create_only
        || Inspector::new(&call.broker).policies(host.name()).all(|(name, _)| name != given.name);

    let policy = Policy {
        pattern: given.pattern,
        apply_to: if given.apply_to.is_empty() { "all".to_owned() } else { given.apply_to },
        priority: given.priority,
        definition: parse_table("definition", &given.definition)?.to_bytes(),
        revision: 0,
    };

    let administration = host.administration().create_only(request.create_only);
    // Only a valid policy can be matched against the queues.
    administration.set_policy(&given.name, policy.clone(), true).await?;
    let deletions = call.broker.deletions().of_policy(host.name(), &given.name, Some(&policy)).boxed().await;
    let deletions = deletions?.confirm(request.allow_deletions || request.validate_only)?;

    if !request.validate_only {
        administration.set_policy(&given.name, policy.clone(), false).await?;
    }
    let queue_count = count_followers(&Inspector::new(&call.broker), host.name(), &given.name, policy);
    Ok(v1::SetPolicyResponse { queue_count, deletions, created })
}

/// How many queues follow this policy once it is set.
fn count_followers(known: &Inspector, host: &str, name: &str, policy: Policy) -> i32 {
    let mut policies = known.host(host).map(|host| host.policies.clone()).unwrap_or_default();
    policies.insert(name.to_owned(), policy);
    let followers = known.queues(host).filter(|(queue, declared, _)| {
        let target = PolicyTarget::Queue(QueueType::of(&stored(&declared.arguments)));
        policies.applying_to(queue, target).is_some_and(|(applying, _)| applying == name)
    });
    followers.count() as i32
}

pub(super) async fn delete_policy(
    call: &Call,
    request: v1::DeletePolicyRequest,
) -> Answer<v1::DeletePolicyResponse> {
    let _admitted = call.shared.waiting.admit(&request, 0)?;
    let host = open(call, host_or_default(&request.virtual_host))?;
    host.administration().authorize_policy_maker()?;
    host.catch_up().await?;
    host.check_exists().await?;
    let existed = Inspector::new(&call.broker).policies(host.name()).any(|(name, _)| name == request.name);
    let deletions = call.broker.deletions().of_policy(host.name(), &request.name, None).boxed().await;
    let deletions = deletions?.confirm(request.allow_deletions || request.validate_only)?;

    host.administration().delete_policy(&request.name, request.validate_only || !existed).await?;
    Ok(v1::DeletePolicyResponse { existed, deletions })
}
