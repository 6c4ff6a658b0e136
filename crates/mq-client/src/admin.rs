//! The unary calls for topics, configs, offsets and the cluster. Lists are returned whole: the client fetches all
//! pages.

use std::time::Duration;

use mq_proto::v1::{
    self, AddPartitionsRequest, AlterConfigsRequest, Anchor, CheckHealthRequest, CheckHealthResponse, Config,
    CreateTopicRequest, DeleteRecordsRequest, DeleteTopicRequest, DeletedRecords, DescribeClusterRequest,
    DescribeClusterResponse, DescribeConfigsRequest, DescribeTopicRequest, ExplainRequest, HealthFinding,
    IsolationLevel, ListOffsetsRequest, ListPartitionsRequest, ListTopicsRequest, OffsetSpec,
    PartitionOffset, PartitionOffsetSpec, PartitionStatus, RestoreTopicRequest, Topic, TopicPartition,
    offset_spec::Spec,
};
use tonic::Request;

use crate::{
    client::{Client, Reply},
    connection::Connection,
    error::ClientError,
};

/// The most pages of one list, which are a million entries. Without a limit, a faulty broker could keep a call busy for
/// ever.
const PAGES_MAX: usize = 1_000;
/// The size of a page: the largest that the API allows.
pub(crate) const PAGE_SIZE: i32 = 1_000;

impl Client {
    /// Describes the cluster as the broker knows it: its brokers, its features, and those of the named topics that
    /// exist.
    pub async fn describe_cluster(&self, topics: &[&str]) -> Result<DescribeClusterResponse, ClientError> {
        let topics = topics.iter().map(|&topic| topic.to_owned()).collect();
        let request = DescribeClusterRequest { topics, omit_replicas: false };
        self.query(request, rpc!(cluster.describe_cluster)).await
    }

    /// Returns the problems that the broker's health check finds.
    pub async fn check_health(&self) -> Result<CheckHealthResponse, ClientError> {
        self.query(CheckHealthRequest {}, rpc!(cluster.check_health)).await
    }

    /// Explains why a partition or a group makes no progress, with the most likely cause first. The result is empty if
    /// no problem was found.
    pub async fn explain(&self, request: ExplainRequest) -> Result<Vec<HealthFinding>, ClientError> {
        Ok(self.query(request, rpc!(cluster.explain)).await?.findings)
    }

    /// Lists partitions with their offsets, sizes and moves. The page fields of `request` are ignored.
    pub async fn list_partitions(
        &self,
        request: ListPartitionsRequest,
    ) -> Result<Vec<PartitionStatus>, ClientError> {
        let page = |page_token| ListPartitionsRequest { page_size: PAGE_SIZE, page_token, ..request.clone() };
        let split = |page: v1::ListPartitionsResponse| (page.partitions, page.next_page_token);
        let endless = "a list of partitions that never ends";
        self.all_pages(endless, usize::MAX, page, rpc!(cluster.list_partitions), split).await
    }

    /// Creates a topic.
    pub async fn create_topic(&self, request: CreateTopicRequest) -> Result<Topic, ClientError> {
        let response = self.command(request, rpc!(admin.create_topic)).await?;
        response.topic.ok_or_else(|| self.unexpected("CreateTopic without its topic"))
    }

    /// Describes a topic with its partitions.
    pub async fn describe_topic(&self, topic: &str) -> Result<Topic, ClientError> {
        let request = DescribeTopicRequest { topic: topic.to_owned() };
        let response = self.query(request, rpc!(admin.describe_topic)).await?;
        response.topic.ok_or_else(|| self.unexpected("DescribeTopic without its topic"))
    }

    /// Lists topics without their partitions. The page fields of `request` are ignored.
    pub async fn list_topics(&self, request: ListTopicsRequest) -> Result<Vec<Topic>, ClientError> {
        let page = |page_token| ListTopicsRequest { page_size: PAGE_SIZE, page_token, ..request.clone() };
        let split = |page: v1::ListTopicsResponse| (page.topics, page.next_page_token);
        let endless = "a list of topics that never ends";
        self.all_pages(endless, usize::MAX, page, rpc!(admin.list_topics), split).await
    }

    /// Raises a topic's number of partitions to a new total.
    pub async fn add_partitions(&self, request: AddPartitionsRequest) -> Result<Topic, ClientError> {
        let response = self.command(request, rpc!(admin.add_partitions)).await?;
        response.topic.ok_or_else(|| self.unexpected("AddPartitions without its topic"))
    }

    /// Moves a topic to the trash, or deletes it for good.
    pub async fn delete_topic(&self, request: DeleteTopicRequest) -> Result<(), ClientError> {
        self.command(request, rpc!(admin.delete_topic)).await.map(|_| ())
    }

    /// Restores a topic from the trash.
    pub async fn restore_topic(&self, request: RestoreTopicRequest) -> Result<Topic, ClientError> {
        let response = self.command(request, rpc!(admin.restore_topic)).await?;
        response.topic.ok_or_else(|| self.unexpected("RestoreTopic without its topic"))
    }

    /// Deletes the oldest records of partitions. The result has one item for each partition of the request, in the same
    /// order, and each item may have an error.
    pub async fn delete_records(
        &self,
        request: DeleteRecordsRequest,
    ) -> Result<Vec<DeletedRecords>, ClientError> {
        let asked = request.partitions.len();
        let response = self.command(request, rpc!(admin.delete_records)).await?;
        if response.partitions.len() != asked {
            return Err(self.unexpected("DeleteRecords with an unexpected number of partitions"));
        }
        Ok(response.partitions)
    }

    /// Returns configs with their effective values.
    pub async fn describe_configs(
        &self,
        request: DescribeConfigsRequest,
    ) -> Result<Vec<Config>, ClientError> {
        Ok(self.query(request, rpc!(admin.describe_configs)).await?.configs)
    }

    /// Changes the named configs. The response has their new values, and says which records the change can delete.
    pub async fn alter_configs(
        &self,
        request: AlterConfigsRequest,
    ) -> Result<v1::AlterConfigsResponse, ClientError> {
        self.command(request, rpc!(admin.alter_configs)).await
    }

    /// Finds the offsets of points in partitions. The result has one item for each partition of the request, in the
    /// same order, and each item may have an error. The latest offset is where the oldest open transaction begins, if any.
    pub async fn list_offsets(
        &self,
        partitions: Vec<PartitionOffsetSpec>,
    ) -> Result<Vec<PartitionOffset>, ClientError> {
        self.list_offsets_for(IsolationLevel::Unspecified, partitions).await
    }

    pub(crate) async fn list_offsets_for(
        &self,
        level: IsolationLevel,
        partitions: Vec<PartitionOffsetSpec>,
    ) -> Result<Vec<PartitionOffset>, ClientError> {
        let asked = partitions.len();
        let request = ListOffsetsRequest { partitions, isolation_level: level.into() };
        let mut backoff = self.backoff();
        loop {
            let (broker, response) = self
                .query(request.clone(), |c, r| async move {
                    let response = c.consumer().list_offsets(r).await;
                    response.map(|response| response.map(|listed| (c, listed)))
                })
                .await?;
            if response.offsets.len() != asked {
                return Err(self.unexpected("ListOffsets with an unexpected number of partitions"));
            }
            let awaits_leader = self.note_missing_leader(
                &broker,
                response.offsets.iter().filter_map(|found| found.error.clone()),
            );
            if !awaits_leader || !backoff.wait(Duration::ZERO).await {
                return Ok(response.offsets);
            }
        }
    }

    /// Finds the offset of the same point in several partitions of a topic. The result has the order of `partitions`.
    pub async fn offsets_of(
        &self,
        topic: &str,
        partitions: &[i32],
        spec: OffsetSpec,
    ) -> Result<Vec<i64>, ClientError> {
        self.offsets_for(IsolationLevel::Unspecified, topic, partitions, spec).await
    }

    /// The ends of several partitions of a topic, with the records of open transactions.
    pub async fn high_watermarks_of(&self, topic: &str, partitions: &[i32]) -> Result<Vec<i64>, ClientError> {
        let latest = OffsetSpec { spec: Some(Spec::Anchor(Anchor::Latest.into())) };
        self.offsets_for(IsolationLevel::ReadUncommitted, topic, partitions, latest).await
    }

    async fn offsets_for(
        &self,
        level: IsolationLevel,
        topic: &str,
        partitions: &[i32],
        spec: OffsetSpec,
    ) -> Result<Vec<i64>, ClientError> {
        let asked = partitions.iter().map(|&partition| PartitionOffsetSpec {
            topic_partition: Some(TopicPartition {
                topic: topic.to_owned(),
                partition,
                ..TopicPartition::default()
            }),
            spec: Some(spec),
        });
        let found = self.list_offsets_for(level, asked.collect()).await?;
        found
            .into_iter()
            .map(|found| found.error.map_or(Ok(found.offset), |error| Err(error.into())))
            .collect()
    }

    /// Gathers the first `count_max` items of a list. `page` makes the request for a page's token, and `split` takes the
    /// items and the next token from its response. `endless` describes the fault of a list with too many pages.
    pub(crate) async fn all_pages<Req: Clone + Sync, Res: Send + 'static, Sent: Reply<Res>, T>(
        &self,
        endless: &'static str,
        count_max: usize,
        page: impl Fn(String) -> Req,
        send: impl Fn(Connection, Request<Req>) -> Sent + Sync,
        mut split: impl FnMut(Res) -> (Vec<T>, String),
    ) -> Result<Vec<T>, ClientError> {
        let (mut gathered, mut token) = (Vec::new(), String::new());
        for _ in 0..PAGES_MAX {
            let (items, next_token) = split(self.query(page(token), &send).await?);
            gathered.extend(items);
            if next_token.is_empty() || gathered.len() >= count_max {
                gathered.truncate(count_max);
                return Ok(gathered);
            }
            token = next_token;
        }
        Err(self.unexpected(endless))
    }

    /// Checks a state file, and makes some of its changes. Repeat the call until no step remains.
    pub async fn apply_state(
        &self,
        request: v1::ApplyStateRequest,
    ) -> Result<v1::ApplyStateResponse, ClientError> {
        self.query(request, rpc!(admin.apply_state)).await
    }

    /// Returns the cluster's state as a state file, without passwords.
    pub async fn export_state(&self) -> Result<String, ClientError> {
        Ok(self.query(v1::ExportStateRequest::default(), rpc!(admin.export_state)).await?.file)
    }

    pub(crate) fn unexpected(&self, what: &'static str) -> ClientError {
        ClientError::UnexpectedAnswer { endpoint: self.endpoint(), what }
    }
}
