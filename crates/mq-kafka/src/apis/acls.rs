//! Kafka's ACLs as the cluster's rules: DescribeAcls, CreateAcls and DeleteAcls.

use crate::call::Call;
use crate::refusal::{Refusal, Result, status_of};
use mq_broker::access::{Access, Change, Mode, Operation, ResourceType, Rule, Rules};
use mq_broker::kafka_acl::{self, Acl, OPERATIONS, operation_of, to_acl};
use mq_kafka_wire::ErrorCode;
use mq_kafka_wire::create_acls::{self, AclCreation, AclCreationResult};
use mq_kafka_wire::delete_acls::{
    self, DeleteAclsFilter as Filter, DeleteAclsFilterResult, DeleteAclsMatchingAcl,
};
use mq_kafka_wire::describe_acls::{self as describe, AclDescription, DescribeAclsResource};
use std::collections::BTreeMap;
use std::sync::Arc;

/// In every field of a filter that has a number.
const ANY: i8 = 1;
/// A filter with this pattern type finds all patterns that apply to its name.
const MATCH: i8 = 2;

/// What the client may do with a resource, as one bit for each of Kafka's operations.
pub(super) fn allowed_operations(call: &Call, kind: ResourceType, name: &str) -> i32 {
    let is_allowed = |operation: Operation| {
        // Kafka has no Alter on groups.
        operation != Operation::All
            && (kind, operation) != (ResourceType::Group, Operation::Alter)
            && kind.operations().contains(&operation)
            && call.broker.may(operation, kind, name)
    };
    OPERATIONS.iter().filter(|(_, operation)| is_allowed(*operation)).map(|(number, _)| 1_i32 << number).sum()
}

/// The [`allowed_operations`], or the value by which Kafka says that the client has not asked for them.
pub(super) fn operations_if_asked(call: &Call, kind: ResourceType, name: &str, is_asked: bool) -> i32 {
    if is_asked { allowed_operations(call, kind, name) } else { i32::MIN }
}

/// The cluster's users and rules, for an administrator. Where rules are not enforced, the others get the answer of a
/// Kafka without an authorizer, which tools take for "there are no ACLs".
fn access(call: &Call) -> Result<Arc<Access>> {
    call.broker.access().all().map_err(|error| match call.broker.authority().mode() {
        Mode::Enforce => error.into(),
        Mode::Open | Mode::Observe => Refusal::new(
            ErrorCode::SECURITY_DISABLED,
            format!("the cluster enforces no ACLs, and only an administrator manages them: {error}"),
        ),
    })
}

/// The cluster's users and quotas, for a request that lists them and needs this operation on the cluster.
pub(super) fn access_to_list(call: &Call, operation: Operation) -> Result<Arc<Access>> {
    let calls = call.broker.access();
    Ok(calls.all_to_monitor(operation).map_or_else(|| calls.all_to_describe(), Ok)?)
}

fn to_rule(creation: AclCreation) -> Result<Rule> {
    let acl = Acl {
        resource_type: creation.resource_type,
        resource_name: creation.resource_name,
        resource_pattern_type: creation.resource_pattern_type,
        principal: creation.principal,
        host: creation.host,
        operation: creation.operation,
        permission_type: creation.permission_type,
    };
    kafka_acl::to_rule(acl).map_err(|problem| Refusal::new(ErrorCode::INVALID_REQUEST, problem))
}

/// `operation` is that of the filter.
fn passes(filter: &Filter, operation: Option<Operation>, rule: &Rule) -> bool {
    let acl = to_acl(rule);
    let number_passes = |asked: i8, found: i8| asked == ANY || asked == found;
    let text_passes = |asked: &Option<String>, found: &str| asked.as_ref().is_none_or(|asked| asked == found);
    let name_passes = match (filter.pattern_type_filter, &filter.resource_name_filter) {
        (MATCH, Some(name)) if rule.resource.is_prefix => name.starts_with(&rule.resource.name),
        (MATCH, name) => text_passes(name, &acl.resource_name),
        (pattern, name) => {
            number_passes(pattern, acl.resource_pattern_type) && text_passes(name, &acl.resource_name)
        }
    };
    name_passes
        && number_passes(filter.resource_type_filter, acl.resource_type)
        && text_passes(&filter.principal_filter, &acl.principal)
        && text_passes(&filter.host_filter, &acl.host)
        && (filter.operation == ANY || operation == Some(rule.operation()))
        && number_passes(filter.permission_type, acl.permission_type)
}

/// The rules that pass a filter, without those of the built-in roles.
fn find(access: &Access, filter: &Filter) -> Vec<Rule> {
    let operation = operation_of(filter.operation);
    access.rules.distinct().filter(|rule| passes(filter, operation, rule)).cloned().collect()
}

pub(super) async fn describe_acls(call: &Call, request: describe::Request) -> Result<describe::Response> {
    let filter = Filter {
        resource_type_filter: request.resource_type_filter,
        resource_name_filter: request.resource_name_filter,
        pattern_type_filter: request.pattern_type_filter,
        principal_filter: request.principal_filter,
        host_filter: request.host_filter,
        operation: request.operation,
        permission_type: request.permission_type,
    };
    let access = call.broker.access().all_to_monitor(Operation::Describe).map_or_else(|| access(call), Ok)?;
    let mut resources = BTreeMap::<_, Vec<_>>::new();
    for acl in find(&access, &filter).iter().map(to_acl) {
        let Acl { principal, host, operation, permission_type, .. } = acl;
        let resource = (acl.resource_type, acl.resource_name, acl.resource_pattern_type);
        resources.entry(resource).or_default().push(AclDescription {
            principal,
            host,
            operation,
            permission_type,
        });
    }
    let resources = resources.into_iter().map(|((resource_type, resource_name, pattern_type), acls)| {
        DescribeAclsResource { resource_type, resource_name, pattern_type, acls }
    });
    Ok(describe::Response { resources: resources.collect(), ..Default::default() })
}

pub(super) async fn create_acls(call: &Call, request: create_acls::Request) -> create_acls::Response {
    let mut results = Vec::new();
    for acl in request.creations {
        let created = async {
            access(call)?;
            let rules = vec![to_rule(acl)?];
            Ok(call.broker.access().change(Change::AddRules(Rules { rules }), false).await?)
        };
        let (error_code, error_message) = status_of(&created.await);
        results.push(AclCreationResult { error_code, error_message });
    }
    create_acls::Response { results, ..Default::default() }
}

pub(super) async fn delete_acls(call: &Call, request: delete_acls::Request) -> delete_acls::Response {
    let mut filter_results = Vec::new();
    for filter in request.filters {
        let deleted = delete(call, &filter).await;
        let (error_code, error_message) = status_of(&deleted);
        let matching = deleted.iter().flatten().map(to_acl).map(|acl| DeleteAclsMatchingAcl {
            resource_type: acl.resource_type,
            resource_name: acl.resource_name,
            pattern_type: acl.resource_pattern_type,
            principal: acl.principal,
            host: acl.host,
            operation: acl.operation,
            permission_type: acl.permission_type,
            ..Default::default()
        });
        let matching_acls = matching.collect();
        filter_results.push(DeleteAclsFilterResult { error_code, error_message, matching_acls });
    }
    delete_acls::Response { filter_results, ..Default::default() }
}

async fn delete(call: &Call, filter: &Filter) -> Result<Vec<Rule>> {
    let access = access(call)?;
    let rules = find(&access, filter);
    if !rules.is_empty() {
        call.broker.access().change(Change::RemoveRules(Rules { rules: rules.clone() }), false).await?;
    }
    Ok(rules)
}
