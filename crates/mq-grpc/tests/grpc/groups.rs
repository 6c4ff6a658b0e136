//! The unary calls of groups, on one broker and on three.

use crate::consume::{join, subscribe};
use crate::running::{
    Connected, at_anchor, at_offset, at_time, partition_of, reason, start, start_three, start_with, within,
};
use futures::future::select_all;
use mq_proto::v1;
use mq_proto::v1::group_service_client::GroupServiceClient;
use mq_testkit::{eventually, require};
use std::time::Duration;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status};

fn groups(running: &Connected) -> GroupServiceClient<Channel> {
    GroupServiceClient::new(running.channel())
}

/// Repeats a call while leaders change, as any client does.
async fn retried<T>(call: impl AsyncFn() -> Result<tonic::Response<T>, Status>) -> Result<T, Status> {
    eventually(async || match call().await {
        Err(status) if ["NO_LEADER", "OUTCOME_UNKNOWN"].contains(&reason(&status)) => Err(status.to_string()),
        outcome => Ok(outcome.map(tonic::Response::into_inner)),
    })
    .await
}

fn commit_of(group: &str, partition: i32, next_offset: i64) -> v1::CommitOffsetsRequest {
    let offset = v1::CommittedOffset {
        topic_partition: Some(partition_of("t", partition)),
        next_offset,
        ..Default::default()
    };
    v1::CommitOffsetsRequest { group: group.into(), offsets: vec![offset], ..Default::default() }
}

async fn commit(running: &Connected, request: v1::CommitOffsetsRequest) -> Result<(), Status> {
    retried(async || groups(running).commit_offsets(request.clone()).await).await.map(drop)
}

async fn committed(running: &Connected) -> Vec<i64> {
    let request = v1::FetchOffsetsRequest { group: "g".into(), ..Default::default() };
    let found =
        retried(async || groups(running).fetch_offsets(request.clone()).await).await.expect("answered");
    found.offsets.iter().map(|offset| offset.next_offset).collect()
}

async fn describe(running: &Connected) -> Result<v1::DescribeGroupResponse, Status> {
    retried(async || groups(running).describe_group(v1::DescribeGroupRequest { group: "g".into() }).await)
        .await
}

async fn explain(running: &Connected) -> Vec<String> {
    let request = v1::ExplainRequest { subject: Some(v1::explain_request::Subject::Group("g".into())) };
    let findings = running.cluster().explain(request).await.expect("answered").into_inner().findings;
    findings.iter().map(|finding| format!("{} {}", finding.code, finding.subject)).collect()
}

/// Waits until the members of "g", in the order of their ids, have been assigned so many partitions.
async fn await_assignments(running: &Connected, counts: &[usize]) -> Vec<v1::GroupMember> {
    eventually(async || {
        let mut members = describe(running).await.map_err(|status| status.to_string())?.members;
        members.sort_by(|one, other| one.member_id.cmp(&other.member_id));
        let assigned = members.iter().map(|it| it.assignment.as_ref().map_or(0, |it| it.partitions.len()));
        require(assigned.eq(counts.iter().copied()), "the group is rebalancing").map(|()| members)
    })
    .await
}

#[tokio::test]
async fn looking_at_groups_creates_no_coordinators_and_pages_list_those_of_all_coordinators_once() {
    let running = start().await;
    running.create("t", 1).await;
    let mut page = v1::ListGroupsRequest { page_size: 2, name_pattern: "[^c]".into(), ..Default::default() };
    assert_eq!(groups(&running).list_groups(page.clone()).await.unwrap().into_inner().groups, []);
    assert_eq!(reason(&describe(&running).await.unwrap_err()), "UNKNOWN_GROUP");
    assert_eq!(reason(&commit(&running, commit_of("", 0, 0)).await.unwrap_err()), "INVALID_REQUEST");
    assert_eq!(running.anonymous().image().coordinators().count(), 0);
    for name in 'a'..='t' {
        commit(&running, commit_of(&name.to_string(), 0, 0)).await.unwrap();
    }
    let mut pages = Vec::new();
    while pages.is_empty() || !page.page_token.is_empty() {
        let listed = groups(&running).list_groups(page.clone()).await.unwrap().into_inner();
        pages.push(String::from_iter(listed.groups.into_iter().map(|summary| summary.group)));
        page.page_token = listed.next_page_token;
    }
    assert_eq!(pages.join(" "), "ab d ef gh ij kl mn op qr st");
    running.stop().await;
}

#[tokio::test]
async fn a_group_without_members_has_a_lag_and_offsets_outside_the_log_are_shown() {
    let running = start().await;
    running.create("t", 5).await;
    for partition in 0..5 {
        running.append("t", partition, &["a", "b", "c"]).await;
    }
    for (partition, offset) in (0..).zip([1, 2, 3, 4]) {
        commit(&running, commit_of("g", partition, offset)).await.unwrap();
    }
    running.delete_records("t", 2).await;
    let lags = describe(&running).await.unwrap().partitions;
    let shown =
        lags.iter().map(|lag| (lag.committed_offset, lag.lag_records, lag.lag_ms.signum(), lag.out_of_range));
    assert_eq!(
        Vec::from_iter(shown),
        [(1, 1, 1, true), (2, 1, 1, false), (3, 0, 0, false), (4, -1, -1, true), (-1, 3, 1, false)]
    );
    assert_eq!(
        explain(&running).await,
        ["OFFSET_OUT_OF_RANGE t/0", "OFFSET_OUT_OF_RANGE t/3", "NO_MEMBERS group"]
    );
    for (partition, offset, refused) in [(0, -1, "INVALID_REQUEST"), (5, 0, "UNKNOWN_PARTITION")] {
        assert_eq!(reason(&commit(&running, commit_of("g", partition, offset)).await.unwrap_err()), refused);
    }
    assert_eq!(committed(&running).await, [1, 2, 3, 4]);
    running.delete("t").await;
    running.create("t", 5).await;
    assert_eq!(committed(&running).await, [0; 0], "a topic that is created again has no offsets");
    running.stop().await;
}

async fn seek_to(running: &Connected, offset: i64, validate_only: bool) -> v1::SeekGroupResponse {
    let target = v1::PartitionOffsetSpec {
        topic_partition: Some(partition_of("t", 0)),
        spec: Some(at_offset(offset)),
    };
    let request = v1::SeekGroupRequest { group: "g".into(), partitions: vec![target], validate_only };
    retried(async || groups(running).seek_group(request.clone()).await)
        .await
        .expect("the offset is in the log")
}

#[tokio::test]
async fn an_undo_and_a_deletion_apply_only_to_the_version_of_the_offsets_that_they_name() {
    let running = start().await;
    running.create("t", 1).await;
    running.append("t", 0, &["a", "b", "c"]).await;
    let undo = async |version: &str| {
        let request =
            v1::UndoSeekRequest { group: "g".into(), offsets_version: version.into(), validate_only: false };
        groups(&running).undo_seek(request).await.map(drop)
    };
    let delete = async |version: &str| {
        let request = v1::DeleteGroupRequest {
            group: "g".into(),
            offsets_version: version.into(),
            validate_only: false,
        };
        groups(&running).delete_group(request).await.map(drop)
    };
    let assert_refused = async |version: &str| {
        for refusal in [undo(version).await.unwrap_err(), delete(version).await.unwrap_err()] {
            assert!(refusal.message().contains("have changed since they were shown"), "{refusal}");
        }
    };
    let version = async || describe(&running).await.unwrap().offsets_version;

    let first = seek_to(&running, 1, false).await.offsets_version;
    assert_eq!(version().await, first);
    let second = seek_to(&running, 2, false).await.offsets_version;
    assert_refused(&first).await;
    commit(&running, commit_of("g", 0, 3)).await.unwrap();
    assert_refused(&second).await;
    assert_eq!(committed(&running).await, [3]);

    let third = version().await;
    undo(&third).await.unwrap();
    assert_refused(&third).await;
    assert_eq!(committed(&running).await, [1]);

    delete(&version().await).await.unwrap();
    seek_to(&running, 2, false).await;
    assert_refused(&first).await;
    running.stop().await;
}

#[tokio::test]
async fn a_seek_counts_the_stored_records_that_it_skips_and_is_no_sign_of_a_consumer() {
    let running = start().await;
    running.create("t", 1).await;
    running.append("t", 0, &["a", "b", "c", "d", "e"]).await;
    running.delete_records("t", 1).await;
    let finding = async || {
        let request = v1::ExplainRequest { subject: Some(v1::explain_request::Subject::Group("g".into())) };
        running.cluster().explain(request).await.unwrap().into_inner().findings.pop().unwrap().message
    };

    assert_eq!(seek_to(&running, 5, false).await.changes[0].skipped_count, Some(4), "nothing was committed");
    assert!(finding().await.starts_with("no consumer is running"));
    assert_eq!(seek_to(&running, 3, true).await.changes[0].skipped_count, Some(-2));
    let undo = v1::UndoSeekRequest { group: "g".into(), validate_only: true, ..Default::default() };
    assert_eq!(
        groups(&running).undo_seek(undo).await.unwrap().into_inner().changes[0].skipped_count,
        Some(-4)
    );

    eventually(async || {
        commit(&running, commit_of("g", 0, 0)).await.unwrap();
        require(
            finding().await.starts_with("a client commits offsets"),
            "the commit has the time of the seek",
        )
    })
    .await;
    assert_eq!(seek_to(&running, 5, true).await.changes[0].skipped_count, Some(4), "offset 0 is trimmed");
    running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_broker_serves_a_group_and_says_what_is_unknown_when_others_stop() {
    let mut brokers = start_three().await;
    let topic = v1::CreateTopicRequest {
        topic: "t".into(),
        partition_count: 3,
        replication_factor: 1,
        ..Default::default()
    };
    brokers[0].admin().create_topic(topic).await.unwrap();
    assert_eq!(reason(&describe(&brokers[1]).await.unwrap_err()), "UNKNOWN_GROUP");
    for partition in 0..3 {
        brokers[0].append("t", partition, &["a", "b"]).await;
    }
    let seek = async |last| {
        let specs = (0..).zip([at_time(1), at_anchor(v1::Anchor::Earliest), at_offset(last)]);
        let partitions = specs.map(|(number, spec)| v1::PartitionOffsetSpec {
            topic_partition: Some(partition_of("t", number)),
            spec: Some(spec),
        });
        let mut request = Request::new(v1::SeekGroupRequest {
            group: "g".into(),
            partitions: partitions.collect(),
            validate_only: false,
        });
        request.metadata_mut().insert("mq-no-forward", 1.into());
        groups(&brokers[1]).seek_group(request).await
    };
    assert_eq!(reason(&seek(3).await.unwrap_err()), "OFFSET_OUT_OF_RANGE");
    retried(async || seek(1).await).await.unwrap();
    assert_eq!(committed(&brokers[2]).await, [0, 0, 1]);

    let member = |id: &str| v1::Subscribe { member_id: id.into(), ..subscribe() };
    let _first = join(&brokers[0], member("a")).await;
    let member_epoch = await_assignments(&brokers[0], &[3]).await[0].member_epoch;
    assert_eq!(reason(&seek(1).await.unwrap_err()), "GROUP_NOT_EMPTY");
    for (partition, broker) in (0..).zip(&brokers) {
        let request =
            v1::CommitOffsetsRequest { member_id: "a".into(), member_epoch, ..commit_of("g", partition, 1) };
        commit(broker, request).await.unwrap();
    }
    let _second = join(&brokers[1], member("b")).await;
    await_assignments(&brokers[2], &[2, 1]).await;

    let before = describe(&brokers[0]).await.unwrap();
    brokers.remove(before.coordinator_id as usize - 1).stop().await;
    let after = describe(&brokers[0]).await.unwrap();
    let holders = |group: &v1::DescribeGroupResponse| {
        Vec::from_iter(group.partitions.iter().map(|lag| lag.member_id.clone()))
    };
    assert_eq!(holders(&after), holders(&before));
    let mut lags = Vec::from_iter(after.partitions.iter().map(|lag| (lag.lag_records, lag.lag_ms.signum())));
    lags.sort_unstable();
    assert_eq!(lags, [(-1, -1), (1, 1), (1, 1)]);
    assert!(explain(&brokers[1]).await[0].starts_with("PARTITION_UNAVAILABLE t/"));

    brokers.remove(0).stop().await;
    assert_eq!(explain(&brokers[0]).await[0], "COORDINATOR_UNAVAILABLE group");
    brokers.remove(0).stop().await;
}

/// Makes a call, and does not receive its response.
async fn unread(
    channel: &Channel,
    method: &str,
    message: impl prost::Message + 'static,
) -> tonic::Streaming<()> {
    let mut client = tonic::client::Grpc::new(channel.clone());
    client.ready().await.expect("the server accepts");
    let path = format!("/mq.v1.GroupService/{method}").parse().expect("a path");
    let begun = client.server_streaming(Request::new(message), path, tonic_prost::ProstCodec::default());
    within(begun).await.expect("it is answered").into_inner()
}

#[tokio::test]
async fn large_requests_and_responses_take_memory_and_small_commits_wait_for_none() {
    // A list needs all of this budget, so it waits while any response is charged.
    let limits =
        mq_port::Limits { request_bytes_max: 256 << 10, responses_bytes_max: 0, ..Default::default() };
    let (running, topic) = (start_with(limits).await, "t".repeat(240));
    running.create(&topic, 40).await;
    running.create("t", 1).await;
    let seek = |group: &str| {
        let partitions = (0..40).map(|number| v1::PartitionOffsetSpec {
            topic_partition: Some(partition_of(&topic, number)),
            spec: Some(at_offset(0)),
        });
        v1::SeekGroupRequest { group: group.into(), partitions: partitions.collect(), validate_only: false }
    };
    let endpoint = Endpoint::from_shared(running.url.clone()).unwrap().initial_stream_window_size(1_024);
    let channel = endpoint.connect().await.unwrap();
    let client = || GroupServiceClient::new(channel.clone());
    let list = async |bytes| {
        client()
            .list_groups(v1::ListGroupsRequest { page_token: "g".repeat(bytes), ..Default::default() })
            .await
    };

    let response = unread(&channel, "SeekGroup", seek("g")).await;
    assert!(tokio::time::timeout(Duration::from_millis(300), list(0)).await.is_err());
    drop(response);
    within(list(0)).await.unwrap();

    let _response = unread(&channel, "SeekGroup", seek("h")).await;
    let (first, _, _waiting) = within(select_all((0..160).map(|_| Box::pin(list(300 << 10))))).await;
    let refusal = first.unwrap_err();
    assert!(refusal.message().contains("134217728 bytes of requests of groups"), "{refusal}");
    within(client().commit_offsets(commit_of("g", 0, 0))).await.unwrap();
}
