//! The calls of clients that concern consumer groups.

use super::BrokerSession;
use crate::api::Error;
use crate::broker::ResolvedPartition;
use crate::clock;
use crate::forward::WRONG_REPLY;
use crate::group_lag::GroupStatus;
use crate::health::{Finding, Severity};
use mq_engine::groups::{Describe, Reply, Request};
use mq_types::{BrokerId, ErrorReason};
use std::sync::Arc;
use std::time::Duration;

/// How long an explanation waits for the coordinator's leader, before it says that there is none.
const EXPLAIN_WAIT: Duration = Duration::from_secs(1);

impl BrokerSession {
    /// Has a group's coordinator carry out a request; a list merges those of all coordinators. The first consumer of a
    /// cluster creates the coordinators. The future may be dropped, which leaves the outcome unknown.
    ///
    /// # Errors
    /// The coordinator refused the request or has no leader; or, except for reads and heartbeats, the outcome is
    /// unknown.
    pub async fn call_group(&self, request: Request) -> Result<Reply, Error> {
        self.count_if_error(self.inner.call_group(&self.caller, request).await)
    }

    /// A group with its members, offsets and lag. A broker that hangs delays this by a second and a half.
    ///
    /// # Errors
    /// There is no such group, its coordinator has no leader, or too many descriptions are being made.
    pub async fn describe_group(&self, group: &str) -> Result<GroupStatus, Error> {
        let reply = self.call_group(Request::Describe(Describe { group: group.to_owned() })).await?;
        let reply_bytes = reply.encoded_len();
        let Reply::Group(group) = reply else { return Err(WRONG_REPLY) };
        let mut status = GroupStatus::new(&self.image(), group);
        let bytes = reply_bytes + size_of_val(status.partitions.as_slice());
        let _permit = self.count_if_error(self.inner.coordinators.admit_description(bytes).await)?;
        self.inner.measure_lag(self.session(), std::slice::from_mut(&mut status)).await;
        Ok(status)
    }

    /// The broker that leads a group's coordinator, if one is known.
    pub async fn coordinator_leader(&self, group: &str) -> Option<BrokerId> {
        let quorum = self.image().coordinator_of(group)?;
        Some(self.inner.leader_for(&self.with_forwarding().caller, quorum, None).await.ok()?.broker)
    }

    /// Why a group makes no progress, since when, and what to do. Empty if no problem is found.
    ///
    /// # Errors
    /// There is no such group.
    pub async fn explain_group(&self, group: &str) -> Result<Vec<Finding>, Error> {
        let error = match self.waiting_for_leaders(EXPLAIN_WAIT).describe_group(group).await {
            Ok(status) => return Ok(status.findings(&self.image(), clock::wall_ms())),
            Err(error) if matches!(error.reason(), ErrorReason::NoLeader | ErrorReason::CorruptLog) => error,
            Err(error) => return Err(error),
        };
        let image = self.image();
        let (topic, info) =
            image.coordinator_of(group).and_then(|quorum| image.partition(quorum)).ok_or(error)?;
        let message = format!(
            "its coordinator {}/{} does not answer, so members cannot join or commit",
            topic.name, info.id
        );
        let mut findings = vec![Finding::new(Severity::Error, "COORDINATOR_UNAVAILABLE", "group", message)];
        let coordinator =
            ResolvedPartition { topic: Arc::clone(topic), partition: info.id.0, quorum: info.quorum };
        findings.extend(self.explain(&coordinator).await);
        Ok(findings)
    }
}
