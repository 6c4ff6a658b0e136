//! The calls by which operators move a leader, and let a partition go on that has lost its majority.

use super::BrokerSession;
use crate::api::{Error, invalid};
use crate::audit::{self, audit_metadata_change, audited};
use crate::metadata::change_metadata;
use mq_auth::Permission;
use mq_engine::{GivenUp, Survivors};
use mq_model::access::Operation::Alter;
use mq_model::controller::{Move, Request};
use mq_node::forward::calls;
use mq_node::{NO_LEADER, ReportRequest, ResolvedPartition};
use mq_types::{BrokerId, Offset, QuorumId, ReplicaId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// What the operator has agreed to.
#[derive(Clone, Copy, Debug, Default)]
pub struct RecoveryOptions {
    /// That all records are given up. Required if no replica survives, and refused if one works.
    pub give_up: bool,
    /// That the survivor is on this broker; `None`: on any.
    pub expected_broker: Option<BrokerId>,
    /// Only check the request.
    pub validate_only: bool,
}

/// What a recovery has left of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecoveredPartition {
    /// The broker of the only replica.
    pub broker: BrokerId,
    /// The offset to which groups go back.
    pub high_watermark: Offset,
    /// The offset of the next record.
    pub next_offset: Offset,
    /// The brokers of the other replicas, and why each is given up, for people.
    pub given_up: Vec<(BrokerId, String)>,
}

/// The calls of one session that act on leaders, replicas and connections.
#[derive(Clone, Copy)]
pub struct OperationCalls<'a> {
    pub(super) client: &'a BrokerSession,
}

impl OperationCalls<'_> {
    /// The size in bytes of each partition's largest replica, since a replica that is being copied will grow to that.
    pub(super) async fn sizes_to_balance(self) -> BTreeMap<QuorumId, u64> {
        let mut sizes_bytes = BTreeMap::new();
        let image = self.client.node().images.current();

        let quorums = image.partitions().map(|(_, partition)| partition.quorum).collect();
        let survey =
            self.client.diagnosis().survey_in(image, ReportRequest { quorums, findings: false }).await;
        for (quorum, view) in survey.reports.values().flat_map(|report| &report.views) {
            let largest = sizes_bytes.entry(*quorum).or_default();
            *largest = view.size_bytes.max(*largest);
        }
        sizes_bytes
    }

    /// Moves a partition's leadership to the broker `to`, or to the best other voter. Returns the new leader.
    ///
    /// # Errors
    /// The broker cannot lead the partition, the partition has no leader, or the outcome is unknown.
    pub async fn transfer_leader(
        self,
        partition: &ResolvedPartition,
        to: Option<BrokerId>,
        validate_only: bool,
    ) -> Result<BrokerId, Error> {
        self.client.require(Permission::cluster(Alter))?;
        let audit =
            self.client.begin_audit(|_| (!validate_only).then(|| audit::leader_transfer(partition, to)));
        let transfer = calls::TransferLeader { partition: partition.clone(), to, validate_only };
        audited(audit, self.client.call_leader(transfer)).await
    }

    /// Gives up all replicas of a partition but the surviving one with the longest log, or all if none survives.
    ///
    /// # Errors
    /// The client may not alter the cluster, the partition has a leader or can elect one, what is left is not what
    /// `options` expect, or the controller has no leader.
    pub async fn recover_partition(
        self,
        partition: &ResolvedPartition,
        options: RecoveryOptions,
    ) -> Result<RecoveredPartition, Error> {
        self.client.require(Permission::cluster(Alter))?;
        let found = self.survivors(partition).await.and_then(|found| check(found, options));
        let Survivors { request: recovery, next_offset, given_up, .. } = self.client.count_if_error(found)?;
        let high_watermark = Offset(recovery.cut_offset);
        let request = Request::RecoverPartition { recovery, validate_only: options.validate_only };
        let audit = audit_metadata_change(self.client.node(), self.client.session(), &request);
        let reply = audited(audit, change_metadata(self.client.node(), &self.client.caller, request)).await;
        let moves: Vec<Move> = self.client.count_if_error(reply)?.try_into()?;
        let broker = *moves.first().and_then(|only| only.to.first()).ok_or(Error::WRONG_REPLY)?;
        let given_up = given_up.into_iter().map(|(id, why)| (id.broker(), reason(why))).collect();
        Ok(RecoveredPartition { broker, high_watermark, next_offset, given_up })
    }

    async fn survivors(self, partition: &ResolvedPartition) -> Result<Survivors, Error> {
        let (quorum, image) =
            (partition.quorum, self.client.node().router.confirmed_image(&self.client.caller).await?);
        let (_, info) = image.partition(quorum).ok_or(NO_LEADER)?;
        let request = ReportRequest { quorums: vec![quorum], findings: false };
        let survey = self.client.diagnosis().survey_in(Arc::clone(&image), request).await;
        survey
            .survivors(info)
            .map_err(|refused| invalid("topic_partition", format!("{refused}; nothing was given up")))
    }
}

/// Refuses what the operator has not agreed to.
fn check(mut found: Survivors, options: RecoveryOptions) -> Result<Survivors, Error> {
    if options.give_up {
        found.give_up_if_all_lost();
    }
    match found.request.survivor.map(|id| ReplicaId(id).broker()) {
        None if !options.give_up && found.abandons_records() => Err(invalid(
            "give_up",
            "no replica survives intact, but lost ones still have records; `mqd recover` keeps the longest copy. To recreate \
             the partition empty instead, set give_up (--give-up)",
        )),
        None if !options.give_up => Err(invalid(
            "give_up",
            "no replica survives, so the partition can only be recreated empty; to confirm, set give_up (--give-up)"
                .to_owned(),
        )),
        Some(broker) if options.give_up => Err(invalid(
            "give_up",
            format!("the replica on broker {broker} survives; recover from it, without give_up (--give-up)"),
        )),
        Some(broker) if options.expected_broker.is_some_and(|expected| expected != broker) => Err(invalid(
            "expected_broker_id",
            format!("the longest log is now that of broker {broker}; nothing was given up"),
        )),
        _ => Ok(found),
    }
}

fn reason(given_up: GivenUp) -> String {
    match given_up {
        GivenUp::Silent => "it does not answer".to_owned(),
        GivenUp::Lost { high_watermark: Offset(0) } => "it is lost".to_owned(),
        GivenUp::Lost { high_watermark } => {
            format!("it is lost, but its files have records up to offset {high_watermark}")
        }
        GivenUp::Shorter => "it has no more records than are kept".to_owned(),
    }
}
