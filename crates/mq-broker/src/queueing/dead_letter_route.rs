//! Where a queue's dead letters go, and whether the user for whom they are moved has the rights and the quota for that.
//!
//! A queue without such a user needs no rights: it is older than level 3, or its client had not logged in.
//! `amqp::adopted_topics` has the one exception.

use super::maintenance::find_queue;
use super::{Queues, ResolvedQueue};
use crate::amqp::{DeadLetterExchange, Names};
use crate::session::judge;
use mq_auth::{Meter, Permission, Session};
use mq_model::access::Operation::{Read, Write};
use mq_model::config::QueueConfig;
use mq_model::image::{ActingUser, DeclaredQueue, Image};
use mq_node::Node;
use mq_node::health::{Finding, Severity};
use mq_types::FindingCode;
use std::fmt;
use std::time::Duration;

/// Where the broker moves a queue's dead letters, and for whom.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadLetterRoute {
    /// Where they go.
    pub target: DeadLetterTarget,
    /// The user whose rights each move needs, and whose quota it counts against.
    pub user: Option<String>,
    /// Why the moves are paused, and what to do.
    pub obstacle: Option<String>,
}

/// Where dead letters go.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DeadLetterTarget {
    /// To the topic with this name.
    Topic(String),
    /// To an exchange of the queue's virtual host.
    Exchange {
        /// The exchange's name; empty: the default exchange.
        name: String,
        /// Replaces the routing keys of each dead letter.
        routing_key: Option<String>,
    },
}

impl fmt::Display for DeadLetterTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            DeadLetterTarget::Topic(name) => write!(f, "topic {name}"),
            DeadLetterTarget::Exchange { name, routing_key: None } => write!(f, "exchange {name:?}"),
            DeadLetterTarget::Exchange { name, routing_key: Some(key) } => {
                write!(f, "exchange {name:?} with the routing key {key:?}")
            }
        }
    }
}

impl ResolvedQueue {
    /// The user for whom the queue's dead letters are moved.
    pub fn acting_user(&self) -> Option<&ActingUser> {
        self.topic.queues.get(&self.group)?.acting_user.as_ref()
    }

    /// The queue's dead-letter exchange, whether or not `dead.letter.topic` takes its place.
    pub(crate) fn dead_letter_exchange(&self, image: &Image) -> Option<DeadLetterExchange> {
        (self.group == DeclaredQueue::GROUP).then(|| DeadLetterExchange::of(image, &self.topic))?
    }

    /// `None`: dead letters stay in the queue.
    pub(crate) fn dead_letter_target(&self, image: &Image) -> Option<DeadLetterTarget> {
        match QueueConfig::dead_letter_topic(self.configs()) {
            Some(name) => Some(DeadLetterTarget::Topic(name.to_owned())),
            None => self
                .dead_letter_exchange(image)
                .map(|it| DeadLetterTarget::Exchange { name: it.exchange, routing_key: it.key }),
        }
    }

    /// Calls `check` with each permission that a move of the queue's dead letters needs.
    pub(crate) fn check_dead_letter_rights<E>(
        &self,
        node: &Node,
        image: &Image,
        session: &Session,
        check: impl Fn(Permission<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        match QueueConfig::dead_letter_topic(self.configs()) {
            Some(target) => {
                judge(node, session, None, Permission::topic(Read, &self.topic.name), &check)?;
                judge(node, session, None, Permission::topic(Write, target), &check)
            }
            None => {
                let names = Names::new(&node.security.authority, image);
                self.dead_letter_exchange(image).map_or(Ok(()), |it| it.check_rights(names, check))
            }
        }
    }
}

impl Queues {
    pub(crate) fn dead_letter_route(&self, image: &Image, queue: &ResolvedQueue) -> Option<DeadLetterRoute> {
        let (target, user) = (queue.dead_letter_target(image)?, queue.acting_user());
        let obstacle = self.missing_right(image, queue).map(|permission| {
            let (topic, group) = (&queue.topic.name, &queue.group);
            let Some(user) = user else {
                return format!(
                    "dead letters stay in the queue: moving them to {target} needs a user who may {permission}; `mqctl \
                     queue take-over {topic} {group}` moves them with your permissions, which exposes them to readers \
                     of the target"
                );
            };
            let name = &user.name;
            let why = match user.is_deleted {
                true => "who was deleted;".to_owned(),
                false => format!(
                    "who may not {permission}; forwarding resumes when an ACL rule allows that and none denies it (see \
                     `mqctl acl list`), or"
                ),
            };
            format!(
                "dead letters stay in the queue: they go to {target} for user {name:?}, {why} `mqctl queue take-over \
                 {topic} {group}` moves them with your permissions, which exposes them to readers of the target"
            )
        });
        Some(DeadLetterRoute { target, user: user.map(|user| user.name.clone()), obstacle })
    }

    /// The first permission that the queue's user lacks for a move. Nothing is audited, since this is asked every second.
    pub(super) fn missing_right(&self, image: &Image, queue: &ResolvedQueue) -> Option<String> {
        self.missing_right_of_user(image, queue).or_else(|| self.missing_topic_right(image, queue))
    }

    fn missing_topic_right(&self, image: &Image, queue: &ResolvedQueue) -> Option<String> {
        if QueueConfig::dead_letter_topic(queue.configs()).is_some() {
            return None;
        }
        let authority = &self.node.security.authority;
        queue.dead_letter_exchange(image)?.missing_topic_right(authority, image, queue.acting_user())
    }

    fn missing_right_of_user(&self, image: &Image, queue: &ResolvedQueue) -> Option<String> {
        let session = Session::acting_for(queue.acting_user()?);
        let check =
            |permission: Permission<'_>| match self.node.security.authority.allows(&session, permission) {
                true => Ok(()),
                false => Err(permission.to_string()),
            };
        queue.check_dead_letter_rights(&self.node, image, &session, check).err()
    }

    /// Whether the queue's user has the rights for a move that is about to be made. In the mode `observe`, the audit log
    /// names a right that it lacks.
    pub(super) fn authorize_move(&self, image: &Image, queue: &ResolvedQueue) -> bool {
        if self.missing_topic_right(image, queue).is_some() {
            return false;
        }
        let Some(session) = queue.acting_user().map(Session::acting_for) else { return true };
        let check = |permission: Permission<'_>| self.node.security.authority.authorize(&session, permission);
        queue.check_dead_letter_rights(&self.node, image, &session, check).is_ok()
    }

    /// Counts records as read and as written by a queue's user. Returns the pause that is due.
    pub(super) fn charge_move(&self, user: Option<&ActingUser>, size_bytes: usize) -> Duration {
        let Some(session) = user.map(Session::acting_for) else { return Duration::ZERO };
        let charge = |meter| crate::clients::quotas::charge(&self.node, &session, meter, size_bytes);
        charge(Meter::BytesOut).max(charge(Meter::BytesIn))
    }

    /// A finding for each queue that this broker leads, and in which dead letters wait for a right.
    pub(crate) fn paused_dead_letter_findings(&self, image: &Image) -> Vec<Finding> {
        let finding = |(quorum, id)| {
            let of = find_queue(image, quorum, id)?;
            let obstacle = self.dead_letter_route(image, &of.queue)?.obstacle?;
            let subject = of.resolved().to_string();
            Some(Finding::new(Severity::Warning, FindingCode::DeadLettersPaused, subject, obstacle))
        };
        self.node.views.queues.with_dead_letters().into_iter().filter_map(finding).collect()
    }
}
