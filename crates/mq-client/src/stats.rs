//! Figures for overviews: lists with sizes, rates and lag, and their history.

use mq_proto::v1;

use crate::{client::Client, error::ClientError};

impl Client {
    /// Returns one page of topics with their size, traffic and lag.
    pub async fn list_topic_stats(
        &self,
        request: v1::ListTopicStatsRequest,
    ) -> Result<v1::ListTopicStatsResponse, ClientError> {
        self.query(request, rpc!(stats.list_topic_stats)).await
    }

    /// Returns one page of groups with their lag.
    pub async fn list_group_stats(
        &self,
        request: v1::ListGroupStatsRequest,
    ) -> Result<v1::ListGroupStatsResponse, ClientError> {
        self.query(request, rpc!(stats.list_group_stats)).await
    }

    /// Returns one page of queues with the number of records in each state.
    pub async fn list_queue_stats(
        &self,
        request: v1::ListQueueStatsRequest,
    ) -> Result<v1::ListQueueStatsResponse, ClientError> {
        self.query(request, rpc!(stats.list_queue_stats)).await
    }

    /// Returns the samples of the last hour or day.
    pub async fn read_history(
        &self,
        request: v1::ReadHistoryRequest,
    ) -> Result<v1::ReadHistoryResponse, ClientError> {
        self.query(request, rpc!(stats.read_history)).await
    }
}
