//! Clients that fill coordinators with groups, members, metadata and offsets, by every protocol of groups.

use super::all_ports::{Load, Target};
use super::broker::{KIB, MIB};
use crate::chaos::kafka_client::Client;
use mq_kafka_wire::join_group::{self, JoinGroupRequestProtocol};
use mq_kafka_wire::offset_fetch::{self, OffsetFetchRequestGroup};
use mq_kafka_wire::{ErrorCode, consumer_group_heartbeat, share_group_heartbeat};
use mq_proto::v1;
use mq_proto::v1::consume_request::Action;
use mq_proto::v1::group_service_client::GroupServiceClient;
use tokio::task::JoinSet;
use tonic::transport::Channel;
use tonic::{Code, Status};

const COORDINATORS: u32 = 8;
const PARTITIONS: i32 = 32;
const METADATA_BYTES: u64 = 4 * KIB;
/// The size of a group's offsets.
const OFFSETS_BYTES: u64 = PARTITIONS as u64 * METADATA_BYTES;
const CLASSIC_METADATA_BYTES: u64 = MIB;
const SUBSCRIBED_TOPICS: u64 = 600;
/// As many as fit into the 16 KiB of a `subscribe`.
const GRPC_TOPICS: usize = 55;
const NAME_BYTES: usize = 249;
/// A larger group takes minutes to join, and adds no memory since the coordinator is filled anyway.
const CROWD_MAX_COUNT: u64 = 500;
const HOUR_MS: i32 = 3_600_000;

/// How many coordinators are filled at this scale.
pub(crate) fn filled_count(scale: u32) -> u32 {
    scale.min(COORDINATORS)
}

/// Names of groups that this coordinator keeps.
fn names(coordinator: u32, prefix: &str) -> impl Iterator<Item = String> {
    let names = (0..).map(move |number: u32| format!("{prefix}-{number}"));
    names.filter(move |name| {
        mq_types::partitioner::partition_for_key(name.as_bytes(), COORDINATORS).0 == coordinator
    })
}

fn first_name(prefix: &str) -> String {
    names(0, prefix).next().expect("there is no end of names")
}

fn offsets() -> Vec<v1::CommittedOffset> {
    Vec::from_iter((0..PARTITIONS).map(|partition| v1::CommittedOffset {
        topic_partition: Some(v1::TopicPartition {
            topic: "wide".to_owned(),
            partition,
            ..Default::default()
        }),
        metadata: "m".repeat(METADATA_BYTES as usize),
        ..Default::default()
    }))
}

/// A client of each protocol. Each method returns whether its request was taken, and panics unless it was refused for
/// lack of room.
struct Clients {
    grpc: GroupServiceClient<Channel>,
    kafka: Client,
    /// Topics that do not exist.
    topics: Vec<String>,
}

fn is_taken_by_grpc<T>(answer: Result<T, Status>) -> bool {
    answer.inspect_err(|refused| assert_eq!(refused.code(), Code::ResourceExhausted, "{refused}")).is_ok()
}

fn is_taken_by_kafka(code: ErrorCode) -> bool {
    assert!([ErrorCode::NONE, ErrorCode::COORDINATOR_NOT_AVAILABLE].contains(&code), "{code:?}");
    code == ErrorCode::NONE
}

impl Clients {
    async fn connect(target: &Target<'_>) -> Clients {
        Clients {
            grpc: GroupServiceClient::new(target.broker.mqd.channel().await),
            kafka: Client::connect(target.kafka).await,
            topics: Vec::from_iter((0..SUBSCRIBED_TOPICS).map(|number| format!("{number:0NAME_BYTES$}"))),
        }
    }

    async fn commit(&mut self, group: String) -> bool {
        let request = v1::CommitOffsetsRequest { group, offsets: offsets(), ..Default::default() };
        is_taken_by_grpc(self.grpc.commit_offsets(request).await)
    }

    /// Adds a static member that stays in its group without a stream.
    async fn join_by_grpc(&mut self, group: String, member: u64, topics: Vec<String>) -> Result<(), Status> {
        let subscribe = v1::Subscribe {
            group,
            topics,
            instance_id: format!("member-{member}"),
            session_timeout_ms: HOUR_MS,
            ..Default::default()
        };
        let actions = [Action::Subscribe(subscribe), Action::Leave(v1::Leave { coming_back: true })];
        let requests = actions.map(|action| v1::ConsumeRequest { action: Some(action) });
        let mut responses = self.grpc.consume(tokio_stream::iter(requests)).await?.into_inner();
        while responses.message().await?.is_some() {}
        Ok(())
    }

    async fn join_classic(&mut self, group_id: String) -> bool {
        let metadata = vec![7; CLASSIC_METADATA_BYTES as usize].into();
        let request = join_group::Request {
            group_id,
            session_timeout_ms: HOUR_MS,
            rebalance_timeout_ms: HOUR_MS,
            protocol_type: "hostile".to_owned(),
            protocols: vec![JoinGroupRequestProtocol { name: "large".to_owned(), metadata }],
            ..Default::default()
        };
        // The last version in which a member joins without asking for its id first.
        is_taken_by_kafka(self.kafka.call_in(3, &request).await.error_code)
    }

    async fn join_consumer_group(&mut self, group_id: String) -> bool {
        let request = consumer_group_heartbeat::Request {
            group_id,
            member_id: "member".to_owned(),
            rebalance_timeout_ms: HOUR_MS,
            subscribed_topic_names: Some(self.topics.clone()),
            topic_partitions: Some(Vec::new()),
            ..Default::default()
        };
        is_taken_by_kafka(self.kafka.call(&request).await.error_code)
    }

    async fn join_share_group(&mut self, group_id: String) -> bool {
        let request = share_group_heartbeat::Request {
            group_id,
            member_id: "member".to_owned(),
            subscribed_topic_names: Some(self.topics.clone()),
            ..Default::default()
        };
        is_taken_by_kafka(self.kafka.call(&request).await.error_code)
    }

    /// Creates large groups by all protocols until all are refused. Returns the groups and the bytes that were sent.
    async fn fill(&mut self, coordinator: u32) -> (usize, u64) {
        let (mut names, mut groups_count, mut sent_bytes) = (names(coordinator, "large"), 0, 0);
        let mut next = || names.next().expect("there is no end of names");
        loop {
            let taken = [
                self.commit(next()).await,
                is_taken_by_grpc(self.join_by_grpc(next(), 0, self.topics[..GRPC_TOPICS].to_vec()).await),
                self.join_classic(next()).await,
                self.join_consumer_group(next()).await,
                self.join_share_group(next()).await,
            ];
            sent_bytes += OFFSETS_BYTES + CLASSIC_METADATA_BYTES;
            sent_bytes += (2 * SUBSCRIBED_TOPICS + GRPC_TOPICS as u64) * NAME_BYTES as u64;
            assert!(groups_count > 0 || !taken.contains(&false), "an empty coordinator refuses: {taken:?}");
            match taken.into_iter().filter(|is_taken| *is_taken).count() {
                0 => return (groups_count, sent_bytes),
                count => groups_count += count,
            }
        }
    }
}

/// Commits the offsets that [`check_kept`] expects.
pub(crate) async fn commit_first_offsets(target: &Target<'_>) {
    target.broker.create_topic("wide", PARTITIONS).await;
    assert!(Clients::connect(target).await.commit(first_name("good")).await);
}

pub(crate) async fn fill_coordinators(target: &Target<'_>) -> Load {
    let mut clients = Clients::connect(target).await;
    for member in 0..=target.caps.members_max.min(CROWD_MAX_COUNT) {
        let joined = clients.join_by_grpc(first_name("crowded"), member, vec!["wide".to_owned()]).await;
        assert_eq!(joined.is_ok(), member < target.caps.members_max, "member {member}: {joined:?}");
    }
    let mut load = Load::default();
    for coordinator in 0..filled_count(target.scale) {
        let (groups_count, sent_bytes) = clients.fill(coordinator).await;
        let reached = format!("groups: coordinator {coordinator} is full with {groups_count} large groups");
        load = load.and(Load::new(&reached, sent_bytes, ()));
    }
    load
}

/// Many requests at once that each name one group again and again, until a response is cut short by the others.
pub(crate) async fn repeated_offsets(target: &Target<'_>) -> Load {
    const CONNECTIONS: u64 = 64;
    /// Few enough for the 8 MiB that a request gets while it is alone.
    const REPETITIONS: u64 = 50;
    let group = OffsetFetchRequestGroup { group_id: first_name("good"), topics: None, ..Default::default() };
    let request = offset_fetch::Request { groups: vec![group; REPETITIONS as usize], ..Default::default() };
    let mut offered_bytes = 0;
    loop {
        let mut calls = JoinSet::new();
        for _ in 0..CONNECTIONS {
            let (address, request) = (target.kafka, request.clone());
            calls.spawn(async move {
                let response = Client::connect(address).await.try_call_in(8, &request).await?;
                response.groups.last().map(|group| group.error_code)
            });
        }
        offered_bytes += CONNECTIONS * REPETITIONS * OFFSETS_BYTES;
        if calls.join_all().await.contains(&Some(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS)) {
            return Load::new("groups: responses that repeat offsets are cut short", offered_bytes, ());
        }
    }
}

/// Checks that the first offsets are still there, and that their group can commit although its coordinator is full.
pub(crate) async fn check_kept(target: &Target<'_>) {
    let (mut client, group) = (GroupServiceClient::new(target.broker.channel.clone()), first_name("good"));
    let request = v1::FetchOffsetsRequest { group: group.clone(), ..Default::default() };
    let kept = client.fetch_offsets(request).await.expect("offsets are fetched").into_inner().offsets;
    assert_eq!(kept.iter().map(|offset| offset.metadata.len() as u64).sum::<u64>(), OFFSETS_BYTES);
    let request = v1::CommitOffsetsRequest { group, offsets: kept, ..Default::default() };
    client.commit_offsets(request).await.expect("a group that has its offsets can commit");
}
