//! ClusterService: describes brokers, partitions and their health, and passes on the changes that operators ask for.

use super::admin::{change, count, page_size};
use super::connections::{close_connections, list_connections};
use super::convert::{partition, topic_id_bytes};
use super::describe;
use super::disks::describe_disks;
use crate::call::Call;
use crate::status::{Answer, bad_page_token, counted};
use mq_broker::api::{Error, invalid};
use mq_broker::controller::{Move, Request as MetadataRequest};
use mq_broker::image::{Drain, Image};
use mq_broker::{AffectedQuorum, BROKERS_MAX, BrokerState, MoveProgress, ResolvedPartition, Severity};
use mq_proto::v1;
use mq_proto::v1::cluster_service_server::ClusterService;
use mq_proto::v1::explain_request::Subject;
use mq_types::{BrokerId, Level, QuorumId};
use std::collections::BTreeSet;

/// Features of this version that the first version did not have. Clients check for a feature before they use it.
const FEATURES: [&str; 0] = [];

/// Serves ClusterService.
pub(crate) struct Cluster;

service! {
    impl ClusterService for Cluster;
    describe_cluster(v1::DescribeClusterRequest) -> v1::DescribeClusterResponse;
    check_health(v1::CheckHealthRequest) -> v1::CheckHealthResponse;
    check_stop(v1::CheckStopRequest) -> v1::CheckStopResponse;
    describe_disks(v1::DescribeDisksRequest) -> v1::DescribeDisksResponse;
    list_connections(v1::ListConnectionsRequest) -> v1::ListConnectionsResponse;
    close_connections(v1::CloseConnectionsRequest) -> v1::CloseConnectionsResponse;
    list_partitions(v1::ListPartitionsRequest) -> v1::ListPartitionsResponse;
    explain(v1::ExplainRequest) -> v1::ExplainResponse;
    move_partition(v1::MovePartitionRequest) -> v1::MovePartitionResponse;
    transfer_leader(v1::TransferLeaderRequest) -> v1::TransferLeaderResponse;
    recover_partition(v1::RecoverPartitionRequest) -> v1::RecoverPartitionResponse;
    drain_broker(v1::DrainBrokerRequest) -> v1::DrainBrokerResponse;
    undrain_broker(v1::UndrainBrokerRequest) -> v1::UndrainBrokerResponse;
    remove_broker(v1::RemoveBrokerRequest) -> v1::RemoveBrokerResponse;
    rebalance(v1::RebalanceRequest) -> v1::RebalanceResponse;
    raise_level(v1::RaiseLevelRequest) -> v1::RaiseLevelResponse;
}

async fn describe_cluster(
    call: &Call,
    request: v1::DescribeClusterRequest,
) -> Answer<v1::DescribeClusterResponse> {
    let (image, names) = (call.broker.image(), named(call, &request.topics)?);
    let named = Vec::from_iter(names.into_iter().filter_map(|name| call.broker.topic(name).ok()));
    let quorums = named.iter().flat_map(|topic| describe::quorums(topic)).collect();
    // Clients and health checks call this without topics. They must not wait for other brokers.
    let survey = match request.omit_replicas || named.is_empty() {
        true => call.broker.diagnosis().survey_leaders(quorums).await,
        false => call.broker.diagnosis().survey(quorums).await,
    };
    let mut topics: Vec<_> = named.iter().map(|topic| describe::topic(&survey, topic)).collect();
    if request.omit_replicas {
        let partitions = topics.iter_mut().flat_map(|topic| &mut topic.partitions);
        partitions.for_each(|partition| partition.replicas.clear());
    }
    let controller_leader = call.broker.view(QuorumId::CONTROLLER).and_then(|view| view.leader);
    let states = call.broker.diagnosis().broker_states(&image).into_iter();
    Ok(v1::DescribeClusterResponse {
        cluster_id: image.cluster_id.clone(),
        brokers: states.map(|(id, state)| describe_broker(&image, id, state)).collect(),
        topics,
        metadata_revision: describe::signed(image.revision.0),
        features: FEATURES.iter().map(|&feature| feature.to_owned()).collect(),
        broker_id: describe::broker_id(call.broker.broker_id()),
        controller_leader_id: controller_leader.map_or(0, |leader| describe::broker_id(leader.broker())),
        level: image.level.0 as i32,
        ready: call.broker.is_ready(),
    })
}

async fn check_health(call: &Call, _: v1::CheckHealthRequest) -> Answer<v1::CheckHealthResponse> {
    let findings = call.broker.diagnosis().cluster_health().await.map_err(counted)?;
    let healthy = findings.iter().all(|finding| finding.severity != Severity::Error);
    Ok(v1::CheckHealthResponse { healthy, findings: describe::findings(findings) })
}

async fn check_stop(call: &Call, request: v1::CheckStopRequest) -> Answer<v1::CheckStopResponse> {
    let stopping = broker_id(request.broker_id)?;
    let check = call.broker.diagnosis().check_stop(stopping).await.map_err(counted)?;
    let affected = |AffectedQuorum { subject, reason }| v1::AffectedQuorum { subject, reason };
    Ok(v1::CheckStopResponse {
        can_stop: check.blocking.count == 0,
        blocking_count: check.blocking.count as i32,
        blocking: check.blocking.named.into_iter().map(affected).collect(),
        leaderless_count: check.leaderless_count as i32,
        without_redundancy_count: check.without_redundancy.count as i32,
        without_redundancy: check.without_redundancy.named.into_iter().map(affected).collect(),
    })
}

async fn list_partitions(
    call: &Call,
    request: v1::ListPartitionsRequest,
) -> Answer<v1::ListPartitionsResponse> {
    let page_size = page_size(request.page_size)?;
    let after = page_token(&request.page_token)?;
    let image = call.broker.image();
    let named = named(call, &request.topics)?;
    // One partition more than a page shows whether another page follows.
    let candidates_max =
        if request.unhealthy_only || request.moving_only { usize::MAX } else { page_size + 1 };
    let live = image.replicated_topics().filter(|topic| image.is_maintained(topic));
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
        call.broker.diagnosis().survey(candidates.iter().map(|(_, info)| info.quorum).collect()).await;
    let mut found = candidates.into_iter().filter_map(|(topic, info)| {
        let state = survey.partition(info);
        let is_healthy = state.leader.is_some() && !state.is_under_replicated;
        let is_left_out =
            (request.unhealthy_only && is_healthy) || (request.moving_only && state.moving().is_none());
        (!is_left_out).then(|| describe::partition_status(topic, info, &state))
    });
    let partitions: Vec<_> = found.by_ref().take(page_size).collect();
    let next_page_token = token_after(found.next().and(partitions.last()));
    Ok(v1::ListPartitionsResponse { partitions, next_page_token })
}

async fn explain(call: &Call, request: v1::ExplainRequest) -> Answer<v1::ExplainResponse> {
    let findings = match request.subject {
        Some(Subject::TopicPartition(named)) => {
            call.broker.diagnosis().explain(&resolve(call, Some(named))?).await
        }
        Some(Subject::Group(group)) => call.broker.diagnosis().explain_group(&group).await,
        None => return Err(invalid("subject", "it is missing; name a partition or a group").into()),
    };
    let findings = findings.map_err(counted)?;
    Ok(v1::ExplainResponse { findings: describe::findings(findings) })
}

async fn move_partition(call: &Call, request: v1::MovePartitionRequest) -> Answer<v1::MovePartitionResponse> {
    let v1::MovePartitionRequest { topic_partition, to_broker_ids, validate_only } = request;
    let moved = resolve(call, topic_partition)?;
    if to_broker_ids.len() > BROKERS_MAX {
        let problem = format!("{} are named; no cluster has more than {BROKERS_MAX}", to_broker_ids.len());
        return Err(invalid("to_broker_ids", problem).into());
    }
    let brokers = to_broker_ids.into_iter().map(broker_id).collect::<Result<_, _>>()?;
    let (topic, partition) = (moved.topic.name.clone(), moved.partition);
    let request = MetadataRequest::ReassignPartition { topic, partition, brokers, validate_only };
    Ok(v1::MovePartitionResponse { planned: begin_moves(call, request).await?.pop() })
}

async fn transfer_leader(
    call: &Call,
    request: v1::TransferLeaderRequest,
) -> Answer<v1::TransferLeaderResponse> {
    let v1::TransferLeaderRequest { topic_partition, to_broker_id, validate_only } = request;
    let partition = resolve(call, topic_partition)?;
    if partition.quorum.is_coordinator() {
        let problem = "a coordinator is led by its first replica; move it, and name the new leader first";
        return Err(invalid("topic_partition", problem).into());
    }
    let to = optional_broker_id(to_broker_id)?;
    let leader =
        call.broker.operations().transfer_leader(&partition, to, validate_only).await.map_err(counted)?;
    Ok(v1::TransferLeaderResponse { leader_id: describe::broker_id(leader) })
}

async fn recover_partition(
    call: &Call,
    request: v1::RecoverPartitionRequest,
) -> Answer<v1::RecoverPartitionResponse> {
    let v1::RecoverPartitionRequest { topic_partition, give_up, validate_only, expected_broker_id } = request;
    let partition = resolve(call, topic_partition)?;
    let expected_broker = optional_broker_id(expected_broker_id)?;
    let options = mq_broker::RecoveryOptions { give_up, expected_broker, validate_only };
    let left = call.broker.operations().recover_partition(&partition, options).await.map_err(counted)?;
    let given_up = |(id, reason)| v1::GivenUpReplica { broker_id: describe::broker_id(id), reason };
    Ok(v1::RecoverPartitionResponse {
        broker_id: describe::broker_id(left.broker),
        high_watermark: left.high_watermark.as_i64(),
        next_offset: left.next_offset.as_i64(),
        given_up: left.given_up.into_iter().map(given_up).collect(),
    })
}

async fn drain_broker(call: &Call, request: v1::DrainBrokerRequest) -> Answer<v1::DrainBrokerResponse> {
    let v1::DrainBrokerRequest { broker_id: id, leaders_only, validate_only } = request;
    let request = MetadataRequest::DrainBroker { broker: broker_id(id)?, leaders_only, validate_only };
    Ok(v1::DrainBrokerResponse { moves: begin_moves(call, request).await? })
}

async fn undrain_broker(call: &Call, request: v1::UndrainBrokerRequest) -> Answer<v1::UndrainBrokerResponse> {
    let v1::UndrainBrokerRequest { broker_id: id, validate_only } = request;
    let request = MetadataRequest::UndrainBroker { broker: broker_id(id)?, validate_only };
    call.broker.change_metadata(request).await.map_err(counted)?;
    Ok(v1::UndrainBrokerResponse {})
}

async fn remove_broker(call: &Call, request: v1::RemoveBrokerRequest) -> Answer<v1::RemoveBrokerResponse> {
    let v1::RemoveBrokerRequest { broker_id: id, validate_only } = request;
    let request = MetadataRequest::RemoveBroker { broker: broker_id(id)?, validate_only };
    Ok(v1::RemoveBrokerResponse { moves: begin_moves(call, request).await? })
}

async fn rebalance(call: &Call, request: v1::RebalanceRequest) -> Answer<v1::RebalanceResponse> {
    let request = MetadataRequest::Rebalance { sizes_bytes: [].into(), validate_only: request.validate_only };
    Ok(v1::RebalanceResponse { moves: begin_moves(call, request).await? })
}

async fn raise_level(call: &Call, request: v1::RaiseLevelRequest) -> Answer<v1::RaiseLevelResponse> {
    let v1::RaiseLevelRequest { level, validate_only, auth_mode } = request;
    let level = count("level", level)?.map(Level);
    let mode = super::access::chosen_mode(auth_mode)?;
    let Level(level) =
        call.broker.operations().raise_level(level, mode, validate_only).await.map_err(counted)?;
    Ok(v1::RaiseLevelResponse { level: level as i32 })
}

/// The topics that a request names, without duplicates.
fn named<'request>(call: &Call, topics: &'request [String]) -> Result<BTreeSet<&'request str>, Error> {
    let most = call.shared.limits.request_partitions_max_count;
    if topics.len() > most {
        return Err(invalid("topics", format!("{} are named; expected {most} at most", topics.len())));
    }
    Ok(topics.iter().map(String::as_str).collect())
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

fn resolve(call: &Call, named: Option<v1::TopicPartition>) -> Answer<ResolvedPartition> {
    call.broker.resolve_quorum(&partition(named)?).map_err(counted)
}

/// A broker's id as a client gives it. Whether the broker exists is for the leader to say, whose image is the newest.
fn broker_id(given: i32) -> Result<BrokerId, Error> {
    u32::try_from(given).map(BrokerId).map_err(|_| Error::UnknownBroker { broker: given.into() })
}

/// The same for a field that may be 0.
pub(super) fn optional_broker_id(given: i32) -> Result<Option<BrokerId>, Error> {
    (given != 0).then(|| broker_id(given)).transpose()
}

/// Lets the controller make a change that moves replicas, and describes the moves with their sizes.
async fn begin_moves(call: &Call, request: MetadataRequest) -> Answer<Vec<v1::PartitionMove>> {
    let moves: Vec<Move> = change(call, request).await?;
    let image = call.broker.image();
    // A topic in the trash is not found by its name. Its moves have no topic id and no size.
    let find = |planned: &Move| {
        let topic = image.topic_or_coordinators(&planned.topic)?;
        Some((topic.id, topic.partitions.get(planned.partition as usize)?))
    };
    let quorums = moves.iter().filter_map(find).map(|(_, info)| info.quorum).collect();
    let survey = call.broker.diagnosis().survey(quorums).await;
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
fn page_token(token: &str) -> Result<Option<(&str, u32)>, Error> {
    if token.is_empty() {
        return Ok(None);
    }
    let parsed = token.rsplit_once('/').and_then(|(topic, partition)| Some((topic, partition.parse().ok()?)));
    parsed.map(Some).ok_or_else(bad_page_token)
}

fn token_after(last: Option<&v1::PartitionStatus>) -> String {
    last.and_then(|status| status.topic_partition.as_ref())
        .map(|partition| format!("{}/{}", partition.topic, partition.partition))
        .unwrap_or_default()
}
