//! Waits until a new consumer's position is fixed.
//!
//! A broker commits the start of a partition when it first assigns it, to whichever member. Until then, a record that the
//! application sends could end up before "the latest offset", and be skipped.

use std::time::Duration;

use mq_proto::v1::{Anchor, FetchOffsetsRequest, Subscribe, TopicPartition, offset_spec::Spec};
use tokio::time::timeout;

use crate::{client::Client, error::ClientError};

/// Gives up without an error, because a consumer may begin while a partition has no leader or a topic does not exist yet.
pub(super) async fn wait_for_position(client: &Client, subscribe: &Subscribe) {
    if subscribe.start.and_then(|start| start.spec) != Some(Spec::Anchor(Anchor::Latest.into())) {
        return;
    }
    let waiting = async {
        for topic in &subscribe.topics {
            let _ = wait_for_offsets(client, &subscribe.group, topic).await;
        }
    };
    let _ = timeout(client.options().connect_timeout, waiting).await;
}

async fn wait_for_offsets(client: &Client, group: &str, topic: &str) -> Result<(), ClientError> {
    let count = client.describe_topic(topic).await?.partition_count;
    let named =
        |partition| TopicPartition { topic: topic.to_owned(), partition, ..TopicPartition::default() };
    let partitions = Vec::from_iter((0..count).map(named));
    let request =
        FetchOffsetsRequest { group: group.to_owned(), partitions, ..FetchOffsetsRequest::default() };

    let mut pauses = client.backoff();
    while client.fetch_offsets(request.clone()).await?.len() < request.partitions.len() {
        if !pauses.wait(Duration::ZERO).await {
            break;
        }
    }
    Ok(())
}
