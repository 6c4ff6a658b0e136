//! Waits until a new consumer's position is fixed.
//!
//! A broker commits the start of a partition when it first assigns it, to whichever member. Until then, a record that the
//! application sends could end up before "the latest offset", and be skipped.

use std::time::Duration;

use mq_proto::v1::{ErrorReason, FetchOffsetsRequest, TopicPartition};

use crate::{
    client::{Client, Retries},
    error::{ClientError, Failure},
};

/// Fails if the group still lacks an offset after the request timeout, because the consumer could then skip records.
pub(super) async fn wait_for_position(
    client: &Client,
    group: &str,
    topics: &[String],
) -> Result<(), ClientError> {
    let mut pauses = client.backoff();
    for topic in topics {
        match wait_for_offsets(client, group, topic, &mut pauses).await {
            // A topic that is created after the group has subscribed is read from its beginning.
            Err(error) if error.reason() == ErrorReason::UnknownTopic => {}
            waited => waited?,
        }
    }
    Ok(())
}

async fn wait_for_offsets(
    client: &Client,
    group: &str,
    topic: &str,
    pauses: &mut Retries,
) -> Result<(), ClientError> {
    let count = client.describe_topic(topic).await?.partition_count;
    let named =
        |partition| TopicPartition { topic: topic.to_owned(), partition, ..TopicPartition::default() };
    let partitions = Vec::from_iter((0..count).map(named));
    let request =
        FetchOffsetsRequest { group: group.to_owned(), partitions, ..FetchOffsetsRequest::default() };

    while client.fetch_offsets(request.clone()).await?.len() < request.partitions.len() {
        if !pauses.wait(Duration::ZERO).await {
            let message = format!(
                "the group has no position in some partitions of {topic}; check that they have leaders"
            );
            let failure =
                Failure { reason: ErrorReason::NoLeader, message, retriable: true, ..Failure::default() };
            return Err(ClientError::Refused(Box::new(failure)));
        }
    }
    Ok(())
}
