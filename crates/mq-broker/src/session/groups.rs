//! The calls of clients that concern consumer groups.

use super::BrokerSession;
use crate::api::Error;
use crate::audit::{audited, group_change};
use crate::coordination::group_lag::{GroupStatus, skipped_count, topics_of};
use mq_auth::{AuditedChange, Permission};
use mq_model::access::{Operation, ResourceType};
use mq_model::groups::{
    ClassicHeartbeat, ClassicLeave, Describe, Heartbeat, HeartbeatReply, Join, List, OFFSETS_VERSIONS,
    OffsetChange, PermittedTopics, Profile, RemoveMember, Reply, Request, SelfAssigned, Subscription,
    SyncAssignment,
};
use mq_node::forward::Caller;
use mq_types::{BrokerId, ErrorReason, Offset};
use std::collections::BTreeSet;

/// The calls of one session about consumer groups.
#[derive(Clone, Copy)]
pub struct GroupCalls<'a> {
    pub(super) client: &'a BrokerSession,
    /// See [`BrokerSession::kafka_groups`].
    pub(super) is_kafka: bool,
}

impl GroupCalls<'_> {
    /// Has a group's coordinator carry out a request; a list merges those of all coordinators. The first consumer of a
    /// cluster creates the coordinators. The future may be dropped, which leaves the outcome unknown. A join or a
    /// sync of a classic member returns when the other members are ready, which may take minutes.
    ///
    /// # Errors
    /// The coordinator refused the request or has no leader; or, except for reads, heartbeats, joins and syncs, the
    /// outcome is unknown.
    pub async fn call(self, mut request: Request) -> Result<Reply, Error> {
        self.client.count_if_error(match &request {
            Request::Heartbeat(beat) if self.is_kafka => {
                self.authorize_member(&beat.group, beat.subscription.as_ref())
            }
            other => self.client.permissions().authorize_group_request(other),
        })?;
        if let Request::Heartbeat(Heartbeat { profile: Profile { user, .. }, .. })
        | Request::Join(Join { profile: Profile { user, .. }, .. })
        | Request::SelfAssigned(SelfAssigned { profile: Profile { user, .. }, .. })
        | Request::Sync(SyncAssignment { user, .. })
        | Request::ClassicHeartbeat(ClassicHeartbeat { user, .. })
        | Request::ClassicLeave(ClassicLeave { user, .. }) = &mut request
        {
            *user = self.client.session().logged_in_user().unwrap_or_default().to_owned();
        }
        let request = match request {
            Request::List(list) => return Box::pin(self.list_groups(list)).await,
            Request::Heartbeat(heartbeat) => {
                let is_judged_by_reply =
                    heartbeat.session == 0 && self.client.session().logged_in_user().is_some();
                // In a task of its own, or a client that cancels each call would escape the check of the reply.
                return self.client.count_if_error(match is_judged_by_reply {
                    true => {
                        let client = self.client.clone();
                        let is_kafka = self.is_kafka;
                        let beating = tokio::spawn(async move {
                            GroupCalls { client: &client, is_kafka }.heartbeat(heartbeat).await
                        });
                        beating.await.unwrap_or(Err(Error::NoLeader { retry_after_ms: 0 }))
                    }
                    false => self.heartbeat(heartbeat).await,
                });
            }
            waiting @ (Request::Join(_) | Request::Sync(_)) => {
                return self.client.count_if_error(Box::pin(self.repeat_while_pending(waiting)).await);
            }
            other => other,
        };
        if request.offsets_version().is_some() {
            self.client.count_if_error(self.client.node().images.current().require(OFFSETS_VERSIONS))?;
        }
        let audit = self.audit_group_change(&request);
        let mut reply = self.client.count_if_error(audited(audit, self.ask_coordinator(request)).await)?;
        self.client.count_if_error(self.client.permissions().hide_in(&mut reply))?;
        Ok(reply)
    }

    /// Passes on a request whose permission is checked already.
    pub(super) fn ask_coordinator(self, request: Request) -> impl Future<Output = Result<Reply, Error>> {
        self.client.parts.coordinators.call_group(&self.client.caller, request)
    }

    async fn heartbeat(self, mut heartbeat: Heartbeat) -> Result<Reply, Error> {
        // With repetitions, the right to read one topic would do to fill the memory of a coordinator.
        let mut seen = BTreeSet::new();
        heartbeat.subscription.iter_mut().for_each(|to| to.topics.retain(|topic| seen.insert(topic.clone())));
        let (group, member) = (heartbeat.group.clone(), heartbeat.member.clone());
        let mut reply = if self.is_kafka {
            Box::pin(self.restricted_heartbeat(heartbeat)).await?
        } else {
            self.ask_coordinator(Request::Heartbeat(heartbeat)).await?
        };
        if let Reply::Heartbeat(HeartbeatReply { subscription: Some(subscription), .. }) = &reply
            && let Err(refusal) = self.authorize_member(&group, Some(subscription))
        {
            // A member that may no longer read would keep its partitions from the others for as long as it calls. One
            // whose login has expired goes on with a new one.
            if refusal.reason() == ErrorReason::Forbidden {
                let remove = RemoveMember { group, member, validate_only: false };
                let _ = self.ask_coordinator(Request::RemoveMember(remove)).await;
            }
            return Err(refusal);
        }
        self.client.permissions().hide_in(&mut reply)?;
        Ok(reply)
    }

    fn authorize_member(self, group: &str, subscription: Option<&Subscription>) -> Result<(), Error> {
        let permissions = self.client.permissions();
        if self.is_kafka {
            permissions.kafka().authorize_member(group, subscription)
        } else {
            permissions.authorize_member(group, subscription)
        }
    }

    /// Passes on a heartbeat, and restricts the member's pattern to the topics that are permitted now. Coordinators know
    /// no rules, and most heartbeats have no subscription, so an outdated restriction shows only in the reply.
    async fn restricted_heartbeat(self, mut heartbeat: Heartbeat) -> Result<Reply, Error> {
        if heartbeat.subscription.is_none() {
            let reply = self.ask_coordinator(Request::Heartbeat(heartbeat.clone())).await?;
            let Reply::Heartbeat(HeartbeatReply { subscription: Some(stored), .. }) = &reply else {
                return Ok(reply);
            };
            if stored.permitted == self.permitted_topics(&stored.pattern).await? {
                return Ok(reply);
            }
            heartbeat.subscription = Some(stored.clone());
        }

        if let Some(subscription) = &mut heartbeat.subscription {
            subscription.permitted = self.permitted_topics(&subscription.pattern).await?;
        }
        self.ask_coordinator(Request::Heartbeat(heartbeat)).await
    }

    async fn permitted_topics(self, pattern: &str) -> Result<Option<PermittedTopics>, Error> {
        let acls = self.client.permissions().kafka();
        if pattern.is_empty() || !acls.restricts_patterns() {
            return Ok(None);
        }
        acls.permitted_topics(pattern, self.client.parts.coordinators.topics_matching(pattern).await?)
    }

    /// Refuses a client with a Kafka ACL for this group if the group is assigned a topic that the client may not
    /// describe. Under other rules, descriptions only leave such topics out.
    ///
    /// # Errors
    /// That refusal, or the group's coordinator has no leader.
    pub async fn authorize_assignments(self, group: &str) -> Result<(), Error> {
        let permissions = self.client.permissions();
        if !permissions.kafka().grants(Permission::group(Operation::Describe, group))
            || permissions.allows(Permission::all_topics(Operation::Describe))
        {
            return Ok(());
        }
        match self.ask_coordinator(Request::Describe(Describe { group: group.to_owned() })).await {
            Ok(Reply::Group(group)) => permissions.kafka().authorize_assignments(&group),
            Ok(_) => Err(Error::WRONG_REPLY),
            Err(error) if error.reason() == ErrorReason::UnknownGroup => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Repeats a join or a sync until it is answered. The repetitions are the member's heartbeats meanwhile.
    async fn repeat_while_pending(self, mut request: Request) -> Result<Reply, Error> {
        let mut reply = self.ask_coordinator(request.clone()).await?;
        if let Request::Join(join) = &mut request {
            join.is_repeat = true;
        }
        // The coordinator may change its leader long after the caller's deadline for finding one.
        let caller = Caller { waits_until: None, ..self.client.caller.clone() };
        while matches!(reply, Reply::Pending(())) {
            self.client.permissions().authorize_group_request(&request)?;
            reply = self.client.parts.coordinators.call_group(&caller, request.clone()).await?;
        }
        Ok(reply)
    }

    /// Completes when the client may no longer be a member of this group with this subscription.
    pub async fn until_member_is_refused(self, group: &str, subscription: &Subscription) -> Error {
        let may_stay = || self.client.permissions().authorize_member(group, Some(subscription));
        tokio::select! {
            error = self.client.until_session_ends() => error,
            error = self.client.authority().until_refused(may_stay) => {
                self.client.count_rejection(&error);
                error
            }
        }
    }

    /// The first page with a group that the client may see. The next page begins after the last name in it.
    async fn list_groups(self, mut list: List) -> Result<Reply, Error> {
        loop {
            let listed = self.ask_coordinator(Request::List(list.clone())).await;
            let mut reply = self.client.count_if_error(listed)?;
            let Reply::Groups(page) = &mut reply else { return Err(Error::WRONG_REPLY) };
            let next = page.groups.last().filter(|_| page.has_more).map(|group| group.name.clone());
            let permissions = self.client.permissions();
            if !(self.is_kafka && permissions.kafka().spans_cluster(Operation::Describe)) {
                page.groups
                    .retain(|group| permissions.allows(Permission::group(Operation::Describe, &group.name)));
            }
            self.client.count_if_error(self.client.permissions().hide_in(&mut reply))?;
            match (&reply, next) {
                (Reply::Groups(page), Some(next)) if page.groups.is_empty() => list.after = next,
                _ => return Ok(reply),
            }
        }
    }

    fn audit_group_change(self, request: &Request) -> AuditedChange {
        let audit = self.client.begin_audit(|image| group_change(image, request));
        match request {
            // A consumer that chooses its own partitions commits without a member all day.
            Request::Commit(commit) => audit.once_a_minute(self.client.authority(), &commit.group),
            _ => audit,
        }
    }

    /// A group with its members, offsets and lag. A broker that hangs delays this by a second and a half.
    ///
    /// # Errors
    /// There is no such group, its coordinator has no leader, or too many descriptions are being made.
    pub async fn describe(self, group: &str) -> Result<GroupStatus, Error> {
        let reply = self.call(Request::Describe(Describe { group: group.to_owned() })).await?;
        let reply_bytes = reply.encoded_len();
        let Reply::Group(group) = reply else { return Err(Error::WRONG_REPLY) };
        let mut status = GroupStatus::new(&self.client.image(), group);
        let bytes = reply_bytes + size_of_val(status.partitions.as_slice());
        let parts = &self.client.parts;
        let _permit = self.client.count_if_error(parts.coordinators.admit_description(bytes))?;
        parts.surveyor.measure_lag(self.client.session(), std::slice::from_mut(&mut status)).await;
        Ok(status)
    }

    /// For each change of a seek or an undo, how many stored offsets it skips; negative: how many are read again. `None`: the
    /// partition's leader has not answered. A broker that hangs delays this by a second and a half.
    pub async fn skipped_counts(self, changes: &[OffsetChange]) -> Vec<Option<i64>> {
        let image = self.client.image();
        let position = |change: &OffsetChange| {
            let topic = image.topics.get(&change.partition.topic())?;
            Some((topic.partitions.get(change.partition.partition().0 as usize)?.quorum, Offset(0)))
        };
        let positions = changes.iter().filter_map(position).collect();
        let tails = self.client.parts.surveyor.tails_of_all_brokers(self.client.session(), positions).await;

        let count = |change| Some(skipped_count(change, tails.get(&position(change)?)?.bounds));
        changes.iter().map(count).collect()
    }

    /// True if the client may describe the group and every topic in which it has an offset or a member.
    ///
    /// # Errors
    /// The client's rules hide some topics, and the group's coordinator has no leader.
    pub(super) async fn is_wholly_visible(self, group: &str) -> Result<bool, Error> {
        let permissions = self.client.permissions();
        if !permissions.allows(Permission::group(Operation::Describe, group)) {
            return Ok(false);
        }
        if permissions.allows(Permission::all_topics(Operation::Describe)) {
            return Ok(true);
        }

        let mut reply =
            match self.ask_coordinator(Request::Describe(Describe { group: group.to_owned() })).await {
                Err(error) if error.reason() == ErrorReason::UnknownGroup => return Ok(false),
                outcome => outcome?,
            };
        let image = self.client.node().images.current();
        let extent = |reply: &Reply| match reply {
            Reply::Group(group) => Ok((group.offsets.len(), topics_of(&image, group).len())),
            _ => Err(Error::WRONG_REPLY),
        };
        let whole = extent(&reply)?;
        permissions.hide_in(&mut reply)?;
        Ok(extent(&reply)? == whole)
    }

    /// The same as [`GroupCalls::coordinator_leader`], for a group or a transactional id that the client may describe.
    pub async fn find_coordinator(self, kind: ResourceType, name: &str) -> Result<Option<BrokerId>, Error> {
        self.client.permissions().authorize(Permission::new(Operation::Describe, kind, name))?;
        Ok(self.coordinator_leader(name).await)
    }

    /// The broker that leads a group's coordinator, if one is known.
    pub async fn coordinator_leader(self, group: &str) -> Option<BrokerId> {
        let quorum = self.client.node().images.current().coordinator_of(group)?;
        let caller = self.client.with_forwarding().caller;
        Some(self.client.node().router.leader_for(&caller, quorum, None).await.ok()?.broker)
    }
}
