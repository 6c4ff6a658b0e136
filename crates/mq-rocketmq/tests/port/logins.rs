//! Signatures, and the manual's table of permissions.

use crate::client::{Client, in_seconds, named, seconds, start, system};
use mq_broker::access::{AccessKey, Change, CreateKey, CreateUser, Mode};
use mq_rocketmq::wire::{self, Code, SystemProperties};
use mq_testkit::Running;
use mq_testkit::permissions::{Trial, USER, trials};
use ring::hmac;

pub(crate) const SECRET: &str = "only-for-tests";

/// Enforces rules. The users `admin` and [`USER`] have keys of their own names.
pub(crate) async fn secure(server: &Running) {
    let administrator = server.local();
    let change = async |change| administrator.access().change(change, false).await.expect("it is valid");
    for (name, roles) in [("admin", vec!["admin".to_owned()]), (USER, vec![])] {
        let password = administrator.access().password_keys("a password".repeat(2)).await.ok();
        let initial_mode = (name == "admin").then_some(Mode::Enforce.into());
        change(Change::CreateUser(
            CreateUser { name: name.to_owned(), password, roles, initial_mode, ..Default::default() }.into(),
        ))
        .await;
        let key = AccessKey { id: name.to_owned(), secret: SECRET.to_owned(), created_at_ms: 0 };
        change(Change::CreateKey(CreateKey { user: name.to_owned(), key }.into())).await;
    }
}

fn signed(client: &Client, key: &str, secret: &str, hours_off: i64) -> Client {
    let date = (jiff::Timestamp::now() + jiff::SignedDuration::from_hours(hours_off))
        .strftime("%Y%m%dT%H%M%SZ")
        .to_string();
    let digest =
        hmac::sign(&hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, secret.as_bytes()), date.as_bytes());
    let header = format!(
        "MQv2-HMAC-SHA1 Credential={key}, SignedHeaders=x-mq-date-time, Signature={}",
        hex::encode(digest)
    );
    Client { headers: vec![("authorization", header), ("x-mq-date-time", date)], ..client.clone() }
}

#[tokio::test]
async fn a_signature_needs_the_secret_of_a_present_key_and_a_date_of_some_time_zone() {
    let (server, client) = start().await;
    assert_eq!(signed(&client, "", "", 0).route().await, Code::Ok);
    secure(&server).await;
    assert_eq!(client.route().await, Code::Unauthorized);
    for (key, secret, hours_off, code) in [
        ("admin", SECRET, 14, Code::Ok),
        ("admin//Rocketmq", SECRET, -12, Code::Ok),
        ("admin", SECRET, -16, Code::Unauthorized),
        ("admin", "wrong", 0, Code::Unauthorized),
        ("nobody", "", 0, Code::Unauthorized),
        ("", "", 0, Code::Unauthorized),
    ] {
        assert_eq!(signed(&client, key, secret, hours_off).route().await, code, "{key} {secret} {hours_off}");
    }
    let user = signed(&client, USER, SECRET, 0);
    let mut stream = user.telemetry().await;
    assert!(stream.message().await.unwrap().unwrap().command.is_some());
    server.local().access().change(Change::DeleteKey(USER.to_owned()), false).await.unwrap();
    assert_eq!(mq_testkit::within(stream.message()).await.unwrap(), None);
    assert_eq!(user.route().await, Code::Unauthorized);
}

#[tokio::test]
async fn every_call_works_with_what_its_row_says_and_not_with_all_the_rest() {
    let (server, stranger) = start().await;
    secure(&server).await;
    for trial in trials("RocketMQ") {
        let client = Client {
            topic: named(&trial.name("TOPIC")),
            group: named(&trial.name("GROUP")),
            ..stranger.clone()
        };
        assert_eq!(stranger.status(&trial.operation, ()).await.code(), Code::Unauthorized);
        trial.set_rules(&server.local()).await;
        let code = Box::pin(attempt(
            &trial,
            &signed(&client, "admin", SECRET, 0),
            &signed(&client, USER, SECRET, 0),
        ))
        .await;
        assert_eq!(code, if trial.is_refused() { Code::Forbidden } else { Code::Ok }, "{trial}");
    }
}

async fn attempt(trial: &Trial, admin: &Client, user: &Client) -> Code {
    if trial.when != "that creates its topic" {
        admin.route().await;
        admin.send("a", Default::default()).await;
    }
    let poll = wire::ReceiveMessageRequest { auto_renew: trial.when == "of a push consumer", ..user.poll() };
    let handle = async || system(&admin.receive(admin.poll()).await).receipt_handle().to_owned();
    let delayed = SystemProperties { delivery_timestamp: in_seconds(3_600), ..Default::default() };
    match trial.operation.as_str() {
        call @ ("Heartbeat" | "NotifyClientTermination") => user.status(call, ()).await.code(),
        "Telemetry" => user
            .telemetry()
            .await
            .message()
            .await
            .ok()
            .flatten()
            .and_then(|it| it.status)
            .expect("it is answered")
            .code(),
        "QueryRoute" => user.route().await,
        call @ "QueryAssignment" => user
            .status(
                call,
                wire::QueryAssignmentRequest {
                    topic: user.topic.clone(),
                    group: user.group.clone(),
                    endpoints: "here".into(),
                },
            )
            .await
            .code(),
        "SendMessage" => user.try_send(vec![user.message("b", delayed)]).await,
        "RecallMessage" => user.recall(&admin.send("b", delayed).await.recall_handle).await,
        "EndTransaction" => {
            user.end(&admin.prepare("b", 3_600).await, wire::TransactionResolution::Commit).await
        }
        call @ "ReceiveMessage" => user.status(call, poll).await.code(),
        "AckMessage" => user.ack(&handle().await).await,
        "ChangeInvisibleDuration" => user.change_duration(&handle().await, seconds(1)).await,
        "ForwardMessageToDeadLetterQueue" => user.reject(&handle().await).await,
        other => panic!("{other} needs a case in this test"),
    }
}
