//! Dead letters move with the present rights and the quota of the user who has chosen where they go.

use crate::client::{Client, consume, declare};
use crate::dead_letters::{full, next, to};
use crate::logins::start_secured;
use crate::user_ids::{create_topic, produce};
use mq_amqp_wire::{Method, Value};
use mq_broker::access::{
    Change, CreateUser, Operation, Quota, Resource, ResourceType, Rule, Rules, SetQuota,
};
use mq_broker::auth::{Credentials, Meter};
use mq_broker::{BrokerSession, FetchedRecords, ReadCharge, ResolvedQueue, Session, TopicPartition};
use mq_exchanges::VirtualHost;
use mq_testkit::{Running, eventually, require};
use mq_types::batch::NewRecord;
use std::collections::BTreeMap;
use std::time::Duration;

const EXPIRES: [(&str, Value); 1] = [("x-message-ttl", Value::U8(0))];

/// A rule for ada.
fn rule(deny: bool, operation: Operation, kind: ResourceType, prefix: &str) -> Rules {
    let resource = Resource { kind: kind.into(), name: prefix.to_owned(), is_prefix: true };
    let subject = "ada".to_owned();
    Rules { rules: vec![Rule { subject, resource, operation: operation.into(), deny, ..Default::default() }] }
}

pub(crate) async fn change(running: &Running, change: Change) {
    running.local().access().change(change, false).await.unwrap();
}

async fn allow_all(running: &Running) {
    for kind in [ResourceType::Topic, ResourceType::Group] {
        change(running, Change::AddRules(rule(false, Operation::All, kind, ""))).await;
    }
}

async fn connect(running: &Running, user: &str) -> Client {
    let response = format!("\0{user}\0correct horse");
    Client::connect(running.address()).await.log_in("PLAIN", response.as_bytes()).await.unwrap()
}

async fn log_in(running: &Running, user: &str) -> BrokerSession {
    let (session, credentials) =
        (Session::anonymous(running.address(), "test"), Credentials::from_password(user, "correct horse"));
    running.broker.with_session(running.broker.authority().log_in(&session, credentials).await)
}

/// A broker on which ada may do everything, and the administrator's connection, which has declared the queue "dead".
async fn start() -> (Running, Client) {
    let running = start_secured(None).await;
    allow_all(&running).await;
    let mut admin = connect(&running, "admin").await;
    admin.ok(&declare("dead", false, &[])).await;
    (running, admin)
}

/// The queue "workers" of ada on the topic "jobs", whose records die at once and go to "dead".
async fn queue_of_ada(running: &Running) -> ResolvedQueue {
    create_topic(&running.local(), "jobs", 1).await;
    let set =
        [("dead.letter.topic", "dead"), ("ttl.ms", "0")].map(|(key, it)| (key.to_owned(), it.to_owned()));
    log_in(running, "ada").await.queues().configure("jobs", "workers", set.into(), Vec::new()).await.unwrap()
}

async fn produce_job(running: &Running, value: &[u8]) {
    produce(&running.local(), "jobs", &NewRecord { value: Some(value), ..NewRecord::default() })
        .await
        .unwrap();
}

/// Waits until health says that dead letters are paused, and returns why.
pub(crate) async fn paused(running: &Running) -> String {
    eventually(async || {
        let found = running.broker.health().into_iter().find(|it| it.code == "DEAD_LETTERS_PAUSED");
        Ok(found.ok_or("dead letters are not paused")?.message)
    })
    .await
}

#[tokio::test]
async fn dead_letters_wait_while_their_user_lacks_a_right() {
    let (running, mut admin) = start().await;
    connect(&running, "ada").await.ok(&declare("payroll", false, &to("dead", &EXPIRES))).await;
    admin.ok(&declare("payroll", false, &to("dead", &EXPIRES))).await;
    for (operation, topic) in [(Operation::Read, "payroll"), (Operation::Write, "dead")] {
        let deny = rule(true, operation, ResourceType::Topic, topic);
        change(&running, Change::AddRules(deny.clone())).await;
        admin.publish("payroll", topic);
        admin.flush().await;
        let why = paused(&running).await;
        assert!(why.contains(&format!("user \"ada\", who may not {operation} ")), "{why}");
        assert!(why.contains("none denies it"), "{why}");
        assert!(why.contains("`mqctl queue take-over payroll amqp`"), "{why}");
        assert_eq!(admin.count("dead").await, 0);

        change(&running, Change::RemoveRules(deny)).await;
        assert_eq!(next(&mut admin, "dead").await.body, topic);
        let of = running.local().queues().find("payroll", "amqp").unwrap().partition(0).unwrap();
        eventually(async || {
            require(
                running.local().queues().describe(&of).await.unwrap().dead_count == 0,
                "a dead letter waits",
            )
        })
        .await;
    }
}

#[tokio::test]
async fn the_dead_letters_of_a_deleted_user_wait_until_they_are_taken_over() {
    let (running, mut admin) = start().await;
    queue_of_ada(&running).await;
    change(&running, Change::DeleteUser("ada".to_owned())).await;
    let namesake = CreateUser { name: "ada".to_owned(), ..CreateUser::default() };
    change(&running, Change::CreateUser(namesake.into())).await;
    allow_all(&running).await;
    produce_job(&running, b"job").await;
    assert!(paused(&running).await.contains("user \"ada\", who was deleted"));
    assert_eq!(admin.count("dead").await, 0);

    let session = log_in(&running, "admin").await;
    let queue = session.queues().find("jobs", "workers").unwrap();
    let queue = session.queues().take_over(&queue, BTreeMap::new(), Vec::new()).await.unwrap();
    let route = session.queues().dead_letter_route(&queue).unwrap();
    assert_eq!((route.user.as_deref(), route.obstacle), (Some("admin"), None));
    assert_eq!(next(&mut admin, "dead").await.body, "job");
}

/// Creates a user who may do these operations with all topics, and declares the queue "payroll" as that user.
async fn deploy(running: &Running, name: &str, operations: &[Operation]) {
    let password = Some(running.local().access().password_keys("correct horse".to_owned()).await.unwrap());
    change(
        running,
        Change::CreateUser(CreateUser { name: name.to_owned(), password, ..Default::default() }.into()),
    )
    .await;
    for operation in operations {
        let mut rules = rule(false, *operation, ResourceType::Topic, "");
        rules.rules[0].subject = name.to_owned();
        change(running, Change::AddRules(rules)).await;
    }
    connect(running, name).await.ok(&declare("payroll", false, &to("dead", &EXPIRES))).await;
}

#[tokio::test]
async fn a_user_who_declares_the_queue_again_replaces_a_deleted_one() {
    let (running, mut admin) = start().await;
    let delete = async |name: &str| change(&running, Change::DeleteUser(name.to_owned())).await;
    let acting_name =
        || running.local().queues().find("payroll", "amqp").unwrap().acting_user().unwrap().name.clone();
    for name in ["january", "february", "trial"] {
        deploy(&running, name, &[Operation::All]).await;
    }
    deploy(&running, "reader", &[Operation::Create, Operation::Read]).await;
    assert_eq!(acting_name(), "january");

    delete("trial").await;
    delete("january").await;
    assert_eq!(acting_name(), "february");
    admin.publish("payroll", "first");
    assert_eq!(next(&mut admin, "dead").await.body, "first");

    // The reader could not have chosen the destination.
    delete("february").await;
    admin.publish("payroll", "second");
    admin.flush().await;
    assert!(paused(&running).await.contains("user \"february\", who was deleted"));
    deploy(&running, "march", &[Operation::All]).await;
    assert_eq!(next(&mut admin, "dead").await.body, "second");
}

#[tokio::test]
async fn nobody_takes_over_what_it_could_not_move() {
    let (running, _admin) = start().await;
    let queue = queue_of_ada(&running).await;
    change(&running, Change::AddRules(rule(true, Operation::Write, ResourceType::Topic, "dead"))).await;
    let taken = log_in(&running, "ada").await.queues().take_over(&queue, BTreeMap::new(), Vec::new()).await;
    assert!(taken.unwrap_err().to_string().contains("write topic:dead"));
}

/// At one byte per second, the pause in seconds is the number of bytes that were charged.
#[tokio::test]
async fn a_session_is_charged_for_the_records_that_it_produces_and_takes() {
    const RECORD_BYTES: u64 = 100_000;
    let (running, _admin) = start().await;
    create_topic(&running.local(), "jobs", 1).await;
    let quota = Some(Quota { bytes_in_per_second: 1, bytes_out_per_second: 1, ..Quota::default() });
    change(&running, Change::SetQuota(SetQuota { user: "ada".to_owned(), quota })).await;
    let ada = log_in(&running, "ada").await;
    let record = NewRecord { value: Some(&[0; RECORD_BYTES as usize]), ..NewRecord::default() };
    for _ in 0..2 {
        produce(&ada, "jobs", &record).await.unwrap();
    }
    assert!(!ada.quota_pause(Meter::BytesIn).is_zero());

    let jobs =
        ada.resolve(&TopicPartition { topic: "jobs".to_owned(), partition: 0, topic_id: None }).unwrap();
    let fetched = ada.fetch(&jobs, 0, 1 << 20).await.unwrap();
    assert!(!ada.quota_pause(Meter::BytesOut).is_zero());
    ada.refund(ReadCharge::of(&fetched));
    assert!(ada.quota_pause(Meter::BytesOut).is_zero());

    let take_one = |records: &mut FetchedRecords| {
        records.next_record()?;
        if let Some((second, _)) = records.next_record()? {
            records.put_back(second.offset);
        }
        Ok(())
    };
    for (offset, charged_count) in [(0, 1), (1, 2)] {
        ada.fetch_records(&jobs, offset, 1 << 20, take_one).await.unwrap();
        let charged_bytes = ada.quota_pause(Meter::BytesOut).as_secs();
        assert_eq!((charged_bytes + RECORD_BYTES / 2) / RECORD_BYTES, charged_count);
    }
}

#[tokio::test]
async fn dead_letters_count_against_the_quota_and_wait_for_it() {
    let (running, mut admin) = start().await;
    let of = queue_of_ada(&running).await.partition(0).unwrap();
    let set_quota = |quota| Change::SetQuota(SetQuota { user: "ada".to_owned(), quota });
    change(&running, set_quota(Some(Quota { bytes_in_per_second: 1, ..Quota::default() }))).await;
    produce_job(&running, &[0; 10_000]).await;
    next(&mut admin, "dead").await;
    let (ada, local) = (log_in(&running, "ada").await, running.local());
    let dead_count = async || local.queues().describe(&of).await.unwrap().dead_count;
    eventually(async || require(dead_count().await == 0, "a dead letter waits")).await;
    assert!(ada.quota_pause(Meter::BytesIn) > Duration::from_secs(9_000));

    produce_job(&running, b"second").await;
    eventually(async || require(dead_count().await != 0, "no dead letter waits")).await;
    assert_eq!(admin.count("dead").await, 0);
    change(&running, set_quota(None)).await;
    assert_eq!(next(&mut admin, "dead").await.body, "second");
}

#[tokio::test]
async fn a_full_queue_makes_no_dead_letter_of_what_it_refuses_without_the_right() {
    let (running, mut admin) = start().await;
    let arguments = to("dead", &full("reject-publish-dlx", 1));
    connect(&running, "ada").await.ok(&declare("payroll", false, &arguments)).await;
    admin.ok(&Method::ConfirmSelect { no_wait: false }).await;
    admin.publish("payroll", "fits");
    assert!(matches!(admin.method().await, Method::BasicAck { .. }));
    admin.publish("payroll", "allowed");
    assert!(matches!(admin.method().await, Method::BasicNack { .. }));
    assert_eq!(next(&mut admin, "dead").await.body, "allowed");

    change(&running, Change::AddRules(rule(true, Operation::Read, ResourceType::Topic, "payroll"))).await;
    admin.publish("payroll", "denied");
    assert!(matches!(admin.method().await, Method::BasicNack { .. }));
    assert_eq!(admin.count("dead").await, 0);
}

#[tokio::test]
async fn a_queue_that_ends_with_its_consumer_waits_for_its_paused_dead_letters() {
    let (running, mut admin) = start().await;
    let mut declaration = declare("brief", false, &to("dead", &[]));
    if let Method::QueueDeclare { auto_delete, .. } = &mut declaration {
        *auto_delete = true;
    }
    connect(&running, "ada").await.ok(&declaration).await;
    let deny = rule(true, Operation::Write, ResourceType::Topic, "dead");
    change(&running, Change::AddRules(deny.clone())).await;
    admin.publish("brief", "job");
    admin.ok(&consume("brief", false, &[])).await;
    let delivery_tag = admin.delivery().await.tag;
    admin.send(&Method::BasicReject { delivery_tag, requeue: false });
    admin.flush().await;
    paused(&running).await;

    let host = VirtualHost::open(running.exchanges(), &running.local(), "/");
    host.consumer_ended(&host.queue("brief").await.unwrap(), 0).await;
    change(&running, Change::RemoveRules(deny)).await;
    assert_eq!(next(&mut connect(&running, "admin").await, "dead").await.body, "job");
}
