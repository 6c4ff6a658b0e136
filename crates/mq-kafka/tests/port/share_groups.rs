//! Share groups: their members, sessions, records and offsets.

use crate::client::{Client, batch, builder};
use crate::logins::{READ, allow_on, start_secured};
use crate::running::{KafkaPort, start};
use bytes::Bytes;
use mq_broker::QueueDefaults;
use mq_kafka_wire::incremental_alter_configs::{AlterConfigsResource, AlterableConfig};
use mq_kafka_wire::share_acknowledge::{AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch};
use mq_kafka_wire::{
    ErrorCode, Uuid, alter_share_group_offsets as alter, consumer_group_heartbeat, delete_groups,
    delete_share_group_offsets as delete, describe_configs, describe_share_group_offsets as describe,
    incremental_alter_configs, list_groups, share_acknowledge, share_fetch, share_group_describe,
    share_group_heartbeat,
};
use mq_testkit::Running;
use mq_types::Compression;
use mq_types::batch::{BatchBuilder, NewRecord, Record, next_batch};
use std::time::{Duration, Instant};

const GROUP: &str = "workers";
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;
const RENEW: i8 = 4;

/// A member of `GROUP` that reads partition 0 of "orders".
struct Member {
    client: Client,
    id: String,
    topic_id: Uuid,
    epoch: i32,
}

impl Member {
    async fn join(running: &Running, id: &str) -> Member {
        let (client, topic_id) = (running.connect().await, running.topic_id("orders"));
        let mut member = Member { client, id: id.to_owned(), topic_id, epoch: 0 };
        let joined = member.heartbeat(0, Some(&["orders", "later"])).await;
        assert_eq!(assigned(&joined), [(topic_id, vec![0, 1])], "{joined:?}");
        member
    }

    async fn heartbeat(
        &mut self,
        member_epoch: i32,
        topics: Option<&[&str]>,
    ) -> share_group_heartbeat::Response {
        let request = share_group_heartbeat::Request {
            group_id: GROUP.to_owned(),
            member_id: self.id.clone(),
            member_epoch,
            rack_id: None,
            subscribed_topic_names: topics.map(|topics| topics.iter().map(|it| (*it).to_owned()).collect()),
        };
        self.client.call(&request).await
    }

    /// The partition, with acks of these types from this offset on.
    fn topics(&self, first_offset: i64, types: &[i8]) -> Vec<AcknowledgeTopic> {
        let last_offset = first_offset + types.len() as i64 - 1;
        let batch = AcknowledgementBatch { first_offset, last_offset, acknowledge_types: types.to_vec() };
        let acknowledgement_batches = if types.is_empty() { Vec::new() } else { vec![batch] };
        let partitions = vec![AcknowledgePartition { partition_index: 0, acknowledgement_batches }];
        vec![AcknowledgeTopic { topic_id: self.topic_id, partitions }]
    }

    fn next_fetch(&mut self, max_records: i32, max_wait_ms: i32) -> share_fetch::Request {
        self.epoch += 1;
        share_fetch::Request {
            group_id: Some(GROUP.to_owned()),
            member_id: Some(self.id.clone()),
            share_session_epoch: self.epoch - 1,
            max_wait_ms,
            max_records,
            topics: if self.epoch == 1 { self.topics(0, &[]) } else { Vec::new() },
            ..Default::default()
        }
    }

    /// Fetches until it has so many records. Returns their offsets with their delivery counts.
    async fn take(&mut self, count: usize) -> Vec<(u64, i16)> {
        let mut taken = Vec::new();
        while taken.len() < count {
            let request = self.next_fetch((count - taken.len()) as i32, 10_000);
            let records = records(&self.client.call(&request).await);
            assert!(!records.is_empty(), "only {taken:?} have come");
            taken.extend(records.iter().map(|(record, count)| (record.offset.0, *count)));
        }
        taken
    }

    async fn gets_nothing(&mut self) -> bool {
        let request = self.next_fetch(100, 100);
        records(&self.client.call(&request).await).is_empty()
    }

    async fn acknowledge(&mut self, first_offset: i64, types: &[i8]) -> ErrorCode {
        self.epoch += 1;
        self.acknowledge_in(self.epoch - 1, self.topics(first_offset, types)).await
    }

    async fn acknowledge_in(&mut self, share_session_epoch: i32, topics: Vec<AcknowledgeTopic>) -> ErrorCode {
        let (group_id, member_id) = (Some(GROUP.to_owned()), Some(self.id.clone()));
        let request = share_acknowledge::Request {
            group_id,
            member_id,
            share_session_epoch,
            topics,
            ..Default::default()
        };
        let response = self.client.call(&request).await;
        response.responses.first().map_or(response.error_code, |topic| topic.partitions[0].error_code)
    }
}

fn assigned(response: &share_group_heartbeat::Response) -> Vec<(Uuid, Vec<i32>)> {
    let topics = response.assignment.iter().flat_map(|assignment| &assignment.topic_partitions);
    topics.map(|topic| (topic.topic_id, topic.partitions.clone())).collect()
}

/// The records with their delivery counts. They must be exactly those that are acquired.
fn records(response: &share_fetch::Response) -> Vec<(Record, i16)> {
    assert_eq!(response.error_code, ErrorCode::NONE, "{response:?}");
    let Some(data) = response.responses.first().map(|topic| &topic.partitions[0]) else { return Vec::new() };
    assert_eq!(
        (data.error_code, data.acknowledge_error_code),
        (ErrorCode::NONE, ErrorCode::NONE),
        "{data:?}"
    );
    let (mut bytes, mut records) = (Bytes::from(data.records.0.concat()), Vec::new());
    while let Some(batch) = next_batch(&mut bytes).expect("batches are whole") {
        assert!(batch.checksum_matches());
        records.extend(batch.records(1 << 20).expect("it is not compressed").map(|it| it.expect("a record")));
    }
    let acquired = data
        .acquired_records
        .iter()
        .flat_map(|it| (it.first_offset..=it.last_offset).map(|at| (at, it.delivery_count)));
    let (offsets, counts): (Vec<_>, Vec<_>) = acquired.unzip();
    assert_eq!(offsets, Vec::from_iter(records.iter().map(|record| record.offset.0 as i64)));
    records.into_iter().zip(counts).collect()
}

async fn produce(running: &Running, count: usize) {
    running.connect().await.produce(0, &builder(b"job", &vec![1; count]).finish(Compression::Lz4)).await;
}

async fn configure(client: &mut Client, name: &str, value: Option<&str>) -> ErrorCode {
    let config = AlterableConfig {
        name: name.to_owned(),
        config_operation: value.is_none().into(),
        value: value.map(str::to_owned),
    };
    let resource =
        AlterConfigsResource { resource_type: 32, resource_name: GROUP.to_owned(), configs: vec![config] };
    let request = incremental_alter_configs::Request { resources: vec![resource], validate_only: false };
    client.call(&request).await.responses[0].error_code
}

/// A broker whose group begins at the earliest offset, with so many records.
async fn start_with(count: usize) -> Running {
    let running = start().await;
    let set = configure(&mut running.connect().await, "share.auto.offset.reset", Some("earliest")).await;
    assert_eq!(set, ErrorCode::NONE);
    produce(&running, count).await;
    running
}

/// The start offset and the lag of partition 0.
async fn position(client: &mut Client) -> (i64, i64) {
    let topics = Some(vec![describe::RequestTopic { topic_name: "orders".to_owned(), partitions: vec![0] }]);
    let request =
        describe::Request { groups: vec![describe::RequestGroup { group_id: GROUP.to_owned(), topics }] };
    let partition = client.call(&request).await.groups.remove(0).topics.remove(0).partitions.remove(0);
    assert_eq!(partition.error_code, ErrorCode::NONE, "{partition:?}");
    (partition.start_offset, partition.lag)
}

/// The type and the state of each group.
async fn listed(client: &mut Client) -> Vec<String> {
    let groups = client.call(&list_groups::Request::default()).await.groups;
    groups.iter().map(|it| format!("{} {} {}", it.group_id, it.group_type, it.group_state)).collect()
}

#[tokio::test]
async fn members_share_the_records_of_a_partition_and_only_released_ones_come_again() {
    let running = start_with(6).await;
    let (mut one, mut other) = (Member::join(&running, "one").await, Member::join(&running, "other").await);
    assert_eq!(one.take(4).await, [(0, 1), (1, 1), (2, 1), (3, 1)]);
    assert_eq!(other.take(1).await, [(4, 1)]);
    assert_eq!(other.acknowledge(0, &[ACCEPT]).await, ErrorCode::INVALID_RECORD_STATE);
    assert_eq!(one.acknowledge(0, &[ACCEPT, RELEASE, REJECT, RENEW]).await, ErrorCode::NONE);
    assert_eq!(one.acknowledge(0, &[ACCEPT]).await, ErrorCode::INVALID_RECORD_STATE, "it is settled");
    assert_eq!(other.take(2).await, [(1, 2), (5, 1)]);
    assert_eq!(position(&mut one.client).await, (1, 4));

    let request =
        share_fetch::Request { topics: other.topics(4, &[ACCEPT, ACCEPT]), ..other.next_fetch(10, 0) };
    let response = other.client.call_in(1, &request).await;
    assert_eq!(
        (response.responses.len(), records(&response).len()),
        (1, 0),
        "acks are answered without records"
    );
    assert_eq!(
        (response.acquisition_lock_timeout_ms, other.acknowledge(1, &[ACCEPT]).await),
        (30_000, ErrorCode::NONE)
    );
    assert_eq!(one.acknowledge(3, &[ACCEPT]).await, ErrorCode::NONE, "a renewed record is still held");
    assert_eq!(position(&mut one.client).await, (6, 0));
}

#[tokio::test]
async fn a_new_group_begins_at_the_end_and_a_waiting_fetch_gets_records_as_they_were_written() {
    let running = start().await;
    let mut producer = running.connect().await;
    producer.produce(0, &batch(b"before")).await;
    let mut member = Member::join(&running, "one").await;
    assert!(member.gets_nothing().await);
    let request = member.next_fetch(10, 30_000);
    let id = member.client.send(2, &request).await;
    let mut builder = BatchBuilder::new();
    let headers = [("h", Some(&b"1"[..])), ("h", None)];
    builder
        .push(&NewRecord { timestamp_ms: 7, key: Some(b"key"), value: None, headers: &headers })
        .expect("it fits");
    let mut sent = builder.finish(Compression::None);
    producer.produce(0, &sent).await;
    sent.stamp(mq_types::Offset(1), mq_types::Term(1));
    let expected =
        sent.records(0).expect("it is not compressed").next().expect("one record").expect("a record");
    assert_eq!(records(&member.client.receive::<share_fetch::Request>(2, id).await), [(expected, 1)]);
}

#[tokio::test]
async fn records_are_released_however_their_session_ends() {
    let running = start_with(2).await;
    let mut closing = Member::join(&running, "closing").await;
    closing.take(2).await;
    assert_eq!(closing.acknowledge_in(-1, closing.topics(0, &[ACCEPT])).await, ErrorCode::NONE);
    assert_eq!(closing.acknowledge(1, &[ACCEPT]).await, ErrorCode::SHARE_SESSION_NOT_FOUND);

    let mut member = Member::join(&running, "killed").await;
    assert_eq!(member.take(1).await, [(1, 2)]);
    assert_eq!(member.acknowledge_in(7, Vec::new()).await, ErrorCode::INVALID_SHARE_SESSION_EPOCH);
    member.epoch = 0;
    assert_eq!(member.take(1).await, [(1, 3)]);

    let (mut heir, waiting) = (Member::join(&running, "heir").await, member.next_fetch(1, 30_000));
    member.client.send(2, &waiting).await;
    drop(member);
    let killed_at = Instant::now();
    assert_eq!(heir.take(1).await, [(1, 4)]);
    assert!(
        killed_at.elapsed() < Duration::from_secs(4),
        "the fetch of a client that has gone has waited on"
    );

    running.broker.expect_stop();
    drop(heir);
    assert_eq!(Member::join(&running, "last").await.take(1).await, [(1, 4)], "a stop counts no attempt");
}

#[tokio::test]
async fn a_group_starts_by_duration_and_keeps_to_its_lock_configs() {
    let running = start().await;
    let mut admin = running.connect().await;
    // Only the records before the first recent one are skipped.
    let timestamps_ms = [1, 1, mq_broker::wall_ms(), 1, 1, 1];
    admin.produce(0, &builder(b"job", &timestamps_ms).finish(Compression::None)).await;
    for (name, value) in [
        ("share.auto.offset.reset", "by_duration:PT1H"),
        ("share.partition.max.record.locks", "2"),
        ("share.renew.acknowledge.enable", "FALSE"),
        ("share.heartbeat.interval.ms", "7000"),
    ] {
        assert_eq!(configure(&mut admin, name, Some(value)).await, ErrorCode::NONE, "{name}");
    }

    let mut ada = Member::join(&running, "ada").await;
    assert_eq!(ada.take(2).await, [(2, 1), (3, 1)]);
    assert!(ada.gets_nothing().await);
    assert_eq!(ada.acknowledge(2, &[RENEW]).await, ErrorCode::INVALID_RECORD_STATE);
    assert_eq!(ada.acknowledge(2, &[ACCEPT]).await, ErrorCode::NONE);
    assert_eq!(ada.take(1).await, [(4, 1)]);
    assert!(ada.gets_nothing().await);
    assert_eq!(ada.heartbeat(0, Some(&["orders"])).await.heartbeat_interval_ms, 7_000);
}

#[tokio::test]
async fn configs_reach_a_group_that_runs_and_a_lock_that_is_not_renewed_expires() {
    let running = start_with(1).await;
    let (mut slow, mut other) = (Member::join(&running, "slow").await, Member::join(&running, "other").await);
    for (name, value, code) in [
        ("share.record.lock.duration.ms", Some("300"), ErrorCode::NONE),
        ("share.delivery.count.limit", Some("2"), ErrorCode::NONE),
        ("share.auto.offset.reset", None, ErrorCode::NONE),
        ("share.auto.offset.reset", Some("by_duration:1H"), ErrorCode::INVALID_CONFIG),
        ("dead.letter.topic", Some("orders"), ErrorCode::INVALID_CONFIG),
    ] {
        assert_eq!(configure(&mut slow.client, name, value).await, code, "{name}");
    }
    let resource = describe_configs::DescribeConfigsResource {
        resource_type: 32,
        resource_name: GROUP.to_owned(),
        configuration_keys: None,
    };
    let request = describe_configs::Request { resources: vec![resource], ..Default::default() };
    let configs = slow.client.call(&request).await.results.remove(0).configs;
    assert_eq!(
        Vec::from_iter(configs.iter().flat_map(|it| it.value.as_deref())),
        ["latest", "2", "300", "-1", "1000", "45000", "1000", "read_committed", "true", "45000"]
    );

    assert_eq!(slow.take(1).await, [(0, 1)]);
    let longer = configure(&mut slow.client, "share.record.lock.duration.ms", Some("60000")).await;
    assert_eq!(longer, ErrorCode::NONE, "the next lock must not expire");
    assert_eq!(other.take(1).await, [(0, 2)]);
    assert_eq!(slow.acknowledge(0, &[RENEW]).await, ErrorCode::INVALID_RECORD_STATE);
    assert_eq!(other.acknowledge(0, &[RELEASE]).await, ErrorCode::NONE);
    assert_eq!(position(&mut other.client).await, (1, 0), "its attempts are used up");
}

#[tokio::test]
async fn a_session_holds_a_bounded_number_of_records_and_refuses_what_is_made_up() {
    let running = start_with(4_100).await;
    let mut member = Member::join(&running, "greedy").await;
    member.take(4_096).await;
    assert!(member.gets_nothing().await);
    for (first_offset, last_offset, types, code) in [
        (-1, 0, vec![ACCEPT], ErrorCode::INVALID_REQUEST),
        (5, i64::MIN, vec![ACCEPT], ErrorCode::INVALID_REQUEST),
        (0, 0, vec![], ErrorCode::INVALID_REQUEST),
        (0, 2, vec![ACCEPT, ACCEPT], ErrorCode::INVALID_REQUEST),
        (0, 0, vec![9], ErrorCode::INVALID_REQUEST),
        (0, i64::MAX, vec![ACCEPT], ErrorCode::INVALID_RECORD_STATE),
    ] {
        let mut topics = member.topics(0, &[]);
        let batch = AcknowledgementBatch { first_offset, last_offset, acknowledge_types: types };
        topics[0].partitions[0].acknowledgement_batches.push(batch);
        assert_eq!(
            member.acknowledge_in(member.epoch, topics).await,
            code,
            "{first_offset} to {last_offset}"
        );
        member.epoch += 1;
    }
    assert_eq!(member.take(1).await, [(4_096, 1)], "the last ack has counted for all that was held");

    let mut request = share_fetch::Request { topics: member.topics(0, &[]), ..member.next_fetch(1, 30_000) };
    request.topics[0].topic_id = Uuid([0xff; 16]);
    let response = member.client.call(&request).await;
    assert_eq!(records(&response).len(), 1);
    assert_eq!(response.responses[1].partitions[0].error_code, ErrorCode::UNKNOWN_TOPIC_ID);
}

#[tokio::test]
async fn members_are_described_follow_new_topics_and_keep_out_consumers() {
    let running = start().await;
    let mut member = Member::join(&running, "one").await;
    running.create("later", 1).await;
    let request = share_group_describe::Request {
        group_ids: vec![GROUP.to_owned(), "none".to_owned()],
        ..Default::default()
    };
    let groups = member.client.call(&request).await.groups;
    assert_eq!(
        (groups[0].group_state.as_str(), groups[1].error_code),
        ("Stable", ErrorCode::GROUP_ID_NOT_FOUND)
    );
    let described = &groups[0].members[0];
    assert_eq!((described.member_id.as_str(), described.assignment.topic_partitions.len()), ("one", 2));

    let all = [(member.topic_id, vec![0, 1]), (running.topic_id("later"), vec![0])];
    assert_eq!(assigned(&member.heartbeat(described.member_epoch, None).await), all);
    assert_eq!(member.heartbeat(described.member_epoch, None).await.assignment, None, "it has not changed");
    member.client = running.connect().await;
    assert_eq!(
        assigned(&member.heartbeat(described.member_epoch, None).await),
        all,
        "a response may be lost"
    );
    let consumer = consumer_group_heartbeat::Request {
        group_id: GROUP.to_owned(),
        subscribed_topic_names: Some(vec!["orders".to_owned()]),
        ..Default::default()
    };
    assert_eq!(member.client.call(&consumer).await.error_code, ErrorCode::GROUP_ID_NOT_FOUND);
    assert_eq!(listed(&mut member.client).await, ["workers share Stable"]);
    assert_eq!(member.heartbeat(-1, None).await.member_epoch, -1);
    assert_eq!(member.heartbeat(described.member_epoch, None).await.error_code, ErrorCode::UNKNOWN_MEMBER_ID);
    assert_eq!(listed(&mut member.client).await, ["workers share Empty"]);
}

#[tokio::test]
async fn offsets_are_moved_and_deleted_only_while_the_group_has_no_members() {
    let running = start().await;
    produce(&running, 5).await;
    let mut admin = running.connect().await;
    let (group_id, topic_name) = (GROUP.to_owned(), "orders".to_owned());
    let partitions =
        Vec::from([(0, 3), (1, 9)].map(|(partition_index, start_offset)| alter::RequestPartition {
            partition_index,
            start_offset,
        }));
    let moving = alter::Request {
        group_id: group_id.clone(),
        topics: vec![alter::RequestTopic { topic_name: topic_name.clone(), partitions }],
    };
    let forgetting =
        delete::Request { group_id: group_id.clone(), topics: vec![delete::RequestTopic { topic_name }] };
    let deleting = delete_groups::Request { groups_names: vec![group_id] };
    let moved = admin.call(&moving).await.responses.remove(0).partitions;
    assert_eq!((moved[0].error_code, moved[1].error_code), (ErrorCode::NONE, ErrorCode::OFFSET_OUT_OF_RANGE));
    assert_eq!(
        (position(&mut admin).await, listed(&mut admin).await),
        ((3, 2), vec!["workers share Empty".to_owned()])
    );

    let mut member = Member::join(&running, "one").await;
    assert_eq!(member.take(1).await, [(3, 1)]);
    assert_eq!(admin.call(&moving).await.error_code, ErrorCode::NON_EMPTY_GROUP);
    assert_eq!(admin.call(&forgetting).await.error_code, ErrorCode::NON_EMPTY_GROUP);
    assert_eq!(admin.call(&deleting).await.results[0].error_code, ErrorCode::NON_EMPTY_GROUP);
    member.heartbeat(-1, None).await;
    assert_eq!(admin.call(&forgetting).await.responses[0].error_code, ErrorCode::NONE);
    assert_eq!(position(&mut admin).await, (-1, -1));
    assert_eq!(member.acknowledge(3, &[ACCEPT]).await, ErrorCode::INVALID_RECORD_STATE);

    admin.call(&moving).await;
    assert_eq!(admin.call(&deleting).await.results[0].error_code, ErrorCode::NONE);
    assert_eq!((position(&mut admin).await, listed(&mut admin).await), ((-1, -1), Vec::new()));
    assert_eq!(admin.call(&deleting).await.results[0].error_code, ErrorCode::GROUP_ID_NOT_FOUND);
}

#[tokio::test]
async fn a_member_must_be_allowed_to_read_the_group_and_the_topic_and_that_lets_it_change_nothing() {
    let (running, mut admin, client) = start_secured().await;
    assert_eq!(configure(&mut admin, "share.auto.offset.reset", Some("earliest")).await, ErrorCode::NONE);
    admin.produce(0, &batch(b"job")).await;
    running.local().queues().open("orders", GROUP, QueueDefaults::ShareGroup).await.expect("it is created");
    let mut ada = Member { client, id: "ada".to_owned(), topic_id: running.topic_id("orders"), epoch: 0 };
    let first_fetch = ada.next_fetch(1, 0);
    assert_eq!(ada.heartbeat(0, Some(&["orders"])).await.error_code, ErrorCode::GROUP_AUTHORIZATION_FAILED);
    assert_eq!(ada.client.call(&first_fetch).await.error_code, ErrorCode::GROUP_AUTHORIZATION_FAILED);
    assert_eq!(listed(&mut ada.client).await, [""; 0]);

    allow_on(&mut admin, READ, 3, GROUP).await;
    assert_eq!(ada.heartbeat(0, Some(&["orders"])).await.error_code, ErrorCode::TOPIC_AUTHORIZATION_FAILED);
    let hidden = ada.client.call(&first_fetch).await.responses.remove(0).partitions.remove(0);
    assert_eq!((hidden.error_code, hidden.acquired_records), (ErrorCode::UNKNOWN_TOPIC_ID, Vec::new()));

    allow_on(&mut admin, READ, 2, "orders").await;
    assert_eq!(ada.take(1).await, [(0, 1)]);
    let refused = [
        configure(&mut ada.client, "share.delivery.count.limit", Some("2")).await,
        ada.client.call(&delete::Request { group_id: GROUP.to_owned(), topics: Vec::new() }).await.error_code,
        ada.client.call(&delete_groups::Request { groups_names: vec![GROUP.to_owned()] }).await.results[0]
            .error_code,
    ];
    assert_eq!(refused, [ErrorCode::GROUP_AUTHORIZATION_FAILED; 3]);
    let reset = alter::Request { group_id: GROUP.to_owned(), topics: Vec::new() };
    assert_eq!(ada.client.call(&reset).await.error_code, ErrorCode::NONE, "as in Kafka, Read is enough");
}
