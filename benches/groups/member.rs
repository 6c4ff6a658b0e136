//! A thin client of the `Consume` stream, which commits all that it gets.

use anyhow::{Context, Result};
use mq_proto::v1;
use mq_proto::v1::consume_request::Action;
use mq_proto::v1::consume_response::Event;
use mq_proto::v1::group_service_client::GroupServiceClient;
use tokio::sync::mpsc;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;
use tonic::transport::Channel;

const REQUESTS_WAITING_MAX: usize = 64;

/// A member on a stream. Dropping it ends the stream without leaving the group, as the death of a client does.
pub(crate) struct Member {
    requests: mpsc::Sender<Action>,
    responses: Streaming<v1::ConsumeResponse>,
}

impl Member {
    pub(crate) async fn join(channel: Channel, subscribe: v1::Subscribe) -> Result<Member> {
        let (requests, actions) = mpsc::channel(REQUESTS_WAITING_MAX);
        requests.send(Action::Subscribe(subscribe)).await?;
        // The stream of requests never ends, since its end would be taken for leaving.
        let actions = ReceiverStream::new(actions).chain(tokio_stream::pending());
        let stream = actions.map(|action| v1::ConsumeRequest { action: Some(action) });
        let responses = GroupServiceClient::new(channel).consume(stream).await?.into_inner();
        Ok(Member { requests, responses })
    }

    pub(crate) async fn next(&mut self) -> Result<Event> {
        let response = self.responses.message().await?.context("the broker has ended the stream")?;
        let event = response.event.context("a response has no known event")?;
        if let Event::Fetched(v1::FetchedPartition { error: None, topic_partition, next_offset, .. }) = &event
        {
            self.commit(topic_partition.clone(), *next_offset).await?;
        }
        Ok(event)
    }

    pub(crate) async fn commit(
        &mut self,
        topic_partition: Option<v1::TopicPartition>,
        next_offset: i64,
    ) -> Result<()> {
        let offsets = vec![v1::CommittedOffset { topic_partition, next_offset, ..Default::default() }];
        Ok(self.requests.send(Action::Commit(v1::CommitOffsets { offsets, correlation_id: 0 })).await?)
    }
}
