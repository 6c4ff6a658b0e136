//! What a client can enlarge about consumer groups: a pattern, the history of the offsets, the members, and filters.

use super::{CONSTANT, LINEAR, Size, compare};
use crate::TOPIC;
use anyhow::{Result, ensure};
use bytes::BufMut;
use mq_benches::bench::Run;
use mq_benches::client::connect;
use mq_benches::cluster::{Cluster, WAIT_LIMIT};
use mq_benches::report::Entry;
use mq_proto::v1;
use mq_proto::v1::consume_request::Action;
use mq_proto::v1::group_service_client::GroupServiceClient;
use std::io::{Read, Write};
use std::net::TcpStream;
use tonic::transport::Channel;

/// How many steps a coordinator keeps for each partition.
const STEPS_PER_PARTITION: usize = 100;
const PAGE_STEPS: usize = 100;
/// Members send no heartbeats, and must last until they are removed.
const SESSION_TIMEOUT_MS: i32 = 600_000;

/// A static member keeps its place after this, and any other member is gone.
async fn join_and_leave(client: &mut GroupServiceClient<Channel>, subscribe: v1::Subscribe) -> Result<()> {
    let leave = v1::Leave { coming_back: !subscribe.instance_id.is_empty() };
    let actions = [Action::Subscribe(subscribe), Action::Leave(leave)];
    let requests = actions.map(|action| v1::ConsumeRequest { action: Some(action) });
    let mut responses = client.consume(tokio_stream::iter(requests)).await?.into_inner();
    while responses.message().await?.is_some() {}
    Ok(())
}

pub(super) fn pattern(run: &Run, cluster: &mut Cluster, entry: &mut Entry) -> Result<()> {
    let size = Size { usual: 50, unit: "bytes of a pattern", target: LINEAR };
    cluster.create_topic(TOPIC, 1)?;
    let (runtime, broker) = (&cluster.runtime, &cluster.brokers[0]);
    compare(run, broker, entry, &size, |size_bytes| {
        let mut client = GroupServiceClient::new(runtime.block_on(connect(broker.grpc))?);
        let topic_pattern = "[ab]*c[ab]".repeat(size_bytes / 10);
        let subscribe = v1::Subscribe { group: size_bytes.to_string(), topic_pattern, ..Default::default() };
        Ok(move || {
            runtime.block_on(join_and_leave(&mut client, subscribe.clone()))?;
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

pub(super) fn members(run: &Run, cluster: &mut Cluster, entry: &mut Entry) -> Result<()> {
    let size = Size { usual: 100, unit: "members", target: LINEAR };
    cluster.create_topic(TOPIC, 1)?;
    let (runtime, broker) = (&cluster.runtime, &cluster.brokers[0]);
    compare(run, broker, entry, &size, |count| {
        let mut client = GroupServiceClient::new(runtime.block_on(connect(broker.grpc))?);
        Ok(move || {
            let ids = (0..count).map(|number| (count.to_string(), number.to_string()));
            for (group, member_id) in ids.clone() {
                let subscribe = v1::Subscribe {
                    group,
                    topics: vec![TOPIC.to_owned()],
                    instance_id: member_id.clone(),
                    member_id,
                    session_timeout_ms: SESSION_TIMEOUT_MS,
                    ..Default::default()
                };
                runtime.block_on(join_and_leave(&mut client, subscribe))?;
            }
            for (group, member_id) in ids {
                let remove = v1::RemoveMemberRequest { group, member_id, validate_only: false };
                runtime.block_on(client.remove_member(remove))?;
            }
            anyhow::Ok(1)
        })
    })
}

/// Both sizes list the same groups, so a request costs their sum with the filters, or else their product.
pub(super) fn filters(run: &Run, cluster: &mut Cluster, entry: &mut Entry) -> Result<()> {
    let size = Size { usual: 200, unit: "filters for 2,000 groups", target: CONSTANT };
    let address = cluster.brokers[0].restart_with_kafka()?;
    cluster.create_topic(TOPIC, 1)?;
    let (runtime, broker) = (&cluster.runtime, &cluster.brokers[0]);
    let mut client = GroupServiceClient::new(runtime.block_on(connect(broker.grpc))?);
    for group in 0..10 * size.usual {
        runtime.block_on(client.commit_offsets(commit(&group.to_string(), 1, 0)))?;
    }
    compare(run, broker, entry, &size, |count| {
        let (mut socket, request) = (TcpStream::connect(address)?, list_groups_request(count));
        socket.set_read_timeout(Some(WAIT_LIMIT))?;
        Ok(move || {
            socket.write_all(&request)?;
            let mut response = [0; 17];
            socket.read_exact(&mut response)?;
            ensure!(response[13..] == [0, 0, 1, 0], "expected no error and no group, got {response:?}");
            anyhow::Ok(1)
        })
    })
}

/// Version 4 of ListGroups, with so many states that no group has.
fn list_groups_request(filters_count: usize) -> Vec<u8> {
    // The key, the version, a correlation id, an empty client id, and no tagged fields.
    let mut request = vec![0, 16, 0, 4, 0, 0, 0, 0, 0, 0, 0];
    let count = filters_count + 1;
    request.put_slice(&[count as u8 | 0x80, (count >> 7) as u8]);
    request.put_slice(&b"\x06Other".repeat(filters_count));
    request.put_u8(0);
    [(request.len() as u32).to_be_bytes().to_vec(), request].concat()
}

pub(super) fn commit(group: &str, partitions_count: usize, offset: usize) -> v1::CommitOffsetsRequest {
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
