//! Translates between Kafka's ACLs and rules, for Kafka's API and for imports from a Kafka cluster.
//!
//! The principal `User:alice` is the user `alice`, `User:*` is everybody who is logged in, and `Role:reader` is a role.

mod import;

pub use import::Import;

use mq_model::access::{Operation, Origin, Resource, ResourceType, Rule, Subject};

// The types of patterns.
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;
// The types of permissions.
const DENY: i8 = 2;
const ALLOW: i8 = 3;
/// As the name of a resource or as a host: all.
const WILDCARD: &str = "*";
const CLUSTER_NAME: &str = "kafka-cluster";

const RESOURCE_TYPES: [(i8, ResourceType); 4] = [
    (2, ResourceType::Topic),
    (3, ResourceType::Group),
    (4, ResourceType::Cluster),
    (5, ResourceType::Transaction),
];

/// The operations with Kafka's codes.
pub const OPERATIONS: [(i8, Operation); 11] = [
    (2, Operation::All),
    (3, Operation::Read),
    (4, Operation::Write),
    (5, Operation::Create),
    (6, Operation::Delete),
    (7, Operation::Alter),
    (8, Operation::Describe),
    (9, Operation::ClusterAction),
    (10, Operation::DescribeConfigs),
    (11, Operation::AlterConfigs),
    (12, Operation::IdempotentWrite),
];

/// An ACL with the codes of Kafka's protocol.
#[derive(Clone, Debug)]
pub struct Acl {
    /// Kafka's `ResourceType`.
    pub resource_type: i8,
    /// A name, a prefix, or `*`.
    pub resource_name: String,
    /// Kafka's `PatternType`.
    pub resource_pattern_type: i8,
    /// A type and a name, as in `User:alice`.
    pub principal: String,
    /// An IP address, or `*`.
    pub host: String,
    /// Kafka's `AclOperation`.
    pub operation: i8,
    /// Kafka's `AclPermissionType`.
    pub permission_type: i8,
}

/// Looks up one of Kafka's codes in a table.
pub fn from_kafka<T: Copy>(table: &[(i8, T)], number: i8) -> Option<T> {
    table.iter().find(|(known, _)| *known == number).map(|(_, value)| *value)
}

fn to_kafka<T: PartialEq>(table: &[(i8, T)], value: &T) -> i8 {
    table.iter().find(|(_, known)| known == value).map_or(0, |(number, _)| *number)
}

/// The operation that has this number in Kafka's protocol.
pub fn operation_of(number: i8) -> Option<Operation> {
    from_kafka(&OPERATIONS, number)
}

/// The rule for an ACL. The controller still has to validate its names.
///
/// # Errors
/// Why no rule can express the ACL.
pub fn to_rule(acl: Acl) -> Result<Rule, &'static str> {
    let subject = match acl.principal.split_once(':') {
        Some(("User", name)) if !name.starts_with("role:") => name.to_owned(),
        Some(("Role", name)) => format!("role:{name}"),
        _ => return Err("expected a principal such as User:alice, User:* or Role:reader"),
    };
    let kind = from_kafka(&RESOURCE_TYPES, acl.resource_type);
    let kind = kind.ok_or("ACLs are supported only for topics, groups, transactional ids and the cluster")?;
    let operation = operation_of(acl.operation);
    let operation = operation.ok_or(
        "mq does not support this operation: delegation tokens and two-phase commit are unavailable",
    )?;
    let (name, is_prefix) = match (kind, acl.resource_pattern_type) {
        (ResourceType::Cluster, LITERAL)
            if [CLUSTER_NAME, WILDCARD].contains(&acl.resource_name.as_str()) =>
        {
            (String::new(), false)
        }
        (ResourceType::Cluster, _) => {
            return Err("expected the literal name kafka-cluster for the cluster");
        }
        (_, LITERAL) if acl.resource_name == WILDCARD => (String::new(), true),
        (_, pattern @ (LITERAL | PREFIXED)) if !acl.resource_name.is_empty() => {
            (acl.resource_name, pattern == PREFIXED)
        }
        _ => return Err("expected a name with the pattern type literal or prefixed"),
    };
    if ![ALLOW, DENY].contains(&acl.permission_type) || acl.host.is_empty() {
        return Err("expected the permission allow or deny, for a host or for *");
    }
    Ok(Rule {
        subject,
        resource: Resource { kind: kind.into(), name, is_prefix },
        operation: operation.into(),
        deny: acl.permission_type == DENY,
        host: if acl.host == WILDCARD { String::new() } else { acl.host },
        origin: Origin::Kafka.into(),
    })
}

/// The ACL that Kafka clients see for a rule.
pub fn to_acl(rule: &Rule) -> Acl {
    let Resource { name, is_prefix, .. } = &rule.resource;
    let (resource_name, resource_pattern_type) = match rule.resource.kind() {
        ResourceType::Cluster => (CLUSTER_NAME, LITERAL),
        _ if name.is_empty() => (WILDCARD, LITERAL),
        _ => (name.as_str(), if *is_prefix { PREFIXED } else { LITERAL }),
    };
    Acl {
        resource_type: to_kafka(&RESOURCE_TYPES, &rule.resource.kind()),
        resource_name: resource_name.to_owned(),
        resource_pattern_type,
        principal: match rule.subject() {
            Subject::Role(role) => format!("Role:{role}"),
            Subject::User(_) | Subject::Everybody => format!("User:{}", rule.subject),
        },
        host: if rule.host.is_empty() { WILDCARD.to_owned() } else { rule.host.clone() },
        operation: to_kafka(&OPERATIONS, &rule.operation()),
        permission_type: if rule.deny { DENY } else { ALLOW },
    }
}
