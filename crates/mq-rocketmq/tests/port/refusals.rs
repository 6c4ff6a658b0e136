//! Bad input gets RocketMQ's codes, and changes nothing.

use crate::client::{Client, in_seconds, named, seconds, start};
use mq_broker::controller::Request;
use mq_rocketmq::wire::{self, Code, Message, ReceiveMessageRequest, SystemProperties};
use mq_testkit::{eventually, require, within};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

#[tokio::test]
async fn a_request_with_a_bad_message_stores_none_of_its_messages() {
    let (server, client) = start().await;
    let set = [("retention.ms".to_owned(), "604800000".to_owned())].into();
    let limit = Request::AlterTopicConfigs {
        name: "t".to_owned(),
        topic_id: None,
        set,
        unset: Vec::new(),
        validate_only: false,
    };
    server.local().change_metadata(limit).await.unwrap();
    let good = || client.message("good", Default::default());
    let with = |system| client.message("bad", system);
    let properties = |keys: &[String]| Message {
        user_properties: keys.iter().map(|key| (key.clone(), String::new())).collect(),
        ..good()
    };
    for (bad, code) in [
        (Message { body: Default::default(), ..good() }, Code::MessageBodyEmpty),
        (Message { body: vec![0; (4 << 20) + 1].into(), ..good() }, Code::MessageBodyTooLarge),
        (Message { system_properties: None, ..good() }, Code::IllegalMessageId),
        (Message { topic: named("other"), ..good() }, Code::BadRequest),
        (with(SystemProperties { tag: Some("a|b".into()), ..Default::default() }), Code::IllegalMessageTag),
        (with(SystemProperties { keys: vec!["\n".into()], ..Default::default() }), Code::IllegalMessageKey),
        (with(SystemProperties { keys: vec![String::new(); 5_000], ..Default::default() }), Code::BadRequest),
        (
            with(SystemProperties { message_group: Some("g".repeat(64)), ..Default::default() }),
            Code::IllegalMessageGroup,
        ),
        (
            with(SystemProperties { delivery_timestamp: in_seconds(8 * 86_400), ..Default::default() }),
            Code::IllegalDeliveryTime,
        ),
        (with(SystemProperties { lite_topic: Some("x".into()), ..Default::default() }), Code::NotImplemented),
        (properties(&["TAGS".into()]), Code::IllegalMessagePropertyKey),
        (properties(&["mq-deliver-at".into()]), Code::IllegalMessagePropertyKey),
        (
            properties(&Vec::from_iter((0..129).map(|number| number.to_string()))),
            Code::MessagePropertiesTooLarge,
        ),
    ] {
        assert_eq!(client.try_send(vec![good(), bad]).await, code);
    }
    for (topic, code) in
        [("other", Code::TopicNotFound), ("%RETRY%g", Code::IllegalTopic), ("t~half", Code::IllegalTopic)]
    {
        assert_eq!(client.try_send(vec![Message { topic: named(topic), ..good() }]).await, code);
    }
    let largest = "x".repeat(4 << 20);
    assert_eq!(client.send(&largest, Default::default()).await.offset, 0);
    assert!(client.receive(client.poll()).await.body == largest);
}

#[tokio::test]
async fn a_bad_poll_creates_no_queue() {
    let (server, client) = start().await;
    let sql = |text: &str| {
        let filter =
            wire::FilterExpression { r#type: wire::FilterType::Sql.into(), expression: text.to_owned() };
        ReceiveMessageRequest { filter_expression: Some(filter), ..client.poll() }
    };
    for (poll, code, said) in [
        (sql("a > 1 AND AND"), Code::IllegalFilterExpression, "at character 11"),
        (sql(&"(".repeat(40)), Code::IllegalFilterExpression, "32"),
        (sql(&"a".repeat(70_000)), Code::IllegalFilterExpression, "64 KiB"),
        (
            ReceiveMessageRequest { invisible_duration: seconds(12 * 3_600 + 1), ..client.poll() },
            Code::IllegalInvisibleTime,
            "12 hours",
        ),
        (
            ReceiveMessageRequest { long_polling_timeout: seconds(-1), ..client.poll() },
            Code::IllegalPollingTime,
            "negative",
        ),
        (ReceiveMessageRequest { batch_size: -1, ..client.poll() }, Code::BadRequest, "batch_size"),
        (ReceiveMessageRequest { group: named("a|b"), ..client.poll() }, Code::IllegalConsumerGroup, "|"),
        (Client { topic: named("other"), ..client.clone() }.poll(), Code::TopicNotFound, "other"),
    ] {
        let status = client.status("ReceiveMessage", poll).await;
        assert!(
            status.code() == code && status.message.contains(said),
            "expected {code:?} with {said:?}: {status:?}"
        );
    }
    assert!(server.local().queues().list().is_empty());
    assert_eq!(client.status("PullMessage", ()).await.code(), Code::NotImplemented);
    assert_eq!(client.status("SendMessage", 7_u32).await.code(), Code::BadRequest);
}

#[tokio::test]
async fn a_recall_needs_the_handle_of_a_message_that_is_not_due() {
    let (_server, client) = start().await;
    let delayed = |seconds| {
        client.send("x", SystemProperties { delivery_timestamp: in_seconds(seconds), ..Default::default() })
    };
    let (due, later) = (delayed(-1).await.recall_handle, delayed(3_600).await.recall_handle);
    for handle in ["", &due, &later.replace("-ID", "-OTHER"), &later.replace("-1-", "-9-")] {
        assert_eq!(client.recall(handle).await, Code::BadRequest, "{handle}");
    }
    assert_eq!([client.recall(&later).await, client.recall(&later).await], [Code::Ok; 2]);
}

#[tokio::test]
async fn a_client_of_the_older_protocol_is_named_in_the_log() {
    let log = tempfile::NamedTempFile::new().unwrap();
    tracing_subscriber::fmt().with_writer(log.reopen().unwrap()).init();
    let (server, _) = start().await;
    let mut socket = tokio::net::TcpStream::connect(server.address()).await.unwrap();
    socket.write_all(b"\0\0\0\x22\0\0\0\x1e{\"code\":105,\"language\":\"JAVA\"}").await.unwrap();
    drop(within(socket.read_to_end(&mut Vec::new())).await);
    eventually(async || {
        let logged = std::fs::read_to_string(&log).unwrap();
        require(logged.contains("older remoting protocol"), logged)
    })
    .await;
}
