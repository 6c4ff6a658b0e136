//! What a client can enlarge in a consumer group: the pattern of a subscription, and the history of the offsets.

use super::{CONSTANT, LINEAR, Size, compare};
use crate::TOPIC;
use anyhow::{Result, ensure};
use mq_benches::bench::Run;
use mq_benches::client::connect;
use mq_benches::cluster::Cluster;
use mq_benches::report::Entry;
use mq_proto::v1;
use mq_proto::v1::group_service_client::GroupServiceClient;

/// How many steps a coordinator keeps for each partition.
const STEPS_PER_PARTITION: usize = 100;
const PAGE_STEPS: usize = 100;

pub(super) fn pattern(run: &Run, cluster: &mut Cluster, entry: &mut Entry) -> Result<()> {
    let size = Size { usual: 50, unit: "bytes of a pattern", target: LINEAR };
    cluster.create_topic(TOPIC, 1)?;
    let (runtime, broker) = (&cluster.runtime, &cluster.brokers[0]);
    compare(run, broker, entry, &size, |size_bytes| {
        let mut client = GroupServiceClient::new(runtime.block_on(connect(broker.grpc))?);
        let topic_pattern = "[ab]*c[ab]".repeat(size_bytes / 10);
        let join = v1::GroupHeartbeatRequest {
            group: size_bytes.to_string(),
            member_id: "member".to_owned(),
            subscription: Some(v1::Subscription { topic_pattern, ..Default::default() }),
            ..Default::default()
        };
        Ok(move || {
            let member_epoch =
                runtime.block_on(client.group_heartbeat(join.clone()))?.into_inner().member_epoch;
            let leave = v1::GroupHeartbeatRequest {
                member_epoch,
                subscription: None,
                leave: Some(Default::default()),
                ..join.clone()
            };
            runtime.block_on(client.group_heartbeat(leave))?;
            anyhow::Ok(1)
        })
    })
}

pub(super) fn history(run: &Run, cluster: &mut Cluster, entry: &mut Entry) -> Result<()> {
    let size = Size { usual: 1_000, unit: "steps in the group", target: CONSTANT };
    cluster.create_topic(TOPIC, (10 * size.usual / STEPS_PER_PARTITION).try_into()?)?;
    let (runtime, broker) = (&cluster.runtime, &cluster.brokers[0]);
    compare(run, broker, entry, &size, |steps_count| {
        let mut client = GroupServiceClient::new(runtime.block_on(connect(broker.grpc))?);
        let group = steps_count.to_string();
        // Commits that go backwards are never merged into one step.
        for offset in (0..STEPS_PER_PARTITION).rev() {
            runtime.block_on(client.commit_offsets(commit(
                &group,
                steps_count / STEPS_PER_PARTITION,
                offset,
            )))?;
        }
        let page = v1::ListGroupHistoryRequest { group, page_size: PAGE_STEPS as i32, ..Default::default() };
        Ok(move || {
            let changes = runtime.block_on(client.list_group_history(page.clone()))?.into_inner().changes;
            ensure!(changes.len() == PAGE_STEPS, "a page has {} steps", changes.len());
            anyhow::Ok(1)
        })
    })
}

fn commit(group: &str, partitions_count: usize, offset: usize) -> v1::CommitOffsetsRequest {
    let offsets = (0..partitions_count as i32).map(|partition| v1::CommittedOffset {
        topic_partition: Some(v1::TopicPartition {
            topic: TOPIC.to_owned(),
            partition,
            ..Default::default()
        }),
        next_offset: offset as i64,
        ..Default::default()
    });
    v1::CommitOffsetsRequest { group: group.to_owned(), offsets: offsets.collect(), ..Default::default() }
}
