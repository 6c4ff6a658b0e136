//! The requests about consumer groups, share groups and their offsets.

use super::scene::{Scene, with};
use crate::groups::{commit_request, join_request};
use mq_broker::QueueDefaults;
use mq_kafka_wire::leave_group::{self, MemberIdentity};
use mq_kafka_wire::offset_delete::{self, OffsetDeleteRequestTopic};
use mq_kafka_wire::offset_fetch::{self, OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use mq_kafka_wire::share_acknowledge::{self, AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch};
use mq_kafka_wire::{alter_share_group_offsets as alter, delete_share_group_offsets as delete};
use mq_kafka_wire::{consumer_group_describe, consumer_group_heartbeat, delete_groups, describe_groups};
use mq_kafka_wire::{describe_share_group_offsets as describe, find_coordinator, heartbeat, join_group};
use mq_kafka_wire::{list_groups, offset_commit, share_fetch, share_group_describe};
use mq_kafka_wire::{share_group_heartbeat, sync_group};

const MEMBER: &str = "member";
/// The last version of OffsetFetch that names its topics.
const FETCH_BY_NAME_VERSION: i16 = 9;

/// Returns whether the case is one of this module.
pub(super) async fn attempt(scene: &mut Scene<'_>, api: &str, when: &str) -> bool {
    of_members(scene, api, when).await
        || about_groups(scene, api, when).await
        || about_offsets(scene, api, when).await
        || of_share_members(scene, api, when).await
        || about_share_offsets(scene, api, when).await
}

async fn of_members(scene: &mut Scene<'_>, api: &str, when: &str) -> bool {
    let (group_id, group_instance_id) = (scene.group(), Some("instance".to_owned()));
    // A static member joins with one request.
    let join = join_group::Request { group_id: group_id.clone(), group_instance_id, ..join_request("") };
    let leave = |member_id| {
        with!(leave_group::Request {
            group_id: group_id.clone(),
            members: vec![with!(MemberIdentity { member_id })]
        })
    };
    match (api, when) {
        ("JoinGroup", "") => scene.change(&join).await,
        ("SyncGroup", "") => {
            let join_group::Response { generation_id, member_id, .. } = scene.prepare_as_user(&join).await;
            scene
                .change(&sync_group::Request { group_id, generation_id, member_id, ..Default::default() })
                .await;
        }
        ("Heartbeat", "") => {
            let join_group::Response { generation_id, member_id, .. } = scene.prepare_as_user(&join).await;
            scene.ask(&heartbeat::Request { group_id, generation_id, member_id, ..Default::default() }).await;
        }
        ("LeaveGroup", "") => {
            let joined = scene.prepare_as_user(&join).await;
            scene.change(&leave(joined.member_id)).await;
        }
        ("LeaveGroup", "that removes another's member") => {
            scene.prepare(&subscribe(scene).await).await;
            scene.other_refusal_code = Some("UNKNOWN_MEMBER_ID");
            scene.change(&leave(MEMBER.to_owned())).await;
        }
        ("ConsumerGroupHeartbeat", "") => scene.change(&subscribe(scene).await).await,
        ("ConsumerGroupHeartbeat", "with a pattern") => {
            let mut request = subscribe(scene).await;
            request.subscribed_topic_names = None;
            request.subscribed_topic_regex = Some(format!("{}.*", scene.trial.name("TOPIC")));
            scene.change(&request).await;
        }
        _ => return false,
    }
    true
}

async fn about_groups(scene: &mut Scene<'_>, api: &str, when: &str) -> bool {
    let groups = vec![scene.group()];
    match (api, when) {
        ("FindCoordinator", "of a group") => {
            scene.ask(&with!(find_coordinator::Request { coordinator_keys: groups })).await;
        }
        ("ListGroups", "") => {
            scene.prepare(&commit(scene).await).await;
            scene.ask(&list_groups::Request::default()).await;
        }
        ("DescribeGroups", "") => {
            scene.prepare(&subscribe(scene).await).await;
            scene.ask(&with!(describe_groups::Request { groups })).await;
        }
        ("ConsumerGroupDescribe", "") => {
            scene.prepare(&subscribe(scene).await).await;
            scene.ask(&with!(consumer_group_describe::Request { group_ids: groups })).await;
        }
        ("ShareGroupDescribe", "") => {
            scene.prepare(&share(scene).await).await;
            scene.ask(&with!(share_group_describe::Request { group_ids: groups })).await;
        }
        ("DeleteGroups", "") => {
            scene.prepare(&commit(scene).await).await;
            scene.change(&delete_groups::Request { groups_names: groups }).await;
        }
        _ => return false,
    }
    true
}

async fn about_offsets(scene: &mut Scene<'_>, api: &str, when: &str) -> bool {
    let group_id = scene.group();
    match (api, when) {
        ("OffsetCommit", "") => scene.change(&commit(scene).await).await,
        ("OffsetFetch", "of all topics" | "of a topic") => {
            scene.prepare(&commit(scene).await).await;
            let topic =
                with!(OffsetFetchRequestTopics { name: scene.topic().await, partition_indexes: vec![0] });
            let topics = (when == "of a topic").then(|| vec![topic]);
            let group = OffsetFetchRequestGroup { group_id, topics, ..Default::default() };
            scene.ask_in(FETCH_BY_NAME_VERSION, &with!(offset_fetch::Request { groups: vec![group] })).await;
        }
        ("OffsetDelete", "") => {
            scene.prepare(&commit(scene).await).await;
            let topic =
                OffsetDeleteRequestTopic { name: scene.topic().await, partitions: vec![Default::default()] };
            scene.change(&offset_delete::Request { group_id, topics: vec![topic] }).await;
        }
        _ => return false,
    }
    true
}

async fn of_share_members(scene: &mut Scene<'_>, api: &str, when: &str) -> bool {
    match (api, when) {
        ("ShareGroupHeartbeat", "") => scene.change(&share(scene).await).await,
        ("ShareFetch", "") => {
            fill_queue(scene).await;
            scene.ask(&share_fetch(scene).await).await;
            let locked_count = scene.queue().await.expect("it was opened").locked_count;
            if (locked_count == 0) != scene.trial.is_refused() {
                scene.faults.push(format!("{locked_count} records are locked"));
            }
        }
        ("ShareAcknowledge", "") => {
            fill_queue(scene).await;
            let share_fetch::Request { group_id, member_id, mut topics, .. } = share_fetch(scene).await;
            scene.prepare_as_user(&share_fetch(scene).await).await;
            let accept = with!(AcknowledgementBatch { acknowledge_types: vec![1] });
            topics[0].partitions[0].acknowledgement_batches.push(accept);
            let request = share_acknowledge::Request {
                group_id,
                member_id,
                share_session_epoch: 1,
                topics,
                ..Default::default()
            };
            scene.change(&request).await;
        }
        _ => return false,
    }
    true
}

async fn about_share_offsets(scene: &mut Scene<'_>, api: &str, when: &str) -> bool {
    let (group_id, topic_name) = (scene.group(), scene.trial.name("TOPIC"));
    match (api, when) {
        ("DescribeShareGroupOffsets", "of all topics" | "of a topic") => {
            fill_queue(scene).await;
            let topic = describe::RequestTopic { topic_name, partitions: vec![0] };
            let group =
                describe::RequestGroup { group_id, topics: (when == "of a topic").then(|| vec![topic]) };
            scene.ask(&describe::Request { groups: vec![group] }).await;
        }
        ("AlterShareGroupOffsets", "") => {
            fill_queue(scene).await;
            let partitions = vec![with!(alter::RequestPartition { start_offset: 1 })];
            let topics = vec![alter::RequestTopic { topic_name, partitions }];
            scene.change(&alter::Request { group_id, topics }).await;
        }
        ("DeleteShareGroupOffsets", "") => {
            fill_queue(scene).await;
            scene
                .change(&delete::Request { group_id, topics: vec![delete::RequestTopic { topic_name }] })
                .await;
        }
        _ => return false,
    }
    true
}

/// The first heartbeat of a member of a consumer group.
async fn subscribe(scene: &Scene<'_>) -> consumer_group_heartbeat::Request {
    with!(consumer_group_heartbeat::Request {
        group_id: scene.group(),
        member_id: MEMBER.to_owned(),
        rebalance_timeout_ms: 60_000,
        subscribed_topic_names: Some(vec![scene.topic().await]),
        topic_partitions: Some(Vec::new()),
    })
}

/// The first heartbeat of a member of a share group.
async fn share(scene: &Scene<'_>) -> share_group_heartbeat::Request {
    with!(share_group_heartbeat::Request {
        group_id: scene.group(),
        member_id: MEMBER.to_owned(),
        subscribed_topic_names: Some(vec![scene.topic().await]),
    })
}

async fn commit(scene: &Scene<'_>) -> offset_commit::Request {
    let mut request = commit_request(&scene.group(), &[(0, 0)]);
    request.topics[0].topic_id = scene.topic_id().await;
    request
}

/// Gives the group a queue with one record.
async fn fill_queue(scene: &mut Scene<'_>) {
    let (topic, group) = (scene.topic().await, scene.group());
    scene.running.local().queues().open(&topic, &group, QueueDefaults::ShareGroup).await.expect("it may");
    scene.append().await;
}

/// The first fetch of a share session.
async fn share_fetch(scene: &Scene<'_>) -> share_fetch::Request {
    let partitions = vec![AcknowledgePartition::default()];
    with!(share_fetch::Request {
        group_id: Some(scene.group()),
        member_id: Some(MEMBER.to_owned()),
        max_wait_ms: 30_000,
        max_records: 1,
        topics: vec![AcknowledgeTopic { topic_id: scene.topic_id().await, partitions }],
    })
}
