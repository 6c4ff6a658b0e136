//! Which permission each request needs, and what a client is not shown.
//!
//! A topic that the client may not describe does not exist for it. So a name is checked before it is looked up:
//! otherwise the kind of the error would tell whether there is such a topic.

use crate::api::Error;
use crate::coordination::classic_members::redact_members;
use mq_auth::{Authority, Need, Permission, Session};
use mq_model::access::Operation::{self, Alter, AlterConfigs, Create, Delete, Describe, Read};
use mq_model::controller;
use mq_model::groups::{self, GroupDescription, MemberAction, PartitionOffset, Subscription};
use mq_model::image::{Image, Topic, topic_of_companion};
use mq_model::queues::ConsumerId;
use mq_node::{Node, TopicPartition};
use mq_types::{ErrorReason, TopicId};
use std::sync::Arc;

/// The longest pattern of a subscription that is taken apart. Coordinators accept no longer one.
const PATTERN_BYTES_MAX: usize = 1_024;

/// The checks of one client's permissions. A refusal is audited, but not counted among the errors in the metrics.
#[derive(Clone, Copy)]
pub struct Permissions<'a> {
    pub(super) node: &'a Node,
    pub(super) session: &'a Session,
    /// The AMQP connection that asks, as its exclusive queues name it.
    pub(super) owner: Option<ConsumerId>,
}

/// In every mode, a companion can only be described. A reader would get half messages that are not committed.
fn check_companion(permission: Permission<'_>) -> Result<(), Error> {
    match permission.on_topic() {
        Some((Describe | Operation::DescribeConfigs, _)) | None => Ok(()),
        Some((_, name)) if topic_of_companion(name).is_none() => Ok(()),
        Some(_) => Err(crate::api::invalid(
            "topic",
            "it stores the half messages or scheduled records of another topic, and is deleted with that topic, or it stores the \
             delayed messages of exchanges; use `mqctl queue` to view or change them",
        )),
    }
}

impl<'a> Permissions<'a> {
    /// Checks that the caller has this permission.
    ///
    /// # Errors
    /// As for [`Authority::authorize`](crate::auth::Authority::authorize).
    pub fn authorize(self, permission: Permission<'_>) -> Result<(), Error> {
        self.judge(permission, |permission| self.authority().authorize(self.session, permission))?;
        // A standby's topics are closed, and a client would only be told that they do not exist.
        if permission.is_of_applications() {
            self.node.images.current().catalog.check_not_standby()?;
        }
        check_companion(permission)
    }

    /// Whether the caller has this permission.
    pub fn allows(self, permission: Permission<'_>) -> bool {
        self.judge(permission, |permission| self.authority().allows(self.session, permission))
            && check_companion(permission).is_ok()
    }

    pub(super) fn authorize_topic(self, operation: Operation, name: &str) -> Result<(), Error> {
        self.authorize_topic_known_as(Permission::topic(operation, name), || name.to_owned())
    }

    pub(super) fn authority(self) -> &'a Authority {
        &self.node.security.authority
    }

    pub(super) fn authorize_named(self, operation: Operation, to: &TopicPartition) -> Result<(), Error> {
        self.authorize_name_or_id(operation, &to.topic, to.topic_id)
    }

    fn authorize_name_or_id(
        self,
        operation: Operation,
        name: &str,
        id: Option<TopicId>,
    ) -> Result<(), Error> {
        match id {
            Some(id) if name.is_empty() => self.authorize_topic_id(operation, id),
            _ => self.authorize_topic(operation, name),
        }
    }

    /// An id that this broker does not know yet may be that of any topic.
    pub(super) fn authorize_topic_id(self, operation: Operation, id: TopicId) -> Result<(), Error> {
        let image = self.node.images.current();
        match image.topics.get(&id) {
            Some(topic) => self.on_topic(&image, operation, topic, |permission| {
                self.authorize_topic_known_as(permission, || id.to_string())
            }),
            None if self.allows(Permission::all_topics(operation)) => Ok(()),
            None => {
                self.authority().admit(self.session).and(Err(Error::UnknownTopic { topic: id.to_string() }))
            }
        }
    }

    fn authorize_topic_known_as(
        self,
        permission: Permission<'_>,
        known_as: impl FnOnce() -> String,
    ) -> Result<(), Error> {
        self.authorize(permission).map_err(|error| {
            let is_hidden =
                error.reason() == ErrorReason::Forbidden && !self.allows(permission.to_describe());
            if is_hidden { Error::UnknownTopic { topic: known_as() } } else { error }
        })
    }

    pub(super) fn authorize_change(self, request: &controller::Request) -> Result<(), Error> {
        use controller::Request::*;
        match request {
            CreateTopic { name, .. } => self.authorize(Permission::topic(Create, name)),
            Placed { request, .. } | Charged { request, .. } => self.authorize_change(request),
            RestoreTopic { topic_id } => self.authorize_topic_id(Create, *topic_id),
            AlterTopicConfigs { name, .. } => self.authorize_topic(AlterConfigs, name),
            AddPartitions { name, topic_id, .. } => self.authorize_name_or_id(Alter, name, *topic_id),
            DeleteTopic { name, topic_id, .. } => self.authorize_name_or_id(Delete, name, *topic_id),
            ConfigureBroker { .. } => self.authorize(Permission::cluster(AlterConfigs)),
            ChangeQueues(_) => Err(Error::Internal { what: "queues have a separate API" }),
            ChangeSchedule { .. } => Err(Error::Internal { what: "schedules have a separate API" }),
            ChangeArchive { .. } => Err(Error::Internal { what: "backups have a separate API" }),
            ChangeAccess { .. } => self.authority().authorize_administrator(self.session),
            ReassignPartition { .. }
            | RecoverPartition { .. }
            | DrainBroker { .. }
            | UndrainBroker { .. }
            | RemoveBroker { .. }
            | Rebalance { .. }
            | RaiseLevel { .. }
            | CreateCoordinators
            | RecordCuts(_)
            | AllocateProducerIds => self.authorize(Permission::cluster(Alter)),
        }
    }

    pub(super) fn authorize_group_request(self, request: &groups::Request) -> Result<(), Error> {
        use groups::Request as Asked;
        let group = request.group().unwrap_or_default();
        let on_group = |operation| self.authorize(Permission::group(operation, group));
        match request {
            // Only a stream knows its session, and must be able to leave when its client's rules are gone.
            Asked::Heartbeat(heartbeat) if heartbeat.leave.is_some() && heartbeat.session != 0 => Ok(()),
            Asked::Heartbeat(heartbeat) => self.authorize_member(group, heartbeat.subscription.as_ref()),
            Asked::Commit(commit) => self.authorize_commit(commit),
            Asked::SelfAssigned(asked) => self.authorize_self_assigned(asked),
            Asked::Seek(seek) => {
                on_group(Alter).and_then(|()| self.authorize_offsets(Describe, &seek.offsets))
            }
            Asked::Undo(_) => on_group(Alter),
            Asked::RemoveMember(_) => on_group(self.kafka().operation_to_manage(group)),
            Asked::Delete(_) => on_group(Delete),
            Asked::DeleteOffsets(delete) => on_group(Delete).and_then(|()| {
                delete.partitions.iter().try_for_each(|of| self.authorize_topic_id(Read, of.topic()))
            }),
            // As in Kafka, the topics of a classic member are checked when it looks them up, reads or commits.
            Asked::Join(_) | Asked::Sync(_) | Asked::ClassicHeartbeat(_) | Asked::ClassicLeave(_) => {
                on_group(Read)
            }
            Asked::FetchOffsets(_) | Asked::History(_) | Asked::Describe(_) => on_group(Describe),
            Asked::List(_) => self.authority().admit(self.session),
            Asked::LowestPositions(_) => {
                Err(Error::Internal { what: "only brokers ask for the lowest positions" })
            }
            Asked::Transaction(_) => Err(Error::Internal { what: "transactions have a separate API" }),
        }
    }

    fn authorize_self_assigned(self, request: &groups::SelfAssigned) -> Result<(), Error> {
        self.authorize(Permission::group(Read, &request.group))?;
        match &request.member_action {
            Some(MemberAction::Stay(subscription)) => {
                self.authorize_member(&request.group, Some(subscription))
            }
            Some(MemberAction::Lock(locks)) => {
                self.authorize_partitions(Read, locks.partitions.iter().copied())
            }
            Some(MemberAction::Commit(positions)) => self.authorize_offsets(Read, &positions.offsets),
            Some(MemberAction::Leave(()) | MemberAction::List(()) | MemberAction::Unlock(_)) | None => Ok(()),
        }
    }

    pub(super) fn authorize_commit(self, commit: &groups::Commit) -> Result<(), Error> {
        self.authorize(Permission::group(Read, &commit.group))?;
        self.authorize_offsets(Read, &commit.offsets)
    }

    fn authorize_offsets(self, operation: Operation, offsets: &[PartitionOffset]) -> Result<(), Error> {
        self.authorize_partitions(operation, offsets.iter().map(|offset| offset.partition))
    }

    /// Checks a topic once for all its partitions in a row.
    pub(super) fn authorize_partitions(
        self,
        operation: Operation,
        partitions: impl Iterator<Item = groups::TopicPartition>,
    ) -> Result<(), Error> {
        let mut last = None;
        let mut topics =
            partitions.map(groups::TopicPartition::topic).filter(|id| last.replace(*id) != Some(*id));
        topics.try_for_each(|id| self.authorize_topic_id(operation, id))
    }

    /// A member must be able to read all that it subscribes to, or it would keep partitions from members that can. The
    /// topics need not exist, so a refusal hides nothing.
    pub(super) fn authorize_member(
        self,
        group: &str,
        subscription: Option<&Subscription>,
    ) -> Result<(), Error> {
        self.authorize(Permission::group(Read, group))?;
        let Some(Subscription { topics, pattern, .. }) = subscription else { return Ok(()) };
        topics.iter().try_for_each(|topic| self.authorize(Permission::topic(Read, topic)))?;
        match pattern.len() {
            0 => Ok(()),
            1..=PATTERN_BYTES_MAX => Permission::topics_matching(pattern).iter().try_for_each(|topics| {
                self.authorize(Permission::on(Read, topics))?;
                if topics.is_prefix { self.authorize_queues_under(&topics.name) } else { Ok(()) }
            }),
            _ => self.authorize(Permission::all_topics(Read)),
        }
    }

    /// The image without the topics that the client may not describe, and without the exclusive queues of others.
    pub(super) fn visible(self, image: Arc<Image>) -> Arc<Image> {
        let sees_cluster = self.allows(Permission::cluster(Describe));
        let need = if image.topology.hosts.is_empty() { Need::Rule } else { Need::Administrator };
        if sees_cluster && self.allows(Permission::all_topics(Describe).needing(need)) {
            return image;
        }
        let mut image = image.showing(|topic| self.lists(&image, topic));
        image.coordinators_topic.take_if(|_| !sees_cluster);
        Arc::new(image)
    }

    /// Takes the topics that the client may not describe out of a coordinator's reply.
    ///
    /// # Errors
    /// The client's login has ended while it waited. It may then describe nothing, and would take a reply without
    /// offsets or partitions for the truth.
    pub(super) fn hide_in(self, reply: &mut groups::Reply) -> Result<(), Error> {
        use groups::Reply::*;
        if matches!(reply, Done(())) || self.allows(Permission::all_topics(Describe)) {
            return Ok(());
        }
        let image = self.node.images.current();
        let shows = |name: &str| self.allows(Permission::topic(Describe, name));
        let shows_topic = |topic: &Topic| self.on_topic(&image, Describe, topic, |it| self.allows(it));
        let shows_id = |id| image.topics.get(&id).is_some_and(|topic| shows_topic(topic));
        let hide_held = |held: &mut groups::Assignment| {
            held.partitions.retain(|held| shows(&held.topic_name));
            held.revoking.retain(|held| shows(&held.topic_name));
        };
        let hide_in_group = |group: &mut GroupDescription| {
            group.offsets.retain(|offset| shows_id(offset.position.partition.topic()));
            group.shared_topics.retain(|topic| shows(topic));
            for member in &mut group.members {
                member.subscription.topics.retain(|topic| shows(topic));
                let matched = Permission::topics_matching(&member.subscription.pattern);
                if !matched.iter().all(|topics| self.allows(Permission::on(Describe, topics))) {
                    member.subscription.pattern.clear();
                }
                hide_held(&mut member.assignment);
            }
            redact_members(group);
        };
        match reply {
            // An offset that is left out reads as "nothing committed", so one of an unknown topic stays: only its id shows.
            Offsets(found) => {
                let stays = |id| shows_id(id) || !image.topics.contains_key(&id);
                found.offsets.retain(|offset| stays(offset.position.partition.topic()));
                found.unstable.retain(|partition| stays(partition.topic()));
            }
            Changes(page) => page.changes.retain(|change| shows_id(change.partition.topic())),
            Group(group) => hide_in_group(group),
            Groups(page) => page.groups.iter_mut().for_each(hide_in_group),
            Heartbeat(reply) => reply.assignment.iter_mut().for_each(hide_held),
            // The members of a classic group need each other's bytes as they are.
            Done(()) | Joined(_) | Synced(_) | Pending(()) | Roster(_) => {}
            Producer(_) | Enlisted(_) | Endings(_) | Transactions(_) | Ticket(_) | Held(_) | Released(_)
            | Saved(_) | Key(_) | Keys(_) | Positions(_) => {}
        }
        self.authority().admit(self.session)
    }
}
