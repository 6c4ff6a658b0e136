//! Changes of topics and queues that are honoured, refused, or made only after confirmation.

use super::apply::try_apply;
use super::{local, try_local};
use mq_tests::process::Mqd;

fn broker_after(lines: &[&str]) -> Mqd {
    let mqd = Mqd::fresh(&[]);
    lines.iter().for_each(|line| drop(local(&mqd, line)));
    mqd
}

#[track_caller]
fn assert_fails(mqd: &Mqd, line: &str, code: i32, part: &str) {
    let (found, printed) = try_local(mqd, line);
    assert!(found == code && printed.contains(part), "{line}: {found}: {printed}");
}

#[test]
fn a_topic_with_key_order_grows_only_when_it_is_drained_and_its_producers_are_stopped() {
    for order in ["true", "except-amqp"] {
        let alter = format!("queue alter t g --set key.order={order}");
        let mqd = broker_after(&["topic create t", &alter, "topic alter t -p 2", "produce t a b c -k key"]);
        for flags in ["", " --dry-run", " --yes", " --move-keys"] {
            assert_fails(&mqd, &format!("topic alter t -p 4{flags}"), 1, "key.order and 3 unsettled records");
        }
        let (code, printed) = try_apply(&mqd, "[[topics]]\nname = 't'\npartitions = 4", "--yes");
        assert!(code == 1 && printed.contains("3 unsettled records"), "{printed}");

        local(&mqd, "consume t --queue g -n 3 --auto-ack");
        assert_fails(&mqd, "topic alter t -p 4", 1, "--partitions 4 --move-keys");
        assert!(local(&mqd, "topic alter t -p 4 --move-keys").contains("from 2 to 4 partitions"));
        assert!(local(&mqd, "topic alter t -p 4").contains("already"));
    }
}

#[test]
fn a_compacted_topic_with_records_grows_only_after_confirmation() {
    let mqd = broker_after(&[
        "topic create t -c cleanup.policy=compact",
        "topic alter t -p 2",
        "produce t a -k key",
        "topic create plain",
        "queue alter plain g --set lock.ms=1m",
        "produce plain a -k key",
        "topic alter plain -p 2",
    ]);
    assert_fails(&mqd, "topic alter t -p 3", 1, "compacted and has up to 1 records");
    local(&mqd, "topic alter t -p 3 --move-keys");
}

#[test]
fn an_existing_topic_counts_as_created_only_if_it_has_the_requested_settings() {
    let mqd = broker_after(&["topic create t -p 2 -r 1 -c retention.ms=1d -c cleanup.policy=compact,delete"]);
    for same in [
        "-p 1",
        "-p 2 -r 1 -c retention.ms=86400000",
        "-c cleanup.policy=delete,compact",
        "-c min.cleanable.dirty.ratio=0.50 -c min.insync.replicas=1 -c durability=quorum_fsync",
    ] {
        assert!(local(&mqd, &format!("topic create t --if-not-exists {same}")).contains("exists already"));
    }
    for (different, said) in [
        ("-p 3", "the partition count is 2, not 3"),
        ("-r 3", "the replication factor is 1, not 3"),
        ("-c retention.ms=-1", "retention.ms is 86400000, not -1"),
        ("-c retention.bytes=1000 --dry-run", "retention.bytes is -1, not 1000"),
        ("-c retention.sm=1", "there is no topic config"),
    ] {
        assert_fails(&mqd, &format!("topic create t --if-not-exists {different}"), 1, said);
    }
}

#[test]
fn a_queue_config_that_would_act_as_another_value_is_refused() {
    let mqd = broker_after(&["topic create t"]);
    for (key, value, said) in [
        ("locks.max", 0, "set 1 or more"),
        ("dead.max", 0, "set 1 or more"),
        ("attempts.max", 0, "set 1 or more"),
        ("backoff.ms", 600_000, "set both"),
    ] {
        assert_fails(&mqd, &format!("queue alter t g --set {key}={value}"), 1, said);
        let file = format!("[[queues]]\ntopic = 't'\ngroup = 'g'\nconfigs = {{ {key} = {value} }}");
        let (code, printed) = try_apply(&mqd, file, "--dry-run");
        assert!(code == 1 && printed.contains(said), "{key}: {printed}");
    }
    local(&mqd, "queue alter t g --set backoff.ms=10m --set backoff.max.ms=1h --set locks.max=-1");
}

#[test]
fn a_change_that_can_delete_existing_records_counts_them_and_asks() {
    let mqd = broker_after(&[
        "topic create t u empty",
        "produce t a b c d e",
        "produce u a b",
        "consume t --queue g -n 2 --auto-ack",
        "queue alter t lossy --set dead.letters=discard",
        "consume t --queue lossy -n 2 --auto-ack",
    ]);
    let exported = local(&mqd, "export");
    for (line, cause, count) in [
        (
            "topic alter t --set retention.ms=1h",
            "a shorter retention time",
            "5, including 3 that a queue has not",
        ),
        ("topic alter t --set retention.ms=0", "a shorter retention time", "5, 5 of them at once"),
        ("topic alter t --set retention.ms=30d", "a retention time that also applies to queues", "3."),
        ("topic alter t --set retention.bytes=1", "a smaller retention size", "5"),
        ("topic alter t --set cleanup.policy=compact", "new or earlier compaction", "5"),
        ("topic alter t --set cleanup.policy=acked", "cleanup.policy=acked", "2."),
        ("topic defaults --set retention.ms=1h", "a shorter retention time", "7 in 2 topics"),
        ("queue alter t g --set dead.letters=discard", "dead.letters=discard", "3."),
        ("topic defaults --set retention.ms=7d", "a retention time that also applies to queues", "3."),
        ("queue alter t g --set keep.unsettled=false", "keep.unsettled=false", "3."),
        ("queue alter t g --set filter=a=1", "a new filter", "3."),
        ("queue alter t g --set idle.max.ms=1h", "deleting the queue when it is unused", "3."),
        ("queue alter t g --set auto.delete=true", "deleting the queue when it is unused", "3."),
        ("queue alter t lossy --set length.max=1", "a lower length limit", "2."),
        ("queue alter t lossy --set length.max.bytes=1", "a lower length limit", "3."),
        ("queue alter t lossy --set attempts.max=1", "a lower delivery limit", "3."),
    ] {
        assert_fails(&mqd, line, 2, &format!("{cause} can delete records: up to {count}"));
    }
    let (code, printed) = try_apply(&mqd, "[[topics]]\nname = 'u'\nconfigs = { retention.ms = '1h' }", "");
    assert!(code == 2 && printed.contains("can delete records: up to 2"), "{printed}");
    assert!(local(&mqd, "topic alter u --set retention.ms=1h --dry-run").contains("up to 2"));
    assert_eq!(local(&mqd, "export"), exported);

    for harmless in [
        "topic alter empty --set retention.ms=1",
        "topic alter u --set retention.ms=30d",
        "topic defaults --set retention.ms=-1",
        "queue alter t lossy --set length.max=3 --set ttl.ms=1h",
        "queue alter t g --set length.max=1",
        "queue alter t new --set filter=a=1",
    ] {
        assert!(!local(&mqd, harmless).contains("can delete"), "{harmless}");
    }
    for line in [
        "topic alter u --unset retention.ms --set retention.bytes=1GB",
        "queue alter t lossy --set length.max=1",
    ] {
        assert!(local(&mqd, &format!("{line} --yes")).contains("can delete records: up to 2"), "{line}");
    }
}
