//! Where Kafka requires other permissions for a request than mq's own API does.
//!
//! A rule that was stored before level 14 must not allow more after an upgrade. Each allowance here therefore depends on
//! the [`Origin`] of the rule that gives it, and other rules get the ordinary checks.

use super::Permissions;
use crate::api::Error;
use mq_auth::{Need, Permission};
use mq_model::access::Operation::{self, Alter, Describe, Read};
use mq_model::access::{Mode, Origin};
use mq_model::groups::{GroupDescription, PermittedTopics, Subscription};
use mq_model::image::{DeclaredQueue, Image, Topic};
use std::sync::Arc;

/// The permissions of one client, as Kafka's requests need them.
#[derive(Clone, Copy)]
pub struct KafkaAcls<'a>(Permissions<'a>);

impl<'a> Permissions<'a> {
    /// The permissions of Kafka's requests.
    pub fn kafka(self) -> KafkaAcls<'a> {
        KafkaAcls(self)
    }
}

impl KafkaAcls<'_> {
    /// Whether an ACL from Kafka's API gives the client this permission.
    pub(super) fn grants(self, permission: Permission<'_>) -> bool {
        let Self(all) = self;
        all.judge(permission, |judged| {
            all.authority().grants_by_origin(all.session, judged, &[Origin::Kafka])
        })
    }

    /// Whether the client has this permission on the cluster in Kafka's sense, which needs none on topics or groups.
    pub(super) fn spans_cluster(self, operation: Operation) -> bool {
        let origins = [Origin::Native, Origin::Kafka];
        self.0.authority().grants_by_origin(self.0.session, Permission::cluster(operation), &origins)
    }

    /// The metadata for a request that needs this operation on the cluster.
    pub fn cluster_image(self, operation: Operation) -> Arc<Image> {
        let image = self.0.node.images.current();
        if !self.spans_cluster(operation) {
            return self.0.visible(image);
        }
        Arc::new(image.showing(|topic| !image.is_exclusive(topic) || self.0.lists(&image, topic)))
    }

    /// The topic of this name, for a request that alters the cluster.
    ///
    /// # Errors
    /// There is no such topic, or the client may not know it.
    pub fn topic_to_operate(self, name: &str) -> Result<Arc<Topic>, Error> {
        let image = self.0.node.images.current();
        let topic = image.topic(name);
        if !self.spans_cluster(Alter) || topic.is_some_and(|topic| image.is_exclusive(topic)) {
            self.0.authorize(Permission::topic(Describe, name))?;
        }
        topic.cloned().ok_or_else(|| Error::UnknownTopic { topic: name.to_owned() })
    }

    /// The operation that the client needs on a group to remove its members, or to reset a share group's offsets.
    pub fn operation_to_manage(self, group: &str) -> Operation {
        let is_read_enough = group != DeclaredQueue::GROUP
            && self.grants(Permission::group(Read, group))
            && self.0.allows(Permission::group(Alter, group).needing(Need::NoDenial));
        if is_read_enough { Read } else { Alter }
    }

    /// Checks a member's heartbeat. A pattern is not refused: see [`KafkaAcls::permitted_topics`].
    pub(super) fn authorize_member(
        self,
        group: &str,
        subscription: Option<&Subscription>,
    ) -> Result<(), Error> {
        self.0.authorize(Permission::group(Read, group))?;
        // Kafka asks for Describe, which can be denied although Read is allowed.
        for name in subscription.iter().flat_map(|subscription| &subscription.topics) {
            if self.grants(Permission::topic(Read, name)) {
                self.0.authorize(Permission::topic(Describe, name))?;
            }
        }

        // The heartbeat of a share group creates queues, for which Describe is not enough.
        let Some(subscription) = subscription.filter(|subscription| !subscription.is_sharing()) else {
            return self.0.authorize_member(group, subscription);
        };

        let topics =
            subscription.topics.iter().filter(|name| !self.grants(Permission::topic(Describe, name)));
        let unchecked = Subscription { topics: topics.cloned().collect(), ..Subscription::default() };
        self.0.authorize_member(group, Some(&unchecked))
    }

    /// Whether patterns are restricted to the [`KafkaAcls::permitted_topics`].
    pub(super) fn restricts_patterns(self) -> bool {
        self.0.authority().mode() == Mode::Enforce
    }

    /// Those of a pattern's topics that the client may subscribe to. `None`: all, including future ones.
    ///
    /// # Errors
    /// The client's login has ended. Its member would otherwise lose all partitions.
    pub(super) fn permitted_topics(
        self,
        pattern: &str,
        mut names: Vec<String>,
    ) -> Result<Option<PermittedTopics>, Error> {
        let may_subscribe = |name: &String| {
            let describe = Permission::topic(Describe, name);
            self.0.allows(describe) && (self.0.allows(Permission::topic(Read, name)) || self.grants(describe))
        };
        let matching_count = names.len();
        names.retain(may_subscribe);
        self.0.authority().admit(self.0.session)?;

        // A pattern without matches may be one that is too long to be taken apart.
        let covers_pattern = matching_count > 0
            && names.len() == matching_count
            && Permission::topics_matching(pattern)
                .iter()
                .all(|topics| self.0.allows(Permission::on(Read, topics)));
        Ok((!covers_pattern).then_some(PermittedTopics { names }))
    }

    /// Checks that the client may describe every topic that is assigned in a group. The error names no hidden topic.
    pub(super) fn authorize_assignments(self, group: &GroupDescription) -> Result<(), Error> {
        let image = self.0.node.images.current();
        let assignments = group.members.iter().map(|member| &member.assignment);
        let held = assignments.flat_map(|held| held.partitions.iter().chain(&held.revoking));
        let sharing = group.members.iter().map(|member| &member.subscription).filter(|it| it.is_sharing());
        let shared =
            sharing.flat_map(|subscription| &subscription.topics).filter(|name| image.topic(name).is_some());

        let mut topics = held.map(|held| &held.topic_name).chain(shared);
        if topics.all(|name| self.0.allows(Permission::topic(Describe, name))) {
            return Ok(());
        }
        self.0.authorize(Permission::all_topics(Describe))
    }
}
