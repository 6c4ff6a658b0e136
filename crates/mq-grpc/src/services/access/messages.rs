//! Converts users, rules and quotas between the API and the broker.

use crate::services::describe::signed;
use crate::services::group::messages::not_negative;
use mq_broker::access::{
    Access, BUILT_IN_ROLES, Mode, Operation, Quota, Resource, ResourceType, Rule, built_in_rules,
};
use mq_broker::api::{Error, invalid};
use mq_broker::kafka_acl::{Acl, to_acl};
use mq_proto::v1;

const MODES: [(v1::Mode, Mode); 3] =
    [(v1::Mode::Open, Mode::Open), (v1::Mode::Observe, Mode::Observe), (v1::Mode::Enforce, Mode::Enforce)];
const RESOURCE_TYPES: [(v1::ResourceType, ResourceType); 4] = [
    (v1::ResourceType::Topic, ResourceType::Topic),
    (v1::ResourceType::Group, ResourceType::Group),
    (v1::ResourceType::Cluster, ResourceType::Cluster),
    (v1::ResourceType::Transaction, ResourceType::Transaction),
];
const OPERATIONS: [(v1::Operation, Operation); 11] = [
    (v1::Operation::All, Operation::All),
    (v1::Operation::Read, Operation::Read),
    (v1::Operation::Write, Operation::Write),
    (v1::Operation::Create, Operation::Create),
    (v1::Operation::Delete, Operation::Delete),
    (v1::Operation::Alter, Operation::Alter),
    (v1::Operation::Describe, Operation::Describe),
    (v1::Operation::AlterConfigs, Operation::AlterConfigs),
    (v1::Operation::DescribeConfigs, Operation::DescribeConfigs),
    (v1::Operation::IdempotentWrite, Operation::IdempotentWrite),
    (v1::Operation::ClusterAction, Operation::ClusterAction),
];

fn from_api<Api: Copy + Into<i32>, Own: Copy>(
    table: &[(Api, Own)],
    field: &'static str,
    given: i32,
) -> Result<Own, Error> {
    let found = table.iter().find(|(api, _)| (*api).into() == given).map(|(_, own)| *own);
    found.ok_or_else(|| invalid(field, "it is missing or unknown"))
}

fn to_api<Api: Copy, Own: Copy + PartialEq>(table: &[(Api, Own)], value: Own) -> Api {
    table.iter().find(|(_, own)| *own == value).expect("the tables are complete").0
}

/// The field `auth_mode`, which may be left out.
pub(crate) fn chosen_mode(given: i32) -> Result<Option<Mode>, Error> {
    (given != 0).then(|| from_api(&MODES, "auth_mode", given)).transpose()
}

pub(super) fn mode(given: i32) -> Result<Mode, Error> {
    from_api(&MODES, "mode", given)
}

pub(super) fn mode_message(mode: Mode) -> v1::Mode {
    to_api(&MODES, mode)
}

pub(super) fn operation(given: i32) -> Result<Operation, Error> {
    from_api(&OPERATIONS, "operation", given)
}

pub(super) fn resource(given: Option<v1::Resource>) -> Result<Resource, Error> {
    let v1::Resource { r#type, name, prefix } = given.unwrap_or_default();
    Ok(Resource { kind: from_api(&RESOURCE_TYPES, "resource.type", r#type)?.into(), name, is_prefix: prefix })
}

pub(super) fn rule(given: v1::Rule) -> Result<Rule, Error> {
    let (operation, resource) = (operation(given.operation)?.into(), resource(given.resource)?);
    Ok(Rule {
        subject: given.subject,
        resource,
        operation,
        deny: given.deny,
        host: given.host,
        ..Rule::default()
    })
}

pub(super) fn rule_message(rule: &Rule, built_in: bool) -> v1::Rule {
    let Rule { subject, resource, deny, host, .. } = rule.clone();
    let r#type = to_api(&RESOURCE_TYPES, resource.kind()).into();
    let resource = Some(v1::Resource { r#type, name: resource.name, prefix: resource.is_prefix });
    v1::Rule {
        subject,
        deny,
        operation: to_api(&OPERATIONS, rule.operation()).into(),
        resource,
        host,
        built_in,
    }
}

/// A code that is out of range becomes 0, which means "unknown" in Kafka.
pub(super) fn kafka_acl(given: &v1::KafkaAcl) -> Acl {
    let code = |number: i32| i8::try_from(number).unwrap_or(0);
    Acl {
        resource_type: code(given.resource_type),
        resource_name: given.resource_name.clone(),
        resource_pattern_type: code(given.pattern_type),
        principal: given.principal.clone(),
        host: given.host.clone(),
        operation: code(given.operation),
        permission_type: code(given.permission_type),
    }
}

pub(super) fn kafka_acl_message(rule: &Rule) -> v1::KafkaAcl {
    let acl = to_acl(rule);
    v1::KafkaAcl {
        resource_type: acl.resource_type.into(),
        resource_name: acl.resource_name,
        pattern_type: acl.resource_pattern_type.into(),
        principal: acl.principal,
        host: acl.host,
        operation: acl.operation.into(),
        permission_type: acl.permission_type.into(),
    }
}

pub(super) fn quota(given: v1::Quota) -> Result<Quota, Error> {
    Ok(Quota {
        bytes_in_per_second: not_negative("bytes_in_per_second", given.bytes_in_per_second)?,
        bytes_out_per_second: not_negative("bytes_out_per_second", given.bytes_out_per_second)?,
        requests_per_second: not_negative("requests_per_second", given.requests_per_second)?,
        connections_per_second: not_negative("connections_per_second", given.connections_per_second)?,
    })
}

fn quota_message(quota: Quota) -> v1::Quota {
    v1::Quota {
        bytes_in_per_second: signed(quota.bytes_in_per_second),
        bytes_out_per_second: signed(quota.bytes_out_per_second),
        requests_per_second: signed(quota.requests_per_second),
        connections_per_second: signed(quota.connections_per_second),
    }
}

pub(super) fn describe(access: &Access) -> v1::DescribeAccessResponse {
    let users = access.users.iter().map(|(name, user)| v1::User {
        name: name.clone(),
        has_password: user.password.is_some(),
        roles: user.roles.clone(),
        quota: user.quota.map(quota_message),
    });
    let built_in = BUILT_IN_ROLES.map(|name| v1::Role { name: name.to_owned(), built_in: true });
    let roles = access.roles.iter().map(|name| v1::Role { name: name.clone(), built_in: false });
    let rules = access.rules.distinct().map(|rule| rule_message(rule, false));
    v1::DescribeAccessResponse {
        users: users.collect(),
        roles: built_in.into_iter().chain(roles).collect(),
        rules: built_in_rules().map(|rule| rule_message(&rule, true)).chain(rules).collect(),
        default_quota: access.default_quota.map(quota_message),
    }
}
