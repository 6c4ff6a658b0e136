//! RabbitMQ's access-control table, next to the rule that allows the same action in mq.
//!
//! The rows follow <https://www.rabbitmq.com/docs/access-control> and `rabbit_channel.erl` of RabbitMQ 4.2.

use mq_model::access::Operation;
use std::fmt;

/// A client's action on a queue or an exchange, over AMQP or the management API.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum AmqpAction {
    /// See it in a list.
    List,
    /// Check that it exists.
    DeclarePassively,
    /// Declare it, whether or not it exists.
    Declare,
    /// Create it by a declaration.
    Create,
    /// Delete it.
    Delete,
    /// Consume or get the messages of a queue.
    Consume,
    /// Purge a queue.
    Purge,
    /// Make it the source of a binding, or give it a dead-letter or an alternate exchange.
    RouteFrom,
    /// Make it the destination of a binding.
    RouteTo,
    /// Publish to an exchange, or choose it as a dead-letter or an alternate exchange.
    Publish,
    /// Publish to a queue through the default exchange.
    Send,
}

/// The part of the user's permission in the virtual host that an action needs.
#[derive(Clone, Copy)]
pub(crate) enum Required {
    NoPattern,
    AnyPatternOrTag,
    Configure,
    Write,
    WriteDefaultExchange,
    Read,
}

impl AmqpAction {
    /// RabbitMQ's requirement, and the operation of the rules that apply.
    pub(crate) fn row(self) -> (Required, Operation) {
        match self {
            AmqpAction::List => (Required::AnyPatternOrTag, Operation::Describe),
            AmqpAction::DeclarePassively => (Required::NoPattern, Operation::Describe),
            AmqpAction::Declare => (Required::Configure, Operation::Describe),
            AmqpAction::Create => (Required::Configure, Operation::Create),
            AmqpAction::Delete => (Required::Configure, Operation::Delete),
            AmqpAction::Consume | AmqpAction::RouteFrom => (Required::Read, Operation::Read),
            AmqpAction::Purge => (Required::Read, Operation::Delete),
            AmqpAction::Publish | AmqpAction::RouteTo => (Required::Write, Operation::Write),
            AmqpAction::Send => (Required::WriteDefaultExchange, Operation::Write),
        }
    }

    /// The equivalent of another protocol's operation. `None`: RabbitMQ has nothing like it.
    pub(crate) fn of(operation: Operation, is_queue: bool) -> Option<AmqpAction> {
        match operation {
            Operation::Describe | Operation::DescribeConfigs => Some(AmqpAction::List),
            Operation::Create => Some(AmqpAction::Create),
            Operation::Delete => Some(AmqpAction::Delete),
            Operation::Read => Some(if is_queue { AmqpAction::Consume } else { AmqpAction::RouteFrom }),
            Operation::Write => Some(if is_queue { AmqpAction::Send } else { AmqpAction::Publish }),
            _ => None,
        }
    }
}

/// The RabbitMQ users that may use a route of the management API. Administrators may use all routes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Audience<'host> {
    /// Users with the tag `management`, `policymaker` or `monitoring`, and with a permission in the host if one is given.
    Managers(Option<&'host str>),
    /// Users with the tag `policymaker`, and with a permission in the host if one is given.
    PolicyMakers(Option<&'host str>),
    /// Users with the tag `monitoring`.
    Monitors,
    /// No other users.
    Administrators,
}

/// The action that is denied to a user outside the audience.
impl fmt::Display for Audience<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (tag, host) = match *self {
            Audience::Managers(host) => ("management", host),
            Audience::PolicyMakers(host) => ("policymaker", host),
            Audience::Monitors => ("monitoring", None),
            Audience::Administrators => ("administrator", None),
        };
        write!(f, "use this route of the management API without the tag {tag}")?;
        host.map_or(Ok(()), |_| f.write_str(" and a permission for its virtual host"))
    }
}
