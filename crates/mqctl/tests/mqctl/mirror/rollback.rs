//! The files and commands of `mqctl mirror --rollback`.

use mqctl::mirror::GROUP;
use serde_json::json;

use super::{commit, source, transactions};
use crate::{
    broker::{broker_after, scratch},
    kafka::Kafka,
    program::assert_fields,
};

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_begins_after_the_copied_history() {
    let (mqctl, _broker) = broker_after(&["topic create native -p 1"]).await;
    let (kafka, directory) = (Kafka::start(transactions()).await, scratch());
    let rollback = kafka
        .mirror(&format!("--rollback {} --rollback-from kafka://127.0.0.1:1", directory.path().display()));
    assert!(mqctl.fails(1, &rollback).await.contains("no topic that was mirrored"));
    mqctl.ok(&kafka.mirror("")).await;
    mqctl.ok("produce t new").await;

    assert_fields(
        &mqctl.json(&rollback).await,
        &json!({"included_topics": ["t"], "other_topics": ["native"]}),
    );
    let key = r#"["MirrorSourceConnector",{"cluster":"mq","partition":0,"topic":"t"}]"#;
    let offsets = std::fs::read_to_string(directory.path().join("offsets.tsv")).unwrap();
    assert_eq!(offsets, format!("{key}\t{{\"offset\":20}}\n"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_that_only_mq_has_gets_an_offset_before_its_unread_records() {
    // The history ends at offset 21 in Kafka. A renumbered copy has its five records at the offsets 0 to 4.
    for (mq_end, gapless_from, within_history) in [(21, 0, 14), (5, 21, 2)] {
        let (mqctl, _broker) = broker_after(&["topic create t -p 1"]).await;
        mqctl.ok(&format!("produce t {}", "x ".repeat(30))).await;
        let position = json!({"kafka_offset": 21, "mq_offset": mq_end, "gapless_from": gapless_from});
        let checkpoint = json!({"origin": "/", "position": position, "announced": []});
        commit(&mqctl, GROUP, mq_end, &checkpoint.to_string()).await;
        for (group, offset) in [("g1", 25), ("early", within_history), ("it's \"late\"", 25)] {
            commit(&mqctl, group, offset, "").await;
        }

        let kafka = Kafka::start(transactions()).await;
        let directory = scratch();
        let options =
            format!("--rollback {} --rollback-from kafka://127.0.0.1:1", directory.path().display());
        let steps = mqctl.ok(&kafka.mirror(&options)).await;
        assert!(steps.contains(r#"--execute --group='early' --group='it'\''s "late"'"#), "{steps}");
        let csv = std::fs::read_to_string(directory.path().join("groups.csv")).unwrap();
        assert_eq!(csv, format!("\"early\",t,0,{within_history}\n\"it's \"\"late\"\"\",t,0,21\n"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_groups_of_a_new_topic_get_offsets_once_kafka_has_the_topic() {
    let (source, _source, mirror) = source().await;
    let (target, _broker) =
        broker_after(&["topic create t -p 1", "produce t a b", "group seek g -t t --to 1"]).await;
    let directory = scratch();
    let rollback =
        format!("{mirror} t --rollback {} --rollback-from kafka://127.0.0.1:1", directory.path().display());
    assert!(target.says(&rollback).await.contains("may get no offsets there: g;"));

    source.ok("topic create t -p 1").await;
    assert_fields(&target.json(&rollback).await, &json!({"new_groups": ["g"], "pending_groups": []}));
    assert_eq!(std::fs::read_to_string(directory.path().join("groups.csv")).unwrap(), "\"g\",t,0,0\n");

    source.ok("produce t history").await;
    assert!(target.fails(1, &rollback).await.contains("history could be repeated"));
}
