//! What RabbitMQ's permissions and tags allow a user, where no rule decides.
//!
//! The patterns are matched as RabbitMQ matches them, so an imported permission is never wider than it was. They reach only
//! AMQP's queues and exchanges: otherwise `.*` in the host `/` would cover the topics of all other clients.

use crate::permission::{AmqpObject, Permission};
use foldhash::HashMap;
use mq_model::access::{HostPermission, Operation, ResourceType, User};
use mq_model::pattern::PartialPattern;
use std::sync::OnceLock;

/// The name by which RabbitMQ's permissions know the default exchange.
const DEFAULT_EXCHANGE: &str = "amq.default";

/// The permissions and the tags of one user.
pub(crate) struct HostRights {
    by_host: HashMap<String, Patterns>,
    /// Whether the user sees all that is in its hosts, whatever its patterns are.
    is_manager: bool,
    /// Whether it sees the cluster, and all hosts.
    is_monitor: bool,
    is_policy_maker: bool,
}

struct Patterns {
    configure: LazyPattern,
    write: LazyPattern,
    read: LazyPattern,
}

/// A pattern that is compiled at its first use, since each change of access makes the rights of all users anew.
struct LazyPattern {
    text: String,
    compiled: OnceLock<Option<PartialPattern>>,
}

impl HostRights {
    pub(crate) fn of(user: &User) -> HostRights {
        let has_tag = |wanted: &str| user.tags.iter().any(|tag| tag == wanted);
        let by_host =
            user.permissions.iter().map(|(host, permission)| (host.clone(), Patterns::of(permission)));
        HostRights {
            by_host: by_host.collect(),
            is_manager: has_tag("management") || has_tag("policymaker"),
            is_monitor: has_tag("monitoring"),
            is_policy_maker: has_tag("policymaker"),
        }
    }

    pub(crate) fn makes_policies_in(&self, host: &str) -> bool {
        self.is_policy_maker && self.by_host.contains_key(host)
    }

    pub(crate) fn allows(&self, permission: Permission<'_>) -> bool {
        let Some((object, amqp)) = permission.object.zip(permission.amqp) else {
            let describes_cluster =
                (permission.kind, permission.operation) == (ResourceType::Cluster, Operation::Describe);
            return self.is_monitor && describes_cluster;
        };
        let describes = matches!(permission.operation, Operation::Describe | Operation::DescribeConfigs);
        if describes && self.is_monitor {
            return true;
        }

        let Some(Patterns { configure, write, read }) = self.by_host.get(amqp.host) else { return false };
        let name = if amqp.name.is_empty() { DEFAULT_EXCHANGE } else { amqp.name };
        match permission.operation {
            Operation::Create | Operation::Delete => configure.matches(name),
            Operation::Write if object == AmqpObject::Queue => write.matches(DEFAULT_EXCHANGE),
            Operation::Write => write.matches(name),
            Operation::Read => read.matches(name),
            _ if describes => self.is_manager || [configure, write, read].iter().any(|it| it.matches(name)),
            _ => false,
        }
    }
}

impl Patterns {
    fn of(permission: &HostPermission) -> Patterns {
        let lazy = |text: &String| LazyPattern { text: text.clone(), compiled: OnceLock::new() };
        Patterns {
            configure: lazy(&permission.configure),
            write: lazy(&permission.write),
            read: lazy(&permission.read),
        }
    }
}

impl LazyPattern {
    fn matches(&self, name: &str) -> bool {
        match self.text.as_str() {
            "" => false,
            ".*" => true,
            text => {
                let compiled = self.compiled.get_or_init(|| PartialPattern::stored(text));
                compiled.as_ref().is_some_and(|pattern| pattern.matches(name))
            }
        }
    }
}
