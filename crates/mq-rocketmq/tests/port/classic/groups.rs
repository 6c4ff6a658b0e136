//! Members, locks and offsets, and what operators and other protocols see of them.

use super::client::{LOCK, UNLOCK, field, messages, with};
use super::{Both, until};
use mq_broker::groups::{Heartbeat, PartitionOffset, Request, Seek, Subscription, TopicPartition, Undo};
use mq_broker::{OffsetSpec, ResolvedPartition};
use mq_rocketmq::remoting::frame::{Frame, Kind};
use mq_rocketmq::wire::Code;
use mq_types::{ErrorReason, Offset, PartitionId};
use serde_json::json;

#[tokio::test]
async fn a_member_that_disconnects_leaves_the_list_and_keeps_its_lock() {
    let both = Both::start().await;
    let long_id = "x".repeat(200);
    let mut first = both.connect(&long_id).await;
    let mut second = both.connect("b").await;
    first.ok(first.heartbeat("*", 1)).await;
    second.ok(second.heartbeat("*", 1)).await;
    assert!(first.gets_lock().await);
    assert_eq!(second.members().await, json!(["b", long_id]));

    second.unclaimed.clear();
    drop(first);
    second.receive(|frame| frame.code == 40).await;
    until(async || second.members().await == json!(["b"])).await;
    assert!(!second.gets_lock().await);
    assert!(second.call(second.commit(1)).await.remark.contains("another member has the lock"));
    let findings = both.server.local().diagnosis().explain_group("g").await.unwrap();
    assert!(findings.iter().any(|it| it.message.contains("still has the locks of t/0")), "{findings:?}");
}

#[tokio::test]
async fn the_next_holder_finds_the_one_way_commit_before_an_unlock() {
    let both = Both::start().await;
    let mut clients = [both.connect("a").await, both.connect("b").await];
    for offset in 0..10 {
        let holder = &mut clients[offset as usize % 2];
        until(async || holder.gets_lock().await).await;
        assert_eq!(field(&holder.ok(holder.about_queue(14)).await, "offset"), offset.to_string());
        holder.post(Frame { kind: Kind::OneWay, ..holder.commit(offset + 1) }).await;
        holder.post(Frame { kind: Kind::OneWay, ..holder.locks(UNLOCK) }).await;
    }
}

#[tokio::test]
async fn an_unlock_on_an_old_connection_leaves_the_lock_of_the_new_one() {
    let both = Both::start().await;
    let [mut old, mut new, mut other] =
        [both.connect("a").await, both.connect("a").await, both.connect("b").await];
    assert!(new.gets_lock().await);
    assert!(old.gets_lock().await);
    old.ok(old.locks(UNLOCK)).await;
    assert!(!other.gets_lock().await);
}

#[tokio::test]
async fn the_second_program_with_a_client_id_waits_until_the_first_has_gone() {
    let both = Both::start().await;
    let [mut first, mut twin] = [both.connect("172.17.0.1@1").await, both.connect("172.17.0.1@1").await];
    first.ok(first.heartbeat("*", 1)).await;
    twin.ok(twin.heartbeat("*", 1)).await;
    assert!(first.gets_lock().await);
    for request in [twin.locks(LOCK), twin.pull(0)] {
        assert!(twin.call(request).await.remark.contains("its own instanceName"));
    }
    first.ok(first.about_queue(35)).await;
    assert!(twin.gets_lock().await);
}

#[tokio::test]
async fn a_group_skips_nothing_in_a_partition_that_was_first_written_while_it_was_away() {
    let both = Both::start().await;
    let operator = both.server.local();
    let mut client = both.connect("a").await;
    client.topic = "wide".to_owned();
    client.ok(client.send("read", "")).await;
    client.ok(client.commit(1)).await;
    assert_eq!(field(&client.call(client.pull(-1)).await, "nextBeginOffset"), "1");

    for body in ["trimmed", "unread"] {
        client.ok(with(client.send(body, ""), &[("e", &3)])).await;
    }
    let last = ResolvedPartition::of(&operator.topic("wide").unwrap(), 3).unwrap();
    operator.delete_records(&last, OffsetSpec::Offset(1), false).await.unwrap();
    assert_eq!(field(&client.ok(with(client.about_queue(14), &[("queueId", &3)])).await, "offset"), "1");
}

#[tokio::test]
async fn lag_seek_and_undo_work_as_for_any_group() {
    let both = Both::start().await;
    let operator = both.server.local();
    let mut client = both.connect("a").await;
    for body in ["0", "1", "2"] {
        client.ok(client.send(body, "")).await;
    }
    client.ok(client.heartbeat("*", 1)).await;
    client.ok(client.commit(2)).await;
    let lag = operator.groups().describe("g").await.unwrap().partitions.remove(0);
    assert_eq!((lag.committed, lag.member.as_deref()), (Some(Offset(2)), Some("a")));

    let partition = TopicPartition::new(lag.partition.topic.id, PartitionId(0));
    let offsets = vec![PartitionOffset { partition, offset: 1, ..Default::default() }];
    let seek = Request::Seek(Seek { group: "g".to_owned(), offsets, validate_only: false });
    assert_eq!(operator.groups().call(seek.clone()).await.unwrap_err().reason(), ErrorReason::GroupNotEmpty);
    client.ok(client.about_queue(35)).await;
    let undo = Request::Undo(Undo { group: "g".to_owned(), ..Undo::default() });
    for (request, offset) in [(seek, "1"), (undo, "2")] {
        operator.groups().call(request).await.unwrap();
        assert_eq!(field(&client.ok(client.about_queue(14)).await, "offset"), offset);
    }
}

#[tokio::test]
async fn members_with_different_filters_are_explained() {
    let both = Both::start().await;
    let [mut first, mut second] = [both.connect("a").await, both.connect("b").await];
    first.ok(first.heartbeat("red || blue", 1)).await;
    for (tags, differ) in [("blue||red", false), ("red", true)] {
        second.ok(second.heartbeat(tags, 1)).await;
        let findings = both.server.local().diagnosis().explain_group("g").await.unwrap();
        assert_eq!(findings.iter().any(|it| it.code == "FILTER_CONFLICT"), differ, "{findings:?}");
    }
}

#[tokio::test]
async fn a_pull_that_overtakes_its_heartbeat_gets_the_new_filter() {
    let both = Both::start().await;
    let mut client = both.connect("a").await;
    client.ok(client.send("wanted", "TAGS=new")).await;
    client.ok(client.heartbeat("old", 1)).await;
    let pull = client.post(with(client.pull(0), &[("sysFlag", &2), ("subVersion", &2)])).await;
    client.ok(client.send("unwanted", "TAGS=old")).await;
    client.ok(client.heartbeat("new", 2)).await;
    assert_eq!(
        Vec::from_iter(messages(&client.response_to(pull).await).into_iter().map(|it| it.body)),
        ["wanted"]
    );
}

#[tokio::test]
async fn a_pull_by_tags_waits_for_no_heartbeat_and_gets_32_messages_at_most() {
    let both = Both::start().await;
    let mut client = both.connect("a").await;
    client.ok(client.heartbeat("old", 1)).await;
    for _ in 0..33 {
        client.ok(client.send("wanted", "TAGS=new")).await;
    }
    let pull = with(
        client.pull(0),
        &[("sysFlag", &0), ("subVersion", &2), ("expressionType", &"TAG"), ("maxMsgNums", &50)],
    );
    assert_eq!(messages(&client.ok(pull).await).len(), 32);
}

#[tokio::test]
async fn a_group_is_refused_on_its_second_protocol() {
    let both = Both::start().await;
    let mut client = both.connect("a").await;
    client.ok(client.send("a", "")).await;
    client.ok(client.heartbeat("*", 1)).await;
    client.ok(client.commit(1)).await;
    let subscription = Some(Subscription::default());
    let join = Request::Heartbeat(Heartbeat {
        group: "g".to_owned(),
        member: "m".to_owned(),
        subscription,
        ..Default::default()
    });
    let native = both.server.local();
    assert_eq!(
        native.groups().call(join.clone()).await.unwrap_err().reason(),
        ErrorReason::GroupKindMismatch
    );

    client.ok(client.about_queue(35)).await;
    assert_eq!(both.grpc.status("ReceiveMessage", both.grpc.poll()).await.code(), Code::IllegalConsumerGroup);
    native.groups().call(join).await.unwrap();
    assert!(client.call(client.heartbeat("*", 1)).await.remark.contains("another protocol"));

    both.grpc.receive(both.grpc.poll()).await;
    assert!(client.call(client.pull(0)).await.remark.contains("cannot share their progress"));
}

#[tokio::test]
async fn a_refusal_that_a_client_would_take_for_a_success_is_not_sent() {
    let both = Both::start().await;
    let mut client = both.connect("a").await;
    client.ok(client.send("a", "")).await;
    let message = messages(&client.ok(client.pull(0)).await).remove(0);
    let of_another = with(client.send_back(&message, 0), &[("originMsgId", &"OTHER")]);

    client.post(with(client.about_queue(14), &[("queueId", &9)])).await;
    client.post(Frame { is_java: false, ..of_another.clone() }).await;
    assert!(client.call(of_another).await.remark.contains("does not have the failed message"));
    client.ok(client.send("b", "")).await;
    assert_eq!(client.unclaimed, []);
}
