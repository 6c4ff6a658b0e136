//! What a call needs to be allowed.

use crate::{AmqpAction, AmqpName};
use mq_model::access::{Operation, Resource, ResourceType};
use mq_model::pattern::may_fold_unicode;
use regex_syntax::hir::literal::Extractor;
use std::fmt;

/// The right to apply one operation to one resource, or to all whose names have a prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Permission<'name> {
    pub(crate) operation: Operation,
    pub(crate) kind: ResourceType,
    pub(crate) name: &'name str,
    pub(crate) is_prefix: bool,
    /// The queue or exchange whose topic `name` is.
    pub(crate) amqp: Option<&'name AmqpName<'name>>,
    pub(crate) need: Need,
    /// The action that RabbitMQ's permissions must allow. `None`: only rules apply.
    pub(crate) action: Option<(AmqpAction, &'name AmqpName<'name>)>,
}

/// What it takes to have a permission. A rule that denies it always wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Need {
    /// A rule that allows it, or one of RabbitMQ's permissions.
    Rule,
    /// Only a login, unless RabbitMQ's permissions decide for the user in that virtual host.
    NoDenial,
    /// The role `admin`, because the resource is an exclusive queue of somebody else.
    Administrator,
}

impl<'name> Permission<'name> {
    /// For the resource of this type and name. The cluster's name is empty.
    pub fn new(operation: Operation, kind: ResourceType, name: &'name str) -> Permission<'name> {
        Permission { operation, kind, name, is_prefix: false, amqp: None, need: Need::Rule, action: None }
    }

    /// For the topic of this name.
    pub fn topic(operation: Operation, name: &'name str) -> Permission<'name> {
        Permission::new(operation, ResourceType::Topic, name)
    }

    /// For an action on a queue or an exchange of AMQP.
    pub fn amqp(action: AmqpAction, name: &'name AmqpName<'name>) -> Permission<'name> {
        Permission { action: Some((action, name)), ..Permission::topic_in_host(action.row().1, name) }
    }

    /// For sending to any queue through this default exchange.
    pub fn any_queue(exchange: &'name AmqpName<'name>) -> Permission<'name> {
        Permission { action: Some((AmqpAction::Send, exchange)), ..Permission::all_topics(Operation::Write) }
    }

    /// For an operation on a queue of AMQP. To write to it is to publish through the default exchange.
    pub fn queue(operation: Operation, name: &'name AmqpName<'name>) -> Permission<'name> {
        let action = AmqpAction::of(operation, true).zip(Some(name));
        Permission { action, ..Permission::topic_in_host(operation, name) }
    }

    /// For an operation on an exchange.
    pub fn exchange(operation: Operation, name: &'name AmqpName<'name>) -> Permission<'name> {
        let action = AmqpAction::of(operation, false).zip(Some(name));
        Permission { action, ..Permission::topic_in_host(operation, name) }
    }

    /// For a topic that is named for a queue, and has none.
    pub fn topic_in_host(operation: Operation, name: &'name AmqpName<'name>) -> Permission<'name> {
        Permission { amqp: Some(name), ..Permission::topic(operation, &name.topic) }
    }

    /// For every topic that could exist.
    pub fn all_topics(operation: Operation) -> Permission<'name> {
        Permission { is_prefix: true, ..Permission::topic(operation, "") }
    }

    /// For the group of this name.
    pub fn group(operation: Operation, name: &'name str) -> Permission<'name> {
        Permission::new(operation, ResourceType::Group, name)
    }

    /// For this transactional id.
    pub fn transaction(operation: Operation, id: &'name str) -> Permission<'name> {
        Permission::new(operation, ResourceType::Transaction, id)
    }

    /// For the cluster.
    pub fn cluster(operation: Operation) -> Permission<'name> {
        Permission::new(operation, ResourceType::Cluster, "")
    }

    /// For a resource as rules name it.
    pub fn on(operation: Operation, resource: &'name Resource) -> Permission<'name> {
        Permission {
            is_prefix: resource.is_prefix,
            ..Permission::new(operation, resource.kind(), &resource.name)
        }
    }

    /// The same permission, for which it takes something else than a rule.
    #[must_use]
    pub fn needing(self, need: Need) -> Permission<'name> {
        Permission { need, ..self }
    }

    /// The same permission, which RabbitMQ's permissions do not give.
    #[must_use]
    pub fn by_rule(self) -> Permission<'name> {
        Permission { action: None, ..self }
    }

    /// The permission to describe the same resource, by a rule.
    #[must_use]
    pub fn to_describe(self) -> Permission<'name> {
        Permission { operation: Operation::Describe, ..self.by_rule() }
    }

    /// The permission for another action on the same resource.
    #[must_use]
    pub fn for_action(self, action: AmqpAction) -> Permission<'name> {
        Permission { operation: action.row().1, action: self.action.map(|(_, name)| (action, name)), ..self }
    }

    /// The operation and the name, if the permission is a [`Permission::topic`].
    pub fn on_topic(self) -> Option<(Operation, &'name str)> {
        let is_one = self.kind == ResourceType::Topic && !self.is_prefix && self.amqp.is_none();
        is_one.then_some((self.operation, self.name))
    }

    /// Whether producers or consumers need this permission to find, create, write or read something.
    pub fn is_of_applications(self) -> bool {
        match self.operation {
            Operation::Describe => self.kind == ResourceType::Topic && !self.is_prefix,
            Operation::Create | Operation::Read | Operation::Write => true,
            _ => false,
        }
    }

    /// Names and prefixes that cover every topic that a pattern for whole names could match, now or later.
    ///
    /// A pattern is not judged by the topics that it matches today: the refusal would tell of hidden topics, and a
    /// member would be assigned a later one that it cannot read.
    pub fn topics_matching(pattern: &str) -> Vec<Resource> {
        let mut parser = regex_syntax::ParserBuilder::new().unicode(false).utf8(false).build();
        let parsed = (!may_fold_unicode(pattern)).then(|| parser.parse(pattern).ok()).flatten();
        let beginnings = parsed.map(|parsed| Extractor::new().extract(&parsed));
        let topic = |name, is_prefix| Resource { kind: ResourceType::Topic.into(), name, is_prefix };
        match beginnings.as_ref().and_then(|beginnings| beginnings.literals()) {
            None => vec![topic(String::new(), true)],
            Some(literals) => Vec::from_iter(literals.iter().map(|literal| {
                topic(String::from_utf8_lossy(literal.as_bytes()).into_owned(), !literal.is_exact())
            })),
        }
    }
}

/// As in rules: `write topic:orders`.
impl fmt::Display for Permission<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let resource =
            Resource { kind: self.kind.into(), name: self.name.to_owned(), is_prefix: self.is_prefix };
        match self.amqp {
            Some(name) => write!(f, "{} {name}", self.operation)?,
            None => write!(f, "{} {resource}", self.operation)?,
        }
        match self.need {
            Need::Administrator => f.write_str(", an exclusive queue, without the role admin"),
            Need::Rule | Need::NoDenial => Ok(()),
        }
    }
}
