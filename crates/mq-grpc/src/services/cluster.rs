//! ClusterService: brokers, partitions and their health, as this broker knows them.

use super::admin::{describe, describe_partition, page_size};
use super::convert::{from_ms, topic_id_bytes};
use super::unimplemented;
use crate::server::Options;
use crate::status::invalid;
use crate::transport::calls::Call;
use mq_broker::controller::Topic;
use mq_broker::{BrokerSession, Severity};
use mq_proto::v1;
use mq_proto::v1::cluster_service_server::ClusterService;
use std::collections::BTreeSet;
use std::sync::Arc;
use tonic::{Request, Response, Status};

/// Features of this version that the first version did not have. Clients check for a feature before they use it.
const FEATURES: [&str; 0] = [];

/// Serves ClusterService.
pub(crate) struct Cluster {
    pub(crate) options: Arc<Options>,
}

#[tonic::async_trait]
impl ClusterService for Cluster {
    async fn describe_cluster(
        &self,
        request: Request<v1::DescribeClusterRequest>,
    ) -> Result<Response<v1::DescribeClusterResponse>, Status> {
        let broker = Call::of(request.extensions()).broker;
        let image = broker.image();
        let brokers = image.brokers.iter().map(|(id, info)| v1::Broker {
            broker_id: id.0 as i32,
            grpc_endpoint: info.grpc_endpoint.clone(),
            kafka_endpoint: String::new(),
            rack: info.rack.clone(),
            version: info.version.clone(),
            state: v1::BrokerState::Up.into(),
            ..Default::default()
        });
        let named = self.named(&broker, &request.get_ref().topics)?;
        let topics = named.into_iter().filter_map(|name| image.topic(name));
        Ok(Response::new(v1::DescribeClusterResponse {
            cluster_id: image.cluster_id.clone(),
            brokers: brokers.collect(),
            topics: topics.map(|topic| describe(&broker, topic)).collect(),
            metadata_revision: i64::try_from(image.revision.0).unwrap_or(i64::MAX),
            features: FEATURES.iter().map(|&feature| feature.to_owned()).collect(),
            broker_id: broker
                .view(mq_types::QuorumId::CONTROLLER)
                .map_or(0, |view| view.replica.broker().0 as i32),
            ..Default::default()
        }))
    }

    async fn check_health(
        &self,
        request: Request<v1::CheckHealthRequest>,
    ) -> Result<Response<v1::CheckHealthResponse>, Status> {
        let broker = Call::of(request.extensions()).broker;
        let findings = broker.health();
        let healthy = findings.iter().all(|finding| finding.severity != Severity::Error);
        let findings = findings.into_iter().map(|finding| v1::HealthFinding {
            code: finding.code,
            subject: finding.subject,
            message: finding.message,
            since: finding.since_ms.map(from_ms),
            severity: match finding.severity {
                Severity::Info => v1::Severity::Info,
                Severity::Warning => v1::Severity::Warning,
                Severity::Error => v1::Severity::Error,
            }
            .into(),
        });
        Ok(Response::new(v1::CheckHealthResponse { healthy, findings: findings.collect() }))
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
        let topics = image.names.iter().filter(|(name, _)| named.is_empty() || named.contains(name.as_str()));
        let topics = topics.map(|(_, id)| &image.topics[id]);
        let all = topics.flat_map(|topic| (0..topic.partitions.len()).map(move |number| (topic, number)));
        let is_before = |(topic, number): &(&Arc<Topic>, usize)| match &after {
            Some((name, after)) => (topic.name.as_str(), *number) <= (name.as_str(), *after),
            None => false,
        };
        let mut found = Vec::new();
        let mut next_page_token = String::new();
        // Moving partitions is not built yet, so a request for moving partitions only finds none.
        for (topic, number) in all.skip_while(is_before).filter(|_| !request.moving_only) {
            let status = partition_status(&broker, topic, number);
            if request.unhealthy_only && status.partition.as_ref().is_some_and(is_healthy) {
                continue;
            }
            if found.len() == page_size {
                next_page_token = token_after(found.last());
                break;
            }
            found.push(status);
        }
        Ok(Response::new(v1::ListPartitionsResponse { partitions: found, next_page_token }))
    }

    async fn explain(
        &self,
        request: Request<v1::ExplainRequest>,
    ) -> Result<Response<v1::ExplainResponse>, Status> {
        Err(unimplemented(&request, "Explain"))
    }

    async fn move_partition(
        &self,
        request: Request<v1::MovePartitionRequest>,
    ) -> Result<Response<v1::MovePartitionResponse>, Status> {
        Err(unimplemented(&request, "moving partitions"))
    }

    async fn transfer_leader(
        &self,
        request: Request<v1::TransferLeaderRequest>,
    ) -> Result<Response<v1::TransferLeaderResponse>, Status> {
        Err(unimplemented(&request, "transferring leaders"))
    }

    async fn drain_broker(
        &self,
        request: Request<v1::DrainBrokerRequest>,
    ) -> Result<Response<v1::DrainBrokerResponse>, Status> {
        Err(unimplemented(&request, "draining brokers"))
    }

    async fn undrain_broker(
        &self,
        request: Request<v1::UndrainBrokerRequest>,
    ) -> Result<Response<v1::UndrainBrokerResponse>, Status> {
        Err(unimplemented(&request, "draining brokers"))
    }

    async fn remove_broker(
        &self,
        request: Request<v1::RemoveBrokerRequest>,
    ) -> Result<Response<v1::RemoveBrokerResponse>, Status> {
        Err(unimplemented(&request, "removing brokers"))
    }

    async fn rebalance(
        &self,
        request: Request<v1::RebalanceRequest>,
    ) -> Result<Response<v1::RebalanceResponse>, Status> {
        Err(unimplemented(&request, "rebalancing"))
    }

    async fn raise_level(
        &self,
        request: Request<v1::RaiseLevelRequest>,
    ) -> Result<Response<v1::RaiseLevelResponse>, Status> {
        Err(unimplemented(&request, "raising the level"))
    }
}

impl Cluster {
    /// The topics that a request names, without duplicates.
    fn named<'request>(
        &self,
        broker: &BrokerSession,
        topics: &'request [String],
    ) -> Result<BTreeSet<&'request str>, Status> {
        let most = self.options.request_partitions_max_count;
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

fn partition_status(broker: &BrokerSession, topic: &Topic, number: usize) -> v1::PartitionStatus {
    let partition = &topic.partitions[number];
    let view = broker.view(partition.quorum);
    v1::PartitionStatus {
        topic_partition: Some(v1::TopicPartition {
            topic: topic.name.clone(),
            partition: number as i32,
            topic_id: topic_id_bytes(topic.id),
        }),
        partition: Some(describe_partition(broker, partition)),
        log_start_offset: view.as_ref().map_or(-1, |view| view.log_start.as_i64()),
        high_watermark: view.as_ref().map_or(-1, |view| view.high_watermark.as_i64()),
        size_bytes: view.as_ref().map_or(-1, |view| i64::try_from(view.size_bytes).unwrap_or(i64::MAX)),
        moving: None,
        under_replicated: false,
    }
}

/// Whether the partition has a leader, and all its replicas are in sync.
fn is_healthy(partition: &v1::Partition) -> bool {
    partition.leader_id != 0 && partition.replicas.iter().all(|replica| replica.in_sync)
}

/// Parses a page token: "topic/partition", the last partition of the previous page.
fn page_token(broker: &BrokerSession, token: &str) -> Result<Option<(String, usize)>, Status> {
    if token.is_empty() {
        return Ok(None);
    }
    let parsed = token.rsplit_once('/').and_then(|(topic, partition)| Some((topic, partition.parse().ok()?)));
    parsed.map(|(topic, partition): (&str, usize)| Some((topic.to_owned(), partition))).ok_or_else(|| {
        invalid(broker, "page_token", "it is not one that this call gave; begin with an empty one")
    })
}

fn token_after(last: Option<&v1::PartitionStatus>) -> String {
    last.and_then(|status| status.topic_partition.as_ref())
        .map(|partition| format!("{}/{}", partition.topic, partition.partition))
        .unwrap_or_default()
}

#[cfg(test)]
mod tests;
