//! The mirror on a shared or managed Kafka: denials, quotas, and logins with extensions.

use std::{collections::BTreeSet, time::Duration};

use mq_kafka_wire::{ErrorCode, fetch, metadata};
use mq_types::{Offset, Term};
use serde_json::{Value, json};

use super::{commit, create_root, groups, problems::wait_for_group, source, values};
use crate::{
    broker::{broker_after, scratch},
    kafka::{Kafka, State, batch},
    program::{Mqctl, assert_fields, json_of},
};

const GROUP_DENIED: ErrorCode = ErrorCode::GROUP_AUTHORIZATION_FAILED;
const TOPIC_DENIED: ErrorCode = ErrorCode::TOPIC_AUTHORIZATION_FAILED;

/// Three groups, of which the second is to be refused.
fn with_groups() -> State {
    State { batches: vec![batch(0, "abc")], groups: vec![("a", 1), ("b", 2), ("c", 3)], ..State::default() }
}

async fn report(mqctl: &Mqctl, command: &str, code: i32) -> Value {
    let ran = mqctl.run(&format!("{command} -o json")).await;
    assert_eq!(ran.status.code(), Some(code), "{ran:?}");
    json_of(&ran)
}

#[tokio::test(flavor = "multi_thread")]
async fn an_error_of_one_group_affects_no_other() {
    let (mqctl, _broker) = broker_after(&[]).await;
    let kafka = Kafka::start(with_groups()).await;
    for (of_group, of_partition, code, denied) in [
        (GROUP_DENIED, ErrorCode::NONE, 0, json!(["b"])),
        (ErrorCode::INVALID_GROUP_ID, ErrorCode::NONE, 1, json!([])),
        (ErrorCode::NONE, TOPIC_DENIED, 1, json!([])),
        (ErrorCode::NONE, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, 0, json!([])),
    ] {
        kafka.state().group_errors = vec![("b", of_group, of_partition)];
        let report = report(&mqctl, &kafka.mirror("--dry-run"), code).await;
        assert_eq!(groups(&report), ["a null would_set", "c null would_set"], "{of_group} {of_partition}");
        assert_eq!(report["denied_groups"], denied);
        assert_eq!(report["problems"].to_string().contains(r#"the group \"b\""#), code == 1);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_denied_group_may_be_left_out_unless_its_offsets_in_mq_become_outdated() {
    let (mqctl, _broker) = broker_after(&[]).await;
    let kafka = Kafka::start(with_groups()).await;
    kafka.state().group_errors = vec![("b", GROUP_DENIED, ErrorCode::NONE)];
    assert!(mqctl.fails(1, &kafka.mirror("")).await.contains("--without denied-groups"));
    assert!(
        mqctl
            .says(&kafka.mirror("-q --without denied-groups"))
            .await
            .contains("may not describe, of the groups b")
    );

    kafka.state().group_errors = vec![("c", GROUP_DENIED, ErrorCode::NONE)];
    let report = report(&mqctl, &kafka.mirror("--without denied-groups"), 1).await;
    assert_eq!(groups(&report), ["a 1 unchanged", "b 2 set"]);
    assert!(report["error"].to_string().contains("may be outdated"), "{report}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_does_not_reset_a_denied_group() {
    let (mqctl, _broker) = broker_after(&[]).await;
    let (kafka, directory) = (Kafka::start(with_groups()).await, scratch());
    mqctl.ok(&kafka.mirror("t")).await;
    commit(&mqctl, "new", 1, "").await;

    kafka.state().group_errors = vec![("b", GROUP_DENIED, ErrorCode::NONE)];
    let options = format!("--rollback {} --rollback-from kafka://127.0.0.1:1", directory.path().display());
    let rollback = mqctl.json(&kafka.mirror(&options)).await;
    assert_fields(&rollback, &json!({"new_groups": ["new"], "denied_groups": ["b"]}));
    assert!(!kafka.state().seen.topics.contains("*"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_named_topic_that_is_denied_or_missing_affects_no_other() {
    let (source, broker, mirror) = source().await;
    for line in [
        "topic create hidden ours unreadable -p 1",
        "produce ours a b",
        "produce unreadable x",
        "group seek billing -t ours --to 1",
        "group seek billing -t hidden --to 0",
        "group seek strangers -t hidden --to 0",
    ] {
        source.ok(line).await;
    }
    let directory = create_root(&broker).await;
    let password = directory.path().join("password").display().to_string();
    for line in [
        format!("user create team --new-password-file {password}").as_str(),
        "acl allow team read,describe-configs topic:ours*",
        "acl allow team describe,describe-configs topic:unreadable",
        "acl allow team describe group:billing",
        "acl allow team describe cluster",
        "auth enforce",
    ] {
        source.ok(&format!("--user root --password-file {password} {line}")).await;
    }

    let (target, _broker) = broker_after(&[]).await;
    let login = format!("--from-user team --from-password-file {password}");
    let report = report(&target, &format!("{mirror} {login} hidden ours ours-typo unreadable"), 1).await;
    let failed = Vec::from_iter(report["problems"].as_array().unwrap().iter().map(|one| &one["topic"]));
    assert_eq!(failed, ["hidden", "ours-typo", "unreadable"], "{report}");
    assert_eq!(groups(&report), ["billing 1 set"]);
    assert_eq!(values(&target, "ours").await, "ab");
    assert!(target.fails(1, &format!("{mirror} {login} ourse")).await.contains(r#"did you mean "ours""#));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_that_is_denied_during_a_run_does_not_count_as_deleted() {
    let (mqctl, _broker) = broker_after(&["topic create t -p 1"]).await;
    let kafka = Kafka::start(State { topic_id: 1, ..with_groups() }).await;
    let following = mqctl.start(&kafka.mirror("t --follow -o json"));
    wait_for_group(&mqctl, "c").await;

    kafka.state().topic_error = TOPIC_DENIED;
    let problems = json_of(&following.finish().await)["problems"].clone();
    assert_eq!(problems.as_array().unwrap().len(), 1, "{problems}");
    assert!(
        problems[0]["error"].to_string().contains("t/0: Kafka answers TOPIC_AUTHORIZATION_FAILED"),
        "{problems}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_named_topics_are_requested() {
    let (mqctl, _broker) = broker_after(&[]).await;
    let kafka = Kafka::start(with_groups()).await;
    for options in ["t", "t --verify"] {
        mqctl.ok(&kafka.mirror(options)).await;
    }
    assert_eq!(Vec::from_iter(&kafka.state().seen.topics), ["__consumer_offsets", "t"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn every_request_waits_for_the_throttle_time_of_the_one_before() {
    let (mqctl, _broker) = broker_after(&[]).await;
    let kafka =
        Kafka::start(State { throttle_time_ms: 30, quota_bytes: Some(1 << 20), ..with_groups() }).await;
    // A new leader epoch in the second fetch makes the mirror ask where the old one ended.
    let mut last = batch(4, "e");
    last.stamp(Offset(4), Term(2));
    kafka.state().batches.extend([batch(3, "d"), last]);
    // The import of the ACLs fails without an administrator, but only after they were read.
    let report = report(&mqctl, &kafka.mirror("--acls"), 1).await;
    assert_eq!(values(&mqctl, "t").await, "abcde");
    assert!(report["throttled_ms"].as_u64().unwrap() > 0);

    let seen = &kafka.state().seen;
    assert!(seen.pause_min().unwrap() >= Duration::from_millis(30), "{:?}", seen.requests);
    let keys = Vec::from_iter(seen.requests.iter().map(|(key, _)| *key));
    assert_eq!(BTreeSet::from_iter(&keys).len(), 8, "each kind of request is covered");
    assert_eq!(
        seen.fetch_bytes[..3],
        [16 << 20, 4 << 20, 1 << 20],
        "a fetch shrinks until the quota admits it"
    );
    assert!(!keys.windows(2).any(|pair| pair == [fetch::KEY, metadata::KEY]), "throttling is no failure");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_rate_limit_bounds_the_size_and_the_frequency_of_fetches() {
    let (mqctl, _broker) = broker_after(&[]).await;
    let batches = Vec::from_iter((0..4).map(|number| batch(number * 500, &"x".repeat(500))));
    let first_fetch_bytes = 2 * batches[0].len_bytes();
    let kafka = Kafka::start(State { batches, ..State::default() }).await;
    mqctl.fails(2, &kafka.mirror("--rate-limit 0")).await;
    mqctl.ok(&kafka.mirror(&format!("--rate-limit {}", 2 * first_fetch_bytes))).await;

    let seen = &kafka.state().seen;
    assert_eq!(seen.fetch_bytes, [first_fetch_bytes as i32; 2]);
    // The limit counts from before the first fetch is sent, so the request before it is the reference.
    let first = seen.requests.iter().position(|(key, _)| *key == fetch::KEY).unwrap();
    let last_at = seen.requests.iter().rfind(|(key, _)| *key == fetch::KEY).unwrap().1;
    assert!(last_at - seen.requests[first - 1].1 >= Duration::from_millis(500));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_is_sent_with_its_extensions() {
    let (mqctl, _broker) = broker_after(&[]).await;
    let (kafka, directory) = (Kafka::start(State::default()).await, scratch());
    let file = directory.path().join("token");
    std::fs::write(&file, "secret\n").unwrap();
    let token = format!("--from-token-file {}", file.display());
    let extensions =
        "--from-token-extension logicalCluster=lkc-1 --from-token-extension identityPoolId=a,b=c";
    for (options, expected) in [
        ("", "n,,\x01auth=Bearer secret\x01\x01"),
        (extensions, "n,,\x01auth=Bearer secret\x01logicalCluster=lkc-1\x01identityPoolId=a,b=c\x01\x01"),
    ] {
        mqctl.ok(&kafka.mirror(&format!("{token} {options}"))).await;
        let logins = BTreeSet::from_iter(kafka.state().seen.logins.drain(..));
        assert_eq!(Vec::from_iter(logins), [expected]);
    }

    for invalid in ["identity_pool_id=p", "auth=x", "key", "key=", "=value", "key=a\x01b"] {
        mqctl.fails(2, &kafka.mirror(&format!("{token} --from-token-extension {invalid}"))).await;
    }
    assert!(mqctl.fails(2, &kafka.mirror(extensions)).await.contains("MQ_FROM_TOKEN"));
}
