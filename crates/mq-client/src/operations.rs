//! The calls of operators: they move replicas and leaders, drain and remove brokers, and raise the level.
//!
//! Replicas are moved in the background. [`Client::list_partitions`] shows the progress.

use mq_proto::v1::{self, PartitionMove};

use crate::{client::Client, connection::Connection, error::ClientError, options::Options};

impl Client {
    /// Asks the broker at this endpoint, once and no other, to describe the cluster. The response has its id, and says
    /// whether it is ready.
    pub async fn describe_broker(
        endpoint: &str,
        options: &Options,
    ) -> Result<v1::DescribeClusterResponse, ClientError> {
        let connected = Connection::new(endpoint, options)?.connect_again().await;
        let broker = connected.map_err(|attempt| ClientError::Unreachable { attempts: vec![attempt] })?;
        let mut request = tonic::Request::new(v1::DescribeClusterRequest::default());
        request.set_timeout(options.request_timeout);
        let response = broker.cluster().describe_cluster(request).await;
        response.map(tonic::Response::into_inner).map_err(|status| broker.error(&status))
    }

    /// Asks whether each quorum of this broker keeps a majority that is in sync without it.
    pub async fn check_stop(&self, broker_id: i32) -> Result<v1::CheckStopResponse, ClientError> {
        let request = v1::CheckStopRequest { broker_id };
        self.query(request, rpc!(cluster.check_stop)).await
    }

    /// Returns the size and the free space of the brokers' disks, and the topics and partitions that take most of them.
    pub async fn describe_disks(
        &self,
        request: v1::DescribeDisksRequest,
    ) -> Result<v1::DescribeDisksResponse, ClientError> {
        self.query(request, rpc!(cluster.describe_disks)).await
    }

    /// Begins to move the replicas of a partition to other brokers.
    pub async fn move_partition(
        &self,
        request: v1::MovePartitionRequest,
    ) -> Result<PartitionMove, ClientError> {
        let response = self.command(request, rpc!(cluster.move_partition)).await?;
        response.planned.ok_or_else(|| self.unexpected("MovePartition without its move"))
    }

    /// Lets a partition go on that has lost its majority for good. Acknowledged records may be lost.
    pub async fn recover_partition(
        &self,
        request: v1::RecoverPartitionRequest,
    ) -> Result<v1::RecoverPartitionResponse, ClientError> {
        self.command(request, rpc!(cluster.recover_partition)).await
    }

    /// Makes another voter the leader of a partition, and returns its broker id.
    pub async fn transfer_leader(&self, request: v1::TransferLeaderRequest) -> Result<i32, ClientError> {
        Ok(self.command(request, rpc!(cluster.transfer_leader)).await?.leader_id)
    }

    /// Begins to take leadership, or all replicas, away from a broker.
    pub async fn drain_broker(
        &self,
        request: v1::DrainBrokerRequest,
    ) -> Result<Vec<PartitionMove>, ClientError> {
        Ok(self.command(request, rpc!(cluster.drain_broker)).await?.moves)
    }

    /// Lets a drained broker lead and take new replicas again.
    pub async fn undrain_broker(&self, request: v1::UndrainBrokerRequest) -> Result<(), ClientError> {
        self.command(request, rpc!(cluster.undrain_broker)).await.map(drop)
    }

    /// Removes a broker that is drained or will never return. The moves replace the replicas that it still had.
    pub async fn remove_broker(
        &self,
        request: v1::RemoveBrokerRequest,
    ) -> Result<Vec<PartitionMove>, ClientError> {
        Ok(self.command(request, rpc!(cluster.remove_broker)).await?.moves)
    }

    /// Begins to spread replicas evenly over the brokers.
    pub async fn rebalance(&self, request: v1::RebalanceRequest) -> Result<Vec<PartitionMove>, ClientError> {
        Ok(self.command(request, rpc!(cluster.rebalance)).await?.moves)
    }

    /// Raises the cluster's level, which cannot be undone, and returns the new one.
    pub async fn raise_level(&self, request: v1::RaiseLevelRequest) -> Result<i32, ClientError> {
        Ok(self.command(request, rpc!(cluster.raise_level)).await?.level)
    }
}
