//! The calls that say how the cluster stands, and why something is stuck.

use super::BrokerSession;
use crate::api::Error;
use crate::diagnosis::stop_check::StopCheck;
use crate::diagnosis::survey::{BrokerState, Survey};
use mq_auth::Permission;
use mq_model::access::Operation::Describe;
use mq_model::image::{Image, PartitionInfo};
use mq_node::health::{Finding, Severity};
use mq_node::{ReportRequest, ResolvedPartition};
use mq_types::{BrokerId, ErrorReason, FindingCode, QuorumId};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// How long an explanation waits for the coordinator's leader, before it says that there is none.
const EXPLAIN_WAIT: Duration = Duration::from_secs(1);

/// The calls of one session that look at the cluster, and change nothing.
#[derive(Clone, Copy)]
pub struct DiagnosisCalls<'a> {
    pub(super) client: &'a BrokerSession,
}

impl DiagnosisCalls<'_> {
    /// The brokers of this image as this broker sees them, without asking any.
    pub fn broker_states(self, image: &Image) -> BTreeMap<BrokerId, BrokerState> {
        let mut states = self.client.parts.surveyor.broker_states(image);
        for broker in self.client.permissions().brokers_of_hidden_queues(image) {
            states.entry(broker).and_modify(|state| state.replica_count += 1);
        }
        states
    }

    /// The fault for which this client should turn to another broker. The client of the local socket has no other.
    pub fn withdrawal(self) -> Option<crate::Fault> {
        self.client.node().condition().withdrawal().filter(|_| !self.client.session().is_local())
    }

    /// Whether this broker has raised its memory alarm.
    pub fn has_memory_alarm(self) -> bool {
        self.client.node().memory.reading().is_alarmed()
    }

    /// When the first of this broker's certificates expires, in ms since the Unix epoch. Any client of TLS learns that.
    pub fn certificate_expiry_ms(self) -> Option<i64> {
        self.client.node().security.tls.iter().flat_map(|tls| tls.expiries()).map(|expiry| expiry.at_ms).min()
    }

    /// Like [`DiagnosisCalls::survey`], but hardly waits for brokers that lead none of these quorums.
    pub async fn survey_promptly(self, quorums: Vec<QuorumId>) -> Survey {
        self.client.parts.surveyor.survey_promptly(self.client.session(), self.client.image(), quorums).await
    }

    /// Asks all brokers about these quorums. A broker that hangs delays this by a second and a half.
    pub async fn survey(self, quorums: Vec<QuorumId>) -> Survey {
        self.survey_in(self.client.image(), ReportRequest { quorums, findings: false }).await
    }

    pub(super) async fn survey_in(self, image: Arc<Image>, request: ReportRequest) -> Survey {
        self.client.parts.surveyor.survey(self.client.session(), image, request).await
    }

    /// A survey of the controller, for a client that may describe the cluster.
    pub async fn survey_controller(self) -> Result<Survey, Error> {
        self.client.permissions().authorize(Permission::cluster(Describe))?;
        Ok(self.survey(vec![QuorumId::CONTROLLER]).await)
    }

    /// A survey of all live topics of this image, for a client that may describe the cluster.
    pub async fn survey_topics(self, image: &Image) -> Result<Survey, Error> {
        self.client.permissions().authorize(Permission::cluster(Describe))?;
        let partitions = image.names.values().flat_map(|id| &image.topics[id].partitions);
        let quorums = partitions.map(|partition| partition.quorum).collect();
        Ok(self.survey(quorums).await)
    }

    /// The size in bytes of this broker's replicas, for a client that may describe the cluster.
    pub fn replica_sizes(self) -> Result<BTreeMap<QuorumId, u64>, Error> {
        self.client.permissions().authorize(Permission::cluster(Describe))?;
        let size_of = |quorum| Some((quorum, self.client.view(quorum)?.size_bytes));
        let image = self.client.node().images.current();
        Ok(image.partitions().filter_map(|(_, partition)| size_of(partition.quorum)).collect())
    }

    /// A quick survey that is good for leaders and terms only. It asks nobody if they are known here.
    pub async fn survey_leaders(self, quorums: Vec<QuorumId>) -> Survey {
        self.client.parts.surveyor.survey_leaders(self.client.session(), quorums).await
    }

    /// Completes a survey of leaders with the in-sync replicas of these partitions. A disconnected leader is not asked,
    /// and one that hangs delays an occasional call by a quarter of a second.
    pub async fn add_leader_views(self, survey: &mut Survey, partitions: &[&PartitionInfo]) {
        self.client.parts.surveyor.add_leader_views(self.client.session(), survey, partitions).await;
    }

    /// The problems of the whole cluster, the worst first, and what to do about each.
    ///
    /// # Errors
    /// The client may not describe the cluster. If it may, it sees the names of all topics but exclusive queues.
    pub async fn cluster_health(self) -> Result<Vec<Finding>, Error> {
        self.client.require(Permission::cluster(Describe))?;
        let image = self.client.node().images.current();
        let quorums =
            image.partitions().map(|(_, partition)| partition.quorum).chain([QuorumId::CONTROLLER]).collect();
        let survey = self.survey_in(image, ReportRequest { quorums, findings: true }).await;
        Ok(self.client.permissions().hide_exclusive_in(self.with_held_back(survey.health(), &survey).await))
    }

    /// The same as [`crate::Broker::health`], for a client that may describe the cluster.
    pub fn broker_health(self) -> Vec<Finding> {
        self.client.permissions().hide_exclusive_in(crate::diagnosis::health::check(&self.client.parts))
    }

    /// Why a partition is stuck or at risk, since when, and what to do. Empty if it is neither.
    ///
    /// # Errors
    /// As for [`DiagnosisCalls::cluster_health`].
    pub async fn explain(self, partition: &ResolvedPartition) -> Result<Vec<Finding>, Error> {
        self.client.require(Permission::cluster(Describe))?;
        let request = ReportRequest { quorums: vec![partition.quorum, QuorumId::CONTROLLER], findings: true };
        let survey = self.survey_in(self.client.node().images.current(), request).await;
        let findings =
            survey.explain(&partition.topic, &partition.topic.partitions[partition.partition as usize]);
        Ok(self.with_held_back(findings, &survey).await)
    }

    /// Why a group makes no progress, since when, and what to do. Empty if no problem is found.
    ///
    /// # Errors
    /// There is no such group.
    pub async fn explain_group(self, group: &str) -> Result<Vec<Finding>, Error> {
        let error = match self.client.waiting_for_leaders(EXPLAIN_WAIT).groups().describe(group).await {
            Ok(status) => return Ok(self.group_findings(status).await),
            Err(error) if matches!(error.reason(), ErrorReason::NoLeader | ErrorReason::CorruptLog) => error,
            Err(error) => return Err(error),
        };
        let image = self.client.node().images.current();
        let (topic, info) =
            image.coordinator_of(group).and_then(|quorum| image.partition(quorum)).ok_or(error)?;
        let message = format!(
            "its coordinator {}/{} does not answer, so members cannot join or commit",
            topic.name, info.id
        );
        let mut findings =
            vec![Finding::new(Severity::Error, FindingCode::CoordinatorUnavailable, "group", message)];
        let coordinator =
            ResolvedPartition { topic: Arc::clone(topic), partition: info.id.0, quorum: info.quorum };
        if self.client.permissions().allows(Permission::cluster(Describe)) {
            findings.extend(self.explain(&coordinator).await?);
        }
        Ok(findings)
    }

    /// Which quorums would have no majority in sync without this broker. Nothing is reserved: two brokers that ask at the
    /// same time may both be told that they can stop.
    ///
    /// # Errors
    /// The client may not describe the cluster, or there is no such broker.
    pub async fn check_stop(self, broker: BrokerId) -> Result<StopCheck, Error> {
        self.client.require(Permission::cluster(Describe))?;
        let is_confirmed = self.client.node().router.confirmed_image(&self.client.caller).await.is_ok();
        let image = self.client.node().images.current();
        if is_confirmed && !image.brokers.contains_key(&broker) {
            return self.client.count_if_error(Err(Error::UnknownBroker { broker: broker.0.into() }));
        }
        let partitions = image.partitions().filter(|(_, partition)| partition.assignment.involves(broker));
        let quorums =
            partitions.map(|(_, partition)| partition.quorum).chain([QuorumId::CONTROLLER]).collect();
        let request = ReportRequest { quorums, findings: false };
        let survey = self.survey_in(Arc::clone(&image), request).await;
        Ok(survey
            .check_stop(broker, is_confirmed, |topic| self.client.permissions().shown_name(&image, topic)))
    }
}
