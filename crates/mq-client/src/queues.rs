//! The unary calls for queues: they lock and acknowledge records, and show and change queues.

use mq_proto::v1;

use crate::{admin::PAGE_SIZE, client::Client, error::ClientError};

impl Client {
    /// Locks records until they are acknowledged or their locks expire. A [`QueueConsumer`](crate::QueueConsumer) is
    /// faster, and its records come again within seconds if it dies.
    pub async fn pull(&self, request: v1::PullRequest) -> Result<Vec<v1::LockedRecords>, ClientError> {
        Ok(self.command(request, rpc!(queue.pull)).await?.locked)
    }

    /// Says what has become of locked records. Returns the acks that have failed; all others are durable.
    pub async fn acknowledge(
        &self,
        request: v1::AcknowledgeRequest,
    ) -> Result<Vec<v1::AckFailure>, ClientError> {
        // An ack does no harm twice, so it is repeated like a call that changes nothing.
        Ok(self.query(request, rpc!(queue.acknowledge)).await?.failures)
    }

    /// Lists up to `count_max` records of one partition that are not settled. `max_records` of `request` is ignored.
    pub async fn peek(
        &self,
        mut request: v1::PeekRequest,
        count_max: usize,
    ) -> Result<Vec<v1::QueuedRecord>, ClientError> {
        let mut records = Vec::new();
        while request.from_offset >= 0 && records.len() < count_max {
            request.max_records = i32::try_from(count_max - records.len()).unwrap_or(i32::MAX).min(PAGE_SIZE);
            let page = self.query(request.clone(), rpc!(queue.peek)).await?;
            if (0..=request.from_offset).contains(&page.next_offset) {
                return Err(self.unexpected("a peek that never ends"));
            }
            records.extend(page.records);
            request.from_offset = page.next_offset;
        }
        Ok(records)
    }

    /// Counts dead letters by their cause and reason.
    pub async fn count_dead_letters(
        &self,
        request: v1::CountDeadLettersRequest,
    ) -> Result<v1::CountDeadLettersResponse, ClientError> {
        self.query(request, rpc!(queue.count_dead_letters)).await
    }

    /// Settles records, whatever their state. Returns how many were not settled before.
    pub async fn cancel_records(&self, request: v1::CancelRequest) -> Result<i64, ClientError> {
        Ok(self.command(request, rpc!(queue.cancel)).await?.record_count)
    }

    /// Makes dead letters ready again, and returns their number.
    pub async fn redrive(&self, request: v1::RedriveRequest) -> Result<i64, ClientError> {
        Ok(self.command(request, rpc!(queue.redrive)).await?.record_count)
    }

    /// Ends locks without counting an attempt, and returns their number.
    pub async fn release_locks(&self, request: v1::ReleaseLocksRequest) -> Result<i64, ClientError> {
        Ok(self.command(request, rpc!(queue.release_locks)).await?.record_count)
    }

    /// Settles all records that are ready or parked, or all dead letters, and returns their number.
    pub async fn purge_queue(&self, request: v1::PurgeRequest) -> Result<i64, ClientError> {
        Ok(self.command(request, rpc!(queue.purge)).await?.record_count)
    }

    /// Lists the queues of one topic or of all, by topic and group.
    pub async fn list_queues(&self, topic: Option<&str>) -> Result<Vec<v1::Queue>, ClientError> {
        let page = |page_token| {
            let topic = topic.unwrap_or_default().to_owned();
            v1::ListQueuesRequest { page_size: PAGE_SIZE, page_token, topic }
        };
        let split = |page: v1::ListQueuesResponse| (page.queues, page.next_page_token);
        let endless = "a list of queues that never ends";
        self.all_pages(endless, usize::MAX, page, rpc!(queue.list_queues), split).await
    }

    /// Describes a queue with its configs, and the counts and consumers of each partition.
    pub async fn describe_queue(
        &self,
        topic: &str,
        group: &str,
    ) -> Result<v1::DescribeQueueResponse, ClientError> {
        let request = v1::DescribeQueueRequest { topic: topic.to_owned(), group: group.to_owned() };
        self.query(request, rpc!(queue.describe_queue)).await
    }

    /// Explains why a queue delivers nothing or loses records, and lists its recent discards.
    pub async fn explain_queue(
        &self,
        topic: &str,
        group: &str,
    ) -> Result<Vec<v1::HealthFinding>, ClientError> {
        let request = v1::ExplainQueueRequest { topic: topic.to_owned(), group: group.to_owned() };
        Ok(self.query(request, rpc!(queue.explain_queue)).await?.findings)
    }

    /// Changes configs of a queue, which is created if need be.
    pub async fn configure_queue(
        &self,
        request: v1::ConfigureQueueRequest,
    ) -> Result<v1::ConfigureQueueResponse, ClientError> {
        self.command(request, rpc!(queue.configure_queue)).await
    }

    /// Deletes a queue: what has become of each record is forgotten.
    pub async fn delete_queue(&self, topic: &str, group: &str) -> Result<(), ClientError> {
        let request = v1::DeleteQueueRequest { topic: topic.to_owned(), group: group.to_owned() };
        self.command(request, rpc!(queue.delete_queue)).await.map(drop)
    }
}
