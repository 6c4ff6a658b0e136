//! Rules, as in Kafka's ACLs: a subject may or may not apply an operation to a resource.

use super::{Operation, Origin, Resource, ResourceType, Rule};
use ipnet::IpNet;
use std::fmt;
use std::net::IpAddr;

/// What a rule's subject begins with if it is a role.
pub(super) const ROLE_PREFIX: &str = "role:";
/// The subject of a rule for everybody who is logged in.
pub(super) const EVERYBODY: &str = "*";

/// Whom a rule applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subject<'rule> {
    /// The user of this name.
    User(&'rule str),
    /// All users with this role.
    Role(&'rule str),
    /// Everybody who is logged in.
    Everybody,
}

impl Rule {
    /// Whom the rule applies to.
    pub fn subject(&self) -> Subject<'_> {
        match self.subject.strip_prefix(ROLE_PREFIX) {
            Some(role) => Subject::Role(role),
            None if self.subject == EVERYBODY => Subject::Everybody,
            None => Subject::User(&self.subject),
        }
    }

    /// The network that `host` names. `None`: it is empty, or not valid.
    pub fn network(&self) -> Option<IpNet> {
        self.host.parse().ok().or_else(|| self.host.parse::<IpAddr>().ok().map(IpNet::from))
    }

    /// Whether the rule says anything about this operation.
    pub fn covers(&self, asked: Operation) -> bool {
        use Operation::{
            All, Alter, AlterConfigs, ClusterAction, Create, Describe, DescribeConfigs, IdempotentWrite,
        };
        if self.origin() == Origin::Kafka {
            return self.covers_as_in_kafka(asked);
        }
        match (self.operation(), asked) {
            (All, _) | (Describe, DescribeConfigs) => true,
            (own, _) if own == asked => true,
            (Alter, AlterConfigs) => self.resource.kind() != ResourceType::Topic,
            (Create | IdempotentWrite | ClusterAction, _) => false,
            (_, Describe | DescribeConfigs) => !self.deny,
            _ => false,
        }
    }

    /// In Kafka, the operations on configs are independent of the others, and a denial implies nothing.
    fn covers_as_in_kafka(&self, asked: Operation) -> bool {
        use Operation::{All, Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write};
        match (self.operation(), asked) {
            (Read | Write | Delete | Alter, Describe) | (AlterConfigs, DescribeConfigs) => !self.deny,
            (own, _) => own == All || own == asked,
        }
    }
}

impl ResourceType {
    /// The operations that mean something for this type.
    pub fn operations(self) -> &'static [Operation] {
        use Operation::{
            All, Alter, AlterConfigs, ClusterAction, Create, Delete, Describe, DescribeConfigs,
            IdempotentWrite, Read, Write,
        };
        match self {
            ResourceType::Topic => {
                &[Describe, Read, Write, Create, Delete, Alter, DescribeConfigs, AlterConfigs, All]
            }
            ResourceType::Group => &[Describe, Read, Delete, Alter, DescribeConfigs, AlterConfigs, All],
            ResourceType::Transaction => &[Describe, Write, All],
            ResourceType::Cluster => {
                &[Describe, Create, Alter, DescribeConfigs, AlterConfigs, IdempotentWrite, ClusterAction, All]
            }
        }
    }
}

/// The rules of the built-in roles.
pub fn built_in_rules() -> impl Iterator<Item = Rule> {
    use Operation::{All, Alter, AlterConfigs, Create, Delete, Describe, Read, Write};
    use ResourceType::{Cluster, Group, Topic, Transaction};
    let table = [
        ("admin", All, Topic),
        ("admin", All, Group),
        ("admin", All, Transaction),
        ("admin", All, Cluster),
        ("operator", Create, Topic),
        ("operator", Delete, Topic),
        ("operator", Alter, Topic),
        ("operator", AlterConfigs, Topic),
        ("operator", Delete, Group),
        ("operator", Alter, Group),
        ("operator", Describe, Transaction),
        ("operator", All, Cluster),
        ("reader", Read, Topic),
        ("reader", Read, Group),
        ("writer", Write, Topic),
        ("writer", Write, Transaction),
    ];
    table.into_iter().map(|(role, operation, kind)| Rule {
        subject: format!("{ROLE_PREFIX}{role}"),
        resource: Resource { kind: kind.into(), name: String::new(), is_prefix: kind != Cluster },
        operation: operation.into(),
        ..Rule::default()
    })
}

/// As `mqctl acl` takes it: `allow alice read topic:orders.*`.
impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let effect = if self.deny { "deny" } else { "allow" };
        write!(f, "{effect} {} {} {}", self.subject, self.operation(), self.resource)?;
        if self.host.is_empty() { Ok(()) } else { write!(f, " from {}", self.host) }
    }
}

impl fmt::Display for Resource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kind() {
            ResourceType::Cluster => write!(f, "{}", self.kind()),
            kind => write!(f, "{kind}:{}{}", self.name, if self.is_prefix { "*" } else { "" }),
        }
    }
}

impl fmt::Display for ResourceType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            ResourceType::Topic => "topic",
            ResourceType::Group => "group",
            ResourceType::Cluster => "cluster",
            ResourceType::Transaction => "transaction",
        })
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Operation::Describe => "describe",
            Operation::Read => "read",
            Operation::Write => "write",
            Operation::Create => "create",
            Operation::Delete => "delete",
            Operation::Alter => "alter",
            Operation::AlterConfigs => "alter-configs",
            Operation::All => "all",
            Operation::DescribeConfigs => "describe-configs",
            Operation::IdempotentWrite => "idempotent-write",
            Operation::ClusterAction => "cluster-action",
        })
    }
}
