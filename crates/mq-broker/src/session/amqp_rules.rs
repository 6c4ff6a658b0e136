//! What is different about the permissions on the topics of AMQP's queues, through whichever port they are reached.
//!
//! Rules know such a topic by its queue's name and virtual host. That of an exclusive queue belongs to one connection.

use super::Permissions;
use crate::amqp::{Names, needs_no_rule};
use crate::api::Error;
use mq_auth::{AmqpAction, Need, Permission, Session};
use mq_model::access::Operation::{self, Alter, Create, Delete, Describe, Read, Write};
use mq_model::access::{DEFAULT_HOST, Mode};
use mq_model::controller::Reply;
use mq_model::image::{DeclaredQueue, Image, Topic, topic_of_companion};
use mq_model::queues::ConsumerId;
use mq_node::Node;
use mq_node::health::Finding;
use mq_types::{BrokerId, ReplicaId};
use std::ops::Bound;

/// What health and plans call an exclusive queue, for those who may not know its name.
const HIDDEN_NAME: &str = "(exclusive)";

/// Calls `judge` with what a permission comes to, which differs from it if it is for the topic of an AMQP queue.
/// `connection`: the AMQP connection that asks.
pub(crate) fn judge<T>(
    node: &Node,
    session: &Session,
    connection: Option<ConsumerId>,
    permission: Permission<'_>,
    judge: impl FnOnce(Permission<'_>) -> T,
) -> T {
    let Some((operation, topic)) = permission.on_topic() else { return judge(permission) };
    // A companion has the rules of its topic.
    let (topic, permission) =
        topic_of_companion(topic).map_or((topic, permission), |own| (own, Permission::topic(operation, own)));
    // An open cluster looks at rules only to explain them to an administrator, who has logged in or is local.
    if node.security.authority.mode() == Mode::Open && session.method().is_none() {
        return judge(permission);
    }
    let image = node.images.current();
    let Some((name, declared)) = Names::new(&node.security.authority, &image).queue_of_topic(topic) else {
        return judge(permission);
    };
    let on_name = if declared.is_some() { Permission::queue } else { Permission::topic_in_host };
    let may_write = || node.security.authority.grants(session, on_name(Write, &name));
    let need = match (declared.and_then(|queue| queue.owner), operation) {
        (None, _) => Need::Rule,
        (owner, _) if owner == connection && needs_no_rule(name.name()) => Need::NoDenial,
        (owner, _) if owner == connection => Need::Rule,
        (_, Write | Create) => Need::Rule,
        // A producer looks a topic up before it writes.
        (_, Describe) if may_write() => Need::Rule,
        _ => Need::Administrator,
    };
    judge(on_name(operation, &name).needing(need))
}

impl Permissions<'_> {
    /// See [`judge`].
    pub(super) fn judge<T>(self, permission: Permission<'_>, decide: impl FnOnce(Permission<'_>) -> T) -> T {
        judge(self.node, self.session, self.owner, permission, decide)
    }

    /// Calls `decide` with the permission for this topic. [`judge`] goes by the name, and so cannot see into the trash.
    pub(super) fn on_topic<T>(
        self,
        image: &Image,
        operation: Operation,
        topic: &Topic,
        decide: impl FnOnce(Permission<'_>) -> T,
    ) -> T {
        match topic.deleted_at_ms.and_then(|_| Names::new(self.authority(), image).isolated_queue(topic)) {
            Some(queue) => decide(Permission::topic_in_host(operation, &queue)),
            None => decide(Permission::topic(operation, &topic.name)),
        }
    }

    /// Whether lists show this topic to the client.
    pub fn lists(self, image: &Image, topic: &Topic) -> bool {
        let operation = if image.is_exclusive(topic) { Read } else { Describe };
        self.on_topic(image, operation, topic, |permission| self.allows(permission))
    }

    /// Checks a right on the group of a queue. AMQP's clients know no groups, so for their queues the topic's rules do
    /// instead: whoever may delete the topic may also change the queue. A rule that denies wins all the same.
    pub fn authorize_group_on(self, topic: &str, right: Operation, group: &str) -> Result<(), Error> {
        self.authorize_group_for(AmqpAction::Delete, topic, right, group)
    }

    /// Checks the right on the group that purging a queue needs.
    pub(super) fn authorize_purge(self, topic: &str, group: &str) -> Result<(), Error> {
        self.authorize_group_for(AmqpAction::Purge, topic, Alter, group)
    }

    fn authorize_group_for(
        self,
        action: AmqpAction,
        topic: &str,
        right: Operation,
        group: &str,
    ) -> Result<(), Error> {
        let grants = |it: Permission<'_>| self.authority().grants(self.session, it.for_action(action));
        let is_implied = group == DeclaredQueue::GROUP
            && (matches!(right, Describe | Read) || self.judge(Permission::topic(Delete, topic), grants));
        let need = if is_implied { Need::NoDenial } else { Need::Rule };
        self.authorize(Permission::group(right, group).needing(need))
    }

    /// Checks that a member may read the AMQP queues whose topics begin with a prefix. A rule that covers the prefix
    /// may be for another virtual host than theirs.
    pub(super) fn authorize_queues_under(self, prefix: &str) -> Result<(), Error> {
        let image = self.node.images.current();
        if prefix.is_empty()
            || Names::new(self.authority(), &image).virtual_hosts().all(|host| host == DEFAULT_HOST)
        {
            return Ok(());
        }
        let names = image.names.range::<_, str>((Bound::Included(prefix), Bound::Unbounded));
        let topics = names.take_while(|(name, _)| name.starts_with(prefix)).map(|(_, id)| &image.topics[id]);
        let mut matched = topics.filter(|topic| !image.is_unlisted(topic));
        if matched.all(|topic| self.allows(Permission::topic(Read, &topic.name))) {
            return Ok(());
        }
        let permission = format!("read topic:{prefix}* in every virtual host");
        Err(Error::Forbidden { user: self.session.user().to_owned(), permission })
    }

    /// Where the replicas are of the exclusive queues that `visible` lacks. Whoever drains a broker waits for these too.
    pub(super) fn brokers_of_hidden_queues(self, visible: &Image) -> Vec<BrokerId> {
        if !self.allows(Permission::cluster(Describe)) {
            return Vec::new();
        }
        let image = self.node.images.current();
        let queues = visible.topology.hosts.values().flat_map(|host| host.queues.values());
        let hidden = queues.filter(|it| it.owner.is_some() && !visible.topics.contains_key(&it.topic()));
        let partitions =
            hidden.filter_map(|queue| image.topics.get(&queue.topic())).flat_map(|it| &it.partitions);
        partitions.flat_map(|it| it.assignment.ids()).map(ReplicaId::broker).collect()
    }

    /// Takes the names of other connections' exclusive queues out of a plan of moves.
    pub(super) fn hide_exclusive_moves(self, mut reply: Reply) -> Reply {
        if let Reply::Moves(moves) = &mut reply {
            let image = self.node.images.current();
            for planned in moves.iter_mut().filter(|it| self.hides(&image, &it.topic)) {
                planned.topic = HIDDEN_NAME.to_owned();
            }
        }
        reply
    }

    /// The name of a topic as this client may know it.
    pub(super) fn shown_name<'topic>(self, image: &Image, topic: &'topic Topic) -> &'topic str {
        if self.hides(image, &topic.name) { HIDDEN_NAME } else { &topic.name }
    }

    fn hides(self, image: &Image, topic: &str) -> bool {
        image.topic(topic).is_some_and(|topic| image.is_exclusive(topic) && !self.lists(image, topic))
    }

    /// Takes the names of other connections' exclusive queues out of findings. Such a queue has one partition.
    pub(super) fn hide_exclusive_in(self, mut findings: Vec<Finding>) -> Vec<Finding> {
        let image = self.node.images.current();
        let is_hidden = |name: &&str| self.hides(&image, name);
        for finding in &mut findings {
            hide_names(finding, |partition| partition.strip_suffix("/0").filter(is_hidden));
        }
        findings
    }
}

/// `hidden_topic` finds the name to hide in a word that may be a partition. A bare name is hidden only in a finding about
/// its queue: a client could name one like a word of any other message.
fn hide_names(finding: &mut Finding, hidden_topic: impl Fn(&str) -> Option<&str>) {
    let own = hidden_topic(&finding.subject).map(str::to_owned);
    let hide = |word: &str| {
        let bare = word.trim_matches([',', ':', ';', '`']);
        let named = own.as_deref().filter(|own| bare.rsplit([':', '/']).next() == Some(*own));
        hidden_topic(bare).or(named).map_or_else(|| word.to_owned(), |name| word.replace(name, HIDDEN_NAME))
    };
    for text in [&mut finding.subject, &mut finding.message] {
        *text = Vec::from_iter(text.split(' ').map(hide)).join(" ");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use mq_node::health::Severity;
    use mq_types::FindingCode;

    #[test]
    fn findings_lose_the_names_of_hidden_queues_and_nothing_else() {
        let hidden = |subject: &str, message: &str| {
            let mut finding =
                Finding::new(Severity::Error, FindingCode::LeaderlessPartition, subject, message);
            hide_names(&mut finding, |word| word.strip_suffix("/0").filter(|name| *name == "log"));
            format!("{} | {}", finding.subject, finding.message)
        };
        assert_eq!(
            hidden("2 partitions", "blog/0, log/0: see the log"),
            "2 partitions | blog/0, (exclusive)/0: see the log"
        );
        assert_eq!(
            hidden("log/0", "may not read topic:log; `take-over log amqp`"),
            "(exclusive)/0 | may not read topic:(exclusive); `take-over (exclusive) amqp`"
        );
    }
}
