//! Logging in, rules and quotas, while rules are enforced.

use crate::client::{Client, batch, fetch_request, produce_request};
use crate::groups::{commit_request, join_request, sync};
use crate::running::{KafkaPort, start};
use crate::transactions::init_request;
use base64::prelude::{BASE64_STANDARD as BASE64, Engine};
use bytes::Bytes;
use mq_broker::access::{
    Change, CreateUser, Mode, Operation, Quota, Resource, ResourceType, Rule, Rules, SetQuota,
};
use mq_kafka_wire::alter_client_quotas::{self as quotas, EntityData, EntryData, OpData};
use mq_kafka_wire::alter_user_scram_credentials::{self as credentials, ScramCredentialUpsertion};
use mq_kafka_wire::consumer_protocol::Subscription;
use mq_kafka_wire::create_acls::AclCreation;
use mq_kafka_wire::delete_acls::DeleteAclsFilter;
use mq_kafka_wire::metadata::MetadataRequestTopic;
use mq_kafka_wire::{ErrorCode, api_versions, create_acls, delete_acls, describe_acls, fetch, metadata};
use mq_kafka_wire::{
    describe_groups, end_txn, init_producer_id, leave_group, list_transactions, sasl_authenticate,
    sasl_handshake, write_bare,
};
use mq_testkit::Running;
use ring::{digest, hmac, pbkdf2};
use std::time::{Duration, Instant};

const PASSWORD: &str = "correct horse";
// Kafka's numbers of operations.
pub(crate) const READ: i8 = 3;
pub(crate) const WRITE: i8 = 4;

/// A broker that enforces its rules, a connection of its administrator, and one of "ada", who has no rules.
pub(crate) async fn start_secured() -> (Running, Client, Client) {
    let running = start().await;
    let password =
        Some(running.local().access().password_keys(PASSWORD.to_owned()).await.expect("it is valid"));
    let (name, roles, initial_mode) =
        ("admin".to_owned(), vec!["admin".to_owned()], Some(Mode::Enforce.into()));
    let admin = CreateUser { name, password, roles, initial_mode, ..Default::default() };
    running.local().access().change(Change::CreateUser(Box::new(admin)), false).await.expect("it is created");
    let mut admin = log_in(&running, 1, "admin", PASSWORD).await.expect("the password is right");
    set_password(&mut admin, 1, salted(PASSWORD, b"salt", 8_192)).await;
    let ada = log_in(&running, 1, "ada", PASSWORD).await.expect("the password is right");
    (running, admin, ada)
}

async fn set_password(admin: &mut Client, mechanism: i8, salted_password: Vec<u8>) {
    set_keys(admin, "ada", mechanism, b"salt", salted_password).await;
}

pub(crate) async fn set_keys(
    admin: &mut Client,
    name: &str,
    mechanism: i8,
    salt: &'static [u8],
    salted_password: Vec<u8>,
) {
    let (name, salt, salted_password) = (name.to_owned(), Bytes::from_static(salt), salted_password.into());
    let upsertions =
        vec![ScramCredentialUpsertion { name, mechanism, iterations: 8_192, salt, salted_password }];
    let response = admin.call(&credentials::Request { upsertions, deletions: Vec::new() }).await;
    assert_eq!(response.results[0].error_code, ErrorCode::NONE, "{response:?}");
}

fn salted(password: &str, salt: &[u8], iterations: u32) -> Vec<u8> {
    let (mut salted, iterations) = (vec![0; 32], iterations.try_into().expect("it is not 0"));
    pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, iterations, salt, password.as_bytes(), &mut salted);
    salted
}

/// Sends a message of SASL as this version of the handshake demands. `None`: it is refused.
async fn step(client: &mut Client, version: i16, message: String) -> Option<String> {
    let answer = if version == 0 {
        client.send_bytes(write_bare(message.as_bytes())).await;
        client.frame().await?
    } else {
        let response = client.call(&sasl_authenticate::Request { auth_bytes: message.into() }).await;
        if response.error_code != ErrorCode::NONE {
            assert_eq!(
                (response.error_code, client.frame().await),
                (ErrorCode::SASL_AUTHENTICATION_FAILED, None)
            );
            return None;
        }
        response.auth_bytes.expect("mq never sends null")
    };
    String::from_utf8(answer.into()).ok()
}

async fn log_in(running: &Running, version: i16, user: &str, password: &str) -> Option<Client> {
    let mut client = running.connect().await;
    client.call_in(version, &sasl_handshake::Request { mechanism: "SCRAM-SHA-256".to_owned() }).await;
    let challenge = step(&mut client, version, format!("n,,n={user},r=nonce")).await?;
    let [nonce, salt, iterations] = Vec::from_iter(challenge.split(',').map(|part| &part[2..]))[..] else {
        panic!("{challenge}")
    };
    let salted =
        salted(password, &BASE64.decode(salt).expect("base64"), iterations.parse().expect("a number"));
    let sign = |key: &[u8], text: &str| hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text.as_bytes());
    let (client_key, transcript) =
        (sign(&salted, "Client Key"), format!("n={user},r=nonce,{challenge},c=biws,r={nonce}"));
    let signature = sign(digest::digest(&digest::SHA256, client_key.as_ref()).as_ref(), &transcript);
    let proof =
        Vec::from_iter(client_key.as_ref().iter().zip(signature.as_ref()).map(|(one, other)| one ^ other));
    let last = step(&mut client, version, format!("c=biws,r={nonce},p={}", BASE64.encode(proof))).await?;
    assert_eq!(last, format!("v={}", BASE64.encode(sign(sign(&salted, "Server Key").as_ref(), &transcript))));
    Some(client)
}

async fn allow(admin: &mut Client, operation: i8) {
    allow_on(admin, operation, 2, "ord").await;
}

/// Gives "ada" a rule for the resources of this type whose names begin so.
pub(crate) async fn allow_on(admin: &mut Client, operation: i8, resource_type: i8, prefix: &str) {
    let acl = AclCreation {
        resource_type,
        resource_name: prefix.to_owned(),
        resource_pattern_type: 4,
        principal: "User:ada".to_owned(),
        host: "*".to_owned(),
        operation,
        permission_type: 3,
    };
    let response = admin.call(&create_acls::Request { creations: vec![acl] }).await;
    assert_eq!(response.results[0].error_code, ErrorCode::NONE, "{response:?}");
}

#[tokio::test]
async fn a_stranger_learns_only_the_versions_and_mechanisms() {
    let (running, _, _) = start_secured().await;
    let (mut silent, mut plain, mut large) =
        (running.connect().await, running.connect().await, running.connect().await);
    assert_eq!(silent.call(&api_versions::Request::default()).await.error_code, ErrorCode::NONE);
    silent.send(12, &metadata::Request::default()).await;
    let refused = plain.call(&sasl_handshake::Request { mechanism: "PLAIN".to_owned() }).await;
    assert_eq!(
        refused.error_code,
        ErrorCode::UNSUPPORTED_SASL_MECHANISM,
        "the password could be read on its way"
    );
    large.send_bytes(&(1_u32 << 20).to_be_bytes()[..]).await;
    assert_eq!(tokio::join!(silent.frame(), plain.frame(), large.frame()), (None, None, None));
    let (old, new, unknown) = tokio::join!(
        log_in(&running, 0, "admin", "wrong"),
        log_in(&running, 1, "admin", "wrong"),
        log_in(&running, 1, "nobody", PASSWORD)
    );
    assert!(old.is_none() && new.is_none() && unknown.is_none());
    let mut old = log_in(&running, 0, "admin", PASSWORD).await.expect("the password is right");
    assert_eq!(old.produce(0, &batch(b"x")).await, 0);
}

#[tokio::test]
async fn a_user_may_do_what_acls_allow_and_is_told_what_is_forbidden() {
    let (running, mut admin, mut ada) = start_secured().await;
    let asked = ["orders", "other"]
        .map(|name| MetadataRequestTopic { name: Some(name.to_owned()), ..Default::default() });
    let found =
        ada.call(&metadata::Request { topics: Some(asked.into()), ..Default::default() }).await.topics;
    assert!(
        found.iter().all(|it| it.error_code == ErrorCode::TOPIC_AUTHORIZATION_FAILED),
        "existing or not: {found:?}"
    );
    assert_eq!(ada.call(&metadata::Request::default()).await.topics, []);
    assert_eq!(
        ada.call(&init_producer_id::Request::default()).await.error_code,
        ErrorCode::CLUSTER_AUTHORIZATION_FAILED
    );
    assert_eq!(
        ada.call(&describe_acls::Request::default()).await.error_code,
        ErrorCode::CLUSTER_AUTHORIZATION_FAILED
    );

    allow(&mut admin, READ).await;
    let rules =
        running.local().access().all().expect("it is local").rules.iter().cloned().collect::<Vec<_>>();
    assert_eq!(Vec::from_iter(rules.iter().map(ToString::to_string)), ["allow ada read topic:ord*"]);
    let refused = ada.try_produce(&produce_request(0, batch(b"x").to_bytes())).await;
    assert_eq!(refused.error_code, ErrorCode::TOPIC_AUTHORIZATION_FAILED);
    let committed = ada.call_in(9, &commit_request("billing", &[(0, 0)])).await;
    assert_eq!(committed.topics[0].partitions[0].error_code, ErrorCode::GROUP_AUTHORIZATION_FAILED);
    assert_eq!(ada.fetch(&fetch_request(&[(0, 0)])).await[0].error_code, ErrorCode::NONE);

    allow(&mut admin, WRITE).await;
    let waiting = ada.send(12, &fetch::Request { max_wait_ms: 600_000, ..fetch_request(&[(0, 0)]) }).await;
    let filter = DeleteAclsFilter {
        resource_type_filter: 1,
        resource_name_filter: Some("orders".to_owned()),
        pattern_type_filter: 2,
        operation: READ,
        permission_type: 1,
        ..Default::default()
    };
    assert_eq!(
        admin.call(&delete_acls::Request { filters: vec![filter] }).await.filter_results[0]
            .matching_acls
            .len(),
        1
    );
    let ended = ada.receive::<fetch::Request>(12, waiting).await;
    assert_eq!(ended.responses[0].partitions[0].error_code, ErrorCode::TOPIC_AUTHORIZATION_FAILED);
    assert_eq!(ada.produce(0, &batch(b"x")).await, 0);
}

#[tokio::test]
async fn each_mechanism_has_its_own_password_and_its_own_sessions() {
    let (running, mut admin, mut ada) = start_secured().await;
    let delete = |mechanism| credentials::Request {
        deletions: vec![credentials::ScramCredentialDeletion { name: "ada".to_owned(), mechanism }],
        upsertions: Vec::new(),
    };
    let mut check_unaffected = async || {
        ada.call(&metadata::Request::default()).await;
        assert!(log_in(&running, 1, "ada", PASSWORD).await.is_some());
    };
    set_password(&mut admin, 2, vec![1; 64]).await;
    check_unaffected().await;
    assert_eq!(admin.call(&delete(2)).await.results[0].error_code, ErrorCode::NONE);
    check_unaffected().await;

    set_password(&mut admin, 2, vec![1; 64]).await;
    assert_eq!(admin.call(&delete(1)).await.results[0].error_code, ErrorCode::NONE);
    let (answer, again) = tokio::join!(ada.frame(), log_in(&running, 1, "ada", PASSWORD));
    assert!(answer.is_none() && again.is_none());
}

#[tokio::test]
async fn a_password_that_serves_both_mechanisms_is_replaced_as_a_whole() {
    let (running, mut admin, _) = start_secured().await;
    set_keys(&mut admin, "admin", 2, b"salt", vec![1; 64]).await;
    assert!(log_in(&running, 1, "admin", PASSWORD).await.is_none());
}

#[tokio::test]
async fn clients_with_the_old_password_do_not_lock_out_those_with_the_new_one() {
    let (running, mut admin, _) = start_secured().await;
    set_keys(&mut admin, "ada", 1, b"pepper", salted("a new password", b"pepper", 8_192)).await;
    for _ in 0..8 {
        assert!(log_in(&running, 1, "ada", PASSWORD).await.is_none());
    }
    assert!(log_in(&running, 1, "ada", "a new password").await.is_some());
}

#[tokio::test]
async fn a_user_over_its_quota_is_told_to_pause_and_gets_no_records() {
    let (running, mut admin, mut ada) = start_secured().await;
    allow(&mut admin, READ).await;
    allow(&mut admin, WRITE).await;
    let entity = vec![EntityData { entity_type: "user".to_owned(), entity_name: Some("ada".to_owned()) }];
    let ops = ["producer_byte_rate", "consumer_byte_rate"].map(|key| OpData {
        key: key.to_owned(),
        value: 100.0,
        remove: false,
    });
    let set = admin
        .call(&quotas::Request { entries: vec![EntryData { entity, ops: ops.into() }], validate_only: false })
        .await;
    assert_eq!(set.entries[0].error_code, ErrorCode::NONE, "{set:?}");
    admin.produce(0, &batch(&[0; 100_000])).await;
    assert_eq!(crate::client::base_offsets(&ada.fetch(&fetch_request(&[(0, 0)])).await[0]), [0]);
    let throttled = ada.call_in(12, &fetch_request(&[(0, 0)])).await;
    assert!(
        throttled.throttle_time_ms == 20_000
            && crate::client::batches(&throttled.responses[0].partitions[0]).is_empty()
    );
    let produced = ada.call_in(12, &produce_request(0, batch(&[0; 100_000]).to_bytes())).await;
    assert_eq!(
        (produced.throttle_time_ms, produced.responses[0].partition_responses[0].base_offset),
        (20_000, 1)
    );
    let mut again = log_in(&running, 1, "ada", PASSWORD).await.expect("the password is right");
    let refused = again.try_produce(&produce_request(0, batch(b"x").to_bytes())).await;
    assert_eq!(
        refused.error_code,
        ErrorCode::NOT_ENOUGH_REPLICAS,
        "a new connection is no way around the quota"
    );
}

#[tokio::test]
async fn refused_records_count_against_the_quota() {
    let (running, mut admin, mut ada) = start_secured().await;
    allow(&mut admin, WRITE).await;
    let quota = Some(Quota { bytes_in_per_second: 100, ..Quota::default() });
    let change = Change::SetQuota(SetQuota { user: "ada".to_owned(), quota });
    running.local().access().change(change, false).await.expect("the quota is valid");
    let produced = ada.call_in(12, &produce_request(0, Bytes::from(vec![7; 100_000]))).await;
    assert_eq!(
        (produced.throttle_time_ms, produced.responses[0].partition_responses[0].error_code),
        (20_000, ErrorCode::INVALID_RECORD)
    );
}

#[tokio::test]
async fn a_new_connection_for_each_request_skips_no_pause() {
    let (running, _admin, ada) = start_secured().await;
    let quota = Some(Quota { requests_per_second: 1, ..Quota::default() });
    let change = Change::SetQuota(SetQuota { user: "ada".to_owned(), quota });
    running.local().access().change(change, false).await.expect("the quota is valid");
    let (began, mut client) = (Instant::now(), ada);
    for _ in 0..3 {
        client.call(&metadata::Request::default()).await;
        client = log_in(&running, 1, "ada", PASSWORD).await.expect("the password is right");
    }
    assert!(began.elapsed() > Duration::from_millis(1_900), "{:?}", began.elapsed());
}

#[tokio::test]
async fn a_reader_of_a_group_neither_sees_hidden_topics_in_it_nor_removes_the_members_of_others() {
    let (running, mut admin, mut ada) = start_secured().await;
    allow(&mut admin, READ).await;
    let mut join = join_request("");
    let topics = vec!["orders".to_owned(), "secret".to_owned()];
    join.protocols[0].metadata = Subscription { topics, ..Default::default() }.to_bytes();
    assert_eq!(ada.call_in(2, &join).await.error_code, ErrorCode::GROUP_AUTHORIZATION_FAILED);
    let resource =
        Resource { kind: ResourceType::Group.into(), name: join.group_id.clone(), is_prefix: false };
    let rule =
        Rule { subject: "ada".to_owned(), resource, operation: Operation::Read.into(), ..Default::default() };
    running
        .local()
        .access()
        .change(Change::AddRules(Rules { rules: vec![rule] }), false)
        .await
        .expect("it is valid");
    let joined = admin.call_in(2, &join).await;
    sync(&mut admin, &joined).await;

    let describe = describe_groups::Request { groups: vec![join.group_id.clone()], ..Default::default() };
    for (client, expected) in [(&mut admin, &["orders", "secret"][..]), (&mut ada, &["orders"])] {
        let member = client.call(&describe).await.groups.remove(0).members.remove(0);
        assert_eq!(
            Subscription::from_bytes(member.member_metadata).expect("it is well formed").topics,
            expected
        );
    }
    let leave =
        leave_group::Request { group_id: join.group_id, member_id: joined.member_id, ..Default::default() };
    assert_eq!(ada.call_in(1, &leave).await.error_code, ErrorCode::GROUP_AUTHORIZATION_FAILED);
    assert_eq!(admin.call_in(1, &leave).await.error_code, ErrorCode::NONE);
}

#[tokio::test]
async fn a_writer_of_a_topic_needs_a_rule_for_each_transactional_id() {
    let (running, mut admin, mut ada) = start_secured().await;
    allow(&mut admin, WRITE).await;
    let resource =
        Resource { kind: ResourceType::Transaction.into(), name: "ada-".to_owned(), is_prefix: true };
    let rule = Rule {
        subject: "ada".to_owned(),
        resource,
        operation: Operation::Write.into(),
        ..Default::default()
    };
    running.local().access().change(Change::AddRules(Rules { rules: vec![rule] }), false).await.unwrap();
    assert_eq!(ada.call(&init_request("ada-1", 1_000)).await.error_code, ErrorCode::NONE);
    let theirs = admin.call(&init_request("other", 60_000)).await;
    let forbidden = ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED;
    assert_eq!(ada.call(&init_request("other", 1_000)).await.error_code, forbidden);
    let end = end_txn::Request {
        transactional_id: "other".to_owned(),
        producer_id: theirs.producer_id,
        ..Default::default()
    };
    assert_eq!(ada.call(&end).await.error_code, forbidden);
    let listed = ada.call(&list_transactions::Request::default()).await.transaction_states;
    assert_eq!(Vec::from_iter(listed.into_iter().map(|it| it.transactional_id)), ["ada-1"]);
}

#[tokio::test]
async fn a_large_frame_of_a_stranger_counts_in_the_memory_pool() {
    let (running, _, _) = start_secured().await;
    let has = |bytes| mq_testkit::require(running.memory().usage()["requests"] == bytes, "the usage differs");
    let mut stranger = running.connect().await;
    stranger.send_bytes(&400_000_u32.to_be_bytes()[..]).await;
    mq_testkit::eventually(async || has(400_000)).await;

    drop(stranger);
    mq_testkit::eventually(async || has(0)).await;
}
