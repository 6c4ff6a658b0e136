//! `mqctl topic` against a real broker.

use serde_json::json;

use crate::{
    broker::broker_after,
    program::{Mqctl, assert_fields, json_of, outcome, rows, text},
};

/// One field of each topic that a command prints.
async fn listed(mqctl: &Mqctl, line: &str, field: &str) -> Vec<String> {
    let topics = mqctl.json(line).await;
    let topics = topics.as_array().expect("a list").iter();
    topics.map(|topic| topic[field].as_str().expect("a text").to_owned()).collect()
}

#[tokio::test]
async fn created_topics_are_listed_and_a_dry_run_creates_none() {
    let (mqctl, _broker) = broker_after(&[]).await;
    assert_eq!(mqctl.says("topic create dry --dry-run").await, "would create dry with 1 partition");
    assert_eq!(
        mqctl.says("topic create a b -p 2").await,
        "created a with 2 partitions\ncreated b with 2 partitions"
    );
    assert_eq!(
        mqctl.ok("topic list").await,
        "TOPIC  PARTITIONS  WANTED REPLICAS\na      2           3\nb      2           3\n"
    );
    assert_eq!(listed(&mqctl, "topic list --pattern b.*", "name").await, ["b"]);
}

#[tokio::test]
async fn if_not_exists_forgives_an_existing_topic_and_no_other_error() {
    let (mqctl, _broker) = broker_after(&["topic create t -p 6"]).await;
    let ran = mqctl.run("topic create t -p 5 --if-not-exists -o json").await;
    assert_eq!((ran.status.code(), text(&ran.stderr)), (Some(0), "t exists already\n"));
    assert_eq!(json_of(&ran)[0]["partition_count"], 6);
    let said = mqctl.fails(1, "topic create u -r 2 --if-not-exists").await;
    assert!(said.starts_with("mqctl: replication_factor: "), "{said}");
}

#[tokio::test]
async fn an_error_names_what_was_done_before_it() {
    let (mqctl, _broker) = broker_after(&["topic create t -p 2"]).await;
    for (line, begins, reason) in [
        ("create t", "mqctl: topic \"t\" exists", "TOPIC_EXISTS"),
        ("create new t never", "mqctl: created new, then: topic \"t\" exists", "TOPIC_EXISTS"),
        ("alter t --set segment.ms=5000 -p 1", "mqctl: changed segment.ms of t, then: ", "INVALID_REQUEST"),
    ] {
        let ran = mqctl.run(&format!("-q -o json topic {line}")).await;
        assert!(text(&ran.stderr).starts_with(begins), "{line}: {ran:?}");
        assert_eq!((ran.status.code(), &json_of(&ran)["reason"]), (Some(1), &json!(reason)), "{line}");
    }
    assert_eq!(listed(&mqctl, "topic list", "name").await, ["new", "t"]);
}

#[tokio::test]
async fn typing_mistakes_are_answered_with_a_suggestion() {
    let (mqctl, _broker) = broker_after(&[]).await;
    assert_eq!(
        mqctl.fails(1, "produce t a").await,
        "mqctl: there is no topic \"t\" (UNKNOWN_TOPIC); there are no topics yet: mqctl topic create t"
    );
    mqctl.ok("topic create orders").await;
    let retention = "(INVALID_REQUEST); retention.sm: did you mean \"retention.ms\"?";
    for (line, ends) in [
        ("topic describe ordes", "; did you mean \"orders\"?"),
        ("consume ordes -o start:end", "; did you mean \"orders\"?"),
        ("partition list invoices", "; mqctl topic list shows those that exist"),
        ("topic alter orders --set retention.sm=5", retention),
        ("topic create new -c segment.ms=5000 -c retention.sm=5", retention),
        ("topic alter orders --set retention.ms=x", "(INVALID_REQUEST)"),
    ] {
        let said = mqctl.fails(1, line).await;
        assert!(said.ends_with(ends), "{line}: {said}");
    }
    let illegal = mqctl.fails(1, "topic create no/slashes").await;
    assert!(illegal.contains("topic name") && illegal.contains("byte 2"), "{illegal}");
}

#[tokio::test]
async fn a_description_has_the_offsets_and_configs_of_that_topic_alone() {
    let (mqctl, _broker) = broker_after(&["topic create t u -c segment.ms=5000", "produce t a b c"]).await;
    let id = &listed(&mqctl, "topic describe t", "topic_id").await[0];
    let described = rows(&mqctl.ok("topic describe t").await);
    let expected = [
        "TOPIC PARTITIONS WANTED REPLICAS ID CONFIGS",
        &format!("t 1 3 {id} segment.ms=5000"),
        "",
        "TOPIC PARTITION LEADER REPLICAS IN SYNC LOG START HIGH WATERMARK RECORDS",
        "t 0 1 1 1 0 3 3",
        "",
        "CONFIG VALUE SOURCE",
        "amqp.start earliest default",
    ];
    assert_eq!(described[..8], expected);
    assert!(described.iter().any(|row| row == "segment.ms 5000 topic"), "{described:?}");
    assert_eq!(rows(&mqctl.ok("partition list u").await)[1..], ["u 0 1 1 1 0 0 0"]);
}

#[tokio::test]
async fn an_altered_topic_is_printed_as_it_is_after_the_change() {
    let (mqctl, _broker) = broker_after(&["topic create t -c segment.ms=5000"]).await;
    for (change, partition_count, configs) in [
        ("-p 3", 3, json!({ "segment.ms": "5000" })),
        ("--set retention.ms=7000 --unset segment.ms -p 4 --dry-run", 4, json!({ "retention.ms": "7000" })),
        ("--set retention.ms=8000", 3, json!({ "retention.ms": "8000", "segment.ms": "5000" })),
        ("--unset segment.ms", 3, json!({ "retention.ms": "8000" })),
    ] {
        let topics = mqctl.json(&format!("topic alter t {change}")).await;
        assert_fields(&topics[0], &json!({ "partition_count": partition_count, "configs": configs }));
    }
}

#[tokio::test]
async fn alter_says_what_it_has_changed() {
    let (mqctl, _broker) = broker_after(&["topic create t"]).await;
    for (change, printed, said) in [
        ("-p 2 --dry-run", "", "would change t from 1 to 2 partitions\n"),
        ("-p 2", "", "changed t from 1 to 2 partitions\n"),
        ("-p 2", "", "t has 2 partitions already\n"),
        (
            "--set segment.ms=5000",
            "CONFIG      VALUE  SOURCE\nsegment.ms  5000   topic\n",
            "changed segment.ms of t\n",
        ),
    ] {
        assert_eq!(outcome(&mqctl.run(&format!("topic alter t {change}")).await), (0, printed, said));
    }
}

#[tokio::test]
async fn nothing_is_destroyed_without_a_confirmation_or_in_a_dry_run() {
    let (mqctl, _broker) =
        broker_after(&["topic create t old", "produce t kept", "topic delete old -y"]).await;
    for (line, question, dry_run) in [
        ("delete t --purge", "Delete t permanently?", "would delete t with 1 partition permanently"),
        (
            "trim t --to end",
            "Delete the records of t before these offsets (0: 1)?",
            "nothing was deleted: --dry-run",
        ),
        ("trash purge old", "Remove old (", "would remove old ("),
    ] {
        let said = mqctl.fails(2, &format!("topic {line}")).await;
        assert!(said.contains(question) && said.contains("add --yes"), "{said}");
        let said = mqctl.says(&format!("topic {line} --dry-run")).await;
        assert!(said.starts_with(dry_run), "{said}");
    }
    assert_eq!(mqctl.ok("consume t -o start:end").await, "kept\n");
    assert_eq!(listed(&mqctl, "topic trash list", "name").await, ["old"]);
}

#[tokio::test]
async fn a_deleted_topic_comes_back_from_the_trash_or_is_purged() {
    let (mqctl, _broker) =
        broker_after(&["topic create t u", "produce t kept", "topic delete t --yes"]).await;
    assert_eq!(mqctl.says("topic trash restore t").await, "restored t");
    assert_eq!(mqctl.ok("consume t -o start:end").await, "kept\n");
    let id = &listed(&mqctl, "topic delete t --yes", "topic_id").await[0];
    assert_eq!(mqctl.says("topic trash purge t --yes").await, format!("removed t ({id}) permanently"));
    assert_eq!(
        mqctl.fails(1, "topic trash restore t").await,
        "mqctl: t is not in the trash; mqctl topic trash list shows what is"
    );
    mqctl.ok("topic delete u --purge --yes").await;
    assert_eq!(mqctl.ok("topic trash list").await, "TOPIC  ID  PARTITIONS  RECORDS  SIZE  DELETED\n");
}

#[tokio::test]
async fn deleted_topics_of_one_name_are_told_apart_by_their_ids() {
    let (mqctl, _broker) = broker_after(&["topic create t"]).await;
    let first = &listed(&mqctl, "topic delete t -y", "topic_id").await[0];
    mqctl.ok("topic create t").await;
    mqctl.ok("produce t kept").await;
    let second = &listed(&mqctl, "topic delete t -y", "topic_id").await[0];
    let trash = mqctl.json("topic trash list").await;
    assert_eq!(trash.as_array().unwrap().len(), 2);
    for topic in trash.as_array().unwrap() {
        assert_eq!(topic["record_count"], i64::from(topic["topic_id"] == **second), "{topic}");
    }
    let said = mqctl.fails(1, "topic trash purge t -y").await;
    assert!(said.starts_with("mqctl: 2 topics in the trash were named t: say which by its id"), "{said}");
    assert!(said.contains(first) && said.contains(second), "{said}");
    mqctl.ok(&format!("topic trash restore {first}")).await;
    mqctl.ok("topic trash purge t -y").await;
    assert_eq!(
        listed(&mqctl, "topic list", "topic_id").await,
        [first.as_str()],
        "only the deleted one is purged"
    );
}

#[tokio::test]
async fn a_trim_beyond_the_end_of_a_partition_fails_there_and_deletes_nothing_of_it() {
    let (mqctl, _broker) =
        broker_after(&["topic create t -p 2", "produce t -p 0 a b c d", "produce t -p 1 x"]).await;
    let ran = mqctl.run("topic trim t --to 2 --yes").await;
    let refused = "t 1 - offset 2 is out of range: the log starts at 0 and its high watermark is 1";
    assert_eq!(rows(text(&ran.stdout)), ["TOPIC PARTITION LOG START ERROR", "t 0 2", refused]);
    assert_eq!(ran.status.code(), Some(1));
    let trimmed = json!([{ "topic": "t", "partition": 0, "log_start_offset": 3, "error": null }]);
    assert_eq!(mqctl.json("topic trim t --to -1 -p 0 --yes").await, trimmed);
    assert_eq!(rows(&mqctl.ok("partition list").await)[1..], ["t 0 1 1 1 3 4 1", "t 1 1 1 1 0 1 1"]);
    assert_eq!(mqctl.fails(2, "topic trim t --to start").await, "mqctl: --to start would delete nothing");
}
