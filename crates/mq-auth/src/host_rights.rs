//! What RabbitMQ's permissions and tags allow a user, where no rule decides.
//!
//! The patterns are matched as RabbitMQ matches them, so an imported permission is never wider than it was. They reach only
//! AMQP's queues and exchanges: otherwise `.*` in the host `/` would cover the topics of all other clients.

use crate::amqp_action::{AmqpAction, Audience, Required};
use crate::amqp_name::Sharing;
use crate::permission::Permission;
use foldhash::HashMap;
use mq_model::access::{ADMINISTRATOR_TAG, HostPermission, Operation, ResourceType, User};
use mq_model::pattern::PartialPattern;
use std::sync::{Arc, OnceLock};

/// The name by which RabbitMQ's permissions know the default exchange.
const DEFAULT_EXCHANGE: &str = "amq.default";

/// The permissions and the tags of one user.
pub(crate) struct HostRights {
    by_host: HashMap<String, Patterns>,
    /// The patterns for writing and for reading routing keys, by virtual host and exchange.
    routing_keys: HashMap<String, HashMap<String, [Arc<LazyPattern>; 2]>>,
    tags: Vec<String>,
    pub(crate) is_rabbitmq_user: bool,
    is_from_rabbitmq: bool,
}

struct Patterns {
    configure: Arc<LazyPattern>,
    write: Arc<LazyPattern>,
    read: Arc<LazyPattern>,
}

/// A pattern that is compiled at its first use, since each change of access makes the rights of all users anew.
struct LazyPattern {
    text: String,
    compiled: OnceLock<Option<PartialPattern>>,
}

/// The patterns of all users by their text. A compiled pattern takes kilobytes, and thousands of users can have the same one.
#[derive(Default)]
pub(crate) struct SharedPatterns(HashMap<String, Arc<LazyPattern>>);

impl HostRights {
    pub(crate) fn of(name: &str, user: &User, shared: &mut SharedPatterns) -> HostRights {
        let mut routing_keys = HashMap::<String, HashMap<_, _>>::default();
        for permission in &user.topic_permissions {
            let of_host = routing_keys.entry(permission.host.clone()).or_default();
            of_host
                .insert(permission.exchange.clone(), permission.patterns_for(name).map(|it| shared.get(&it)));
        }
        let by_host = user
            .permissions
            .iter()
            .map(|(host, permission)| (host.clone(), Patterns::of(permission, shared)));
        HostRights {
            by_host: by_host.collect(),
            routing_keys,
            tags: user.tags.clone(),
            is_rabbitmq_user: user.is_rabbitmq_user(),
            is_from_rabbitmq: user.is_from_rabbitmq,
        }
    }

    pub(crate) fn has_host(&self, host: &str) -> bool {
        self.by_host.contains_key(host)
    }

    pub(crate) fn is_impersonator(&self) -> bool {
        self.has_tag("impersonator")
    }

    /// Administrators from before level 14 do not count, because they got no permission for the hosts that they created.
    pub(crate) fn is_administrator_by_tag(&self) -> bool {
        self.is_from_rabbitmq && self.has_tag(ADMINISTRATOR_TAG)
    }

    pub(crate) fn is_in(&self, audience: Audience<'_>) -> bool {
        let (tags, host): (&[&str], _) = match audience {
            Audience::Managers(host) => (&["management", "policymaker", "monitoring"], host),
            Audience::PolicyMakers(host) => (&["policymaker"], host),
            Audience::Monitors => (&["monitoring"], None),
            // The tag `administrator` counts only through the role `admin`.
            Audience::Administrators => return false,
        };
        tags.iter().any(|tag| self.has_tag(tag)) && host.is_none_or(|host| self.has_host(host))
    }

    pub(crate) fn allows(&self, permission: Permission<'_>) -> bool {
        let Some((action, amqp)) = permission.action else {
            let describes_cluster =
                (permission.kind, permission.operation) == (ResourceType::Cluster, Operation::Describe);
            return describes_cluster && self.is_in(Audience::Monitors);
        };
        if amqp.sharing == Sharing::OnTopic {
            return false;
        }
        let Some(Patterns { configure, write, read }) = self.by_host.get(amqp.host) else {
            return action == AmqpAction::List && self.is_in(Audience::Monitors);
        };

        let name = if amqp.name.is_empty() { DEFAULT_EXCHANGE } else { amqp.name };
        match action.row().0 {
            Required::NoPattern => true,
            Required::AnyPatternOrTag => {
                self.is_in(Audience::Managers(None))
                    || [configure, write, read].iter().any(|it| it.matches(name))
            }
            Required::Configure => configure.matches(name),
            Required::Write => write.matches(name),
            Required::WriteDefaultExchange => write.matches(DEFAULT_EXCHANGE),
            Required::Read => read.matches(name),
        }
    }

    /// Without a topic permission for the exchange, every key is allowed.
    pub(crate) fn allows_key(&self, action: AmqpAction, host: &str, exchange: &str, key: &str) -> bool {
        let Some([write, read]) = self.routing_keys.get(host).and_then(|it| it.get(exchange)) else {
            return true;
        };
        if action == AmqpAction::Publish { write.matches(key) } else { read.matches(key) }
    }

    fn has_tag(&self, wanted: &str) -> bool {
        self.tags.iter().any(|tag| tag == wanted)
    }
}

impl Patterns {
    fn of(permission: &HostPermission, shared: &mut SharedPatterns) -> Patterns {
        Patterns {
            configure: shared.get(&permission.configure),
            write: shared.get(&permission.write),
            read: shared.get(&permission.read),
        }
    }
}

impl SharedPatterns {
    fn get(&mut self, text: &str) -> Arc<LazyPattern> {
        if let Some(known) = self.0.get(text) {
            return Arc::clone(known);
        }
        let new = Arc::new(LazyPattern { text: text.to_owned(), compiled: OnceLock::new() });
        self.0.insert(text.to_owned(), Arc::clone(&new));
        new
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn users_with_the_same_pattern_share_its_compiled_form() {
        let permission = HostPermission {
            write: r"^app\.".to_owned(),
            read: r"^log\.".to_owned(),
            ..HostPermission::default()
        };
        let user = User { permissions: [("/".to_owned(), permission)].into(), ..User::default() };
        let mut shared = SharedPatterns::default();
        let [ada, bob] = ["ada", "bob"].map(|name| HostRights::of(name, &user, &mut shared));

        assert!(ada.by_host["/"].write.matches("app.orders"));
        assert!(bob.by_host["/"].write.compiled.get().is_some());
        assert!(!bob.by_host["/"].read.matches("app.orders"));
    }
}
