//! ClusterService: describes brokers, partitions and their health, and passes on the changes that operators ask for.

use super::admin::{count, page_size};
use super::convert::{partition, topic_id_bytes};
use super::{connections, describe, disks};
use crate::status::{invalid, rejection_status, status};
use crate::transport::calls::Call;
use mq_broker::api::Error;
use mq_broker::controller::{Drain, Image, Move, Reply, Request as MetadataRequest};
use mq_broker::{
    AffectedQuorum, BROKERS_MAX, BrokerSession, BrokerState, MoveProgress, ResolvedPartition, Severity,
};
use mq_port::Limits;
use mq_proto::v1;
use mq_proto::v1::cluster_service_server::ClusterService;
use mq_proto::v1::explain_request::Subject;
use mq_types::{BrokerId, Level, QuorumId};
use std::collections::BTreeSet;
use std::sync::Arc;
use tonic::{Request, Response, Status};

/// Features of this version that the first version did not have. Clients check for a feature before they use it.
const FEATURES: [&str; 0] = [];

/// Serves ClusterService.
pub(crate) struct Cluster {
    pub(crate) limits: Arc<Limits>,
}

#[tonic::async_trait]
impl ClusterService for Cluster {
    async fn describe_cluster(
        &self,
        request: Request<v1::DescribeClusterRequest>,
    ) -> Result<Response<v1::DescribeClusterResponse>, Status> {
        let broker = Call::of(request.extensions()).broker;
        let (request, image) = (request.into_inner(), broker.image());
        let named: Vec<_> = self
            .named(&broker, &request.topics)?
            .into_iter()
            .filter_map(|name| broker.topic(name).ok())
            .collect();
        let quorums = named.iter().flat_map(|topic| describe::quorums(topic)).collect();
        // Clients and health checks call this without topics. They must not wait for other brokers.
        let survey = match request.omit_replicas || named.is_empty() {
            true => broker.diagnosis().survey_leaders(quorums).await,
            false => broker.diagnosis().survey(quorums).await,
        };
        let mut topics: Vec<_> = named.iter().map(|topic| describe::topic(&survey, topic)).collect();
        if request.omit_replicas {
            topics
                .iter_mut()
                .flat_map(|topic| &mut topic.partitions)
                .for_each(|partition| partition.replicas.clear());
        }
        let controller_leader = broker.view(QuorumId::CONTROLLER).and_then(|view| view.leader);
        let states = broker.diagnosis().broker_states(&image).into_iter();
        Ok(Response::new(v1::DescribeClusterResponse {
            cluster_id: image.cluster_id.clone(),
            brokers: states.map(|(id, state)| describe_broker(&image, id, state)).collect(),
            topics,
            metadata_revision: describe::signed(image.revision.0),
            features: FEATURES.iter().map(|&feature| feature.to_owned()).collect(),
            broker_id: describe::broker_id(broker.broker_id()),
            controller_leader_id: controller_leader.map_or(0, |leader| describe::broker_id(leader.broker())),
            level: image.level.0 as i32,
            ready: broker.is_ready(),
        }))
    }

    async fn check_health(
        &self,
        request: Request<v1::CheckHealthRequest>,
    ) -> Result<Response<v1::CheckHealthResponse>, Status> {
        let broker = Call::of(request.extensions()).broker;
        let findings = broker.diagnosis().cluster_health().await.map_err(|error| status(&error))?;
        let healthy = findings.iter().all(|finding| finding.severity != Severity::Error);
        Ok(Response::new(v1::CheckHealthResponse { healthy, findings: describe::findings(findings) }))
    }

    async fn check_stop(
        &self,
        request: Request<v1::CheckStopRequest>,
    ) -> Result<Response<v1::CheckStopResponse>, Status> {
        let broker = Call::of(request.extensions()).broker;
        let stopping = broker_id(&broker, request.get_ref().broker_id)?;
        let check = broker.diagnosis().check_stop(stopping).await.map_err(|error| status(&error))?;
        let affected = |AffectedQuorum { subject, reason }| v1::AffectedQuorum { subject, reason };
        Ok(Response::new(v1::CheckStopResponse {
            can_stop: check.blocking.count == 0,
            blocking_count: check.blocking.count as i32,
            blocking: check.blocking.named.into_iter().map(affected).collect(),
            without_redundancy_count: check.without_redundancy.count as i32,
            without_redundancy: check.without_redundancy.named.into_iter().map(affected).collect(),
        }))
    }

    async fn describe_disks(
        &self,
        request: Request<v1::DescribeDisksRequest>,
    ) -> Result<Response<v1::DescribeDisksResponse>, Status> {
        disks::describe(request).await.map(Response::new)
    }

    async fn list_connections(
        &self,
        request: Request<v1::ListConnectionsRequest>,
    ) -> Result<Response<v1::ListConnectionsResponse>, Status> {
        connections::list(request).await.map(Response::new)
    }

    async fn close_connections(
        &self,
        request: Request<v1::CloseConnectionsRequest>,
    ) -> Result<Response<v1::CloseConnectionsResponse>, Status> {
        connections::close(request).await.map(Response::new)
    }

    async fn list_partitions(
        &self,
        request: Request<v1::ListPartitionsRequest>,
    ) -> Result<Response<v1::ListPartitionsResponse>, Status> {
        let broker = Call::of(request.extensions()).broker;
        let request = request.into_inner();
        let page_size = page_size(&broker, request.page_size)?;
        let after = page_token(&broker, &request.page_token)?;
        let image = broker.image();
        let named = self.named(&broker, &request.topics)?;
        // One partition more than a page shows whether another page follows.
        let candidates_max =
            if request.unhealthy_only || request.moving_only { usize::MAX } else { page_size + 1 };
        let live = image.replicated_topics().filter(|topic| topic.deleted_at_ms.is_none());
        let mut topics =
            Vec::from_iter(live.filter(|topic| named.is_empty() || named.contains(topic.name.as_str())));
        topics.sort_unstable_by_key(|topic| &topic.name);
        let candidates: Vec<_> = topics
            .into_iter()
            .flat_map(|topic| topic.partitions.iter().map(move |info| (topic, info)))
            .filter(|(topic, info)| Some((topic.name.as_str(), info.id.0)) > after)
            .take(candidates_max)
            .collect();
        let survey =
            broker.diagnosis().survey(candidates.iter().map(|(_, info)| info.quorum).collect()).await;
        let mut found = candidates.into_iter().filter_map(|(topic, info)| {
            let state = survey.partition(info);
            let is_healthy = state.leader.is_some() && !state.is_under_replicated;
            let is_left_out =
                (request.unhealthy_only && is_healthy) || (request.moving_only && state.moving().is_none());
            (!is_left_out).then(|| describe::partition_status(topic, info, &state))
        });
        let partitions: Vec<_> = found.by_ref().take(page_size).collect();
        let next_page_token = token_after(found.next().and(partitions.last()));
        Ok(Response::new(v1::ListPartitionsResponse { partitions, next_page_token }))
    }

    async fn explain(
        &self,
        request: Request<v1::ExplainRequest>,
    ) -> Result<Response<v1::ExplainResponse>, Status> {
        let broker = Call::of(request.extensions()).broker;
        let findings = match request.into_inner().subject {
            Some(Subject::TopicPartition(named)) => {
                broker.diagnosis().explain(&resolve(&broker, Some(named))?).await
            }
            Some(Subject::Group(group)) => broker.diagnosis().explain_group(&group).await,
            None => return Err(invalid(&broker, "subject", "it is missing; name a partition or a group")),
        };
        let findings = findings.map_err(|error| status(&error))?;
        Ok(Response::new(v1::ExplainResponse { findings: describe::findings(findings) }))
    }

    async fn move_partition(
        &self,
        request: Request<v1::MovePartitionRequest>,
    ) -> Result<Response<v1::MovePartitionResponse>, Status> {
        let broker = Call::of(request.extensions()).broker;
        let v1::MovePartitionRequest { topic_partition, to_broker_ids, validate_only } = request.into_inner();
        let moved = resolve(&broker, topic_partition)?;
        if to_broker_ids.len() > BROKERS_MAX {
            let problem =
                format!("{} are named; no cluster has more than {BROKERS_MAX}", to_broker_ids.len());
            return Err(invalid(&broker, "to_broker_ids", problem));
        }
        let brokers = to_broker_ids.into_iter().map(|id| broker_id(&broker, id)).collect::<Result<_, _>>()?;
        let (topic, partition) = (moved.topic.name.clone(), moved.partition);
        let request = MetadataRequest::ReassignPartition { topic, partition, brokers, validate_only };
        Ok(Response::new(v1::MovePartitionResponse { planned: begin_moves(&broker, request).await?.pop() }))
    }

    async fn transfer_leader(
        &self,
        request: Request<v1::TransferLeaderRequest>,
    ) -> Result<Response<v1::TransferLeaderResponse>, Status> {
        let broker = Call::of(request.extensions()).broker;
        let v1::TransferLeaderRequest { topic_partition, to_broker_id, validate_only } = request.into_inner();
        let partition = resolve(&broker, topic_partition)?;
        if partition.quorum.is_coordinator() {
            let problem = "a coordinator is led by its first replica; move it, and name the new leader first";
            return Err(invalid(&broker, "topic_partition", problem.to_owned()));
        }
        let to = (to_broker_id != 0).then(|| broker_id(&broker, to_broker_id)).transpose()?;
        let leader = broker
            .operations()
            .transfer_leader(&partition, to, validate_only)
            .await
            .map_err(|error| status(&error))?;
        Ok(Response::new(v1::TransferLeaderResponse { leader_id: describe::broker_id(leader) }))
    }

    async fn recover_partition(
        &self,
        request: Request<v1::RecoverPartitionRequest>,
    ) -> Result<Response<v1::RecoverPartitionResponse>, Status> {
        let broker = Call::of(request.extensions()).broker;
        let v1::RecoverPartitionRequest { topic_partition, give_up, validate_only, expected_broker_id: id } =
            request.into_inner();
        let partition = resolve(&broker, topic_partition)?;
        let expected_broker = (id != 0).then(|| broker_id(&broker, id)).transpose()?;
        let options = mq_broker::RecoveryOptions { give_up, expected_broker, validate_only };
        let left = broker
            .operations()
            .recover_partition(&partition, options)
            .await
            .map_err(|error| status(&error))?;
        let given_up = |(id, reason)| v1::GivenUpReplica { broker_id: describe::broker_id(id), reason };
        Ok(Response::new(v1::RecoverPartitionResponse {
            broker_id: describe::broker_id(left.broker),
            high_watermark: left.high_watermark.as_i64(),
            next_offset: left.next_offset.as_i64(),
            given_up: left.given_up.into_iter().map(given_up).collect(),
        }))
    }

    async fn drain_broker(
        &self,
        request: Request<v1::DrainBrokerRequest>,
    ) -> Result<Response<v1::DrainBrokerResponse>, Status> {
        let broker = Call::of(request.extensions()).broker;
        let v1::DrainBrokerRequest { broker_id: id, leaders_only, validate_only } = request.into_inner();
        let request =
            MetadataRequest::DrainBroker { broker: broker_id(&broker, id)?, leaders_only, validate_only };
        Ok(Response::new(v1::DrainBrokerResponse { moves: begin_moves(&broker, request).await? }))
    }

    async fn undrain_broker(
        &self,
        request: Request<v1::UndrainBrokerRequest>,
    ) -> Result<Response<v1::UndrainBrokerResponse>, Status> {
        let broker = Call::of(request.extensions()).broker;
        let v1::UndrainBrokerRequest { broker_id: id, validate_only } = request.into_inner();
        change(&broker, MetadataRequest::UndrainBroker { broker: broker_id(&broker, id)?, validate_only })
            .await?;
        Ok(Response::new(v1::UndrainBrokerResponse {}))
    }

    async fn remove_broker(
        &self,
        request: Request<v1::RemoveBrokerRequest>,
    ) -> Result<Response<v1::RemoveBrokerResponse>, Status> {
        let broker = Call::of(request.extensions()).broker;
        let v1::RemoveBrokerRequest { broker_id: id, validate_only } = request.into_inner();
        let request = MetadataRequest::RemoveBroker { broker: broker_id(&broker, id)?, validate_only };
        Ok(Response::new(v1::RemoveBrokerResponse { moves: begin_moves(&broker, request).await? }))
    }

    async fn rebalance(
        &self,
        request: Request<v1::RebalanceRequest>,
    ) -> Result<Response<v1::RebalanceResponse>, Status> {
        let broker = Call::of(request.extensions()).broker;
        let request = MetadataRequest::Rebalance { validate_only: request.get_ref().validate_only };
        Ok(Response::new(v1::RebalanceResponse { moves: begin_moves(&broker, request).await? }))
    }

    async fn raise_level(
        &self,
        request: Request<v1::RaiseLevelRequest>,
    ) -> Result<Response<v1::RaiseLevelResponse>, Status> {
        let broker = Call::of(request.extensions()).broker;
        let v1::RaiseLevelRequest { level, validate_only } = request.into_inner();
        let level = count(&broker, "level", level)?.map(Level);
        let reply = change(&broker, MetadataRequest::RaiseLevel { level, validate_only }).await?;
        let Level(level) = reply.try_into().map_err(|error| rejection_status(&broker, &error))?;
        Ok(Response::new(v1::RaiseLevelResponse { level: level as i32 }))
    }
}

impl Cluster {
    /// The topics that a request names, without duplicates.
    fn named<'request>(
        &self,
        broker: &BrokerSession,
        topics: &'request [String],
    ) -> Result<BTreeSet<&'request str>, Status> {
        let most = self.limits.request_partitions_max_count;
        if topics.len() > most {
            return Err(invalid(
                broker,
                "topics",
                format!("{} are named; expected {most} at most", topics.len()),
            ));
        }
        Ok(topics.iter().map(String::as_str).collect())
    }
}

fn describe_broker(image: &Image, id: BrokerId, state: BrokerState) -> v1::Broker {
    let info = &image.brokers[&id];
    let drain = match image.drained.get(&id) {
        None => v1::Drain::Unspecified,
        Some(Drain::Leaders) => v1::Drain::Leaders,
        Some(Drain::Replicas) => v1::Drain::Replicas,
    };
    v1::Broker {
        broker_id: describe::broker_id(id),
        grpc_endpoint: info.grpc_endpoint.clone(),
        kafka_endpoint: String::new(),
        rack: info.rack.clone(),
        version: info.version.clone(),
        state: if state.is_up { v1::BrokerState::Up } else { v1::BrokerState::Down }.into(),
        drain: drain.into(),
        replica_count: state.replica_count as i32,
        controller_voter: state.is_controller_voter,
        oldest_level: info.levels.oldest.0 as i32,
        newest_level: info.levels.newest.0 as i32,
    }
}

fn resolve(broker: &BrokerSession, named: Option<v1::TopicPartition>) -> Result<ResolvedPartition, Status> {
    let named = partition(named).map_err(|error| rejection_status(broker, &error))?;
    broker.resolve_quorum(&named).map_err(|error| status(&error))
}

/// A broker's id as a client gives it. Whether the broker exists is for the leader to say, whose image is the newest.
pub(super) fn broker_id(broker: &BrokerSession, given: i32) -> Result<BrokerId, Status> {
    let unknown = |_| rejection_status(broker, &Error::UnknownBroker { broker: given.into() });
    u32::try_from(given).map(BrokerId).map_err(unknown)
}

async fn change(broker: &BrokerSession, request: MetadataRequest) -> Result<Reply, Status> {
    broker.change_metadata(request).await.map_err(|error| status(&error))
}

/// Lets the controller make a change that moves replicas, and describes the moves with their sizes.
async fn begin_moves(
    broker: &BrokerSession,
    request: MetadataRequest,
) -> Result<Vec<v1::PartitionMove>, Status> {
    let reply = change(broker, request).await?;
    let moves: Vec<Move> = reply.try_into().map_err(|error| rejection_status(broker, &error))?;
    let image = broker.image();
    // A topic in the trash is not found by its name. Its moves have no topic id and no size.
    let find = |planned: &Move| {
        let topic = image.topic_or_coordinators(&planned.topic)?;
        Some((topic.id, topic.partitions.get(planned.partition as usize)?))
    };
    let quorums = moves.iter().filter_map(find).map(|(_, info)| info.quorum).collect();
    let survey = broker.diagnosis().survey(quorums).await;
    let described = moves.into_iter().map(|planned| {
        let found =
            find(&planned).map(|(id, info)| (topic_id_bytes(id), survey.partition(info).size_bytes()));
        let (topic_id, size_bytes) = found.unwrap_or_default();
        let Move { topic, partition, from, to } = planned;
        let total_bytes = size_bytes * to.iter().filter(|broker| !from.contains(broker)).count() as u64;
        let named = v1::TopicPartition { topic, partition: partition as i32, topic_id };
        describe::partition_move(named, MoveProgress { from, to, total_bytes, done_bytes: 0 })
    });
    Ok(described.collect())
}

/// Parses a page token: "topic/partition", the last partition of the previous page.
fn page_token<'token>(
    broker: &BrokerSession,
    token: &'token str,
) -> Result<Option<(&'token str, u32)>, Status> {
    if token.is_empty() {
        return Ok(None);
    }
    let parsed = token.rsplit_once('/').and_then(|(topic, partition)| Some((topic, partition.parse().ok()?)));
    parsed.map(Some).ok_or_else(|| {
        invalid(broker, "page_token", "it is not one that this call gave; begin with an empty one")
    })
}

fn token_after(last: Option<&v1::PartitionStatus>) -> String {
    last.and_then(|status| status.topic_partition.as_ref())
        .map(|partition| format!("{}/{}", partition.topic, partition.partition))
        .unwrap_or_default()
}
